import ClientProtocol
import Hubs
import Primitives
import Rooms
import Testing

@testable import Sessions

/// What becomes of clients when their node is cut off from their rooms.
@Suite struct EdgeOutageTests {
    private typealias Node = SessionTests.Node

    private func strand(_ node: Node, slot: UInt32 = 0, acceptsLoss: Bool = false) {
        let session = SessionID(slot: slot, generation: 1)
        node.broker.mayBeOutOfDate = true
        node.tell(.stranded(session, acceptsLoss: acceptsLoss), .stranded(session, acceptsLoss: acceptsLoss))
        node.run(seconds: 2)
    }

    @Test(
        "clients that resume by position are told to reconnect",
        arguments: ["/connection/sse?cf_connect=%7B%22id%22%3A1%2C%22connect%22%3A%7B%7D%7D", "/sse", "/sse?room=a"]
    )
    func resuming(target: String) {
        let node = Node.quiet { $0.broadcastRoom = "all" }
        let client = EdgePeer(node, "GET \(target)")
        strand(node)
        client.gets("3001")
        #expect(node.edge.metrics.moved == 1)
    }

    @Test("a client that leaves is told of the rooms in which it has no position", arguments: [true, false])
    func withoutPosition(isSDK: Bool) {
        let client = isSDK ? EdgePeer(.quiet()) : EdgePeer(.quiet(), "GET /sse?room=a&room=live:b")
        for room in ["a", "live:b"] where isSDK { client.ask("'subscribe':{'channel':'\(room)'}", "'subscribe':{") }
        _ = client.stream.takeText()
        strand(client.node)
        let notice =
            isSDK ? "'channel':'live:b','gap':{…'unrecoverable'…shutdown" : "event: gap…'live:b'…'unrecoverable'…3001"
        client.gets(notice, without: #""a""#)
    }

    @Test("a node that stops only names its best-effort rooms in an outage", arguments: [true, false])
    func stopping(isInOutage: Bool) {
        let client = EdgePeer(.quiet())
        client.ask("'subscribe':{'channel':'live:b'}", "'subscribe':{")
        (client.node.broker.mayBeOutOfDate, client.node.broker.renewing) = (isInOutage, [RoomName("renewing")])
        for session in client.node.edge.sessions.all(where: { _ in true }) { session.connection.stop() }
        let notices = "'renewing','gap'…" + (isInOutage ? "'live:b','gap'…" : "")
        client.gets(notices + "shutdown", without: isInOutage ? nil : "live:b")
    }

    @Test("any close that leads to a reconnect names the rooms without a position", arguments: [true, false])
    func otherClose(reconnects: Bool) {
        let client = EdgePeer(.quiet())
        client.ask("'subscribe':{'channel':'live:b'}", "'subscribe':{")
        client.node.broker.renewing = [RoomName("renewing")]
        for session in client.node.edge.sessions.all(where: { _ in true }) {
            session.close(reconnects ? .insufficientState : .forceDisconnect)
        }
        #expect(client.stream.takeText().contains("unrecoverable") == reconnects)
    }

    @Test("an event stream is told if it has a position in a room that is no longer stored", arguments: ["5-3", "0"])
    func noLongerStored(id: String) {
        let client = EdgePeer(.quiet(), "GET /sse?room=live:b", ["Last-Event-ID: \(id)"])
        if id == "0" {
            let text = client.stream.takeText()
            #expect(text.contains("joined") && !text.contains("gap") && !text.contains("id: "))
        } else {
            client.gets("id: 0000000000000005_0000000000000003,\n…event: gap…'unrecoverable'…joined")
        }
        client.node.cancelSubscriptions()
        client.gets("joined", without: "gap")
        let known = ["Last-Event-ID: 5_0000000000000003,"]
        EdgePeer(client.node, "GET /sse?room=live:b", known).gets("joined", without: "gap")
        EdgePeer(client.node, "GET /sse?room=a", known).gets("event: gap…'epoch'…joined")
    }

    @Test("a stored message has its own id in a best-effort subscription too")
    func storedID() throws {
        let client = EdgePeer(.quiet())
        client.ask("'subscribe':{'channel':'live:b'}", "'subscribe':{")
        var message = client.node.message("1", at: 7)
        message.formerEpoch = 0xabc
        let room = try #require(client.node.broker.rooms.firstIndex { $0.name == RoomName("live:b") })
        client.node.tell(.broadcast(HubRoomID(room), message))
        client.gets("abc-7'", without: "offset")
    }

    @Test("a client that is told to resubscribe, but unsubscribes, leaves no position behind")
    func abandonedRenewal() {
        let client = EdgePeer(.quiet())
        client.ask("'subscribe':{'channel':'a'}", "'subscribe':{")
        client.node.cancelSubscriptions()
        client.ask("'unsubscribe':{'channel':'a'}", "'id':2,'unsubscribe'")
        #expect(client.node.broker.unsubscribed == [RoomName("a")])
    }

    @Test("clients that would lose messages only leave if the setting says so", arguments: ["/ws", "/app/k"])
    func lossy(target: String) {
        let app = PusherApp(PusherApp.Settings(id: "1", key: "k", roomPrefix: "p:"), signer: GateSite.secrets)
        let node = Node.quiet { ($0.broadcastRoom, $0.pusherApps) = ("all", [app]) }
        let client = EdgePeer(node, "GET \(target)")
        strand(client.node)
        #expect(node.edge.metrics.activeSessions == 1)
        strand(client.node, acceptsLoss: true)
        #expect(node.edge.metrics.activeSessions == 0 && node.edge.metrics.moved == 1)
        if target == "/ws" { client.gets("{'type':'gap','from':0,'to':0,'room':'all'}") }
    }

    @Test("an SDK stays if a backend has added a stored room, which a reconnect would not restore")
    func addedRoom() throws {
        let client = EdgePeer(.quiet(), token: "ann")
        try client.node.call(.subscribe, #"{"user":"ann","channel":"a"}"#)
        strand(client.node)
        #expect(client.node.edge.metrics.activeSessions == 1)
    }

    @Test("an SDK leaves although its publish is never answered, and is admitted again")
    func unanswered() {
        let client = EdgePeer(.quiet())
        client.node.broker.isSilent = true
        client.say("{'id':2,'publish':{'channel':'a','data':1}}")
        strand(client.node)
        client.gets("shutdown")
        #expect(client.node.edge.metrics.moved == 1)
        EdgePeer(client.node).ask("'subscribe':{'channel':'live:a'}", "'subscribe':{")
    }

    @Test("a consumer that is sent away has not failed its message")
    func consumer() {
        let rules = RedeliveryRules(timeout: .seconds(60), attempts: 3, deadLetterRoom: Array("dead".utf8))
        let client = EdgePeer(.quiet { $0.namespaces[0].redelivery = rules }, token: "ann")
        client.ask("'subscribe':{'channel':'a','ack':{'cursor':'c'}}", "'subscribe':{")
        client.node.tell(.publications(SessionID(slot: 0, generation: 1), 0, [client.node.message("1", at: 1)]))
        strand(client.node)
        #expect(client.node.edge.metrics.moved == 1 && client.node.broker.failures.isEmpty)
    }

    @Test("a live read of a durable stream ends", arguments: ["sse", "long-poll"])
    func liveRead(mode: String) throws {
        let reader = EdgePeer(.quiet(), "GET /streams/a?live=\(mode)")
        #expect(reader.node.edge.streams.readers.count == 1)
        let slot = try #require(reader.node.broker.rooms.first?.live.first)
        strand(reader.node, slot: slot)
        #expect(reader.node.edge.streams.readers.isEmpty)
    }
}
