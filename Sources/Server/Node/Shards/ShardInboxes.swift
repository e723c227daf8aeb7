import EventLoops
import Logging
import NodeKit

/// The inboxes of a node's shards. They exist before the `ShardRuntime`s, so that the log, the mesh and the shards can
/// be created with access to them. Messages that arrive early wait in the inbox.
final class ShardInboxes: Sendable {
    private let all: [Inbox<ShardRuntime.Message>]
    private let logger: Logger

    init(_ loops: Shards, _ logger: Logger) {
        all = loops.all.map { Inbox(shard: $0, capacity: 4 << 20) }
        self.logger = logger
    }

    var indices: Range<Int> { all.indices }

    /// Called once, on the shard's loop. See `Inbox.open`.
    func open(_ shard: Int, _ receive: @escaping ([ShardRuntime.Message]) -> Void) { all[shard].open(receive) }

    /// Can be called from any thread.
    func post(_ message: ShardRuntime.Message, to shard: Int) {
        if !all[shard].post(message) { overflowed(shard) }
    }

    /// The shard is millions of messages behind, so its loop is dead. The lost message could not be recovered.
    private func overflowed(_ shard: Int) -> Never { logger.endProcess("shard \(shard): the inbox overflowed") }

    /// Posts a message to every shard. Can be called from any thread.
    func post(_ message: ShardRuntime.Message) { for shard in all.indices { post(message, to: shard) } }

    /// Collects one thread's messages, so that each receiver's inbox is locked and woken once for all of them.
    struct Batch {
        private let inboxes: ShardInboxes
        private var messages: [[ShardRuntime.Message]]
        private var receivers: [Int] = []

        init(_ inboxes: ShardInboxes) {
            self.inboxes = inboxes
            messages = inboxes.indices.map { _ in [] }
        }

        mutating func add(_ message: consuming ShardRuntime.Message, for shard: Int) {
            if messages[shard].isEmpty { receivers.append(shard) }
            messages[shard].append(message)
        }

        mutating func post() {
            while let shard = receivers.popLast() {
                if !inboxes.all[shard].post(emptying: &messages[shard]) { inboxes.overflowed(shard) }
                if messages[shard].capacity > 256 { messages[shard] = [] }
            }
        }
    }
}
