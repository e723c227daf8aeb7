import Primitives

/// Counts the long replies to Redis commands that wait in a node's memory, and says whether there is room for more.
///
/// Each shard has its own. The counts are those of the whole node.
package final class ReplyMemory {
    package enum Place {
        /// At the owner of the keys, until another node has fetched them.
        case owner
        /// At the client's node: being fetched, or not read yet.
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

    /// - Parameters:
    ///   - atOwners: the count that the node's shards share. Nil if the shard is on its own.
    ///   - forClients: the same for the other place.
    package init(limit: Int, atOwners: (any BoundedCount)? = nil, forClients: (any BoundedCount)? = nil) {
        self.limit = limit
        self.atOwners = ShardCount(partOf: atOwners)
        self.forClients = ShardCount(partOf: forClients)
    }

    private func add(_ bytes: Int, at place: Place) {
        switch place {
        case .owner: atOwners.set(to: atOwners.ofShard + bytes)
        case .client: forClients.set(to: forClients.ofShard + bytes)
        }
    }

    private var budget: Int { isShortOfMemory ? limit : 4 * limit }

    package var bytes: Int { atOwners.ofNode + forClients.ofNode }
    /// Whether another long reply may be built.
    package var hasRoom: Bool { bytes < budget }
    /// Whether another one may be fetched. What this node keeps for other nodes does not count, because two nodes could
    /// then wait for each other.
    package var mayFetch: Bool { forClients.ofNode < budget }
    /// Replies that cannot wait, such as those to writes, have gone far beyond the budget.
    package var isOverdrawn: Bool { bytes > budget + 2 * limit }
}
