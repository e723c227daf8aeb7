import AdminClient
import Foundation
import TestKit
import Testing
import VencejoClient

extension RealProcesses {
    @Suite struct MonitoringTests {
        @Test("nodes report backups, failovers and lost quorums, and remember the last backup", .timeLimit(.minutes(3)))
        func incidents() async throws {
            try await ProcessCluster.run(ProcessCluster.Options()) { cluster in
                func expectPositive(_ name: String, at nodes: [Int]) async throws {
                    let isPositive = try await eventually(within: 30) {
                        for node in nodes where try await cluster.metric(name, of: node) ?? 0 > 0 { return true }
                        return false
                    }
                    #expect(isPositive, "\(name)")
                }
                func expectStatus(_ status: Int, _ path: String) async throws {
                    let matches = try await eventually(within: 30) {
                        try await cluster.admin(1).get(path).status == status
                    }
                    #expect(matches, "\(path)")
                }
                for node in 0..<3 { try cluster.start(node) }
                try await cluster.awaitReady()
                try await expectStatus(200, "/health/socket")
                for name in ["process_resident_memory_bytes", "process_open_fds", "log_sync_seconds_count"] {
                    try await expectPositive(name, at: [1])
                }

                _ = try await cluster.client(1).publish("orders", Array("1".utf8), idempotencyKey: "one")
                try await expectPositive("commit_latency_seconds_count", at: [0, 1, 2])

                _ = try await cluster.command(["backup", "--to-command", "false"])
                try await expectPositive("backup_last_run_failed", at: [2])
                _ = try await cluster.command(["backup", "--to-command", "cat > /dev/null"])
                try await expectPositive("backup_size_bytes", at: [2])
                #expect(try await cluster.metric("backup_last_run_failed", of: 2) == 0)

                try await expectPositive("partitions_owned", at: [0])
                await cluster.kill(0)
                try await expectPositive("failovers_total", at: [1, 2])
                try await expectPositive("replication_lag_entries", at: [1, 2])

                await cluster.kill(2)
                try await expectStatus(503, "/health/ready")
                try await expectStatus(503, "/health/socket")
                try await expectStatus(200, "/health/ready?quorum=optional")
                try await expectStatus(400, "/health/ready?quorum=maybe")

                await cluster.kill(1)
                for node in 0..<3 { try cluster.start(node) }
                try await cluster.awaitReady()
                try await expectPositive("backup_last_success_timestamp_seconds", at: [0])
            }
        }
    }
}
