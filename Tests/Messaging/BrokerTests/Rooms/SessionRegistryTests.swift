import Primitives
import Rooms
import Testing

@testable import Hubs

@Suite struct SessionRegistryTests {
    @Test("a session's subscriptions are found while their number grows past a search and shrinks again")
    func manySubscriptions() throws {
        let registry = SessionRegistry(nodeSubscriptions: nil)
        let slot = try #require(registry.open(limit: 1)).slot
        var joined: [HubRoomID] = []
        func check() {
            let found = (0..<40).compactMap { room in registry.row(slot, room).map { registry[slot, $0].room } }
            #expect(found == joined.sorted())
        }
        for round in 0..<2 {
            for number in 0..<40 {
                let name = RoomName("room \(number)")
                let room = registry.add(
                    .init(name: name, policy: .init(), partition: PartitionID(rawValue: 0), addedAt: 0)
                )
                #expect(registry.reserveSubscription(limit: 40))
                registry.subscribe(slot, .init(room: room, serial: 0, options: SubscribeOptions()))
                joined.append(room)
                check()
            }
            while !joined.isEmpty {
                let room = round == 0 ? joined.removeFirst() : joined.removeLast()
                _ = registry.unsubscribe(slot, try #require(registry.row(slot, room)))
                check()
            }
        }
    }
}
