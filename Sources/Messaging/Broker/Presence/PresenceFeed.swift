import DequeModule
import PeerProtocol
import Primitives
import Rooms

/// One side of a *call*, which is a presence synchronization session between an owner and a relay. It holds the items
/// to send and the number of the last batch received.
///
/// One batch is in flight at a time, and is repeated until the other side has acknowledged it. Items gather in the
/// meantime, so a crowd that joins at once takes few messages, and never fills the queue of a link.
struct PresenceFeed<Item: PresenceItem> {
    private var queue: Deque<Item> = []
    private var inFlight: (items: [Item], since: Instant)?
    private var lastSent: UInt64 = 0
    private var lastReceived: UInt64 = 0
    /// Somebody waits for an item in the queue, so it does not wait for the next tick.
    private(set) var isPressing = false

    private static var batchBytes: Int { 256 << 10 }

    /// The number of items that are not sent yet.
    var count: Int { queue.count }
    var awaitsAck: Bool { inFlight != nil }

    mutating func append(_ item: Item, isPressing: Bool = false) {
        queue.append(item)
        if isPressing { self.isPressing = true }
    }

    /// Returns the batch to send now: the next one, or the last one again if it was not acknowledged within `timeout`.
    mutating func batch(at now: Instant, timeout: Interval) -> (number: UInt64, items: [Item])? {
        if let (items, since) = inFlight {
            guard now - since >= timeout else { return nil }
            inFlight = (items, now)
            return (lastSent, items)
        }
        guard !queue.isEmpty else { return nil }
        var items: [Item] = []
        var bytes = 0
        while bytes < PresenceFeed.batchBytes, let item = queue.popFirst() {
            bytes += item.byteCount
            items.append(item)
        }
        isPressing = !queue.isEmpty
        if queue.isEmpty { queue = [] }
        lastSent += 1
        inFlight = (items, now)
        return (lastSent, items)
    }

    mutating func noted(_ number: UInt64) { if number == lastSent { inFlight = nil } }

    /// The other side has sent a batch. Returns false if it is a repeat.
    mutating func accept(_ number: UInt64) -> Bool {
        guard number == lastReceived + 1 else { return false }
        lastReceived = number
        return true
    }
}

/// What a `PresenceFeed` carries.
protocol PresenceItem {
    /// About the size on the wire.
    var byteCount: Int { get }
}

extension PresenceReport: PresenceItem {
    var byteCount: Int {
        switch self {
        case .joined(let room, let member): 8 + room.count + member.bytes.count
        case .left(let room, _), .watch(let room), .unwatch(let room): 16 + room.count
        case .question(_, let query): 32 + query.room.count
        case .whole: 1
        }
    }
}

extension PresenceNews: PresenceItem {
    var byteCount: Int {
        switch self {
        case .joined(let room, let member): 8 + room.count + member.bytes.count
        case .left(let room, _): 16 + room.count
        case .list(let room, let members, _, _): members.reduce(8 + room.count) { $0 + $1.bytes.count }
        case .answer(_, let page): page.members.reduce(32) { $0 + $1.bytes.count }
        }
    }
}

extension ShardContext {
    /// Messages to this node itself wait for their turn, because their answers would arrive while the sender is still
    /// at work.
    func send(_ message: PresenceMessage, about partition: PartitionID, to node: NodeID) {
        if node == settings.node {
            agenda.post(.presence(partition, message))
        } else {
            transmit(.presence(partition, message), to: node)
        }
    }
}
