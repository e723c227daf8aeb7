import LocalRESP
import TestKit
import Testing

@testable import RESPServer

@Suite(.ownThread) struct BigKeyTests {
    @Test("MEMORY DOCTOR names keys whose replies reach a limit, with advice, to users who may read them")
    func report() async throws {
        let server = try await LocalRESPServer.start()
        let client = try RESPClient(server)
        #expect(client("CONFIG GET big-key-*") == "[big-key-bytes 1048576 big-key-elements 10000]")
        #expect(client("CONFIG SET big-key-bytes 1kb big-key-elements 6") == "OK")
        for line in ["HSET cart a 1 b 2 c 3", "HSET small a 1 b 2", "SETRANGE page 1999 x", "SETRANGE note 499 x"] {
            _ = client(line)
        }
        #expect(client("MEMORY DOCTOR").contains("No big key"))

        let reads = ["HGETALL small", "HGETALL cart", "GET note", "MGET note note note", "GET page", "GET page"]
        client.raw(reads.map { $0 + "\r\n" }.joined())
        for _ in reads { _ = client.reply() }
        let lines = client("MEMORY DOCTOR").split(separator: "\n").filter { $0.hasPrefix(" * ") }
        try #require(lines.count == 2)
        #expect(lines[0].contains("\"page\" in database 0: GET returned 2009 bytes after"))
        #expect(lines[0].contains("large replies: 2") && lines[0].contains("GETRANGE"))
        #expect(lines[1].contains("HGETALL returned 46 bytes in 6 elements") && lines[1].contains("HSCAN"))
        #expect(client("INFO stats").contains("big_key_replies:3"))

        #expect(client("ACL SETUSER ann on >secret ~cart +@all") == "OK")
        let ann = try RESPClient(server)
        #expect(ann("AUTH ann secret") == "OK")
        #expect(ann("MEMORY DOCTOR").contains("\"cart\"") && !ann("MEMORY DOCTOR").contains("\"page\""))

        #expect(client("CONFIG RESETSTAT") == "OK")
        #expect(client("CONFIG SET big-key-bytes 0") == "OK")
        _ = client("GET page")
        #expect(client("MEMORY DOCTOR").contains("No big key"))
        _ = client("HELLO 3")
        _ = client("HGETALL cart")
        #expect(client("MEMORY DOCTOR").contains("in 6 elements"), "a map counts as in RESP2")
        await server.stop()
    }

    @Test("The list of big keys is bounded, and keeps those that are still read")
    func bounds() {
        var keys = BigKeys()
        func read(_ key: [UInt8]) {
            keys.add(BigKeys.Entry(database: 0, key: key, row: 0, bytes: 1, elements: 0, microseconds: 0, time: 0))
        }
        for number in 0..<100 {
            read([UInt8(number)])
            read(Array(repeating: 255, count: 1000))
        }
        #expect(keys.entries.count == BigKeys.capacity && keys.entries.first?.key == [69])
        #expect(keys.entries.last?.count == 100 && keys.entries.last?.key.count == BigKeys.keyBytes)
        #expect(BigKeys.Limits().areReached(bytes: 1_048_576, elements: 0))
        #expect(!BigKeys.Limits().areReached(bytes: 1_048_575, elements: 9999))
    }
}
