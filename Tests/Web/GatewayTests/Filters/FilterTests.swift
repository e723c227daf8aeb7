import ClientProtocol
import Hubs
import Primitives
import Rooms
import Testing

@testable import Sessions

@Suite struct FilterTests {
    private typealias Node = SessionTests.Node

    private func filter(_ symbol: String) -> String { "{'key':'s','cmp':'eq','val':'\(symbol)'}" }

    private func body(_ symbol: String) -> ArraySlice<UInt8> {
        let (payload, tags) = (EdgePeer.bytes("'is \(symbol)'"), EdgePeer.bytes("{'s':'\(symbol)'}"))
        return MessageBody(payload: payload[...], tags: tags[...]).encoded()[...]
    }

    /// Publishes a message for each letter, with the letter as its tag.
    private func publish(_ symbols: String, to room: String = "a", _ node: Node) {
        for symbol in symbols { node.broker.append(RoomName(room), body(String(symbol))) }
        node.settle()
    }

    private func subscriber(_ node: Node, _ symbol: String, in room: String = "a") -> EdgePeer {
        let client = EdgePeer(node)
        client.ask("'subscribe':{'channel':'\(room)','tf':\(filter(symbol))}", "'subscribe':{")
        return client
    }

    /// A node that pings each second, and does not wait for pongs.
    private func pinging() -> Node { .quiet { ($0.pingInterval, $0.pingTimeout) = (.seconds(1), .seconds(3600)) } }

    @Test(
        "each subscriber gets what passes its own filter, until it subscribes without one",
        arguments: ["a", "live:a"]
    )
    func live(room: String) {
        let node = Node.quiet()
        let (first, second, all) = (subscriber(node, "x", in: room), subscriber(node, "y", in: room), EdgePeer(node))
        all.ask("'subscribe':{'channel':'\(room)'}", "'subscribe':{")
        publish("xyzx", to: room, node)
        first.gets("is x…is x", without: "is y")
        second.gets("is y", without: "is x")
        all.gets("is x…is y…is z…is x")
        first.ask("'unsubscribe':{'channel':'\(room)'}", "'unsubscribe':{")
        first.ask("'subscribe':{'channel':'\(room)'}", "'subscribe':{")
        publish("z", to: room, node)
        first.gets("is z")
        second.stream.close()
        #expect(node.edge.dispatcher.audiences[0] == nil)
    }

    @Test("a recovery has the messages that pass, and a position after the others")
    func recovery() {
        let client = EdgePeer(.quiet())
        publish("xyxyy", client.node)
        client.say("{'id':2,'subscribe':{'channel':'a','recover':true,'epoch':'abc0','offset':1,'tf':\(filter("x"))}}")
        client.gets("'offset':5,'publications':[{'data':'is x','offset':3…'recovered':true", without: "is y")
    }

    @Test("a slow subscriber catches up with the messages that pass")
    func catchUp() {
        let node = Node.quiet { $0.writeMessages = 4 }
        let client = subscriber(node, "x")
        client.stream.handler?.writabilityChanged(false)
        for _ in 0..<10 { publish("xy", node) }
        #expect(node.broker.pauses > 0)
        client.stream.peerHasReadAll()
        for _ in 0..<10 { node.settle() }
        client.gets((0..<10).map { "'offset':\(2 * $0 + 1)," }.joined(separator: "…"), without: "is y")
    }

    @Test("an SDK that has skipped many messages renews its subscription, and continues after them")
    func renewal() {
        let node = pinging()
        let client = subscriber(node, "x")
        publish("xy", node)
        node.run(seconds: 3)
        client.gets("is x", without: "unsubscribe")
        publish(String(repeating: "y", count: Int(FilteredSubscriptions.maxSkipped)), node)
        for _ in 0..<6 where !node.broker.rooms[0].live.isEmpty {
            node.loop.now = node.loop.now + .milliseconds(500)
            node.edge.tick(now: node.loop.now, wall: node.loop.wall)
            node.settle()
        }
        client.gets("'unsubscribe':{'code':2500")
        node.broker.rooms[0].first = 9000
        publish("x", node)
        client.ask(
            "'subscribe':{'channel':'a','recover':true,'epoch':'abc0','offset':1,'tf':\(filter("x"))}",
            "'data':'is x','offset':10003…'recovered':true"
        )
    }

    @Test("the id of an event stream moves past the messages that are filtered out")
    func events() {
        let node = pinging()
        publish("xy", node)
        let query = "%7B%22key%22:%22s%22,%22cmp%22:%22eq%22,%22val%22:%22x%22%7D"
        let client = EdgePeer(node, "GET /sse?room=a&last_event_id=0&tf=\(query)")
        _ = client.stream.takeText()
        publish("yxyy", node)
        client.gets("id: …4\n…is x", without: "is y")
        node.run(seconds: 3)
        client.gets("id: …6\n…event: position\ndata: {'room':'a','offset':6}")
        node.run(seconds: 3)
        client.gets("ping", without: "position")
        EdgePeer(node, "GET /sse?room=a&tf=%7B%7D").gets(" 400 …bad filter")
    }

    @Test("a filtered history examines one page, and says where it continues")
    func history() {
        let node = Node.quiet { $0.historyPage = 3 }
        publish("yyyxxyx", node)
        let cases: [(fields: String, found: String, next: Int?)] = [
            ("'limit':9", "'publications':[]", 3), ("'limit':9,'since':{'offset':3}", "'offset':4…'offset':5", 6),
            ("'limit':1,'since':{'offset':3}", "'offset':4", 4), ("'limit':9,'since':{'offset':6}", "is x", nil),
            ("'limit':9,'reverse':true", "'offset':7…'offset':5", 5), ("'limit':0", "'publications':[]", nil),
            ("'limit':9,'reverse':true,'since':{'offset':4}", "'publications':[]", nil),
        ]
        let client = EdgePeer(node)
        for (fields, found, next) in cases {
            let request = "{'channel':'a','tf':\(filter("x")),\(fields)}"
            client.say("{'id':2,'history':\(request)}")
            for peer in [client, EdgePeer(node, "POST /api/history", ["X-API-Key: key"], body: request)] {
                let end = next.map { "…'next':\($0)}" } ?? ""
                peer.gets(found + end, without: next == nil ? "next" : "is y")
            }
        }
        client.ask("'history':{'channel':'a','tf':{'op':'and'}}", "'code':107…bad filter")
    }

    @Test("a filter is refused where it would leave the client wrong")
    func refusals() {
        let (tf, client) = ("'tf':\(filter("x"))", EdgePeer(.quiet()))
        client.ask("'subscribe':{'channel':'a','tf':{'key':'s'}}", "'code':107…cmp must be")
        client.ask("'subscribe':{'channel':'a','ack':{},\(tf)}", "'code':108…acknowledgements")
        client.ask("'subscribe':{'channel':'a','type':2,\(tf)}", "'code':108…list of members")
        let guest = EdgePeer(.quiet { $0.namespaces[0].anonymousSubscribe = false })
        guest.ask("'subscribe':{'channel':'a',\(tf)}", "'error':{'code':10")
        let keyed = EdgePeer(.quiet { $0.namespaces[0].table = TableRules() })
        keyed.ask("'subscribe':{'channel':'a',\(tf)}", "'code':108…keyed room")
        let cached = EdgePeer(.quiet { $0.namespaces[0].recovery = .cache })
        cached.ask("'subscribe':{'channel':'a',\(tf)}", "'code':108…cache recovery")
    }

    @Test("a room's different filters have a limit, and equal ones count once")
    func budget() {
        let node = Node.quiet()
        let padding = String(repeating: ",''", count: TagFilter.maxCost - 2)
        let limit = RoomAudience.maxCost / TagFilter.maxCost
        let commands = (0...limit).map {
            "'subscribe':{'channel':'a','tf':{'key':'s','cmp':'in','vals':['\($0)'\(padding)]}}"
        }
        let clients = (0...limit).map { _ in EdgePeer(node) }
        for index in 0..<limit { clients[index].ask(commands[index], "'subscribe':{") }
        clients[limit].ask(commands[limit], "'code':111…too many different filters")
        EdgePeer(node).ask(commands[0], "'subscribe':{")
        clients[1].stream.close()
        clients[limit].ask(commands[limit], "'subscribe':{")
    }

    @Test("an audience follows any changes of filters and live subscribers, and never skips a message that passes")
    func audience() throws {
        let filters = try (0..<4).map { try TagFilter.read(EdgePeer.bytes(filter("\($0)"))[...], as: .json).get() }
        let audience = RoomAudience()
        var random = Xoshiro256(seed: 1)
        var wanted: [UInt32: Int] = [:]
        var live: [UInt32] = []
        var log: [Int] = []
        for _ in 0..<3000 {
            let (slot, symbol) = (UInt32(random.below(12)), Int(random.below(4)))
            switch random.below(5) {
            case 0:
                wanted[slot] = symbol
                let isAdded = audience.add(slot, SubscriptionFilter(tags: filters[symbol]), after: UInt64(log.count))
                #expect(isAdded)
            case 1:
                wanted[slot] = nil
                audience.remove(slot)
            case 2: if let index = live.firstIndex(of: slot) { live.remove(at: index) } else { live.append(slot) }
            default:
                log.append(symbol)
                let publication = Publication(offset: UInt64(log.count), timestamp: 0, body: body("\(symbol)"))
                let recipients = audience.recipients(of: publication, among: live, at: 0)
                let expected = live.filter { (wanted[$0] ?? symbol) == symbol }
                #expect(recipients.sorted() == expected.sorted())
            }
            guard let own = wanted[slot], let run = audience.skipped(by: slot)?.run else { continue }
            let skipped = log[Int(run.after)..<Int(run.through)]
            #expect(!skipped.contains(own))
        }
    }

    @Test("a subscription is renewed once it has skipped more than half the retention", arguments: [true, false])
    func aging(isByCount: Bool) {
        let node = pinging()
        if isByCount { node.broker.retention.count = 10 } else { node.broker.retention.milliseconds = 20_000 }
        let client = subscriber(node, "x")
        publish("yyyyy", node)
        node.run(seconds: 10)
        client.gets("", without: "unsubscribe")
        publish("y", node)
        node.run(seconds: 5)
        client.gets("'unsubscribe':{'code':2500")
    }
}
