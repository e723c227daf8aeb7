import Admin
import AdminClient
import Foundation
import TestKit
import Testing
import VencejoClient

@testable import vencejo

extension RealProcesses {
    /// How hot spots are reported to operators.
    @Suite struct HotTests {
        /// Publishes elsewhere occasionally, so that every partition has some load.
        private static func flood(_ room: String, through client: VencejoClient) async {
            var number = 0
            while !Task.isCancelled {
                number += 1
                let target = number % 20 == 0 ? "other:\(number)" : room
                _ = try? await client.publish(target, Array("\(number)".utf8))
            }
        }

        @Test(
            "a hot room's owner reports it in events, status, metrics and vencejo hot",
            .timeLimit(.minutes(3))
        )
        func hotRoom() async throws {
            var options = ProcessCluster.Options()
            options.partitions = 16
            // Names are sampled, so it must take many publishes to make a partition hot.
            options.clusterKeys = "threads = 2\nhot_rate = 30\nhot_after = \"2s\""
            options.sections = ProcessCluster.patientFailover
            try await ProcessCluster.run(options) { cluster in
                try await cluster.startAndAwaitReady()
                try await cluster.awaitPreferredOwners()
                let room = "match:final"
                var ended: [Task<Void, Never>] = []
                for index in cluster.nodes.indices {
                    let client = try await cluster.client(index)
                    ended.append(
                        Task {
                            // With many publishes in flight, the rate is high even if replies are slow.
                            await withTaskGroup(of: Void.self) { group in
                                for _ in 0..<16 { group.addTask { await HotTests.flood(room, through: client) } }
                            }
                            await client.close()
                        }
                    )
                }
                defer { for task in ended { task.cancel() } }
                let partition = cluster.partition(of: room)
                var hot: StatusReport.Load.Partition?
                var owner = -1
                let isFlagged = try await eventually(within: 60) {
                    owner = await cluster.owner(of: room) ?? -1
                    guard owner >= 0 else { return false }
                    hot = try await cluster.status(owner).load?.partitions.first { $0.id == partition && $0.hot }
                    return hot != nil
                }
                #expect(isFlagged)
                let found = try #require(hot)
                print("hot: \(found.operations) operations/s, \(found.bytes) bytes/s, \(found.rooms)")
                #expect(found.operations >= 15 && found.bytes > 0 && found.share >= 0.5 && !found.isKeys)
                #expect(found.rooms.first?.name == room)
                // Estimates are never above what was published: the partition's rate, up to sampling error.
                #expect(Double(found.rooms.first?.rate ?? 0) < 2 * Double(found.operations))

                let name = cluster.nodes[owner].id
                let config = ["--config", cluster.configurationPath]
                let events = try await Executable.run(["events", "--kind", "load"] + config)
                let told = events.lines.filter { $0.contains("p\(partition) is hot") && $0.contains(" \(name) ") }
                #expect(told.count == 1 && told[0].contains(room), "\(events.lines)")
                let table = try await Executable.run(["hot"] + config)
                #expect(table.exit == .code(0))
                let row = table.lines.first { $0.contains("HOT") } ?? ""
                #expect(row.hasPrefix("\(partition) ") || row.contains(" \(partition) "), "\(table.lines)")
                #expect(row.contains(name) && row.contains(room), "\(table.lines)")
                let metrics = try await cluster.admin(owner).get("/metrics").text
                #expect(metrics.contains("partitions_hot{node=\"\(name)\"} 1\n"))

                // The alert clears when the load stops.
                for task in ended { task.cancel() }
                let isCool = try await eventually(within: 60) {
                    try await cluster.status(owner).load?.partitions.contains { $0.hot } == false
                }
                #expect(isCool)
                let after = try await cluster.status(owner).events
                #expect(after.contains { $0.kind == "load" && $0.text == "p\(partition) is not hot any more" })
            }
        }
    }
}
