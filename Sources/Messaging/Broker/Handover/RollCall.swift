import PeerProtocol
import Primitives

/// An owner's list (*roll*) of the node processes (*runs*) whose clients it serves. Clients leave state in the
/// partition: blocked commands, subscriptions, and their own rows in keyed rooms. The owner removes that state once the
/// roll says that the clients' run has ended.
///
/// Each ownership begins with only the owner's own run on the roll. Another run joins the roll when it *reports*, that
/// is, when its relay registers with the owner. A run ends when its node reports another run, or has lost its link and
/// been silent for a grace period, the *lease*. The lease is `Owner.runLease`: `keys.waiter_lease` for keys, and
/// normally 3 s for rooms.
///
/// After a restore, a recovery or a promotion, the partition may still have the state of earlier runs. Those runs never
/// report, so `hasEnded` treats them like any other run that is missing from the roll, and their state is removed.
struct RollCall {
    private struct Row {
        let node: NodeID
        let run: RunID
        /// When the node was last heard, if its link has failed since it reported.
        var lostAt: Instant?
    }

    private let context: ShardContext
    private let lease: Interval
    private let begunAt: Instant
    private var rows: [Row]
    /// True until every member that is alive has reported, or `liveness.suspect_ms` has passed. Relays are paused
    /// meanwhile, because a message would miss the subscribers that are not registered yet.
    private(set) var isOpen = true

    init(lease: Interval, _ context: ShardContext) {
        self.context = context
        self.lease = lease
        begunAt = context.now
        rows = [Row(node: context.settings.node, run: context.run)]
    }

    /// The nodes that have reported over their current links.
    var present: [NodeID] { rows.filter { $0.lostAt == nil }.map(\.node) }

    var age: Interval { context.now - begunAt }

    /// Whether every member that is alive has reported. A *stranger* has a link, but is not a member.
    var coversLiveMembers: Bool {
        context.peers.allSatisfy { peer in
            !peer.isUp || peer.isSuspected || hasRow(for: peer.id) || context.isStranger(peer.id)
        }
    }

    private func hasRow(for node: NodeID) -> Bool { rows.contains { $0.node == node } }

    /// Returns true if this ends an earlier run of the node.
    mutating func note(_ run: RunID, of node: NodeID) -> Bool {
        guard let row = rows.firstIndex(where: { $0.node == node }) else {
            rows.append(Row(node: node, run: run))
            return false
        }
        defer { rows[row] = Row(node: node, run: run) }
        return rows[row].run != run
    }

    /// Begins the lease of the node's run. Returns false if the node has not reported one.
    mutating func noteLostLink(to node: NodeID) -> Bool {
        guard let row = rows.firstIndex(where: { $0.node == node }) else { return false }
        rows[row].lostAt = rows[row].lostAt ?? context.peers[node]?.lastHeard ?? context.now
        return true
    }

    /// Ends the runs whose leases have expired, and returns their nodes.
    mutating func expire() -> [NodeID] {
        guard rows.contains(where: { $0.lostAt != nil }) else { return [] }
        let expired = rows.filter { context.now - ($0.lostAt ?? context.now) > lease }.map(\.node)
        rows.removeAll { expired.contains($0.node) }
        return expired
    }

    /// Returns true if the roll call has closed just now.
    mutating func closeIfDone() -> Bool {
        guard isOpen, coversLiveMembers || age >= context.settings.suspectAfter else { return false }
        isOpen = false
        return true
    }

    func contains(_ run: RunID) -> Bool { rows.contains { $0.run == run } }

    /// Whether a run that has left state in the partition has ended. A run on the roll has not. For any other run, the
    /// answer depends on its node:
    /// - Unknown (`home` is nil): there is no link to watch, so the run has until the end of the roll call to report.
    /// - On the roll with another run, or not a peer: the run has ended.
    /// - Up, but not on the roll: the run has one lease from the start of this ownership to report.
    /// - Down: the run ends one lease after the node was last heard, or at once if it was never heard.
    ///
    /// - Parameter home: the node of the run, if the partition has recorded it.
    func hasEnded(_ run: RunID, on home: NodeID?) -> Bool {
        if contains(run) { return false }
        guard let home else { return !isOpen || coversLiveMembers }
        guard !hasRow(for: home), let peer = context.peers[home] else { return true }
        if peer.isUp { return age > lease }
        return peer.lastHeard == .zero || context.now - peer.lastHeard > lease
    }

    /// Whether the roll has every run that may still have clients. That takes a row for every member, because a member
    /// that is unreachable may return with all its clients still connected.
    var coversAllMembers: Bool {
        !context.control.members.isEmpty && context.control.members.allSatisfy { hasRow(for: $0.id) }
    }
}
