import Foundation
import Primitives
import RESP
import RedisAdapter
import RedisBackplane
import Rooms
import TestKit
import Testing

@testable import Hubs

/// The adapter against real servers: the same tests against redis-server and against Vencejo's own RESP server. One at
/// a time, because each starts processes.
@Suite(.serialized, .ownThread) struct ServerTests {
    @Test(
        "the pool, publisher, subscriber and readers use separate, named connections",
        arguments: Server.here
    )
    func connections(_ kind: Server) async throws {
        try await kind.run { server in
            try await AdapterScene.run(port: server.port) {
                $0.backplane.readers = 2
                $0.backplane.waitReplicas = 1
                $0.poolMinimum = 1
            } _: { scene in
                try await scene.awaitUp()
                try await scene.notify(register("r"), register("s"))
                // The pool grows and shrinks with the load. The number of dedicated connections is fixed.
                #expect(try await eventually { try await scene.status.connections["pool"] ?? 0 >= 1 })
                var kinds = try await scene.status.connections
                kinds["pool"] = nil
                #expect(kinds == ["publisher": 1, "subscriber": 1, "reader": 2, "writer": 1])
                let list = try server.command(["CLIENT", "LIST"])
                #expect(list.contains("name=vencejo:n1:pool "))
                for (kind, count) in kinds {
                    #expect(list.components(separatedBy: "name=vencejo:n1:\(kind) ").count - 1 == count, "\(list)")
                }
                for line in list.split(separator: "\n") where line.contains("cmd=xread") {
                    #expect(line.contains(":reader "), "only a reader reads and blocks")
                }
            }
        }
    }

    @Test("a database other than 0 is selected", arguments: Server.here)
    func database(_ kind: Server) async throws {
        try await kind.run { server in
            try await AdapterScene.run(port: server.port) {
                $0.database = 5
            } _: { scene in
                try await scene.awaitUp()
                _ = await scene.request([RESPCommand("SET", "k", "v")])
                #expect(try server.command(["INFO", "keyspace"]).contains("db5:"))
            }
        }
    }

    @Test(
        "a password works; a wrong one is reported without being revealed",
        arguments: Server.here
    )
    func password(_ kind: Server) async throws {
        try await kind.run(password: "open-sesame") { server in
            try await AdapterScene.run(port: server.port) {
                $0.password = "open-sesame"
            } _: { scene in
                try await scene.awaitUp()
                try await scene.notify(register("r"), publish("r", 1))
                #expect(try await eventually { scene.outcomes == ["1 at 1"] && scene.payloads == ["1"] })
            }
            try await AdapterScene.run(port: server.port) {
                $0.password = "wrong-password"
                $0.retryAttempts = 0
            } _: { scene in
                #expect(try await eventually { try await scene.status.isFallback })
                let reason = try await scene.status.reason
                #expect(reason.contains("WRONGPASS") && !reason.contains("wrong-password"), "\(reason)")
            }
        }
    }

    // Only run against redis-server, because the test's Vencejo nodes have just the `default` user.
    @Test("an ACL user can log in", .enabled(if: RedisProcess.isInstalled, "needs redis-server"))
    func user() async throws {
        try await Server.redis.run { server in
            try server.command(["ACL", "SETUSER", "vencejo", "on", ">hunter2", "~chat_system:*", "&*", "+@all"])
            try server.command(["ACL", "SETUSER", "default", "off"])
            try await AdapterScene.run(port: server.port) {
                $0.user = "vencejo"
                $0.password = "hunter2"
            } _: { scene in
                try await scene.awaitUp()
                try await scene.notify(register("r"), publish("r", 1))
                #expect(try await eventually { scene.outcomes == ["1 at 1"] && scene.payloads == ["1"] })
            }
        }
    }

    @Test("another prefix is really used, and the probe comes back", arguments: Server.here)
    func prefix(_ kind: Server) async throws {
        try await kind.run { server in
            try await AdapterScene.run(port: server.port) {
                $0.backplane.prefix = "other"
                $0.backplane.usesPattern = false
            } _: { scene in
                try await scene.awaitUp()
                try await scene.notify(register("best:a"), register("ws_broadcast"), register("r"), publish("r", 7))
                #expect(try await eventually { scene.outcomes.count == 1 })
                let channels = try server.command(["PUBSUB", "CHANNELS"])
                #expect(channels.contains("other:best:a"))
                #expect(!channels.contains("chat_system"))
                let keys = try server.command(["KEYS", "*"])
                #expect(keys.contains("other:stream:r"))
                #expect(!keys.contains("chat_system"))
                #expect(try await eventually { try await scene.status.probeLatency != nil })
                try server.command(["PUBLISH", "other:best:a", "[1]"])
                #expect(try await eventually { scene.payloads.contains("[1]") })
            }
        }
    }

    @Test(
        "delivery is local after a crash, and fully recovers after the restart",
        .timeLimit(.minutes(5)),
        arguments: Server.here
    )
    func crash(_ kind: Server) async throws {
        try await kind.run { server in
            try await AdapterScene.run(port: server.port) {
                $0.retryAttempts = 1
            } _: { scene in
                try await scene.awaitUp()
                try await scene.notify(register("best:a"), register("r"), publish("r", 1))
                #expect(try await eventually { scene.outcomes == ["1 at 1"] })
                server.kill()
                #expect(try await eventually { try await scene.status.isFallback })
                try await scene.notify(announce("best:a", "2"), publish("r", 3))
                #expect(
                    try await eventually {
                        scene.payloads == ["1", "2"] && scene.outcomes.last == "3 \(RequestError.redisUnavailable)"
                    }
                )
                try server.start()
                try await scene.awaitUp()
                #expect(try await !scene.status.isFallback)
                try await scene.notify(announce("best:a", "4"))
                #expect(try await eventually { scene.payloads.last == "4" })
                switch kind {
                case .redis:
                    // The server has no persistence, so the room has a new history, and its subscribers are notified.
                    #expect(try await eventually { scene.isReset })
                case .vencejo:
                    // A Vencejo node is durable, so the room continues where it left off.
                    try await scene.notify(publish("r", 5))
                    #expect(try await eventually { scene.outcomes.last == "5 at 2" && scene.payloads.last == "5" })
                    #expect(!scene.isReset)
                }
                try server.command(["PUBLISH", "chat_system:best:a", "6"])
                #expect(try await eventually { scene.payloads.last == "6" })
            }
        }
    }

    @Test(
        "a foreign XADD to a room's stream only causes a new epoch",
        .timeLimit(.minutes(5)),
        arguments: Server.here
    )
    func foreignEntry(_ kind: Server) async throws {
        try await kind.run { server in
            try await AdapterScene.run(port: server.port) { _ in
            } _: { scene in
                try await scene.awaitUp()
                try await scene.notify(register("r"), publish("r", 1))
                #expect(try await eventually { scene.payloads == ["1"] })
                try server.command(["XADD", "chat_system:stream:r", "*", "data", "9"])
                #expect(try await eventually { scene.isReset })
                try await scene.notify(
                    .unregister(hub: 1, partition, RoomName("r"), count: 1),
                    register("r"),
                    publish("r", 2)
                )
                #expect(try await eventually { scene.payloads == ["1", "2"] && scene.outcomes.last == "2 at 1" })
            }
        }
    }

    @Test(
        """
        a room joins the XREAD in flight, an idempotency key counts once, and history and cursors \
        are read back
        """,
        .timeLimit(.minutes(5)),
        arguments: Server.here
    )
    func streams(_ kind: Server) async throws {
        try await kind.run { server in
            try await AdapterScene.run(port: server.port) {
                // Longer than any timeout in the test, so only a wake-up can restart the read.
                $0.backplane.readBlock = .seconds(600)
            } _: { scene in
                try await scene.awaitUp()
                try await scene.notify(register("r"), publish("r", 1, key: "id"))
                #expect(try await eventually { scene.outcomes == ["1 at 1"] && scene.payloads == ["1"] })
                try await scene.notify(register("s"), publish("s", 2))
                #expect(try await eventually { scene.outcomes.last == "2 at 1" && scene.payloads == ["1", "2"] })

                try await scene.notify(publish("r", 3, key: "id"))
                #expect(try await eventually { scene.outcomes.last?.hasPrefix("3 duplicate") == true })
                // As if the node that reserved the key had died before storing the message's position.
                try server.command(["SET", "chat_system:message:1:r:id", "-"])
                try await scene.notify(publish("r", 4, key: "id"), publish("r", 5))
                #expect(try await eventually { scene.outcomes.last == "5 at 2" }, "\(scene.outcomes)")
                #expect(scene.outcomes.dropLast().last?.hasPrefix("4 duplicate") == true, "\(scene.outcomes)")
                #expect(try await eventually { scene.payloads == ["1", "2", "5"] })

                let epoch = try #require(
                    scene.hubMessages.lazy.compactMap { message -> UInt64? in
                        guard case .publications(RoomName("r"), let epoch, _) = message else { return nil }
                        return epoch
                    }.first
                )
                let place = Position(epoch: epoch, offset: 1)
                let update = CursorUpdate(room: RoomName("r"), consumer: Array("worker".utf8), position: place)
                try await scene.notify(.acknowledge(partition, update))
                var token: UInt64 = 0
                var reply: FetchReply?
                // Cursors are written once a second.
                let isKept = try await eventually {
                    token += 1
                    let fetch = RoomRequest.Fetch(
                        token: token,
                        partition: partition,
                        room: RoomName("r"),
                        linearizable: true,
                        epoch: 0,
                        from: 1,
                        limit: 10,
                        consumer: Array("worker".utf8)
                    )
                    try await scene.notify(.fetch(hub: 1, fetch))
                    reply = try await scene.fetched(token)
                    return reply?.cursor == 1
                }
                #expect(isKept, "\(String(describing: reply))")
                #expect(reply?.publications.map(\.offset) == [1, 2])
                #expect(reply?.head.epoch == epoch)
            }
        }
    }

    @Test(
        "WAIT: a publish is acknowledged with enough replicas, and its outcome is unknown with fewer",
        .timeLimit(.minutes(5)),
        arguments: Server.here
    )
    func wait(_ kind: Server) async throws {
        // Either a redis-server and its replica, or three nodes with a quorum of two.
        try await kind.runReplicated { nodes in
            try await AdapterScene.run(port: nodes[0].port) {
                $0.backplane.waitReplicas = nodes.count - 1
                $0.backplane.waitTimeout = .seconds(4)
            } _: { scene in
                try await scene.awaitUp()
                try await scene.notify(register("r"), publish("r", 1))
                #expect(try await eventually { scene.outcomes == ["1 at 1"] }, "\(scene.outcomes)")
                nodes[nodes.count - 1].kill()
                if kind == .redis {
                    let isGone = try await eventually {
                        try nodes[0].command(["INFO", "replication"]).contains("connected_slaves:0")
                    }
                    #expect(isGone)
                }
                try await scene.notify(publish("r", 2))
                #expect(try await eventually { scene.outcomes.last == "2 timeout" }, "\(scene.outcomes)")
                #expect(try await eventually { scene.payloads == ["1", "2"] }, "it is stored anyway")
                guard kind == .redis else { return }
                let isReported = try await eventually { await scene.problems().contains("messages are refused") }
                #expect(isReported)
            }
        }
    }

    @Test(
        "three real Sentinels report the master, and traffic fails over after a crash",
        .timeLimit(.minutes(5)),
        arguments: Effort.of(Array(Server.here.prefix(1)), thorough: Server.here)
    )
    func sentinels(_ kind: Server) async throws {
        try await kind.runReplicated { nodes in
            try await kind.runSentinels(of: nodes) { sentinels in
                try await AdapterScene.run(port: 1) { settings in
                    settings.sentinels = sentinels.map { .init(host: "127.0.0.1", port: $0.sentinelPort) }
                    settings.socketTimeout = .seconds(2)
                } _: { scene in
                    try await scene.awaitUp()
                    let named = try await scene.status.server
                    let master = try #require(nodes.first { named == "127.0.0.1:\($0.port)" }, "\(named)")
                    let others = nodes.filter { $0 !== master }
                    if kind == .redis { #expect(master === nodes[0]) }
                    try await scene.notify(register("r"), register("best:a"), publish("r", 1))
                    #expect(try await eventually { scene.outcomes == ["1 at 1"] && scene.payloads == ["1"] })
                    // What is acknowledged has reached the replica before the crash.
                    let isThere = try await eventually {
                        try others[0].command(["XLEN", "chat_system:stream:r"]).contains(":1")
                    }
                    #expect(isThere)
                    let clock = ContinuousClock()
                    let began = clock.now
                    master.kill()
                    let isSwitched = try await eventually(within: 90) {
                        let status = try await scene.status
                        return status.isUp && others.contains { status.server == "127.0.0.1:\($0.port)" }
                    }
                    let lasted = clock.now - began
                    print("\(kind.rawValue), crash of the master to traffic at its successor: \(lasted)")
                    let server = try await scene.status.server
                    #expect(isSwitched, "\(server)")
                    if kind == .redis {
                        // The crash may have lost messages, so the epoch is new. The offsets continue.
                        #expect(try await eventually { scene.isReset })
                        try await scene.notify(.unregister(hub: 1, partition, RoomName("r"), count: 1), register("r"))
                    }
                    try await scene.notify(announce("best:a", "2"), publish("r", 3))
                    #expect(try await eventually { scene.outcomes.last == "3 at 2" }, "\(scene.outcomes)")
                    #expect(try await eventually { Set(scene.payloads) == ["1", "2", "3"] }, "\(scene.payloads)")
                    #expect(scene.isReset == (kind == .redis))
                }
            }
        }
    }
}
