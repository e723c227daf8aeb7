import Glibc
import Hubs
import LocalRESP
import Primitives
import RESPServer
import Rooms
import TestKit
import Testing

@Suite("RESP connections", .ownThread)
struct ConnectionTests {
    // MARK: Framing

    @Test("Inline commands, pipelines and commands in pieces are answered in order")
    func framing() async throws {
        let server = try await LocalRESPServer.start()
        let client = try RESPClient(server)
        client.raw("PING\r\n\r\nSET \"a b\" 'c d'\nGET \"a b\"\r\n*0\r\n*-3\r\n")
        #expect(client.reply() == "PONG")
        #expect(client.reply() == "OK")
        #expect(client.reply() == "c d")
        for byte in RESPClient.encoded([Array("echo".utf8), [0, 13, 10, 255]]) { client.raw([byte]) }
        client.raw("PING\r\n")
        #expect(client.reply() == String(decoding: [0, 13, 10, 255], as: UTF8.self))
        #expect(client.reply() == "PONG")
        await server.stop()
    }

    @Test("A pipeline that spans several batches gets one reply per command, in order")
    func pipeline() async throws {
        var settings = RESPSettings()
        settings.batchCommands = 100
        let server = try await LocalRESPServer.start(settings: settings)
        let client = try RESPClient(server)
        var bytes: [UInt8] = []
        for number in 0..<5000 {
            bytes += RESPClient.encoded([Array("set".utf8), Array("k\(number)".utf8), Array("\(number)".utf8)])
            bytes += RESPClient.encoded([Array("get".utf8), Array("k\(number)".utf8)])
            if number % 500 == 0 { bytes += RESPClient.encoded([Array("echo".utf8), Array("e\(number)".utf8)]) }
        }
        client.raw(bytes)
        for number in 0..<5000 {
            #expect(client.reply() == "OK")
            #expect(client.reply() == "\(number)")
            if number % 500 == 0 { #expect(client.reply() == "e\(number)") }
        }
        let batches = try await server.onLoop { _, edge in edge.metrics.batches }
        #expect(batches >= 100)
        // Only reads, which may be answered before the rest of the input is parsed.
        bytes = (0..<1000).flatMap { number -> [UInt8] in
            let get = RESPClient.encoded([Array("get".utf8), Array("k\(number)".utf8)])
            return number % 300 == 299 ? get + Array("PING\r\n".utf8) : get
        }
        client.raw(bytes)
        for number in 0..<1000 {
            #expect(client.reply() == "\(number)")
            if number % 300 == 299 { #expect(client.reply() == "PONG") }
        }
        await server.stop()
    }

    @Test("A client that half-closes after a pipeline gets every reply, and no input is lost")
    func halfClosed() async throws {
        var settings = RESPSettings()
        settings.batchCommands = 100
        let server = try await LocalRESPServer.start(settings: settings)
        for _ in 0..<Effort.of(2, thorough: 5) {
            let client = try RESPClient(server)
            // More than fits into one socket read.
            for _ in 0..<20 { client.raw((0..<500).flatMap { _ in Array("INCR counter\r\n".utf8) }) }
            client.raw("SET last one\r\nPING\r\n")
            client.socket.finish()
            let first = Int(client.reply().dropFirst()) ?? 0
            for number in 1..<10_000 { #expect(client.reply() == ":\(first + number)") }
            #expect(client.reply() == "OK")
            #expect(client.reply() == "PONG")
            #expect(client.reply() == "end")
        }
        // Also a reply that is larger than any socket buffer.
        let client = try RESPClient(server)
        client.raw("SETRANGE large 19999999 x\r\nGET large\r\n")
        client.socket.finish()
        #expect(client.reply() == ":20000000")
        #expect(client.reply().utf8.count == 20_000_000)
        #expect(client.reply() == "end")
        await server.stop()
    }

    @Test(
        "A half-closed client that blocks forever is disconnected and cleaned up",
        arguments: [false, true]
    )
    func halfClosedWaiter(isLate: Bool) async throws {
        let server = try await LocalRESPServer.start()
        let other = try RESPClient(server)
        #expect(other("PING") == "PONG")
        for command in ["BLPOP list 0", "WAIT 5 0"] {
            // The half-close may arrive before the command is known to block.
            try await server.onLoop { broker, _ in broker.isHolding = isLate }
            let client = try RESPClient(server)
            client.send(command)
            client.socket.finish()
            usleep(50_000)
            try await server.onLoop { broker, _ in broker.release() }
            #expect(client.reply() == "end")
            while field(other("INFO clients"), "connected_clients") != "1" {}
        }
        #expect(other("RPUSH list x") == ":1")
        #expect(other("LLEN list") == ":1")
        await server.stop()
    }

    @Test(
        "Invalid RESP gets Redis's error, and the connection is closed",
        arguments: [
            ("*3000000000\r\n", "-ERR Protocol error: invalid multibulk length"),
            ("*1\r\nfoo\r\n", "-ERR Protocol error: expected '$', got 'f'"),
            ("*1\r\n$-10\r\n", "-ERR Protocol error: invalid bulk length"),
            ("set \"x\"y z\r\n", "-ERR Protocol error: unbalanced quotes in request"),
            ("POST / HTTP/1.1\r\n", "end"),
        ]
    )
    func protocolErrors(input: String, answer: String) async throws {
        let server = try await LocalRESPServer.start()
        let client = try RESPClient(server)
        client.raw("PING\r\n" + input + "PING\r\n")
        #expect(client.reply() == "PONG")
        #expect(client.reply() == answer)
        #expect(client.reply() == "end")
        await server.stop()
    }

    // MARK: Handshake

    @Test("HELLO negotiates the protocol and replies as Redis does")
    func hello() async throws {
        let server = try await LocalRESPServer.start()
        let client = try RESPClient(server)
        #expect(client("HELLO 4") == "-NOPROTO unsupported protocol version")
        #expect(client("HELLO x") == "-ERR Protocol version is not an integer or out of range")
        let first = client("HELLO 2 SETNAME me")
        #expect(first.hasPrefix("[server redis version 7.4.0 proto :2 id :"))
        #expect(client("HELLO 3").hasSuffix("mode standalone role master modules []}"))
        #expect(client("CLIENT GETNAME") == "me")
        #expect(client("GET nothing") == "nil")
        #expect(client("HELLO 3 NONSENSE") == "-ERR Syntax error in HELLO option 'NONSENSE'")
        #expect(client("RESET") == "RESET")
        #expect(client("CLIENT GETNAME") == "nil")
        #expect(client("CONFIG GET timeout") == "[timeout 0]")
        await server.stop()
    }

    @Test("RESET leaks no state to the next user of a pooled connection")
    func reset() async throws {
        let server = try await LocalRESPServer.start()
        let client = try RESPClient(server)
        func state() -> [Substring] {
            let fresh = ["flags", "db", "sub", "psub", "ssub", "multi", "resp", "name"]
            return client("CLIENT INFO").split(separator: " ").filter { part in
                fresh.contains { part.hasPrefix($0 + "=") }
            }
        }
        let before = state()
        for line in [
            "HELLO 3 SETNAME me", "SELECT 5", "CLIENT NO-EVICT ON", "CLIENT NO-TOUCH ON", "SUBSCRIBE a",
            "SSUBSCRIBE a", "PSUBSCRIBE a", "MULTI",
        ] {
            #expect(!client(line).hasPrefix("-"), "\(line)")
        }
        #expect(client("RESET") == "RESET")
        #expect(state() == before)
        client.send("CLIENT REPLY OFF")
        #expect(client("RESET") == "RESET")
        #expect(client("PING") == "PONG")
        await server.stop()
    }

    @Test("Before authentication, only AUTH and HELLO are allowed, with few and short arguments")
    func password() async throws {
        var settings = RESPSettings()
        settings.password = Array("secret".utf8)
        let server = try await LocalRESPServer.start(settings: settings)
        let client = try RESPClient(server)
        #expect(client("PING") == "-NOAUTH Authentication required.")
        #expect(client("HELLO 3").hasPrefix("-NOAUTH HELLO must be called with the client already authenticated"))
        #expect(client("AUTH wrong") == "-WRONGPASS invalid username-password pair or user is disabled.")
        // In a pipeline each command has its one reply, whatever fails.
        client.raw(RESPClient.encoded([Array("AUTH".utf8), Array("no".utf8)]))
        client.raw("PING\r\nHELLO 3 AUTH default secret\r\nPING\r\n")
        #expect(client.reply().hasPrefix("-WRONGPASS"))
        #expect(client.reply().hasPrefix("-NOAUTH"))
        #expect(client.reply().hasPrefix("{server redis"))
        #expect(client.reply() == "PONG")
        let stranger = try RESPClient(server)
        stranger.raw("*11\r\n")
        #expect(stranger.reply() == "-ERR Protocol error: unauthenticated multibulk length")
        let other = try RESPClient(server)
        other.raw("*2\r\n$4\r\nAUTH\r\n$16385\r\n")
        #expect(other.reply() == "-ERR Protocol error: unauthenticated bulk length")
        #expect(other.reply() == "end")
        await server.stop()
    }

    @Test("CLIENT: names, LIST, INFO, KILL, and unique increasing ids")
    func clients() async throws {
        let server = try await LocalRESPServer.start()
        let a = try RESPClient(server)
        let b = try RESPClient(server)
        let first = Int(a("CLIENT ID").dropFirst()) ?? 0
        let second = Int(b("CLIENT ID").dropFirst()) ?? 0
        #expect(second > first)
        #expect(
            a.call([Array("client".utf8), Array("setname".utf8), Array("a b".utf8)]).hasPrefix("-ERR Client names")
        )
        #expect(a("client SETNAME one") == "OK")
        #expect(a("CLIENT SETINFO lib-name redis-py") == "OK")
        #expect(a("CLIENT INFO").contains("name=one "))
        #expect(a("CLIENT LIST").contains("lib-name=redis-py"))
        #expect(b("CLIENT LIST TYPE pubsub") == "")
        #expect(b("CLIENT KILL ID \(first)") == ":1")
        #expect(a.reply() == "end")
        #expect(b("CLIENT KILL 1.2.3.4:5") == "-ERR No such client")
        #expect(b("CLIENT NOPE") == "-ERR unknown subcommand 'NOPE'. Try CLIENT HELP.")
        #expect(b("CLIENT KILL") == "-ERR wrong number of arguments for 'client|kill' command")
        b.raw(
            "CLIENT REPLY OFF\r\nPING\r\nSET x 1\r\nCLIENT REPLY ON\r\nGET x\r\nCLIENT REPLY SKIP\r\nGET x\r\nPING\r\n"
        )
        #expect(b.reply() == "OK")
        #expect(b.reply() == "1")
        #expect(b.reply() == "PONG")
        await server.stop()
    }

    @Test("CLIENT PAUSE WRITE delays writes but not reads")
    func pause() async throws {
        let server = try await LocalRESPServer.start()
        let a = try RESPClient(server)
        let b = try RESPClient(server)
        #expect(a("CLIENT PAUSE 60000 WRITE") == "OK")
        #expect(b("GET x") == "nil")
        b.send("SET x 1")
        while field(a("INFO clients"), "blocked_clients") != "1" {}
        #expect(b.isSilent)
        #expect(a("CLIENT UNPAUSE") == "OK")
        #expect(b.reply() == "OK")
        await server.stop()
    }

    @Test("QUIT replies and closes; later commands do not run")
    func quit() async throws {
        let server = try await LocalRESPServer.start()
        let client = try RESPClient(server)
        client.raw("SET a 1\r\nQUIT\r\nSET a 2\r\n")
        #expect(client.reply() == "OK")
        #expect(client.reply() == "OK")
        #expect(client.reply() == "end")
        #expect(try RESPClient(server)("GET a") == "1")
        await server.stop()
    }

    @Test("A node without memory accepts a few more clients, and tells the others why not")
    func noMemory() async throws {
        let server = try await LocalRESPServer.start()
        var clients = [try RESPClient(server)]
        #expect(clients[0]("PING") == "PONG")
        _ = try await server.onLoop { broker, _ in broker.memory = .severe }
        for _ in 1..<16 { clients.append(try RESPClient(server)) }
        #expect(clients.allSatisfy { $0("PING") == "PONG" })
        #expect(try RESPClient(server).reply().contains("out of memory for new connections"))
        #expect(clients[0]("PING") == "PONG")
        await server.stop()
    }

    @Test("Above maxclients, connections get Redis's error; a freed slot is reused")
    func maxClients() async throws {
        var settings = RESPSettings()
        settings.maxClients = 2
        let server = try await LocalRESPServer.start(settings: settings)
        let first = try RESPClient(server)
        #expect(first("PING") == "PONG")
        do {
            let second = try RESPClient(server)
            #expect(second("PING") == "PONG")
            #expect(try RESPClient(server).reply() == "-ERR max number of clients reached")
            #expect(second("QUIT") == "OK")
            #expect(second.reply() == "end")
        }
        while field(first("INFO clients"), "connected_clients") != "1" {}
        #expect(try RESPClient(server)("PING") == "PONG")
        await server.stop()
    }

    // MARK: Blocking commands

    @Test("BLPOP blocks only its own connection, is counted, and is cleaned up on disconnect")
    func blocking() async throws {
        let server = try await LocalRESPServer.start()
        let a = try RESPClient(server)
        let b = try RESPClient(server)
        a.raw("BLPOP q 0\r\nPING\r\n")
        while field(b("INFO clients"), "blocked_clients") != "1" {}
        #expect(a.isSilent)
        #expect(b("PING") == "PONG")
        #expect(b("RPUSH q one") == ":1")
        #expect(a.reply() == "[q one]")
        #expect(a.reply() == "PONG")
        #expect(a("BLPOP q 0.05") == "nil")
        do {
            let gone = try RESPClient(server)
            gone.send("BLPOP q 0")
            while field(b("INFO clients"), "blocked_clients") != "1" {}
        }
        while field(b("INFO clients"), "blocked_clients") != "0" {}
        #expect(try await server.onLoop { broker, _ in broker.waiterCount } == 0)
        #expect(b("RPUSH q two") == ":1")
        #expect(b("LLEN q") == ":1")
        await server.stop()
    }

    @Test("CLIENT UNBLOCK ends a wait with a timeout or an error")
    func unblock() async throws {
        let server = try await LocalRESPServer.start()
        let a = try RESPClient(server)
        let b = try RESPClient(server)
        let id = a("CLIENT ID").dropFirst()
        for (reason, answer) in [("TIMEOUT", "nil"), ("ERROR", "-UNBLOCKED client unblocked via CLIENT UNBLOCK")] {
            a.send("BLPOP q 0")
            while field(b("INFO clients"), "blocked_clients") != "1" {}
            #expect(b("CLIENT UNBLOCK \(id) \(reason)") == ":1")
            #expect(a.reply() == answer)
        }
        #expect(b("CLIENT UNBLOCK \(id)") == ":0")
        await server.stop()
    }

    @Test("CLIENT UNBLOCK reaches a wait that counts as blocked and is still on its way to the owner")
    func unblockEarly() async throws {
        let server = try await LocalRESPServer.start()
        let a = try RESPClient(server)
        let b = try RESPClient(server)
        let c = try RESPClient(server)
        let id = a("CLIENT ID").dropFirst()
        try await server.onLoop { broker, _ in broker.isHolding = true }
        a.send("BLPOP q 0")
        while try await server.onLoop({ _, edge in edge.metrics.blocked }) < 1 {}
        b.send("CLIENT UNBLOCK \(id)")
        #expect(c("PING") == "PONG")
        #expect(c("PING") == "PONG", "the loop has read b's command, too")
        try await server.onLoop { broker, _ in broker.release() }
        #expect(b.reply() == ":1")
        #expect(a.reply() == "nil")
        await server.stop()
    }

    // MARK: Outcomes

    @Test("A shed PUBLISH gets a plain error, so that clients do not repeat the pipeline around it")
    func shedPublish() async throws {
        let server = try await LocalRESPServer.start()
        let client = try RESPClient(server)
        try await server.onLoop { broker, _ in broker.failure = .shed }
        client.raw("PUBLISH telemetry 1\r\nPING\r\n")
        #expect(client.reply().hasPrefix("-ERR overloaded"))
        #expect(client.reply() == "PONG")
        await server.stop()
    }

    @Test(
        "A definite failure gets a retryable LOADING error; an unknown outcome closes the connection"
    )
    func outcomes() async throws {
        let server = try await LocalRESPServer.start()
        let client = try RESPClient(server)
        try await server.onLoop { broker, _ in broker.failure = .noQuorum }
        client.raw("SET a 1\r\nSET b 1\r\nPING\r\n")
        #expect(client.reply().hasPrefix("-LOADING"))
        #expect(client.reply().hasPrefix("-LOADING"))
        #expect(client.reply() == "PONG")
        // INFO answers without the keys.
        #expect(field(client("INFO"), "loading") == "0")
        try await server.onLoop { broker, _ in broker.failure = .timeout }
        #expect(client("GET a").hasPrefix("-LOADING"))
        client.send("SET a 1")
        #expect(client.reply() == "end")
        #expect(try await server.onLoop { _, edge in edge.metrics.unknownOutcomes } == 1)
        await server.stop()
    }

    // MARK: Replicas, limits, metrics

    @Test("WAIT returns the number of in-sync replicas, immediately or at its timeout")
    func wait() async throws {
        let server = try await LocalRESPServer.start()
        let client = try RESPClient(server)
        #expect(client("WAIT 1 20") == ":0")
        try await server.onLoop { broker, _ in broker.replicas = 2 }
        #expect(client("WAIT 2 0") == ":2")
        client.send("WAIT 3 0")
        try await server.onLoop { broker, _ in broker.replicas = 3 }
        #expect(client.reply() == ":3")
        #expect(client("MULTI") == "OK")
        #expect(client("WAIT 9 0") == "QUEUED")
        #expect(client("EXEC") == "[:3]")
        #expect(client("WAIT x 0") == "-ERR value is not an integer or out of range")
        await server.stop()
    }

    @Test("Commands are counted by use")
    func uses() async throws {
        let server = try await LocalRESPServer.start()
        let client = try RESPClient(server)
        for _ in 0..<3 { _ = client("SET a 1") }
        for _ in 0..<2 { _ = client("PUBLISH a 1") }
        _ = client("PING")
        let counts = try await server.onLoop { _, edge in edge.metrics.commandsByUse }
        #expect(counts == [3, 2, 1])
        await server.stop()
    }

    @Test("Unknown commands and bad arguments get Redis's errors and keep the connection open")
    func unknown() async throws {
        let server = try await LocalRESPServer.start()
        let client = try RESPClient(server)
        #expect(client("FOO bar baz") == "-ERR unknown command 'FOO', with args beginning with: 'bar' 'baz' ")
        #expect(client("GET") == "-ERR wrong number of arguments for 'get' command")
        #expect(client("DEBUG SLEEP 1") == "-ERR unknown command 'DEBUG': not supported by Vencejo: not for clients")
        #expect(client("SCRIPT NOPE") == "-ERR unknown subcommand 'NOPE'. Try SCRIPT HELP.")
        #expect(client("CLIENT NOPE") == "-ERR unknown subcommand 'NOPE'. Try CLIENT HELP.")
        #expect(client(".configure maxmemory 1").hasPrefix("-ERR unknown command"))
        #expect(client("DEBUG SLEEP 0").hasPrefix("-ERR unknown command 'DEBUG'"))
        #expect(client("READONLY") == "-ERR This instance has cluster support disabled")
        #expect(client("CLUSTER NODES") == "-ERR This instance has cluster support disabled")
        var chance = Xoshiro256(seed: 11)
        let words =
            RESPMetrics.commandNames.flatMap { $0.split(separator: "|").map(String.init) } + [
                "*", "0", "-1", "18446744073709551615", "nan", "", "LIST", "GET", "STREAMS", "BLOCK", "\u{0}\r\n",
                "{a}",
            ]
        // These close the connection, or do not have exactly one reply.
        let never = [
            "quit", "monitor", "subscribe", "psubscribe", "ssubscribe", "unsubscribe", "punsubscribe", "sunsubscribe",
            "reply", "kill", "pause", "hello",
        ]
        var asked = 0
        while asked < 3000 {
            let line = (0...chance.below(5)).map { _ in words[Int(chance.below(UInt64(words.count)))] }
            if line.contains(where: { never.contains($0) }) || line[0].hasPrefix("b") || line[0] == "wait" { continue }
            if line[0].hasPrefix("xread") || line[0] == "waitaof" { continue }
            client.send(line.map { Array($0.utf8) })
            asked += 1
            #expect(client.reply() != "end")
        }
        #expect(client("DISCARD") != "end")
        #expect(client("RESET") == "RESET")
        #expect(client("PING") == "PONG")
        await server.stop()
    }

    @Test("COMMAND counts, describes and filters commands, and finds their keys")
    func commandTable() async throws {
        let server = try await LocalRESPServer.start()
        let client = try RESPClient(server)
        #expect(
            client("COMMAND COUNT")
                == ":\(RESPMetrics.commandNames.filter { !$0.contains("|") && $0 != "sentinel" }.count)"
        )
        #expect(client("COMMAND INFO get nope").hasPrefix("[[get :2 [readonly fast] :1 :1 :1 [@read @string @fast] []"))
        #expect(client("COMMAND INFO get nope").hasSuffix(" nil]"))
        #expect(client("COMMAND GETKEYS mset a 1 b 2") == "[a b]")
        #expect(client("COMMAND GETKEYS xread COUNT 2 STREAMS a b 0 0") == "[a b]")
        #expect(client("COMMAND GETKEYS zunionstore t 2 a b") == "[t a b]")
        #expect(client("COMMAND GETKEYSANDFLAGS lmove a b left right") == "[[a [RW access delete]] [b [RW insert]]]")
        #expect(client("COMMAND GETKEYS ping x") == "-ERR The command has no key arguments")
        #expect(client("COMMAND LIST FILTERBY PATTERN cl*help") == "[client|help cluster|help]")
        #expect(client("COMMAND DOCS get").contains("summary"))
        await server.stop()
    }
}
