import DequeModule
import Hubs
import Keys
import Primitives

/// Offers the messages of a forwarding queue to the owner of one partition of rooms. The owner passes on those for
/// plain channels. The others return to the `MessageForwarder`, in order, which stores them exactly once.
///
/// A message is passed on at most once. If it may have been offered before, the owner is only asked whether it has to
/// be stored.
final class MessageTriage {
    private struct Row {
        let message: ScriptMessage
        /// False for a message that is stored in any case, and only waits for its turn.
        let isOffered: Bool

        var number: UInt64 { message.entry.number }
    }

    /// Safe as `unowned`: the forwarder holds this object, and requests refer to it weakly.
    private unowned let forwarder: MessageForwarder
    private let context: ShardContext
    private let partition: PartitionID
    private var queue: Deque<Row> = []
    /// How many messages at the start of the queue are in flight, and their size.
    private var sent = 0
    private var sentBytes = 0
    /// The last message that this owner or a former one may have offered.
    private var lastOffered: UInt64
    /// Counts the failures, after each of which the queue is sent again.
    private var attempt = 0
    /// Nil unless the last answer was a failure. Only one message is in flight then, and no reply waits.
    private var retryAt: Instant?

    init(_ forwarder: MessageForwarder, _ partition: PartitionID) {
        self.forwarder = forwarder
        self.partition = partition
        context = forwarder.owner.context
        assert(forwarder.owner.lastInheritedMessage != nil, "only an owner that accepts writes forwards messages")
        lastOffered = forwarder.owner.lastInheritedMessage ?? 0
    }

    var isEmpty: Bool { queue.isEmpty }

    func add(_ message: ScriptMessage, isOffered: Bool) {
        queue.append(Row(message: message, isOffered: isOffered))
        if retryAt != nil { forwarder.owner.forwarded(message.entry.number, .success(0)) }
    }

    func send() {
        let window = MessageForwarder.window
        let limit = retryAt.map { $0 <= context.now ? 1 : 0 } ?? window.commands
        while sent < min(limit, queue.count), sentBytes < window.bytes {
            let row = queue[sent]
            sent += 1
            sentBytes += row.message.entry.payload.count
            guard row.isOffered else { continue }
            let isFirst = row.number > lastOffered
            lastOffered = max(lastOffered, row.number)
            context.offer(isFirst ? row.message.body : [], to: row.message.room, isFirst ? .forward : .inquiry) {
                [weak self, attempt, number = row.number] in
                self?.receive($0, to: number, of: attempt)
            }
        }
    }

    private func receive(_ result: Result<Int, RequestError>, to number: UInt64, of attempt: Int) {
        guard attempt == self.attempt else { return }
        // Answers come in order, unless an earlier one is lost.
        guard queue.first?.number == number else { return startOver() }
        switch result {
        case .success: forwarder.finish(takeFirst().entry.number, result)
        case .failure(.notStored): forwarder.store(takeFirst(), in: partition)
        case .failure: return startOver()
        }
        retryAt = nil
        while queue.first?.isOffered == false { forwarder.store(takeFirst(), in: partition) }
        forwarder.send(to: partition)
        send()
    }

    private func takeFirst() -> ScriptMessage {
        let message = queue.removeFirst().message
        if sent > 0 {
            sent -= 1
            sentBytes -= message.entry.payload.count
        }
        return message
    }

    private func startOver() {
        if retryAt == nil { for row in queue { forwarder.owner.forwarded(row.number, .success(0)) } }
        (sent, sentBytes) = (0, 0)
        attempt += 1
        retryAt = context.now + MessageForwarder.retryPause
    }
}
