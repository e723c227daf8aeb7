import LocalRESP
import Primitives
import RESPServer
import TestKit
import Testing

@Suite("Client-side caching", .ownThread)
struct TrackingTests {
    private static func tracker(_ server: LocalRESPServer, _ options: String = "") throws -> RESPClient {
        let client = try RESPClient(server)
        _ = client("HELLO 3")
        #expect(client("CLIENT TRACKING ON " + options) == "OK")
        return client
    }

    /// A dialogue between clients and the server: `a> GET k` sends a command and reads the reply, and `a<` reads a
    /// message. `#c` stands for the id of client c. No step depends on timing: `y` is read in the transaction that lets
    /// it expire, and c waits for the end of its connection.
    private static let script = """
        a> CLIENT TRACKINGINFO
        a> CLIENT GETREDIR
        a> CLIENT CACHING YES
        a> CLIENT TRACKING maybe
        a> CLIENT TRACKING ON SOMETHING
        a> CLIENT TRACKING ON REDIRECT
        a> CLIENT TRACKING ON REDIRECT x
        a> CLIENT TRACKING ON REDIRECT 99999
        a> CLIENT TRACKING ON REDIRECT #c REDIRECT #c
        a> CLIENT TRACKING ON PREFIX a
        a> CLIENT TRACKING ON BCAST OPTIN
        a> CLIENT TRACKING ON OPTIN OPTOUT
        a> CLIENT TRACKING ON BCAST PREFIX ab PREFIX a
        a> CLIENT TRACKING ON
        a> CLIENT TRACKINGINFO
        a> CLIENT GETREDIR
        a> CLIENT TRACKING ON BCAST
        a> CLIENT CACHING YES
        a> GET k
        b> SET k 1
        a<
        b> SET k 2
        a> GET k
        a> SET k 3
        a<
        a> MGET x y
        b> MSET x 1 y 2
        a<
        a<
        a> GET x
        b> EVAL return(redis.call('del',KEYS[1])) 1 x
        a<
        a> GET y
        b> EXPIRE y 100
        a<
        a> GET y
        b> SET y 1
        a<
        a> MULTI
        a> PEXPIRE y 200
        a> TYPE y
        a> EXEC
        a<
        a> GET k
        b> FLUSHDB
        a<
        a> MULTI
        a> GET y
        a> INCR y
        a> EXEC
        a<
        a> CLIENT TRACKING OFF
        a> GET y
        b> INCR y
        a> CLIENT TRACKING ON OPTIN
        a> CLIENT CACHING NO
        a> CLIENT CACHING maybe
        a> CLIENT TRACKING ON OPTOUT
        a> GET k
        b> SET k 1
        a> CLIENT CACHING YES
        a> CLIENT TRACKINGINFO
        a> GET y
        a> CLIENT TRACKINGINFO
        a> GET k
        b> MSET k 1 y 2
        a<
        a> CLIENT CACHING YES
        a> MULTI
        a> GET k
        a> GET y
        a> EXEC
        a> CLIENT TRACKINGINFO
        b> SET k 1
        a<
        b> SET y 1
        a<
        a> CLIENT TRACKING OFF
        a> CLIENT TRACKING ON OPTOUT NOLOOP
        a> CLIENT CACHING YES
        a> CLIENT CACHING NO
        a> CLIENT TRACKINGINFO
        a> GET k
        a> GET y
        b> MSET k 1 y 2
        a<
        a> GET k
        a> GET y
        a> SET k 5
        b> SET y 5
        a<
        a> CLIENT TRACKING OFF
        a> CLIENT TRACKING ON BCAST PREFIX q: PREFIX p:
        a> CLIENT TRACKINGINFO
        a> CLIENT TRACKING ON BCAST PREFIX p:x
        b> MSET p:2 1 p:1 1 q:1 1 z 1
        a<
        a<
        b> FLUSHALL
        a<
        a> CLIENT TRACKING OFF
        a> CLIENT TRACKING ON BCAST
        a> CLIENT TRACKINGINFO
        b> SET anything 1
        a<
        a> CLIENT TRACKING OFF
        c> SUBSCRIBE __redis__:invalidate
        a> CLIENT TRACKING ON REDIRECT #c
        a> GET k
        b> SET k 1
        c<
        b> FLUSHALL
        c<
        a> GET k
        c> QUIT
        c<
        b> SET k 2
        a<
        a> CLIENT TRACKINGINFO
        a> CLIENT TRACKING ON
        a> CLIENT TRACKINGINFO
        a> CLIENT TRACKING OFF
        a> RESET
        """

    private static func play(_ port: Int) throws -> [String] {
        let clients = ["a": try RESPClient(port), "b": try RESPClient(port), "c": try RESPClient(port)]
        _ = clients["a"]!("HELLO 3")
        let id = String(clients["c"]!("CLIENT ID").dropFirst())
        return script.split(separator: "\n").map { line in
            let client = clients[String(line.prefix(1))]!
            let reply =
                line.hasSuffix("<") ? client.reply() : client(String(line.dropFirst(3)).replacing("#c", with: id))
            return "\(line): \(reply.replacing(":\(id)", with: ":#c"))"
        }
    }

    @Test("The replies, errors and invalidations are those of redis-server", .enabled(if: RedisProcess.isInstalled))
    func comparison() async throws {
        let server = try await LocalRESPServer.start()
        let redis = try RedisProcess(port: freePort())
        defer { redis.stop() }
        try redis.start()
        let theirs = try TrackingTests.play(redis.port)
        let ours = try TrackingTests.play(server.port)
        for (one, other) in zip(theirs, ours) where one != other { Issue.record("redis \(one) | here \(other)") }
        await server.stop()
    }

    @Test("An invalidation follows the replies to what was sent before the change, however late these are")
    func order() async throws {
        let server = try await LocalRESPServer.start()
        let client = try TrackingTests.tracker(server)
        let writer = try RESPClient(server)
        _ = writer("SET k old")
        try await server.onLoop { broker, _ in broker.isHolding = true }
        client.send("GET k")
        while try await server.onLoop({ broker, _ in broker.heldCount }) < 1 {}
        writer.send("SET k new")
        while try await server.onLoop({ broker, _ in broker.heldCount }) < 2 {}
        #expect(client.isSilent)
        try await server.onLoop { broker, _ in broker.release() }
        #expect(client.reply() == "old")
        #expect(client.reply() == ">[invalidate [k]]")
        #expect(client("GET k") == "new")
        await server.stop()
    }

    @Test("A RESP2 client without REDIRECT gets no invalidations; CLIENT LIST and INFO show tracking")
    func shown() async throws {
        let server = try await LocalRESPServer.start()
        let client = try RESPClient(server)
        let three = try TrackingTests.tracker(server, "BCAST PREFIX a PREFIX b")
        #expect(client("CLIENT TRACKING ON REDIRECT \(three("CLIENT ID").dropFirst())") == "OK")
        #expect(client("CLIENT INFO").contains(" flags=t "))
        #expect(three("CLIENT INFO").contains(" flags=tB "))
        #expect(client("CLIENT INFO").contains(" redir=\(three("CLIENT ID").dropFirst()) "))
        _ = client("MGET x y")
        let info = client("INFO")
        for (name, value) in [("clients", "2"), ("total_keys", "2"), ("total_items", "2"), ("total_prefixes", "2")] {
            #expect(field(info, "tracking_" + name) == value)
        }
        #expect(client("SET x 1") == "OK")
        #expect(three.reply() == ">[invalidate [x]]")
        _ = client("CLIENT TRACKING ON")
        _ = client("GET x")
        #expect(client("SET x 2") == "OK")
        #expect(client("PING") == "PONG")
        #expect(client("RESET") == "RESET")
        #expect(client("CLIENT INFO").contains(" flags=N "))
        #expect(client("CLIENT INFO").contains(" redir=-1 "))
        #expect(field(client("INFO"), "tracking_clients") == "1")
        await server.stop()
    }

    @Test("A broken redirection is reported, and keys evicted from a full table are invalidated")
    func lost() async throws {
        let server = try await LocalRESPServer.start()
        let client = try RESPClient(server)
        let other = try RESPClient(server)
        _ = client("HELLO 3")
        let id = other("CLIENT ID").dropFirst()
        #expect(client("CLIENT TRACKING ON REDIRECT \(id)") == "OK")
        _ = other("QUIT")
        _ = client("GET k")
        #expect(client("SET k 1") == "OK")
        #expect(client.reply() == ">[tracking-redir-broken :\(id)]")
        #expect(client("CLIENT TRACKINGINFO").contains("~[on broken_redirect]"))
        #expect(client("CLIENT INFO").contains(" flags=tR "))
        #expect(client("CLIENT TRACKING ON") == "OK")
        for key in ["k", "l", "m"] { _ = client("GET " + key) }
        // The reply waits for all shards, so the pushes may come first.
        let replies = [client("CONFIG SET tracking-table-max-keys 1"), client.reply(), client.reply()]
        #expect(replies.filter { $0 != "OK" } == [">[invalidate [k]]", ">[invalidate [l]]"])
        #expect(client("GET n") == "nil")
        #expect(client.reply() == ">[invalidate [m]]")
        await server.stop()
    }

    @Test("Until all nodes know how to report changes, tracking is refused")
    func level() async throws {
        let server = try await LocalRESPServer.start()
        try await server.onLoop { broker, _ in broker.featureLevel = 1 }
        let client = try RESPClient(server)
        #expect(client("CLIENT TRACKING ON").hasPrefix("-TRYAGAIN 'client|tracking' needs feature level 2"))
        #expect(client("CLIENT TRACKING OFF") == "OK")
        await server.stop()
    }

    @Test("The result of a blocked XREAD is invalidated")
    func blockedRead() async throws {
        let server = try await LocalRESPServer.start()
        let client = try TrackingTests.tracker(server)
        let writer = try RESPClient(server)
        client.send("XREAD BLOCK 0 STREAMS s 0")
        while field(writer("INFO clients"), "blocked_clients") != "1" {}
        _ = writer("XADD s 1-1 a b")
        var messages = (0..<3).map { _ in client.reply() }
        #expect(messages.removeLast() == ">[invalidate [s]]")
        #expect(messages.contains("{s [[1-1 [a b]]]}"))
        await server.stop()
    }

    /// A client that caches every reply until it is invalidated.
    private final class Cache {
        let client: RESPClient
        private(set) var copies: [String: String] = [:]
        /// The keys of the reads that are not answered, and nil for writes.
        private var asked: [String?] = []

        init(_ client: RESPClient) { self.client = client }

        func get(_ key: String) {
            client.send("GET \(key)")
            asked.append(key)
        }

        func set(_ key: String, _ value: Int) {
            client.send("SET \(key) \(value)")
            asked.append(nil)
        }

        func take() {
            let message = client.reply()
            if message == ">[invalidate nil]" {
                copies = [:]
            } else if message.hasPrefix(">[invalidate [") {
                copies[String(message.dropFirst(14).dropLast(2))] = nil
            } else if let key = asked.removeFirst() {
                copies[key] = message
            }
        }

        func takeAll() { while !asked.isEmpty || !client.isSilent { take() } }
    }

    @Test("Random pipelines with late answers: every cached value ends up current", arguments: 1...6)
    func random(seed: UInt64) async throws {
        let server = try await LocalRESPServer.start()
        var random = Xoshiro256(seed: seed)
        let caches = try ["", "NOLOOP", ""].map { Cache(try TrackingTests.tracker(server, $0)) }
        for round in 0..<600 {
            let cache = caches[Int(random.below(3))]
            let key = "k\(random.below(4))"
            switch random.below(12) {
            case 0: try await server.onLoop { broker, _ in broker.isHolding = true }
            case 1: try await server.onLoop { broker, _ in broker.release() }
            case 2, 3:
                let count = Int(random.below(3))
                try await server.onLoop { broker, _ in broker.release(min(count, broker.heldCount)) }
            case 4: while !cache.client.isSilent { cache.take() }
            case 5...9: cache.get(key)
            // A NOLOOP client cannot order its own writes against its own reads.
            default: caches[0].set(key, round)
            }
        }
        try await server.onLoop { broker, _ in broker.release() }
        for cache in caches { cache.takeAll() }
        // Invalidations in flight arrive before this reply.
        for cache in caches {
            cache.get("last")
            cache.takeAll()
        }
        let reader = try RESPClient(server)
        for cache in caches {
            for (key, copy) in cache.copies { #expect(reader("GET " + key) == copy, "seed \(seed), \(key)") }
        }
        await server.stop()
    }
}
