import Cluster
import ClusterConfiguration
import EventLoops
import Logging
import NIOCore
import NodeKit
import Primitives

/// The IP addresses behind a node's `bind` and `host`.
struct OwnAddresses: Sendable {
    /// Where the node listens, except for its admin port.
    var listening: String
    /// Where other nodes send gossip.
    var announced: String

    /// How long a starting node waits for DNS. Orchestrators register a name some time after they start the process.
    private static let timeout = Interval.seconds(120)

    /// The addresses of a node whose `bind` and `host` are not names.
    init(_ own: ClusterConfiguration.Node) {
        listening = own.bind.isEmpty ? own.host : own.bind
        announced = own.host
    }

    /// Looks up the node's names, once for all its ports.
    init(
        resolving own: ClusterConfiguration.Node,
        _ configuration: ClusterConfiguration,
        join: [String],
        _ logger: Logger
    ) async throws {
        self.init(own)
        let listensOnHost = listening == own.host
        listening = try await OwnAddresses.address(of: listening, logger) { found in
            OwnAddresses.best(of: found.filter(OwnAddresses.isLocal), listeningOn: "::")
        }
        guard configuration.mode == .cluster else { return }
        if listensOnHost {
            announced = listening
        } else if configuration.gossips {
            announced = try await OwnAddresses.address(of: own.host, logger) { [listening] found in
                OwnAddresses.best(of: found, listeningOn: listening)
            }
        }

        // Debian and cloud-init map the machine's name to 127.0.1.1, while other machines know its real address.
        guard OwnAddresses.isLoopback(announced), !OwnAddresses.isLoopback(own.host) else { return }
        let seeds = (join + configuration.gossipSeeds).compactMap { try? GossipSeed($0, defaultPort: 1).host }
        let peers = (configuration.nodes.map(\.host) + seeds).filter { $0 != own.host }
        let finding = "this node's name \(own.host) resolves to the loopback address \(announced)"
        let advice = "Correct /etc/hosts, or set host to an IP address"
        let sources =
            OwnAddresses.isWildcard(listening) || listensOnHost ? await OwnAddresses.sources(to: peers) : [listening]
        guard let real = OwnAddresses.best(of: sources, listeningOn: listensOnHost ? "::" : listening),
            !OwnAddresses.isLoopback(real)
        else {
            logger.warning("\(finding), which other machines cannot reach. \(advice)")
            return
        }
        logger.warning("\(finding), so it uses \(real), its address towards the other nodes. \(advice)")
        announced = real
        if listensOnHost { listening = real }
    }

    /// Chooses the address at which other machines most likely reach a socket that is bound to `listening`.
    static func best(
        of addresses: [String],
        listeningOn listening: String,
        isLocal: (String) -> Bool = OwnAddresses.isLocal
    ) -> String? {
        // An address that is not local may be a NAT gateway's, or out of date.
        func drawbacks(_ address: String) -> (Int, Int, Int) {
            let isServed = listening == "0.0.0.0" ? !address.contains(":") : listening == "::" || listening == address
            return (isLoopback(address) || address.contains("%") ? 1 : 0, isServed ? 0 : 1, isLocal(address) ? 0 : 1)
        }
        return addresses.min { drawbacks($0) < drawbacks($1) }
    }

    static func isLocal(_ address: String) -> Bool { SocketAddress(literal: address, port: 0)?.canBeBound == true }

    static func isWildcard(_ address: String) -> Bool { address == "0.0.0.0" || address == "::" }

    private static func isLoopback(_ host: String) -> Bool { ClusterConfiguration.Node.isLoopback(host) }

    /// Looks up `host` until `choose` accepts one of its addresses.
    private static func address(of host: String, _ logger: Logger, choose: ([String]) -> String?) async throws -> String
    {
        guard IPAddress(host) == nil else { return host }
        let deadline = MonotonicClock.now() + timeout
        var logged = ""
        while true {
            let found = await HostLookup(host)
            if let address = choose(found.addresses) { return address }
            let reason =
                found.addresses.isEmpty
                ? found.failure
                : "it resolves to \(found.addresses.sorted().joined(separator: ", ")), and this machine has no such "
                    + "address: set bind to a local address"
            guard MonotonicClock.now() < deadline else { throw NodeError.ownName(host, reason: reason) }
            if reason != logged {
                logged = reason
                logger.warning(
                    "waiting for this node's name in DNS",
                    metadata: ["host": "\(host)", "reason": "\(reason)"]
                )
            }
            try await Task.sleep(for: .milliseconds(500))
        }
    }

    /// This machine's source addresses for the first of `peers` that is on another machine.
    private static func sources(to peers: [String]) async -> [String] {
        for peer in peers {
            let remote = await HostLookup(peer).addresses.filter { !isLoopback($0) }
            let sources = remote.compactMap { SocketAddress(literal: $0, port: 1)?.source?.ipAddress }
            if !sources.isEmpty { return sources }
        }
        return []
    }
}
