import Admin
import Foundation
import RESP
import TestKit
import Testing

extension RealProcesses {
    /// Clients that do not wait for a new cluster to report that it is ready.
    @Suite struct FirstClientTests {
        private var options: ProcessCluster.Options {
            var options = ProcessCluster.Options()
            options.hasRedisClients = true
            options.sections = "[[key_category]]\nprefix = 'profile:'\ndepends_on = ['user:{id}']\n"
            return options
        }

        /// Returns whether a cached key outlives a write to its dependency, for the first client that is served.
        private func isStale(_ cluster: ProcessCluster) async throws -> Bool {
            var replies: [RESPValue] = []
            let commands = [["INCR", "profile:1"], ["INCR", "user:1"], ["EXISTS", "profile:1"]]
            let isServed = try await eventually(within: 60 * Executable.slowdown) {
                guard let redis = try? await RedisSocket.connect(cluster.nodes[0].resp) else { return false }
                defer { redis.close() }
                replies = (try? await redis.pipeline(commands)) ?? []
                return replies.count == commands.count && replies.allSatisfy { $0.number != nil }
            }
            try #require(isServed)
            return replies.last != .integer(0)
        }

        @Test(
            "the first write invalidates a cached key, even if gossip never hears a founder",
            arguments: [false, true]
        )
        func invalidates(isUnheard: Bool) async throws {
            try await ProcessCluster.run(options) { cluster in
                for index in 0..<2 { try cluster.start(index) }
                let otherKey = ["VENCEJO_GOSSIP_KEYS": String(repeating: "ab", count: 32)]
                try cluster.start(2, environment: isUnheard ? otherKey : [:])
                #expect(try await !isStale(cluster))
            }
        }

        @Test("a single node that starts at an older feature level raises it before the first write")
        func upgradedAlone() async throws {
            var options = options
            options.nodes = 1
            try await ProcessCluster.run(options) { cluster in
                try cluster.start(0, environment: ["VENCEJO_CLUSTER_HIGHEST_FEATURE_LEVEL": "6"])
                try await cluster.awaitReady()
                await cluster.stop(0)
                try cluster.start(0)
                #expect(try await !isStale(cluster))
            }
        }

        @Test("founders that all crash right after they have met reach the newest level without the third")
        func crashedFounders() async throws {
            try await ProcessCluster.run(options) { cluster in
                // Without gossip between them, they take a second to form the cluster.
                for index in 0..<3 {
                    try cluster.start(
                        index,
                        environment: ["VENCEJO_GOSSIP_KEYS": String(repeating: "\(index)", count: 64)]
                    )
                }
                let files = cluster.nodes.map { "\($0.data)/meta/members" }
                try #require(try await eventually(within: 60) { files.allSatisfy(FileManager.default.fileExists) })
                for index in 0..<3 { await cluster.kill(index) }
                for index in 0..<2 { try cluster.start(index) }
                try await cluster.awaitReady([0, 1])
                #expect(try await cluster.status(0).isAtNewestLevel)
                #expect(try await !isStale(cluster))
            }
        }

        @Test(
            "a founder's pin holds the level while that founder is down, and the others restart",
            arguments: [false, true]
        )
        func pinnedFounder(isPinnedLater: Bool) async throws {
            try await ProcessCluster.run(options) { cluster in
                let pin = ["VENCEJO_CLUSTER_HIGHEST_FEATURE_LEVEL": "6"]
                for index in 0..<3 {
                    try cluster.start(index, environment: index == (isPinnedLater ? 0 : 2) ? pin : [:])
                }
                try await cluster.awaitReady()
                if isPinnedLater {
                    await cluster.stop(2)
                    try cluster.start(2, environment: pin)
                    try await cluster.awaitReady()
                }
                for index in 0..<3 { await cluster.kill(index) }
                for index in 0..<2 { try cluster.start(index) }
                try await cluster.awaitReady([0, 1])
                #expect(try await cluster.status(0).featureLevel == 6)
            }
        }

        @Test("the pin of one member holds the level, whichever node leads, and status names that member")
        func singlePin() async throws {
            try await ProcessCluster.run(options) { cluster in
                for index in 0..<2 { try cluster.start(index) }
                try cluster.start(2, environment: ["VENCEJO_CLUSTER_HIGHEST_FEATURE_LEVEL": "6"])
                try await cluster.awaitReady()
                let warning = "the feature level stays at 6: n3 pins it with cluster.highest_feature_level"
                #expect(try await eventually(within: 30) { try await cluster.status(0).warnings.contains(warning) })
                await cluster.stop(2)
                #expect(try await cluster.status(0).featureLevel == 6)
                try cluster.start(2)
                #expect(try await eventually(within: 60) { try await cluster.status(0).featureLevel ?? 0 > 6 })
            }
        }

        @Test("a node that waits to join does not take its own feature level for the cluster's")
        func waitingToJoin() async throws {
            var options = options
            options.founders = 2
            try await ProcessCluster.run(options) { cluster in
                try cluster.start(2, join: 0)
                try #require(try await eventually(within: 60) { (try? await cluster.status(2)) != nil })
                let status = try await cluster.status(2)
                #expect(status.featureLevel == nil && !status.warnings.contains { $0.contains("feature level") })
            }
        }

        @Test("a cluster without gossip is founded at the newest level")
        func withoutGossip() async throws {
            try await ProcessCluster.run(options) { cluster in
                for index in 0..<3 { try cluster.start(index, environment: ["VENCEJO_GOSSIP_ENABLED": "false"]) }
                #expect(try await !isStale(cluster))
                #expect(try await cluster.status(0).isAtNewestLevel)
            }
        }

        @Test("a pin below level 6 is refused before the node makes its directory")
        func lowPin() async throws {
            try await ProcessCluster.run(options) { cluster in
                let node = try cluster.start(0, environment: ["VENCEJO_CLUSTER_HIGHEST_FEATURE_LEVEL": "5"])
                #expect(try await eventually(within: 30) { node.exit != nil })
                #expect(await cluster.kill(0) == .code(78))
                #expect(cluster.log(0).contains { $0.contains("upgrade to 0.6.0 first") })
                #expect(!FileManager.default.fileExists(atPath: cluster.nodes[0].data + "/meta"))
            }
        }
    }
}
