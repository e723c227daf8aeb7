import EventLoops
import Hubs
import Locks
import Primitives
import RedisAdapter
import RedisBackplane
import Rooms
import TestKit
import Testing

/// Failovers between real servers, without Sentinels.
@Suite(.ownThread, .enabled(if: RedisProcess.isInstalled, "needs redis-server"), .timeLimit(.minutes(5)))
struct FailoverTests {
    /// Two nodes that are configured with a master and its replica.
    private func run(_ body: (_ servers: [RedisProcess], _ nodes: [AdapterScene]) async throws -> Void) async throws {
        try await Server.redis.runReplicated { servers in
            func join(_ settings: inout RedisAdapterSettings, _ name: String) {
                settings.backplane.node = name
                settings.replicas = [.init(host: "127.0.0.1", port: servers[1].port)]
                settings.socketTimeout = .seconds(3)
            }
            try await AdapterScene.run(port: servers[0].port) {
                join(&$0, "n1")
            } _: { first in
                try await AdapterScene.run(port: servers[0].port) {
                    join(&$0, "n2")
                } _: { second in
                    for node in [first, second] {
                        try await node.awaitUp()
                        try await node.join("r", "best:a")
                    }
                    try await body(servers, [first, second])
                }
            }
        }
    }

    private func awaitServer(_ server: RedisProcess, _ nodes: [AdapterScene]) async throws {
        for node in nodes {
            let isThere = try await eventually {
                let status = try await node.status
                return status.isUp && status.server == "127.0.0.1:\(server.port)"
            }
            #expect(isThere, "\(node.events)")
        }
    }

    private func positions(_ node: AdapterScene) -> [(at: Position, payload: String)] {
        node.hubMessages.flatMap { message -> [(at: Position, payload: String)] in
            guard case .publications(RoomName("r"), let epoch, let publications) = message else { return [] }
            return publications.map {
                let payload = (try? MessageBody(decoding: $0.body))?.payload ?? []
                return (Position(epoch: epoch, offset: $0.offset), String(decoding: payload, as: UTF8.self))
            }
        }
    }

    @Test("a lossy failover starts a new epoch on all nodes, and no position is reused")
    func lostTail() async throws {
        try await run { servers, nodes in
            try await nodes[0].notify(publish("r", 1), publish("r", 2))
            for node in nodes { #expect(try await eventually { node.payloads == ["1", "2"] }) }
            let isThere = try await eventually {
                try servers[1].command(["XLEN", "chat_system:stream:r"]).contains(":2")
            }
            #expect(isThere)
            // The new master never receives the following messages.
            try servers[1].command(["REPLICAOF", "NO", "ONE"])
            try await nodes[1].notify(publish("r", 3), publish("r", 4))
            for node in nodes { #expect(try await eventually { node.payloads == ["1", "2", "3", "4"] }) }
            servers[0].kill()
            try await awaitServer(servers[1], nodes)
            // One publishes immediately, the other one later.
            try await nodes[0].notify(publish("r", 5), publish("r", 6), publish("r", 7))
            #expect(try await eventually { nodes[0].outcomes.last == "7 at 5" }, "\(nodes[0].outcomes)")
            for node in nodes {
                #expect(try await eventually { node.isReset })
                try await node.notify(.unregister(hub: 1, partition, RoomName("r"), count: 1))
                try await node.join("r")
            }
            try await nodes[1].notify(publish("r", 8))
            #expect(try await eventually { nodes[1].outcomes.last == "8 at 6" }, "\(nodes[1].outcomes)")
            var known: [[UInt64]: String] = [:]
            for node in nodes {
                #expect(try await eventually { node.payloads.last == "8" }, "\(node.payloads)")
                for (at, payload) in positions(node) {
                    let place = [at.epoch, at.offset]
                    #expect(known[place, default: payload] == payload, "\(place)")
                    known[place] = payload
                }
            }
            let epochs = nodes.map { positions($0).last?.at.epoch }
            #expect(epochs[0] == epochs[1] && epochs[0] != positions(nodes[0]).first?.at.epoch)
        }
    }

    @Test("nodes move from a demoted master to its successor, and exchange messages there")
    func demoted() async throws {
        try await run { servers, nodes in
            try servers[1].command(["REPLICAOF", "NO", "ONE"])
            try servers[0].command(["REPLICAOF", "127.0.0.1", String(servers[1].port)])
            try await awaitServer(servers[1], nodes)
            try await nodes[0].notify(announce("best:a", "1"))
            for node in nodes { #expect(try await eventually { node.payloads == ["1"] }) }
        }
    }

    @Test("without another address, a demoted master is reported and rooms are served locally")
    func demotedAlone() async throws {
        try await Server.redis.runReplicated { servers in
            try await AdapterScene.run(port: servers[0].port) {
                $0.retryAttempts = 0
            } _: { node in
                try await node.awaitUp()
                try servers[0].command(["REPLICAOF", "127.0.0.1", String(servers[1].port)])
                #expect(try await eventually { try await node.status.isFallback })
                let adapter = node.adapter
                let loop = node.shards[0].loop
                let isTold = try await eventually {
                    let health: String? = await withCheckedContinuation { continuation in
                        loop.execute { adapter.health { continuation.resume(returning: $0) } }
                    }
                    return health?.contains("is a replica of 127.0.0.1:\(servers[1].port)") == true
                }
                let reason = try await node.status.reason
                #expect(isTold, "\(reason)")
            }
        }
    }

    @Test("a planned failover (FAILOVER) loses nothing, and keeps the epoch")
    func planned() async throws {
        try await run { servers, nodes in
            try await nodes[0].notify(publish("r", 1))
            for node in nodes { #expect(try await eventually { node.payloads == ["1"] }) }
            // Not before the master counts the replica as online.
            let isBegun = try await eventually {
                try servers[0].command(["FAILOVER", "TO", "127.0.0.1", String(servers[1].port)]).contains("OK")
            }
            #expect(isBegun)
            try await awaitServer(servers[1], nodes)
            try await nodes[1].notify(publish("r", 2))
            for node in nodes {
                #expect(try await eventually { node.payloads == ["1", "2"] }, "\(node.payloads) \(node.events)")
                #expect(!node.isReset && Set(positions(node).map(\.at.epoch)).count == 1)
            }
        }
    }
}
