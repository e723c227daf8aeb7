import Locks
import NIOCore

/// Messages from any thread to a shard. They are delivered on its loop in batches, and in order for each sender.
///
/// Senders append under a lock. Only the sender that finds the inbox empty wakes the loop, so a burst costs one
/// wake-up. The inbox is bounded: above `capacity`, `post` refuses messages and counts them, and the sender has to
/// handle that.
@usableFromInline package final class Inbox<Message: Sendable>: @unchecked Sendable {
    @usableFromInline
    struct State {
        @usableFromInline var pending: [Message] = []
        @usableFromInline var refused: UInt64 = 0
        @usableFromInline var isClosed = false

        @usableFromInline init() {}
    }

    @usableFromInline let state = RankedLock(.inbox, State())
    /// The most messages that can wait.
    @usableFromInline package let capacity: Int
    private let shard: Shard
    /// Nil until `open` is called. Loop-confined.
    @usableFromInline var receive: (([Message]) -> Void)?
    // Loop-confined. The next batch is swapped into this array, so that both arrays keep their storage.
    @usableFromInline var batch: [Message] = []

    /// Messages wait until `open` is called, so the inbox can be given to senders before there is a receiver.
    package init(shard: Shard, capacity: Int) {
        precondition(capacity > 0)
        self.shard = shard
        self.capacity = capacity
    }

    /// Creates an inbox that is already open.
    package convenience init(shard: Shard, capacity: Int, receive: @escaping ([Message]) -> Void) {
        self.init(shard: shard, capacity: capacity)
        self.receive = receive
    }

    /// Sets the receiver. Call it once, on the loop. `receive` is called there with all waiting messages and must not
    /// keep the array.
    package func open(_ receive: @escaping ([Message]) -> Void) {
        shard.loop.assertInEventLoop()
        precondition(self.receive == nil, "an inbox has one receiver")
        self.receive = receive
        drain()
    }

    /// Adds a message, from any thread. Returns false if the inbox is full or closed.
    @inlinable
    package func post(_ message: Message) -> Bool {
        let outcome = state.withLock { state -> (accepted: Bool, wasEmpty: Bool) in
            guard !state.isClosed, state.pending.count < capacity else {
                state.refused += 1
                return (false, false)
            }
            state.pending.append(message)
            return (true, state.pending.count == 1)
        }
        if outcome.wasEmpty { wake() }
        return outcome.accepted
    }

    /// Adds several messages in order, or none of them.
    @inlinable
    package func post(contentsOf messages: [Message]) -> Bool {
        var messages = messages
        return post(emptying: &messages)
    }

    /// The same, but leaves `messages` empty if they are accepted. An empty inbox trades arrays instead of copying.
    @inlinable
    package func post(emptying messages: inout [Message]) -> Bool {
        guard !messages.isEmpty else { return true }
        let outcome = state.withLock { state -> (accepted: Bool, wasEmpty: Bool) in
            guard !state.isClosed, state.pending.count + messages.count <= capacity else {
                state.refused += UInt64(messages.count)
                return (false, false)
            }
            let wasEmpty = state.pending.isEmpty
            if wasEmpty { swap(&state.pending, &messages) } else { state.pending.append(contentsOf: messages) }
            return (true, wasEmpty)
        }
        if outcome.wasEmpty {
            wake()
        } else if outcome.accepted {
            messages.removeAll(keepingCapacity: true)
        }
        return outcome.accepted
    }

    /// The number of messages refused because the inbox was full or closed.
    package var refused: UInt64 { state.withLock { $0.refused } }

    /// The number of waiting messages.
    package var depth: Int { state.withLock { $0.pending.count } }

    /// Refuses all further messages and drops the waiting ones.
    package func close() {
        state.withLock { state in
            state.isClosed = true
            state.pending = []
        }
    }

    // The closure captures one reference, which the loop stores without allocating.
    @inlinable
    func wake() { execute { self.drain() } }

    @usableFromInline
    func execute(_ task: @escaping @Sendable () -> Void) { shard.loop.execute(task) }

    @inlinable
    func drain() {
        guard let receive else { return }
        let spare = batch
        batch = []
        batch = state.withLock { state in
            let waiting = state.pending
            state.pending = spare
            return waiting
        }
        if !batch.isEmpty { receive(batch) }
        batch.removeAll(keepingCapacity: batch.capacity <= 16384)
    }
}
