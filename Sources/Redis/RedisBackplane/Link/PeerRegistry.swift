import Primitives
import RESP

/// Detects split brain. Every node registers in Redis with an expiring key, so a peer that is up but has no such key
/// must be using a different Redis.
final class PeerRegistry {
    /// Peers that are up, but not registered in this Redis.
    private(set) var foreignPeers: [String] = []

    private let context: BackplaneContext
    /// Peers that were found unregistered at least once. Once is not proof, because they may have only just started.
    private var suspects: [String] = []
    private var nextRegistration = Instant.zero

    init(_ context: BackplaneContext) { self.context = context }

    func onRestored() { nextRegistration = context.now }

    /// Renews this node's key and reads the keys of its peers.
    func registerIfDue() {
        guard context.now >= nextRegistration else { return }
        nextRegistration = context.now + .seconds(5)
        let key = RESPArgument(context.names.node(context.settings.node))
        let peerKeys = context.settings.peers.map { RESPArgument(context.names.node($0)) }
        var commands = [RESPCommand("SET", key, RESPArgument(context.wall), "PX", "20000")]
        if !peerKeys.isEmpty { commands.append(RESPCommand(["MGET"] + peerKeys)) }
        context.sendOnPool(commands, for: .registration)
    }

    func onRegistered(_ values: [RESPValue]?) {
        guard let rows = values?.last?.elements, rows.count == context.settings.peers.count else { return }
        for (peer, row) in zip(context.settings.peers, rows) {
            if row == .null { context.outbox.append(.probePeer(peer)) } else { clear(peer) }
        }
    }

    func onProbed(_ peer: String, isUp: Bool) {
        if !isUp {
            clear(peer)
        } else if !suspects.contains(peer) {
            suspects.append(peer)
        } else if !foreignPeers.contains(peer) {
            foreignPeers.append(peer)
            context.emit(.foreignPeer(peer))
        }
    }

    private func clear(_ peer: String) {
        suspects.removeAll { $0 == peer }
        foreignPeers.removeAll { $0 == peer }
    }
}
