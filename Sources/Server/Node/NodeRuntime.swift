import Broker
import ClusterConfiguration
import EventLoops
import LogStorage
import Logging
import NodeAccess
import NodeData
import NodeKit
import NodeLimits
import NodeMonitoring
import NodeSettings
import Synchronization

/// What the shards of a node share.
struct NodeRuntime: Sendable {
    let setup: NodeSetup
    let storage: NodeStorage
    let inboxes: ShardInboxes
    /// Nil in standalone mode.
    let mesh: NodeMesh?
    let members: ClusterMembers
    let events: EventLog
    let records: NodeRecords
    let takeover: NodeTakeover
    let agreement: SettingsAgreement
    let journal: BrokerJournal
    let disk: DiskWatch
    let memory: MemoryWatch
    /// See `InFlight`.
    let inFlight = (commands: AtomicCount(), bytes: AtomicCount())
    /// A shard signals here that its `Broker.erasureVersion` has changed.
    let newErasures = AsyncStream<Void>.makeStream(bufferingPolicy: .bufferingNewest(1))
    let respServer: NodeRESPServer
    /// Nil unless another region is configured.
    let regionCarrier: RegionCarrier?
    let tails: TailArchive

    init(
        _ setup: NodeSetup,
        _ storage: NodeStorage,
        _ inboxes: ShardInboxes,
        _ mesh: NodeMesh?,
        _ members: ClusterMembers,
        _ events: EventLog
    ) throws {
        self.setup = setup
        self.storage = storage
        self.inboxes = inboxes
        self.mesh = mesh
        self.members = members
        self.events = events
        regionCarrier = try RegionCarrier(setup, node: storage.identity.node, members)
        tails = TailArchive(
            in: storage.directory.path,
            roomPartitions: setup.configuration.cluster.partitions,
            logger: setup.logger
        )
        records = NodeRecords(storage, inboxes, events, setup)
        takeover = NodeTakeover(setup, storage, records, inboxes, events)
        agreement = SettingsAgreement(setup, agreed: storage.agreed, storage.writer, events) {
            members.hasCluster ? members.list.featureLevel : nil
        }
        journal = BrokerJournal(
            name: setup.own.id,
            members: members,
            events: events,
            audit: setup.audit.commands,
            logger: setup.logger
        )
        disk = DiskWatch(
            directory: storage.directory,
            minFree: setup.configuration.log.minFreeDisk,
            events: events,
            logger: setup.logger
        )
        memory = MemoryWatch(events: events, logger: setup.logger)
        respServer = NodeRESPServer(
            configuration: setup.configuration,
            own: setup.own,
            me: storage.identity.node,
            inboxes: inboxes,
            records: records,
            audit: setup.audit,
            logger: setup.logger
        )
        records.serve(respServer.node)
    }

    var configuration: ClusterConfiguration { setup.configuration }
    /// This node's name.
    var name: String { setup.own.id }
    var identity: NodeIdentity { storage.identity }
    var writer: LogWriter { storage.writer }
    var logger: Logger { setup.logger }

    /// False in an isolated copy, and while a joining node cannot tell whether it is in one. A new standby does not
    /// wait, because it gets its records from the other region.
    var mayDialRegion: Bool {
        let isUninformed = storage.members == nil && setup.joinsIfEmpty && !records.areKnown.load(ordering: .acquiring)
        return !setup.isolation.isOn && (!isUninformed || configuration.region.initialRole == .standby)
    }

    /// Carries out what a broker has decided. Called on a shard's loop.
    ///
    /// - Parameter controlVersion: the version of the control state that the broker has applied.
    func execute(_ decision: BrokerDecision, controlVersion: UInt64) {
        switch decision {
        case .members(let nodes, let former, let level):
            members.adopt(MemberList(nodes: nodes, former: former, featureLevel: level), version: controlVersion)
        case .cluster(let cluster): learn(cluster)
        case .caughtUp(let shard): if storage.directory.caughtUp(shard, of: inboxes.indices.count) { endDoubt() }
        case .records(let records, let overrules):
            // Users stored in a backup must not be able to log in to the node that inspects it.
            guard !setup.isBackupViewer else { break }
            self.records.adopt(records, overrules: overrules)
            takeover.recordsChanged()
        case .agreed(let settings): agreement.adopt(settings)
        case .leave:
            logger.notice("this node does not belong to the cluster any more")
            members.leave()
        case .end(let group, let index, let reason): logger.endProcess("\(group) at \(index): \(reason)")
        }
    }

    /// The control group has said which cluster this is.
    private func learn(_ cluster: ClusterID) {
        let directory = storage.directory
        if let wanted = ClusterID(configuration.cluster.id), wanted != cluster {
            logger.endProcess(
                NodeError.otherCluster(directory.path, cluster: "\(cluster)", wanted: "\(wanted)").description,
                status: NodeError.leftStatus
            )
        }
        let isFounder = storage.members == nil && !setup.joinsIfEmpty
        guard directory.learn(cluster, founded: isFounder ? WallClock.now() : 0) else { return }
        mesh?.introduce(cluster)
        guard isFounder else { return }
        events.append(kind: "member", "cluster \(cluster) is founded")
        logger.notice(
            "a new cluster is founded",
            metadata: ["cluster.id": "\(cluster)", "directory": "\(directory.path)"]
        )
    }

    private func endDoubt() {
        storage.directory.endDoubt()
        events.append(kind: "recovery", "all replicas here have caught up with their leaders")
        logger.notice("all replicas here have caught up with their leaders")
    }
}
