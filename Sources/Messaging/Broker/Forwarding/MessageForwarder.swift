import DequeModule
import Hubs
import Keys
import Primitives
import Rooms

/// Works off the forwarding queue of a key partition while one owner accepts writes.
///
/// It sends only what is committed, and repeats it until the room's partition has decided it. That partition recognizes
/// repeats by their `ForwardStamp`, whichever owner has sent them. Messages to what may be plain channels first pass
/// through a `MessageTriage`.
final class MessageForwarder {
    /// The messages for one partition of rooms. One that is unavailable holds up no other.
    private struct Lane {
        var queue: Deque<ScriptMessage> = []
        /// How many messages at the start of the queue are in flight, and their size.
        var sent = 0
        var sentBytes = 0
        /// Counts the failures, after each of which the queue is sent again.
        var attempt = 0
        /// Nil unless the last answer was a failure. Only one message is in flight then, and no reply waits.
        var retryAt: Instant?
    }

    static let window = InFlight.Amount(commands: 4096, bytes: 4 << 20)
    static let retryPause = Interval.milliseconds(50)
    /// A shortage of memory lasts, and each refusal takes a log entry.
    private static let memoryPause = Interval.seconds(1)

    unowned let owner: KeyOwner
    private var lanes: [PartitionID: Lane] = [:]
    /// Only for partitions that have had a message to what may be a plain channel.
    private var triages: [PartitionID: MessageTriage] = [:]
    private var lastTaken: UInt64 = 0
    /// The messages that are decided, which the log does not know yet.
    private var decided: [UInt64] = []

    init(_ owner: KeyOwner) { self.owner = owner }

    private var context: ShardContext { owner.context }

    /// Sends the messages that have been committed since the last call.
    func advance() {
        // An owner that answers early must have seen the outcome that waits for a message.
        let last = min(
            owner.withState { $0.keyspace.messages.lastNumber },
            owner.withKeys { $0.keyspace.messages.lastNumber }
        )
        guard last > lastTaken else { return }
        let entries = owner.withState { $0.keyspace.messages.entries(after: lastTaken).filter { $0.number <= last } }
        lastTaken = last
        for entry in entries { take(entry) }
        sendAll()
    }

    /// Repeats what has failed, and removes the decided messages from the forwarding queue with one command.
    func tick() {
        advance()
        sendAll()
        guard !decided.isEmpty else { return }
        owner.gather { $0.forwarded(decided) }
        decided = []
    }

    private func take(_ entry: ForwardingQueue.Entry) {
        let message = ScriptMessage(entry, context.settings.channelNames)
        let largest = context.settings.largestRoomCommand
        if let refusal = message.refusal(keyedRooms: context.hub.keyedRooms, largestCommand: largest) {
            context.counters.publishesRefused += 1
            return finish(entry.number, .failure(refusal))
        }
        let partition = context.settings.hub.map.partition(of: message.room)
        let isOffered = context.hub.mayBePlainChannel(message.room)
        if isOffered, triages[partition] == nil { triages[partition] = MessageTriage(self, partition) }
        guard let triage = triages[partition], isOffered || !triage.isEmpty else {
            return store(message, in: partition)
        }
        triage.add(message, isOffered: isOffered)
    }

    /// Queues a message for `send`. The messages for one partition must come in the order of their numbers.
    func store(_ message: ScriptMessage, in partition: PartitionID) {
        assert(lanes[partition]?.queue.last?.entry.number ?? 0 < message.entry.number, "messages keep their order")
        lanes[partition, default: Lane()].queue.append(message)
        if lanes[partition]?.retryAt != nil { owner.forwarded(message.entry.number, .success(0)) }
    }

    func finish(_ number: UInt64, _ result: Result<Int, RequestError>) {
        decided.append(number)
        owner.forwarded(number, result)
    }

    private func sendAll() {
        for partition in triages.filter({ !$0.value.isEmpty }).keys.sorted(by: { $0.rawValue < $1.rawValue }) {
            triages[partition]?.send()
        }
        for partition in lanes.keys.sorted(by: { $0.rawValue < $1.rawValue }) { send(to: partition) }
    }

    func send(to partition: PartitionID) {
        guard var lane = lanes.removeValue(forKey: partition) else { return }
        defer { lanes[partition] = lane }
        let limit = lane.retryAt.map { $0 <= context.now ? 1 : 0 } ?? MessageForwarder.window.commands
        while lane.sent < min(limit, lane.queue.count), lane.sentBytes < MessageForwarder.window.bytes {
            let message = lane.queue[lane.sent]
            // Rooms keep the order within a stream, so the next stream waits until this one is decided.
            guard message.entry.stream == lane.queue[0].entry.stream else { return }
            let previous = lane.sent == 0 ? 0 : lane.queue[lane.sent - 1].entry.number
            let stamp = message.stamp(from: owner.partition, previous: previous)
            context.forward(message.body, to: message.room, stamp) { [weak self, attempt = lane.attempt] in
                self?.receive($0, to: stamp.number, of: attempt, from: partition)
            }
            lane.sent += 1
            lane.sentBytes += message.entry.payload.count
        }
    }

    private func receive(
        _ result: Result<Int, RequestError>,
        to number: UInt64,
        of attempt: Int,
        from partition: PartitionID
    ) {
        guard var lane = lanes.removeValue(forKey: partition) else { return }
        switch result {
        // A message that its room refuses would otherwise block all others of its partition.
        case .success, .failure(.refused(.limitReached)), .failure(.refused(.changeRefused)):
            // A partition decides messages in order, so this answer covers those whose own were lost.
            while let first = lane.queue.first?.entry, first.number <= number {
                lane.queue.removeFirst()
                if lane.sent > 0 {
                    lane.sent -= 1
                    lane.sentBytes -= first.payload.count
                }
                lane.retryAt = nil
                finish(first.number, first.number == number ? result : .success(0))
            }
        case .failure(let error) where attempt == lane.attempt:
            if lane.retryAt == nil { for row in lane.queue { owner.forwarded(row.entry.number, .success(0)) } }
            lane.sent = 0
            lane.sentBytes = 0
            lane.attempt = attempt + 1
            let pause = if case .noMemory = error { MessageForwarder.memoryPause } else { MessageForwarder.retryPause }
            lane.retryAt = context.now + pause
        case .failure: break
        }
        guard !lane.queue.isEmpty else { return }
        lanes[partition] = lane
        send(to: partition)
    }
}
