import Primitives
import RESP
import Rooms

/// Looks after the rooms that nobody is using. It visits every stream after the node starts, after the server's history
/// changes, and after a Redis Cluster master gains slots.
///
/// The scan extends TTLs that were set under a shorter retention, or the room would be deleted too early. It also
/// records in each stream that a planned failover or a resharding has lost nothing, because a node that starts later
/// could not tell, and would report a gap. It deletes nothing. A pass covers a few hundred streams a second, so allow
/// a minute, plus one per 10,000 rooms, before stopping the last node. A user who may not run SCAN gets neither repair.
final class StreamScan {
    enum Step {
        case list
        case inspect([RoomName])
        case update(count: Int)
    }

    private let context: BackplaneContext
    private let history: HistoryMonitor
    private let renewal: EpochRenewal
    /// Nil once all keys are listed.
    private var cursor: String? = "0"
    private var listed: [RoomName] = []
    private var renewable: [RoomName] = []
    private var isWaiting = false
    private var needsPass = false

    init(_ context: BackplaneContext, history: HistoryMonitor, renewal: EpochRenewal) {
        self.context = context
        self.history = history
        self.renewal = renewal
    }

    /// Another pass follows the current one.
    func requestPass() { needsPass = true }

    /// Sends the next small request, or repeats one that has failed.
    func advance() {
        guard context.isUp, !isWaiting else { return }
        if cursor == nil || cursor == "0", exchange(&needsPass, with: false) { cursor = "0" }
        if let room = renewable.popLast() {
            isWaiting = true
            renewal.start(for: room, then: .scan)
        } else if !listed.isEmpty {
            let rooms = Array(listed.prefix(100))
            let commands = rooms.map { RESPArgument(context.names.stream(of: $0)) }.flatMap {
                [RESPCommand("XINFO", "GROUPS", $0), RESPCommand("XINFO", "STREAM", $0)]
            }
            send(commands, for: .inspect(rooms))
        } else if let cursor {
            let pattern = RESPArgument(context.names.streamPattern)
            send([RESPCommand("SCAN", RESPArgument(cursor), "MATCH", pattern, "COUNT", "1000")], for: .list)
        }
    }

    func onReply(to step: Step, _ values: [RESPValue]?) {
        isWaiting = false
        guard context.isUp, let values, !values.contains(where: \.isTransient) else { return }
        switch step {
        case .list:
            // Without permission for SCAN, a stream's TTL is corrected when its room is next used.
            guard let parts = values.first?.elements, parts.count == 2 else { return cursor = nil }
            cursor = parts[0].text == "0" ? nil : parts[0].text
            listed = (parts[1].elements ?? []).compactMap { $0.bytes.flatMap(context.names.room(ofStream:)) }
        case .inspect(let rooms):
            let streams = rooms.indices.map { StreamHead(groups: values[2 * $0], stream: values[2 * $0 + 1]) }
            for case let stream? in streams { history.noteStamp(of: stream) }
            let commands = zip(rooms, streams).flatMap { room, stream -> [RESPCommand] in
                guard let stream else { return [] }
                if renewal.canRenewWithoutGap(stream, of: room) { renewable.append(room) }
                // An epoch is the time at which it began.
                let age = context.wall - min(context.wall, stream.newest?.time ?? stream.head.epoch)
                let expiry = context.lifetime(of: room).renewal(hasCursors: stream.hasCursors, age: age)
                return [expiry, renewal.stampUpdate(for: stream, of: room)].compactMap(\.self)
            }
            if commands.isEmpty { return listed.removeFirst(rooms.count) }
            send(commands, for: .update(count: rooms.count))
        case .update(let count): listed.removeFirst(count)
        }
    }

    /// After a failure, the stream is renewed when its room is next used.
    func onRenewed() {
        isWaiting = false
        advance()
    }

    /// A SCAN cursor is only valid on the server that returned it, so an unfinished scan starts over.
    func onConnected() {
        if cursor != nil { cursor = "0" }
    }

    private func send(_ commands: [RESPCommand], for step: Step) {
        isWaiting = true
        context.sendOnPool(commands, for: .scan(step))
    }
}
