import Hubs
import LocalRESP
import OwnThread
import RESPServer
import Testing

@Suite("Clients that wait", .ownThread)
struct WaitingTests {
    /// Asks until so many clients are blocked; false when that does not come about.
    private func waitForBlocked(_ count: Int, _ client: RESPClient) -> Bool {
        (0..<20_000).contains { _ in field(client("INFO clients"), "blocked_clients") == "\(count)" }
    }

    @Test("All clients that CLIENT PAUSE held back go on at its end, and who went meanwhile counts no more")
    func paused() async throws {
        let server = try await LocalRESPServer.start()
        let other = try RESPClient(server)
        let clients = try (0..<3).map { _ in try RESPClient(server) }
        let last = clients[2]("CLIENT ID").dropFirst()
        #expect(other("CLIENT PAUSE 60000 WRITE") == "OK")
        clients[0].raw("MULTI\r\nSET k0 1\r\nEXEC\r\n")
        for number in 1...2 { clients[number].send("SET k\(number) 1") }
        #expect(waitForBlocked(3, other))
        #expect(other("CLIENT KILL ID \(last)") == ":1")
        #expect(field(other("INFO clients"), "blocked_clients") == "2")
        #expect(other("CLIENT UNPAUSE") == "OK")
        for answer in ["OK", "QUEUED", "[OK]"] { #expect(clients[0].reply() == answer) }
        #expect(clients[1].reply() == "OK")
        #expect(other("MGET k0 k1 k2") == "[1 1 nil]")
        #expect(field(other("INFO clients"), "blocked_clients") == "0")
        await server.stop()
    }

    @Test("Of several clients that wait for replicas each is answered when it has as many as it wants")
    func replicas() async throws {
        let server = try await LocalRESPServer.start()
        let other = try RESPClient(server)
        let clients = try (0..<3).map { _ in try RESPClient(server) }
        for (number, client) in clients.enumerated() { client.send("WAIT \(number + 1) 0") }
        // They have asked by then, and there was none.
        while other("CLIENT LIST").split(separator: "\n").count(where: { $0.contains(" cmd=wait ") }) < 3 {}
        for (number, client) in clients.enumerated() {
            try await server.onLoop { broker, _ in broker.replicas = number + 1 }
            #expect(client.reply() == ":\(number + 1)")
        }
        await server.stop()
    }

    @Test("WAIT ends with its time though no owner answers, whose late answer is not taken for another command's")
    func silentOwner() async throws {
        let server = try await LocalRESPServer.start()
        let client = try RESPClient(server)
        try await server.onLoop { broker, _ in broker.isHolding = true }
        #expect(client("WAIT 1 20") == ":0")
        client.send("SET a 1")
        while try await server.onLoop({ _, edge in edge.metrics.batches }) < 1 {}
        try await server.onLoop { broker, _ in broker.release() }
        #expect(client.reply() == "OK")
        #expect(client("GET a") == "1")
        await server.stop()
    }

    @Test("What was popped for a client reaches it before the news that it has to wait, and is given to it once")
    func servedEarly() async throws {
        let server = try await LocalRESPServer.start()
        let (client, other) = (try RESPClient(server), try RESPClient(server))
        try await server.onLoop { broker, _ in broker.isHolding = true }
        client.send("BLPOP q 0")
        while try await server.onLoop({ _, edge in edge.metrics.blocked }) < 1 {}
        try await server.onLoop { broker, _ in
            broker.directives.append(.served(ticket: 1, reply: Array("*2\r\n$1\r\nq\r\n$1\r\nx\r\n".utf8)))
        }
        try await server.onLoop { broker, _ in broker.release() }
        #expect(client.reply() == "[q x]")
        client.send("BLPOP r 0")
        for _ in 0..<2 { #expect(other("PING") == "PONG") }
        #expect(other("RPUSH r y") == ":1")
        #expect(client.reply() == "[r y]")
        await server.stop()
    }

    @Test("A wait that was refused is over: its client counts as blocked no more, and can wait again")
    func refused() async throws {
        let server = try await LocalRESPServer.start()
        let (client, other) = (try RESPClient(server), try RESPClient(server))
        try await server.onLoop { broker, _ in broker.failure = .noQuorum }
        #expect(client("BLPOP q 0").hasPrefix("-LOADING"))
        #expect(client("MULTI") == "OK")
        #expect(client("SET a 1") == "QUEUED")
        #expect(client("EXEC").hasPrefix("-LOADING"))
        try await server.onLoop { broker, _ in broker.failure = nil }
        #expect(field(other("INFO clients"), "blocked_clients") == "0")
        #expect(other("CLIENT UNBLOCK \(client("CLIENT ID").dropFirst())") == ":0")
        client.send("BLPOP q 0")
        #expect(waitForBlocked(1, other))
        #expect(other("RPUSH q x") == ":1")
        #expect(client.reply() == "[q x]")
        await server.stop()
    }

    @Test("timeout closes who is silent between two commands, and neither a subscriber nor who waits for a key")
    func idle() async throws {
        var settings = RESPSettings()
        settings.idleTimeout = 1
        let server = try await LocalRESPServer.start(settings: settings)
        let (subscriber, waiting, idle) = (try RESPClient(server), try RESPClient(server), try RESPClient(server))
        #expect(subscriber("SUBSCRIBE c") == "[subscribe c :1]")
        waiting.send("BLPOP q 0")
        while try await server.onLoop({ _, edge in edge.metrics.blocked }) < 1 {}
        #expect(idle("PING") == "PONG")
        // The others have been silent for longer.
        #expect(idle.reply() == "end")
        let other = try RESPClient(server)
        #expect(field(other("INFO clients"), "connected_clients") == "3")
        #expect(other("RPUSH q x") == ":1")
        #expect(waiting.reply() == "[q x]")
        #expect(other("PUBLISH c x") == ":1")
        #expect(subscriber.reply() == "[message c x]")
        await server.stop()
    }
}
