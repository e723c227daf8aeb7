import Keys
import Primitives

/// Suspends the blocked commands of a node as soon as it is suspected, and resumes them when it is back.
///
/// The owner keeps an absent node's blocked commands for the length of `waiterLease`, in case the node returns. They
/// must not pop elements meanwhile, because their clients may have died with the node, or have lost their permissions.
struct WaiterSuspension {
    let owner: KeyOwner
    private var context: ShardContext { owner.context }

    /// Returns true if there are commands that will have to be resumed.
    func update() -> Bool {
        guard context.featureLevel >= FeatureLevel.suspendedWaiters else { return false }
        let absent: [NodeID] = context.peers.filter { !$0.isUp || $0.isSuspected }.map(\.id)
        let away = absent.isEmpty ? [] : relays(suspended: false).filter { absent.contains($0.node) }
        for row in away { owner.gather { $0.setSuspended(true, relay: row.relay) } }
        let suspended = relays(suspended: true)
        for row in suspended where hasCaughtUp(row.node) { owner.gather { $0.setSuspended(false, relay: row.relay) } }
        return !away.isEmpty || !suspended.isEmpty
    }

    private func relays(suspended: Bool) -> [(relay: RelayID, node: NodeID)] {
        owner.withKeys { keys in
            keys.waitingRelays(suspended: suspended).compactMap { relay in
                keys.node(of: relay).map { (relay, NodeID($0)) }
            }
        }
    }

    /// A node that has caught up needs a moment to cancel the commands of clients that have left or were locked out.
    private func hasCaughtUp(_ node: NodeID) -> Bool {
        let moment = context.settings.suspectAfter
        guard owner.rollCall.age >= moment, owner.rollCall.present.contains(node) else { return false }
        guard let peer = context.peers[node] else { return true }
        return !peer.isSuspected && !peer.isCatchingUp && context.now - max(peer.upSince, peer.recoveredAt) >= moment
    }
}
