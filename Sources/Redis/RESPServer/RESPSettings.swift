import Hubs
import Keys
import Primitives
import RESP
import Rooms

/// The kind of Redis server that a listener emulates.
package enum RESPListenerKind: UInt8, Sendable {
    /// One server with one keyspace. The node forwards commands on keys that it does not own.
    case standalone
    /// A node of Redis Cluster: 16384 slots, MOVED and CROSSSLOT.
    case cluster
    /// Redis Sentinel, which tells clients where the master is.
    case sentinel
    /// A replica of the standalone server, for clients that a Sentinel sends to a replica. It refuses writes on every
    /// node, even on the one whose standalone listener is the master.
    case replica
}

/// The settings of one Redis listener.
package struct RESPListenerSettings: Sendable {
    package var kind: RESPListenerKind
    package var port: Int
    /// On the cluster listener, answers commands on other nodes' keys too, instead of redirecting the client with
    /// MOVED.
    package var proxiesKeys: Bool
    /// The server address in `CLIENT LIST`.
    package var address: String

    package init(kind: RESPListenerKind, port: Int, address: String = "127.0.0.1", proxiesKeys: Bool = false) {
        self.kind = kind
        self.port = port
        self.address = address
        self.proxiesKeys = proxiesKeys
    }
}

/// Settings of the RESP server in one node, including those that `CONFIG` can change. The defaults are Redis's, except
/// where Redis has no limit.
package struct RESPSettings: Sendable {
    // MARK: Access control

    /// The password of the default user, until `ACL SETUSER` changes that user. If it is empty, clients need none.
    package var password: [UInt8] = []
    /// If there is no password, nobody can log in as the default user, rather than everybody.
    package var locksDefaultUser = false
    /// The default user is denied the commands that erase, list or monitor all keys, or reconfigure the node.
    package var restrictsDefaultUser = false
    /// Refusals that ACL LOG keeps (`acllog-max-len`).
    package var accessLogLength = 128

    // MARK: Limits (CONFIG names in parentheses)

    /// Connections of the node (`maxclients`).
    package var maxClients = 10_000
    /// The maximum number of distinct patterns across all shards.
    package var patternsPerNode = Int.max
    /// The same for one connection, whichever shard serves it.
    package var patternsPerConnection = Int.max
    /// Unfinished input of a connection (`client-query-buffer-limit`).
    package var queryBuffer = 64 << 20
    package var request = RESPLimits()
    /// Output that waits for a client (`client-output-buffer-limit`).
    package var normalOutput = OutputLimit(hard: 256 << 20, soft: 0, seconds: 0)
    package var replicaOutput = OutputLimit(hard: 256 << 20, soft: 64 << 20, seconds: 60)
    package var pubsubOutput = OutputLimit(hard: 32 << 20, soft: 8 << 20, seconds: 60)
    /// Commands and bytes of one batch for the keyspace.
    package var batchCommands = 1024
    package var batchBytes = 1 << 20
    /// Batches of one connection that may be in flight together. Further commands are gathered into larger batches.
    package var batchesInFlight = 8
    /// Publishes of one connection that may be in flight together.
    package var publishesInFlight = 1024
    /// Bytes of batches or publishes of one connection that may be in flight. After that, its input waits.
    package var bytesInFlight = 4 << 20
    /// The same limit for all connections of the node together, divided among its shards. A connection with nothing
    /// else in flight may exceed it with a read-only batch, a transaction or a publish, and so may a batch that is
    /// alone in flight on its shard. The limit is lower than what the streams to the owners accept, because commands
    /// that those refuse are answered with an error.
    package var nodeBytesInFlight = 12 << 20
    /// Commands and bytes between MULTI and EXEC.
    package var transactionCommands = 100_000
    package var transactionBytes = 6 << 20
    package var watchedKeys = 100_000
    /// Channels, patterns and shard channels of one connection.
    package var subscriptions = 100_000
    package var channelNames = ChannelNames()
    /// Bytes of a channel's name: the node's limit on room names, minus the 7 bytes of `ChannelName.shardPrefix`.
    package var channelBytes = KeyPublication.channelMax
    package var messageLimits = MessageLimits()
    package var clientNameBytes = 4096
    /// The maximum length of an ACL user name, in bytes.
    static let userNameMax = 256
    /// Rules of one ACL SETUSER.
    static let userRulesMax = 10_000
    /// Seconds without a command after which a connection without subscriptions is closed; 0: never (`timeout`).
    package var idleTimeout: UInt64 = 0
    /// Seconds of silence after which the kernel checks whether a client is still there; 0: never (`tcp-keepalive`).
    package var keepAlive = 300
    /// Microseconds above which a command is listed in SLOWLOG; negative: none (`slowlog-log-slower-than`).
    package var slowerThan: Int64 = 10_000
    /// Commands that SLOWLOG keeps (`slowlog-max-len`).
    package var slowlogLength = 128
    /// Plain reads use `RESPBroker.readNearby`.
    package var readsNearby = false
    /// The reply sizes at which MEMORY DOCTOR reports a key (`big-key-bytes`, `big-key-elements`).
    var bigKeys = BigKeys.Limits()
    /// Keys that the node remembers for clients with CLIENT TRACKING; 0: no limit (`tracking-table-max-keys`).
    package var trackedKeys = 1_000_000
    /// What CONFIG SET has given to parameters that have no effect, by name.
    var inertParameters: [String: String] = [:]

    // MARK: Reported values

    package var version = "?"
    /// 40 hex digits that change with every start (`run_id`).
    package var runID = String(repeating: "0", count: 40)
    package var processID: Int32 = 0
    package var nodeName = ""
    /// The log's sync policy in the node's configuration (`appendfsync`).
    package var appendfsync = "always"
    /// True if a `SyncBarrier` is on disk before it is confirmed.
    package var syncsOnDemand = true
    /// The name by which Sentinel clients ask for the service.
    package var masterName = "mymaster"
    /// The difference between a node's standalone port and the port of its replica listener. 0: there is no replica
    /// listener, and Sentinels give the standalone port.
    package var replicaPortOffset = 0

    package struct OutputLimit: Equatable, Sendable {
        /// Bytes; 0: no limit.
        package var hard: UInt64
        package var soft: UInt64
        package var seconds: UInt64

        package init(hard: UInt64, soft: UInt64, seconds: UInt64) {
            self.hard = hard
            self.soft = soft
            self.seconds = seconds
        }
    }

    package init() {}
}

/// What the RESP server needs from its node besides keys and channels. The closures are called on a shard's loop and
/// return immediately.
package struct RESPActions: Sendable {
    /// Saves this node's replicas of the key partitions. Calls `done`, on any thread, when they are saved or, without
    /// `waitsForEnd`, when saving has begun.
    package typealias Save =
        @Sendable (_ waitsForEnd: Bool, _ done: @escaping @Sendable (RESPSaveOutcome) -> Void) -> Void

    /// BGSAVE, SAVE, BGREWRITEAOF.
    package var save: Save
    /// LASTSAVE and INFO.
    package var persistence: @Sendable () -> RESPPersistence
    /// INFO and MEMORY STATS.
    package var process: @Sendable () -> ProcessStatistics
    /// SHA-256, in hexadecimal digits. Passwords are kept in this form.
    package var digest: @Sendable ([UInt8]) -> [UInt8]

    /// Changes users across the cluster, provided that the user list still has this revision. By the time `done` is
    /// called, on any thread, this node has applied the change.
    package typealias ChangeUsers =
        @Sendable (
            _ changes: [RESPUserChange],
            _ revision: UInt64,
            _ done: @escaping @Sendable (RESPUserOutcome) -> Void
        ) -> Void
    /// ACL SETUSER and DELUSER. If nil, the node keeps its users locally and in memory only.
    package var changeUsers: ChangeUsers?
    /// Records a change of users: the command without passwords, who sent it, and from where.
    package var audit: (@Sendable (_ command: String, _ user: String, _ address: String) -> Void)?
    /// Nil: commands are not recorded.
    package var commandAudit: CommandAudit?
    /// The size of the tracking tables of all shards. Nil: each shard is on its own.
    package var trackedKeys: (any BoundedCount)?
    /// Logs that a client was refused. `text` describes the client and the reason.
    package var refused: (@Sendable (_ refusal: RESPRefusal, _ text: () -> String) -> Void)?
    /// Records who publishes to a channel, or subscribes to it or to a pattern. Nil: no channel is audited.
    package var auditChannel: (@Sendable (_ use: ChannelUse) -> Void)?

    package struct ChannelUse: Sendable {
        package var isPublish: Bool
        /// A channel or a pattern.
        package var name: [UInt8]
        package var isPattern = false
        package var user: [UInt8]
        package var address: String
    }

    package init(
        save: @escaping Save,
        process: @escaping @Sendable () -> ProcessStatistics,
        persistence: @escaping @Sendable () -> RESPPersistence,
        digest: @escaping @Sendable ([UInt8]) -> [UInt8],
        changeUsers: ChangeUsers? = nil,
        audit: (@Sendable (_ command: String, _ user: String, _ address: String) -> Void)? = nil,
        auditChannel: (@Sendable (_ use: ChannelUse) -> Void)? = nil
    ) {
        self.auditChannel = auditChannel
        self.audit = audit
        self.digest = digest
        self.changeUsers = changeUsers
        self.save = save
        self.process = process
        self.persistence = persistence
    }
}

/// The new rules of a user, as text. Nil removes the user.
package struct RESPUserChange: Sendable {
    package var name: [UInt8]
    package var rules: [UInt8]?

    package init(name: [UInt8], rules: [UInt8]?) {
        self.name = name
        self.rules = rules
    }
}

package enum RESPUserOutcome: Sendable {
    case done
    /// Nothing was done, because another client changed users concurrently. This node has now applied that change.
    case outdated
    case failed(String)
}

package enum RESPSaveOutcome: Sendable {
    case done
    case failed
    /// This node has no replica of a key partition.
    case nothingHere
}

/// What is saved on this node's disk. Times are in milliseconds.
package struct RESPPersistence: Sendable {
    /// The duration of the current save; nil if there is none.
    package var savingFor: UInt64?
    /// Since 1970.
    package var lastSave: Timestamp
    package var isLastSaveGood: Bool
    package var lastDuration: UInt64?
    package var saves: UInt64
    /// Changes since the last save.
    package var changes: UInt64
    /// True if the log can be written to disk.
    package var isLogWritten: Bool

    package init(
        savingFor: UInt64? = nil,
        lastSave: Timestamp,
        isLastSaveGood: Bool = true,
        lastDuration: UInt64? = nil,
        saves: UInt64 = 0,
        changes: UInt64 = 0,
        isLogWritten: Bool = true
    ) {
        self.savingFor = savingFor
        self.lastSave = lastSave
        self.isLastSaveGood = isLastSaveGood
        self.lastDuration = lastDuration
        self.saves = saves
        self.changes = changes
        self.isLogWritten = isLogWritten
    }
}

/// Positions in the log of the first key partition.
package struct RESPReplication: Equatable, Sendable {
    package struct Replica: Equatable, Sendable {
        /// As in `RESPTopology`.
        package var id: String
        package var offset: UInt64
        /// Seconds since this node last heard from the replica.
        package var lag: UInt64

        package init(id: String, offset: UInt64, lag: UInt64) {
            self.id = id
            self.offset = offset
            self.lag = lag
        }
    }

    /// What this node has applied; 0 if it has no replica.
    package var offset: UInt64 = 0
    /// The other replicas. Only the owner of the keys knows them.
    package var replicas: [Replica] = []

    package init(offset: UInt64 = 0, replicas: [Replica] = []) {
        self.offset = offset
        self.replicas = replicas
    }
}

/// Which node owns which keys, for the cluster and Sentinel listeners, and for ROLE.
package struct RESPTopology: Equatable, Sendable {
    /// The id of the cluster, which a restore changes. Empty until it is known.
    package var cluster = ""
    /// The cluster takes no writes, because another region is the primary.
    package var isStandby = false

    package struct Node: Equatable, Sendable {
        /// 40 hex digits.
        package var id: String
        package var host: String
        /// The port of each listener, or 0 if the node does not have it.
        package var port: Int
        package var clusterPort: Int
        package var sentinelPort: Int
        package var isAlive: Bool
        /// False while the node starts or drains.
        package var admitsClients = true

        /// Whether clients are told to use the node as a replica or a Sentinel. A master is named as long as it owns
        /// keys, because no other node could serve them.
        var isOffered: Bool { isAlive && admitsClients }

        package init(id: String, host: String, port: Int, clusterPort: Int, sentinelPort: Int, isAlive: Bool) {
            self.id = id
            self.host = host
            self.port = port
            self.clusterPort = clusterPort
            self.sentinelPort = sentinelPort
            self.isAlive = isAlive
        }
    }

    package struct KeyPartition: Equatable, Sendable {
        /// The owner's index in `nodes`; nil if no node has a quorum.
        package var owner: Int?
        /// Indices of the other replicas.
        package var replicas: [Int]
        /// The owner's term.
        package var epoch: UInt64

        package init(owner: Int?, replicas: [Int], epoch: UInt64) {
            self.owner = owner
            self.replicas = replicas
            self.epoch = epoch
        }
    }

    package var nodes: [Node]
    /// This node's index in `nodes`.
    package var me: Int
    package var partitions: [KeyPartition]
    package var epoch: UInt64

    package init(nodes: [Node], me: Int, partitions: [KeyPartition], epoch: UInt64) {
        self.nodes = nodes
        self.me = me
        self.partitions = partitions
        self.epoch = epoch
    }

    /// The node that Sentinel calls the master: the owner of the first key partition.
    package var master: Node? {
        guard let owner = partitions.first?.owner, nodes.indices.contains(owner) else { return nil }
        return nodes[owner]
    }

    func node(_ index: Int?) -> Node? { index.flatMap { nodes.indices.contains($0) ? nodes[$0] : nil } }

    /// The slots of a key partition.
    func slots(_ partition: Int) -> ClosedRange<Int> {
        let count = max(1, partitions.count)
        let first = (partition * 16384 + count - 1) / count
        let next = ((partition + 1) * 16384 + count - 1) / count
        return first...(next - 1)
    }

    /// The key partitions that the node at `index` owns.
    func owned(by index: Int) -> [Int] { partitions.indices.filter { partitions[$0].owner == index } }

    /// The slots that the node at `index` owns. Adjacent ranges are merged.
    func slots(ownedBy index: Int) -> [ClosedRange<Int>] {
        var merged: [ClosedRange<Int>] = []
        for range in owned(by: index).map({ slots($0) }) {
            if let last = merged.last, last.upperBound + 1 == range.lowerBound {
                merged[merged.count - 1] = last.lowerBound...range.upperBound
            } else {
                merged.append(range)
            }
        }
        return merged
    }

    /// Returns the master of the node at `index`, as clients of the cluster listener see it. For them, every node is
    /// either a master or a replica. A node that owns slots is a master. Another node is a replica of one master: the
    /// owner of the first partition that it replicates.
    func master(of index: Int) -> Int? {
        guard owned(by: index).isEmpty else { return nil }
        return partitions.first { $0.owner != nil && $0.replicas.contains(index) }?.owner
    }

    /// The other nodes that have a replica of the first key partition.
    var otherReplicas: [Node] {
        guard let first = partitions.first else { return [] }
        return ([first.owner].compactMap { $0 } + first.replicas).filter { $0 != me }.compactMap { node($0) }
    }

    /// The replicas of the node at `index`, in the sense of `master(of:)`.
    func replicas(of index: Int) -> [Int] { nodes.indices.filter { master(of: $0) == index } }
}
