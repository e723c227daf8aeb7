import Primitives
import Rooms

/// The settings of a hub.
package struct HubSettings: Sendable {
    /// How far apart nodes in Redis mode may reload.
    package static let reloadWindow = Interval.seconds(30)

    /// The number of the hub among those that share the relays or a Redis.
    package var shard: Int
    package var map: PartitionMap
    package var namespaces: NamespaceTable
    package var keyedRooms = KeyedRooms()
    /// The names by which Redis clients know the rooms.
    package var channelNames = ChannelNames()
    package var maxSessions = 100_000
    /// The limit for the subscriptions of all sessions of the node.
    package var maxSubscriptions = 2_000_000
    /// The node's shared count of subscriptions. Nil if the hub is on its own.
    package var nodeSubscriptions: (any BoundedCount)?
    /// The limit on the number of distinct patterns.
    package var maxPatterns = 1000
    /// The maximum number of messages in one reply.
    package var historyLimit = 1000
    /// The units of each share of the shard's `WorkBudget`, and how many subscribes may wait for owners at once.
    package var workLimit = 1024
    /// How many subscribes may wait for their turn.
    package var queuedSubscribes = 262_144
    /// The queueing delay above which load is shed. Zero disables shedding.
    package var overloadDelay = Interval.zero
    package var requestTimeout = Interval.seconds(10)
    /// How long a realtime client's subscribe waits for an owner. It is longer than a failover.
    package var subscribeTimeout = Interval.seconds(2)
    /// How long it may take together with the wait for its turn. SDKs drop the whole connection after 5 s, of which the
    /// connect command before it may have taken one.
    package var queuedTimeout = Interval.milliseconds(3600)
    /// In an `Outage`, clients that cannot resume by position are asked to reconnect too.
    package var movesAllWhenCutOff = false

    package init(shard: Int = 0, map: PartitionMap, namespaces: NamespaceTable) {
        self.shard = shard
        self.map = map
        self.namespaces = namespaces
    }
}
