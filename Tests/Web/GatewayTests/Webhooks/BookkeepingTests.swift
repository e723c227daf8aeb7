import Gateway
import Hubs
import Primitives
import Rooms
import Testing

@testable import Sessions

/// The rows that nodes keep in the lifecycle room for themselves, as version 0.6.0 has stored them.
@Suite struct BookkeepingTests {
    private static let room = RoomName("life")
    private let key = ["X-API-Key: key"]

    private func body(_ event: String, key: String) -> ArraySlice<UInt8> {
        MessageBody(payload: EdgePeer.bytes("{'event':'\(event)','app':'1'}")[...], key: Array(key.utf8)).encoded()[...]
    }

    private func write(to node: SessionTests.Node) {
        node.broker.append(Self.room, body("prefix_adopted", key: "prefix\t1\tp:\t"))
        node.broker.append(Self.room, body("occupied", key: "room\ta"))
        node.broker.append(Self.room, body("prefix_released", key: "prefix\t1\tq:\t"))
        node.settle()
    }

    @Test func `subscribers of every protocol get only the events`() {
        let node = SessionTests.Node.quiet()
        let (sdk, plain, events) = (EdgePeer(node), EdgePeer(node, "GET /ws"), EdgePeer(node, "GET /sse?room=life"))
        sdk.ask("'subscribe':{'channel':'life'}", "'subscribe':{")
        plain.say("{'type':'join','room':'life'}")
        write(to: node)
        let late = EdgePeer(node)
        late.say("{'id':2,'subscribe':{'channel':'life','recover':true,'epoch':'abc0','offset':0}}")
        for reader in [sdk, plain, events, late, EdgePeer(node, "GET /streams/life")] {
            reader.gets("'occupied'", without: "prefix_")
        }
    }

    @Test(arguments: [false, true])
    func `a page of the history is filled with events`(reverse: Bool) {
        let node = SessionTests.Node.quiet { $0.lifecycleRoom = Self.room }
        write(to: node)
        let (request, sdk) = ("{'channel':'life','limit':1,'reverse':\(reverse)}", EdgePeer(node))
        sdk.say("{'id':2,'history':\(request)}")
        for reader in [sdk, EdgePeer(node, "POST /api/history", key, body: request)] {
            reader.gets("'occupied'", without: "prefix_")
        }
    }

    @Test func `a table neither lists nor counts them, but keeps a row that only has a similar key`() {
        var table = KeyedTable()
        let rows = [body("prefix_adopted", key: "prefix\t1\tp:\t"), body("other", key: "prefix\t2")]
        for (offset, row) in zip(UInt64(1)..., rows) {
            table.apply(Publication(offset: offset, timestamp: 1, body: row))
        }
        let page = TablePage(TableQuery(room: Self.room, limit: 9), of: table, Position(epoch: 1, offset: 2), at: 1)
        #expect(page.count == 1 && page.publications.map(\.offset) == [2])
    }
}
