import AdminClient
import ClusterConfiguration
import Foundation
import TestKit
import Testing

@testable import Node
@testable import NodeLimits
@testable import vencejo

extension RealProcesses {
    @Suite struct OverloadTests {
        @Test(
            "concurrent broadcasts of maximum size succeed without resetting a link",
            .thorough,
            arguments: ["user:", "best:"]
        )
        func broadcasts(prefix: String) async throws {
            var options = ProcessCluster.Options()
            // What a node with 512 MiB chooses.
            options.environment = ["VENCEJO_LIMITS_PENDING_BYTES": "32MiB", "VENCEJO_LOG_CACHE_SIZE": "128MiB"]
            try await ProcessCluster.run(options) { cluster in
                try await cluster.startAndAwaitReady()
                let rooms = (0..<1000).map { "\"\(prefix)\($0)\"" }.joined(separator: ",")
                let body = #"{"channels":[\#(rooms)],"data":"\#(String(repeating: "x", count: 60_000))"}"#
                let calls = (0..<Effort.of(3, thorough: 10)).map { _ in
                    Task { try await cluster.post(0, "/api/broadcast", body, within: 180).text }
                }
                for call in calls {
                    let answer = try await call.value
                    #expect(answer.contains("responses") && !answer.contains("error"), "\(answer.suffix(300))")
                }
                #expect(try await cluster.post(0, "/api/publish", #"{"channel":"small","data":1}"#).status == 200)
                for node in 0..<3 { #expect(try await cluster.metric("mesh_link_overflows_total", of: node) == 0) }
                #expect(try await eventually(within: 20) { try await cluster.metric("pending_bytes", of: 0) == 0 })
            }
        }
    }
}

@Suite struct MemoryBudgetTests {
    @Test("queues and caches together take at most half of a node's memory", arguments: [128, 256, 512, 4096])
    func fits(mebibytes: Int) {
        let configuration = ClusterConfiguration()
        let budget = MemoryBudget(configuration, memory: mebibytes << 20)
        let partitions = (budget.tailBytes + budget.inflightBytes) * configuration.cluster.partitions
        #expect(budget.pendingBytes + partitions + budget.walFileBytes * (budget.sealedFiles + 1) <= mebibytes << 19)
    }

    @Test("a large node keeps the configured sizes")
    func large() {
        let configuration = ClusterConfiguration()
        let budget = MemoryBudget(configuration, memory: 16 << 30)
        #expect(budget.tailBytes == configuration.log.tailRingBytes)
        #expect(budget.inflightBytes == configuration.raft.maxInflightBytes)
        #expect(budget.walFileBytes >= 2 * configuration.log.walFileSize)
    }
}
