import Gateway
import Hubs
import Primitives
import Rooms
import Sessions
import TestKit
import Testing

/// How Centrifugo sessions join rooms, given how the SDKs behave: centrifuge-js sends the connect command and all its
/// subscribes in one frame, drops a connection whose subscribe takes 5 s, and abandons a subscription after a permanent
/// error.
@Suite(.serialized, .ownThread)
struct RoomTests {
    private func open(_ node: TestNode, _ query: String = "") throws -> RawClient {
        let client = try RawClient(port: node.port)
        #expect(client.upgrade("/connection/websocket" + query) == 101)
        return client
    }

    private func subscribe(_ id: Int, _ room: String, _ members: String = "") -> String {
        "{\"id\":\(id),\"subscribe\":{\"channel\":\"\(room)\"\(members)}}"
    }

    // MARK: One frame

    /// Reads `count` replies, and returns their ids and contents.
    private func replies(_ client: RawClient, _ count: Int) -> [(id: Int, text: String)] {
        var replies: [(id: Int, text: String)] = []
        while replies.count < count, let text = client.text() {
            guard text.hasPrefix("{\"id\":") else { continue }
            replies.append((Int(text.dropFirst(6).prefix { $0.isNumber }) ?? 0, text))
        }
        return replies
    }

    @Test("connect and the maximum number of subscribes work in one frame")
    func oneFrame() async throws {
        let node = try await TestNode.start { $0.roomsPerConnection = 400 }
        let client = try open(node, "?user=ann")
        let commands = [#"{"id":1,"connect":{}}"#] + (2...402).map { subscribe($0, "live:\($0)") }
        client.say(commands.joined(separator: "\n"))
        let answers = replies(client, 402)
        #expect(answers.first?.id == 1 && Set(answers.map(\.id)) == Set(1...402))
        let refused = answers.filter { $0.text.contains("\"error\"") }
        #expect(refused.count == 1 && refused.first?.id == 402, "one more than it may have")
        #expect(refused.first?.text.contains("\"code\":106") == true)
        await node.stop()
    }

    @Test("the connect reply comes first, whatever was sent with the command or after it")
    func order() async throws {
        let node = try await TestNode.start { $0.broadcastRoom = "late" }
        await node.onLoop { broker, _ in _ = broker.ownerless.insert("late") }
        let client = try open(node)
        client.say(#"{"id":1,"connect":{}}"# + "\n" + subscribe(2, "a"))
        client.say(#"{"id":3,"ping":{}}"#)
        client.say(subscribe(4, "b"))
        #expect(await node.eventually { _, edge in edge.metrics.messagesReceived >= 1 })
        await node.onLoop { broker, _ in broker.find("late") }
        let answers = replies(client, 4)
        #expect(answers.first?.id == 1 && Set(answers.map(\.id)) == [1, 2, 3, 4])
        #expect(await node.metrics.readPauses == 0, "no request of the client was too many")
        await node.stop()
    }

    // MARK: No owner

    @Test("a client connects while its rooms have no owner, and gets them when they have one")
    func withoutOwner() async throws {
        let node = try await TestNode.start { $0.handshakeTimeout = .milliseconds(300) }
        await node.holdTimers()
        await node.onLoop { broker, _ in broker.ownerless = ["#ann", "ws_broadcast"] }
        let client = try open(node, "?user=ann")
        let plain = try RawClient(port: node.port)
        #expect(plain.upgrade("/ws?user=ann&room=%23ann") == 101)
        client.say(#"{"id":1,"connect":{}}"#)
        await node.takeInput()
        // The node gets less than 3 s for its reply: SDKs wait for 5 s, including the subscribes that follow.
        await node.onLoop { _, shard in
            let (now, wall) = (shard.loop.now, shard.loop.wall)
            for passed in stride(from: UInt64(0), to: 3000, by: 100) {
                shard.edge.tick(now: now + Interval.milliseconds(passed), wall: wall + passed)
            }
        }
        let reply = client.text() ?? ""
        #expect(reply.contains(##""subs":{"ws_broadcast":{},"#ann":{}}"##), "\(reply)")
        #expect(client.ask(subscribe(2, "a"), id: 2).contains("\"epoch\""))
        await node.onLoop { broker, _ in broker.find("#ann") }
        let push = client.text() ?? ""
        #expect(push.hasPrefix(##"{"push":{"channel":"#ann","subscribe":{"recoverable":true,"epoch":""##), "\(push)")
        await node.publish("#ann", "7")
        #expect(client.text()?.contains(#""pub":{"data":7"#) == true)
        #expect(plain.text()?.contains(#""joined""#) == true, "the room in the URL is also a server-side room")
        #expect(plain.text() == "7")
        await node.stop()
    }

    @Test("a client whose room has no owner keeps its position, and connects again if it cannot be continued")
    func promised() async throws {
        for isWhole in [true, false] {
            let node = try await TestNode.start { $0.broadcastRoom = "" }
            for n in 1...5 { await node.publish("#ann", "\(n)") }
            await node.onLoop { broker, _ in broker.ownerless = ["#ann"] }
            let client = try open(node, "?user=ann")
            client.say(##"{"id":1,"connect":{"subs":{"#ann":{"recover":true,"offset":3,"epoch":"abc0"}}}}"##)
            let reply = client.text() ?? ""
            let told = ##""#ann":{"recoverable":true,"positioned":true,"epoch":"abc0","offset":3,"recovered":true"##
            #expect(reply.contains(told), "\(reply)")
            await node.onLoop { broker, _ in
                if !isWhole { broker.rooms[0].first = 5 }
                broker.find("#ann")
            }
            if isWhole {
                #expect(client.text()?.contains(#""pub":{"data":4,"offset":4"#) == true)
                #expect(client.text()?.contains(#""pub":{"data":5,"offset":5"#) == true)
            } else {
                #expect(client.frame() == .close(3010), "insufficient state: SDKs connect again from where they are")
            }
            await node.stop()
        }
    }

    @Test("leaving a room that has no owner yet fails the subscribe with a temporary error, and a retry works")
    func leftBeforeBegin() async throws {
        let node = try await TestNode.start { $0.maxQueue = 4 }
        await node.onLoop { broker, _ in broker.ownerless = ["a"] }
        let client = try RawClient(port: node.port)
        _ = client.connect()
        for round in 1...10 {
            client.say(subscribe(10 * round, "a"))
            client.say("{\"id\":\(10 * round + 1),\"unsubscribe\":{\"channel\":\"a\"}}")
            let answer = client.text() ?? ""
            #expect(answer.hasPrefix("{\"id\":\(10 * round),\"error\"") && answer.contains(#""temporary":true"#))
            #expect(client.text() == "{\"id\":\(10 * round + 1),\"unsubscribe\":{}}")
        }
        client.say(subscribe(200, "a"))
        await node.onLoop { broker, _ in broker.find("a") }
        #expect(client.text()?.hasPrefix(#"{"id":200,"subscribe""#) == true)
        await node.publish("a", "1")
        #expect(client.text()?.contains("\"data\":1") == true)
        await node.stop()
    }

    @Test("a client of /ws that leaves a room before it has an owner gets a reply to its join")
    func plainLeftBeforeBegin() async throws {
        let node = try await TestNode.start()
        await node.onLoop { broker, _ in broker.ownerless = ["a"] }
        let client = try RawClient(port: node.port)
        #expect(client.upgrade("/ws") == 101)
        client.say(#"{"type":"join","room":"a","id":7}"#)
        client.say(#"{"type":"leave","room":"a"}"#)
        let refusal = client.text() ?? ""
        #expect(refusal.contains(#""code":100"#) && refusal.contains(#""id":7"#), "\(refusal)")
        #expect(client.text() == #"{"type":"left","room":"a"}"#)
        await node.stop()
    }

    @Test("a /ws client at its room limit must leave one room to join another")
    func plainBound() async throws {
        let node = try await TestNode.start { $0.roomsPerConnection = 2 }
        let client = try RawClient(port: node.port)
        #expect(client.upgrade("/ws?room=a") == 101)
        #expect(client.text() == #"{"type":"joined","room":"a"}"#)
        client.say(#"{"type":"join","room":"b"}"#)
        #expect(client.text() == #"{"type":"joined","room":"b"}"#)
        client.say(#"{"type":"join","room":"c"}"#)
        #expect(client.text()?.contains(#""code":106"#) == true)
        client.say(#"{"type":"leave","room":"a"}"#)
        #expect(client.text() == #"{"type":"left","room":"a"}"#)
        client.say(#"{"type":"join","room":"c"}"#)
        #expect(client.text() == #"{"type":"joined","room":"c"}"#)
        await node.stop()
    }

    // MARK: Deleted rooms

    @Test("a failed join can be retried")
    func secondAttempt() async throws {
        let node = try await TestNode.start()
        let client = try RawClient(port: node.port)
        _ = client.connect()
        let plain = try RawClient(port: node.port)
        #expect(plain.upgrade("/ws") == 101)
        #expect(await node.eventually { broker, _ in broker.rooms.first?.live.count == 2 })
        await node.onLoop { broker, _ in broker.nextError = .noQuorum }
        #expect(client.ask(subscribe(2, "a"), id: 2).contains(#""code":100"#))
        #expect(client.ask(subscribe(3, "a"), id: 3).contains("\"epoch\""))
        await node.onLoop { broker, _ in broker.nextError = .noQuorum }
        plain.say(#"{"type":"join","room":"a"}"#)
        #expect(plain.text()?.contains(#""code":100"#) == true)
        plain.say(#"{"type":"join","room":"a"}"#)
        #expect(plain.text() == #"{"type":"joined","room":"a"}"#)
        await node.stop()
    }

    /// Ends the subscriptions of a room as the broker does when it cannot continue them.
    private func end(_ node: TestNode, _ room: String) async {
        await node.onLoop { broker, _ in
            let row = broker.index(of: RoomName(room))
            for slot in broker.rooms[row].live {
                let session = SessionID(slot: slot, generation: broker.generations[Int(slot)])
                broker.directives.append(.resubscribe(session, RoomName(room)))
            }
            broker.rooms[row].live = []
        }
    }

    @Test("a subscription that cannot continue is renewed by the client, or else by the server")
    func endedSubscriptions() async throws {
        let node = try await TestNode.start { $0.broadcastRoom = "" }
        let client = try RawClient(port: node.port)
        _ = client.connect()
        #expect(client.ask(subscribe(2, "a"), id: 2).contains("\"epoch\""))
        let plain = try RawClient(port: node.port)
        #expect(plain.upgrade("/ws?room=a") == 101)
        #expect(plain.text() == #"{"type":"joined","room":"a"}"#)
        await end(node, "a")
        #expect(client.text()?.hasPrefix(#"{"push":{"channel":"a","unsubscribe":{"code":2500"#) == true)
        #expect(client.ask(subscribe(3, "a"), id: 3).contains("\"epoch\""))
        await node.publish("a", "1")
        #expect(client.text()?.contains("\"data\":1") == true)
        #expect(plain.text() == "1", "/ws has no positions: the server has joined again for it, without a word")

        // A client does not renew a server-side subscription, so it has to reconnect.
        let given = try RawClient(port: node.port)
        #expect(given.connect("?user=ann").contains("\"#ann\":{"))
        await end(node, "#ann")
        #expect(given.frame() == .close(3010))
        await node.stop()
    }

    @Test("a room that reuses the id of an abandoned one keeps its own name", arguments: ["", "live:"])
    func roomNumber(prefix: String) async throws {
        let node = try await TestNode.start { $0.broadcastRoom = "" }
        let client = try RawClient(port: node.port)
        _ = client.connect()
        #expect(client.ask(subscribe(2, prefix + "former"), id: 2).contains("\"subscribe\""))
        _ = client.ask("{\"id\":3,\"unsubscribe\":{\"channel\":\"\(prefix)former\"}}", id: 3)
        await node.onLoop { broker, _ in
            broker.rooms[0] = FakeBroker.Room(name: RoomName(prefix + "next"), epoch: 0xabc9)
        }
        #expect(client.ask(subscribe(4, prefix + "next"), id: 4).contains("\"subscribe\""))
        await node.publish(prefix + "next", "1")
        #expect(client.text()?.contains("\"channel\":\"\(prefix)next\"") == true)
        await node.stop()
    }

    // MARK: Optional features that SDKs offer

    @Test("join_leave, delta, channel compaction and unknown flags are optional: the room is joined without them")
    func offers() async throws {
        let node = try await TestNode.start()
        let client = try RawClient(port: node.port)
        _ = client.connect()
        let offers = [#","join_leave":true"#, #","delta":"fossil""#, #","flag":1"#, #","flag":3"#, #","flag":64"#]
        for (index, offer) in offers.enumerated() {
            let reply = client.ask(subscribe(index + 2, "r\(index)", offer), id: index + 2)
            #expect(reply.contains("\"epoch\"") && !reply.contains("delta"), "\(offer): \(reply)")
        }
        await node.stop()
    }

    @Test("flag 2: a position that cannot be continued is an error, not a fresh start")
    func rejectUnrecovered() async throws {
        let node = try await TestNode.start()
        for n in 1...5 { await node.publish("a", "\(n)") }
        let client = try RawClient(port: node.port)
        _ = client.connect()
        let lost = #","recover":true,"offset":2,"epoch":"fade","flag":3"#
        #expect(client.ask(subscribe(2, "a", lost), id: 2).contains(#""error":{"code":112,"#))
        let known = #","recover":true,"offset":2,"epoch":"abc0","flag":3"#
        #expect(client.ask(subscribe(3, "a", known), id: 3).contains(#""publications":[{"data":3,"#))
        #expect(client.ask(subscribe(4, "live:b", lost), id: 4).contains("\"subscribe\""), "nothing is stored there")
        await node.stop()
    }

    // MARK: Recovery

    @Test("messages after a gap follow the reply, because SDKs skip those in a result that is not recovered")
    func behindHole() async throws {
        let node = try await TestNode.start { $0.broadcastRoom = "" }
        for n in 1...5 { await node.publish("#ann", "\(n)") }
        await node.onLoop { broker, _ in broker.rooms[0].first = 4 }
        let position = #""recover":true,"offset":1,"epoch":"abc0""#
        let client = try open(node, "?user=ann")
        client.say(##"{"id":1,"connect":{"subs":{"#ann":{\##(position)}}}}"##)
        let other = try RawClient(port: node.port)
        _ = other.connect("?user=ann")
        other.say(subscribe(2, "#ann", "," + position))
        for client in [client, other] {
            var texts: [String] = []
            while texts.count < 4, let text = client.text() { texts.append(text) }
            let reply = texts.first { $0.hasPrefix("{\"id\"") } ?? ""
            #expect(reply.contains("was_recovering") && reply.contains("\"offset\":3"))
            #expect(!reply.contains("publications") && !reply.contains("\"recovered\""), "\(reply)")
            #expect(texts.contains { $0.contains(#""gap":{"epoch":"abc0","from":2,"to":3"#) })
            #expect(texts[2].contains("\"offset\":4") && texts[3].contains("\"offset\":5"), "\(texts)")
        }
        await node.stop()
    }

    @Test("a subscription from a room's first message counts as recovered")
    func fromFirst() async throws {
        let node = try await TestNode.start()
        for n in 1...3 { await node.publish("a", "\(n)") }
        let client = try RawClient(port: node.port)
        _ = client.connect()
        let reply = client.ask(subscribe(2, "a", #","recover":true"#), id: 2)
        #expect(reply.contains(#""publications":[{"data":1,"#) && reply.contains(#""recovered":true"#), "\(reply)")
        await node.stop()
    }

    @Test("a client that is far behind in many rooms catches up without being treated as a slow reader")
    func muchMissed() async throws {
        let node = try await TestNode.start {
            $0.writeLimit = 64 << 10
            $0.socketSendBuffer = 16 << 10
        }
        let filler = String(repeating: "x", count: 1000)
        for room in 0..<30 {
            for n in 1...20 { await node.publish("r\(room)", "{\"n\":\(n),\"f\":\"\(filler)\"}") }
        }
        let epochs = await node.onLoop { broker, _ in
            (0..<30).map { room in broker.rooms.first { $0.name.description == "r\(room)" }!.epoch }
        }
        let client = try open(node)
        let subscribes = (0..<30).map { room in
            let epoch = String(epochs[room], radix: 16)
            return subscribe(room + 2, "r\(room)", ",\"recover\":true,\"offset\":0,\"epoch\":\"\(epoch)\"")
        }
        client.say(([#"{"id":1,"connect":{}}"#] + subscribes).joined(separator: "\n"))
        var count = 0
        while count < 600, let text = client.text() { count += text.ranges(of: "\"f\":\"x").count }
        #expect(count == 600)
        await node.stop()
    }

    // MARK: Server-side subscriptions

    @Test("positions of rooms that are no longer server-side are left out of the connect reply")
    func formerRooms() async throws {
        var closed = GatewayNamespace(prefix: Array("closed:".utf8))
        closed.anonymousSubscribe = false
        let node = try await TestNode.start { [closed] in $0.namespaces = [closed] }
        let client = try open(node, "?user=ann")
        let former = ["#bob", "closed:a", "lobby", String(repeating: "x", count: 300), ""]
        let positions = former.map { "\"\($0)\":{\"recover\":true,\"offset\":1,\"epoch\":\"abc0\"}" }
        client.say("{\"id\":1,\"connect\":{\"subs\":{\(positions.joined(separator: ","))}}}")
        let reply = client.text() ?? ""
        #expect(reply.hasPrefix(#"{"id":1,"connect":{"client""#), "\(reply)")
        #expect(reply.contains("\"#ann\":{") && reply.contains("\"ws_broadcast\":{"))
        for room in former { #expect(!reply.contains("\"\(room)\":{")) }
        await node.stop()
    }

    @Test("a client that takes over a server-side subscription gets each message once")
    func ownSubscription() async throws {
        let node = try await TestNode.start { $0.broadcastRoom = "" }
        let client = try RawClient(port: node.port)
        #expect(client.connect("?user=ann").contains("\"#ann\":{"))
        await node.publish("#ann", "1")
        #expect(client.text()?.contains("\"data\":1") == true)
        #expect(client.ask(subscribe(2, "#ann"), id: 2).contains(#""offset":1"#))
        await node.publish("#ann", "2")
        #expect(client.text()?.contains("\"data\":2") == true)
        #expect(client.ask(subscribe(3, "#ann"), id: 3).contains(#""code":105"#), "a second subscribe is refused")
        await node.publish("#ann", "3")
        #expect(client.text()?.contains("\"data\":3") == true)

        // centrifuge-js reconnects with two positions: that of the server-side subscription, and that of its own.
        let again = try open(node, "?user=ann")
        again.say(
            ##"{"id":1,"connect":{"subs":{"#ann":{"recover":true,"epoch":"abc0"}}}}"## + "\n"
                + subscribe(2, "#ann", #","recover":true,"offset":2,"epoch":"abc0""#)
        )
        #expect(again.text()?.contains("subs") == false, "no server-side subscription duplicates its own")
        let reply = again.text() ?? ""
        #expect(reply.contains(#""publications":[{"data":3,"#) && !reply.contains("\"data\":2"), "\(reply)")
        await node.stop()
    }

    @Test("messages that are queued when a client takes over a subscription follow the reply")
    func ownSubscriptionOfSlowReader() async throws {
        let node = try await TestNode.start {
            $0.broadcastRoom = ""
            $0.writeLimit = 64 << 10
            $0.socketSendBuffer = 16 << 10
        }
        let client = try RawClient(port: node.port, receiveBuffer: 8 << 10)
        _ = client.connect("?user=ann")
        let filler = String(repeating: "x", count: 1000)
        for n in 1...300 { await node.publish("#ann", "{\"n\":\(n),\"f\":\"\(filler)\"}") }
        client.say(subscribe(2, "#ann"))
        var offsets: [Int] = []
        while offsets.last != 300, let text = client.text() {
            let found = text.ranges(of: "\"offset\":").map { Int(text[$0.upperBound...].prefix { $0.isNumber }) ?? 0 }
            // The first offset in the reply is the subscription's position, which must not be ahead of what has
            // arrived.
            let newest = found.count > 1 ? found.last ?? 0 : offsets.last ?? 0
            if text.hasPrefix("{\"id\":2,") { #expect(found[0] <= newest) }
            offsets += text.hasPrefix("{\"push\"") ? found : Array(found.dropFirst())
        }
        #expect(offsets == Array(1...300), "in order, each once")
        await node.stop()
    }
}
