import ClientProtocol
import Hubs
import Primitives
import Rooms
import Testing

@testable import Sessions

/// The live messages that operators get.
@Suite struct RoomWatchTests {
    private let node = SessionTests.Node.quiet()

    private func watch(_ room: String, id: UInt64 = 1) throws {
        try node.edge.watches.start(id, RoomName(room), for: "operator ann", at: "10.0.0.1")
        node.settle()
    }

    private func poll(_ room: String, by reader: String = "operator ann", stops: Bool = false) throws
        -> RoomWatches.Page
    {
        try node.edge.watches.poll(1, RoomName(room), for: reader, stops: stops)
    }

    private func texts(_ page: RoomWatches.Page) -> [String] {
        page.publications.map { String(decoding: $0.data, as: UTF8.self) }
    }

    @Test("a watch gets each later message of its room once, and is no client", arguments: ["a", "live:a"])
    func collecting(room: String) throws {
        node.publish(room, "0")
        try watch(room)
        try watch("other", id: 2)
        node.publish(room, "1", "2")
        node.publish("other", "3")
        let (first, second) = (try poll(room), try poll(room))
        #expect(first.isSubscribed && texts(first) == ["1", "2"] && texts(second).isEmpty)
        #expect(node.edge.metrics.activeSessions == 0 && node.broker.members.isEmpty && node.broker.visits.isEmpty)
    }

    @Test("a watch keeps the newest 100 messages or a mebibyte, and counts the rest")
    func bounds() throws {
        try watch("a")
        for number in 1...130 { node.publish("a", "\(number)") }
        let many = try poll("a")
        #expect(many.missed == 30 && texts(many) == (31...130).map { "\($0)" })
        for _ in 1...3 { node.publish("a", String(repeating: "1", count: 400_000)) }
        let large = try poll("a")
        #expect(large.missed == 1 && large.publications.count == 2)
    }

    @Test("only its reader can poll a watch, and only for its room")
    func strangers() throws {
        try watch("a")
        #expect(throws: RoomWatches.Failure.ended) { try poll("a", by: "operator bob") }
        #expect(throws: RoomWatches.Failure.ended) { try poll("b") }
        #expect(try poll("a").isSubscribed)
    }

    @Test("a watch that ends frees its session", arguments: ["stopped", "forgotten", "cancelled"])
    func ending(cause: String) throws {
        try watch("a")
        for _ in 1...2 {
            node.run(seconds: 6)
            _ = try poll("a")
        }
        switch cause {
        case "stopped": _ = try poll("a", stops: true)
        case "forgotten": node.run(seconds: 11)
        default: node.cancelSubscriptions()
        }
        #expect(node.broker.openSessions == 0)
        #expect(throws: RoomWatches.Failure.ended) { try poll("a") }
    }

    @Test("a node has at most 32 watches, and none of a hidden room")
    func refusals() throws {
        #expect(throws: RoomWatches.Failure.self) { try watch("\u{1}probe") }
        for id: UInt64 in 1...32 { try watch("a", id: id) }
        #expect(throws: RoomWatches.Failure.self) { try watch("a", id: 33) }
        #expect(node.broker.openSessions == 32)
    }
}
