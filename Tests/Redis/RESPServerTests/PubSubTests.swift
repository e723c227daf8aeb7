import Hubs
import LocalRESP
import Locks
import Primitives
import RESPServer
import Rooms
import TestKit
import Testing

@Suite("Channels", .ownThread)
struct PubSubTests {
    @Test("Messages reach RESP2 and RESP3 subscribers; browsers' messages arrive as plain payloads")
    func bridge() async throws {
        let server = try await LocalRESPServer.start()
        let (two, three, publisher) = (try RESPClient(server), try RESPClient(server), try RESPClient(server))
        _ = three("HELLO 3")
        #expect(two("SUBSCRIBE news") == "[subscribe news :1]")
        #expect(three("SUBSCRIBE news") == ">[subscribe news :1]")
        #expect(publisher("PUBLISH news hello") == ":2")
        #expect(two.reply() == "[message news hello]")
        #expect(three.reply() == ">[message news hello]")
        try await server.onLoop { broker, _ in
            broker.publishFromElsewhere(RoomName("news"), Array("{\"a\":1}".utf8), isJSON: true)
        }
        #expect(two.reply() == "[message news {\"a\":1}]")
        #expect(three.reply() == ">[message news {\"a\":1}]")
        #expect(publisher("PUBLISH nobody hello") == ":0")
        await server.stop()
    }

    @Test("The count of bytes sent includes replies and each subscriber's copy of a message")
    func bytesSent() async throws {
        let server = try await LocalRESPServer.start()
        let (first, second, publisher) = (try RESPClient(server), try RESPClient(server), try RESPClient(server))
        for client in [first, second] { #expect(client("SUBSCRIBE news") == "[subscribe news :1]") }
        let before = try await server.onLoop { _, edge in edge.metrics.bytesOut }
        #expect(publisher("PUBLISH news hello") == ":2")
        for client in [first, second] { #expect(client.reply() == "[message news hello]") }
        let after = try await server.onLoop { _, edge in edge.metrics.bytesOut }
        let message = RESPClient.encoded(commands: [["message", "news", "hello"]])
        let expected: Int = 2 * message.count + ":2\r\n".utf8.count
        #expect(after - before == UInt64(expected))
        await server.stop()
    }

    @Test("Each name is acknowledged with Redis's count, duplicates too; without names, a nil is sent")
    func acknowledgements() async throws {
        let server = try await LocalRESPServer.start()
        let client = try RESPClient(server)
        client.send("SUBSCRIBE a b a")
        for answer in ["[subscribe a :1]", "[subscribe b :2]", "[subscribe a :2]"] { #expect(client.reply() == answer) }
        #expect(client("PSUBSCRIBE p*") == "[psubscribe p* :3]")
        #expect(client("SSUBSCRIBE s") == "[ssubscribe s :1]")
        client.send("UNSUBSCRIBE")
        #expect(client.reply() == "[unsubscribe a :2]")
        #expect(client.reply() == "[unsubscribe b :1]")
        #expect(client("UNSUBSCRIBE") == "[unsubscribe nil :1]")
        #expect(client("UNSUBSCRIBE x") == "[unsubscribe x :1]")
        #expect(client("PUNSUBSCRIBE") == "[punsubscribe p* :0]")
        #expect(client("SUNSUBSCRIBE") == "[sunsubscribe s :0]")
        #expect(try await server.onLoop { broker, _ in broker.subscriptionCount } == 0)
        await server.stop()
    }

    @Test("A subscription to thousands of channels is made in windows, and acknowledged in order")
    func manyChannels() async throws {
        let server = try await LocalRESPServer.start()
        let client = try RESPClient(server)
        let names = (1...1300).map { "c\($0)" }
        client.send("SUBSCRIBE " + (names + ["c7"]).joined(separator: " "))
        let wanted = names.enumerated().map { "[subscribe \($1) :\($0 + 1)]" } + ["[subscribe c7 :1300]"]
        #expect(wanted.map { _ in client.reply() } == wanted)
        #expect(try await server.onLoop { broker, _ in broker.subscriptionCount } == 1300)
        await server.stop()
    }

    @Test("Unsubscribing from many channels takes several ticks; the next command waits", arguments: [false, true])
    func leavingMany(byReset: Bool) async throws {
        let server = try await LocalRESPServer.start()
        let client = try RESPClient(server)
        let names = (1...5000).map { "c\($0)" }
        client.send("SUBSCRIBE " + names.joined(separator: " "))
        for _ in names { _ = client.reply() }
        let counts = Lock<Set<Int>>([])
        try await server.atEveryTick { broker in
            let count = broker.subscriptionCount
            _ = counts.withLock { $0.insert(count) }
        }
        client.send(byReset ? "RESET" : "UNSUBSCRIBE")
        client.send("PING")
        let wanted = byReset ? ["RESET"] : names.enumerated().map { "[unsubscribe \($1) :\(4999 - $0)]" }
        #expect(wanted.map { _ in client.reply() } == wanted)
        #expect(client.reply() == "PONG")
        #expect(!counts.withLock { $0 }.isSubset(of: [0, 5000]), "the loop has served others in between")
        #expect(try await server.onLoop { _, edge in edge.metrics.subscribers } == 0)
        await server.stop()
    }

    @Test("A RESP2 subscriber is restricted as in Redis, and PING replies in message form")
    func subscriberMode() async throws {
        let server = try await LocalRESPServer.start()
        let client = try RESPClient(server)
        _ = client("SUBSCRIBE a")
        #expect(client("GET x").hasPrefix("-ERR Can't execute 'get': only (P|S)SUBSCRIBE"))
        #expect(client("PING") == "[pong ]")
        #expect(client("PING redis-py-health-check") == "[pong redis-py-health-check]")
        #expect(client("RESET") == "RESET")
        #expect(client("GET x") == "nil")
        _ = client("SSUBSCRIBE a")
        #expect(client("GET x").hasPrefix("-ERR Can't execute 'get'"))
        let three = try RESPClient(server)
        _ = three("HELLO 3")
        _ = three("SUBSCRIBE a")
        #expect(three("GET x") == "nil")
        #expect(three("PING") == "PONG")
        await server.stop()
    }

    @Test("A message is delivered once per channel and matching pattern, in publish order")
    func patterns() async throws {
        let server = try await LocalRESPServer.start()
        let (client, publisher) = (try RESPClient(server), try RESPClient(server))
        client.send("PSUBSCRIBE n* news.?")
        _ = (client.reply(), client.reply())
        _ = client("SUBSCRIBE news.1")
        publisher.raw("PUBLISH news.1 a\r\nPUBLISH news.1 b\r\nPUBLISH other c\r\n")
        for answer in [":3", ":3", ":0"] { #expect(publisher.reply() == answer) }
        for text in ["a", "b"] {
            #expect(client.reply() == "[message news.1 \(text)]")
            #expect(client.reply() == "[pmessage n* news.1 \(text)]")
            #expect(client.reply() == "[pmessage news.? news.1 \(text)]")
        }
        await server.stop()
    }

    @Test("Pipelined publishes keep their order and have one reply each")
    func order() async throws {
        var settings = RESPSettings()
        settings.publishesInFlight = 16
        let server = try await LocalRESPServer.start(settings: settings)
        let (client, publisher) = (try RESPClient(server), try RESPClient(server))
        _ = client("SUBSCRIBE c")
        var bytes: [UInt8] = []
        for number in 0..<1000 {
            bytes += RESPClient.encoded([Array("publish".utf8), Array("c".utf8), Array("\(number)".utf8)])
        }
        bytes += RESPClient.encoded([Array("ping".utf8)])
        publisher.raw(bytes)
        for _ in 0..<1000 { #expect(publisher.reply() == ":1") }
        #expect(publisher.reply() == "PONG")
        for number in 0..<1000 { #expect(client.reply() == "[message c \(number)]") }
        await server.stop()
    }

    @Test("An immediate refusal of a publish keeps its position among the replies")
    func refusedInTurn() async throws {
        let server = try await LocalRESPServer.start()
        let publisher = try RESPClient(server)
        try await server.onLoop { broker, _ in broker.isHolding = true }
        publisher.raw("PUBLISH c 1\r\nPUBLISH \u{1}shard:c 2\r\nPUBLISH c 3\r\nPUBLISH \"\" 4\r\nPING\r\n")
        while try await server.onLoop({ _, edge in edge.metrics.publishes }) < 2 {}
        #expect(publisher.isSilent)
        try await server.onLoop { broker, _ in broker.release() }
        #expect(publisher.reply() == ":0")
        #expect(publisher.reply().hasPrefix("-ERR invalid channel"))
        #expect(publisher.reply() == ":0")
        #expect(publisher.reply().hasPrefix("-ERR invalid channel"))
        #expect(publisher.reply() == "PONG")
        await server.stop()
    }

    @Test("No message comes before the acknowledgement of its channel")
    func heldBack() async throws {
        let server = try await LocalRESPServer.start()
        let client = try RESPClient(server)
        try await server.onLoop { broker, _ in broker.isHolding = true }
        client.send("SUBSCRIBE a b")
        while try await server.onLoop({ broker, _ in broker.subscriptionCount }) < 2 {}
        try await server.onLoop { broker, _ in
            broker.publishFromElsewhere(RoomName("a"), Array("early".utf8), isJSON: false)
        }
        try await server.onLoop { broker, _ in broker.release() }
        #expect(client.reply() == "[subscribe a :1]")
        #expect(client.reply() == "[subscribe b :2]")
        #expect(client.reply() == "[message a early]")
        await server.stop()
    }

    @Test("A subscriber that reads too slowly is closed and counted; the others get everything")
    func slow() async throws {
        var settings = RESPSettings()
        settings.pubsubOutput = RESPSettings.OutputLimit(hard: 1 << 20, soft: 0, seconds: 0)
        let server = try await LocalRESPServer.start(settings: settings)
        let slow = try RESPClient(server, receiveBuffer: 4096)
        let (good, publisher) = (try RESPClient(server), try RESPClient(server))
        _ = slow("SUBSCRIBE c")
        _ = good("SUBSCRIBE c")
        let payload = [UInt8](repeating: 120, count: 100_000)
        var closed: UInt64 = 0
        var sent = 0
        while closed == 0, sent < 2000 {
            _ = publisher.call([Array("publish".utf8), Array("c".utf8), payload])
            sent += 1
            #expect(good.reply().count == payload.count + 12)
            closed = try await server.onLoop { _, edge in edge.metrics.slowSubscribers }
        }
        #expect(closed == 1)
        #expect(publisher("PUBLISH c x") == ":1")
        #expect(good.reply() == "[message c x]")
        await server.stop()
    }

    @Test("Shard channels are separate from channels, and their internal names are reserved")
    func shardChannels() async throws {
        let server = try await LocalRESPServer.start()
        let (a, b, publisher) = (try RESPClient(server), try RESPClient(server), try RESPClient(server))
        #expect(a("SSUBSCRIBE c") == "[ssubscribe c :1]")
        #expect(b("SUBSCRIBE c") == "[subscribe c :1]")
        #expect(b("PSUBSCRIBE *") == "[psubscribe * :2]")
        #expect(publisher("SPUBLISH c one") == ":1")
        #expect(publisher("PUBLISH c two") == ":2")
        #expect(a.reply() == "[smessage c one]")
        #expect(b.reply() == "[message c two]")
        #expect(b.reply() == "[pmessage * c two]")
        #expect(publisher("PUBSUB SHARDCHANNELS") == "[c]")
        #expect(publisher("PUBSUB SHARDNUMSUB c d") == "[c :1 d :0]")
        #expect(publisher("PUBSUB CHANNELS") == "[c]")
        #expect(publisher("SUBSCRIBE \u{1}shard:c").hasPrefix("-ERR invalid channel"))
        await server.stop()
    }

    @Test("PUBSUB reports the current subscriptions")
    func questions() async throws {
        let server = try await LocalRESPServer.start()
        let (a, b, c) = (try RESPClient(server), try RESPClient(server), try RESPClient(server))
        a.send("SUBSCRIBE one two")
        _ = (a.reply(), a.reply())
        _ = b("SUBSCRIBE one")
        a.send("PSUBSCRIBE x* y*")
        _ = (a.reply(), a.reply())
        _ = b("PSUBSCRIBE x*")
        #expect(c("PUBSUB CHANNELS") == "[one two]")
        #expect(c("PUBSUB CHANNELS t*") == "[two]")
        #expect(c("PUBSUB NUMSUB one two three") == "[one :2 two :1 three :0]")
        #expect(c("PUBSUB NUMSUB") == "[]")
        #expect(c("PUBSUB NUMPAT") == ":2")
        let info = c("INFO stats")
        #expect(field(info, "pubsub_channels") == "2")
        #expect(field(info, "pubsub_patterns") == "2")
        await server.stop()
    }

    @Test("A subscriber that disconnects leaks no subscription")
    func gone() async throws {
        let server = try await LocalRESPServer.start()
        let other = try RESPClient(server)
        do {
            let client = try RESPClient(server)
            client.send("SUBSCRIBE a")
            _ = client.reply()
            client.send("PSUBSCRIBE b*")
            _ = client.reply()
        }
        while field(other("INFO clients"), "connected_clients") != "1" {}
        #expect(try await server.onLoop { broker, _ in broker.subscriptionCount } == 0)
        #expect(field(other("INFO stats"), "pubsub_patterns") == "0")
        #expect(field(other("INFO clients"), "pubsub_clients") == "0")
        await server.stop()
    }

    @Test(
        "A client that disconnects with subscriptions in flight leaks none",
        arguments: ["PSUBSCRIBE", "SUBSCRIBE", "SSUBSCRIBE"]
    )
    func goneEarly(command: String) async throws {
        let server = try await LocalRESPServer.start()
        let other = try RESPClient(server)
        #expect(other("PING") == "PONG")
        try await server.onLoop { broker, _ in broker.isHolding = true }
        let client = try RESPClient(server)
        client.send("\(command) a b")
        while try await server.onLoop({ broker, _ in broker.subscriptionCount }) < 2 {}
        #expect(other("CLIENT KILL SKIPME YES") == ":1")
        #expect(client.reply() == "end")
        try await server.onLoop { broker, _ in broker.release() }
        #expect(other("PUBSUB NUMPAT") == ":0")
        #expect(try await server.onLoop { broker, _ in broker.subscriptionCount } == 0)
        #expect(other("PUBLISH a x") == ":0")
        #expect(field(other("INFO clients"), "pubsub_clients") == "0")
        await server.stop()
    }

    @Test("Channel names and the number of subscriptions are limited")
    func bounds() async throws {
        var settings = RESPSettings()
        settings.subscriptions = 2
        settings.channelBytes = 10
        let server = try await LocalRESPServer.start(settings: settings)
        let client = try RESPClient(server)
        #expect(client("SUBSCRIBE a b c").hasPrefix("-ERR too many subscriptions"))
        #expect(client("SUBSCRIBE elevenbytes").hasPrefix("-ERR invalid channel"))
        #expect(client("PUBLISH elevenbytes x").hasPrefix("-ERR invalid channel"))
        #expect(client("SUBSCRIBE tenbytes10") == "[subscribe tenbytes10 :1]")
        #expect(client("SSUBSCRIBE a") == "[ssubscribe a :1]")
        for command in ["SUBSCRIBE", "SSUBSCRIBE", "PSUBSCRIBE"] {
            #expect(client("\(command) b").hasPrefix("-ERR too many subscriptions"))
        }
        await server.stop()
    }

    @Test("Unsubscribing from one pattern does not affect the others")
    func patternGivenUp() async throws {
        let server = try await LocalRESPServer.start()
        let (client, publisher) = (try RESPClient(server), try RESPClient(server))
        client.send("PSUBSCRIBE a* b* c*")
        _ = (client.reply(), client.reply(), client.reply())
        #expect(client("PUNSUBSCRIBE a*") == "[punsubscribe a* :2]")
        #expect(client("PUNSUBSCRIBE b*") == "[punsubscribe b* :1]")
        for (channel, count) in [("a1", 0), ("b1", 0), ("c1", 1)] {
            #expect(publisher("PUBLISH \(channel) x") == ":\(count)")
        }
        #expect(client.reply() == "[pmessage c* c1 x]")
        await server.stop()
    }

    @Test(
        "A subscription that the broker ends is renewed, also at a busy owner",
        arguments: ["SUBSCRIBE", "SSUBSCRIBE"]
    )
    func renewed(command: String) async throws {
        let server = try await LocalRESPServer.start()
        let client = try RESPClient(server)
        #expect(client("\(command) c") == "[\(command.lowercased()) c :1]")
        let publisher = try RESPClient(server)
        let isSharded = command == "SSUBSCRIBE"
        try await server.onLoop { broker, _ in
            // The first client's session.
            let session = SessionID(slot: 0, generation: 0)
            let room = RoomName((isSharded ? ChannelName.shardPrefix : []) + Array("c".utf8))
            #expect(broker.unsubscribe(session, room: room))
            broker.directives.append(.resubscribe(session, room))
            broker.failure = .busy
        }
        try await server.onLoop { broker, _ in broker.failure = nil }
        #expect(publisher("\(isSharded ? "SPUBLISH" : "PUBLISH") c x") == ":1")
        #expect(client.reply() == "[\(isSharded ? "smessage" : "message") c x]")
        await server.stop()
    }

    @Test("Messages that wait for an acknowledgement count towards the limit of a client's output")
    func heldTooMuch() async throws {
        var settings = RESPSettings()
        settings.pubsubOutput = RESPSettings.OutputLimit(hard: 10_000, soft: 0, seconds: 0)
        let server = try await LocalRESPServer.start(settings: settings)
        let client = try RESPClient(server)
        try await server.onLoop { broker, _ in broker.isHolding = true }
        client.send("SUBSCRIBE a")
        while try await server.onLoop({ broker, _ in broker.subscriptionCount }) < 1 {}
        try await server.onLoop { broker, _ in
            let payload = [UInt8](repeating: 120, count: 1000)
            for _ in 0..<20 { broker.publishFromElsewhere(RoomName("a"), payload, isJSON: false) }
        }
        let metrics = try await server.onLoop { _, edge in edge.metrics }
        #expect(metrics.connections == 0)
        #expect(metrics.slowNormal + metrics.slowSubscribers == 1)
        #expect(client.reply() == "end")
        await server.stop()
    }

    @Test("A subscriber may stay below the soft limit as long as it likes")
    func belowSoftLimit() async throws {
        var settings = RESPSettings()
        settings.pubsubOutput = RESPSettings.OutputLimit(hard: 0, soft: 16 << 20, seconds: 0)
        let server = try await LocalRESPServer.start(settings: settings)
        let (lazy, publisher) = (try RESPClient(server, receiveBuffer: 4096), try RESPClient(server))
        #expect(lazy("SUBSCRIBE c") == "[subscribe c :1]")
        // More than the kernel buffers.
        let text = String(repeating: "x", count: 1_000_000)
        for _ in 0..<8 { #expect(publisher("PUBLISH c \(text)") == ":1") }
        for _ in 0..<8 { #expect(lazy.reply() == "[message c \(text)]") }
        await server.stop()
    }

    @Test("A subscriber that stays above the soft limit for too long is closed")
    func slowForLong() async throws {
        var settings = RESPSettings()
        settings.pubsubOutput = RESPSettings.OutputLimit(hard: 0, soft: 1 << 20, seconds: 1)
        let server = try await LocalRESPServer.start(settings: settings)
        let (slow, publisher) = (try RESPClient(server, receiveBuffer: 4096), try RESPClient(server))
        #expect(slow("SUBSCRIBE c") == "[subscribe c :1]")
        let payload = [UInt8](repeating: 120, count: 1 << 20)
        for _ in 0..<16 { _ = publisher.call([Array("publish".utf8), Array("c".utf8), payload]) }
        var closed: UInt64 = 0
        for _ in 0..<3000 where closed == 0 {
            closed = try await server.onLoop { _, edge in edge.metrics.slowSubscribers }
            try await Task.sleep(for: .milliseconds(10))
        }
        #expect(closed == 1)
        #expect(publisher("PUBLISH c x") == ":0")
        await server.stop()
    }

    @Test("A message above its room's size limit is refused with that limit, and reaches nobody")
    func largeMessages() async throws {
        var settings = RESPSettings()
        let big = (prefix: Array("big:".utf8), bytes: 2000)
        settings.messageLimits = MessageLimits([big, (Array("big:small:".utf8), 10)], other: 100)
        let server = try await LocalRESPServer.start(settings: settings)
        let (client, listener) = (try RESPClient(server), try RESPClient(server))
        #expect(listener("PSUBSCRIBE *") == "[psubscribe * :1]")
        for (channel, limit) in [("big:a", 2000), ("big:small:a", 10), ("a", 100)] {
            let text = String(repeating: "x", count: limit)
            #expect(client("PUBLISH \(channel) \(text)") == ":1")
            #expect(listener.reply() == "[pmessage * \(channel) \(text)]")
            let refusal = "-ERR message too large: the limit of this channel is \(limit) bytes"
            #expect(client("PUBLISH \(channel) \(text)x") == refusal)
            #expect(client("MULTI") == "OK" && client("PUBLISH \(channel) \(text)x") == "QUEUED")
            #expect(client("EXEC") == "[\(refusal)]")
        }
        #expect(client("SPUBLISH big:a \(String(repeating: "x", count: 101))").hasPrefix("-ERR message too large"))
        #expect(listener("PING") == "[pong ]", "nothing else came")
        await server.stop()
    }
}
