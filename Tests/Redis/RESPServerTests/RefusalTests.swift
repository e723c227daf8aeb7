import Hubs
import LocalRESP
import Locks
import RESPServer
import Rooms
import TestKit
import Testing

/// What is logged about refused clients.
@Suite(.ownThread) final class RefusalTests: Sendable {
    private let lines = Lock<[String]>([])

    private func start(_ settings: RESPSettings) async throws -> LocalRESPServer {
        var actions = LocalRESPServer.actions()
        actions.refused = { [self] refusal, text in
            let line = "\(refusal) " + text().replacing(/127\.0\.0\.1:\d+/, with: "address")
            lines.withLock { $0.append(line) }
        }
        return try await LocalRESPServer.start(settings: settings, actions: actions)
    }

    @Test("a read that times out at a reachable owner does not blame the quorum")
    func timedOutRead() async throws {
        let server = try await LocalRESPServer.start(settings: RESPSettings())
        try await server.onLoop { broker, _ in broker.failure = .timeout }
        let reply = try RESPClient(server)("GET key")
        #expect(reply.hasPrefix("-LOADING timeout"))
        #expect(reply.contains("slow commands"))
        await server.stop()
    }

    @Test("Each refusal is counted and logged with client and reason, but without passwords or keys")
    func reasons() async throws {
        var settings = RESPSettings()
        settings.password = Array("secret".utf8)
        settings.maxClients = 1
        let server = try await start(settings)
        let client = try RESPClient(server)
        for command in ["GET a", "AUTH wrong", "AUTH secret default", "AUTH secret"] { _ = client(command) }
        #expect(client("ACL SETUSER ann on nopass +get +eval") == "OK")
        #expect(client("AUTH ann x") == "OK")
        for command in ["DEL a", "GET session", "EVAL return(redis.call('del','a')) 0"] { _ = client(command) }
        #expect(try RESPClient(server).reply() == "-ERR max number of clients reached")
        client.raw("*x\r\n")
        #expect(client.reply().hasPrefix("-ERR Protocol error"))
        let wanted = [
            "credentials address: sent GET before AUTH",
            #"credentials address: wrong password for the user "default", or it is disabled"#,
            "credentials address: no such user",
            #"permission address, user "ann": no permission to run "del""#,
            #"permission address, user "ann": no permission for a key (see ACL LOG)"#,
            #"permission address, user "ann": no permission to run "del""#,
            "limit address: resp.max_clients = 1 clients are connected",
            #"request address, user "ann": "ERR Protocol error: invalid multibulk length""#,
        ]
        #expect(lines.withLock { $0 } == wanted)
        #expect(try await server.onLoop { _, edge in edge.metrics.refusals } == [3, 3, 1, 0, 1])
        await server.stop()
    }

    @Test("A slow subscriber is logged once, with the setting that it exceeded")
    func slow() async throws {
        var settings = RESPSettings()
        settings.pubsubOutput = RESPSettings.OutputLimit(hard: 100_000, soft: 0, seconds: 0)
        let server = try await start(settings)
        let lazy = try RESPClient(server, receiveBuffer: 4096)
        let publisher = try RESPClient(server)
        #expect(lazy("SUBSCRIBE c") == "[subscribe c :1]")
        let text = String(repeating: "x", count: 500_000)
        for _ in 0..<100 where lines.withLock({ $0.isEmpty }) { _ = publisher("PUBLISH c \(text)") }
        let wanted = #"slow address, user "default": reads too slowly and exceeded resp.subscriber_buffer"#
        #expect(lines.withLock { $0 } == [wanted])
        withExtendedLifetime(lazy) {}
        await server.stop()
    }

    @Test("RESET does not bypass the default user's password")
    func resetWithPassword() async throws {
        var settings = RESPSettings()
        settings.password = Array("secret".utf8)
        let server = try await start(settings)
        let client = try RESPClient(server)
        #expect(client("AUTH secret") == "OK")
        #expect(client("ACL SETUSER ann on nopass +ping") == "OK")
        #expect(client("AUTH ann x") == "OK")
        #expect(client("RESET") == "RESET")
        #expect(client("GET a").hasPrefix("-NOAUTH"))
        await server.stop()
    }

    @Test("A script may only use its user's channels", arguments: ["publish", "spublish"])
    func channelsOfScripts(_ command: String) async throws {
        let server = try await start(RESPSettings())
        let client = try RESPClient(server)
        #expect(client("ACL SETUSER ann on nopass resetchannels &own +@all") == "OK")
        #expect(client("AUTH ann x") == "OK")
        let script = "EVAL return(redis.call('\(command)',ARGV[1],'x')) 0"
        #expect(client("\(script) own") == ":0")
        #expect(client("\(script) other").contains("can't publish to the channel"))
        await server.stop()
    }

    @Test("A PUBLISH with an unknown outcome gets no error, because the client would retry it")
    func unknownOutcome() async throws {
        let server = try await start(RESPSettings())
        try await server.onLoop { broker, _ in broker.failure = .timeout }
        #expect(try RESPClient(server)("PUBLISH c x") == "end")
        await server.stop()
    }

    @Test("A monitor that does not read is closed")
    func slowMonitor() async throws {
        var settings = RESPSettings()
        settings.normalOutput = RESPSettings.OutputLimit(hard: 100_000, soft: 0, seconds: 0)
        let server = try await start(settings)
        let monitor = try RESPClient(server, receiveBuffer: 4096)
        let client = try RESPClient(server)
        #expect(monitor("MONITOR") == "OK")
        let text = String(repeating: "x", count: 200_000)
        for _ in 0..<100 where lines.withLock({ $0.isEmpty }) { _ = client("SET k \(text)") }
        #expect(
            lines.withLock { $0 } == [
                #"slow address, user "default": reads too slowly and exceeded resp.output_buffer"#
            ]
        )
        withExtendedLifetime(monitor) {}
        await server.stop()
    }
}
