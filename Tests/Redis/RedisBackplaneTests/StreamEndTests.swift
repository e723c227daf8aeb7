import Hubs
import Primitives
import RESP
import Rooms
import Testing

@testable import RedisBackplane

/// How a hub that registers a best-effort room learns where the room's stream ends.
@Suite struct StreamEndTests {
    private let scene = Scene()

    init() {
        scene.connect()
        for _ in 0..<400 { scene.step(100) }
        _ = scene.pooled()
    }

    private func register(_ rooms: String...) {
        for room in rooms { scene.core.receive(.register(hub: 1, partition, RoomName("best:\(room)"), count: 1)) }
    }

    private func heard() -> [String] {
        scene.hubMessages().flatMap {
            switch $0 {
            case .stored(let room, let last): ["\(room) ends at \(last.epoch)-\(last.offset)"]
            case .registered(let room, _, _, _): ["\(room)"]
            default: payloads([$0])
            }
        }
    }

    @Test("the hub gets the position, then its confirmation, and then the messages that came meanwhile")
    func order() {
        register("a", "b", "c")
        for payload in ["1", "2"] { scene.message("chat_system:best:a", payload) }
        #expect(heard().isEmpty)
        #expect(scene.answerStreamEnds { _ in .array([scene.entry(50, 3)]) } == ["best:a"])
        #expect(heard() == ["best:a ends at 50-3", "best:a", "1", "2"])
        #expect(scene.answerStreamEnds { _ in .array([]) } == ["best:b", "best:c"])
        #expect(heard() == ["best:b ends at 0-0", "best:b", "best:c ends at 0-0", "best:c"])
    }

    @Test("a slow server delays subscriptions by half a second, and is asked again later")
    func slow() {
        register("a", "b")
        scene.step(490)
        #expect(heard().isEmpty)
        scene.step(10)
        register("c")
        #expect(heard() == ["best:a", "best:b", "best:c"])
        scene.step(10)
        #expect(scene.answerStreamEnds { _ in .array([]) } == ["best:a", "best:a", "best:b", "best:c"])
        #expect(heard() == ["a", "b", "c"].map { "best:\($0) ends at 0-0" })
    }

    @Test("beyond 10,000 waiting rooms, a subscription starts at once")
    func manyRooms() {
        for number in 0...10_001 { register("\(number)") }
        #expect(heard() == ["best:10001"])
    }

    @Test("a subscription starts early if the messages that wait for it take too much memory")
    func manyBytes() {
        let payload = String(repeating: "1", count: scene.core.settings.queueBytes * 2 / 5)
        register("a", "b")
        for room in ["a", "b"] { scene.message("chat_system:best:\(room)", payload) }
        #expect(heard().isEmpty)
        scene.message("chat_system:best:a", payload)
        #expect(heard().map { $0.prefix(6) } == ["best:a", "111111", "111111"])
        scene.message("chat_system:best:b", payload)
        #expect(heard().isEmpty)
    }

    @Test("after a failure, the subscription starts at once", arguments: [nil, .error("BUSY x")] as [RESPValue?])
    func failure(reply: RESPValue?) {
        register("a")
        scene.answerStreamEnds { _ in reply }
        #expect(heard() == ["best:a"])
        scene.step(10)
        #expect(scene.answerStreamEnds { _ in .array([]) } == ["best:a"])
    }

    @Test("nothing waits for a server that is gone")
    func linkLost() {
        register("a", "b")
        scene.core.onLinkLost("lost")
        #expect(heard() == ["best:a", "best:b"])
        register("c")
        #expect(heard() == ["best:c"])
    }

    @Test("a user who may not read streams is not asked again until a reload")
    func denied() {
        register("a")
        scene.answerStreamEnds { _ in .error("NOPERM x") }
        register("b")
        #expect(heard() == ["best:a", "best:b"] && scene.answerStreamEnds().isEmpty)
        scene.core.follow(scene.core.settings.namespaces)
        register("c")
        #expect(scene.answerStreamEnds() == ["best:c"])
    }

    @Test("a hub that has left the room gets no confirmation")
    func left() {
        register("a")
        scene.core.receive(.unregister(hub: 1, partition, RoomName("best:a"), count: 1))
        scene.answerStreamEnds { _ in .array([]) }
        #expect(heard().isEmpty && scene.core.roomCount == 0)
    }

    @Test("a registration that still waits moves with its room")
    func moved() {
        register("a")
        #expect(scene.core.release { _, _ in .elsewhere }.channels.map(\.unconfirmed) == [[1]])
    }
}
