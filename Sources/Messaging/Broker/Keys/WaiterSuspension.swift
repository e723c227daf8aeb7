import Keys
import Primitives

/// As soon as a node is down or suspected of having failed, suspends its clients' blocked Redis commands (*waiters*,
/// such as `BLPOP`). Resumes the commands when the node is back.
///
/// The owner of a key partition keeps an absent node's blocked commands for `BrokerSettings.waiterLease`, in case the
/// node returns. The commands must not pop elements meanwhile, because their clients may have died with the node, or
/// have lost their permissions.
struct WaiterSuspension {
    let owner: KeyOwner
    private var context: ShardContext { owner.context }

    /// Suspends and resumes commands as needed, through the owner's next log entry. Returns true while any commands are
    /// suspended or about to be, so that the owner calls again soon.
    func update() -> Bool {
        let absent: [NodeID] = context.peers.filter { !$0.isUp || $0.isSuspected }.map(\.id)
        let away = absent.isEmpty ? [] : relays(suspended: false).filter { absent.contains($0.node) }
        for row in away { owner.gather { $0.setSuspended(true, relay: row.relay) } }
        let suspended = relays(suspended: true)
        for row in suspended where hasCaughtUp(row.node) { owner.gather { $0.setSuspended(false, relay: row.relay) } }
        return !away.isEmpty || !suspended.isEmpty
    }

    /// Lists the relays whose blocked commands are suspended, or those whose commands are not, each with its node.
    private func relays(suspended: Bool) -> [(relay: RelayID, node: NodeID)] {
        owner.withKeys { keys in
            keys.waitingRelays(suspended: suspended).compactMap { relay in
                keys.node(of: relay).map { (relay, NodeID($0)) }
            }
        }
    }

    /// Whether the node's commands may resume. The node must have registered with this owner (`RollCall`), and have
    /// learned of the changes to Redis users that it has missed (`!isCatchingUp`). The node must also have been back
    /// for the interval `BrokerSettings.suspectAfter`, which gives it time to cancel the commands of clients that have
    /// left or have lost their permissions. After a change of owner, that interval starts again (`rollCall.age`).
    private func hasCaughtUp(_ node: NodeID) -> Bool {
        let settlingTime = context.settings.suspectAfter
        guard owner.rollCall.age >= settlingTime, owner.rollCall.present.contains(node) else { return false }
        guard let peer = context.peers[node] else { return true }
        return !peer.isSuspected && !peer.isCatchingUp
            && context.now - max(peer.upSince, peer.recoveredAt) >= settlingTime
    }
}
