import LocalRESP
import RESPServer
import TestKit
import Testing

@Suite("MULTI", .ownThread)
struct TransactionTests {
    @Test("A transaction runs as a whole with ordered replies, including connection commands")
    func basics() async throws {
        let server = try await LocalRESPServer.start()
        let (client, other) = (try RESPClient(server), try RESPClient(server))
        #expect(other("SUBSCRIBE c") == "[subscribe c :1]")
        #expect(client("MULTI") == "OK")
        for line in ["SET a 1", "PING", "INCR a", "PUBLISH c hi", "SELECT 1", "SET b x", "GET b"] {
            #expect(client(line) == "QUEUED")
        }
        #expect(client("EXEC") == "[OK PONG :2 :1 OK OK x]")
        #expect(other.reply() == "[message c hi]")
        #expect(client("GET b") == "x")
        #expect(client("EXEC") == "-ERR EXEC without MULTI")
        #expect(client("DISCARD") == "-ERR DISCARD without MULTI")
        await server.stop()
    }

    @Test("A transaction that was sent at once gets all its replies at once")
    func oneWrite() async throws {
        let server = try await LocalRESPServer.start()
        let (client, other) = (try RESPClient(server), try RESPClient(server))
        try await server.onLoop { broker, _ in broker.isHolding = true }
        client.raw(RESPClient.encoded(commands: [["MULTI"], ["INCR", "a"], ["EXEC"]]))
        for _ in 0..<3 { #expect(other("PING") == "PONG") }
        #expect(client.isSilent)
        try await server.onLoop { broker, _ in broker.release() }
        #expect([client.reply(), client.reply(), client.reply()] == ["OK", "QUEUED", "[:1]"])
        await server.stop()
    }

    @Test("A queued command is counted once")
    func counted() async throws {
        let server = try await LocalRESPServer.start()
        let client = try RESPClient(server)
        for line in ["MULTI", "SET a 1", "PING", "EXEC"] { _ = client(line) }
        #expect(client("INFO stats").contains("total_commands_processed:5\r"), "with INFO itself")
        await server.stop()
    }

    @Test("Errors while queueing abort; errors while running do not")
    func errors() async throws {
        let server = try await LocalRESPServer.start()
        let client = try RESPClient(server)
        _ = client("MULTI")
        #expect(client("MULTI") == "-ERR MULTI calls can not be nested")
        #expect(client("WATCH a") == "-ERR WATCH inside MULTI is not allowed")
        #expect(client("SET a 1") == "QUEUED")
        #expect(client("EXEC") == "[OK]")
        _ = client("MULTI")
        #expect(client("GET") == "-ERR wrong number of arguments for 'get' command")
        #expect(client("SET a 2") == "QUEUED")
        #expect(client("EXEC") == "-EXECABORT Transaction discarded because of previous errors.")
        #expect(client("GET a") == "1")
        _ = client("MULTI")
        _ = client("SET a 2")
        let refusal = "-EXECABORT Transaction discarded because of: wrong number of arguments for 'exec' command"
        #expect(client("EXEC now") == refusal)
        #expect(client("EXEC") == "-ERR EXEC without MULTI")
        #expect(client("GET a") == "1")
        _ = client("MULTI")
        _ = client("LPUSH a x")
        _ = client("SAVE")
        #expect(client("EXEC").hasPrefix("-EXECABORT"))
        _ = client("MULTI")
        _ = client("LPUSH a x")
        _ = client("SET a 3")
        #expect(client("EXEC").hasPrefix("[-WRONGTYPE"))
        #expect(client("GET a") == "3")
        _ = client("MULTI")
        #expect(client("EXEC") == "[]")
        // Commands that Redis forbids in a transaction are forbidden here too, even unsupported ones.
        for line in ["SHUTDOWN", "sync", "PSYNC a b"] {
            _ = client("MULTI")
            let name = line.prefix { $0 != " " }.lowercased()
            #expect(client(line) == "-ERR Command '\(name)' not allowed inside a transaction")
            #expect(client("EXEC") == "-EXECABORT Transaction discarded because of previous errors.")
            #expect(client(line).hasPrefix("-ERR "))
        }
        await server.stop()
    }

    @Test("WATCH aborts the transaction if a key is changed or created before EXEC")
    func watch() async throws {
        let server = try await LocalRESPServer.start()
        let (a, b) = (try RESPClient(server), try RESPClient(server))
        for change in ["SET x 1", "DEL x", "SET y 1", "FLUSHALL"] {
            _ = b("SET x 0")
            _ = b("DEL y")
            #expect(a("WATCH x y") == "OK")
            _ = b(change)
            _ = a("MULTI")
            _ = a("SET done 1")
            _ = a("PING")
            #expect(a("EXEC") == "nil", "\(change)")
        }
        #expect(a("GET done") == "nil")
        _ = a("WATCH x")
        _ = b("SET x 5")
        #expect(a("UNWATCH") == "OK")
        _ = a("MULTI")
        _ = a("PING")
        #expect(a("EXEC") == "[PONG]")
        _ = a("WATCH x")
        _ = a("MULTI")
        #expect(a("EXEC") == "[]")
        await server.stop()
    }

    @Test(
        "Whatever ends a transaction forgets the watched keys",
        arguments: ["DISCARD", "EXEC", "RESET", "GET"]
    )
    func forgottenKeys(end: String) async throws {
        let server = try await LocalRESPServer.start()
        let (client, other) = (try RESPClient(server), try RESPClient(server))
        #expect(client("WATCH x") == "OK")
        #expect(client("MULTI") == "OK")
        #expect(client("SET done 1") == "QUEUED")
        #expect(other("SET x 1") == "OK")
        _ = client(end)
        // A command that was refused, whose EXEC does nothing.
        if end == "GET" { #expect(client("EXEC").hasPrefix("-EXECABORT")) }
        #expect(client("GET done") == "nil")
        #expect(client("MULTI") == "OK")
        #expect(client("SET done 2") == "QUEUED")
        #expect(client("EXEC") == "[OK]")
        await server.stop()
    }

    @Test("Watching a key again keeps the first version, separately for each database")
    func watchedAgain() async throws {
        let server = try await LocalRESPServer.start()
        let (client, other) = (try RESPClient(server), try RESPClient(server))
        #expect(client("WATCH x") == "OK")
        #expect(other("SET x 1") == "OK")
        #expect(client("WATCH x") == "OK")
        _ = client("MULTI")
        _ = client("PING")
        #expect(client("EXEC") == "nil")

        #expect(client("WATCH x") == "OK")
        #expect(client("SELECT 1") == "OK")
        #expect(client("WATCH x") == "OK")
        #expect(other("SELECT 1") == "OK")
        #expect(other("SET x 1") == "OK")
        _ = client("MULTI")
        _ = client("PING")
        #expect(client("EXEC") == "nil")
        await server.stop()
    }

    @Test("A key can be watched again after its watch has ended", arguments: ["UNWATCH", "EXEC", "DISCARD", "RESET"])
    func watchAgain(end: String) async throws {
        let server = try await LocalRESPServer.start()
        let (client, other) = (try RESPClient(server), try RESPClient(server))
        #expect(client("WATCH x") == "OK")
        if end != "UNWATCH" { #expect(client("MULTI") == "OK") }
        #expect(!client(end).hasPrefix("-"))
        #expect(client("WATCH x") == "OK")
        #expect(other("SET x 1") == "OK")
        #expect(["MULTI", "PING", "EXEC"].map { client($0) } == ["OK", "QUEUED", "nil"])
        await server.stop()
    }

    @Test("Watching 100,000 keys is fast, and so is refusing as many over the limit")
    func manyWatchedKeys() async throws {
        var settings = RESPSettings()
        settings.watchedKeys = 100_000
        let server = try await LocalRESPServer.start(settings: settings)
        let client = try RESPClient(server)
        let keys = (0..<200_000).map { Array("key:\($0)".utf8) }
        // A search of the list for each key would take minutes, and the client gives up after 30 seconds.
        #expect(client.call([Array("WATCH".utf8)] + keys[..<100_000]) == "OK")
        #expect(client.call([Array("WATCH".utf8)] + keys[..<100_000]) == "OK", "nothing new")
        // So would a pass over the list for each command.
        let deadline = ContinuousClock.now + .seconds(60)
        for key in keys[..<10_000] {
            try #require(client.call([Array("WATCH".utf8), key]) == "OK")
            try #require(.now < deadline)
        }
        #expect(client.call([Array("WATCH".utf8)] + keys).hasPrefix("-ERR too many watched keys: at most 100000"))
        await server.stop()
    }

    @Test("SUBSCRIBE in a transaction; a message comes after the whole reply")
    func subscribe() async throws {
        let server = try await LocalRESPServer.start()
        let client = try RESPClient(server)
        _ = client("HELLO 3")
        _ = client("MULTI")
        for line in ["SUBSCRIBE c", "PUBLISH c one", "SET a 1"] { #expect(client(line) == "QUEUED") }
        #expect(client("EXEC") == "[>[subscribe c :1] :1 OK]")
        #expect(client.reply() == ">[message c one]")
        #expect(client("PUBLISH c two") == ":1")
        #expect(client.reply() == ">[message c two]")
        await server.stop()
    }

    @Test("Thousands of the connection's own commands in a transaction do not pile up on the stack")
    func long() async throws {
        let server = try await LocalRESPServer.start()
        let client = try RESPClient(server)
        var bytes = RESPClient.encoded([Array("MULTI".utf8)])
        for _ in 0..<20_000 { bytes += RESPClient.encoded([Array("PING".utf8)]) }
        bytes += RESPClient.encoded([Array("EXEC".utf8)])
        client.raw(bytes)
        #expect(client.reply() == "OK")
        for _ in 0..<20_000 { #expect(client.reply() == "QUEUED") }
        #expect(client.reply().hasPrefix("[PONG PONG"))
        await server.stop()
    }

    @Test("The size of a transaction is limited")
    func bounds() async throws {
        var settings = RESPSettings()
        settings.transactionCommands = 3
        settings.transactionBytes = 1000
        settings.watchedKeys = 2
        let server = try await LocalRESPServer.start(settings: settings)
        let client = try RESPClient(server)
        _ = client("MULTI")
        for _ in 0..<3 { #expect(client("PING") == "QUEUED") }
        #expect(client("PING").hasPrefix("-ERR transaction too large"))
        #expect(client("EXEC").hasPrefix("-EXECABORT"))
        #expect(client("WATCH a b c").hasPrefix("-ERR too many watched keys"))
        #expect(client("WATCH a b") == "OK")
        #expect(client("WATCH c").hasPrefix("-ERR too many watched keys"))
        _ = client("MULTI")
        let value = String(repeating: "x", count: 600)
        #expect(client("SET a \(value)") == "QUEUED")
        #expect(client("SET a \(value)").hasPrefix("-ERR transaction too large"))
        await server.stop()
    }

    @Test("Moving an element into a watched list aborts the transaction")
    func movedIntoWatchedList() async throws {
        let server = try await LocalRESPServer.start()
        let (client, other) = (try RESPClient(server), try RESPClient(server))
        #expect(other("RPUSH from a b c d") == ":4" && other("RPUSH to x") == ":1")
        for move in ["LMOVE from to LEFT LEFT", "RPOPLPUSH from to", "BLMOVE from to LEFT LEFT 0"] {
            #expect(client("WATCH to") == "OK" && other(move).count == 1)
            #expect(client("MULTI") == "OK" && client("LLEN to") == "QUEUED")
            #expect(client("EXEC") == "nil", "\(move)")
        }
        await server.stop()
    }
}
