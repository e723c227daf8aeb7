import Glibc
import LocalRESP
import Primitives
import TestKit
import Testing

@testable import RESPServer

@Suite("Commands in flight", .ownThread)
struct FlightTests {
    /// Returns once the server has read as much of the clients' input as backpressure allows.
    private func settle(_ server: LocalRESPServer) throws {
        let other = try RESPClient(server)
        for _ in 0..<3 { #expect(other("ECHO x") == "x") }
    }

    @Test("Writes are pipelined, later reads see them, and other kinds of commands wait")
    func kinds() async throws {
        let server = try await LocalRESPServer.start()
        let client = try RESPClient(server)
        func metrics() async throws -> RESPMetrics { try await server.onLoop { _, edge in edge.metrics } }
        try await server.onLoop { broker, _ in broker.isHolding = true }
        for (number, line) in ["SET a 1", "INCR a", "GET a", "SET a 5"].enumerated() {
            client.send(line)
            while try await metrics().batches <= number {}
        }
        client.raw("PUBLISH c x\r\nPING\r\nSET a 6\r\n")
        try settle(server)
        var seen = try await metrics()
        #expect(seen.batches == 4 && seen.batchesReadOnly == 0 && seen.publishes == 0)
        #expect(client.isSilent)
        try await server.onLoop { broker, _ in broker.release() }
        for answer in ["OK", ":2", "2", "OK", ":0", "PONG", "OK"] { #expect(client.reply() == answer) }

        // A write must not overtake a read that bypasses the log.
        try await server.onLoop { broker, _ in broker.isHolding = true }
        client.send("GET a")
        while try await metrics().batchesReadOnly < 1 {}
        client.send("SET a 7")
        try settle(server)
        seen = try await metrics()
        #expect(seen.batches == 6)
        try await server.onLoop { broker, _ in broker.release() }
        #expect(client.reply() == "6")
        #expect(client.reply() == "OK")
        await server.stop()
    }

    @Test("A publish without an answer does not hold up the replies before it, and SLOWLOG shows them shortened")
    func incompleteBurst() async throws {
        let server = try await LocalRESPServer.start()
        let client = try RESPClient(server)
        let shown = String(repeating: "x", count: 128)
        #expect(client("CONFIG SET slowlog-log-slower-than 0") == "OK")
        try await server.onLoop { broker, _ in broker.isHolding = true }
        client.raw(String(repeating: "PUBLISH c \(shown)yz\r\n", count: 20))
        while try await server.onLoop({ broker, _ in broker.heldCount }) < 20 {}
        try await server.onLoop { broker, _ in broker.release(19) }
        for _ in 0..<19 { try #require(client.reply() == ":0") }
        try await server.onLoop { broker, _ in broker.release() }
        #expect(client.reply() == ":0")
        #expect(client("SLOWLOG GET 1").contains("[PUBLISH c \(shown)... (2 more bytes)]"))
        await server.stop()
    }

    @Test("Consecutive publishes of a transaction are in flight together, and its replies keep their order")
    func publishesInTransaction() async throws {
        let server = try await LocalRESPServer.start()
        let (client, listener) = (try RESPClient(server), try RESPClient(server))
        _ = listener("SUBSCRIBE heard")
        let run = ["PUBLISH c x", "PUBLISH heard x", "PUBLISH \u{1}shard:c x", "SPUBLISH c x", "PUBLISH heard y"]
        #expect(client("MULTI") == "OK")
        for line in run + ["ECHO between"] + run { #expect(client(line) == "QUEUED") }
        try await server.onLoop { broker, _ in broker.isHolding = true }
        client.send("EXEC")
        while try await server.onLoop({ broker, _ in broker.heldCount }) < 4 {}
        try settle(server)
        #expect(try await server.onLoop { broker, _ in broker.heldCount } == 4, "ECHO waits for them")
        try await server.onLoop { broker, _ in broker.release() }
        let reply = client.reply()
        let replies = run.map { client($0) }.joined(separator: " ")
        #expect(reply == "[\(replies) between \(replies)]")
        await server.stop()
    }

    @Test("A transaction may have more publishes than can be in flight")
    func manyPublishesInTransaction() async throws {
        let server = try await LocalRESPServer.start()
        let client = try RESPClient(server)
        let count = 2 * RESPSettings().publishesInFlight + 1
        client.raw("MULTI\r\n" + String(repeating: "PUBLISH c x\r\n", count: count) + "EXEC\r\nECHO after\r\n")
        for _ in 0...count { _ = client.reply() }
        #expect(client.reply() == "[" + Array(repeating: ":0", count: count).joined(separator: " ") + "]")
        #expect(client.reply() == "after")
        await server.stop()
    }

    @Test("A burst holds its replies until its deadline or its first error", arguments: [false, true])
    func endOfBurst(fails: Bool) {
        var bursts = PublishBursts()
        for request in 1...UInt64(16) { bursts.add(request, longest: 256, at: .zero) }
        bursts.close(at: .zero)
        bursts.noteAnswer(to: 1, isFailure: false)
        bursts.expire(at: Instant.zero + .milliseconds(19))
        #expect(bursts.holds(1))
        bursts.noteAnswer(to: 9, isFailure: fails)
        #expect(bursts.holds(1) != fails)
        bursts.expire(at: Instant.zero + .milliseconds(20))
        #expect(bursts.isEmpty)
    }

    @Test("A full SLOWLOG drops its oldest entries")
    func fullSlowlog() async throws {
        let server = try await LocalRESPServer.start()
        let client = try RESPClient(server)
        #expect(client("CONFIG SET slowlog-log-slower-than 0 slowlog-max-len 2") == "OK")
        for channel in ["a", "b", "c"] { #expect(client("PUBLISH \(channel) x") == ":0") }
        let entries = client("SLOWLOG GET")
        #expect(["a", "b", "c"].filter { entries.contains("[PUBLISH \($0) x]") } == ["b", "c"])
        await server.stop()
    }

    @Test("Answers are consumed in request order, whatever order they arrive in, and none is retained")
    func table() {
        var flight = Flight<String, Int>()
        func answer(_ number: UInt64, _ answer: Int) -> Bool { flight.answer(number, answer) }
        for number in 1...3 { flight.add("request \(number)", number: UInt64(number), bytes: 10 * number) }
        #expect(flight.count == 3 && flight.taken == 3 && flight.bytes == 60)
        #expect(answer(3, 33))
        #expect(flight.next() == nil)
        #expect(answer(1, 11))
        #expect(flight.next()! == (request: "request 1", answer: 11, bytes: 10))
        #expect(flight.next() == nil && flight.bytes == 50)
        #expect(!answer(1, 0) && !answer(4, 0), "it is answered, and there is none")
        #expect(answer(2, 22))
        #expect(flight.next()?.answer == 22 && flight.next()?.answer == 33)
        #expect(flight.isEmpty && flight.bytes == 0)
        // Other kinds of requests have used the numbers in between.
        flight.add("request 9", number: 9, bytes: 5, answer: 99)
        #expect(flight.taken == 1 && !answer(3, 0))
        #expect(flight.next()! == (request: "request 9", answer: 99, bytes: 5))
    }

    @Test("A client that writes once and then only reads goes back to bypassing the log")
    func readsReturn() async throws {
        let server = try await LocalRESPServer.start()
        let client = try RESPClient(server)
        try await server.onLoop { broker, _ in broker.isHolding = true }
        client.send("SET a 1")
        while try await server.onLoop({ _, edge in edge.metrics.batches }) < 1 {}
        client.send("GET a")
        while try await server.onLoop({ _, edge in edge.metrics.batches }) < 2 {}
        // The write is answered, the read is not.
        try await server.onLoop { broker, _ in broker.release(1) }
        #expect(client.reply() == "OK")
        client.send("GET a")
        try settle(server)
        #expect(try await server.onLoop { _, edge in edge.metrics.batches } == 2)
        try await server.onLoop { broker, _ in broker.release(1) }
        #expect(client.reply() == "1")
        while try await server.onLoop({ _, edge in edge.metrics.batchesReadOnly }) < 1 {}
        try await server.onLoop { broker, _ in broker.release() }
        #expect(client.reply() == "1")
        await server.stop()
    }

    @Test("The rest of a command is read while others are in flight", arguments: ["PUBLISH", "SET"])
    func pieces(command: String) async throws {
        let server = try await LocalRESPServer.start()
        let client = try RESPClient(server)
        try await server.onLoop { broker, _ in broker.isHolding = true }
        client.raw("\(command) c 1\r\n\(command) c")
        while try await server.onLoop({ _, edge in edge.metrics.batches + edge.metrics.publishes }) < 1 {}
        client.raw(" 2\r\n")
        while try await server.onLoop({ _, edge in edge.metrics.batches + edge.metrics.publishes }) < 2 {}
        #expect(client.isSilent)
        try await server.onLoop { broker, _ in broker.release() }
        for _ in 0..<2 { #expect(client.reply() == (command == "SET" ? "OK" : ":0")) }
        await server.stop()
    }

    @Test(
        "Bytes in flight are limited per connection and in total; excess commands wait and do not fail"
    )
    func bounds() async throws {
        var settings = RESPSettings()
        settings.batchesInFlight = 3
        settings.batchBytes = 1000
        settings.publishesInFlight = 10
        settings.bytesInFlight = 10_000
        settings.nodeBytesInFlight = 20_000
        let server = try await LocalRESPServer.start(settings: settings)
        let value = [UInt8](repeating: 120, count: 300)
        let clients = try (0..<6).map { _ in try RESPClient(server) }
        try await server.onLoop { broker, _ in broker.isHolding = true }
        for (number, client) in clients.enumerated() {
            let words = number % 2 == 0 ? ["RPUSH", "list\(number)"] : ["PUBLISH", "c"]
            let command = RESPClient.encoded(words.map { Array($0.utf8) } + [value])
            for _ in 0..<50 { client.raw(command + command) }
        }
        try settle(server)
        let (seen, bytes) = try await server.onLoop { _, edge in (edge.metrics, edge.bytesInFlight) }
        #expect((1...9).contains(seen.batches))
        #expect((3...30).contains(seen.publishes))
        #expect(bytes <= 20_000 + 6 * 1500)
        // What is gathered meanwhile comes in larger batches.
        try await server.onLoop { broker, _ in broker.release() }
        for (number, client) in clients.enumerated() {
            for count in 1...100 { #expect(client.reply() == (number % 2 == 0 ? ":\(count)" : ":0")) }
        }
        #expect(try await server.onLoop { _, edge in edge.bytesInFlight } == 0)

        // A client that disconnects frees its share of the budget.
        try await server.onLoop { broker, _ in broker.isHolding = true }
        clients[0].send("SET a 1")
        clients[1].send("PUBLISH a 1")
        while try await server.onLoop({ broker, _ in broker.heldCount }) < 2 {}
        #expect(try await server.onLoop { _, edge in edge.bytesInFlight } > 0)
        #expect(clients[2]("CLIENT KILL SKIPME YES") == ":5")
        #expect(try await server.onLoop { _, edge in edge.bytesInFlight } == 0)
        try await server.onLoop { broker, _ in broker.release() }
        await server.stop()
    }

    @Test("A client that keeps publishing to its own channel gets each message soon after its reply")
    func ownMessages() async throws {
        var settings = RESPSettings()
        settings.publishesInFlight = 8
        let server = try await LocalRESPServer.start(settings: settings)
        let client = try RESPClient(server)
        _ = client("HELLO 3")
        _ = client("SUBSCRIBE c")
        client.raw((0..<500).flatMap { Array("PUBLISH c \($0)\r\n".utf8) })
        var (replies, messages) = (0, 0)
        while messages < 500 {
            let next = client.reply()
            if next == ":1" {
                replies += 1
            } else {
                #expect(next == ">[message c \(messages)]")
                messages += 1
            }
            #expect((0...8).contains(replies - messages))
        }
        await server.stop()
    }

    @Test(
        "A pipeline gets the same replies as sequential commands, however it is split or delayed",
        arguments: [1, 3]
    )
    func likeOneByOne(keyPartitions: Int) async throws {
        var settings = RESPSettings()
        settings.batchesInFlight = 3
        settings.batchCommands = 5
        settings.batchBytes = 500
        settings.publishesInFlight = 7
        settings.bytesInFlight = 3000
        let pipelined = try await LocalRESPServer.start(settings: settings, keyPartitions: keyPartitions)
        let plain = try await LocalRESPServer.start(keyPartitions: keyPartitions)
        let (client, other) = (try RESPClient(pipelined), try RESPClient(plain))
        var random = Xoshiro256(seed: 5)
        func below(_ bound: Int) -> Int { Int(random.below(UInt64(bound))) }
        for _ in 0..<Effort.of(15, thorough: 60) {
            var input: [UInt8] = []
            var expected: [String] = []
            var isInTransaction = false
            for _ in 0..<100 {
                let key = "k\(below(4))"
                let line: String
                switch below(24) {
                case 0...6: line = "APPEND \(key) \(String(repeating: "x", count: below(3) == 0 ? below(600) : 3))"
                case 7...9: line = "STRLEN \(key)"
                case 10: line = "DEL \(key)"
                case 11...13: line = "INCR n\(key)"
                case 14...16: line = "PUBLISH \(below(5) == 0 ? "\u{1}shard:" : "")c x"
                case 17: line = "ECHO \(key)"
                case 18: line = "DBSIZE"
                case 19: line = "SELECT \(below(3))"
                case 20: line = "NOSUCH \(key)"
                case 21: line = isInTransaction ? "EXEC" : "WATCH \(key)"
                case 22: line = isInTransaction ? "DISCARD" : "MULTI"
                default: line = "BLPOP l\(key) 0.001"
                }
                let isSilent = !isInTransaction && below(20) == 0
                if line == "MULTI" { isInTransaction = true }
                if line == "EXEC" || line == "DISCARD" { isInTransaction = false }
                if isSilent { input += Array("CLIENT REPLY SKIP\r\n".utf8) }
                input += Array((line + "\r\n").utf8)
                let reply = other(line)
                if !isSilent { expected.append(reply) }
            }
            if isInTransaction {
                input += Array("EXEC\r\n".utf8)
                expected.append(other("EXEC"))
            }
            var sent = 0
            while sent < input.count {
                let next = min(input.count, sent + 1 + below(below(2) == 0 ? 20 : 2000))
                let isHolding = below(2) == 0
                try await pipelined.onLoop { broker, _ in
                    broker.release()
                    broker.isHolding = isHolding
                }
                client.raw(Array(input[sent..<next]))
                sent = next
            }
            try await pipelined.onLoop { broker, _ in broker.release() }
            for answer in expected { #expect(client.reply() == answer) }
            #expect(client.isSilent)
        }
        await pipelined.stop()
        await plain.stop()
    }
}
