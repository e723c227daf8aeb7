import Hubs
import Keys
import PeerProtocol
import Placement
import Primitives
import Raft

/// Applies the control group's state on each shard, and handles what concerns this node itself: leaving, and the
/// condition of its disk.
extension Broker {
    package var placement: PlacementTable? { control.placement }

    /// The initial members of the control group: all nodes that form the cluster, up to five of them as voters. A
    /// joining node learns the members from the leader.
    private var controlMembership: Membership {
        guard !settings.isJoining else { return Membership(voters: [], learners: [settings.node]) }
        return Membership(
            voters: settings.controlVoters,
            learners: settings.nodes.map(\.id).filter { !settings.controlVoters.contains($0) }
        )
    }

    func makeControlReplica(_ restored: RestoredReplica?) throws(DecodeError) {
        guard settings.shard == 0 else { return }
        var control = restored ?? RestoredReplica()
        if restored == nil { control.isFaulty = settings.isJoining || settings.hasLostRecords }
        // A joining node learns the voters from the leader's snapshot. Until it has one, it counts as damaged, even if
        // it has stored a vote.
        if settings.isJoining, control.snapshot == nil { control.isFaulty = true }
        if control.snapshot != nil {
            self.control = try ControlState(snapshot: control.snapshotState)
            controlChanged()
        }
        try context.replicas.make(.control, membership: controlMembership, restored: control)
    }

    /// Installs the changed control state here and sends it to the other shards.
    func controlChanged() {
        let bytes = control.encodeSnapshot(hasRecords: false)
        for shard in 0..<settings.shards where shard != settings.shard {
            outbox.shards.append((shard, .control(bytes)))
        }
        if control.featureLevel > settings.featureLevel {
            let reason =
                "the cluster has agreed on feature level \(control.featureLevel), and this program supports "
                + "\(settings.featureLevel): start a newer one"
            outbox.decisions.append(.end(.control, index: 0, reason: reason))
            return
        }
        if let cluster = control.cluster, cluster != knownCluster {
            knownCluster = cluster
            outbox.decisions.append(.cluster(cluster))
        }
        outbox.decisions.append(
            .members(control.members, former: control.formerNodes, featureLevel: control.featureLevel)
        )
        outbox.decisions.append(.records(control.records))
        if let agreed = control.agreed { outbox.decisions.append(.agreed(agreed)) }
        install()
    }

    /// Takes the control state from the control group's shard.
    func adoptControl(_ bytes: [UInt8]) {
        do throws(DecodeError) {
            let state = try ControlState(snapshot: bytes)
            guard state.version > control.version else { return }
            control = state
            install()
        } catch {
            outbox.decisions.append(.end(.control, index: 0, reason: "control state between shards: \(error)"))
        }
    }

    /// Follows the settings that the cluster has agreed on, if it has.
    ///
    /// After a restart, the log of the control group may be replayed, so what was last known counts until something
    /// newer is applied. The only member of a cluster need not wait for an agreement with itself.
    func followSettings() {
        let isAlone = settings.lastAgreed == nil && control.members.allSatisfy { $0.id == settings.node }
        let newest = [control.agreed, settings.lastAgreed].compactMap { $0 }.max { $0.revision < $1.revision }
        let shared = isAlone ? settings.shared : newest?.settings ?? settings.shared
        guard shared != context.shared else { return }
        context.shared = shared
        for relay in context.relays.all { relay.settingsChanged() }
        hub.follow(shared.namespaces)
        for replica in context.replicas.all where replica.isServing { replica.owner?.settingsChanged() }
    }

    private func install() {
        followSettings()
        guard let table = placement, table.replicas.count == settings.allPartitions else { return }
        if table.epoch > installedEpoch {
            installedEpoch = table.epoch
            outbox.events.append(.placementApplied(epoch: table.epoch, partitions: table.replicas.count))
        }
        context.replicas.follow(table)
    }

    /// The outcome of `.discard`.
    package func onDiscarded(group: GroupID, succeeded: Bool) {
        context.replicas.discarded(group, succeeded: succeeded)
    }

    // MARK: Draining

    /// The node is being drained. It hands over its leaderships, a few groups at a time, and no longer campaigns by
    /// itself.
    package func resign() { leaderships.resign() }

    /// Cancels `resign`. The node may lead again, and other nodes return the leaderships for which it is preferred.
    package func standAgain() { leaderships.standAgain() }

    /// The number of groups that this node leads and that another node could take over at once.
    package var leadershipsToHandOver: Int { leaderships.left }

    /// Bytes of the keys in the partition that has the most, or of their snapshot if that is larger.
    package var largestKeyspace: Int { context.replicas.all.reduce(0) { max($0, $1.saver.keyRoom) } }

    /// Takes whether this node's memory is almost full.
    package func onMemory(isShort: Bool) {
        guard isShort != context.isShortOfMemory else { return }
        context.isShortOfMemory = isShort
        for peer in peers where peer.isUp { sendPulse(to: peer) }
    }

    /// Takes the condition of the disk that holds the log.
    package func onDisk(_ condition: DiskCondition) {
        guard condition != context.disk else { return }
        let hadRoom = context.disk != .full
        context.disk = condition
        leaderships.diskChanged()
        if hadRoom != (condition != .full) { for peer in peers where peer.isUp { sendPulse(to: peer) } }
    }
}
