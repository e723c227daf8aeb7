import Admin
import AdminClient
import Cluster
import ClusterConfiguration
import Logging
import Primitives
import TestKit
import Testing

@testable import Node
@testable import vencejo

/// `vencejo gossip-keys` against nodes' admin ports.
@Suite(.ownThread) struct KeysCommandTests {
    /// The admin port of a node with this gossip.
    private func admin(_ node: TestGossip, port: Int, members: [String]) -> AdminService {
        let gossip = node.gossip
        let name = node.name
        var logger = Logger(label: "admin")
        logger.logLevel = .critical
        let status = Self.report(name, members).json()
        return AdminService(
            host: "127.0.0.1",
            port: port,
            routes: AdminRoutes(
                node: name,
                metrics: { "" },
                live: { .healthy },
                ready: { _ in .healthy },
                cluster: { (true, "{}") },
                redis: { "{}" },
                status: { status },
                drain: { _ in .refused("not here") },
                undrain: { .refused("not here") },
                gossipKeys: { await gossip.answer($0, node: name) }
            ),
            access: AdminAccess(password: KeysCommandTests.password),
            logger: logger
        )
    }

    private static let password = "of the operators"

    /// The status report of node `name` in a cluster with these members.
    private static func report(_ name: String, _ members: [String]) -> StatusReport {
        StatusReport(
            node: name,
            mode: "cluster",
            version: "",
            cluster: "",
            uptimeSeconds: 0,
            ready: true,
            reason: "",
            degraded: false,
            diskHealthy: true,
            controlLeader: nil,
            placementEpoch: 1,
            connections: 0,
            sessions: 0,
            publishesAccepted: 0,
            messagesSent: 0,
            logBytes: 0,
            nodes: members.map {
                StatusReport.Node(name: $0, id: $0, state: "up", host: "127.0.0.1", gatewayPort: 0, zone: "", owned: 0)
            },
            partitions: [],
            events: [],
            warnings: []
        )
    }

    @Test("an operator rotates the keys of all nodes; steps that would cut off an unreachable node are refused")
    func rotation() async throws {
        try await withGossip(["a", "b", "c"]) { nodes in
            let ports = freePorts(3)
            var configuration = ClusterConfiguration()
            configuration.admin.password = Secret(KeysCommandTests.password)
            for (node, port) in zip(nodes, ports) {
                var entry = ClusterConfiguration.Node()
                entry.id = node.name
                entry.adminPort = port
                configuration.nodes.append(entry)
            }
            // A node that has left is still in the file, but does not block the rotation.
            var former = ClusterConfiguration.Node()
            former.id = "d"
            former.adminPort = 1
            configuration.nodes.append(former)
            let round = KeysRound(configuration, timeout: .seconds(60))
            var services: [AdminService] = []
            for (node, port) in zip(nodes, ports) {
                services.append(admin(node, port: port, members: nodes.map(\.name)))
            }
            for service in services[..<2] { _ = try await service.start() }
            let old = await nodes[0].gossip.keyring().primary.fingerprint.description
            let new = try key(0xab)
            let digits = String(repeating: "ab", count: 32)
            let fingerprint = new.fingerprint.description

            // c is unreachable. It keeps its keys, and blocks every step except installing a key.
            let half = await round.run(.install(key: digits), force: false)
            #expect(half.problems.count == 1 && half.done == 2)
            #expect(half.problems[0].hasPrefix("c does not answer and keeps the keys that it had: "))
            #expect(!half.lines.joined().contains(digits), "a key is never shown")
            #expect(await nodes[0].gossip.keyring().keys.count == 2)
            let early = await round.run(.use(fingerprint: fingerprint), force: false)
            #expect(early.problems[0].hasPrefix("c does not answer ("))
            #expect(early.problems.last?.contains("Nothing was changed") == true)
            #expect(await nodes[0].gossip.keyring().primary != new)

            _ = try await services[2].start()
            let missing = await round.run(.use(fingerprint: fingerprint), force: false)
            #expect(missing.problems.first == "c has no key \(fingerprint): install it there first")
            #expect(await round.run(.install(key: digits), force: false).problems.isEmpty, "again, for c")
            let wrong = await round.run(.remove(fingerprint: old), force: false)
            #expect(wrong.problems.first == "a encrypts with \(old): use another key first")
            let used = await round.run(.use(fingerprint: fingerprint), force: false)
            #expect(used.problems.isEmpty)
            #expect(used.lines.count == 4 && used.lines[1].hasPrefix("a "))
            #expect(used.lines[1].hasSuffix("\(fingerprint) \(old)"))
            #expect(await round.run(.remove(fingerprint: old), force: false).problems.isEmpty)
            for node in nodes {
                #expect(await node.gossip.keyring().keys == [new])
                #expect(!node.events.contains { $0.hasPrefix("suspected") })
            }
            // A forced change is applied where possible, and the failures are reported.
            let forced = await round.run(.use(fingerprint: old), force: true)
            #expect(forced.problems.count == 3)
            #expect(forced.problems[0] == "a refused: no key \(old) is installed here")
            let bad = await round.run(.install(key: "abc"), force: false)
            #expect(bad.problems.first == "a refused: a key must be 64 hexadecimal digits")
            for service in services { await service.stop() }
        }
    }
}
