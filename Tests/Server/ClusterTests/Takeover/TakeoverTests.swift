import Admin
import Foundation
import HistoryChecker
import TestKit
import Testing
import VencejoClient

@testable import vencejo

extension RealProcesses {
    /// Migration from Redis mode to cluster mode.
    @Suite(.enabled(if: RedisProcess.isInstalled, "needs redis-server"))
    struct TakeoverTests {
        private static let own = ["VENCEJO_CLUSTER_BACKPLANE": "cluster"]

        private static func takeover(_ cluster: ProcessCluster, _ words: String...) async throws -> (
            exit: ChildProcess.Exit, text: String
        ) {
            let arguments = ["takeover"] + words + ["--config", cluster.configurationPath]
            let result = try await Executable.run(arguments, environment: own, within: 60)
            return (result.exit, result.lines.joined(separator: "\n"))
        }

        /// Restarts a node in cluster mode.
        private static func restart(_ index: Int, _ cluster: ProcessCluster) async throws {
            await cluster.stop(index)
            var arguments = ["serve", "--node", cluster.nodes[index].id, "--config", cluster.configurationPath]
            if index > 0 { arguments += ["--join", "127.0.0.1:\(cluster.nodes[0].gossip)"] }
            try cluster.start(index, environment: own, arguments: arguments)
            try await cluster.awaitReady([index])
        }

        /// Retries until the cluster is healthy.
        private static func finish(_ cluster: ProcessCluster) async throws -> (exit: ChildProcess.Exit, text: String) {
            var result = try await takeover(cluster, "finish")
            _ = try await eventually(within: 60) {
                guard result.text.contains("is not healthy") else { return true }
                result = try await takeover(cluster, "finish")
                return false
            }
            return result
        }

        /// Reads what the consumer has not acknowledged, up to `last`, and acknowledges up to `acknowledged`.
        private static func consume(
            _ client: VencejoClient,
            upTo last: UInt64,
            acknowledging acknowledged: UInt64,
            isSubscribed: Shared<Bool> = Shared(false)
        ) async throws -> [UInt64] {
            var options = SubscriptionOptions()
            options.acknowledgement = SubscriptionOptions.Acknowledgement(cursor: "biller")
            var offsets: [UInt64] = []
            for await event in client.subscribe("orders", options) {
                if case .subscribed = event { isSubscribed.change { $0 = true } }
                guard case .message(let message) = event else { continue }
                offsets.append(message.offset)
                if message.offset == acknowledged {
                    try await client.acknowledge("orders", RoomPosition(epoch: message.epoch, offset: message.offset))
                }
                if message.offset == last { break }
            }
            client.unsubscribe("orders")
            return offsets
        }

        /// Waits until ann is refused for this reason. False if she is admitted meanwhile.
        private static func isRefused(by nodes: ContractDeployment, because reason: String) async throws -> Bool {
            var wasAdmitted = false
            let isSeen = try await eventually(within: 20) {
                do {
                    _ = try await nodes.connect(0)
                    wasAdmitted = true
                    return true
                } catch {
                    return "\(error)".contains(reason)
                }
            }
            return isSeen && !wasAdmitted
        }

        @Test(
            "a node that starts while Redis is down refuses tokens, in a takeover too",
            .thorough,
            arguments: [false, true]
        )
        func unreadRevocations(isTakeover: Bool) async throws {
            var options = ContractDeployment.Kind.redis.options
            options.nodes = 1
            try await ContractDeployment.run(options) { nodes in
                if isTakeover {
                    #expect(try await Self.takeover(nodes.cluster, "begin").exit == .code(0))
                    try await Self.restart(0, nodes.cluster)
                }
                await nodes.cluster.kill(0)
                let redis = try #require(nodes.cluster.redis)
                redis.kill()
                try nodes.cluster.start(0, environment: isTakeover ? Self.own : [:])
                #expect(try await Self.isRefused(by: nodes, because: "has not read the revocations"))
                try redis.start()
                #expect(try await eventually(within: 40) { (try? await nodes.connect(0)) != nil })
            }
        }

        @Test("a revocation in Redis mode survives a restart and the takeover", .timeLimit(.minutes(2)))
        func revocations() async throws {
            var options = ContractDeployment.Kind.redis.options
            options.nodes = 1
            try await ContractDeployment.run(options) { nodes in
                func isRefused() async throws -> Bool {
                    try await Self.isRefused(by: nodes, because: "token expired")
                }
                #expect(try await nodes.succeeds("revoke", "ann"))
                await nodes.cluster.kill(0)
                try await nodes.cluster.startAndAwaitReady()
                #expect(try await isRefused())
                #expect(try await Self.takeover(nodes.cluster, "begin").exit == .code(0))
                try await Self.restart(0, nodes.cluster)
                #expect(try await eventually(within: 20) { (try? await nodes.publish(0, "news")) != nil })
                #expect(try await isRefused(), "before the takeover is finished")
                #expect(try await Self.finish(nodes.cluster).exit == .code(0))
                #expect(try await isRefused())
                #expect(try await nodes.succeeds("revoke", "ann", "--undo"))
                #expect(try await eventually(within: 20) { (try? await nodes.connect(0)) != nil })
            }
        }

        @Test(
            "a takeover copies the rooms of every master, but not while a slot migrates",
            .thorough,
            .timeLimit(.minutes(4)),
            arguments: ["cluster", "sharded"]
        )
        func severalMasters(_ topology: String) async throws {
            try await RedisMasters.run(topology, nodes: 1) { masters, nodes in
                let rooms = (0..<12).map { "room\($0)" } + ["few"]
                for room in rooms { for key in 1...5 { try await nodes.publish(0, room, key: "\(key)") } }
                #expect(try await Self.takeover(nodes.cluster, "begin").exit == .code(0))
                try await Self.restart(0, nodes.cluster)
                #expect(try await eventually(within: 20) { (try? await nodes.publish(0, "news")) != nil })
                if topology == "cluster" {
                    try masters.cluster(0, "SETSLOT", "0", "MIGRATING", masters.id(1))
                    #expect(try await Self.finish(nodes.cluster).text.contains("are moving"))
                    try masters.cluster(0, "SETSLOT", "0", "STABLE")
                }
                let done = try await Self.finish(nodes.cluster)
                #expect(done.exit == .code(0) && done.text.contains("14 rooms"), "\(done)")
                for server in masters.servers { server.kill() }
                for room in rooms {
                    #expect(try await nodes.publish(0, room, key: "1") == 1)
                    #expect(try await nodes.history(0, room) == Array((room == "few" ? 3 : 1)...5))
                }
            }
        }

        @Test("a node can return to Redis mode until the takeover is finished, and not later", .timeLimit(.minutes(2)))
        func fence() async throws {
            var options = RunMode.redis.options
            options.nodes = 1
            try await ProcessCluster.run(options) { cluster in
                func expectRefusal(by evidence: String, _ child: ChildProcess) async throws {
                    try #require(try await eventually(within: 30) { child.exit != nil })
                    #expect(await child.wait() == .code(78))
                    let reason = cluster.log(0).last { $0.contains("configured for Redis mode") }
                    #expect(reason?.contains("\(evidence) says that a cluster has taken over") == true)
                }
                #expect(try await Self.takeover(cluster, "begin").exit == .code(0))
                try await Self.restart(0, cluster)
                await cluster.stop(0)
                try await cluster.startAndAwaitReady()
                try await Self.restart(0, cluster)
                try await cluster.publishOnce()
                #expect(try await Self.finish(cluster).exit == .code(0))
                await cluster.stop(0)

                let empty = ["serve", "--config", cluster.configurationPath, "--data", cluster.directory + "/empty"]
                try await expectRefusal(by: "Redis", cluster.start(0, arguments: empty))
                cluster.redis?.kill()
                try await expectRefusal(by: cluster.nodes[0].data, cluster.start(0))

                // Without its directory and without Redis, a node finds out later.
                let unaware = try cluster.start(0, arguments: empty)
                #expect(try await eventually(within: 30) { (try? await cluster.status(0)) != nil })
                cluster.pause(0)
                try cluster.redis?.start()
                _ = try cluster.redis?.command(["SET", "chat_system:taken-over", "test"])
                cluster.resume(0)
                try await expectRefusal(by: "Redis", unaware)
            }
        }

        @Test(
            "nodes leave Redis one by one under load, with positions, consumers and idempotency keys",
            .timeLimit(.minutes(4))
        )
        func takeover() async throws {
            var options = RunMode.redis.options
            options.clusterKeys = "threads = 2"
            try await ProcessCluster.run(options) { cluster in
                try await cluster.startAndAwaitReady()
                let client = try await cluster.client(0)
                // Several pages of a stream.
                var positions: [RoomPosition] = []
                for number in 1...250 {
                    let receipt = try await client.publish("kept:log", Array("\(number)".utf8))
                    positions.append(try #require(receipt.position))
                }
                let isSubscribed = Shared(false)
                let reader = Task {
                    try await Self.consume(client, upTo: 5, acknowledging: 3, isSubscribed: isSubscribed)
                }
                // The consumer's cursor starts at the end of the room.
                try #require(try await eventually(within: 30) { isSubscribed.value })
                var last: RoomPosition?
                for number in 1...5 {
                    last = try await client.publish(
                        "orders",
                        Array("\(number)".utf8),
                        idempotencyKey: "order-\(number)"
                    )
                    .position
                }
                #expect(try await reader.value == [1, 2, 3, 4, 5])
                // Cursors are stored once a second. Offset 3 is sequence number 2 of the stream.
                let isStored = try await eventually(within: 30) {
                    let groups = try cluster.redis?.command(["XINFO", "GROUPS", "chat_system:stream:orders"]) ?? ""
                    return groups.contains("consumer:biller") && groups.contains("-2\r\n")
                }
                #expect(isStored)

                await client.close()
                // Somebody has deleted message 150.
                let gone = "\(positions[149].epoch)-149"
                #expect(
                    try cluster.redis?.command(["XDEL", "chat_system:stream:kept:log", gone]).contains("1") == true
                )

                let load = try await Load.start(cluster, ["kept:a", "kept:b"])
                let begun = try await Self.takeover(cluster, "begin", "--node", "n1")
                #expect(begun.exit == .code(0), "\(begun)")
                try await Self.restart(0, cluster)
                try await Self.restart(1, cluster)
                let early = try await Self.takeover(cluster, "finish")
                #expect(early.exit == .code(1) && early.text.contains("not in the cluster yet: n3"), "\(early)")
                try await Self.restart(2, cluster)
                #expect(try await cluster.status(2).warnings.contains { $0.contains("still in Redis") })

                let disconnects = load.recorder.disconnects
                let done = try await Self.finish(cluster)
                #expect(done.exit == .code(0) && done.text.contains("4 rooms with 1 named consumers"), "\(done)")
                cluster.redis?.stop()
                let before = load.acknowledged
                #expect(try await eventually(within: 30) { load.acknowledged > before + 100 })
                #expect(load.recorder.disconnects == disconnects)
                let report = try await load.finish()
                #expect(report.violations.isEmpty && load.recorder.failures.isEmpty, "\(report)")
                #expect(report.statistics.declaredGaps == 0)
                print("takeover: \(done.text); \(Load.summary(report))")

                let after = try await cluster.client(1)
                let page = try await after.history("kept:log", since: positions[99], limit: 1000)
                let numbers = (101...250).map { $0 == 150 ? "null" : "\($0)" }
                #expect(page.messages.map { String(decoding: $0.data, as: UTF8.self) } == numbers)
                #expect(page.messages.map(\.offset) == positions[100...].map(\.offset) && page.top == positions.last)
                let again = try await after.publish("orders", Array("5".utf8), idempotencyKey: "order-5")
                #expect(again.isDuplicate && again.position == last)
                let next = try await after.publish("orders", Array("6".utf8))
                #expect(next.position?.offset == 6 && next.position?.epoch == last?.epoch)
                let rest = try await Self.consume(after, upTo: 6, acknowledging: 6)
                #expect(rest == [4, 5, 6])
                await after.close()
            }
        }
    }
}
