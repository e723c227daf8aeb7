import Hubs
import LocalRESP
import Primitives
import RESPServer
import TestKit
import Testing

@Suite("RESP drain", .ownThread)
struct DrainTests {
    private func begin(_ server: LocalRESPServer) async throws {
        _ = try await server.onLoop { _, edge in
            edge.retire()
            return edge.move(.max, within: .seconds(2))
        }
    }

    @Test("Idle connections and subscribers are closed, new ones are told to go elsewhere")
    func idle() async throws {
        let server = try await LocalRESPServer.start()
        let (idle, subscriber) = (try RESPClient(server), try RESPClient(server))
        #expect(idle("PING") == "PONG")
        #expect(subscriber("SUBSCRIBE news") == "[subscribe news :1]")
        try await begin(server)
        #expect(idle.reply() == "end")
        #expect(subscriber.reply() == "end")
        #expect(try RESPClient(server).reply().hasPrefix("-LOADING this node is draining"))
        let metrics = try await server.onLoop { _, edge in edge.metrics }
        #expect(metrics.moved == 2 && metrics.cut == 0 && metrics.connections == 0)
        #expect(metrics.rejectedConnections == 1 && metrics.connectionsTotal == 3)
        _ = try await server.onLoop { _, edge in edge.serve() }
        #expect(try RESPClient(server)("PING") == "PONG")
        await server.stop()
    }

    @Test("A subscriber of a node that is cut off stays, unless the setting accepts the loss")
    func stranded() async throws {
        let server = try await LocalRESPServer.start()
        let subscriber = try RESPClient(server)
        #expect(subscriber("SUBSCRIBE a") == "[subscribe a :1]")
        let session = SessionID(slot: 0, generation: 0)
        try await server.onLoop { _, edge in edge.handle([.stranded(session, acceptsLoss: false)]) }
        #expect(subscriber("SUBSCRIBE b") == "[subscribe b :2]")
        try await server.onLoop { _, edge in edge.handle([.stranded(session, acceptsLoss: true)]) }
        #expect(subscriber.reply() == "end")
        #expect(try RESPClient(server)("PING") == "PONG")
        await server.stop()
    }

    @Test("A blocked client is disconnected without an error, once the owner of the keys has ended its wait")
    func blocked() async throws {
        let server = try await LocalRESPServer.start()
        let waiting = try RESPClient(server)
        waiting.send("BLPOP list 0")
        for _ in 0..<1000 where try await server.onLoop({ _, edge in edge.metrics.blocked }) == 0 {
            try await Task.sleep(for: .milliseconds(10))
        }
        try await begin(server)

        #expect(waiting.reply() == "end")
        await server.stop()
    }

    @Test(
        "Commands in flight are answered before their connection closes",
        arguments: [("SET a 1", "OK"), ("PUBLISH a 1", ":0"), ("SUBSCRIBE a", "[subscribe a :1]")]
    )
    func inFlight(command: String, answer: String) async throws {
        let server = try await LocalRESPServer.start()
        let client = try RESPClient(server)
        try await server.onLoop { broker, _ in broker.isHolding = true }
        client.send(command)
        while try await server.onLoop({ broker, _ in broker.heldCount }) < 1 {}
        try await begin(server)
        #expect(try await server.onLoop { _, edge in edge.metrics.connections } == 1)
        try await server.onLoop { broker, _ in broker.release() }
        #expect(client.reply() == answer)
        #expect(client.reply() == "end")
        await server.stop()
    }

    @Test("A transaction that is open is finished, and so are the commands that follow it without a pause")
    func transaction() async throws {
        let server = try await LocalRESPServer.start()
        let client = try RESPClient(server)
        #expect(client("MULTI") == "OK")
        try await begin(server)
        #expect(client("SET a 1") == "QUEUED")
        client.raw("EXEC\r\nSET b 2\r\n")
        #expect(client.reply() == "[OK]")
        #expect(client.reply() == "OK")
        #expect(client.reply() == "end")
        _ = try await server.onLoop { _, edge in edge.serve() }
        let next = try RESPClient(server)
        #expect(next("GET a") == "1")
        #expect(next("GET b") == "2")
        await server.stop()
    }

    @Test("A worker with a full queue is disconnected at its next blocking command, which pops nothing")
    func busyWorker() async throws {
        let server = try await LocalRESPServer.start()
        let worker = try RESPClient(server)
        #expect(worker("RPUSH jobs a") == ":1")
        #expect(worker("MULTI") == "OK")
        try await begin(server)
        worker.raw("EXEC\r\nBLPOP jobs 0\r\n")
        #expect([worker.reply(), worker.reply()] == ["[]", "end"])
        _ = try await server.onLoop { _, edge in edge.serve() }
        #expect(try RESPClient(server)("LLEN jobs") == ":1")
        await server.stop()
    }

    @Test("A command waits while the node catches up with its cluster, and is then run")
    func deferred() async throws {
        let server = try await LocalRESPServer.start()
        let client = try RESPClient(server)
        _ = try await server.onLoop { broker, _ in broker.defersInputAfter = .zero }
        client.raw("INCR a\r\n")
        try await Task.sleep(for: .milliseconds(100))
        #expect(try await server.onLoop { _, edge in edge.metrics.commandsTotal } == 0)
        _ = try await server.onLoop { broker, _ in broker.defersInputAfter = .distantFuture }
        #expect(client.reply() == ":1")
        await server.stop()
    }

    @Test("A client that never pauses is disconnected between two commands")
    func busy() async throws {
        let server = try await LocalRESPServer.start()
        let client = try RESPClient(server)
        #expect(client("MULTI") == "OK")
        try await begin(server)
        client.raw("EXEC\r\nINCR a\r\n")
        #expect([client.reply(), client.reply()] == ["[]", ":1"])
        var count = 1
        while count < 1_000_000, client("INCR a") == ":\(count + 1)" { count += 1 }
        #expect(client.reply() == "end")
        _ = try await server.onLoop { _, edge in edge.serve() }
        #expect(try RESPClient(server)("GET a") == "\(count)")
        await server.stop()
    }

    @Test("A client that stays in a transaction is cut off at the deadline")
    func cut() async throws {
        let server = try await LocalRESPServer.start()
        let client = try RESPClient(server)
        #expect(client("MULTI") == "OK")
        try await begin(server)
        let count = try await server.onLoop { _, edge in edge.cut() }
        #expect(count == 1)
        #expect(try await server.onLoop { _, edge in edge.metrics.cut } == 1)
        #expect(client.reply() == "end")
        await server.stop()
    }
}
