import Access
import ClientProtocol
import Gateway
import Hubs
import Primitives
import Rooms
import TestKit
import Testing

@testable import Sessions

/// Bounds, timers, and what the edge passes on to the broker, without sockets.
@Suite struct EdgeLimitTests {
    private typealias Node = SessionTests.Node
    private let withKey = ["X-API-Key: key"]
    private let body = "{'channel':'a','data':1}"

    @Test("sizes, rates and counts apply exactly at their limits, and only to the requests that they are for")
    func bounds() {
        let node = Node.quiet { ($0.httpBody, $0.maxSize, $0.upgradeRate) = (24, 4, RateLimit(perSecond: 1, burst: 1)) }
        let json = ["Content-Type: application/json"]
        EdgePeer(node, "POST /api/publish", withKey, body: body).gets(" 200 ")
        EdgePeer(node, "OPTIONS /ws", body: "unread").gets(" 204 …Connection: close")
        for answer in [" 101 ", " 503 "] { EdgePeer(node, "GET /ws").gets(answer) }
        for (headers, text, answer) in [(json, "1234", " 204 "), (json, "12345", " 413 ")] {
            EdgePeer(node, "POST /streams/a", headers, body: text).gets(answer)
        }
        EdgePeer(node, "POST /streams/a", json + withKey, body: "12345").gets(" 204 ")
        EdgePeer(.quiet { $0.namespaces[0].maxMessageSize = 2 }, "POST /streams/a", json, body: "[1,123]").gets(" 413 ")
        // The node's own stream is its first connection.
        let crowded = Node.quiet { $0.redirectAbove = 2 }
        crowded.edge.redirectTargets = RedirectTargets([.init(name: "n2", address: "n2:8000", free: 1)])
        for answer in [" 101 ", " 307 "] { EdgePeer(crowded, "GET /ws").gets(answer) }
        for _ in 0..<257 {
            node.stream.close()
            node.stream.handler = node.edge.accept(node.stream, isShort: true, isLast: false)
        }
        #expect(!node.stream.isClosed, "a refused connection gives its place back")
    }

    @Test("each message of a request counts against the rate limit of its address")
    func messagesPerAddress() {
        let node = Node.quiet { $0.addressQuota = AddressRates(upgrades: 0, publishes: 3, proxies: []) }
        var guest = Identity()
        guest.address = "192.0.2.1"
        for (count, expected) in [(2, true), (2, false), (1, true), (1, false)] {
            let batch = AccessRequest.Operation.publish(count: count, largest: 1, isKeyed: false)
            let pass = try? node.edge.gate.admit(AccessRequest(guest, batch, in: RoomName("a")))
            let isAdmitted = pass != nil
            #expect(isAdmitted == expected, "\(count) messages")
        }
    }

    @Test("an answered poll releases its permit, and a backend's read makes no member")
    func readers() {
        let node = Node.quiet { $0.quota = ConnectionCounts(perAddress: 1, perUser: 0, proxies: []) }
        node.publish("a", "1")
        for (mode, answer) in [("long-poll", " 200 "), ("sse", " 200 "), ("long-poll", " 429 ")] {
            EdgePeer(node, "GET /streams/a?live=\(mode)").gets(answer)
        }
        let watched = Node.quiet { $0.namespaces[0].presence.answers = true }
        EdgePeer(watched, "GET /streams/a?live=sse", withKey).gets(" 200 ")
        #expect(watched.broker.members.isEmpty)
    }

    @Test("a slow body times out, but neither a slow answer, an active client, nor one behind a stalled loop")
    func timeouts() {
        let node = Node.quiet { $0.idleTimeout = .seconds(10) }
        node.broker.isSilent = true
        node.stream.receive(Array("POST /streams/a HTTP/1.1\r\nHost: x\r\nContent-Length: 9\r\n\r\n1".utf8))
        let (backend, client) = (EdgePeer(node, "POST /api/publish", withKey, body: body), EdgePeer(node))
        for _ in 0..<3 {
            node.run(seconds: 8)
            client.ask("'ping':{}", "'ping'")
        }
        EdgePeer.expect(node.stream.takeText(), " 408 ")
        #expect(!backend.stream.isClosed)
        node.loop.now = node.loop.now + .seconds(20)
        node.run(seconds: 1)
        #expect(!client.stream.isClosed)
        node.run(seconds: 1)
        #expect(client.stream.isClosed)
    }

    @Test("a drain answers long polls, and waits for joins and publishes without expecting pongs")
    func drain() {
        let node = Node.quiet { ($0.pingInterval, $0.pingTimeout) = (.seconds(6), .seconds(9)) }
        node.broker.isSilent = true
        node.broker.ownerless = ["b"]
        let (sdk, plain) = (EdgePeer(node), EdgePeer(node, "GET /ws"))
        sdk.say("{'id':2,'publish':\(body)}")
        plain.say("{'type':'join','room':'b'}")
        node.run(seconds: 7)
        let poll = EdgePeer(node, "GET /streams/a?live=long-poll")
        node.edge.retire()
        _ = node.edge.move(.max)
        node.settle()
        poll.gets(" 204 ")
        node.run(seconds: 12)
        #expect(!sdk.stream.isClosed && !plain.stream.isClosed)
    }

    @Test("a leave on /ws waits for its join, a refused message gets no ack, and a banned EventSource stays away")
    func otherProtocols() throws {
        let node = Node.quiet { $0.namespaces[0].hooks.subscribe = HookEndpoint(.subscribe, "u") }
        let plain = EdgePeer(node, "GET /ws")
        for type in ["join", "leave"] { plain.say("{'type':'\(type)','room':'a'}") }
        try node.answerHook(.success(HookResult()))
        #expect(node.broker.rooms[0].live.isEmpty)
        node.broker.nextOutcome = .limitReached
        plain.ask("'content':1,'user':'u','room':'a'", "'type':'error'…limit reached")
        let events = EdgePeer(node, "GET /sse?token=ann")
        try node.call(.disconnect, #"{"user":"ann"}"#)
        events.gets("retry: 86400000")
    }

    @Test("every kind of write and a cursor name their author, so that the user's limits apply")
    func authors() {
        let node = Node.quiet {
            $0.userLimits = UserLimits(rooms: 2)
            $0.namespaces.append(GatewayNamespace(prefix: Array("t".utf8)))
            $0.namespaces[1].table = TableRules()
        }
        let (sdk, once) = (EdgePeer(node, token: "ann"), "'data':1,'idempotency_key':'i'")
        sdk.ask("'subscribe':{'channel':'b','ack':{'cursor':'c'}}", "'window':256")
        sdk.ask("'publish':\(body)", "'offset'")
        sdk.ask("'publish':{'channel':'t','type':1,'key':'k','data':1}", "'offset'")
        EdgePeer(node, "GET /ws?token=ann").ask("'content':1,'user':'u','room':'a'", "'ack'")
        EdgePeer(node, "POST /api/publish", withKey, body: "{'channel':'a',\(once)}").gets(" 200 ")
        EdgePeer(node, "POST /api/map_publish", withKey, body: "{'channel':'t','key':'k',\(once)}").gets(" 200 ")
        let ann = Author(UserKey(user: Array("ann".utf8)), limits: UserLimits(rooms: 2))
        #expect(node.broker.authors == [ann, ann, ann, Author(.backend), Author(.backend)])
        #expect(node.broker.subscriptions.first { $0.ackWindow != nil }?.author == ann)
    }

    @Test("an attempt fails by a timeout or by leaving, unless the page, the node or another worker is the cause")
    func failedAttempts() {
        let rules = RedeliveryRules(timeout: .seconds(2), attempts: 9, deadLetterRoom: [100])
        for event in ["timeout", "close", "navigation", "drain", "behind", "shared"] {
            let node = Node.quiet { $0.namespaces[0].redelivery = rules }
            node.publish("a", "1")
            let client = EdgePeer(node)
            client.ask("'subscribe':{'channel':'a','recover':true,'ack':{'cursor':'c'}}", "'data':1")
            #expect(node.broker.subscriptions.last?.maxAttempts == 9)
            if event == "drain" { node.edge.retire() }
            if event == "behind" { client.stream.handler?.writabilityChanged(false) }
            if event == "shared" { node.broker.storedCursor = 1 }
            if ["close", "navigation", "drain"].contains(event) {
                client.stream.receive(RawClient.frame([3, event == "navigation" ? 0xE9 : 0xE8], opcode: 8))
            }
            node.run(seconds: 3)
            let expected: [FailedAttempts] = event == "timeout" || event == "close" ? [FailedAttempts(1, at: 1)] : []
            #expect(node.broker.failures == expected, "\(event)")
            client.gets("", without: "given_up")
        }
    }

    @Test("a subscription that resumes after failed attempts counts as one redelivery", arguments: [0, 1, 2])
    func resumedAttempt(failed: Int) {
        let rules = RedeliveryRules(timeout: .seconds(2), attempts: 9, deadLetterRoom: [100])
        let node = Node.quiet { $0.namespaces[0].redelivery = rules }
        node.publish("a", "1")
        node.broker.storedFailures = failed
        EdgePeer(node).ask("'subscribe':{'channel':'a','recover':true,'ack':{'cursor':'c'}}", "'data':1")
        #expect(Int(node.edge.metrics.redeliveries) == min(failed, 1))
    }

    @Test("a consumer of a table gets every change, and no change is skipped for its size")
    func tables() {
        let node = Node.quiet {
            $0.namespaces[0].table = TableRules(coalesces: true)
            $0.writeLimit = 2048
            $0.maxSize = 1024
        }
        func change(_ offset: UInt64, bytes: Int = 1) -> Publication {
            let row = MessageBody(payload: [UInt8](repeating: 55, count: bytes)[...], key: [97])
            return Publication(offset: offset, timestamp: 1, body: row.encoded()[...])
        }
        let client = EdgePeer(node)
        client.ask("'subscribe':{'channel':'a','ack':{}}", "'epoch'")
        node.tell(.publications(SessionID(slot: 0, generation: 1), 0, [change(1), change(2)]))
        client.gets("'key':'a','offset':1…'key':'a','offset':2")
        node.tell(.broadcast(0, change(3, bytes: 2049)))
        client.gets("'key':'a','offset':3")
    }

    @Test("the start of an unused stream has an epoch only where Redis's messages may pass it by")
    func streamOfPlainChannel() throws {
        var history = HistoryResult(epoch: 2, offset: 0, publications: [])
        func next(after epoch: UInt64) -> Position? {
            (try? StreamPage(history, from: .after(epoch: epoch, offset: 0), isStrict: false, at: 0))?.range.next
        }
        #expect(next(after: 1) == StreamOffset.start)
        history.mayBePlainChannel = true
        #expect([next(after: 0), next(after: 2)].allSatisfy { $0 == Position(epoch: 2, offset: 0) })
        #expect(next(after: 1) == nil)
        history.stream = StreamStatus()
        #expect(next(after: 2) == StreamOffset.start)
    }

    @Test("a stream continues from its last removed message up to its end, and a strict one must exist")
    func streamStarts() {
        var history = HistoryResult(epoch: 1, offset: 0, publications: [])
        func start(_ offset: UInt64, isStrict: Bool = true) -> UInt64? {
            (try? StreamPage(history, from: .after(epoch: 1, offset: offset), isStrict: isStrict, at: 0))?.range.start
        }
        var starts = [start(0), start(0, isStrict: false)]
        history.first = 4
        history.offset = 5
        starts += [start(2), start(3), start(5), start(6)]
        history.stream = StreamStatus()
        history.stream?.isDeleted = true
        starts.append(start(5, isStrict: false))
        let expected: [UInt64?] = [nil, 0, nil, 3, 5, nil, nil]
        #expect(starts == expected)
    }

    @Test("each message of a request counts against the rate limit of its user, which guests do not share")
    func messagesPerUser() {
        let node = Node.quiet { $0.publishQuota = UserRates(perSecond: 3) }
        func admitted(_ counts: [Int], of identity: Identity) -> [Bool] {
            counts.map { count in
                let batch = AccessRequest.Operation.publish(count: count, largest: 1, isKeyed: false)
                let pass = try? node.edge.gate.admit(AccessRequest(identity, batch, in: RoomName("a")))
                return pass != nil
            }
        }
        var claims = TokenClaims()
        claims.user = Array("ann".utf8)
        #expect(admitted([2, 2, 1, 1], of: Identity(claims)) == [true, false, true, false])
        #expect(admitted([4, 4], of: Identity()) == [true, true])
        node.run(seconds: 2)
        #expect(admitted([3, 1], of: Identity(claims)) == [true, false])
    }
}
