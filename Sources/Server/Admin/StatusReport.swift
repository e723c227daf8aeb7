/// The answer to `GET /status`, which `vencejo status` shows: one node's view of itself and of the cluster.
package struct StatusReport: AdminReport, Sendable {
    package struct Node: Codable, Sendable {
        package var name: String
        package var id: String
        /// `self`, `up`, `suspected`, `down` or `leaving`, as seen by the reporting node.
        package var state: String
        package var host: String
        package var gatewayPort: Int
        package var zone: String
        /// `host:port` of its admin port, if the reporting node knows it.
        package var admin: String?
        /// The number of partitions that it owns, as far as the reporting node knows.
        package var owned: Int
        /// How far its clock is ahead of the cluster's time. Nil if unknown.
        package var clockSkewMilliseconds: Int64?
        /// True if it is down after it has drained itself. Otherwise nil.
        package var hasStopped: Bool?

        package init(
            name: String,
            id: String,
            state: String,
            host: String,
            gatewayPort: Int,
            zone: String,
            admin: String? = nil,
            owned: Int,
            clockSkewMilliseconds: Int64? = nil
        ) {
            self.name = name
            self.id = id
            self.state = state
            self.host = host
            self.gatewayPort = gatewayPort
            self.zone = zone
            self.admin = admin
            self.owned = owned
            self.clockSkewMilliseconds = clockSkewMilliseconds
        }
    }

    package struct Partition: Codable, Sendable {
        package var id: Int
        /// The name of the owner. Nil if unknown.
        package var owner: String?
        package var term: UInt64
        package var replicas: [String]
        /// The role of the reporting node's replica: `leader`, `follower`, …, or `none`.
        package var role: String
        package var commit: UInt64
        package var applied: UInt64
        package var firstIndex: UInt64
        package var lastIndex: UInt64
        package var rooms: Int
        package var degraded: Bool
        package var faulty: Bool
        /// The number of up-to-date replicas that it lacks. Nil until the members are known.
        package var missingCopies: Int?

        package init(
            id: Int,
            owner: String?,
            term: UInt64,
            replicas: [String],
            role: String,
            commit: UInt64,
            applied: UInt64,
            firstIndex: UInt64,
            lastIndex: UInt64,
            rooms: Int,
            degraded: Bool,
            faulty: Bool
        ) {
            self.id = id
            self.owner = owner
            self.term = term
            self.replicas = replicas
            self.role = role
            self.commit = commit
            self.applied = applied
            self.firstIndex = firstIndex
            self.lastIndex = lastIndex
            self.rooms = rooms
            self.degraded = degraded
            self.faulty = faulty
        }
    }

    /// The condition of the whole cluster, as far as the reporting node knows it.
    package struct Health: Codable, Sendable {
        /// Every partition has an owner, disk space, and all of its replicas.
        package var healthy: Bool
        /// What is wrong. Empty if healthy.
        package var reason: String
        /// The number of replicas that are missing or not up to date. Nil in Redis mode.
        package var missingCopies: Int?
        /// Replicas have diverged, or there is a split brain. Only an operator can resolve that.
        package var hasConflict: Bool
        /// Some partitions refuse writes for lack of disk space.
        package var hasFullDisks: Bool
        /// A link of this node runs through a third one, which must therefore stay up. Nil in Redis mode.
        package var hasDetour: Bool?

        package init(_ problems: [String], missingCopies: Int?, hasConflict: Bool = false, hasFullDisks: Bool = false) {
            self.hasFullDisks = hasFullDisks
            self.hasConflict = hasConflict
            healthy = problems.isEmpty
            reason = problems.joined(separator: "; ")
            self.missingCopies = missingCopies
        }
    }

    /// The `reason` of a node that is not ready because of its network.
    package static let lossyLinks = "the node's links to most other nodes lose packets"

    /// The progress of a drain.
    package struct Drain: AdminReport, Sendable {
        /// `handing over`, `moving clients` or `empty`.
        package var state: String
        /// The number of groups that the node still leads.
        package var owners: Int
        /// The number of open client connections of all kinds.
        package var clients: Int
        /// The number of clients asked to leave so far.
        package var moved: Int
        /// The number of clients disconnected at the end of the budget.
        package var cut: Int
        package var budgetMilliseconds: UInt64
        package var elapsedMilliseconds: UInt64

        package init(
            state: String,
            owners: Int,
            clients: Int,
            moved: Int,
            cut: Int,
            budgetMilliseconds: UInt64,
            elapsedMilliseconds: UInt64
        ) {
            self.state = state
            self.owners = owners
            self.clients = clients
            self.moved = moved
            self.cut = cut
            self.budgetMilliseconds = budgetMilliseconds
            self.elapsedMilliseconds = elapsedMilliseconds
        }
    }

    /// The load of the partitions that the node owns, per second.
    package struct Load: AdminReport, Sendable {
        package struct Partition: Codable, Sendable {
            package var id: Int
            /// True for a partition of keys, false for one of rooms.
            package var isKeys: Bool
            package var operations: UInt64
            package var bytes: UInt64
            /// The partition's share of the node's load.
            package var share: Double
            package var hot: Bool
            /// Its busiest rooms, with the estimated number of publishes per second.
            package var rooms: [Name]
            /// Its busiest keys, with the estimated number of commands per second.
            package var keys: [Name]

            package init(
                id: Int,
                isKeys: Bool,
                operations: UInt64,
                bytes: UInt64,
                share: Double,
                hot: Bool,
                rooms: [Name],
                keys: [Name]
            ) {
                self.id = id
                self.isKeys = isKeys
                self.operations = operations
                self.bytes = bytes
                self.share = share
                self.hot = hot
                self.rooms = rooms
                self.keys = keys
            }
        }

        /// A room or a key.
        package struct Name: Codable, Sendable {
            package var name: String
            package var rate: UInt64

            package init(name: String, rate: UInt64) {
                self.name = name
                self.rate = rate
            }
        }

        /// The partitions with any load.
        package var partitions: [Partition]
        /// How far the most loaded node is above the mean: 0.2 is 20 %. Nil except on the control group's leader.
        package var imbalance: Double?

        package init(partitions: [Partition], imbalance: Double?) {
            self.partitions = partitions
            self.imbalance = imbalance
        }
    }

    /// The file system of the log. If it is spread over two, the one with less free space.
    package struct Disk: Codable, Sendable {
        package var path: String
        package var freeBytes: UInt64
        package var totalBytes: UInt64

        package init(path: String, freeBytes: UInt64, totalBytes: UInt64) {
            self.path = path
            self.freeBytes = freeBytes
            self.totalBytes = totalBytes
        }
    }

    package struct Process: Codable, Sendable {
        /// User and system time since the start.
        package var cpuSeconds: Double
        package var openFiles: Int?
        package var openFilesLimit: Int
        /// Until the first certificate for clients or for the mesh expires. Nil without TLS.
        package var certificateSecondsLeft: Int64?

        package init(cpuSeconds: Double, openFiles: Int?, openFilesLimit: Int, certificateSecondsLeft: Int64?) {
            self.cpuSeconds = cpuSeconds
            self.openFiles = openFiles
            self.openFilesLimit = openFilesLimit
            self.certificateSecondsLeft = certificateSecondsLeft
        }
    }

    package struct Event: Codable, Sendable {
        /// All kinds of events.
        package static let kinds = [
            "backup", "breaker", "clock", "condition", "control", "damage", "dead_letters", "disk", "drain", "errors",
            "flushes", "gaps", "gossip", "health", "load", "member", "memory", "missed_messages", "node", "outbox",
            "owner", "peer", "placement", "quorum", "reconnects", "recovery", "redis", "redis_errors", "refusals",
            "region", "settings", "slow_clients", "slow_commands", "snapshot", "webhook",
        ]

        /// Milliseconds since 1970.
        package var time: UInt64
        package var kind: String
        package var text: String

        package init(time: UInt64, kind: String, text: String) {
            self.time = time
            self.kind = kind
            self.text = text
        }
    }

    package var node: String
    package var mode: String
    package var version: String
    package var cluster: String
    /// The identity of the cluster, for `cluster.id`. Nil until it is known.
    package var clusterID: String?
    package var uptimeSeconds: Int
    /// Whether the node should get clients, and if not, why.
    package var ready: Bool
    package var reason: String
    /// Nil in Redis mode.
    package var health: Health?
    package var degraded: Bool
    package var diskHealthy: Bool
    /// `slow`, `full` or `lost`. Nil if the disk is healthy.
    package var diskProblem: String?
    package var controlLeader: String?
    /// The original name of `placementVersion`. It has nothing to do with a room's epoch.
    package var placementEpoch: UInt64
    /// The version of the placement table.
    package var placementVersion: UInt64?
    /// The feature level that the cluster has agreed on. Nil until the node has one, and in Redis mode.
    package var featureLevel: Int?
    package var connections: Int
    package var sessions: Int
    package var publishesAccepted: UInt64
    package var messagesSent: UInt64
    package var logBytes: Int
    /// The approximate size of the messages that rooms retain.
    package var roomBytes: Int?
    package var nodes: [Node]
    package var partitions: [Partition]
    package var events: [Event]
    package var warnings: [String]
    /// Those of `warnings` that are to be expected on a local trial cluster. `vencejo status` shows them on request.
    /// Nil in Redis mode.
    package var advice: [String]?
    /// Those of `ConditionCatalogue` that hold at this node. Nil in the public status.
    package var conditions: [ActiveCondition]?
    /// Nil in the public status.
    package var causes: [Cause]?
    /// Those of this node's rooms that lag most. Nil if there are none.
    package var stalledConsumers: [StalledConsumer]?
    /// Nil in Redis mode.
    package var disk: Disk?
    package var process: Process?
    /// Nil in cluster mode, unless Redis is enabled there.
    package var redis: RedisReport?
    /// Nil in Redis mode, in which no node owns partitions.
    package var load: Load?
    /// Nil unless the node is draining or drained.
    package var drain: Drain?
    /// Nil unless there is another region.
    package var region: RegionReport?

    package init(
        node: String,
        mode: String,
        version: String,
        cluster: String,
        uptimeSeconds: Int,
        ready: Bool,
        reason: String,
        degraded: Bool,
        diskHealthy: Bool,
        controlLeader: String?,
        placementEpoch: UInt64,
        featureLevel: Int? = nil,
        connections: Int,
        sessions: Int,
        publishesAccepted: UInt64,
        messagesSent: UInt64,
        logBytes: Int,
        nodes: [Node],
        partitions: [Partition],
        events: [Event],
        warnings: [String]
    ) {
        self.node = node
        self.mode = mode
        self.version = version
        self.cluster = cluster
        self.uptimeSeconds = uptimeSeconds
        self.ready = ready
        self.reason = reason
        self.degraded = degraded
        self.diskHealthy = diskHealthy
        self.controlLeader = controlLeader
        self.placementEpoch = placementEpoch
        placementVersion = placementEpoch
        self.featureLevel = featureLevel
        self.connections = connections
        self.sessions = sessions
        self.publishesAccepted = publishesAccepted
        self.messagesSent = messagesSent
        self.logBytes = logBytes
        self.nodes = nodes
        self.partitions = partitions
        self.events = events
        self.warnings = warnings
    }
}
