import Hubs
import Keys
import PeerProtocol
import Placement
import Primitives
import Raft
import Rooms

/// Keeps the shard's `ControlState` up to date and puts it into effect. Shard 0 applies the control group's log and
/// passes each new state on to the other shards.
final class ControlFollower {
    /// The cluster that was last reported to the node.
    private var knownCluster: ClusterID?
    /// The version of the placement table that was last reported.
    private var installedVersion: UInt64 = 0
    /// The feature level at which owners were last told of the settings.
    private var followedLevel: UInt16

    private let context: ShardContext

    init(_ context: ShardContext) {
        self.context = context
        followedLevel = context.featureLevel
    }

    // MARK: Starting

    /// Creates this shard's replicas from what was found on disk.
    func restore(control: RestoredReplica?) throws(DecodeError) {
        followSettings()
        try makeControlReplica(control)
        try context.replicas.makeRestored()
        // A sole voter need not wait for anybody.
        if context.settings.controlVoters == [context.settings.node] {
            context.replicas.control?.campaignAt = context.now
        }
    }

    /// The initial members of the control group: all nodes that form the cluster, up to five of them as voters. A
    /// joining node learns the members from the leader.
    private var controlMembership: Membership {
        guard !context.settings.isJoining else { return Membership(voters: [], learners: [context.settings.node]) }
        return Membership(
            voters: context.settings.controlVoters,
            learners: context.settings.nodes.map(\.id).filter { !context.settings.controlVoters.contains($0) }
        )
    }

    private func makeControlReplica(_ restored: RestoredReplica?) throws(DecodeError) {
        guard context.settings.shard == 0 else { return }
        var stored = restored ?? RestoredReplica()
        if restored == nil { stored.isFaulty = context.settings.isJoining || context.settings.hasLostRecords }
        // A joining node learns the voters from the leader's snapshot. Until it has one, it counts as damaged, even if
        // it has stored a vote.
        if context.settings.isJoining, stored.snapshot == nil { stored.isFaulty = true }
        if stored.snapshot != nil {
            replaceState(with: try ControlState(snapshot: stored.snapshotState))
        }
        try context.replicas.make(.control, membership: controlMembership, restored: stored)
    }

    // MARK: Changes

    func apply(_ entry: Entry) throws(DecodeError) {
        let command = try ControlCommand(decoding: entry.data)
        if case .recover(let recovery) = command {
            let lost = context.control.members.filter { recovery.lost.contains($0.id) }.map(\.name)
            context.output.events.append(.recovered(recovery, lost: lost))
        }
        guard context.control.apply(command), command != .foundStandby else { return }
        // Only this shard needs the records.
        if case .write = command { return context.output.decisions.append(.records(context.control.records)) }
        for (setting, made, wanted) in [
            ("cluster.partitions", context.control.partitions, context.settings.partitions),
            ("keys.partitions", context.control.keyPartitions, context.settings.keyPartitions),
        ] where made != wanted {
            context.output.decisions.append(
                .end(
                    .control,
                    index: entry.index,
                    reason: "the cluster was created with \(setting) = \(made), but the file says \(wanted): "
                        + "change it back, because the number is fixed at creation"
                )
            )
            return
        }
        controlChanged()
    }

    /// Continues from the state in a snapshot.
    func replaceState(with state: ControlState) {
        context.control = state
        controlChanged()
    }

    /// Installs the changed control state here and sends it to the other shards.
    private func controlChanged() {
        precondition(context.settings.shard == 0, "only shard 0 has a replica of the control group")
        let bytes = context.control.encodeSnapshot(hasRecords: false)
        for shard in 0..<context.settings.shards where shard != context.settings.shard {
            context.output.shards.append((shard, .control(bytes)))
        }
        if context.control.featureLevel > context.settings.featureLevel {
            let reason =
                "the cluster has agreed on feature level \(context.control.featureLevel), and this program supports "
                + "\(context.settings.featureLevel): start a newer one"
            context.output.decisions.append(.end(.control, index: 0, reason: reason))
            return
        }
        if hasJoinedOldCluster {
            let reason =
                "the cluster runs at feature level \(context.control.featureLevel), and this program needs "
                + "\(FeatureLevel.oldestServed): upgrade the cluster first, and `vencejo forget` this node"
            context.output.decisions.append(.end(.control, index: 0, reason: reason))
            return
        }
        if let cluster = context.control.cluster, cluster != knownCluster {
            knownCluster = cluster
            context.output.decisions.append(.cluster(cluster))
        }
        context.output.decisions.append(
            .members(
                context.control.members,
                former: context.control.formerNodes,
                featureLevel: context.control.featureLevel
            )
        )
        context.output.decisions.append(.records(context.control.records))
        if let agreed = context.control.agreed { context.output.decisions.append(.agreed(agreed)) }
        install()
    }

    /// The members' versions need not show it: a member that is down, or the other region, may hold the level back.
    private var hasJoinedOldCluster: Bool {
        context.settings.isJoining && !context.settings.isEstablished && context.hasOldLevel
            && context.control.agreed != nil && context.control.member(context.settings.node) != nil
    }

    /// Takes the control state from the control group's shard.
    func adopt(encoded bytes: [UInt8]) {
        do throws(DecodeError) {
            let state = try ControlState(snapshot: bytes)
            guard state.version > context.control.version else { return }
            context.control = state
            install()
        } catch {
            context.output.decisions.append(.end(.control, index: 0, reason: "control state between shards: \(error)"))
        }
    }

    /// Follows the settings that the cluster has agreed on, if it has.
    ///
    /// After a restart, the log of the control group may be replayed, so what was last known counts until something
    /// newer is applied. The only member of a cluster need not wait for an agreement with itself.
    func followSettings() {
        let newest = [context.control.agreed, context.settings.lastAgreed].compactMap { $0 }.max {
            $0.revision < $1.revision
        }
        let shared = context.isAlone ? context.own : newest?.settings ?? context.own
        // A higher level lets owners write settings that they have had to leave out.
        let hasRisen = exchange(&followedLevel, with: context.featureLevel) != context.featureLevel
        guard shared != context.shared || hasRisen else { return }
        context.shared = shared
        for relay in context.relays.all { relay.settingsChanged() }
        for replica in context.replicas.all {
            replica.roomOwner?.withState { $0.expectedNamespaces = shared.namespaces }
        }
        context.hub.follow(shared.namespaces)
        for replica in context.replicas.all where replica.isServing { replica.owner?.settingsChanged() }
    }

    private func install() {
        context.followRegion()
        followSettings()
        guard let table = context.control.placement, table.replicas.count == context.settings.allPartitions else {
            return
        }
        if table.version > installedVersion {
            installedVersion = table.version
            context.output.events.append(.placementApplied(version: table.version, partitions: table.replicas.count))
        }
        context.replicas.follow(table)
    }
}
