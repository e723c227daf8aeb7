import Admin
import AdminClient
import Foundation
import Primitives
import RESP
import TestKit
import Testing

@testable import vencejo

extension RealProcesses {
    @Suite struct NodeLimitTests {
        private func run(_ sections: String, shards: Int? = 16, _ body: (ProcessCluster) async throws -> Void)
            async throws
        {
            var options = ProcessCluster.Options(nodes: 1, mode: "standalone", sections: sections)
            let threads = shards?.description ?? "'auto'"
            options.clusterKeys = "threads = \(threads)\nbusy_polling = false"
            options.hasRedisClients = true
            try await ProcessCluster.run(options) { cluster in
                try await cluster.startAndAwaitReady()
                try await body(cluster)
            }
        }

        @Test("a node with many shards accepts exactly max_connections clients, and is ready until it has them")
        func connections() async throws {
            try await run("[limits]\nmax_connections = 24") { cluster in
                var clients: [PlainSocket] = []
                for _ in 0..<24 {
                    #expect(await cluster.admin(0).unreadiness() == nil)
                    clients.append(try PlainSocket.connect(cluster.nodes[0].gateway, "/ws"))
                }
                #expect(clients.allSatisfy { $0.status == 101 })
                #expect(try PlainSocket.connect(cluster.nodes[0].gateway, "/ws").status == 503)
                #expect(await cluster.admin(0).unreadiness() != nil)
                clients[0].close()
                try await cluster.awaitReady()
                #expect(try PlainSocket.connect(cluster.nodes[0].gateway, "/ws").status == 101)
            }
        }

        @Test("the upgrade rate limit is not multiplied by the shard count")
        func upgrades() async throws {
            try await run("[limits]\nupgrades_per_second = 2") { cluster in
                let start = ContinuousClock.now
                let statuses = try (0..<40).map { _ in try PlainSocket.connect(cluster.nodes[0].gateway, "/ws").status }
                let seconds = Int((ContinuousClock.now - start).components.seconds) + 1
                #expect(statuses.prefix(2) == [101, 101])
                #expect(statuses.count { $0 == 101 } <= 2 + 2 * seconds)
            }
        }

        @Test("one shard may use all subscriptions, patterns and tracked keys of the node, and then no other can")
        func redisClients() async throws {
            try await run("[limits]\nsubscriptions = 20\n[resp]\nmax_patterns_per_node = 20") { cluster in
                func connect() async throws -> RedisSocket { try await RedisSocket.connect(cluster.nodes[0].resp) }
                for command in ["SUBSCRIBE", "PSUBSCRIBE"] {
                    let first = try await connect()
                    let replies = try await first.pipeline((0..<20).map { [command, "best:\($0)"] })
                    #expect(replies.allSatisfy { $0.elements != nil })
                    for _ in 0..<4 { #expect(try await connect().call(command, "best:more").elements == nil) }
                    first.close()
                    let next = try await connect()
                    #expect(
                        try await eventually(within: 30) { try await next.call(command, "best:more").elements != nil }
                    )
                }
                let reader = try await connect()
                _ = try await reader.call("CONFIG", "SET", "tracking-table-max-keys", "32")
                for client in [reader, try await connect(), try await connect()] {
                    _ = try await client.pipeline([["CLIENT", "TRACKING", "ON"]] + (0..<40).map { ["GET", "\($0)"] })
                    let isAtLimit = try await eventually(within: 30) {
                        let info = String(decoding: try await reader.call("INFO", "stats").bytes ?? [], as: UTF8.self)
                        return info.contains("tracking_total_keys:32\r\n")
                    }
                    #expect(isAtLimit)
                }
            }
        }

        @Test("with automatic threads, a client may have max_patterns patterns, and a pool those of several shards")
        func patterns() async throws {
            try await run("[resp]\nmax_patterns = 3", shards: nil) { cluster in
                var clients: [RedisSocket] = []
                var accepted: [Int] = []
                for number in 0..<32 {
                    let client = try await RedisSocket.connect(cluster.nodes[0].resp)
                    clients.append(client)
                    let replies = try await client.pipeline((0..<4).map { ["PSUBSCRIBE", "best:\(number):\($0)"] })
                    accepted.append(replies.count { $0.elements != nil })
                }
                #expect(accepted.max() == 3)
                let metrics = try await cluster.admin(0).get("/metrics").text
                let shards = metrics.components(separatedBy: "event_loop_busy_seconds_total{").count - 1
                #expect((3 * min(2, shards)...3 * shards).contains(accepted.reduce(0, +)))
                for client in clients { client.close() }
            }
        }

        @Test("clients that never read hold no more memory than their number times write_limit")
        func slowClients() async throws {
            let (count, limit) = (100, 64 << 10)
            let limits = "[limits]\nmax_size = '16KiB'\nwrite_limit = \(limit)\nsocket_send_buffer = '16KiB'"
            try await run(limits + "\n[heartbeat.standard]\nping_interval = '20s'", shards: 2) { cluster in
                let pid = try #require(cluster.child(0)).pid
                func memory() throws -> Int {
                    let lines = try String(contentsOfFile: "/proc/\(pid)/status", encoding: .utf8).split(
                        separator: "\n"
                    )
                    return try #require(lines.first { $0.hasPrefix("RssAnon") }.flatMap { Int($0.filter(\.isNumber)) })
                        << 10
                }
                // Each has its own room, because the subscribers of one room share the memory of its messages.
                let clients = try (0..<count).map {
                    try PlainSocket.connect(cluster.nodes[0].gateway, "/ws?room=best:\($0)", receiveBuffer: 4096)
                }
                let publisher = try await RedisSocket.connect(cluster.nodes[0].resp)
                let payload = String(repeating: "x", count: 8000)
                func publish() async throws -> Bool {
                    let replies = try await publisher.pipeline((0..<count).map { ["PUBLISH", "best:\($0)", payload] })
                    return replies.allSatisfy { $0.number == 1 }
                }
                try #require(try await eventually(within: 30, publish))
                let before = try memory()
                for _ in 0..<60 { #expect(try await publish(), "all clients are still connected") }
                let queued = try await cluster.total(of: "queue_size")
                #expect(queued > count * limit / 4 && queued <= count * limit)
                // The clients were sent 48 MB. The allocator's slack and the publisher's buffers need a margin.
                #expect(try memory() - before <= count * limit + (8 << 20))
                for client in clients { client.close() }
                #expect(try await eventually(within: 30) { try await cluster.total(of: "queue_size") == 0 })
            }
        }

        @Test("a node that may use one processor chooses one shard")
        func affinity() async throws {
            let status = try String(contentsOfFile: "/proc/self/status", encoding: .utf8).split(separator: "\n")
            let allowed = try #require(status.first { $0.hasPrefix("Cpus_allowed_list") }).split { !$0.isNumber }
            try await ProcessCluster.run(.init(nodes: 1, mode: "standalone", clusterKeys: "threads = 'auto'")) {
                cluster in
                let serve = [try Executable.vencejo(), "serve", "--config", cluster.configurationPath]
                try cluster.start(0, arguments: ["-c", String(allowed[0])] + serve, program: "taskset")
                #expect(try await eventually(within: 60) { cluster.log(0).contains { $0.contains("node is up") } })
                #expect(cluster.log(0).contains { $0.contains(" shards=1 ") })
            }
        }

        @Test("a node whose log nobody reads keeps serving, counts the dropped lines, and still stops", .thorough)
        func unreadLog() async throws {
            let options = ProcessCluster.Options(nodes: 1, mode: "standalone")
            try await ProcessCluster.run(options) { cluster in
                let fifo = cluster.directory + "/log"
                try #require(mkfifo(fifo, 0o600) == 0)
                let script = #"exec "$0" serve --config "$1" 2<>"$2""#
                let arguments = ["-c", script, try Executable.vencejo(), cluster.configurationPath, fifo]
                try cluster.start(0, arguments: arguments, program: "/bin/sh")
                try await cluster.awaitReady()
                // Each command is logged with its path.
                let path = "/undrain?" + String(repeating: "x", count: 15_000)
                for _ in 0..<80 { _ = try await cluster.admin(0).send("POST", path, json: [], timeout: .seconds(30)) }
                #expect(try await cluster.total(of: "log_lines_dropped_total") > 0)
                #expect(try PlainSocket.connect(cluster.nodes[0].gateway, "/ws").status == 101)
                #expect(await cluster.stop(0) == .code(0))
            }
        }
    }
}

extension ProcessCluster {
    /// The sum of the first node's samples of a metric.
    fileprivate func total(of metric: String) async throws -> Int {
        let text = String(decoding: try await admin(0).get("/metrics", timeout: .seconds(30)).body, as: UTF8.self)
        let lines = text.split(separator: "\n").filter { $0.hasPrefix("\(metric){") }
        try #require(!lines.isEmpty)
        return lines.compactMap { $0.split(separator: " ").last.flatMap { Int($0) } }.reduce(0, +)
    }
}
