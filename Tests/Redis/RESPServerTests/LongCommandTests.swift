import LocalRESP
import RESPServer
import TestKit
import Testing

@Suite("Long commands of RESP connections", .ownThread)
struct LongCommandTests {
    @Test("A command of many megabytes runs like any other, in a pipeline and in a transaction")
    func longCommands() async throws {
        let server = try await LocalRESPServer.start()
        let client = try RESPClient(server)
        let long = (0..<9_000_001).map { UInt8(truncatingIfNeeded: $0 % 251) }
        func send(_ words: [String], _ value: [UInt8] = []) {
            client.raw(RESPClient.encoded(words.map { Array($0.utf8) } + (value.isEmpty ? [] : [value])))
        }
        send(["SET", "before", "1"])
        send(["SET", "long"], long)
        send(["INCR", "before"])
        send(["STRLEN", "long"])
        send(["GETRANGE", "long", "9000000", "9000000"])
        #expect([client.reply(), client.reply(), client.reply(), client.reply()] == ["OK", "OK", ":2", ":9000001"])
        #expect(client.reply() == String(decoding: [long[9_000_000]], as: UTF8.self))

        send(["MULTI"])
        send(["APPEND", "long"], long)
        send(["SET", "before"], Array(long.prefix(2_000_000)))
        send(["STRLEN", "before"])
        send(["EXEC"])
        #expect((0..<4).map { _ in client.reply() } == ["OK", "QUEUED", "QUEUED", "QUEUED"])
        #expect(client.reply() == "[:18000002 OK :2000000]")
        // Errors from the key partition are reported as usual.
        send(["LPUSH", "before"], long)
        #expect(client.reply().hasPrefix("-WRONGTYPE"))
        await server.stop()
    }

    private func command(_ words: String..., value: [UInt8]) -> [UInt8] {
        RESPClient.encoded(words.map { Array($0.utf8) } + [value])
    }

    @Test("Staged parts of a long command are dropped with their transaction or client")
    func givenUp() async throws {
        let server = try await LocalRESPServer.start()
        let client = try RESPClient(server)
        func used() -> String? {
            client.raw("INFO memory\r\n")
            return field(client.reply(), "used_memory")
        }
        let before = used()
        let value = [UInt8](repeating: 7, count: 3_000_000)
        client.raw("MULTI\r\n")
        client.raw(command("SET", "a", value: value))
        client.raw("DISCARD\r\n")
        #expect([client.reply(), client.reply(), client.reply()] == ["OK", "QUEUED", "OK"])
        #expect(used() == before)

        client.raw("MULTI\r\n")
        client.raw(command("SET", "a", value: value))
        client.raw("NOSUCH\r\nEXEC\r\n")
        #expect([client.reply(), client.reply()] == ["OK", "QUEUED"])
        #expect(client.reply().hasPrefix("-ERR unknown command") && client.reply().hasPrefix("-EXECABORT"))
        #expect(used() == before)

        var other: RESPClient? = try RESPClient(server)
        other?.raw("MULTI\r\n")
        other?.raw(command("SET", "a", value: value))
        #expect(other?.reply() == "OK" && other?.reply() == "QUEUED")
        #expect(used() != before)
        other = nil
        for _ in 0..<100 where used() != before { try await Task.sleep(for: .milliseconds(20)) }
        #expect(used() == before)
        await server.stop()
    }

    @Test("Long reads in a transaction and many concurrent long commands get their replies")
    func together() async throws {
        let server = try await LocalRESPServer.start()
        let client = try RESPClient(server)
        client.raw("HSET h f v\r\nMULTI\r\n")
        let fields = (0..<100_000).map { Array("field\($0)".utf8) }
        client.raw(RESPClient.encoded([Array("HMGET".utf8), [104], [102]] + fields))
        client.raw("EXEC\r\n")
        #expect([client.reply(), client.reply(), client.reply()] == [":1", "OK", "QUEUED"])
        #expect(client.reply().hasPrefix("[[v nil nil"))

        let value = [UInt8](repeating: 7, count: 5_000_000)
        let clients = try (0..<12).map { _ in try RESPClient(server) }
        for (number, client) in clients.enumerated() { client.raw(command("SET", "key\(number)", value: value)) }
        for client in clients { #expect(client.reply() == "OK") }
        let bytes = try await server.onLoop { _, edge in edge.bytesInFlight }
        #expect(bytes == 0)
        await server.stop()
    }

    @Test("A tracking client gets the invalidation for a long read or script after the reply")
    func tracked() async throws {
        let server = try await LocalRESPServer.start()
        let client = try RESPClient(server)
        _ = client("HELLO 3")
        #expect(client("CLIENT TRACKING ON") == "OK")
        let value = [UInt8](repeating: 7, count: 4_200_000)
        for read in [command("HEXISTS", "k", value: value), command("EVAL", "return 0", "1", "k", value: value)] {
            client.raw(read)
            #expect(client.reply() == ":0")
            #expect(client.reply().contains("invalidate [k]"))
        }
        await server.stop()
    }
}
