import Foundation
import Locks
import Primitives
import RESP
import RedisAdapter
import RedisBackplane
import Rooms
import TestKit
import Testing

/// Retention that changes between two starts, and servers that are configured to refuse some commands.
@Suite(.ownThread, .enabled(if: RedisProcess.isInstalled, "needs redis-server"), .timeLimit(.minutes(5)))
struct RedisReconfigurationTests {
    private func run(_ server: RedisProcess, retention: UInt64, _ body: (AdapterScene) async throws -> Void)
        async throws
    {
        try await AdapterScene.run(port: server.port) {
            let policy = NamespacePolicy(deliveryClass: .guaranteed, retentionMilliseconds: retention)
            $0.backplane.namespaces = NamespaceTable([policy])
        } _: { node in
            try await node.awaitUp()
            try await body(node)
        }
    }

    @Test(
        "a longer or unlimited retention extends existing streams: idle ones through SCAN, used ones without it",
        arguments: [UInt64(0), 86_400_000],
        [true, false]
    )
    func longerRetention(_ retention: UInt64, isUsed: Bool) async throws {
        try await Server.redis.run { server in
            if isUsed { try server.command(["ACL", "SETUSER", "default", "-scan"]) }
            try await run(server, retention: 600_000) { node in
                try await node.notify(publish("r", 1))
                #expect(try await eventually { node.outcomes == ["1 at 1"] })
            }
            try await run(server, retention: retention) { node in
                if isUsed { try await node.notify(publish("r", 2)) }
                let isExtended = try await eventually {
                    let replies = try await node.request([RESPCommand("PTTL", "chat_system:stream:r")]).get()
                    return replies[0].number ?? 0 > 86_400_000
                }
                #expect(isExtended)
            }
        }
    }

    @Test("without CLIENT, a newly joined room does not wait for the read in flight")
    func withoutClient() async throws {
        let server = try RedisProcess(port: freePort(), ["--rename-command", "CLIENT", ""])
        try await Server.run([server]) {
            try await AdapterScene.run(port: server.port) {
                $0.backplane.readBlock = .seconds(600)
            } _: { node in
                try await node.awaitUp()
                try await node.join("r", "s")
                try await node.notify(publish("s", 1))
                #expect(try await eventually { node.payloads == ["1"] })
            }
        }
    }

    @Test("a Sentinel that refuses SUBSCRIBE is polled, as the configured user")
    func polledSentinel() async throws {
        let (first, second) = (try Server.redis.make(), try Server.redis.make())
        try await Server.run([first, second]) {
            let master = Lock(first.port)
            let sentinel = try await FakeRedis { command in
                switch command.first {
                case "SENTINEL": "*2\r\n$9\r\n127.0.0.1\r\n+\(master.withLock { $0 })\r\n"
                case "SUBSCRIBE": "-NOPERM no permissions to run the 'subscribe' command\r\n"
                default: FakeRedis.handshake(command)
                }
            }
            try await AdapterScene.run(port: first.port) {
                $0.sentinels = [.init(host: "127.0.0.1", port: sentinel.port)]
                $0.sentinelUser = "watcher"
                $0.sentinelPassword = "pw"
            } _: { node in
                try await node.awaitUp()
                master.withLock { $0 = second.port }
                #expect(try await eventually { try await node.status.server == "127.0.0.1:\(second.port)" })
                #expect(node.events.contains { "\($0)".contains("polling the Sentinel") })
                #expect(sentinel.commands.contains { $0.starts(with: ["HELLO", "3", "AUTH", "watcher", "pw"]) })
            }
            await sentinel.stop()
        }
    }
}
