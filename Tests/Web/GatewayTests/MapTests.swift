import Access
import ClientProtocol
import Hubs
import Primitives
import Rooms
import TestKit
import Testing

@testable import Sessions

/// Keyed rooms, and the members of rooms, as an SDK with map subscriptions sees them.
@Suite(.serialized, .ownThread)
struct MapTests {
    private func start(givenRoom: String = "") async throws -> TestNode {
        try await TestNode.start { configuration in
            var (table, cursors) = (
                GatewayNamespace(prefix: Array("t".utf8)), GatewayNamespace(prefix: Array("c:".utf8))
            )
            var hall = GatewayNamespace(prefix: Array("hall".utf8))
            table.table = TableRules(timeToLive: 5000, keysMax: 9, coalesces: true)
            cursors.table = TableRules(clientKey: .client)
            hall.presence = PresenceRules(answers: true, dataBytes: 8)
            hall.reportsMembers = true
            configuration.namespaces = [table, cursors, hall]
            configuration.broadcastRoom = givenRoom
            configuration.lifecycleRoom = RoomName("life")
            configuration.ownRooms = [RoomName("life")]
            configuration.deadLetterRooms = [RoomName("$webhook:a")]
        }
    }

    private func connect(_ node: TestNode, _ query: String = "") throws -> RawClient {
        let client = try RawClient(port: node.port)
        _ = client.connect(query)
        return client
    }

    private func value(_ name: String, in text: String) -> String {
        text.range(of: #""\#(name)":"#).map { String(text[$0.upperBound...].prefix { !",}".contains($0) }) } ?? ""
    }

    @Test("a client reads a table in pages, gets what has changed since the first one, and reads it again after a gap")
    func table() async throws {
        let node = try await start()
        let (writer, reader) = (try connect(node), try connect(node))
        func set(_ fields: String) { _ = writer.ask(#"{"id":5,"publish":{"channel":"t","type":1,\#(fields)}}"#, id: 5) }
        func step(_ fields: String) -> String {
            reader.ask(#"{"id":2,"subscribe":{"channel":"t","type":1,\#(fields)}}"#, id: 2)
        }
        set(#""key":"a","data":1"#)
        set(#""key":"b","data":2,"ttl_ms":99999"#)
        let first = step(#""phase":2,"limit":1"#)
        #expect(
            first.hasSuffix(#""offset":2,"type":1,"phase":2,"cursor":"YQ","state":[{"data":1,"key":"a","offset":1}]}}"#)
        )
        set(#""key":"a","removed":true"#)
        #expect(step(#""phase":2,"cursor":"YQ""#).hasSuffix(#""phase":2,"state":[{"data":2,"key":"b","offset":2}]}}"#))
        #expect(value("code", in: step(#""phase":1,"offset":2,"epoch":"77""#)) == "112")
        let live = step(#""phase":1,"offset":2,"epoch":\#(value("epoch", in: first))"#)
        #expect(live.contains(#""key":"a","removed":true,"offset":3"#) && !live.contains("recovered\""), "\(live)")
        let terms = await node.onLoop { broker, _ in broker.terms }
        #expect(terms.map(\.timeToLive) == [5000, 5000, 5000] && terms[2].conditions == [.present([97])])
        await node.onLoop { broker, _ in
            let (session, room) = (SessionID(slot: 1, generation: 1), HubRoomID(broker.index(of: RoomName("t"))))
            broker.directives.append(.publications(session, room, broker.rooms[Int(room)].log))
            broker.directives.append(.gap(session, room, Gap(from: 4, to: 5, reason: .trimmed)))
        }
        // The first change is replaced by the third.
        let offsets = [reader.text(), reader.text()].map { value("offset", in: $0 ?? "") }
        #expect(offsets == ["2", "3"] && reader.frame() == .close(3010))
        await node.stop()
    }

    @Test("keys only go to keyed rooms, nothing else does, and no client writes to the lifecycle room")
    func refusals() async throws {
        let node = try await start()
        let client = try connect(node)
        let codes = [
            #""publish":{"channel":"t","data":1}"#, #""publish":{"channel":"news","type":1,"key":"a","data":1}"#,
            #""publish":{"channel":"t","type":1,"data":1}"#, #""publish":{"channel":"life","data":1}"#,
            #""publish":{"channel":"life","type":1,"key":"a","removed":true}"#,
            #""publish":{"channel":"c:1","type":1,"data":1}"#, #""subscribe":{"channel":"news","type":1,"phase":2}"#,
            #""subscribe":{"channel":"hall","type":2,"phase":2}"#,
            #""subscribe":{"channel":"users:news","type":3,"phase":2}"#,
            #""rpc":{"method":"vencejo.presence","data":{"channel":"hall","data":1}}"#,
            #""rpc":{"method":"vencejo.presence","data":{"channel":"hall","data":123456789}}"#,
            #""subscribe":{"channel":"$webhook:a"}"#, #""subscribe":{"channel":"$webhook:a","type":1,"phase":2}"#,
        ].map { value("code", in: client.ask(#"{"id":2,\#($0)}"#, id: 2)) }
        #expect(codes == ["107", "108", "107", "103", "103", "103", "108", "102", "108", "103", "107", "103", "103"])
        await node.stop()
    }

    @Test("a key that belongs to a connection has its id, and is removed with it")
    func ownKey() async throws {
        let node = try await start()
        let (ann, bob) = (try RawClient(port: node.port), try connect(node))
        let id = value("client", in: ann.connect())
        for client in [ann, bob] { _ = client.ask(#"{"id":2,"subscribe":{"channel":"c:1"}}"#, id: 2) }
        ann.say(#"{"id":3,"publish":{"channel":"c:1","type":1,"key":"bob","data":7}}"#)
        #expect(value("key", in: bob.text() ?? "") == id)
        ann.send(RawClient.frame([], opcode: 8))
        #expect(bob.text()?.contains(#""key":\#(id),"removed":true"#) == true)
        // Bob has set no key, so nothing is written to the log when he leaves.
        _ = bob.ask(#"{"id":4,"unsubscribe":{"channel":"c:1"}}"#, id: 4)
        #expect(await node.onLoop { broker, _ in broker.terms.count } == 2)
        await node.stop()
    }

    @Test("where keys are users, nobody sets another's row: neither a user, nor a guest, nor a call without API key")
    func userKey() async throws {
        var (tokens, rooms) = (NamedTokens(), GatewayNamespace())
        tokens.add("ann", user: "ann")
        rooms.table = TableRules(clientKey: .user)
        rooms.prefix = Array("u".utf8)
        let node = try await TestNode.start { ($0.tokens, $0.namespaces) = (tokens, [rooms]) }
        let fields = #""channel":"u","key":"bob","data":1"#
        let codes = try ["?token=ann", ""].map {
            value("code", in: try connect(node, $0).ask(#"{"id":2,"publish":{"type":1,\#(fields)}}"#, id: 2))
        }
        #expect(codes == ["", "103"])
        #expect(try StreamClient(node, "/api/map_publish", body: "{\(fields)}").status == 403)
        let keys = await node.onLoop { broker, _ in
            broker.rooms[broker.index(of: RoomName("u"))].log.compactMap { MessageBody.key(of: $0.body) }
        }
        #expect(keys == [ArraySlice("ann".utf8)])
        await node.stop()
    }

    @Test("members are a table by connection or by user, with their presence data", arguments: [2, 3])
    func members(type: Int) async throws {
        let node = try await start()
        let (watcher, ann, tab) = (try connect(node), try connect(node, "?user=ann"), try connect(node, "?user=ann"))
        let channel = #""channel":"\#(type == 2 ? "clients" : "users"):hall","type":\#(type)"#
        _ = ann.ask(#"{"id":2,"subscribe":{"channel":"hall"}}"#, id: 2)
        let page = watcher.ask(#"{"id":2,"subscribe":{\#(channel),"phase":2}}"#, id: 2)
        #expect(page.ranges(of: #""key""#).count == 1 && page.contains(#""ann""#))
        _ = tab.ask(#"{"id":2,"subscribe":{"channel":"hall"}}"#, id: 2)
        let position = #""offset":\#(value("offset", in: page)),"epoch":\#(value("epoch", in: page))"#
        let live = watcher.ask(#"{"id":3,"subscribe":{\#(channel),"phase":1,\#(position)}}"#, id: 3)
        #expect(live.ranges(of: #""key""#).count == 3 - type && !live.contains("epoch") && !live.contains("phase"))
        _ = tab.ask(#"{"id":3,"rpc":{"method":"vencejo.presence","data":{"channel":"hall","data":"typing"}}}"#, id: 3)
        for client in [tab, ann] { _ = client.ask(#"{"id":4,"unsubscribe":{"channel":"hall"}}"#, id: 4) }
        let expected = type == 2 ? [#""typing""#, "null", "null"] : ["null"]
        #expect(expected.map { _ in value("data", in: watcher.text() ?? "") } == expected)
        #expect(watcher.ask(#"{"id":9,"ping":{}}"#, id: 9) != "")
        await node.stop()
    }

    @Test("a client that takes over a server-side subscription does not leave the room")
    func takeover() async throws {
        let node = try await start(givenRoom: "hall")
        let ann = try connect(node)
        _ = ann.ask(#"{"id":2,"subscribe":{"channel":"hall"}}"#, id: 2)
        _ = ann.ask(#"{"id":3,"unsubscribe":{"channel":"hall"}}"#, id: 3)
        #expect(await node.onLoop { broker, _ in broker.visits.map(\.isEnd) } == [false, false, true])
        await node.stop()
    }

    @Test("the events of a closed connection wait for the shard's budget")
    func pacedVisits() async throws {
        let node = try await start()
        let ann = try connect(node)
        _ = ann.ask(#"{"id":2,"subscribe":{"channel":"hall"}}"#, id: 2)
        await node.onLoop { broker, _ in broker.heldJobs = [] }
        ann.say("no JSON")
        #expect(await node.eventually { broker, _ in broker.openSessions == 0 && broker.visits.count == 2 })
        let visits = await node.onLoop { broker, _ in
            for job in broker.heldJobs.take() ?? [] { _ = job(1) }
            return broker.visits
        }
        #expect(visits.map(\.isEnd) == [false, false, true, true] && Set(visits.map(\.client)).count == 1)
        await node.stop()
    }

    @Test("a page of members waits for the shard's budget")
    func pacedMembers() async throws {
        let node = try await start()
        let ann = try connect(node, "?user=ann")
        _ = ann.ask(#"{"id":2,"subscribe":{"channel":"hall"}}"#, id: 2)
        await node.onLoop { broker, _ in broker.heldJobs = [] }
        ann.say(#"{"id":3,"subscribe":{"channel":"users:hall","type":3,"phase":2}}"#)
        #expect(await node.eventually { broker, _ in broker.heldJobs?.count == 1 })
        await node.onLoop { broker, _ in for job in broker.heldJobs.take() ?? [] { _ = job(1) } }
        #expect(value("key", in: ann.text() ?? "") == #""ann""#)
        await node.stop()
    }

    @Test("equal pages share one encoding, which gives the same reply", arguments: [ClientFormat.json, .protobuf])
    func sharedPage(format: ClientFormat) {
        var page = TablePage(position: Position(epoch: 7, offset: 9), count: 1)
        let body = MessageBody(payload: [UInt8](repeating: 49, count: 300)[...], key: [97]).encoded()
        page.publications = [Publication(offset: 9, timestamp: 1, body: body[...])]
        var pages = EncodedPages()
        let (first, second) = (pages.result(page, of: .keys, as: format), pages.result(page, of: .keys, as: format))
        let isShared = first.withUnsafeBytes { one in second.withUnsafeBytes { one.baseAddress == $0.baseAddress } }
        var result = ClientProtocol.SubscribeResult()
        let rows = page.publications.map { OutgoingPublication($0, isStored: true) }
        result.epoch = 7
        result.offset = 9
        result.map = MapResult(.keys, .state, state: rows)
        var (shared, own): ([UInt8], [UInt8]) = ([], [])
        ReplyEncoder.appendSubscribe(id: 300, encoded: second, as: format, to: &shared)
        ReplyEncoder.appendSubscribe(id: 300, result, as: format, to: &own)
        #expect(isShared && shared == own)
        page.publications = []
        #expect(pages.result(page, of: .keys, as: format) != first)
    }

    @Test("lifecycle events report a connect, its rooms, and the reason for the disconnect")
    func visits() async throws {
        let node = try await start()
        let ann = try connect(node, "?user=a%22n")
        for room in ["hall", "news"] { _ = ann.ask(#"{"id":2,"subscribe":{"channel":"\#(room)"}}"#, id: 2) }
        ann.say("no JSON")
        #expect(await node.eventually { broker, _ in broker.openSessions == 0 })
        let visits = await node.onLoop { broker, _ in broker.visits }
        #expect(visits.map { "\($0.isEnd ? "-" : "+")\($0.room?.description ?? "")" } == ["+", "+hall", "-hall", "-"])
        let last = String(decoding: visits.last?.details ?? [], as: UTF8.self)
        #expect(last.hasSuffix(#","user":"a\"n","node":"vencejo","code":3501,"reason":"bad request""#), "\(last)")
        await node.stop()
    }
}
