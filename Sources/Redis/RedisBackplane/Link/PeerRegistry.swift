import Primitives
import RESP
import Rooms

/// Detects split brain. Every node registers in Redis with an expiring key, so a peer that is up but has no such key
/// must be using a different Redis. Also detects the opposite: another deployment on the same channels.
final class PeerRegistry {
    /// Peers that are up, but not registered in this Redis.
    private(set) var foreignPeers: [String] = []
    private(set) var otherDeployments: [String] = []

    private let context: BackplaneContext
    /// Peers that were found unregistered at least once. Once is not proof, because they may have only just started.
    private var suspects: [String] = []
    private var lastTag = ""
    private var nextRegistration = Instant.zero
    private var nextListing = Instant.zero

    init(_ context: BackplaneContext) { self.context = context }

    func onRestored() { (nextRegistration, nextListing) = (context.now, context.now) }

    func listChannelsIfDue() {
        guard context.now >= nextListing else { return }
        nextListing = context.now + .seconds(context.settings.topology == .sharded ? 5 : 30)
        context.sendOnPool([CallAudience.listing(context.names)], for: .channelListing)
    }

    func onChannelsListed(_ value: RESPValue?) {
        guard let audience = CallAudience(context.names, listing: value) else { return }
        let others = audience.deployments.subtracting([context.settings.deployment]).sorted().prefix(16)
        for other in others where !otherDeployments.contains(other) { context.emit(.sharedChannels(other)) }
        otherDeployments = Array(others)
    }

    /// Renews this node's key and reads the keys of its peers. The replies also show whether Redis accepts writes.
    func registerIfDue() {
        guard context.now >= nextRegistration, let tag = context.localTag else { return }
        nextRegistration = context.now + .seconds(5)
        // Resharding can change the keys, and the peers need time to write their new ones.
        if tag != lastTag { (lastTag, suspects) = (tag, []) }
        let key = RESPArgument(context.names.node(tag + context.settings.node))
        let peerKeys = context.settings.peers.map { RESPArgument(context.names.node(tag + $0)) }
        let write = RESPCommand("SET", key, "0", "NX", "PX", "20000")
        var commands = [write, RESPCommand("PEXPIRE", key, "20000"), RESPCommand("PEXPIRE", key, "20000", "NX")]
        if !peerKeys.isEmpty { commands.append(RESPCommand(["MGET"] + peerKeys)) }
        context.sendOnPool(commands, for: .registration)
    }

    func onRegistered(_ values: [RESPValue]?) {
        guard !context.followRedirect(in: values) else { return }
        if context.storesMessages, let values, values.count >= 3 {
            context.health.onCheck(write: values[0], conditionalExpiry: values[2])
        }
        guard let rows = values?.last?.elements, rows.count == context.settings.peers.count else { return }
        for (peer, row) in zip(context.settings.peers, rows) {
            if row == .null { context.output.append(.probePeer(peer)) } else { clear(peer) }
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
