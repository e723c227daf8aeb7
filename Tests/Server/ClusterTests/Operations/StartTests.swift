import ClusterConfiguration
import Foundation
import Glibc
import Logging
import TestKit
import Testing

@testable import Node
@testable import NodeSettings

extension RealProcesses {
    @Suite struct StartTests {
        /// Which of a node's ports another process has taken, and the node's mode.
        enum Taken: String, CaseIterable, Codable {
            case mesh, gossip, gateway, sentinel, admin
            case gatewayInRedisMode, adminInRedisMode

            var isInRedisMode: Bool { self == .gatewayInRedisMode || self == .adminInRedisMode }

            func port(of node: ProcessCluster.Node) -> (number: Int, use: String) {
                switch self {
                case .mesh: (node.mesh, "other nodes")
                case .gossip: (node.gossip, "gossip")
                case .gateway, .gatewayInRedisMode: (node.gateway, "clients")
                case .sentinel: (node.sentinel, "clients of Redis Sentinels")
                case .admin, .adminInRedisMode: (node.admin, "the admin port")
                }
            }
        }

        @Test(
            "a node whose port is taken says so, leaves nothing behind, and can start again in the same process",
            .timeLimit(.minutes(3)),
            arguments: Taken.allCases
        )
        func takenPort(_ taken: Taken) async {
            // In a separate process, the only event loops are the node's.
            await #expect(processExitsWith: .success) { [taken = taken as Taken] in
                try await StartTests.start(whileTaken: taken)
            }
        }

        private static func start(whileTaken taken: Taken) async throws {
            var options = ProcessCluster.Options()
            options.nodes = 1
            options.hasRedisClients = !taken.isInRedisMode
            if taken.isInRedisMode {
                options.mode = "redis"
                // Nobody listens there: the node serves its clients alone.
                options.redisPort = freePort()
            }
            try await ProcessCluster.run(options) { cluster in
                let node = cluster.nodes[0]
                try FileManager.default.createDirectory(atPath: node.data, withIntermediateDirectories: true)
                let configuration = try ClusterConfiguration.load(path: cluster.configurationPath, environment: [:])
                let (port, use) = taken.port(of: node)
                var other: RawSocket? = try RawSocket(listeningOn: port)
                let reason = "another process is using the port: stop it, or give the node another one in cluster.toml"
                await #expect {
                    try await run(configuration)
                } throws: {
                    "\($0)" == "cannot listen for \(use) on 127.0.0.1:\(port): \(reason)"
                }
                try await expectNoLoops()
                let ports = [node.gateway, node.mesh, node.gossip, node.admin, node.resp, node.respCluster]
                for own in ports where own != port && own != 0 {
                    #expect(throws: Never.self) { try RawSocket(boundTo: own) }
                }
                withExtendedLifetime(other) {}
                other = nil

                try await startAndStop(cluster, configuration)
            }
        }

        @Test(
            "a node reports another node's data directory and leaves it untouched",
            .timeLimit(.minutes(3))
        )
        func foreignDirectory() async {
            await #expect(processExitsWith: .success) {
                var options = ProcessCluster.Options()
                options.nodes = 1
                options.mode = "standalone"
                try await ProcessCluster.run(options) { cluster in
                    try FileManager.default.createDirectory(
                        atPath: cluster.nodes[0].data,
                        withIntermediateDirectories: true
                    )
                    let own = try ClusterConfiguration.load(path: cluster.configurationPath, environment: [:])
                    try await StartTests.startAndStop(cluster, own)
                    var other = own
                    other.nodes[0].id = "other"
                    await #expect {
                        try await StartTests.run(other)
                    } throws: {
                        "\($0)".hasPrefix("this data directory belongs to n1, not to other")
                    }
                    try await StartTests.startAndStop(cluster, own)
                }
            }
        }

        /// Runs the configuration's only node in this process.
        private static func run(_ configuration: ClusterConfiguration) async throws {
            let name = configuration.nodes[0].id
            try await NodeService.run(
                configuration: configuration,
                node: name,
                live: LiveSettings(configuration),
                logger: Logger(label: name)
            )
        }

        private static func startAndStop(_ cluster: ProcessCluster, _ configuration: ClusterConfiguration) async throws
        {
            let node = Task { try await run(configuration) }
            try await cluster.awaitReady()
            #expect(try loops() == configuration.threads(for: configuration.nodes[0], cores: 1))
            node.cancel()
            try await node.value
            try await expectNoLoops()
        }

        private static func expectNoLoops() async throws {
            // A thread lingers briefly after it has signalled its exit.
            #expect(try await eventually(within: 5) { try loops() == 0 })
        }

        /// Threads of this process that are event loops of a node.
        private static func loops() throws -> Int {
            let threads = "/proc/self/task"
            return try FileManager.default.contentsOfDirectory(atPath: threads).count {
                // A thread may exit meanwhile.
                (try? String(contentsOfFile: "\(threads)/\($0)/comm", encoding: .utf8))?.hasPrefix("shard ") == true
            }
        }

        @Test("a node's components stop in a fixed order, whatever order they started in")
        func order() async {
            let ended = Shared<[RunningParts.Part]>([])
            var parts = RunningParts()
            let all = RunningParts.Part.allCases
            for part in all.shuffled() { parts.add(part) { ended.change { $0.append(part) } } }
            await parts.stop()
            #expect(
                ended.value == [.gossip, .outboxes, .listeners, .admin, .fence, .redis, .region, .mesh, .log, .loops]
            )
            await parts.stop()
            #expect(ended.value.count == all.count, "each stops once")
        }
    }
}
