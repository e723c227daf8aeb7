import DequeModule
import Primitives
import RESP

/// Tails streams on Redis Cluster, where one blocking XREAD cannot span slots. Writers signal on the shard channel that
/// has the stream's name, and each signal triggers a read of that stream. A slow poll makes up for lost signals.
final class SignalledTail: StreamTail {
    private struct Tailed {
        let room: StreamRoom
        var isReading = false
        /// A signal has arrived since the read in flight was sent.
        var isStale = false
        var nextPoll = Instant.zero
    }

    private let context: BackplaneContext
    private let rooms: StreamRegistry
    private let subscriptions: ShardSubscriptions
    private var tailed: [[UInt8]: Tailed] = [:]
    /// The rooms whose reads are in flight, for each reader.
    private var reads: [Deque<StreamRoom>]
    private var nextSweep = Instant.zero

    init(_ context: BackplaneContext, rooms: StreamRegistry, subscriptions: ShardSubscriptions) {
        self.context = context
        self.rooms = rooms
        self.subscriptions = subscriptions
        reads = Array(repeating: [], count: rooms.readerCount)
    }

    func read(_ room: StreamRoom) {
        guard context.isUp, room.isBeingRead else { return }
        subscriptions.want(room.key)
        guard tailed[room.key]?.isReading != true else {
            tailed[room.key]?.isStale = true
            return
        }
        // However many rooms there are, polling costs at most a thousand reads a second.
        let pause = Interval.milliseconds(max(1000, UInt64(tailed.count)))
        tailed[room.key] = Tailed(room: room, isReading: true, nextPoll: context.now + pause)
        reads[room.reader].append(room)
        let count = RESPArgument(context.settings.readCount)
        let command = RESPCommand("XREAD", "COUNT", count, "STREAMS", RESPArgument(room.key), room.lastDelivered)
        context.sendOnReader(room.reader, command)
    }

    func onSignal(_ channel: [UInt8]) -> Bool {
        guard let room = tailed[channel]?.room else { return false }
        read(room)
        return true
    }

    func forget(_ room: StreamRoom) {
        if tailed.removeValue(forKey: room.key) != nil { subscriptions.drop(room.key) }
    }

    func onReply(reader index: Int, _ value: RESPValue, entryCount: Int) {
        guard let room = reads[index].popFirst(), let state = tailed[room.key], state.room === room else { return }
        tailed[room.key]?.isReading = false
        guard room.isBeingRead else { return }
        if context.followRedirect(in: [value], for: room.name) || value.isTransient {
            room.close(until: context.now + BackplaneContext.busyPause)
        } else if let error = value.errorText {
            context.emit(.refused(error))
            room.close(until: context.now + StreamRegistry.retryDelay)
        } else if state.isStale || entryCount >= context.settings.readCount {
            read(room)
        }
    }

    func tick() {
        guard context.now >= nextSweep else { return }
        nextSweep = context.now + .milliseconds(100)
        for case let room? in rooms.slots {
            if let state = tailed[room.key], context.now >= state.nextPoll { read(room) }
        }
    }

    func onLinkLost() {
        for room in reads.joined() { tailed[room.key]?.isReading = false }
        reads = Array(repeating: [], count: reads.count)
    }
}
