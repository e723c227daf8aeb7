import Admin
import Foundation
import TestKit
import Testing

@testable import vencejo

extension RealProcesses {
    @Suite struct StatusCommandTests {
        @Test("vencejo status fails while every node is drained")
        func allDrained() async throws {
            try await ProcessCluster.run { cluster in
                try await cluster.startAndAwaitReady()
                let config = ["--config", cluster.configurationPath]
                func succeeds() async throws -> Bool { try await Executable.run(["status"] + config).exit == .code(0) }
                #expect(try await eventually(within: 60) { try await succeeds() })
                for node in cluster.nodes { _ = try await Executable.run(["drain", node.id] + config) }
                let status = try await Executable.run(["status"] + config)
                #expect(status.exit == .code(1))
                #expect(status.lines.contains { $0.hasPrefix("No node accepts clients") }, "\(status.lines)")
                _ = try await Executable.run(["undrain", "n1"] + config)
                #expect(try await eventually(within: 60) { try await succeeds() })
            }
        }

        @Test("status warns, and backup fails, if cluster.id does not name the cluster that answers")
        func otherCluster() async throws {
            try await ProcessCluster.run { cluster in
                try await cluster.startAndAwaitReady()
                func warns(_ id: String) async throws -> Bool {
                    let arguments = ["status", "--config", cluster.configurationPath]
                    let status = try await Executable.run(arguments, environment: ["VENCEJO_CLUSTER_ID": id])
                    return status.lines.contains { $0.hasPrefix("warning: cluster.id is") }
                }
                let id = try #require(try await cluster.status(0).clusterID)
                #expect(try await warns(id.uppercased()) == false)
                #expect(try await warns(String(repeating: "1", count: 32)))
                let backup = try await Executable.run(
                    ["backup", "--to", cluster.directory + "/other.backup", "--config", cluster.configurationPath],
                    environment: ["VENCEJO_CLUSTER_ID": String(repeating: "1", count: 32)]
                )
                #expect(backup.exit == .code(1))
                #expect(backup.lines.contains { $0.contains("but cluster \(id) answered") }, "\(backup.lines)")
            }
        }

        @Test("a fresh local cluster shows its table and one hint, but no real warning is hidden")
        func firstMinute() async throws {
            try await ProcessCluster.run { cluster in
                try await cluster.startAndAwaitReady()
                func status(_ flags: String...) async throws -> [String] {
                    try await Executable.run(["status", "--config", cluster.configurationPath] + flags).lines
                }
                // The summary, the table's header, three nodes and the hint.
                var lines: [String] = []
                let isBrief = try await eventually(within: 60) {
                    lines = try await status().filter { !$0.isEmpty }
                    return lines.count == 6 && lines[5].contains("vencejo status --advice")
                }
                #expect(isBrief, "\(lines)")
                #expect(try await status("--advice").joined().contains("warning: all nodes are on host"))
                #expect(try await cluster.status(0).warnings.joined().contains("cluster.id"))

                _ = await cluster.kill(2)
                _ = try cluster.start(2, environment: ["VENCEJO_AUTH_ORIGINS": "example.org"])
                try await cluster.awaitReady()
                #expect(try await status().joined().contains("warning: auth.origins"))
            }
        }
    }
}
