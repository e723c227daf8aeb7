import RESP
import RedisImport

/// A Redis Cluster that is the source of an import. It finds the masters, follows their failovers, and notices when
/// slots move. All servers are reached with the login and the TLS settings of the address that the user has named.
final class SourceCluster {
    private static let slots = ["CLUSTER", "SLOTS"].map { Array($0.utf8) }
    private static let nodes = ["CLUSTER", "NODES"].map { Array($0.utf8) }

    /// The layout at the start. Its shares hold for the whole import, but its addresses may not.
    let layout: ClusterLayout
    /// The current address of each master of `layout`.
    private(set) var masters: [RedisEndpoint] = []
    private let seed: RedisEndpoint
    /// All known servers, which `refresh` turns to when its informant fails.
    private var servers: [RedisEndpoint] = []
    private var informant: ImportProbe
    private var failures = 0

    /// Returns nil if the server is not part of a Redis Cluster.
    init?(_ seed: RedisEndpoint) throws(ImportFailure) {
        self.seed = seed
        informant = ImportProbe(seed)
        // A user may lack the permission for any of these except HELLO, which servers before Redis 6 lack.
        let questions =
            [SourceCluster.slots] + [["INFO", "cluster"], ["HELLO", "2"]].map { $0.map { Array($0.utf8) } }
        let replies: [RESPValue]
        do { replies = try informant.ask(questions, seconds: 30) } catch { throw .sourceLost("\(seed.name): \(error)") }
        guard let found = ClusterLayout(slots: replies[0]) else {
            let lines = replies[1].text?.split(whereSeparator: \.isNewline) ?? []
            guard lines.contains("cluster_enabled:1") || replies[2].member("mode")?.text == "cluster" else {
                return nil
            }
            throw .source(
                "\(seed.name) is part of a Redis Cluster, but CLUSTER SLOTS does not name its masters: "
                    + (replies[0].errorText ?? "no slots are assigned")
            )
        }
        layout = found
        adopt(found, from: seed)
        try verify()
    }

    /// The failure for slots that have moved, or are moving.
    static func moved(_ evidence: String) -> ImportFailure {
        .source(
            "slots of the Redis Cluster are moving or have moved (\(evidence)), so keys could be lost. "
                + "Finish the resharding, and import again once redis-cli --cluster check reports no open slots"
        )
    }

    /// Asks one server for the current masters. Throws if the slots are divided differently now.
    func refresh() throws(ImportFailure) {
        let reply = try? informant.ask([SourceCluster.slots], seconds: 1)[0]
        guard let found = reply.flatMap({ ClusterLayout(slots: $0) }) else {
            failures += 1
            informant = ImportProbe(servers[failures % servers.count])
            return
        }
        try check(found, by: informant.endpoint)
        adopt(found, from: informant.endpoint)
    }

    /// Asks every master, because only the two that are concerned know at once that a slot is moving.
    func verify() throws(ImportFailure) {
        for master in masters {
            let replies: [RESPValue]
            do { replies = try ImportProbe(master).ask([SourceCluster.slots, SourceCluster.nodes], seconds: 10) } catch
            {
                throw .source("cannot reach \(master.name), which the Redis Cluster names as a master: \(error)")
            }
            if let slot = ClusterLayout.movingSlot(nodes: replies[1].text ?? "") {
                throw SourceCluster.moved("slot \(slot) is open at \(master.name)")
            }
            if let found = ClusterLayout(slots: replies[0]) { try check(found, by: master) }
        }
    }

    private func check(_ found: ClusterLayout, by server: RedisEndpoint) throws(ImportFailure) {
        guard !found.hasSameShares(as: layout) else { return }
        throw SourceCluster.moved("\(server.name) reports other slots than at the start")
    }

    private func adopt(_ found: ClusterLayout, from server: RedisEndpoint) {
        func endpoint(_ address: ClusterLayout.Address) -> RedisEndpoint {
            var endpoint = seed
            endpoint.host = address.host.isEmpty ? server.host : address.host
            endpoint.port = address.port
            // Servers announce IP addresses by default, while their certificate names the cluster's host.
            endpoint.tls?.alias = seed.host
            return endpoint
        }
        masters = found.masters.map { endpoint($0.address) }
        servers = masters + found.masters.flatMap(\.replicas).map(endpoint) + [seed]
    }
}
