import Foundation
import LocalRESP
import TestKit
import Testing

@Suite("redis-cli --rdb", .enabled(if: RedisProcess.isInstalled), .ownThread) struct ExportTests {
    @Test("redis-server starts with the file, and has every type, deadline, database and function")
    func loads() async throws {
        let server = try await LocalRESPServer.start(keyPartitions: 4)
        let client = try RESPClient(server)
        let large = String(repeating: "x", count: 2000)
        for number in 0..<3000 { client.send("SET key\(number) \(large)\(number)") }
        for _ in 0..<3000 { #expect(client.reply() == "OK") }
        for line in [
            "SET number 12345", "SET late x PXAT 4000000000123", "RPUSH list a b 3", "SADD set 1 2 3", "SADD words a b",
            "HSET hash field value", "ZADD scores 1.5 a -2 b", "XADD stream 1-1 field value",
            "XGROUP CREATE stream group 0", "XREADGROUP GROUP group reader STREAMS stream >", "SELECT 5",
            "SET other database",
        ] {
            #expect(!client(line).hasPrefix("-"), "\(line)")
        }
        let library = "#!lua name=lib\nredis.register_function('answer', function() return 42 end)"
        #expect(client.call(["FUNCTION", "LOAD", library].map { Array($0.utf8) }) == "lib")

        let redis = try RedisProcess(port: freePort(), ["--dbfilename", "dump.rdb"])
        defer { redis.stop() }
        let said = try runProgram(
            "/usr/bin/redis-cli",
            ["-p", "\(server.port)", "--rdb", redis.directory + "/dump.rdb"]
        ).output
        #expect(said.contains("Transfer finished with success") && !said.contains("error"), "\(said)")
        try redis.start()
        let loaded = try RESPClient(redis.port)
        let questions = [
            "GET key0", "GET key2999", "GET number", "PEXPIRETIME late", "LRANGE list 0 -1", "SORT set",
            "SORT words ALPHA", "HGETALL hash", "ZRANGE scores 0 -1 WITHSCORES", "XRANGE stream - +",
            "XPENDING stream group", "FCALL answer 0", "DBSIZE", "SELECT 5", "GET other", "DBSIZE",
        ]
        #expect(client("SELECT 0") == "OK")
        for line in questions {
            let expected = client(line)
            #expect(loaded(line) == expected && !expected.hasPrefix("-"), "\(line)")
        }
        // The connection is as usable as before.
        #expect(client("REPLCONF rdb-only 1") == "OK")
        await server.stop()
    }

    @Test("a redis-server that tries to replicate is refused")
    func replicas() async throws {
        let server = try await LocalRESPServer.start()
        let client = try RESPClient(server)
        #expect(client("REPLCONF listening-port 6380") == "OK")
        #expect(client("PSYNC ? -1").hasPrefix("-ERR "))
        #expect(client("SYNC").hasPrefix("-ERR Redis replicas are not supported"))
        #expect(client("REPLCONF nonsense 1").hasPrefix("-ERR Unrecognized REPLCONF option"))
        await server.stop()
    }
}
