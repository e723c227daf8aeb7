import Broker
import ClusterConfiguration
import EventLoops
import LogFormat
import LogStorage
import Logging
import NodeKit
import NodeSettings
import Placement
import Primitives
import Raft
import SystemOpenSSL

/// The part of `vencejo recover` that works on one node's data directory: it reports what the survivor has, and carries
/// out the plan. No other process may have the directory open.
package struct NodeRecovery {
    /// What this node's disk contains.
    package let report: SurvivorReport
    private let store: LogStore<PosixDisk>
    private let directory: String

    /// Opens the data directory of `name` as the node would at its start, and reads all logs.
    package init(configuration: ClusterConfiguration, node name: String) throws {
        guard let own = configuration.node(id: name) else {
            throw NodeError.unknownNode(name, known: configuration.nodes.map(\.id))
        }
        let settings = LogSettings(configuration)
        let (store, recovery) = try NodeStorage.examineLog(in: own.dataDirectory, on: PosixDisk(), settings)
        var opening = recovery.report
        try store.beginWriting(&opening)
        self.store = store
        directory = own.dataDirectory
        let identity = try NodeIdentity.load(from: store)
        let formation = try Formation.load(from: store, own: name, node: identity.node)
        let list = try MemberList.load(from: store, own: name, node: identity.node)
        try list?.checkFeatureLevel()
        // Opening the log repairs it, so the next start would not notice lost records. They are recorded first.
        _ = try NodeStorage.hasLostRecords(recovery, store, hasRunBefore: list != nil, Logger(label: name))
        let founders = formation.map { made in made.expected.compactMap { made.members[$0] } } ?? []
        let voters = Array(founders.prefix(Broker.controlVotersMax))
        let base = Membership(voters: voters, learners: founders.filter { !voters.contains($0) })
        var copies: [SurvivingReplica] = []
        var control: ControlState?
        // The groups are sorted. The control group comes first, because its state has the initial members of the other
        // groups.
        for (group, replica) in recovery.replicas {
            let first = group.partition.flatMap { control?.genesis?.members(of: $0) } ?? base
            var reader = try ReplicaReader(group, replica, base: first)
            while !reader.isAtEnd, !replica.isFaulty {
                let entries = try store.read(
                    group: group,
                    from: reader.next,
                    upTo: reader.copy.lastIndex,
                    maxBytes: NodeRecovery.readBytes
                )
                guard !entries.isEmpty else {
                    throw NodeError.shortLog(group: group, entry: reader.next)
                }
                try reader.read(entries)
            }
            if group == .control { control = reader.control }
            copies.append(reader.copy)
        }
        var report = SurvivorReport(
            cluster: configuration.cluster.name,
            node: identity.node,
            name: name,
            control: control ?? ControlState(),
            copies: copies
        )
        if let record = try DirectoryRecord.load(from: store) {
            let facts = try DirectoryProbe(directory).facts(stored: record)
            report.isDoubtful = DirectoryVerdict(stored: record, facts: facts).mayBeOutdated
        }
        self.report = report
    }

    private static let readBytes = 4 << 20

    /// Carries out this node's part of the plan. Can be repeated if it was interrupted.
    package func execute(_ plan: RecoveryPlan) throws {
        // From now on, all survivors refuse the lost nodes.
        let former = plan.control.formerNodes + plan.lost.map { FormerNode(id: $0.id, name: $0.name) }
        let list = MemberList(
            nodes: plan.survivors,
            former: former.suffix(ControlState.formerNodesMax),
            featureLevel: plan.control.featureLevel
        )
        try store.writeMeta(MemberList.file, list.encoded)
        var random = Xoshiro256(seed: try SecureRandom.number())
        let rewrite = plan.rewrite(of: report, at: WallClock.now(), random: &random)
        for group in rewrite.discarded { try store.discardGroup(group: group) }
        // This is one record unless it takes megabytes. Each group's part is atomic in any case.
        try store.append(rewrite.items)
        try store.sync()
        guard var record = try DirectoryRecord.load(from: store) else { return }
        let probe = DirectoryProbe(directory)
        record.adoptAfterRecovery(lock: try probe.lock())
        try store.writeMeta(DirectoryRecord.file, record.encoded)
        try NodeWatermarks.forgetPeers(in: store)
        probe.clearEvidence()
    }

    package func close() throws { try store.close() }
}

extension PlacementTable {
    fileprivate func members(of partition: PartitionID) -> Membership? {
        Int(partition.rawValue) < self.replicas.count ? Membership(voters: replicas(of: partition)) : nil
    }
}
