import Admin
import AdminClient
import Foundation
import HistoryChecker
import Primitives
import RESP
import TestKit
import Testing
import VencejoClient

@testable import vencejo

extension RealProcesses {
    /// Compatibility with the data and the binaries of earlier releases.
    @Suite struct ReleaseTests {
        /// A release whose data is in `Releases`, and the epochs that its rooms got.
        struct Release: Sendable, CustomTestStringConvertible {
            var version: String
            var orders: UInt64
            var lobby: UInt64
            var spaced: UInt64
            /// The data contains the Redis user `ann`.
            var hasUser = false
            /// The data has the keyed room `board:a`, in which `ann` and `bob` were set and `bob` was removed.
            var hasTable = false

            var testDescription: String { version }
        }

        static let releases = [
            Release(
                version: "0.1.0",
                orders: 0x24ac_5a49_a6bf_4995,
                lobby: 0x675f_33e6_2d81_dda3,
                spaced: 0x9cc2_558e_d324_9a7d
            ),
            Release(
                version: "0.2.0",
                orders: 0xd048_3aee_b8b7_eee5,
                lobby: 0xc63b_197e_b325_9593,
                spaced: 0xe3c8_3737_f715_5cc1,
                hasUser: true
            ),
            Release(
                version: "0.3.0",
                orders: 0xf341_6605_2a86_ecd7,
                lobby: 0x8e15_0a64_98c1_aa17,
                spaced: 0x689c_f67c_7303_0571,
                hasUser: true,
                hasTable: true
            ),
            Release(
                version: "0.4.0",
                orders: 0x46a6_de41_43b1_bfbd,
                lobby: 0xa29e_601a_ab93_fd5b,
                spaced: 0x5973_2087_d910_7ae7,
                hasUser: true,
                hasTable: true
            ),
            Release(
                version: "0.5.0",
                orders: 0x7214_7db7_b6d7_5a15,
                lobby: 0x7eaa_90f0_72a9_35e1,
                spaced: 0x46c6_6e1f_cb7e_5691,
                hasUser: true,
                hasTable: true
            ),
            Release(
                version: "0.6.0",
                orders: 0xf622_26e9_9d43_4df3,
                lobby: 0x7d4a_549e_5986_75cb,
                spaced: 0xcc25_f2a9_a776_e507,
                hasUser: true,
                hasTable: true
            ),
        ]

        /// The configuration of the cluster that wrote the data. Nothing expires, or the fixture would age out.
        private static var options: ProcessCluster.Options {
            var options = ProcessCluster.Options()
            options.partitions = 2
            options.hasRedisClients = true
            options.sections = """
                retention_time = 0
                [[namespace]]
                prefix = "board:"
                keyed = true
                anonymous_subscribe = true
                anonymous_publish = true
                """
            return options
        }

        /// Unpacks a release's three data directories for the cluster to use. They were written by 200 publishes to
        /// `kept:orders`, 150 to `lobby`, 3 to `späti räume` and a dozen Redis commands; two nodes were stopped and the
        /// third was killed.
        private static func unpack(_ release: String, for cluster: ProcessCluster) throws {
            let data = cluster.directory + "/data"
            try FileManager.default.createDirectory(atPath: data, withIntermediateDirectories: true)
            let archive = Checkout.root + "/Tests/Server/ClusterTests/Releases/\(release).tar.gz"
            #expect(try runProgram("/bin/tar", ["xzf", archive, "-C", data]).status == 0)
        }

        private static func offsets(_ client: VencejoClient, _ room: String, epoch: UInt64) async throws -> [UInt64] {
            var offsets: [UInt64] = []
            while true {
                let since = RoomPosition(epoch: epoch, offset: offsets.last ?? 0)
                let page = try await client.history(room, since: since, limit: 300)
                #expect(page.top.epoch == epoch)
                if page.messages.isEmpty { return offsets }
                offsets += page.messages.map(\.offset)
            }
        }

        private static func checkRooms(_ client: VencejoClient, _ release: Release) async throws {
            #expect(try await offsets(client, "kept:orders", epoch: release.orders) == Array(1...200))
            #expect(try await offsets(client, "lobby", epoch: release.lobby) == Array(1...150))
            let last = try await client.history("späti räume", limit: 1, reverse: true)
            let texts = last.messages.map { String(decoding: $0.data, as: UTF8.self) }
            #expect(texts == [#"{"text": "gr\u00fc\u00dfe 3"}"#])
            #expect(last.top == RoomPosition(epoch: release.spaced, offset: 3))
        }

        private static func checkKeys(_ redis: RedisSocket) async throws {
            func texts(_ words: String...) async throws -> [String?] {
                try await redis.pipeline([words])[0].elements?.map(\.text) ?? []
            }
            #expect(try await redis.call("GET", "text").text == "grüße")
            #expect(try await redis.call("GET", "counter").text == "42")
            #expect(try await redis.call("EXISTS", "gone") == .integer(0))
            #expect(try await redis.call("EXPIRETIME", "until-2100") == .integer(4_102_444_800))
            #expect(try await texts("LRANGE", "list", "0", "-1") == (0..<200).map { "\($0)" })
            #expect(try await redis.call("HLEN", "hash") == .integer(50))
            #expect(try await redis.call("HGET", "hash", "f49").text == "49")
            #expect(try await texts("SMISMEMBER", "set", "a", "c", "d").count == 3)
            #expect(try await redis.call("SCARD", "set") == .integer(3))
            #expect(try await texts("ZRANGE", "sorted", "0", "-1") == ["one", "two", "max"])
            #expect(try await redis.call("XLEN", "stream") == .integer(5))
            let pending = try await redis.call("XPENDING", "stream", "readers").elements
            #expect(pending?.prefix(3).map(\.text) == [nil, "2-0", "3-0"])
            #expect(pending?.first == .integer(2))
        }

        @Test(
            "data from an earlier release is intact: messages, positions, named cursors, tables, keys and users",
            .timeLimit(.minutes(3)),
            arguments: releases
        )
        func data(of release: Release) async throws {
            try await ProcessCluster.run(Self.options) { cluster in
                try Self.unpack(release.version, for: cluster)
                // Since 0.3.0, a cloned directory can be detected.
                for index in 0...2 { #expect(try await cluster.adopt(index, "--after-crash").exit == .code(0)) }
                try await cluster.startAndAwaitReady()
                let client = try await cluster.client(0)
                try await Self.checkRooms(client, release)

                let worker = SubscriptionOptions(acknowledgement: .init(cursor: "worker", window: 256))
                var first: UInt64?
                for await event in client.subscribe("lobby", worker) {
                    guard case .message(let message) = event else { continue }
                    first = message.offset
                    break
                }
                #expect(first == 121, "the consumer had acknowledged 120")
                let next = try await client.publish("lobby", Array("1".utf8))
                #expect(next.position == RoomPosition(epoch: release.lobby, offset: 151))
                await client.close()
                if release.hasTable {
                    let table = try await cluster.post(1, "/api/map_read_state", #"{"channel":"board:a","limit":9}"#)
                    #expect(table.text.contains(#""key":"ann""#) && !table.text.contains("bob"), "\(table.text)")
                }

                let redis = try await RedisSocket.connect(cluster.nodes[2].resp)
                try await Self.checkKeys(redis)
                if release.hasUser { #expect(try await redis.call("AUTH", "ann", "word").text == "OK") }
                redis.close()
            }
        }

        @Test("without gossip, old data rises to level 6 with a majority, and further with all nodes", .thorough)
        func withoutGossip() async throws {
            let release = Self.releases[1]
            try await ProcessCluster.run(Self.options) { cluster in
                try Self.unpack(release.version, for: cluster)
                for index in 0...1 { try cluster.start(index, environment: ["VENCEJO_GOSSIP_ENABLED": "false"]) }
                try await cluster.awaitReady([0, 1])
                #expect(try await cluster.status(0).featureLevel == Int(FeatureLevel.oldestServed))
                let client = try await cluster.client(0)
                try await Self.checkRooms(client, release)
                await client.close()
                try cluster.start(2, environment: ["VENCEJO_GOSSIP_ENABLED": "false"])
                try await cluster.awaitReady()
                let newest = Int(FeatureLevel.newest)
                #expect(try await eventually(within: 30) { try await cluster.status(0).featureLevel == newest })
            }
        }

        /// Colon-separated paths to the binaries of earlier releases, newest first. They are not in this repository.
        static let previous = (ProcessInfo.processInfo.environment["VENCEJO_PREVIOUS"] ?? "")
            .split(separator: ":").map(String.init)

        /// Replaces the binary on all nodes, one by one.
        private static func roll(
            _ cluster: ProcessCluster,
            to program: String?,
            environment: [String: String] = [:],
            counting: inout Int64
        ) async throws {
            for index in cluster.nodes.indices {
                #expect(await cluster.stop(index) == .code(0))
                try cluster.start(index, environment: environment, program: program)
                try await cluster.awaitReady()
                for node in cluster.nodes {
                    let redis = try await RedisSocket.connect(node.resp)
                    counting += 1
                    #expect(try await redis.call("INCR", "upgrades") == .integer(counting))
                    redis.close()
                }
                try await Task.sleep(for: .seconds(1))
            }
        }

        @Test(
            "a rolling upgrade, a rollback and a final upgrade lose, duplicate and reorder nothing",
            .enabled("VENCEJO_PREVIOUS lacks 0.6.0") { try await ContractDeployment.hasReleases(["0.6.0"]) },
            .timeLimit(.minutes(10))
        )
        func rollingUpgrade() async throws {
            let previous = try await ContractDeployment.release("0.6.0")
            var options = ProcessCluster.Options()
            options.hasRedisClients = true
            try await ProcessCluster.run(options) { cluster in
                for index in cluster.nodes.indices { try cluster.start(index, program: previous) }
                try await cluster.awaitReady()
                let load = try await Load.start(cluster, ["upgrade:a", "upgrade:b", "kept:c"])
                var count: Int64 = 0
                try await Task.sleep(for: .seconds(2))
                let level = Int(FeatureLevel.oldestServed)
                try #require(try await eventually(within: 60) { try await cluster.status(0).featureLevel == level })
                let held = ["VENCEJO_CLUSTER_HIGHEST_FEATURE_LEVEL": "\(level)"]
                try await Self.roll(cluster, to: nil, environment: held, counting: &count)
                #expect(try await cluster.status(0).featureLevel == level)
                try await Self.roll(cluster, to: previous, counting: &count)
                try await Self.roll(cluster, to: nil, counting: &count)
                let isRaised = try await eventually(within: 30) { try await cluster.status(0).isAtNewestLevel }
                #expect(isRaised)
                try await Task.sleep(for: .seconds(2))
                let report = try await load.finish()
                print("rolling upgrade: \(Load.summary(report))")
                #expect(report.isValid, "\(report.violations.prefix(10))")
                #expect(load.recorder.failures == [])
                #expect(report.statistics.unknownOutcome == 0 && report.statistics.declaredGaps == 0)
            }
        }
    }
}
