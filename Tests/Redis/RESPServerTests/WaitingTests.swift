import EventLoops
import Hubs
import LocalRESP
import RESPServer
import TestKit
import Testing

@Suite("Clients that wait", .ownThread)
struct WaitingTests {
    /// Polls until `count` clients are blocked. Returns false if that never happens.
    private func waitForBlocked(_ count: Int, _ client: RESPClient) -> Bool {
        (0..<20_000).contains { _ in field(client("INFO clients"), "blocked_clients") == "\(count)" }
    }

    @Test("Paused clients resume when CLIENT PAUSE ends, and disconnected ones are no longer counted")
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

    @Test("Each concurrent WAIT returns when it has its own number of replicas")
    func replicas() async throws {
        let server = try await LocalRESPServer.start()
        let other = try RESPClient(server)
        let clients = try (0..<3).map { _ in try RESPClient(server) }
        for (number, client) in clients.enumerated() { client.send("WAIT \(number + 1) 0") }
        // By then, each WAIT has polled and found no replica.
        while other("CLIENT LIST").split(separator: "\n").count(where: { $0.contains(" cmd=wait ") }) < 3 {}
        for (number, client) in clients.enumerated() {
            try await server.onLoop { broker, _ in broker.replicas = number + 1 }
            #expect(client.reply() == ":\(number + 1)")
        }
        await server.stop()
    }

    @Test("WAIT times out if no owner answers, and a late answer is not mistaken for another command's")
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

    @Test("A popped element that overtakes the blocking notification is delivered once")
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

    @Test("After a blocking command is refused, its client is not counted as blocked and can block again")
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

    @Test("timeout closes idle clients, but not subscribers or blocked clients")
    func idle() async throws {
        var settings = RESPSettings()
        settings.idleTimeout = 1
        let server = try await LocalRESPServer.start(settings: settings)
        // Without ticks, nobody is closed because the test stalls between two commands.
        try await server.onLoop { _, _ in server.shards[0].stopTicking() }
        let (subscriber, waiting, idle) = (try RESPClient(server), try RESPClient(server), try RESPClient(server))
        #expect(subscriber("SUBSCRIBE c") == "[subscribe c :1]")
        waiting.send("BLPOP q 0")
        while try await server.onLoop({ _, edge in edge.metrics.blocked }) < 1 {}
        #expect(idle("PING") == "PONG")
        try await server.onLoop { _, _ in server.shards[0].startTicking() }
        // The others have been silent for longer.
        #expect(idle.reply() == "end")
        try await server.onLoop { _, _ in server.shards[0].stopTicking() }
        let other = try RESPClient(server)
        #expect(field(other("INFO clients"), "connected_clients") == "3")
        #expect(other("RPUSH q x") == ":1")
        #expect(waiting.reply() == "[q x]")
        #expect(other("PUBLISH c x") == ":1")
        #expect(subscriber.reply() == "[message c x]")
        await server.stop()
    }
}
