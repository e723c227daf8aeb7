import Admin
import AdminClient
import Foundation
import TestKit
import Testing

extension RealProcesses {
    /// The promises of docs/reference/semantics.md. A mode may only differ where docs/reference/comparison.md says so.
    @Suite(.timeLimit(.minutes(5))) struct ContractTests {
        @Test(
            "order, idempotency, retention, cursors, revocation and health are the same in every mode",
            arguments: ContractDeployment.Kind.here
        )
        func contract(_ kind: ContractDeployment.Kind) async throws {
            try await ContractDeployment.run(kind.options) { nodes in
                try await useEveryFeature(nodes)
                try await cursorsResume(nodes)
                try await revocation(nodes)
                try await lossOfStorageIsReported(nodes)
            }
        }

        @Test(
            "the same promises hold over several Redis masters",
            .thorough,
            .enabled(if: RedisProcess.isInstalled, "needs redis-server"),
            arguments: ["cluster", "sharded"]
        )
        func severalMasters(_ topology: String) async throws {
            try await RedisMasters.run(topology) { masters, nodes in
                try await useEveryFeature(nodes)
                try await masters.reshardAndFailOver()
                #expect(try await eventually(within: 30) { try await nodes.succeeds("status") })
                #expect(try await nodes.history(0, "news") == Array(1...7))
                try await idempotency(nodes)
                try await cursorsResume(nodes)
                try await liveTrafficCrossesNodes(nodes)
                try await revocation(nodes)
                for server in masters.servers.dropFirst() { server.kill() }
                #expect(try await eventually(within: 30) { try await !nodes.succeeds("status") })
            }
        }

        private func useEveryFeature(_ nodes: ContractDeployment) async throws {
            try await leaveCursorInQuietRoom(nodes)
            let quiet = ContinuousClock.now + .milliseconds(2200)
            try await acknowledgeOutOfOrder(nodes)
            // By then all acknowledgements are stored, and the quiet room has outlived its retention twice.
            let settled = max(quiet, .now + .milliseconds(1200))
            try await orderAndReplay(nodes)
            try await idempotency(nodes)
            try await retentionByCount(nodes)
            try await optionalFeatures(nodes)
            #expect(try await eventually(within: 30) { try await nodes.succeeds("status") })
            try await Task.sleep(until: settled)
        }

        private func consumer(of room: String) -> String { #""channel":"\#(room)","ack":{"cursor":"billing"}"# }

        private func cursor(in room: String, _ nodes: ContractDeployment) async throws -> Int? {
            let reply = try await nodes.connect(1).ask("subscribe", consumer(of: room))
            return (reply["ack"] as? [String: Any])?["offset"] as? Int
        }

        private func leaveCursorInQuietRoom(_ nodes: ContractDeployment) async throws {
            // The first cursor keeps the room alive, however long the next steps take.
            let reply = try await nodes.connect(0).ask("subscribe", #""channel":"brief","ack":{"cursor":"first"}"#)
            try await nodes.publish(0, "brief")
            let position = #","recover":true,"offset":1,"epoch":"\#(reply["epoch"] as? String ?? "")""#
            try await nodes.connect(0).ask("subscribe", consumer(of: "brief") + position)
        }

        private func acknowledgeOutOfOrder(_ nodes: ContractDeployment) async throws {
            let workers = [try await nodes.connect(0), try await nodes.connect(1)]
            var epoch = ""
            for worker in workers {
                epoch = try await worker.ask("subscribe", consumer(of: "jobs"))["epoch"] as? String ?? ""
            }
            for _ in 1...10 { try await nodes.publish(0, "jobs") }
            for (worker, offset) in zip(workers, [10, 2]) {
                try await worker.expect(1...10)
                try await worker.ask("ack", #""channel":"jobs","offset":\#(offset),"epoch":"\#(epoch)""#)
                #expect(try await eventually(within: 20) { try await cursor(in: "jobs", nodes) == 10 })
            }
        }

        private func cursorsResume(_ nodes: ContractDeployment) async throws {
            #expect(try await nodes.history(1, "brief") == [])
            for (room, offset) in [("brief", 1), ("jobs", 10)] {
                #expect(try await cursor(in: room, nodes) == offset, "\(room)")
                #expect(try await nodes.publish(0, room) == offset + 1, "\(room)")
            }
            let worker = try await nodes.connect(0)
            try await worker.ask("subscribe", consumer(of: "jobs"))
            try await worker.expect(11...11)
        }

        private func orderAndReplay(_ nodes: ContractDeployment) async throws {
            let (live, late) = (try await nodes.connect(0), try await nodes.connect(1))
            let epoch = try await live.ask("subscribe", #""channel":"news""#)["epoch"] as? String ?? ""
            for number in 1...6 { #expect(try await nodes.publish(number, "news") == number) }
            try await late.ask("subscribe", #""channel":"news","recover":true,"offset":2,"epoch":"\#(epoch)""#)
            try await nodes.publish(0, "news")
            try await live.expect(1...7)
            try await late.expect(3...7)
        }

        private func idempotency(_ nodes: ContractDeployment) async throws {
            for node in 0..<3 { #expect(try await nodes.publish(node, "orders", key: "a") == 1) }
            #expect(try await nodes.publish(0, "orders", key: "b") == 2)
            #expect(try await nodes.history(1, "orders") == [1, 2])
        }

        private func retentionByCount(_ nodes: ContractDeployment) async throws {
            for node in 0..<5 { try await nodes.publish(node, "few") }
            #expect(try await nodes.history(1, "few") == [3, 4, 5])
        }

        private func optionalFeatures(_ nodes: ContractDeployment) async throws {
            for field in [#""delay_ms":60000"#, #""producer":{"id":"p","epoch":1,"seq":0}"#] {
                let response = try await nodes.call(0, "publish", #""channel":"extras","data":1,\#(field)"#)
                let expected = nodes.cluster.options.mode != "redis" ? #""result""# : "not available in Redis mode"
                #expect(response.contains(expected))
            }
        }

        private func revocation(_ nodes: ContractDeployment) async throws {
            let clients = [try await nodes.connect(0), try await nodes.connect(1)]
            #expect(try await nodes.succeeds("revoke", "ann"))
            #expect(try await eventually(within: 20) { clients.allSatisfy(\.socket.isEnded) })
            for node in 0..<2 { #expect((try? await nodes.connect(node)) == nil) }
            #expect(try await nodes.succeeds("revoke", "ann", "--undo"))
            #expect(try await eventually(within: 20) { (try? await nodes.connect(1)) != nil })
        }

        private func lossOfStorageIsReported(_ nodes: ContractDeployment) async throws {
            if let redis = nodes.cluster.redis {
                redis.kill()
            } else {
                await nodes.cluster.kill(nodes.cluster.nodes.count - 1)
            }
            #expect(try await eventually(within: 30) { try await !nodes.succeeds("status") })
        }

        @Test(
            "in Redis mode, an older node shares rooms, cursors and calls with a new one, until its upgrade",
            .thorough,
            .enabled(if: RedisProcess.isInstalled, "needs redis-server"),
            .enabled("VENCEJO_PREVIOUS lacks 0.6.0") { try await ContractDeployment.hasReleases(["0.6.0"]) },
            arguments: [0, 1]
        )
        func besideRelease(onNode old: Int) async throws {
            try await ContractDeployment.run(ContractDeployment.Kind.redis.options) { nodes in
                try await nodes.restart(old, program: ContractDeployment.release("0.6.0"))
                try await orderAndReplay(nodes)
                try await idempotency(nodes)
                try await retentionByCount(nodes)
                try await liveTrafficCrossesNodes(nodes)
                let worker = try await nodes.connect(0)
                let epoch = try await worker.ask("subscribe", consumer(of: "jobs"))["epoch"] as? String ?? ""
                for node in 0..<3 { try await nodes.publish(node, "jobs") }
                try await worker.expect(1...3)
                try await worker.ask("ack", #""channel":"jobs","offset":2,"epoch":"\#(epoch)""#)
                #expect(try await eventually(within: 20) { try await cursor(in: "jobs", nodes) == 2 })
                #expect(try await eventually(within: 30) { try await nodes.succeeds("status") })
                #expect(try await nodes.succeeds("revoke", "bob"))

                try await nodes.restart(old, program: nil)
                #expect(try await cursor(in: "jobs", nodes) == 2)
                #expect(try await nodes.history(old, "news") == Array(1...7))
                try await idempotency(nodes)
                try await liveTrafficCrossesNodes(nodes)
                try await revocation(nodes)
            }
        }

        /// An API call and a best-effort message reach a client of the other node once, in both directions.
        private func liveTrafficCrossesNodes(_ nodes: ContractDeployment) async throws {
            for node in 0..<2 {
                let client = try await nodes.connect(1 - node)
                func pushes() -> Int { client.socket.objects.count { ($0["push"] as? [String: Any])?["pub"] != nil } }
                try await client.ask("subscribe", #""channel":"best:a""#)
                try await nodes.publish(node, "best:a")
                _ = try await eventually(within: 20) { pushes() > 0 }
                let response = try await nodes.call(node, "disconnect", #""user":"ann""#)
                #expect(try await eventually(within: 20) { client.socket.isEnded })
                #expect(pushes() == 1 && !response.contains("unreached"), "\(response)")
            }
        }

        @Test(
            "calls stay within their deployment when another one uses a different database of the same Redis",
            .enabled(if: RedisProcess.isInstalled, "needs redis-server")
        )
        func sharedRedis() async throws {
            try await ContractDeployment.run(ContractDeployment.Kind.redis.options) { production in
                let port = try #require(production.cluster.redis).port
                var options = ContractDeployment.Kind.redis.options
                options.redisPort = port
                options.environment = ["REDIS_URL": "redis://127.0.0.1:\(port)/1"]
                try await ContractDeployment.run(options) { staging in
                    let (customer, tester) = (try await production.connect(1), try await staging.connect(1))
                    let response = try await staging.call(0, "disconnect", #""user":"ann""#)
                    #expect(!response.contains("unreached"))
                    #expect(try await eventually(within: 20) { tester.socket.isEnded })
                    #expect(try await staging.succeeds("revoke", "ann"))
                    try await customer.ask("subscribe", #""channel":"news""#)
                    let isWarned = try await eventually(within: 20) {
                        try await staging.cluster.status(0).warnings.contains { $0.contains("redis.channel_prefix") }
                    }
                    #expect(isWarned)
                }
            }
        }
    }
}
