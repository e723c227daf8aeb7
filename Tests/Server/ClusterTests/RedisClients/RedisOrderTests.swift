import RESP
import TestKit
import Testing

extension RealProcesses {
    @Suite struct RedisOrderTests {
        private func withNode(_ body: (ProcessCluster, Int) async throws -> Void) async throws {
            var options = redisClients(sections: "[[namespace]]\nprefix = \"small:\"\nmax_message_size = 10\n")
            options.nodes = 1
            options.mode = "standalone"
            options.clusterKeys = "threads = 4"
            try await ProcessCluster.run(options) { cluster in
                try await cluster.startAndAwaitReady()
                try await body(cluster, cluster.nodes[0].resp)
            }
        }

        @Test("a job stays in its list if the blocked worker was closed just before", .timeLimit(.minutes(3)))
        func closedWorker() async throws {
            try await withNode { _, port in
                let client = try await RedisSocket.connect(port)
                for round in 0..<8 {
                    try await client.call("ACL", "SETUSER", "worker", "on", ">secret", "~*", "+@all")
                    let worker = try await RedisSocket.connect(port)
                    #expect(try await worker.call("AUTH", "worker", "secret") == .simple("OK"))
                    worker.send([["BLPOP", "jobs", "0"]])
                    let isBlocked = try await eventually(within: 20) {
                        try await client.call("CLIENT", "LIST").text?.contains("flags=b") == true
                    }
                    let close = round < 4 ? ["CLIENT", "KILL", "USER", "worker"] : ["ACL", "DELUSER", "worker"]
                    let replies = try await client.pipeline([close, ["RPUSH", "jobs", "job"], ["DEL", "jobs"]])
                    #expect(isBlocked && replies == [.integer(1), .integer(1), .integer(1)])
                }
            }
        }

        @Test("a job stays in its list if the blocked worker lost its keys just before", .timeLimit(.minutes(3)))
        func deniedWorker() async throws {
            try await withNode { _, port in
                let client = try await RedisSocket.connect(port)
                for _ in 0..<4 {
                    try await client.call("ACL", "SETUSER", "worker", "on", ">secret", "~*", "+@all")
                    let worker = try await RedisSocket.connect(port)
                    #expect(try await worker.call("AUTH", "worker", "secret") == .simple("OK"))
                    worker.send([["BLPOP", "jobs", "0"]])
                    let isBlocked = try await eventually(within: 20) {
                        try await client.call("CLIENT", "LIST").text?.contains("flags=b") == true
                    }
                    let deny = ["ACL", "SETUSER", "worker", "resetkeys"]
                    let replies = try await client.pipeline([deny, ["RPUSH", "jobs", "job"], ["DEL", "jobs"]])
                    #expect(isBlocked && replies == [.simple("OK"), .integer(1), .integer(1)])
                    worker.close()
                }
            }
        }

        @Test("a transaction's PUBLISH counts its subscribers, and a watched key cancels it", .timeLimit(.minutes(3)))
        func transactionMessage() async throws {
            try await withNode { cluster, port in
                let client = try await RedisSocket.connect(port)
                let browser = try PlainSocket.connect(cluster.nodes[0].gateway, "/ws?room=news")
                #expect(
                    try await eventually(within: 20) { try await client.call("PUBLISH", "news", "x") == .integer(1) }
                )
                let transaction = [["MULTI"], ["PUBLISH", "news", "counted"], ["INCR", "n"], ["EXEC"]]
                #expect(try await client.pipeline(transaction).last?.elements == [.integer(1), .integer(1)])
                _ = try await browser.await { $0.values.contains { $0 as? String == "counted" } }
                let cancelled = try await client.pipeline([["WATCH", "n"], ["INCR", "n"]] + transaction)
                #expect(cancelled.last?.elements == nil)
            }
        }

        @Test("a TTL starts only after the slow script ahead of it in the pipeline", .timeLimit(.minutes(3)))
        func pipelinedLock() async throws {
            try await withNode { _, port in
                let client = try await RedisSocket.connect(port)
                let script = "redis.call('set', 'first', 1, 'ex', 100) for i = 1, 5e6 do end"
                let replies = try await client.pipeline([
                    ["EVAL", script, "0"], ["SET", "second", "1", "EX", "100"], ["PEXPIRETIME", "first"],
                    ["PEXPIRETIME", "second"],
                ])
                #expect(replies[0].errorText == nil && replies[2] != replies[3])
            }
        }

        @Test(
            "PUBLISH accepts 4 MiB, and browsers are notified of messages too large for them",
            .timeLimit(.minutes(3))
        )
        func largeMessages() async throws {
            try await withNode { cluster, port in
                let client = try await RedisSocket.connect(port)
                func publish(_ room: String, _ bytes: Int) async throws -> RESPValue {
                    try await client.call("PUBLISH", room, String(repeating: "x", count: bytes))
                }
                let browser = try PlainSocket.connect(cluster.nodes[0].gateway, "/ws?room=news")
                #expect(try await eventually(within: 20) { try await publish("news", 1) == .integer(1) })
                for bytes in [4 << 20, 100_000] { #expect(try await publish("news", bytes) == .integer(1)) }
                _ = try await browser.await { $0["type"] as? String == "gap" && $0["room"] as? String == "news" }
                _ = try await browser.await { $0.values.contains { ($0 as? String)?.utf8.count == 100_000 } }
                #expect(try await publish("news", 4 << 20 + 1).errorText?.contains("4194304 bytes") == true)
                #expect(try await publish("small:a", 11).errorText?.contains("10 bytes") == true)
            }
        }
    }
}
