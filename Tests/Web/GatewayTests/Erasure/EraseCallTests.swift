import Hubs
import Primitives
import Rooms
import Testing

@testable import Sessions

@Suite struct EraseCallTests {
    private typealias Node = SessionTests.Node

    private let key = ["X-API-Key: key"]

    private func erase(_ node: Node, _ fields: String, _ headers: [String]) -> EdgePeer {
        EdgePeer(node, "POST /api/message_erase", headers, body: "{'channel':'a'\(fields)}")
    }

    @Test("only a backend's complete call reaches the room")
    func call() {
        let node = Node.quiet()
        erase(node, "", key).gets("offset is missing")
        erase(node, ",'offset':1,'data':1", key).gets("data")
        erase(node, ",'offset':1", []).gets(" 401 ")
        #expect(node.broker.operations.isEmpty)
        erase(node, ",'offset':7,'epoch':'abc0'", key).gets(" 200 …{'result':{'complete':false}}")
        #expect(node.broker.operations == [RoomOperation.erase(RoomName("a"), .messages([7]), epoch: 0xabc0)])
    }

    @Test("a marker is not sent as a delta to the message that it replaces")
    func deltas() {
        let node = Node.quiet { $0.namespaces[0].hasDeltas = true }
        let subscribe = "'subscribe':{'channel':'a','delta':'fossil'}"
        let (early, late) = (EdgePeer(node), EdgePeer(node))
        early.ask(subscribe, "'delta':true")
        let padding = String(repeating: "the same again, ", count: 20)
        let texts = ["\"\(padding)\"", "\"\(padding)card\""]
        var publications: [Publication] = []
        for text in texts {
            node.publish("a", text)
            let body = MessageBody(payload: ArraySlice(text.utf8)).encoded()
            publications.append(Publication(offset: UInt64(publications.count + 1), timestamp: 1, body: body[...]))
        }
        early.gets("card")
        late.ask(subscribe, "'delta':true")
        publications[1] = publications[1].marker
        node.tell(.publications(SessionID(slot: 1, generation: 1), 0, publications))
        late.gets("'data':'null'…'vencejo.change':'remove'")
    }

    @Test("erasures change the entity tag of a stream's response, also of one with several pages")
    func entityTag() throws {
        let body = MessageBody(payload: ArraySlice("1".utf8)).encoded()
        let first = Publication(offset: 1, timestamp: 1, body: body[...])
        var history = HistoryResult(epoch: 1, offset: 9, publications: [first])
        var tags: [String] = []
        for count: UInt64 in [0, 1, 2] {
            history.erasures = count
            let page = try StreamPage(history, from: .beginning, isStrict: false, at: 0)
            tags += [page.range.entityTag, page.catchUpRange.entityTag]
        }
        #expect(Set(tags).count == 6)
        #expect(tags[0].hasSuffix(":0\"") && tags[1].hasSuffix(":0:u\""))
    }
}
