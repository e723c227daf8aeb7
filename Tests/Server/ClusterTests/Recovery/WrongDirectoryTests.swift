import Admin
import Foundation
import TestKit
import Testing
import VencejoClient

@testable import vencejo

extension RealProcesses {
    /// Directories and files that do not match how a node is started.
    @Suite struct WrongDirectoryTests {
        private static func options(nodes: Int, founders: Int? = nil) -> ProcessCluster.Options {
            var options = ProcessCluster.Options()
            options.nodes = nodes
            options.founders = founders
            options.partitions = 2
            return options
        }

        private static let alone = ["VENCEJO_CLUSTER_MODE": "standalone"]

        @Test(
            "nodes that ran alone cannot join or change their id, and vencejo status reports a split brain",
            .timeLimit(.minutes(2))
        )
        func usedAlone() async throws {
            try await ProcessCluster.run(Self.options(nodes: 2)) { cluster in
                for index in 0...1 { try cluster.start(index, environment: Self.alone) }
                try await cluster.awaitReady()
                for index in 0...1 {
                    let client = try await cluster.client(index, alone: true)
                    _ = try await client.publish("mine", Array("1".utf8))
                    await client.close()
                    await cluster.kill(index)
                }
                // Its file lists only itself.
                let joining = try cluster.start(1, join: 0)
                #expect(try await eventually(within: 20) { joining.exit == .code(1) })
                #expect(cluster.log(1).contains { $0.contains("belongs to another cluster") })
                let id = "01234567-89ab-cdef-0000-000000000010"
                let reason = try await cluster.refusal(1, environment: ["VENCEJO_CLUSTER_ID": id])
                #expect(reason.contains(cluster.nodes[1].data) && reason.contains("cluster.id says \(id)"))

                try cluster.start(0)
                try await cluster.awaitReady([0])
                cluster.pause(0)
                try cluster.start(1)
                try await cluster.awaitReady([1])
                cluster.resume(0)
                let (exit, lines) = try await Executable.run(["status", "--config", cluster.configurationPath])
                #expect(exit == .code(1) && lines.contains { $0.contains("2 different clusters") }, "\(lines)")
                // For operators who reach one admin port only.
                let isKnown = try await eventually(within: 30) {
                    try await cluster.status(0).health?.reason.contains("n1 and n2 run as different clusters") == true
                }
                #expect(isKnown)
            }
        }

        @Test(
            "a node added to the file is told to join, its other settings are named, and no member runs standalone",
            .timeLimit(.minutes(2))
        )
        func added() async throws {
            try await ProcessCluster.run(Self.options(nodes: 3, founders: 2)) { cluster in
                let two = ["VENCEJO_CLUSTER_REPLICATION_FACTOR": "2"]
                for index in 0...1 { try cluster.start(index, environment: two) }
                try await cluster.awaitReady([0, 1])
                let path = cluster.directory + "/three.toml"
                try cluster.toml(nodes: cluster.nodes).write(toFile: path, atomically: true, encoding: .utf8)
                let serve = ["serve", "--node", "n3", "--config", path]
                #expect(try await cluster.refusal(2, environment: two, arguments: serve).contains("--join"))
                try cluster.start(
                    2,
                    environment: two.merging(["VENCEJO_LIMITS_HISTORY_PAGE": "77"]) { $1 },
                    arguments: serve + ["--join", "127.0.0.1:\(cluster.nodes[0].gossip)"]
                )
                try await cluster.awaitReady()
                let isNamed = try await eventually(within: 20) {
                    try await cluster.status(2).warnings.contains {
                        $0.hasPrefix("n3: ") && $0.contains("history_page")
                    }
                }
                #expect(isNamed)
                await cluster.kill(0)
                let reason = try await cluster.refusal(0, environment: two.merging(Self.alone) { $1 })
                #expect(reason.contains("belongs to a cluster with n2") && reason.contains("cluster.mode"), "\(reason)")
            }
        }
    }
}
