import Access
import ClientProtocol
import Hubs
import Primitives
import Rooms
import TestKit
import Testing
import Tracing

@testable import Sessions

/// The sessions of all protocols, without sockets.
@Suite struct EdgeSessionTests {
    private typealias Node = SessionTests.Node
    private let first = SessionID(slot: 0, generation: 1)

    @Test("a command that cannot be served gets its error")
    func refusals() {
        var table = GatewayNamespace(prefix: Array("t".utf8))
        table.table = TableRules()
        let client = EdgePeer(.quiet { $0.namespaces = [table] })
        let (producer, rpc) = ("'producer':{'id':'p','epoch':1,'seq':0}", "'rpc':{'method':'vencejo.")
        client.ask("'subscribe':{'channel':'a','ack':{'window':257}}", "'window':256")
        let answers = [
            "'nack':{'channel':'a','epoch':'abc0','offset':1}": "needs ack_timeout",
            "'ack':{'channel':'a','epoch':'?','offset':1}": "112", "'sub_refresh':{'channel':'b'}": "103",
            "'history':{'channel':'a','since':{'epoch':'?'}}": "112",
            "'publish':{'channel':'a','data':1,'type':2}": "108",
            "'publish':{'channel':'t','type':1,'key':'k','removed':true,\(producer)}": "but no producer",
            "'subscribe':{'channel':'t','type':1,'phase':1}": "112", "'subscribe':{'channel':'b','phase':3}": "107",
            "'subscribe':{'channel':'b','cursor':'!'}": "107", "\(rpc)ack','data':{'channel':'a','offset':1}}": "107",
            "'subscribe':{'channel':'b','data':{'vencejo.ack':{'cursor':1}}}": "vencejo.ack: cursor must",
            "\(rpc)publish','data':{'channel':'a','data':1,'delay_ms':1}}": "only the HTTP API",
            "\(rpc)presence','data':{'channel':'a'}}": "needs presence_data",
        ]
        for (command, answer) in answers { client.ask(command, "'error'…\(answer)") }
        client.node.broker.nextOutcome = .duplicateUnknownOffset
        client.ask("'publish':{'channel':'b','data':1}", "'publish':{'duplicate':true}")
        client.node.broker.nextOutcome = .sequenceGap(expected: 4)
        client.ask("'publish':{'channel':'b','data':1}", "expected 4")
        client.ask("'connect':{}", "bad request")
    }

    @Test("a client that cannot join one of its first rooms is told to reconnect")
    func failedStart() {
        let codes: [String: UInt16] = ["/connection/websocket": 3004, "/sse": 3004, "/ws": 1013]
        for (target, code) in codes {
            let node = Node.quiet { $0.broadcastRoom = "all" }
            node.broker.nextError = .noQuorum
            EdgePeer(node, "GET \(target)").say("{'id':1,'connect':{}}")
            #expect(node.edge.metrics.closedByCode[code] == 1 && node.edge.metrics.refused(ClientRefusal.rooms) == 1)
        }
    }

    @Test("the server renews the subscriptions that clients cannot, and tells Pusher clients who has published")
    func renewals() throws {
        let app = PusherApp(PusherApp.Settings(id: "1", key: "k", roomPrefix: "live:"), signer: GateSite.secrets)
        let node = Node.quiet { ($0.broadcastRoom, $0.pusherApps) = ("live:all", [app]) }
        let (sdk, tab, events) = (EdgePeer(node), EdgePeer(node, "GET /app/k"), EdgePeer(node, "GET /sse"))
        let (guest, ann) = (EdgePeer(node, "GET /ws"), EdgePeer(node, "GET /ws?token=ann"))
        tab.ask("'event':'pusher:subscribe','data':{'channel':'all'}", "subscription_succeeded")
        try node.call(.subscribe, #"{"user":"ann","channel":"$a"}"#)
        node.cancelSubscriptions()
        node.edge.namesSenders = true
        guest.say("{'content':'hello','user':'boss'}")
        node.publish("$a", "[7]")
        for client in [sdk, events] { client.gets("hello") }
        tab.gets("hello…'user_id':''", without: "subscription_succeeded")
        ann.gets("hello…[7]")
    }

    @Test("clients without positions are told what retention has removed before their renewal")
    func renewalGap() throws {
        let app = PusherApp(PusherApp.Settings(id: "1", key: "k", roomPrefix: "app:"), signer: GateSite.secrets)
        let node = Node.quiet { $0.pusherApps = [app] }
        let (tab, plain) = (EdgePeer(node, "GET /app/k"), EdgePeer(node, "GET /ws?room=a"))
        tab.ask("'event':'pusher:subscribe','data':{'channel':'a'}", "subscription_succeeded")
        for (row, room) in node.broker.rooms.enumerated() {
            node.broker.rooms[row].log = (1...3).map { node.message("[\($0)]", at: $0) }
            node.broker.rooms[row].first = 3
            for slot in room.live { node.broker.rewinds[SessionID(slot: slot, generation: 1)] = 1 }
        }
        node.cancelSubscriptions()
        plain.gets("'gap','from':1,'to':2…[3]")
        tab.gets("pusher:events_missed…:2}…[3]")
    }

    @Test("an event stream announces a gap, resumes after its last event, and waits five seconds for an owner")
    func eventStream() {
        let node = Node.quiet()
        node.publish("a", "1", "2", "3")
        node.broker.rooms[0].first = 3
        node.broker.ownerless = ["b"]
        let reader = EdgePeer(node, "GET /sse?room=a&last_event_id=abc0-1")
        reader.gets("event: gap…'from':2,'to':2,'reason':'trimmed'…'data':3")
        node.broker.rooms[0].log.append(node.message("4", at: 4))
        node.cancelSubscriptions()
        reader.gets("_0000000000000004…'data':4", without: #""data":3"#)
        let waiting = EdgePeer(node, "GET /sse?room=b")
        node.run(seconds: 4)
        waiting.gets(" 200 ", without: "retry")
        node.run(seconds: 2)
        waiting.gets("retry: ")
    }

    @Test("backends subscribe clients from a position, and see the connections of every protocol")
    func backendCalls() throws {
        let node = Node.quiet()
        node.publish("a", "1", "2", "3")
        node.broker.rooms[0].first = 3
        let clients = [EdgePeer(node, token: "ann"), EdgePeer(node, "GET /sse?token=ann")]
        _ = EdgePeer(node, "GET /streams/b?live=sse")
        try node.call(.subscribe, #"{"user":"ann","channel":"a","recover_since":{"offset":1,"epoch":"abc0"}}"#)
        for client in clients { client.gets("'from':2,'to':2…'data':3") }
        node.run(seconds: 2)
        clients[0].ask("'ping':{}", "'ping'")
        func answer(_ method: ServerMethod, _ body: String) throws -> EdgeAnswer {
            try node.edge.execute(#require(try SessionCall(method, EdgePeer.bytes(body)[...])))
        }
        let info = try answer(.info, "{}")
        #expect([info.users.count, info.rooms.count, info.subscriptions] == [1, 3, 5])
        let records = try ["a", "b"].flatMap { try answer(.connections, "{'channel':'\($0)'}").report.connections }
        let rows = records.map { "\($0.dialect) \($0.address) \($0.roles.count) \($0.lastHeard - $0.since)" }
        #expect(rows.sorted() == ["events 10.0.0.1 1 0", "json 10.0.0.1 1 2000", "streams 10.0.0.1 0 0"])
    }

    @Test("a refused message is repeated and then becomes a dead letter with the reason, all of which is counted")
    func report() {
        let node = Node.quiet {
            $0.namespaces[0].countsDeliveries = true
            $0.namespaces[0].redelivery = RedeliveryRules(timeout: .seconds(10), attempts: 2, deadLetterRoom: [100])
        }
        node.publish("a", "1", "2", "3")
        let client = EdgePeer(node)
        client.ask("'subscribe':{'channel':'a','recover':true,'ack':{'cursor':'c'}}", "'data':3")
        node.broker.rooms[0].log.append(node.message("4", at: 4))
        node.tell(.publications(first, 0, [node.message("4", at: 4)]))
        for push in ["'attempt':2", "'given_up':{'offset':4}"] {
            let fields = "'channel':'a','epoch':'abc0','offset':4,'reason':'bad'"
            client.ask("'rpc':{'method':'vencejo.nack','data':{\(fields)}}", "'rpc':{'data':{}}")
            node.run(seconds: 3)
            client.gets(push)
        }
        let letter = node.broker.rooms.last?.log.first?.body ?? []
        EdgePeer.expect(String(decoding: letter, as: UTF8.self), "'attempts':2,'cause':'nack','reason':'bad'")
        let (counts, metrics) = (node.edge.dispatcher.reports[RoomName("a")], node.edge.metrics)
        let figures: [UInt64] = [counts.delivered, counts.acknowledged, counts.repeated, counts.givenUp]
        #expect(figures == [4, 3, 1, 1] && [metrics.acknowledged, metrics.replayed] == [3, 4])
    }

    @Test("only a consumer gets a message above the write limit, and nobody gets an expired one")
    func catchingUp() {
        for (ack, answer, drops) in [("null", "'from':2,'to':2,'reason':'too_large'", 1), ("{}", "'data':777", 0)] {
            let node = Node.quiet { ($0.writeLimit, $0.maxSize) = (2048, 1024) }
            let (client, large) = (EdgePeer(node), node.message(String(repeating: "7", count: 2049), at: 2))
            client.ask("'subscribe':{'channel':'a','ack':\(ack)}", "'epoch'")
            node.tell(.publications(first, 0, [node.message("[1]", at: 1, timeToLive: 299), large]))
            client.gets(answer, without: "[1]")
            #expect([DropReason.stale, .size].map { Int(node.edge.metrics.dropped(.guaranteed, $0)) } == [1, drops])
        }
    }

    @Test("replies that do not fit into the queue of a slow client are read again when it has caught up")
    func postponedReplies() {
        let node = Node.quiet { $0.writeLimit = 4096 }
        node.publish("a", String(repeating: "7", count: 950))
        let client = EdgePeer(node)
        client.stream.handler?.writabilityChanged(false)
        client.say((2...5).map { "{'id':\($0),'history':{'channel':'a','limit':1}}" }.joined(separator: "\n"))
        #expect((950..<2048).contains(node.edge.metrics.queuedBytes))
        client.stream.peerHasReadAll()
        node.run(seconds: 3)
        client.gets((2...5).map { "'id':\($0),'history'" }.joined(separator: "…"))
    }

    @Test("a list of members fails without its owner's answer, and is forgotten when nobody follows it")
    func memberLists() {
        let node = Node.quiet { $0.namespaces[0].presence.answers = true }
        let (client, subscribe) = (EdgePeer(node), "'subscribe':{'channel':'clients:a','type':2")
        client.say("{'id':2,\(subscribe),'phase':2}}", settles: false)
        let members = node.broker.directives.removeLast()
        node.run(seconds: 4)
        client.gets("timeout…'temporary':true")
        node.tell(members)
        for (epoch, answer) in [(8, "'code':112"), (7, "{'type':2}"), (7, "'code':105")] {
            client.ask("\(subscribe),'phase':1,'epoch':'\(epoch)'}", answer)
        }
        node.run(seconds: 11)
        #expect(node.broker.rosters.count == 1)
        client.ask("'unsubscribe':{'channel':'clients:a'}", "'unsubscribe':{}")
        node.run(seconds: 1)
        #expect(node.broker.rosters.isEmpty)
    }

    @Test("what hooks and tokens have granted survives a refresh, and a hook may choose a row's key")
    func hooks() throws {
        var (table, result) = (GatewayNamespace(prefix: Array("t".utf8)), HookResult())
        (table.table, table.hooks.publish, result.key) = (TableRules(), HookEndpoint(.publish, "u"), Array("own".utf8))
        let node = Node.quiet {
            $0.namespaces[0].hooks.subscribe = HookEndpoint(.subscribe, "u")
            $0.writeLimit = 4096
            $0.namespaces[0].hooks.publish = table.hooks.publish
            $0.namespaces.append(table)
        }
        let client = EdgePeer(node, token: "ann")
        for room in ["t'", "$plan','token':'plan'", "a'"] { client.say("{'id':2,'subscribe':{'channel':'\(room)}}") }
        try node.answerHook(.success(HookResult()))
        client.say("{'id':3,'refresh':{'token':'ann'}}\n{'id':4,'publish':{'channel':'t','type':1,'key':'k','data':1}}")
        try node.answerHook(.success(result))
        client.gets("'id':3,'refresh'…'key':'own'", without: "unsubscribe")
        EdgePeer(node, "POST /streams/a", ["Stream-Closed: true"]).gets(" 403 …a hook guards")
        node.edge.backends.use(node.backend, forRoutingKey: "")
        client.say("{'id':5,'rpc':{'method':'m'}}")
        result.data = Array(repeating: 0x37, count: 1025)
        try node.answerHook(.success(result))
        client.gets("keep it to 1024 bytes")
    }

    @Test("a trace names the filter that keeps a message from a subscriber, in a recovery and live")
    func tracedFilter() {
        let node = Node.quiet()
        let recorder = TraceRecorder(node: "n1", capacity: 100) { [loop = node.loop] in loop.wall }
        node.publish("a", "1")
        let client = EdgePeer(node)
        _ = recorder.poll("t", TraceFilter(room: "a"), at: .zero)
        node.edge.diagnostics.startTracing(node.edge, to: recorder) { _ in nil }
        let either = "{'op':'or','nodes':[{'key':'n','cmp':'gte','val':'01.50'},{'key':'m','cmp':'nex'}]}"
        let filter = "{'op':'and','nodes':[{'key':'k','cmp':'eq','val':'v'},\(either)]}"
        client.ask("'subscribe':{'channel':'a','recover':true,'tf':\(filter)}", "'subscribe'")
        node.tell(.broadcast(0, node.message("2", at: 2)))
        let records = recorder.poll("t", TraceFilter(room: "a"), at: .zero)?.records.filter { $0.step == .fanout } ?? []
        let rejection = #"not sent: the subscription's filter rejects it: "k" eq "v" and ("n" gte 1.5 or not ("m" ex))"#
        #expect(records.filter { $0.client != nil }.map(\.detail) == [rejection, rejection])
        #expect(records.contains { $0.detail.hasSuffix("subscribers: 1") } && !records.contains(where: \.isProblem))
    }

    @Test("a trace shows each step of a message, and marks the problems")
    func trace() {
        let node = Node.quiet()
        let recorder = TraceRecorder(node: "n1", capacity: 100) { [loop = node.loop] in loop.wall }
        func expectTrace(_ lines: [String], at location: SourceLocation = #_sourceLocation) {
            let records = recorder.poll("t", TraceFilter(room: "a"), at: .zero)?.records ?? []
            let text = records.map { "\($0.step)\($0.isProblem ? "!" : ":") \($0.detail)" }.joined(separator: "\n")
            EdgePeer.expect(text, lines.joined(separator: "…"), at: location)
        }
        node.publish("a", "1")
        let client = EdgePeer(node)
        _ = recorder.poll("t", TraceFilter(room: "a"), at: .zero)
        node.edge.diagnostics.startTracing(node.edge, to: recorder) { _ in nil }
        client.ask("'subscribe':{'channel':'a','recover':true}", "'data':1")
        node.tell(.broadcast(0, node.message("2", at: 2, timeToLive: 1)))
        expectTrace(["subscribed: after offset 0", "sent: from the history", "subscribers: 1", "dropped! its time"])
        client.stream.handler?.writabilityChanged(false)
        node.tell(.broadcast(0, node.message("3", at: 3)), .gap(first, 0, Gap(from: 4, to: 5, reason: .trimmed)))
        client.stream.peerHasReadAll()
        _ = EdgePeer(node, "GET /streams/a")
        expectTrace([
            "dropped! offsets 4 to 5: retention", "queued! ", "sent: written after 0", "sent! written after 300",
        ])
        let outcomes: [(Result<PublishOutcome, RequestError>, String)] = [
            (.failure(.busy), "refused! too many"), (.success(.duplicateUnknownOffset), "dropped! duplicate"),
            (.success(.unmet(condition: 0)), "refused! a condition"), (.success(.tableFull), "refused! limit reached"),
            (.success(.scheduled(node.loop.wall + 9)), "confirmed: scheduled, due in 9 ms"),
        ]
        let (tracer, token) = (node.edge.diagnostics.publishes, RequestToken(session: first, command: 9))
        for (outcome, line) in outcomes {
            tracer?.willPublish(node.message("77", at: 0).body, to: RoomName("a"), token, isAnswered: true)
            tracer?.observe(.published(token, outcome))
            expectTrace(["received: 2 bytes", line])
        }
    }

    @Test("traffic and recoveries are counted, and only short-lived connections count as incidents")
    func counters() {
        let node = Node.quiet()
        node.publish("a", "1")
        let clients = (0..<11).map { _ in EdgePeer(node) }
        for (client, epoch) in zip(clients, ["abc0", "abc0", "ff"]) {
            client.ask("'subscribe':{'channel':'a','recover':true,'offset':1,'epoch':'\(epoch)'}", "was_recovering")
        }
        node.tell(.broadcast(0, node.message("2", at: 2)))
        for (number, client) in clients.enumerated() {
            if number == 10 { node.run(seconds: 10) }
            client.stream.receive(RawClient.frame("", opcode: 8))
        }
        let metrics = node.edge.metrics
        let counts: [UInt64] = [metrics.recoveries.complete, metrics.recoveries.incomplete, metrics.handshakeAttempts]
        #expect(counts == [2, 1, 11] && metrics.latency.sum == 0.9 && metrics.connectionsTotal == 12)
        let summaries = node.edge.diagnostics.incidents.takeSummaries(at: .zero).map(\.text)
        EdgePeer.expect(summaries.joined(), "short-lived 10 times; reasons: 1005 closed by the client (10)")
    }
}
