import Admin
import Foundation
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
    }
}
