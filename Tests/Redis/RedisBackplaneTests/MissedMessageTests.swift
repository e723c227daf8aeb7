import Hubs
import Primitives
import RESP
import Rooms
import Testing

@testable import RedisBackplane

/// How a node finds what other nodes have stored in its best-effort rooms.
@Suite struct MissedMessageTests {
    /// The node has subscribers in these rooms, and has finished the scans that follow its start.
    private func scene(_ rooms: [String] = ["best:a"]) -> Scene {
        let scene = Scene()
        scene.connect()
        #expect(checked(scene, seconds: 40).isEmpty)
        for room in rooms { scene.join(room) }
        _ = scene.hubMessages()
        return scene
    }

    /// Runs the node, and returns the rooms whose streams it has checked.
    private func checked(_ scene: Scene, seconds: Int, reply: (String) -> RESPValue? = { _ in .array([]) }) -> [String]
    {
        var rooms: [String] = []
        for _ in 0..<10 * seconds {
            scene.step(100)
            let batch = scene.answerStreamEnds(reply)
            #expect(batch.count <= 100)
            rooms += batch
        }
        return rooms
    }

    private func reports(_ messages: [HubMessage]) -> [String] {
        messages.compactMap {
            if case .stored(let room, let last) = $0, last.offset > 0 { "\(room) at \(last.offset)" } else { nil }
        }
    }

    @Test(
        "the streams are checked after an interruption and 30 s later, but never otherwise",
        arguments: [true, false]
    )
    func interruption(isPause: Bool) {
        let scene = scene()
        #expect(checked(scene, seconds: 100).isEmpty)
        if isPause {
            scene.step(1100)
        } else {
            scene.core.onLinkLost("lost")
            #expect(checked(scene, seconds: 40).isEmpty)
            scene.core.onConnected()
            scene.replyWithHistory()
            scene.confirm()
        }
        #expect(checked(scene, seconds: 29) == ["best:a"])
        #expect(checked(scene, seconds: 100) == ["best:a"])
    }

    @Test("a room that comes from another server is checked")
    func adopted() {
        let scene = scene()
        scene.core.adopt(Handover.Channel(room: RoomName("best:b"), hubs: [1], unconfirmed: []))
        #expect(checked(scene, seconds: 40) == ["best:b"])
    }

    @Test("every room is checked, and its hubs hear what is stored")
    func manyRooms() {
        let rooms = (100..<350).map { "best:\($0)" }
        let scene = scene(rooms)
        scene.step(1100)
        let replies: [String: RESPValue] = ["best:107": .array([scene.entry(5, 3)]), "best:108": .error("NOPERM")]
        #expect(checked(scene, seconds: 5) { replies[$0] ?? .array([]) }.sorted() == rooms)
        #expect(reports(scene.hubMessages()) == ["best:107 at 3"])
    }

    @Test(
        "a check that fails is repeated, and holds up no other room",
        arguments: [nil, .error("BUSY x")] as [RESPValue?]
    )
    func failure(reply: RESPValue?) {
        let rooms = (100..<350).map { "best:\($0)" }
        let scene = scene(rooms)
        scene.step(1100)
        #expect(Set(checked(scene, seconds: 3) { _ in reply }) == Set(rooms))
        _ = checked(scene, seconds: 3) { _ in .array([scene.entry(5, 3)]) }
        #expect(reports(scene.hubMessages()).sorted() == rooms.map { "\($0) at 3" })
    }

    @Test(
        "a reload finds the messages without creating a stream, even if the room has moved",
        arguments: [true, false]
    )
    func reload(moves: Bool) {
        let cluster = ModelCluster(seed: 1)
        let (writer, reader) = (cluster.nodes[0], cluster.nodes[1])
        let bestEffort = NamespaceTable([NamespacePolicy(deliveryClass: .bestEffort)])
        for room in ["best:a", "best:b"] { reader.subscribe(room) }
        writer.router.follow(NamespaceTable([NamespacePolicy()]))
        writer.router.receive(publish("best:a", 1))
        cluster.run(100)
        if moves {
            cluster.importer = 2
            cluster.migrate("*")
            cluster.assign(to: 2)
        }
        reader.router.follow(bestEffort)
        cluster.run(2000)
        #expect(Set(reports(reader.messages)) == ["best:a at 1"])
        #expect(cluster.masters[cluster.owner]?("KEYS *:stream:*").elements?.count == 1)
    }
}
