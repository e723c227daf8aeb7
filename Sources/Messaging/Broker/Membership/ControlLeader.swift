import Keys
import PeerProtocol
import Placement
import Primitives
import Raft
import Rooms

/// The work of the control group's leader: it admits nodes, replaces lost ones, and makes the placement table. It takes
/// one step at a time, and each step is committed before it looks for the next.
///
/// It exists only while this node leads the control group, so no observation carries over to a later leadership.
final class ControlLeader {
    let context: ShardContext
    let replica: Replica
    let region: RegionLeader
    private let memberships: MembershipChanges
    private let leaderships: LeadershipTransfers
    private let seen: NodesSeen
    private let regionPeer: RegionPeer

    /// Members that are unreachable, and since when.
    private var away: [(node: NodeID, since: Instant)] = []
    /// Nodes whose refusal was already reported.
    private var refused: Set<NodeID> = []
    /// The settings in each member's configuration file, and when the link came up that they were reported over.
    private var reports: [NodeID: (settings: SharedSettings, link: Instant?)] = [:]
    /// The feature level at which `reported` was last counted.
    private var countedLevel = FeatureLevel.initial
    private let electedAt: Instant
    /// The members and then the voters of the last tally, if it changed nothing and no settings have been reported
    /// since.
    private var counted: [NodeID] = []
    /// The loads that each node last reported, and when.
    private var nodeLoads: [(node: NodeID, at: Instant, loads: [PartitionLoad])] = []
    private var loadBalance = LoadBalance()
    private var nextBalance = Instant.zero
    private var nextRemoval: Instant
    private static let removalInterval = Interval.seconds(10)
    private static let removalBatch = 1000

    init(
        _ context: ShardContext,
        _ replica: Replica,
        _ memberships: MembershipChanges,
        _ leaderships: LeadershipTransfers,
        seen: NodesSeen,
        regionPeer: RegionPeer
    ) {
        region = RegionLeader(context, replica, peer: regionPeer)
        self.context = context
        self.replica = replica
        self.memberships = memberships
        self.leaderships = leaderships
        self.seen = seen
        self.regionPeer = regionPeer
        electedAt = context.now
        // A node that has just started knows only its own clock, which may be ahead.
        nextRemoval = context.now + ControlLeader.removalInterval
    }

    var control: ControlState { context.control }
    var settings: BrokerSettings { context.settings }
    var now: Instant { context.now }

    /// False once this node has lost the leadership, or when a change is in progress.
    private var isIdle: Bool {
        replica.raft.role == .leader && replica.raft.hasCommittedInTerm && control.placement != nil
            && replica.raft.transferringTo == nil && replica.raft.appliedIndex == replica.raft.lastIndex
    }

    /// The leader of a control group without state proposes the cluster's initial members and placement.
    func begin() {
        guard control.placement == nil else { return }
        guard let table = plan(previous: nil, ControlState.placementNodes(settings.nodes)) else { return }
        if settings.region.startsAsStandby { propose(.foundStandby) }
        propose(
            .initialize(
                nodes: settings.nodes,
                partitions: settings.partitions,
                keyPartitions: settings.keyPartitions,
                replicationFactor: settings.replicationFactor,
                placement: table
            )
        )
    }

    @discardableResult
    func propose(_ command: ControlCommand) -> Bool {
        replica.scheduleWork()
        if case .accepted = replica.raft.propose(command.encoded()) { return true }
        return false
    }

    /// Compares the cluster with its target state, and proposes the next step.
    func tick() {
        guard isIdle else { return }
        noteAway()
        // A new cluster records the level of its founders. One with old data rises without asking its members, because
        // nodes with such data link to no earlier version.
        if control.featureLevel < context.featureLevel {
            propose(.setFeatureLevel(context.featureLevel))
            return
        }
        // The only member follows its own file. With a second one, it would fall back to older agreed settings, such as
        // those of a backup.
        if control.members.count == 1, raiseFeatureLevel() || agreeOnSettings() { return }
        if admitNext() || raiseFeatureLevel() || agreeOnSettings() { return }
        if changeVoters() || replan() || removeEndedRevocations() { return }
        balanceLoad()
    }

    /// Every change of the records holds up a standby for a moment, so they are removed in batches.
    private func removeEndedRevocations() -> Bool {
        guard now >= nextRemoval, context.acceptsWrites else { return false }
        let ended = control.records.revocations.ended(by: context.wall, limit: ControlLeader.removalBatch)
        // The pause leaves room for other changes, which are refused while one is in progress.
        nextRemoval =
            now + (ended.count < ControlLeader.removalBatch ? ControlLeader.removalInterval : .milliseconds(200))
        let rows = ended.map { ClusterRecords.Change.Row.revocation(of: $0.user, nil) }
        return !rows.isEmpty && propose(.write(ClusterRecords.Change(revision: control.records.revision, rows: rows)))
    }

    // MARK: Members

    private func noteAway() {
        away = away.filter { row in control.member(row.node) != nil && !context.isReachable(row.node) }
        for member in control.members
        where !context.isReachable(member.id) && !away.contains(where: { $0.node == member.id }) {
            away.append((member.id, now))
        }
    }

    /// True if this node or gossip sees the node alive. A single broken link does not make a node dead.
    func isThere(_ id: NodeID) -> Bool { context.isReachable(id) || seen.contains(id) }

    /// True if the node has been away for so long that others replace it.
    private func isGone(_ id: NodeID) -> Bool {
        away.contains { $0.node == id && now - $0.since >= settings.replaceAfter }
    }

    private func admitNext() -> Bool {
        refused.formIntersection(seen.joining.filter(seen.contains))
        for node in seen.nodes {
            if let member = control.member(node.id) {
                var wanted = node
                wanted.isLeaving = member.isLeaving
                // The weight of a node's file counts until an operator sets another one.
                if control.agreed == nil || control.weighted.contains(node.id) || !(1...100).contains(node.weight) {
                    wanted.weight = member.weight
                }
                if wanted == member || wanted.name != member.name { continue }
                return propose(.admit(wanted, replacing: nil))
            }
            guard seen.joining.contains(node.id), (1...100).contains(node.weight), !node.name.isEmpty,
                !control.isFormer(node.id)
            else { continue }
            let level = seen.featureLevel(of: node.id)
            guard level >= control.featureLevel else {
                // A node announces no level until it has seen the versions of the members.
                if level > 0 { refuse(node, .featureLevel(level, cluster: control.featureLevel)) }
                continue
            }
            guard let other = control.member(named: node.name) else {
                guard control.members.count < PlacementTable.maxNodes else { continue }
                return propose(.admit(node, replacing: nil))
            }
            // Either the former node of this name has lost its disk, or two nodes use the same name. A node that only
            // restarts returns before `takeNameAfter` has passed.
            if let row = away.first(where: { $0.node == other.id }), !isThere(other.id) {
                guard now - row.since >= settings.takeNameAfter else { continue }
                return propose(.admit(node, replacing: other.id))
            }
            refuse(node, .nameIsTaken)
        }
        return false
    }

    /// Reports each refused node once.
    private func refuse(_ node: ClusterNode, _ reason: JoinRefusal) {
        guard refused.insert(node.id).inserted else { return }
        context.output.events.append(.joinRefused(node.id, name: node.name, reason))
    }

    /// Raises the feature level by one if every member supports the next level, and the other region is ready for it.
    private func raiseFeatureLevel() -> Bool {
        guard control.featureLevel < seen.supportedLevel(in: context), regionPeer.levelHold == nil else { return false }
        return propose(.setFeatureLevel(control.featureLevel + 1))
    }

    /// Keeps up to five voters. Present voters stay until they leave or are gone, and the remaining members are
    /// learners.
    private func changeVoters() -> Bool {
        let membership = replica.raft.membership
        guard !membership.isJoint else { return false }
        let able = control.members.filter { !$0.isLeaving && !isGone($0.id) }.map(\.id)
        let staying = membership.voters.filter { able.contains($0) }
        let spare = able.filter { !staying.contains($0) && context.isReachable($0) }
        // A lost voter is only removed when another node can replace it. If it returns, its vote may be the one that
        // makes a majority.
        let gone = membership.voters.filter { isGone($0) && control.member($0)?.isLeaving == false }
        let voters = (staying + spare + gone).prefix(Broker.controlVotersMax).sorted()
        let members = control.members.map(\.id)
        guard !voters.isEmpty else { return false }
        return memberships.change(replica, toVoters: voters, learners: members.filter { !voters.contains($0) })
    }

    // MARK: Settings

    /// How long members have to say what is in their files before the first agreement.
    private static let reportTimeout = Interval.seconds(5)
    /// How long the first agreement waits for gossip, which brings the members' ports and weights.
    private static let gossipTimeout = Interval.seconds(1)

    func ownSettingsChanged() { counted = [] }

    func receive(_ shared: SharedSettings, from node: NodeID) {
        reports[node] = (shared, context.peers[node]?.upSince)
        counted = []
    }

    /// Adopts what more than half of all members want, present or not. One node with an outdated file thus changes
    /// nothing, and a new file takes effect once, when most nodes have it.
    private func agreeOnSettings() -> Bool {
        let members = control.members.map(\.id)
        if countedLevel != context.featureLevel { (countedLevel, counted) = (context.featureLevel, []) }
        let voters = members.filter(hasCurrentReport)
        guard counted != members + voters else { return false }
        reports = reports.filter { members.contains($0.key) }
        var reported = reports.filter { voters.contains($0.key) }.mapValues(\.settings)
        let own = context.own.limited(to: countedLevel)
        reported[settings.node] = own
        if control.agreed == nil, members.contains(where: { isAwaited($0, hasReported: reported[$0] != nil) }) {
            return false
        }
        let before = control.agreed?.settings ?? own
        let agreed = before.changed(by: members.compactMap { reported[$0] }, members: members.count)
        guard agreed != control.agreed?.settings else {
            counted = members + voters
            return false
        }
        return propose(.agree(agreed, weighted: control.agreed == nil ? membersWithOtherWeights : []))
    }

    /// Whether the first agreement has to wait for this member.
    private func isAwaited(_ node: NodeID, hasReported: Bool) -> Bool {
        guard node != settings.node, context.isReachable(node) else { return false }
        let isUnheard = settings.gossips && seen.featureLevel(of: node) == 0
        return !hasReported && now - electedAt < ControlLeader.reportTimeout
            || isUnheard && now - electedAt < ControlLeader.gossipTimeout
    }

    /// A node that has been away may have restarted with another file.
    private func hasCurrentReport(_ node: NodeID) -> Bool {
        guard let peer = context.peers[node], peer.isUp, !peer.isSuspected else { return false }
        return reports[node]?.link == peer.upSince
    }

    /// Members whose weight is not that of their file, or whose file is not known, unless the cluster is new.
    private var membersWithOtherWeights: [NodeID] {
        let isNew = context.isForming && !settings.isEstablished
        return control.members.filter { member in
            seen.nodes.first { $0.id == member.id }.map { $0.weight != member.weight } ?? !isNew
        }.map(\.id)
    }

    // MARK: Placement

    private func plan(previous: PlacementTable?, _ nodes: [PlacementNode]) -> PlacementTable? {
        do throws(PlacementError) {
            return try PlacementTable.repair(
                previous: previous,
                nodes: nodes,
                partitions: settings.allPartitions,
                replicationFactor: control.placement == nil ? settings.replicationFactor : control.replicationFactor
            )
        } catch {
            // Only the configured nodes can cause this. Members are checked when they are admitted.
            context.output.decisions.append(.end(.control, index: 0, reason: "placement: \(error)"))
            return nil
        }
    }

    private func replan() -> Bool {
        let nodes = nodesToPlaceOn
        guard let placement = control.placement, !nodes.isEmpty else { return false }
        let copies = min(control.replicationFactor, nodes.count)
        guard nodes != control.plannedFor || placement.replicas.contains(where: { $0.count != copies }) else {
            return false
        }
        // The placement may stay the same, but the table has to record the nodes that it was made for.
        return propose(place(nextTable(placement).replicas, for: nodes))
    }

    func nextTable(_ placement: PlacementTable) -> PlacementTable {
        plan(previous: placement, nodesToPlaceOn) ?? placement
    }

    func place(_ replicas: [[NodeID]], for nodes: [PlacementNode]) -> ControlCommand {
        .place(PlacementTable(version: (control.placement?.version ?? 0) + 1, replicas: replicas), for: nodes)
    }

    /// The nodes that partitions are placed on. Nodes that already have partitions count until they are gone, and new
    /// nodes count once they are reachable. Lost nodes are kept while there are fewer other nodes than replicas of a
    /// partition: fewer voters would not tolerate more failures, and could not use the lost node when it returns.
    var nodesToPlaceOn: [PlacementNode] {
        let planned = control.plannedFor.map(\.id)
        func counts(_ id: NodeID) -> Bool { planned.contains(id) ? !isGone(id) : context.isReachable(id) }
        let staying = control.members.filter { !$0.isLeaving }
        let able = staying.filter { counts($0.id) }
        let missing = max(0, control.replicationFactor - able.count)
        let kept = able + staying.filter { !counts($0.id) }.prefix(missing)
        return ControlState.placementNodes(kept.sorted { $0.id < $1.id })
    }

    // MARK: Load

    /// How far the most loaded node is above the mean.
    var imbalance: Double { loadBalance.imbalance }

    func receive(_ loads: [PartitionLoad], from node: NodeID) {
        nodeLoads.removeAll { $0.node == node }
        nodeLoads.append((node, now, loads))
    }

    /// Judges the balance once per interval.
    private func balanceLoad() {
        guard let placement = control.placement, now >= nextBalance else { return }
        nextBalance = now + settings.loadInterval
        var nodes: [LoadBalance.Node] = []
        for member in control.members where context.isReachable(member.id) {
            guard let row = nodeLoads.first(where: { $0.node == member.id }),
                now - row.at <= settings.loadInterval * 3
            else { return }
            let isWilling =
                member.id == settings.node
                ? leaderships.mayLead : context.peers.contains { $0.id == member.id && $0.mayLead && $0.isUp }
            // A node that has just joined has no replicas yet, so it does not count in the mean.
            let hasReplicas = placement.replicas.contains { $0.contains(member.id) }
            nodes.append(
                LoadBalance.Node(
                    id: member.id,
                    weight: member.weight,
                    isAble: isWilling && !member.isLeaving && hasReplicas,
                    loads: row.loads
                )
            )
        }
        for verdict in loadBalance.judge(nodes, placement, now: now, settings.loadRule) {
            switch verdict {
            case .uneven(let imbalance, let most):
                context.output.events.append(.loadUneven(imbalance: imbalance, most: most))
            case .even(let imbalance): context.output.events.append(.loadEven(imbalance: imbalance))
            case .move(let move):
                var replicas = placement.replicas
                let row = Int(move.partition.rawValue)
                replicas[row] = [move.to] + replicas[row].filter { $0 != move.to }
                guard propose(place(replicas, for: control.plannedFor)) else { continue }
                context.output.events.append(.leadershipMoved(move))
            }
        }
    }
}
