import BackupFormat
import Broker
import DequeModule
import Detours
import DiskSimulation
import Hubs
import LogStorage
import PeerProtocol
import PostgresOutbox
import Primitives
import RESPServer
import Raft
import Rooms
import Sessions

/// The connections of a shard: browsers, and clients of Redis.
struct ShardEdges {
    var browsers: ClientEdge
    var redis: RESPEdge
    var log: SimulatedDirectLog
    var webhook: SimulatedWebhook?
    var pusher: PusherBackend.Sender?
    var outbox: OutboxReader?
}

/// One node: a process that comes and goes, and a disk that stays.
final class SimulatedNode {
    unowned let cluster: SimulatedCluster
    let index: Int
    let id: NodeID
    let disk = SimulatedDisk()

    /// Incremented at every start and crash, so that events for an earlier process are dropped.
    var life: UInt32 = 0
    /// One per shard; empty while the process is down.
    var brokers: [Broker] = []
    var store: LogStore<SimulatedDisk>?
    /// What the process keeps of its log for backups.
    var logHold = LogHold(lifetime: .max)
    var isPaused = false
    /// When the pause began, and the number of the first message since.
    var pausedAt = (time: Instant.zero, message: UInt64(0))
    /// The last pause of this process after which it has to hold back its clients' messages.
    var absence: Absence?
    var isDraining = false
    /// What the cluster had agreed on when the node asked to join.
    var recordsAtJoin = ClusterRecords()
    /// What arrived during the pause.
    var deferred: [NodeEvent] = []
    /// The number of starts, as stored on the node's disk.
    var starts: UInt64 = 0
    var history = StartHistory()
    var hasFounded = false
    var directory = SimulatedDirectory()
    /// Set after the process has opened its log and before it has brokers.
    var bootstrap: (search: ClusterSearch, recovery: Recovery, verdict: DirectoryVerdict)?
    /// What the process knows about its peers' processes and disks, and the saved part of that.
    var duplicates = DuplicateCheck()
    var watermarks = PeerWatermarks()
    var savedWatermarks: [UInt8] = []
    var nextWatermark = Instant.zero
    /// By the peer's index.
    var routes: [Route] = []
    var lossyPeers: [NodeID] = []
    /// The highest feature level that its binary supports.
    var supportedLevel: UInt16
    /// The feature level of the cluster, as the node keeps it for its next start.
    var agreedLevel: UInt16 = 1
    /// The only member of a cluster starts with its own file, as in `BrokerShards`.
    var hasHadPeers = false
    /// Milliseconds that the wall clock is off.
    var wallOffset: Int64 = 0
    /// For how long the monotonic clock of this process has stood still.
    var clockLag = Interval.zero
    /// Until then, the other nodes may still have a reading from before the clock was corrected.
    var seemsWrongUntil = Instant.zero
    /// `Fault.permanent` has left it broken.
    var isAbandoned = false
    /// The node is not a founder, and may join later.
    let isSpare: Bool
    /// It does not belong to the cluster (yet, or any more), and its process does not run.
    var isOutside: Bool
    var hasBelonged = false
    /// What the cluster has agreed on, as the node keeps it for its next start.
    var agreed: AgreedSettings?
    var records = SimulatedRecords()
    /// Its configuration is outdated, and would lose data if it overrode the agreed settings.
    var hasOldConfiguration = false

    /// The client connections of each shard, and its thread.
    var edges: [ShardEdges] = []
    var loops: [SimulatedLoop] = []

    // The disk's two queues.
    struct Append {
        var shard: Int
        var ticket: UInt64
        var items: [LogItem]
    }
    struct Job {
        var shard: Int
        var request: StorageRequest
    }
    var appends: Deque<Append> = []
    var writing: [Append] = []
    var isWriting = false
    var isDiskFull = false
    var jobs: Deque<Job> = []
    var isWorking = false
    var stalledUntil = Instant.zero
    /// A sync failed or the power failed; cleared by the restart.
    var isSyncBroken = false

    // Damage.
    var wasTampered = false
    /// The image from which the disk may be restored or cloned.
    var image: DiskImage?
    /// The disk was restored, and the node does not know that.
    var isUnaware = false
    /// A second process has had the node's identity.
    var wasCloned = false
    /// The node knows that its disk was restored, or will see it at startup, and its logs have not all caught up yet.
    var isInDoubt: Bool { directory.isOverwritten || directory.doubt == .all }
    var settledShards: Set<Int> = []
    /// Groups whose replica is damaged here.
    var faultyGroups: [GroupID] = []

    // Clients.
    /// By shard and session slot.
    var sessions: [[Connection?]] = []
    /// Every connection of this life.
    var connections: [Connection] = []
    var shardMail = ShardMail()

    init(of cluster: SimulatedCluster, index: Int) {
        self.cluster = cluster
        self.index = index
        isSpare = index >= cluster.swarm.nodes
        supportedLevel = isSpare ? FeatureLevel.newest : cluster.swarm.firstLevel
        isOutside = isSpare
        id = NodeID(UInt64(index + 1))
        // A mounted disk; the node makes its data directory on it.
        do {
            try disk.makeDirectory("/disk")
            try disk.synchronizeDirectory("")
        } catch {
            preconditionFailure("a new disk refuses a directory: \(error)")
        }
    }

    var isRunning: Bool { !brokers.isEmpty }

    var takesDetours: Bool { isRunning && !isPaused }

    var name: String { "n\(id)" }

    /// The monotonic clock of the process.
    var now: Instant { Instant(nanoseconds: cluster.now.nanoseconds - clockLag.nanoseconds) }
    var trueWall: Timestamp { 1_700_000_000_000 + cluster.now.nanoseconds / 1_000_000 }
    var wall: Timestamp { UInt64(Int64(trueWall) + wallOffset) }

    var run: RunID { RunID(SplitMix64.mix(cluster.seed &+ UInt64(index) << 40 &+ UInt64(life))) }
    var process: DuplicateCheck.Process {
        DuplicateCheck.Process(name: name, node: id, incarnation: starts << 32 | UInt64(life))
    }

    func broker(of group: GroupID) -> Broker {
        guard let partition = group.partition else { return brokers[0] }
        return brokers[brokers[0].settings.hub.map.shard(of: partition)]
    }

    func raft(of partition: PartitionID) -> RaftNode? {
        let group = GroupID(partition: partition)
        return isRunning ? broker(of: group).raftNode(group) : nil
    }

    func state(of partition: PartitionID) -> PartitionState? {
        isRunning ? broker(of: GroupID(partition: partition)).partitionState(partition) : nil
    }

    /// Replaces the disk with an image. The process must be down.
    func restore(_ image: DiskImage) {
        disk.restore(image.disk)
        starts = image.starts
        history = image.history
        savedWatermarks = image.watermarks
        directory = image.directory
        records = SimulatedRecords()
        isUnaware = false
        wasTampered = true
    }

    /// From now on, the node's brokers begin with logs that may lack what it has acknowledged.
    func doubt() {
        directory.distrust()
        isUnaware = false
    }

    /// Discards the process's in-memory state.
    func die() {
        for edge in edges { edge.outbox?.stop() }
        life += 1
        brokers = []
        duplicates = DuplicateCheck()
        lossyPeers = []
        bootstrap = nil
        edges = []
        loops = []
        store = nil
        logHold = LogHold(lifetime: .max)
        isPaused = false
        clockLag = .zero
        absence = nil
        isDraining = false
        deferred = []
        appends = []
        writing = []
        isWriting = false
        isDiskFull = false
        jobs = []
        isWorking = false
        sessions = []
        connections = []
        shardMail = ShardMail()
        settledShards = []
    }
}
