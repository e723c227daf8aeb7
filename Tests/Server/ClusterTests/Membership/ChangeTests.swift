import Admin
import Foundation
import TestKit
import Testing
import VencejoClient

@testable import vencejo

extension RealProcesses {
    /// Routine changes to machines and disks: clones, images, wrong directories. No acknowledged data may be lost
    /// silently.
    @Suite struct ChangeTests {
        private static let rooms = (0..<6).map { "change:\($0)" }

        /// Publishes to every room through a node, and returns the last position of each.
        @discardableResult
        private static func publish(_ cluster: ProcessCluster, by index: Int, _ count: Int = 1) async throws
            -> [String: RoomPosition]
        {
            let client = try await cluster.client(index, alone: true) { $0.requestMilliseconds = 20_000 }
            var positions: [String: RoomPosition] = [:]
            for room in rooms {
                for number in 0..<count {
                    positions[room] = try await client.publish(room, Array("\"\(number)\"".utf8)).position
                }
            }
            await client.close()
            return positions
        }

        private static func tops(_ cluster: ProcessCluster, at index: Int) async throws -> [String: RoomPosition] {
            let client = try await cluster.client(index, alone: true)
            var tops: [String: RoomPosition] = [:]
            for room in rooms { tops[room] = try await client.history(room).top }
            await client.close()
            return tops
        }

        private static func copy(_ cluster: ProcessCluster, _ index: Int, to name: String) throws {
            try FileManager.default.copyItem(atPath: cluster.nodes[index].data, toPath: "\(cluster.directory)/\(name)")
        }

        /// Replaces the node's directory with a clone.
        private static func restore(_ cluster: ProcessCluster, _ index: Int, from name: String) throws {
            try FileManager.default.removeItem(atPath: cluster.nodes[index].data)
            try FileManager.default.moveItem(
                atPath: "\(cluster.directory)/\(name)",
                toPath: cluster.nodes[index].data
            )
        }

        @Test(
            "two nodes restored from an older image wait for the third, and nothing acknowledged is lost",
            .timeLimit(.minutes(2))
        )
        func twoRestored() async throws {
            try await ProcessCluster.run { cluster in
                try await cluster.startAndAwaitReady()
                let isAgreed = try await eventually(within: 30) { try await cluster.status(0).isAtNewestLevel }
                #expect(isAgreed)
                try await Self.publish(cluster, by: 0)
                for index in 0...2 { await cluster.stop(index) }
                for index in [1, 2] { try Self.copy(cluster, index, to: "image\(index)") }
                try await cluster.startAndAwaitReady()
                let last = try await Self.publish(cluster, by: 0, 5)
                for index in 0...2 { await cluster.stop(index) }
                for index in [1, 2] { try Self.restore(cluster, index, from: "image\(index)") }
                for index in [1, 2] { try cluster.start(index) }
                let isWaiting = try await eventually(within: 30) {
                    cluster.log(1).contains { $0.contains("waiting.for=n1") && $0.contains("was cloned") }
                }
                #expect(isWaiting)
                try cluster.start(0)
                try await cluster.awaitReady()
                for index in 0...2 {
                    #expect(try await Self.tops(cluster, at: index).mapValues(\.offset) == last.mapValues(\.offset))
                }
                try await Self.publish(cluster, by: 1)
            }
        }

        @Test(
            "a cluster restored from images of different ages is one cluster, with new epochs, and says so",
            .timeLimit(.minutes(2))
        )
        func allRestored() async throws {
            try await ProcessCluster.run { cluster in
                try await cluster.startAndAwaitReady()
                #expect(try await eventually(within: 30) { try await cluster.status(0).isAtNewestLevel })
                var first: [String: RoomPosition] = [:]
                // Taken while the nodes run, one after the other.
                for index in [1, 2, 0] {
                    let now = try await Self.publish(cluster, by: 0, 3)
                    if first.isEmpty { first = now }
                    try Self.copy(cluster, index, to: "image\(index)")
                }
                let last = try await Self.publish(cluster, by: 0, 4)
                for index in 0...2 { await cluster.stop(index) }
                for index in 0...2 { try Self.restore(cluster, index, from: "image\(index)") }
                try await cluster.startAndAwaitReady()
                let tops = try await Self.tops(cluster, at: 0)
                #expect(try await Self.tops(cluster, at: 1) == tops)
                for (room, top) in tops {
                    let (before, after) = (try #require(first[room]), try #require(last[room]))
                    #expect(top.offset >= before.offset && top.offset < after.offset)
                    #expect(top.epoch != after.epoch, "offsets are reused")
                }
                // Reported for all partitions together, so a little after the first of them is served.
                let isReported = try await eventually(within: 10) {
                    for index in 0...2 {
                        let events = try await cluster.status(index).events
                        if events.contains(where: { $0.text.contains("What was acknowledged last may be missing") }) {
                            return true
                        }
                    }
                    return false
                }
                #expect(isReported)
            }
        }

        @Test("a node exits if its data directory is deleted, and the others continue", .timeLimit(.minutes(1)))
        func deleted() async throws {
            try await ProcessCluster.run { cluster in
                try await cluster.startAndAwaitReady()
                // The node may write a file into a directory that has just been emptied.
                let data = cluster.nodes[2].data
                try #require(
                    try await eventually(within: 10) { (try? FileManager.default.removeItem(atPath: data)) != nil }
                )
                let exit = await cluster.child(2)?.wait()
                #expect(exit == .code(70))
                #expect(cluster.log(2).contains { $0.contains("was deleted or unmounted") && $0.contains("restore") })
                try await Self.publish(cluster, by: 0)
                // Its disk is empty, but it must not be mistaken for a founder.
                try cluster.start(2)
                #expect(await cluster.child(2)?.wait() == .code(1))
                #expect(cluster.log(2).contains { $0.contains("start it with --join") })
            }
        }

        @Test(
            "nodes that ran alone form one cluster if they stored nothing, or else exit and name their directories",
            .timeLimit(.minutes(2))
        )
        func triedAlone() async throws {
            let alone = ["VENCEJO_CLUSTER_MODE": "standalone"]
            try await ProcessCluster.run { cluster in
                for index in 0...2 { try cluster.start(index, environment: alone) }
                try await cluster.awaitReady()
                for index in 0...2 { await cluster.stop(index) }
                try await cluster.startAndAwaitReady()
                #expect(try await cluster.status(0).nodes.count == 3)
                let positions = try await Self.publish(cluster, by: 0)
                #expect(try await Self.tops(cluster, at: 2) == positions)
            }
            try await ProcessCluster.run { cluster in
                for index in 0...1 { try cluster.start(index, environment: alone) }
                try await cluster.awaitReady([0, 1])
                for index in 0...1 {
                    try await Self.publish(cluster, by: index)
                    await cluster.stop(index)
                }
                // The first node continues. The other must not form a second cluster (split brain).
                try cluster.start(0)
                try await cluster.awaitReady([0])
                try cluster.start(1)
                #expect(await cluster.child(1)?.wait() == .code(1))
                let reason = cluster.log(1).last { $0.contains("does not start") } ?? ""
                #expect(reason.contains(cluster.nodes[1].data) && reason.contains("--join"), "\(reason)")
                try await Self.publish(cluster, by: 0)
            }
        }

        @Test("with cluster.id in the file, no node founds another cluster by mistake", .timeLimit(.minutes(1)))
        func named() async throws {
            var options = ProcessCluster.Options()
            options.nodes = 1
            try await ProcessCluster.run(options) { cluster in
                try await cluster.startAndAwaitReady()
                let id = try #require(try await cluster.status(0).clusterID)
                let warnings = try await cluster.status(0).warnings
                #expect(
                    warnings.contains { $0.contains("is new") && $0.contains(id) && $0.contains(cluster.directory) }
                )
                await cluster.stop(0)
                let named = ["VENCEJO_CLUSTER_ID": id]
                try cluster.start(0, environment: named)
                try await cluster.awaitReady()
                #expect(try await cluster.status(0).warnings.allSatisfy { !$0.contains("is new") })
                await cluster.stop(0)
                try FileManager.default.moveItem(atPath: cluster.nodes[0].data, toPath: cluster.directory + "/away")
                try cluster.start(0, environment: named)
                #expect(await cluster.child(0)?.wait() == .code(1))
                #expect(cluster.log(0).contains { $0.contains("is empty") && $0.contains("vencejo restore") })
            }
        }
    }
}
