import Dispatch
import LocalRESP
import RESPServer
import TestKit
import Testing

@Suite("Several shards", .ownThread)
struct ShardTests {
    @Test(
        "a change is not acknowledged before every shard knows it",
        arguments: ["CONFIG SET timeout 100", "ACL SETUSER ann on", "CLIENT PAUSE 1", "CLIENT UNPAUSE", "MONITOR"]
    )
    func acknowledgement(line: String) async throws {
        let server = try await LocalRESPServer.start(settings: RESPSettings(), shardCount: 2)
        let clients = try (0..<2).map { _ in try RESPClient(server) }
        for client in clients { #expect(client("PING") == "PONG") }
        // Holds up the first shard. The second client is on the other one.
        let (resume, held) = (DispatchSemaphore(value: 0), AsyncStream<Void>.makeStream())
        async let released: Void = server.onLoop { _, _ in
            held.continuation.finish()
            resume.wait()
        }
        for await _ in held.stream {}
        clients[1].send(line)
        try? await Task.sleep(for: .milliseconds(100))
        #expect(clients[1].isSilent)
        resume.signal()
        try await released
        #expect(clients[1].reply() == "OK")
        await server.stop()
    }

    @Test("CLIENT LIST, KILL, PAUSE, CONFIG, INFO and MONITOR reach the connections of all shards")
    func together() async throws {
        var settings = RESPSettings()
        settings.slowerThan = -1
        let server = try await LocalRESPServer.start(settings: settings, shardCount: 2)
        // Round-robin: the first and third are on one shard, the second and fourth on the other.
        let clients = try (0..<4).map { _ in try RESPClient(server) }
        for (number, client) in clients.enumerated() { #expect(client("CLIENT SETNAME c\(number)") == "OK") }
        #expect(try await server.onLoop { _, edge in edge.metrics.connections } == 2)
        let listed = clients[0]("CLIENT LIST").split(separator: "\n")
        #expect(listed.count == 4)
        for number in 0..<4 { #expect(listed.contains { $0.contains("name=c\(number) ") }) }
        #expect(field(clients[1]("INFO clients"), "connected_clients") == "4")

        #expect(clients[2]("MONITOR") == "OK")
        #expect(clients[3]("ECHO seen") == "seen")
        #expect(clients[2].reply().contains("\"seen\""))

        #expect(clients[0]("CONFIG SET slowlog-log-slower-than 0") == "OK")
        #expect(clients[1]("GET nothing") == "nil")
        #expect(clients[0]("SLOWLOG GET").contains("[GET nothing]"))

        #expect(clients[0]("CLIENT PAUSE 60000 WRITE") == "OK")
        clients[1].send("SET a 1")
        while field(clients[0]("INFO clients"), "blocked_clients") != "1" {}
        #expect(clients[1].isSilent)
        #expect(clients[0]("CLIENT UNPAUSE") == "OK")
        #expect(clients[1].reply() == "OK")

        let id = clients[3]("CLIENT ID").dropFirst()
        #expect(clients[0]("CLIENT KILL ID \(id)") == ":1")
        #expect(clients[3].reply() == "end")
        #expect(clients[0]("CLIENT KILL SKIPME YES") == ":2")
        #expect(clients[1].reply() == "end")
        await server.stop()
    }
}
