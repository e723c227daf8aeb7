import Admin
import Foundation
import TestKit
import Testing

extension RealProcesses {
    /// What a node does when it meets nodes of earlier releases.
    @Suite(
        .enabled("VENCEJO_PREVIOUS lacks 0.5.0 or 0.6.0") {
            try await ContractDeployment.hasReleases(["0.5.0", "0.6.0"])
        }
    )
    struct EarlierPeerTests {
        private static let advice = "Upgrade to 0.6.0 first"

        /// The content of each file in a node's data directory.
        private static func files(_ cluster: ProcessCluster, _ index: Int) throws -> [String: Data] {
            let directory = cluster.nodes[index].data
            var files: [String: Data] = [:]
            for path in try FileManager.default.subpathsOfDirectory(atPath: directory) {
                files[path] = FileManager.default.contents(atPath: "\(directory)/\(path)")
            }
            return files
        }

        @Test(
            "a member refuses a running cluster below level 6 without changing its directory, until all nodes restart",
            .thorough,
            .timeLimit(.minutes(5)),
            arguments: [
                ("0.5.0", 2, [:]), ("0.6.0", 0, ["VENCEJO_CLUSTER_HIGHEST_FEATURE_LEVEL": "5"]),
                ("0.6.0", 1, ["VENCEJO_GOSSIP_ENABLED": "false"]),
            ] as [(String, Int, [String: String])]
        )
        func member(version: String, index: Int, environment: [String: String]) async throws {
            let earlier = try await ContractDeployment.release(version)
            try await ProcessCluster.run(ProcessCluster.Options()) { cluster in
                for node in 0..<3 { try cluster.start(node, environment: environment, program: earlier) }
                try await cluster.awaitReady()
                let first = try await cluster.publishOnce()
                await cluster.stop(index)
                let before = try Self.files(cluster, index)
                #expect(try await cluster.refusal(index).contains(Self.advice))
                let isUnchanged = try Self.files(cluster, index) == before
                #expect(isUnchanged)
                try cluster.start(index, environment: environment, program: earlier)
                try await cluster.awaitReady()

                for node in 0..<3 { await cluster.stop(node) }
                try await cluster.startAtNewestLevel()
                let second = try await cluster.publishOnce()
                #expect(second.epoch == first.epoch && second.offset == first.offset + 1)
            }
        }

        @Test("a node that would join a cluster of 0.5.0 exits before it is admitted", .thorough)
        func joiner() async throws {
            let earlier = try await ContractDeployment.release("0.5.0")
            var options = ProcessCluster.Options()
            options.founders = 2
            try await ProcessCluster.run(options) { cluster in
                for node in 0..<2 { try cluster.start(node, program: earlier) }
                try await cluster.awaitReady([0, 1])
                let joiner = try cluster.start(2, join: 0)
                #expect(try await eventually(within: 30) { joiner.exit != nil })
                await cluster.kill(2)
                #expect(cluster.log(2).contains { $0.contains(Self.advice) })
                #expect(try await !cluster.hasEvent("n3 belongs to the cluster", at: [0]))
            }
        }

        @Test("a founder refuses one of 0.5.0, and founds the cluster at level 6 with one of 0.6.0")
        func founder() async throws {
            let older = try await ContractDeployment.release("0.5.0")
            let previous = try await ContractDeployment.release("0.6.0")
            try await ProcessCluster.run(ProcessCluster.Options()) { cluster in
                try cluster.start(2, program: older)
                #expect(try await cluster.refusal(0).contains(Self.advice))
                await cluster.kill(2)
                try cluster.start(2, program: previous)
                for node in 0..<2 { try cluster.start(node) }
                try await cluster.awaitReady()
                for node in 0..<3 { #expect(try await cluster.status(node).featureLevel == 6) }
            }
        }
    }
}
