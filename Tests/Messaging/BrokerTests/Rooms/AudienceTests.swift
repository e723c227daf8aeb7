import PeerProtocol
import Primitives
import Rooms
import Testing

@testable import Broker

/// What owners and relays know of subscribers.
@Suite struct AudienceTests {
    private let one = NodeID(1)
    private let two = NodeID(2)
    private let room = RoomName("a")

    private func pattern(_ text: String, _ count: UInt32) -> PatternCount {
        PatternCount(pattern: Glob(Array(text.utf8)), count: count)
    }

    @Test("the subscribers and patterns of a node that is gone no longer count, and a late count does not revive them")
    func departure() {
        let audience = Audience()
        func figures() -> [Int] {
            let (nodes, receivers) = audience.listeners(to: room)
            let (rooms, subscribers) = (audience.rooms(matching: nil), Int(audience.subscribers(of: room)))
            return [nodes.count, receivers, subscribers, rooms.count, audience.allPatterns.count]
        }
        audience.register(one, in: room, subscribers: 2)
        audience.register(two, in: RoomName("b"), subscribers: 0)
        audience.setPatterns([pattern("*", 4), pattern("a*", 8)], of: one)
        audience.setPatterns([pattern("*", 16), pattern("b*", 32)], of: two)
        #expect(figures() == [2, 30, 2, 1, 3])
        audience.distrust(one)
        #expect(figures() == [2, 30, 2, 1, 3])
        audience.removeUnconfirmed(of: one)
        audience.count(one, in: room, subscribers: 2)
        #expect(figures() == [1, 16, 0, 0, 2])
    }

    @Test("a node's patterns are summed over its hubs, and a new owner gets the whole list")
    func hubs() {
        var patterns = NodePatterns()
        _ = patterns.change([pattern("b*", 1), pattern("a*", 2), pattern("c*", 4)], hub: 0)
        _ = patterns.whole(at: .zero)
        let changes = patterns.change([pattern("c*", 8)], hub: 1)
        #expect(changes == PatternChanges(former: 1, version: 2, [pattern("c*", 12)]))
        patterns.ownerChanged()
        let toNewOwner = patterns.change([pattern("b*", 0), pattern("c*", 16)], hub: 0)
        #expect(toNewOwner == nil && patterns.hubs(matching: room.bytes) == [0])
        let lists = [patterns.whole(at: .zero), patterns.whole(at: .zero)].map(\.counts)
        #expect(lists == [[pattern("c*", 24), pattern("a*", 2)], []], "once for requests that are repeated together")
    }
}
