import Broker
import ClusterConfiguration
import Logging
import NodeData
import NodeKit
import Primitives

/// The cluster as a node knows it when its brokers start.
struct KnownCluster: Sendable {
    /// Empty for a node that joins.
    let members: MemberList
    /// The nodes with which the control group's log begins. A node that joins has only itself here, and gets the
    /// group's state from its leader.
    let nodes: [ClusterNode]
    /// The first voters of the control group.
    let voters: [NodeID]
    let isJoining: Bool
    /// A notice for operators if the directory was cloned or restored.
    let restoreNotice: String?

    /// Returns the cluster that the node remembers, or founds a new one. Waits for the nodes that have to be met first
    /// (`ClusterSearch`).
    static func find(_ setup: NodeSetup, _ storage: NodeStorage, _ mesh: NodeMesh?) async throws -> KnownCluster {
        let listed = setup.configuration.members(asSeenBy: setup.own)
        var formation = storage.formation
        var members = storage.members
        let directory = storage.directory
        if let evidence = storage.verdict.evidence, !directory.isMoved {
            setup.logger.warning("\(restored(storage, evidence.description))")
        }
        let found = try await mesh?.search(setup, storage) ?? NodeMesh.Findings()
        let notice: String?
        switch storage.verdict.admission(reportedLoss: found.loss, isMoved: directory.isMoved) {
        case .original: notice = nil
        case .moved:
            let text = "an operator has declared \(directory.path) moved: it counts as the original"
            setup.logger.notice("\(text)")
            notice = text
        case .restored(let reason):
            notice = restored(storage, reason)
            try await storage.distrust()
        }
        try await storage.adopt()
        if let warning = directory.warning { setup.logger.warning("\(warning)") }
        if members == nil, !setup.joinsIfEmpty {
            let formed = Formation(found.founders ?? [setup.own.id: storage.identity.node], order: listed.map(\.id))
            let level = setup.configuration.foundingLevel(with: found.levelOfFounders)
            let list = MemberList(nodes: self.founders(formed, nil, listed), featureLevel: level)
            try await storage.save(formed, list)
            (formation, members) = (formed, list)
        }
        let standing: Introduction.Standing = members == nil ? .joining : .member
        await mesh?.introduce(Introduction(standing: standing, cluster: storage.directory.record.cluster))
        return KnownCluster(
            members: members ?? MemberList(nodes: []),
            nodes: formation.map { self.founders($0, members, listed) } ?? [
                ClusterNode(setup.own, storage.identity.node)
            ],
            voters: (formation?.expected ?? []).prefix(Broker.controlVotersMax).compactMap { formation?.members[$0] },
            isJoining: formation == nil,
            restoreNotice: notice
        )
    }

    static func restored(_ storage: NodeStorage, _ reason: String) -> String {
        let holes = storage.hasLostRecords ? mixed : ""
        return
            "\(storage.directory.path) was restored or moved (\(reason)), and may lack what this node has "
            + "acknowledged. The node catches up before its votes count. Start all other members; if one is lost for "
            + "good, see `vencejo recover`\(holes)"
    }

    /// If all nodes have such logs, none can lead, and the operator has to know why.
    private static let mixed =
        ". Its log has holes, so it needs a node with an intact one. If an image was copied over newer files, stop the "
        + "node, empty the directory and restore it again"

    /// The nodes that formed the cluster. A node that is no longer in the configuration is described by what was last
    /// known about it.
    private static func founders(
        _ formation: Formation,
        _ list: MemberList?,
        _ listed: [ClusterConfiguration.Node]
    ) -> [ClusterNode] {
        formation.expected.compactMap { name in
            guard let id = formation.members[name] else { return nil }
            if let node = listed.first(where: { $0.id == name }) { return ClusterNode(node, id) }
            return list?.nodes.first { $0.name == name } ?? ClusterNode(id: id, name: name)
        }
    }
}

extension ClusterConfiguration {
    /// The highest feature level that this program supports and the file allows.
    var allowedLevel: UInt16 { min(FeatureLevel.newest, UInt16(cluster.highestFeatureLevel)) }

    /// The feature level of a new cluster. A standby starts at the lowest, and rises to that of its primary.
    ///
    /// - Parameter others: the highest level that the other founders allow, if there are any.
    fileprivate func foundingLevel(with others: UInt16?) -> UInt16 {
        RegionSettings(region).startsAsStandby ? FeatureLevel.oldestServed : min(allowedLevel, others ?? .max)
    }
}

extension ClusterSearch {
    /// The search for a node with this data directory and configuration.
    init(_ setup: NodeSetup, _ storage: NodeStorage, now: Instant) {
        let own = storage.identity.node
        let listed = setup.configuration.members(asSeenBy: setup.own).map(\.id)
        var situation = setup.joinsIfEmpty ? Situation.joining : .founding
        if let members = storage.members {
            let others = members.nodes.filter { $0.id != own }
            situation = .member(
                others: Dictionary(uniqueKeysWithValues: others.map { ($0.id, $0.name) }),
                isCopy: storage.verdict.isClone,
                isAlone: others.isEmpty && listed.count > 1
            )
        }
        self.init(
            situation,
            listed: listed,
            own: setup.own.id,
            node: own,
            cluster: storage.directory.record.cluster,
            hasRebooted: storage.verdict.hasRebooted,
            now: now
        )
    }
}
