import LocalRESP
import TestKit
import Testing

@testable import RESPServer

@Suite("Reused connections and slots", .ownThread)
struct LeftoverTests {
    @Test("After RESET a connection has to authenticate again")
    func authentication() async throws {
        var settings = RESPSettings()
        settings.password = Array("secret".utf8)
        let server = try await LocalRESPServer.start(settings: settings)
        let client = try RESPClient(server)
        #expect(client("AUTH secret") == "OK")
        #expect(client("PING") == "PONG")
        #expect(client("RESET") == "RESET")
        #expect(client("PING").hasPrefix("-NOAUTH"))
        await server.stop()
    }

    @Test("After RESET, messages use the same protocol version as replies")
    func messages() async throws {
        let server = try await LocalRESPServer.start()
        let (client, other) = (try RESPClient(server), try RESPClient(server))
        _ = client("HELLO 3")
        #expect(client("RESET") == "RESET")
        #expect(client("SUBSCRIBE c") == "[subscribe c :1]")
        #expect(other("PUBLISH c x") == ":1")
        #expect(client.reply() == "[message c x]")
        await server.stop()
    }

    @Test("After CONFIG RESETSTAT, the rate of commands counts only later ones")
    func rate() {
        var metrics = RESPMetrics()
        metrics.commandsTotal = 40
        metrics.endSecond()
        metrics.reset()
        metrics.commandsTotal += 8
        metrics.endSecond()
        #expect(metrics.commandsPerSecond == 8)
    }

    @Test("Monitoring stops, along with its overhead, after RESET or a disconnect")
    func monitor() async throws {
        let server = try await LocalRESPServer.start()
        let other = try RESPClient(server)
        func waitForMonitor(_ isThere: Bool) async throws -> Bool {
            try await eventually { try await server.onLoop { _, edge in edge.isMonitored } == isThere }
        }
        do {
            let client = try RESPClient(server)
            #expect(client("MONITOR") == "OK")
            #expect(try await waitForMonitor(true))
            #expect(client("RESET") == "RESET")
            #expect(other("ECHO unseen") == "unseen")
            #expect(client("PING") == "PONG")
            #expect(try await waitForMonitor(false))
            #expect(client("MONITOR") == "OK")
            #expect(try await waitForMonitor(true))
        }
        #expect(try await waitForMonitor(false))
        await server.stop()
    }

    @Test("A client that reuses a session slot gets messages in its own protocol version")
    func place() async throws {
        let server = try await LocalRESPServer.start()
        let other = try RESPClient(server)
        #expect(other("PING") == "PONG")
        let former = try RESPClient(server)
        _ = former("HELLO 3")
        #expect(other("CLIENT KILL SKIPME YES") == ":1")
        let next = try RESPClient(server)
        #expect(next("SUBSCRIBE c") == "[subscribe c :1]")
        #expect(other("PUBLISH c x") == ":1")
        #expect(next.reply() == "[message c x]")
        await server.stop()
    }

    @Test("A late answer does not reach the next client in the same slot")
    func lateAnswer() async throws {
        let server = try await LocalRESPServer.start()
        let other = try RESPClient(server)
        #expect(other("PING") == "PONG")
        try await server.onLoop { broker, _ in broker.isHolding = true }
        let former = try RESPClient(server)
        former.send("INCR counter")
        while try await server.onLoop({ broker, _ in broker.heldCount }) < 1 {}
        #expect(other("CLIENT KILL SKIPME YES") == ":1")
        let next = try RESPClient(server)
        next.send("SET a 1")
        while try await server.onLoop({ broker, _ in broker.heldCount }) < 2 {}
        try await server.onLoop { broker, _ in broker.release() }
        #expect(next.reply() == "OK")
        #expect(next("GET a") == "1")
        await server.stop()
    }

    @Test("A channel that reuses a room id keeps its own name")
    func channelNumber() async throws {
        let server = try await LocalRESPServer.start()
        let (client, other) = (try RESPClient(server), try RESPClient(server))
        #expect(client("SUBSCRIBE former") == "[subscribe former :1]")
        #expect(client("UNSUBSCRIBE former") == "[unsubscribe former :0]")
        #expect(client("SUBSCRIBE next") == "[subscribe next :1]")
        #expect(other("PUBLISH next x") == ":1")
        #expect(client.reply() == "[message next x]")
        await server.stop()
    }
}
