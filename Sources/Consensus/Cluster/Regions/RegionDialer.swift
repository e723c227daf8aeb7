import EventLoops
import Primitives

/// Keeps a number of connections open to every address of one entry of `region.peers`. Confined to its shard's loop.
final class RegionDialer {
    private struct Address {
        var attempts = 0
        var connections: [RegionConnection] = []
        var retryAt = Instant.zero
        var problem: String?

        var isLinked: Bool { connections.contains { $0.peer != nil } }
    }

    private static let lookUpInterval = Interval.seconds(5)
    private static let retryInterval = Interval.seconds(1)

    let peer: GossipSeed
    private let shard: Shard
    private let open: (ByteStream, _ address: String) -> RegionConnection?
    private var addresses: [String: Address] = [:]
    private var resolved: [String] = []
    private var lookUpProblem: String?
    private var nextLookUp = Instant.zero
    private var isClosed = false

    init(_ peer: GossipSeed, on shard: Shard, open: @escaping (ByteStream, String) -> RegionConnection?) {
        self.peer = peer
        self.shard = shard
        self.open = open
        if IPAddress(peer.host) != nil { (resolved, nextLookUp) = ([peer.host], .distantFuture) }
    }

    var problems: [String] {
        addresses.values.filter { !$0.isLinked }.compactMap(\.problem) + (lookUpProblem.map { [$0] } ?? [])
    }

    func tick(_ now: Instant, connections: Int) {
        if now >= nextLookUp { lookUp() }
        addresses = addresses.filter { resolved.contains($0) || $1.attempts + $1.connections.count > 0 }
        for host in resolved {
            let address = addresses[host, default: Address()]
            guard now >= address.retryAt else { continue }
            // One connection is enough to find out that an address does not work.
            let missing = (address.isLinked ? connections : 1) - address.attempts - address.connections.count
            for _ in 0..<max(0, missing) { dial(host) }
        }
    }

    func ended(_ connection: RegionConnection, _ reason: String) {
        for (host, address) in addresses where address.connections.contains(where: { $0 === connection }) {
            addresses[host]?.connections.removeAll { $0 === connection }
            fail(host, "\(connection.address): \(reason)")
        }
    }

    func close() {
        isClosed = true
        for connection in addresses.values.flatMap(\.connections) { connection.end("removed from region.peers") }
    }

    private func lookUp() {
        nextLookUp = .distantFuture
        shard.names.lookUp(peer.host) { [self] found in
            nextLookUp = MonotonicClock.now() + RegionDialer.lookUpInterval
            lookUpProblem = found.addresses.isEmpty ? "\(peer.description): \(found.failure)" : nil
            if lookUpProblem == nil { resolved = found.addresses }
        }
    }

    private func dial(_ host: String) {
        addresses[host, default: Address()].attempts += 1
        Dialer.connect(from: shard, host: host, port: peer.port, settings: RegionLinks.streamSettings) {
            [self] stream in
            addresses[host]?.attempts -= 1
            guard !isClosed, let connection = open(stream, hostAndPort(host, peer.port)) else { return nil }
            addresses[host]?.connections.append(connection)
            connection.flush()
            return connection
        } failed: { [self] reason in
            addresses[host]?.attempts -= 1
            fail(host, reason)
        }
    }

    private func fail(_ host: String, _ problem: String) {
        addresses[host]?.problem = problem
        addresses[host]?.retryAt = MonotonicClock.now() + RegionDialer.retryInterval
    }
}
