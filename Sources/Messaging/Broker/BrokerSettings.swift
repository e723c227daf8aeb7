import Hubs
import Keys
import PeerProtocol
import Primitives
import Raft
import Rooms

/// A node as the control group knows it.
package struct ClusterNode: Equatable, Sendable {
    package var id: NodeID
    package var name: String
    /// The address that the node's mesh listens on.
    package var host: String
    package var meshPort: UInt16
    package var zone: String
    /// Relative share of the partitions, 1...100.
    package var weight: Int
    /// The node is being emptied and gets no more partitions.
    package var isLeaving = false

    package init(
        id: NodeID,
        name: String,
        host: String = "",
        meshPort: UInt16 = 0,
        zone: String = "",
        weight: Int = 1
    ) {
        self.id = id
        self.name = name
        self.host = host
        self.meshPort = meshPort
        self.zone = zone
        self.weight = weight
    }
}

/// The settings of a broker. The defaults of all bounds suit a small node.
package struct BrokerSettings: Sendable {
    package var node: NodeID
    /// The same on all shards of the node. Nil lets a shard that is on its own draw one.
    package var run: RunID?
    /// The nodes that formed the cluster, sorted by id. For a joining node, only itself.
    package var nodes: [ClusterNode]
    /// The control group's initial voters: the first five nodes in file order, sorted by id.
    package var controlVoters: [NodeID]
    /// The node belongs to no group yet. It waits until it is admitted, and gets all its data from the leaders'
    /// snapshots.
    package var isJoining = false
    /// The settings of this shard's hub. The properties below give the broker short names for some of them.
    package var hub: HubSettings
    package var shard: Int { hub.shard }
    package var shards: Int { hub.map.shards }
    package var partitions: Int { hub.map.partitions }
    package var channelNames: ChannelNames { hub.channelNames }
    package var requestTimeout: Interval { hub.requestTimeout }
    package var historyLimit: Int { hub.historyLimit }
    /// The number of key partitions. Their ids follow those of the room partitions.
    package var keyPartitions = 0
    package var allPartitions: Int { partitions + keyPartitions }
    package var replicationFactor: Int
    /// Settings of this node's file that are only compared with those of other nodes. See `SharedSettings`.
    package var digests: [String: UInt64] = [:]
    /// What the cluster had agreed on when this node last ran. Nil if it never has, or if there was only this node.
    package var lastAgreed: AgreedSettings?

    package var dataRaft = RaftSettings()
    package var controlRaft = RaftSettings()
    /// How long a follower withholds its vote after it has confirmed a read for the owner. It cannot be set in
    /// cluster.toml, because an owner relies on all nodes using the same value. A failover may take this much longer.
    package var leasePromise = Interval.milliseconds(20)
    /// The length of one Raft tick.
    package var raftTick = Interval.milliseconds(50)
    package var keepalive = Interval.milliseconds(100)
    /// How long a log must stay unchanged before its group goes quiet, and how often the leader then confirms that.
    package var quiesceAfter = Interval.seconds(1)
    /// The time between the ticks of an idle shard (see `TickPacer`).
    package var idleTick: Interval { min(keepalive, .milliseconds(100)) }
    /// The time between the light ticks of a sleeping node, which send its keepalives. Two fit into `suspectAfter`.
    package var lightTick: Interval {
        max(idleTick, Interval(nanoseconds: min(idleTick.nanoseconds, suspectAfter.nanoseconds / 4) / 5 * 9))
    }
    /// A peer that was silent for this long is suspected, and the groups that it led may elect another leader.
    package var suspectAfter = Interval.milliseconds(400)
    /// A replica of rank r campaigns r times this after the leader is suspected.
    package var rankDelay = Interval.milliseconds(60)
    package var ownersInterval = Interval.seconds(1)
    /// A partition that had no owner for this long refuses guaranteed publishes immediately.
    package var degradedAfter = Interval.milliseconds(1500)
    /// When a node that is cut off asks its clients to reconnect.
    package var outage = Outage.Timing()
    /// A request that a reachable owner has not answered for this long is sent again: the request or its answer may be
    /// lost.
    package var resendAfter = Interval.seconds(2)
    package var cursorFlush = Interval.seconds(1)
    package var housekeeping = Interval.seconds(30)
    /// The same for a partition that has written nothing else since, because each entry wakes its nodes for seconds. It
    /// must stay below `RelayStreams.leap`.
    package var idleHousekeeping: Interval { housekeeping * 8 }
    /// A room without messages and subscribers is deleted after this time, or immediately near the room limit.
    package var vacancy = Interval.seconds(60)
    /// Expired data leaves the disk within a few times this, even in idle partitions.
    package var cleanup = Interval.seconds(120)
    /// Erasures gather for at least this long before the log is rewritten for them.
    package var erasureDelay = Interval.seconds(2)
    /// A shorter log is not swept.
    package var sweepBytes = 8 << 20
    /// The most bytes of messages that one entry moves.
    package var moveBytes = 128 << 10
    /// Nodes register their rooms within this time when there is a new owner, or a new link to it.
    package var registrationTime = Interval.seconds(5)
    /// A node that was silent for this long loses its members in rooms with presence. A link that was only reset
    /// recovers sooner than that.
    package var presenceGrace: Interval { max(.seconds(3), suspectAfter * 2) }
    /// A message about presence that is not answered for this long is sent again.
    package var presenceResend = Interval.milliseconds(500)
    /// If more changes are queued for a node than this plus two per member, it is sent the full list instead.
    package var presenceQueueMax = 65_536
    /// The room that gets the events of connections. Nil: there is none.
    package var lifecycleRoom: RoomName?
    /// With this many events waiting for that room's owner, new connections and joins are left out.
    package var lifecycleQueueMax = 250_000
    /// How long a room must stay empty before it is reported as vacated.
    package var vacatedDelay = Interval.zero
    package var mirrors: [MirrorSettings] = []
    package var region = RegionSettings()
    package var rebalanceInterval = Interval.seconds(2)
    /// A node whose link is younger than this gets a leadership only if no other node can take it.
    package var settleIn = Interval.seconds(3)
    /// Whether gossip reports the feature levels of the other members (`Broker.onNodesSeen`).
    package var gossips = false
    /// How often loads are measured and reported.
    package var loadInterval = Interval.seconds(1)
    package var loadRule = LoadRule()
    /// How often the control leader and the leaders of groups compare the cluster with its target state.
    package var controlInterval = Interval.milliseconds(200)
    /// The disk lost records, and it is unknown which groups they belonged to. A replica without data may therefore
    /// have voted and acknowledged entries earlier. It does neither until its leader has sent it everything.
    package var hasLostRecords = false
    /// The logs on the disk that may have lost their tails. Until their replicas have caught up with a leader, they
    /// vote only together with all others.
    package var doubt = LogDoubt.none
    /// After a power failure that the sync policy allows, a replica trusts its log again if no more complete replica
    /// has appeared within this time.
    package var doubtTimeout = Interval.seconds(10)
    /// A node that starts does not elect leaders without the others for this long. They may have more than it has, for
    /// example after a restore from images.
    package var meetingTime = Interval.zero
    /// A node that was away for this long loses its replicas to other nodes.
    package var replaceAfter = Interval.seconds(600)
    /// A member that was away for this long loses its name to a node that asks to join under the same name. This
    /// happens when a disk was wiped.
    package var takeNameAfter = Interval.seconds(5)
    /// How many replicas of this shard are filled at the same time (Redis's parallel-syncs).
    package var parallelSyncs = 1
    /// The most replicas that all shards fill together, and their count. Nil if the shard is on its own.
    package var parallelSyncsPerNode = Int.max
    package var nodeSyncs: (any BoundedCount)?
    /// The minimum time between the starts of two fills on this shard, if the first was of `syncBytes` or more.
    package var syncInterval = Interval.milliseconds(500)
    /// After a smaller replica, the next fill starts sooner in proportion, but no sooner than after a tenth of the
    /// interval. Even an empty replica costs syncs, membership changes and leadership changes, and these delay live
    /// traffic.
    package var syncBytes = 1 << 20
    /// A leader that has not started to send a requested snapshot is asked again after this time.
    package var askAgainAfter: Interval { keepalive * 5 }
    /// Bytes of snapshots that this shard sends per second.
    package var transferRate = 64 << 20
    /// A new replica may be at most this many entries behind when it becomes a voter.
    package var catchUpEntries: UInt64 = 64

    /// Limits for guaranteed publishes in flight from this shard to one partition.
    package var publishWindow = 16_384
    package var publishWindowBytes = 16 << 20
    /// A larger command would never fit into that window, or into a log entry.
    var largestRoomCommand: Int { min(publishWindowBytes, RoomEntryWriter.commandBytesMax) }
    /// Guaranteed publishes in flight from all shards of this node to all partitions.
    package var pendingPublishes = 65_536
    package var pendingBytes = 64 << 20
    package var link = LinkLimits(capacity: 64 << 20)
    /// The most bytes gathered into one log entry.
    package var batchBytes = 128 << 10
    /// While a partition has this many uncommitted entries, further publishes are gathered for the next one.
    package var entriesInFlight: UInt64 = 1
    /// Applying this many bytes takes longer than a turn of the loop, so new entries are sent and written first.
    package var longApplyBytes = 2048
    package var fetchBytes = 256 << 10
    package var pendingFetches = 65_536
    package var tailBytesPerPartition = 4 << 20
    /// The memory for folded messages, beyond which an owner spills them to the log.
    package var foldedBytesPerPartition = 1 << 20
    /// A snapshot is taken after this many entries, or this many bytes of entries.
    package var snapshotEntries: UInt64 = 50_000
    package var snapshotBytes = 64 << 20
    /// Keys are not saved before their log has grown by this much (Redis's auto-aof-rewrite-min-size).
    package var keySnapshotBytes = 64 << 20
    package var snapshotChunkBytes = 512 << 10
    /// How often the leader of a group compares its replicas. Less often if the state is large.
    package var comparisonInterval = Interval.seconds(60)
    /// How often a comparison reads the whole logs, and not only their new entries.
    package var scrubInterval = Interval.seconds(24 * 3600)
    /// Bytes of logs that this shard reads per second for comparisons.
    package var comparisonRate = 8 << 20
    /// The shards that share this rate at the moment. Nil if the shard is on its own.
    package var nodeComparers: (any BoundedCount)?
    /// How often a relay asks for the results of its open tickets, in case an answer was lost.
    package var pollInterval = Interval.seconds(10)
    /// A node that was away for this long loses its blocked commands, so that they do not pop elements for clients that
    /// are gone.
    package var waiterLease = Interval.seconds(5)
    /// The number of channels and patterns with subscribers that a node lists in each key partition.
    package var listedSubscriptions = 65_536
    /// See `ReplicaReads`. Zero: the owner answers all reads.
    package var replicaReadLag = Interval.zero
    /// Counts the turns in which any shard has delivered messages to its clients. Nil if the shard is on its own.
    package var nodeDeliveries: (any BoundedCount)?
    /// The longest reply to a Redis command, and the counts that the shards share. See `ReplyMemory`.
    package var replyBytes = 1 << 30
    package var nodeReplies: (atOwners: any BoundedCount, forClients: any BoundedCount)?
    /// When a write to keys is answered.
    package var keyAck = KeyAck.quorum
    /// The memory limit for keys that this node's file asks for.
    package var keyMemory = MemoryLimit()
    package var keyCategories = KeyCategories()
    package var scriptInstructions = Keyspace.initialScriptInstructions
    package var idempotencyLimit = PartitionState.initialIdempotencyLimit
    /// A command on keys that visits this many elements runs on another thread. That many take a few milliseconds.
    package var slowElements = 20_000
    /// False for a node that only shows what a backup contains. Its scheduled messages and its tables stay as they are.
    package var publishesByItself = true
    /// The highest feature level that this version supports.
    package var featureLevel = FeatureLevel.newest
    /// The feature level that the cluster had agreed on when this node last ran, or at which it is founded.
    package var agreedFeatureLevel = FeatureLevel.oldestServed
    /// The node has the state of its cluster on its disk. The broker sets it from what was restored.
    var isEstablished = false
    /// Whether the node may admit clients from the start. A standby has to read in its log whether it has been paired.
    var knowsCluster: Bool {
        isEstablished && !region.startsAsStandby && agreedFeatureLevel >= FeatureLevel.oldestServed
    }
    /// How long a node that was away waits for the cluster's records before it goes on without them.
    package var catchUpTimeout: Interval { degradedAfter * 2 }
    package var seed: UInt64

    /// The control leader does not raise the cluster's feature level above this. Operators can hold it back while they
    /// try a new release, because older versions can no longer join once it is raised.
    package var highestFeatureLevel = UInt16.max
    /// The highest feature level that this node supports and its file allows.
    var wantedFeatureLevel: UInt16 { min(featureLevel, highestFeatureLevel) }

    package enum KeyAck: Sendable {
        /// After a majority has it.
        case quorum
        /// After the owner has written it. As with Redis's own replication, it may be lost together with the owner.
        case owner
    }

    package init(
        node: NodeID,
        nodes: [ClusterNode],
        controlVoters: [NodeID],
        hub: HubSettings,
        replicationFactor: Int,
        seed: UInt64
    ) {
        self.node = node
        self.nodes = nodes.sorted { $0.id < $1.id }
        self.controlVoters = controlVoters.sorted()
        self.hub = hub
        self.replicationFactor = replicationFactor
        self.seed = seed
    }
}

extension BrokerSettings {
    /// What this node's file says about the settings that the cluster agrees on.
    package var shared: SharedSettings {
        SharedSettings(
            namespaces: hub.namespaces,
            replicationFactor: replicationFactor,
            keyMemory: keyMemory,
            keyCategories: keyCategories,
            answersKeysEarly: keyAck == .owner,
            idempotencyLimit: idempotencyLimit,
            scriptInstructions: scriptInstructions,
            digests: digests
        )
    }

    /// Entries of rooms go to all followers at once, because any of them may be the first to finish its sync.
    func raft(of group: GroupID) -> RaftSettings {
        guard let partition = group.partition else { return controlRaft }
        var raft = dataRaft
        raft.deferral = Int(partition.rawValue) < partitions ? .commits : .entries
        // The budget of a turn is checked between two such batches.
        raft.maxCommittedBytesPerReady = min(raft.maxCommittedBytesPerReady, 256 << 10)
        raft.leasePromise = leasePromise
        return raft
    }

    /// Whether the group is a partition whose replica belongs on this shard.
    package func isPartitionOfShard(_ group: GroupID) -> Bool {
        group.partition.map { Int($0.rawValue) < allPartitions && hub.map.shard(of: $0) == shard } ?? false
    }

    /// Makes a partition's state machine, either new or from a snapshot.
    func stateMachine(
        of partition: PartitionID,
        snapshot: [UInt8]?
    ) throws(DecodeError) -> SnapshotState {
        guard Int(partition.rawValue) < partitions else {
            let share = KeyShare(
                partition: Int(partition.rawValue) - partitions,
                of: max(1, keyPartitions)
            )
            guard let snapshot else { return .keys(KeyPartition(partition: partition, share: share)) }
            return .keys(try KeyPartition(partition: partition, snapshot: snapshot, share: share))
        }
        let (tail, secret) = (tailBytesPerPartition, SplitMix64.mix(~seed &+ 1))
        guard let snapshot else {
            return .rooms(PartitionState(partition: partition, tailBytesMax: tail, hashSeed: secret))
        }
        return .rooms(
            try PartitionState(partition: partition, snapshot: snapshot, tailBytesMax: tail, hashSeed: secret)
        )
    }
}
