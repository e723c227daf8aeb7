import Foundation
import Locks
import Primitives
import RESP
import RedisAdapter
import RedisBackplane
import TestKit
import Testing

/// A real redis-server that is reachable but refuses some operations.
@Suite(.ownThread, .enabled(if: RedisProcess.isInstalled, "needs redis-server"), .timeLimit(.minutes(5)))
struct TroubleTests {
    @Test("idle connections of every kind outlive the server's timeout")
    func idle() async throws {
        try await Server.redis.run { server in
            try server.command(["CONFIG", "SET", "timeout", "1"])
            try await AdapterScene.run(port: server.port) {
                $0.backplane.waitReplicas = 1
                $0.backplane.probeInterval = .seconds(600)
                $0.poolMinimum = 2
                // The pool closes none of the connections that the start has opened.
                $0.poolSize = .max
            } _: { node in
                try await node.awaitUp()
                #expect(try await eventually { try await node.status.connections["pool"] ?? 0 >= 2 })
                func clients() throws -> Set<String> {
                    let lines = try server.command(["CLIENT", "LIST"]).split(whereSeparator: \.isNewline)
                    return Set(
                        lines.filter { $0.contains("vencejo:") }.map { line in
                            let fields = line.split(separator: " ")
                            return fields.filter { $0.hasPrefix("id=") || $0.hasPrefix("name=") }.joined(separator: " ")
                        }
                    )
                }
                #expect(try await eventually { try clients().count >= 6 })
                let before = try clients()
                try await Task.sleep(for: .seconds(5))
                let lost = try before.subtracting(clients())
                #expect(lost.isEmpty, "\(lost)")
                #expect(try await node.status.attempts == 1)
            }
        }
    }

    @Test("a server that cannot save refuses guaranteed messages but delivers best-effort ones")
    func cannotSave() async throws {
        try await Server.redis.run { server in
            try server.command(["CONFIG", "SET", "save", "900 1"])
            try FileManager.default.removeItem(atPath: server.directory)
            try server.command(["BGSAVE"])
            #expect(try await eventually { try server.command(["PING"]).contains("MISCONF") })
            try await AdapterScene.run(port: server.port) { _ in
            } _: { node in
                try await node.awaitUp()
                try await node.notify(register("best:a"), announce("best:a", "1"), publish("r", 2))
                #expect(try await eventually { node.payloads == ["1"] })
                let isTold = try await eventually {
                    node.events.contains {
                        if case .refused(let reason) = $0 { reason.contains("MISCONF") } else { false }
                    }
                }
                #expect(isTold, "\(node.events)")
                // Longer than a PING may take.
                try await Task.sleep(for: .seconds(2))
                #expect(try await node.status.attempts == 1)
                #expect(node.outcomes.map { $0.hasPrefix("2 refusedByRedis(\"MISCONF") } == [true])
            }
        }
    }

    @Test("the reason is reported when the server accepts no more clients")
    func full() async throws {
        try await Server.redis.run { server in
            // A holder that connected afterwards could be refused, while the server still counts the earlier client.
            let holder = try RESPClient(server.port)
            let reply = holder("CONFIG SET maxclients 1")
            try #require(reply == "OK")
            defer { withExtendedLifetime(holder) {} }
            try await AdapterScene.run(port: server.port) {
                $0.retryAttempts = 0
            } _: { node in
                #expect(try await eventually { try await node.status.isFallback })
                let reason = try await node.status.reason
                #expect(reason.contains("max number of clients"), "\(reason)")
            }
        }
    }

    @Test("messages published while a script blocks the server arrive afterwards, once")
    func busy() async throws {
        try await Server.redis.run { server in
            try server.command(["CONFIG", "SET", "busy-reply-threshold", "50"])
            try await AdapterScene.run(port: server.port) {
                $0.socketTimeout = .seconds(20)
            } _: { node in
                try await node.awaitUp()
                try await node.notify(register("best:a"), register("r"), publish("r", 1))
                #expect(try await eventually { node.outcomes == ["1 at 1"] && node.payloads == ["1"] })
                let script = Thread { _ = try? server.command(["EVAL", "while true do end", "0"]) }
                script.start()
                #expect(try await eventually { try server.command(["PING"]).contains("BUSY") })
                try await node.notify(announce("best:a", "2"), announce("best:a", "3"), publish("r", 4))
                try await Task.sleep(for: .seconds(1))
                #expect(node.payloads == ["1"])
                try server.command(["SCRIPT", "KILL"])
                #expect(try await eventually { Set(node.payloads) == ["1", "2", "3", "4"] }, "\(node.payloads)")
                #expect(try await eventually { node.outcomes.last == "4 at 2" }, "\(node.outcomes)")
                #expect(node.payloads.count == 4)
                #expect(node.payloads.filter { "23".contains($0) } == ["2", "3"])
                #expect(try await node.status.attempts == 1)
            }
        }
    }

    @Test("the ACL rules of the documentation are enough, with and without the pattern", arguments: [true, false])
    func restricted(_ hasPattern: Bool) async throws {
        try await Server.redis.run { server in
            let rules = [
                "~chat_system:*", "&chat_system*", "+@pubsub", "+@stream", "+@connection", "+@transaction", "+set",
                "+mget", "+pexpire", "+pttl", "+wait", "+role", "+info", "+config|get",
            ]
            let user = ["ACL", "SETUSER", "node", "on", ">pw"] + rules + (hasPattern ? ["&chat_system:*"] : [])
            #expect(try server.command(user).contains("OK"))
            try await AdapterScene.run(port: server.port) {
                $0.user = "node"
                $0.password = "pw"
            } _: { node in
                try await node.awaitUp()
                try await node.notify(register("best:a"), register("r"))
                // A message that overtook the subscription would be lost, because Pub/Sub keeps none.
                let isSubscribed = try await eventually {
                    hasPattern
                        ? try server.command(["PUBSUB", "NUMPAT"]) == ":1"
                        : try server.command(["PUBSUB", "CHANNELS"]).contains("best:a")
                }
                #expect(isSubscribed)
                try await node.notify(announce("best:a", "1"), publish("r", 2, key: "k"))
                #expect(try await eventually { Set(node.payloads) == ["1", "2"] }, "\(node.payloads) \(node.events)")
                let patterns = try server.command(["PUBSUB", "NUMPAT"])
                #expect(patterns == (hasPattern ? ":1" : ":0"))
                let refusals = node.events.filter { if case .refused = $0 { true } else { false } }
                #expect(refusals.count == (hasPattern ? 0 : 1), "\(refusals)")
            }
        }
    }

    @Test("a user who may not use the channels is told which rule is missing")
    func forbidden() async throws {
        try await Server.redis.run { server in
            try server.command(["ACL", "SETUSER", "node", "on", ">pw", "~*", "&other*", "+@all"])
            try await AdapterScene.run(port: server.port) {
                $0.user = "node"
                $0.password = "pw"
                $0.retryAttempts = 0
            } _: { node in
                #expect(try await eventually { try await node.status.isFallback })
                let reason = try await node.status.reason
                #expect(reason.contains("NOPERM") && reason.contains("&chat_system*"), "\(reason)")
            }
        }
    }

    @Test("a Sentinel that falls silent is replaced by another one, which is asked for the master")
    func silentSentinel() async throws {
        let first = try RedisProcess(port: freePort())
        let second = try RedisProcess(port: freePort())
        try await Server.run([first, second]) {
            let isSilent = Lock(false)
            let master = Lock(first.port)
            func sentinel(_ isMute: @escaping @Sendable () -> Bool) async throws -> FakeRedis {
                try await FakeRedis { command in
                    if isMute() { return nil }
                    return switch command.first {
                    case "SENTINEL": "*2\r\n$9\r\n127.0.0.1\r\n+\(master.withLock { $0 })\r\n"
                    case "SUBSCRIBE": ">3\r\n+subscribe\r\n$14\r\n+switch-master\r\n:1\r\n"
                    default: FakeRedis.handshake(command)
                    }
                }
            }
            let sentinels = [try await sentinel { isSilent.withLock { $0 } }, try await sentinel { false }]
            try await AdapterScene.run(port: 1) { settings in
                settings.sentinels = sentinels.map { .init(host: "127.0.0.1", port: $0.port) }
                settings.socketTimeout = .seconds(1)
                settings.connectTimeout = .seconds(1)
            } _: { node in
                try await node.awaitUp()
                #expect(try await eventually { sentinels[0].count("SUBSCRIBE") == 1 })
                // Its machine is gone: no FIN, no replies, and therefore no +switch-master.
                isSilent.withLock { $0 = true }
                master.withLock { $0 = second.port }
                let isMoved = try await eventually { try await node.status.server == "127.0.0.1:\(second.port)" }
                #expect(isMoved, "\(node.events)")
                try await node.awaitUp()
            }
            for sentinel in sentinels { await sentinel.stop() }
        }
    }

    @Test("independent servers share the keys, and the status sums them up")
    func sharded() async throws {
        let servers = [try Server.redis.make(), try Server.redis.make()]
        let second = RedisAddress(host: "127.0.0.1", port: servers[1].port)
        try await Server.run(servers) {
            try await AdapterScene.run(port: servers[0].port) {
                $0.otherServers = [second]
                $0.backplane.topology = .sharded
                $0.retryAttempts = 0
            } _: { node in
                try await node.awaitUp()
                _ = try await node.request((0..<64).map { RESPCommand("SET", RESPArgument("key\($0)"), "1") }).get()
                #expect(try servers.allSatisfy { try $0.command(["KEYS", "key*"]).contains("key") })
                var status = try await node.status
                #expect(status.connections["publisher"] == 2)
                #expect(status.attempts == 2)
                #expect(status.masters.count == 2)
                servers[1].kill()
                #expect(try await eventually { node.events.contains { "\($0)".hasPrefix("fallback(\"\(second): ") } })
                status = try await node.status
                #expect(!status.isUp)
                #expect(status.isFallback)
                #expect(status.breaker != .closed)
                #expect(status.breakerOpenings > 0)
                #expect(status.reason.hasPrefix("\(second): "))
                #expect(node.events.count { "\($0)".hasPrefix("up") } == 1)
            }
        }
    }
}
