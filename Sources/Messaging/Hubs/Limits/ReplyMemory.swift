import Primitives

/// Counts the long replies to Redis commands that wait in a node's memory, and says whether there is room for more.
///
/// A reply counts from when it is built until its client has read it. Long reads wait once the replies fill the budget.
/// The length of a write's reply is only known afterwards, so all writes wait once the budget is *overdrawn*.
///
/// Each shard has its own. The counts are those of the whole node.
package final class ReplyMemory {
    package enum Place {
        /// At the owner of the keys, until another node has fetched them.
        case owner
        /// At the client's node: being fetched, on its way to the connection, or not read yet.
        case client
    }

    /// Bytes that are counted for as long as this object exists.
    package final class Share {
        private let memory: ReplyMemory
        private let place: Place
        package var bytes: Int { didSet { memory.add(bytes - oldValue, at: place) } }

        package init(_ bytes: Int, at place: Place, of memory: ReplyMemory) {
            (self.bytes, self.place, self.memory) = (bytes, place, memory)
            memory.add(bytes, at: place)
        }

        deinit { memory.add(-bytes, at: place) }
    }

    /// The longest reply.
    package let limit: Int
    /// The node's memory is almost full, which leaves less room for replies.
    package var isShortOfMemory = false
    private var atOwners: ShardCount
    private var forClients: ShardCount
    /// The shared part of `forClients`, which also counts the replies that are between two shards.
    private let shared: (any BoundedCount)?
    /// The replies that have reached this shard, and that no connection counts yet.
    private var arrived = 0
    private var hasArrivalSinceTick = false

    /// - Parameters:
    ///   - atOwners: the count that the node's shards share. Nil if the shard is on its own.
    ///   - forClients: the same for the other place.
    package init(limit: Int, atOwners: (any BoundedCount)? = nil, forClients: (any BoundedCount)? = nil) {
        self.limit = limit
        self.atOwners = ShardCount(partOf: atOwners)
        self.forClients = ShardCount(partOf: forClients)
        shared = forClients
    }

    private func add(_ bytes: Int, at place: Place) {
        switch place {
        case .owner: atOwners.set(to: atOwners.ofShard + bytes)
        case .client: forClients.set(to: forClients.ofShard + bytes)
        }
    }

    // MARK: On the way to a connection

    /// A long reply takes all the memory of its array, which may have doubled while it was built.
    @inline(__always)
    private static func size(of outcome: KeyOutcome) -> Int {
        switch outcome {
        case .replied(let bytes), .waits(let bytes): bytes.count > KeyOutcome.keptMax ? bytes.capacity : 0
        case .unknown: 0
        }
    }

    /// Counts a reply that is posted to another shard, until that shard calls `noteArrival`.
    package func noteDeparture(of outcome: KeyOutcome) {
        let size = ReplyMemory.size(of: outcome)
        if size > 0 { shared?.add(size) }
    }

    /// Counts a reply for a client of this shard, until `releaseArrivals`.
    @inline(__always)
    package func noteArrival(of outcome: KeyOutcome, wasPosted: Bool = false) {
        let size = ReplyMemory.size(of: outcome)
        guard size > 0 else { return }
        add(size, at: .client)
        if wasPosted { shared?.add(-size) }
        arrived += size
        hasArrivalSinceTick = true
    }

    /// Called when the connections have written their output, and count what is left of it themselves.
    package func releaseArrivals() {
        if arrived > 0 { add(-exchange(&arrived, with: 0), at: .client) }
    }

    /// Releases the replies that no connection has written, for example because their clients have left.
    package func tick() {
        if !exchange(&hasArrivalSinceTick, with: false) { releaseArrivals() }
    }

    // MARK: Room

    private var budget: Int { isShortOfMemory ? limit : 2 * limit }
    private var ceiling: Int { budget + limit }

    package var bytes: Int { atOwners.ofNode + forClients.ofNode }
    /// Whether another long reply to a read may be built.
    package var hasRoom: Bool { bytes < budget }
    /// Whether writes have to wait.
    package var isOverdrawn: Bool { bytes >= ceiling }

    /// Whether another long reply may be fetched. What this node keeps for other nodes does not count, because two
    /// nodes could then wait for each other.
    package func mayFetch(forRead isRead: Bool) -> Bool { forClients.ofNode < (isRead ? budget : ceiling) }
}
