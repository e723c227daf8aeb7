import DequeModule
import Primitives
import Rooms

/// Best-effort publishes on their way to Redis, in order. The queue ensures that local subscribers get no message
/// twice.
///
/// While Redis is available, all subscribers get messages through Redis, including those of this node. Without Redis,
/// only local subscribers get them, directly. If the link breaks, the outcome of unanswered publishes is unknown. But
/// this node subscribes to the same channel, so the messages that it has received were delivered. Only the others are
/// sent again or delivered locally. Other nodes may get retried messages twice. Setting `retry_on_timeout` to `false`
/// prevents this.
package struct PublishQueue: Sendable {
    package struct Item: Sendable {
        package var room: RoomName
        package var body: ArraySlice<UInt8>
        package var channel: [UInt8]
        package var payload: [UInt8]
        /// This node is subscribed to the channel, so it will receive the message itself.
        package var expectsEcho: Bool
        /// A message that is not sent by then is delivered locally.
        package var deadline: Instant
        var isEchoed = false

        package init(
            room: RoomName,
            body: ArraySlice<UInt8>,
            channel: [UInt8],
            payload: [UInt8],
            expectsEcho: Bool,
            deadline: Instant
        ) {
            self.room = room
            self.body = body
            self.channel = channel
            self.payload = payload
            self.expectsEcho = expectsEcho
            self.deadline = deadline
        }
    }

    private let limit: Int
    private let byteLimit: Int
    private let window: Int
    private var waiting: Deque<Item> = []
    private var sent: Deque<Item> = []
    /// Messages that the busy server has refused. They are sent again first, once all others are answered.
    private var returned: [Item] = []
    private var waitingBytes = 0
    /// The index in `sent` of the first message that this node may still receive.
    private var nextEcho = 0

    /// At most `limit` messages and `byteLimit` bytes wait, and at most `window` messages are unanswered.
    package init(limit: Int, byteLimit: Int, window: Int) {
        self.limit = max(1, limit)
        self.byteLimit = byteLimit
        self.window = max(1, window)
    }

    package var waitingCount: Int { waiting.count }
    package var sentCount: Int { sent.count }

    /// Adds a message. Returns the oldest messages if they no longer fit, which have to be delivered locally.
    package mutating func append(_ item: Item) -> [Item] {
        waiting.append(item)
        waitingBytes += item.payload.count
        var displaced: [Item] = []
        while waiting.count > limit || waitingBytes > byteLimit { displaced.append(takeFirst()) }
        return displaced
    }

    private mutating func takeFirst() -> Item {
        let item = waiting.removeFirst()
        waitingBytes -= item.payload.count
        return item
    }

    /// Returns the next message to send, if the window allows it.
    package mutating func next() -> Item? {
        guard sent.count < window, returned.isEmpty, !waiting.isEmpty else { return nil }
        let item = takeFirst()
        sent.append(item)
        return item
    }

    /// The server has answered the oldest unanswered message. `again` means that it has not published it.
    package mutating func answered(again: Bool = false) {
        guard !sent.isEmpty else { return }
        let item = sent.removeFirst()
        if nextEcho > 0 { nextEcho -= 1 }
        if again { returned.append(item) }
        if sent.isEmpty { takeBack(returned) }
    }

    private mutating func takeBack(_ items: [Item]) {
        returned.removeAll()
        for item in items.reversed() {
            waiting.prepend(item)
            waitingBytes += item.payload.count
        }
    }

    /// This node has received a message. The server publishes in the order of the commands, so it can only be the first
    /// sent message that this node has not received yet.
    package mutating func received(channel: [UInt8], payload: [UInt8]) {
        while nextEcho < sent.count, !sent[nextEcho].expectsEcho { nextEcho += 1 }
        guard nextEcho < sent.count, sent[nextEcho].channel == channel, sent[nextEcho].payload == payload else {
            return
        }
        sent[nextEcho].isEchoed = true
        nextEcho += 1
    }

    /// The connection is lost. Sent messages that this node has not received are sent again first if `retry` is true.
    /// Otherwise they are returned, to be delivered locally.
    package mutating func lost(retry: Bool) -> [Item] {
        let unknown = sent.filter { !$0.isEchoed }
        sent.removeAll()
        nextEcho = 0
        takeBack(returned + (retry ? unknown : []))
        return retry ? [] : Array(unknown)
    }

    /// Returns the messages that have waited too long, to be delivered locally.
    package mutating func expired(at now: Instant) -> [Item] {
        var late: [Item] = []
        while let first = waiting.first, first.deadline <= now { late.append(takeFirst()) }
        return late
    }

    /// Removes the messages of some rooms. Returns nil while any of them is unanswered, to keep them in order.
    mutating func take(where isLeaving: (RoomName) -> Bool) -> [Item]? {
        guard !sent.contains(where: { isLeaving($0.room) }), returned.isEmpty else { return nil }
        var (leaving, staying) = ([Item](), [Item]())
        for item in drain() { if isLeaving(item.room) { leaving.append(item) } else { staying.append(item) } }
        takeBack(staying)
        return leaving
    }

    /// Returns all waiting messages, to be delivered locally.
    package mutating func drain() -> [Item] {
        let all = Array(waiting)
        waiting.removeAll()
        waitingBytes = 0
        return all
    }
}
