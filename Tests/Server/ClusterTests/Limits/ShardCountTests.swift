import Admin
import Foundation
import RESP
import TestKit
import Testing

@testable import vencejo

extension RealProcesses {
    /// A node behaves the same whatever its number of shards.
    @Suite struct ShardCountTests {
        private func options(nodes: Int, shards: Int) -> ProcessCluster.Options {
            var options = redisClients()
            (options.nodes, options.mode) = (nodes, nodes == 1 ? "standalone" : "cluster")
            options.clusterKeys = "threads = \(shards)\nbusy_polling = false"
            return options
        }

        @Test("with 96 shards, each worker gets its own list's element, and each subscriber the message", .thorough)
        func manyShards() async throws {
            try await ProcessCluster.run(options(nodes: 1, shards: 96)) { cluster in
                try await cluster.startAndAwaitReady()
                let writer = try await RedisSocket.connect(cluster.nodes[0].resp)
                var clients: [RedisSocket] = []
                for _ in 0..<192 { clients.append(try await RedisSocket.connect(cluster.nodes[0].resp)) }
                let pops = clients.enumerated().map { number, client in
                    Task { try await client.call("BLPOP", "jobs\(number)", "0") }
                }
                let allWait = try await eventually(within: 30) {
                    guard case .bulk(let text) = try await writer.call("INFO", "clients") else { return false }
                    return String(decoding: text, as: UTF8.self).contains("blocked_clients:192")
                }
                #expect(allWait)
                _ = try await writer.pipeline(clients.indices.map { ["RPUSH", "jobs\($0)", "x"] })
                for (number, pop) in pops.enumerated() {
                    #expect(try await pop.value == .array([.bulk(Array("jobs\(number)".utf8)), .bulk([120])]))
                }
                for client in clients.prefix(96) { client.send([["SUBSCRIBE", "news"]]) }
                let allListen = try await eventually(within: 30) {
                    try await writer.call("PUBSUB", "NUMSUB", "news")
                        == .array([.bulk(Array("news".utf8)), .integer(96)])
                }
                #expect(allListen)
                #expect(try await writer.call("PUBLISH", "news", "x") == .integer(96))
                #expect(try await eventually(within: 30) { clients.prefix(96).allSatisfy { $0.messages.count == 1 } })
                #expect(try await cluster.metric("broadcasts_total", of: 0) == 1)
                for client in clients { client.close() }
            }
        }

        @Test("pipelines of publishes to one room are not refused by a node with many shards")
        func pipelines() async throws {
            try await ProcessCluster.run(options(nodes: 1, shards: 16)) { cluster in
                try await cluster.startAndAwaitReady()
                let runs = (0..<10).map { _ in
                    Task {
                        try await RedisSocket.connect(cluster.nodes[0].resp)
                            .pipeline(Array(repeating: ["PUBLISH", "news", "x"], count: 1000))
                    }
                }
                for run in runs { #expect(try await run.value.first { $0 != .integer(0) } == nil) }
            }
        }

        @Test("a lost peer is reported once per node, not once per shard")
        func oneEvent() async throws {
            try await ProcessCluster.run(options(nodes: 3, shards: 8)) { cluster in
                try await cluster.startAndAwaitReady()
                await cluster.kill(2)
                #expect(try await eventually(within: 20) { try await cluster.status(0).nodes[2].state == "down" })
                let events = try await cluster.status(0).events.filter { $0.kind == "peer" }.map(\.text)
                let recoveries = events.count { $0.hasPrefix("n3 is heard again") }
                #expect(events.count { $0.hasPrefix("n3 is suspected") } == recoveries + 1, "\(events)")
            }
        }
    }
}
