import Primitives
import Rooms
import Testing

extension Partition {
    fileprivate static func counting(count: UInt64 = 0, age: UInt64 = 0, isEditable: Bool = false) throws -> Partition {
        var policy = NamespacePolicy(
            retentionCount: count,
            retentionMilliseconds: age,
            edits: isEditable ? EditRules() : nil
        )
        policy.keepsReadMarkers = true
        return try Partition(namespaces: [policy])
    }

    @discardableResult
    fileprivate mutating func mark(_ offset: UInt64, epoch: UInt64 = 0) throws -> PublishOutcome? {
        let position = Position(epoch: epoch, offset: offset)
        return try send(RoomOperation.markRead(Partition.editable, ann, upTo: position).encoded())
    }

    fileprivate var summary: (marker: UInt64, unread: UnreadCount, byTags: TaggedCounts) {
        let page = state.page(UnreadQuery(user: ann, rooms: .named([Partition.editable]), countsByTags: true), at: now)
        return (page.counts[0].marker, page.counts[0].unread, page.byTags[0])
    }

    fileprivate mutating func post(tags: String, timeToLive: UInt64 = 0) throws {
        var message = Partition.message("'text'")
        (message.tags, message.timeToLive) = (ArraySlice(tags.utf8), timeToLive)
        try post(message)
    }
}

private let ann = UserKey(user: Array("ann".utf8))

@Suite struct ReadMarkerTests {
    @Test func `a marker only moves forward, within its room and epoch, and survives a restart`() throws {
        var partition = try Partition.counting()
        try partition.publish("a", ["1", "2", "3"])
        let epoch = partition.head("a").epoch
        try partition.mark(2)
        #expect(try partition.mark(1) == .marked(Position(epoch: epoch, offset: 2)))
        #expect(try partition.mark(4) == .markRefused(.beyondEnd))
        #expect(try partition.mark(3, epoch: epoch + 1) == .markRefused(.wrongEpoch))
        try partition.restart()
        #expect(partition.summary.marker == 2 && partition.summary.unread == UnreadCount(1))
        try partition.mark(.max)
        #expect(partition.summary.marker == 3)
        var plain = try Partition()
        #expect(try plain.mark(0) == .markRefused(.notKept))
    }

    @Test(
        "the count is that of the readable messages after the marker, whatever happens to the room",
        arguments: 0..<24 as Range<UInt64>
    )
    func model(seed: UInt64) throws {
        var random = Xoshiro256(seed: seed)
        let (isEditable, age): (Bool, UInt64) = (seed % 2 == 0, seed % 3 == 0 ? 3000 : 0)
        var partition = try Partition.counting(count: seed % 4 < 2 ? 12 : 0, age: age, isEditable: isEditable)
        var erased: Set<UInt64> = []
        let tags = ["", #"{"to":"a"}"#, #"{"to":"b"}"#]
        for step in 0..<200 {
            partition.now += random.below(100)
            let recent = partition.head("a").next - min(partition.head("a").next, 1 + random.below(20))
            switch random.below(20) {
            case 0: try partition.mark(recent)
            case 1: try partition.restart()
            case 2 where isEditable, 3 where isEditable: try partition.change(.remove, recent)
            case 4 where isEditable: try partition.change(.edit, recent, "'new'")
            case 5 where isEditable: try partition.change(.edit, recent, "'new'", newTags: tags[1])
            case 6 where step % 5 == 0: _ = try partition.send(RoomOperation.clear(Partition.editable).encoded())
            case 7 where !isEditable && recent > 0:
                _ = try partition.send(RoomOperation.erase(Partition.editable, .messages([recent]), epoch: 0).encoded())
                erased.insert(recent)
            default: try partition.post(tags: tags[Int(random.below(3))], timeToLive: random.below(4) == 0 ? 500 : 0)
            }
            let summary = partition.summary
            try partition.entry { $0.housekeeping() }
            let retained = partition.head("a").first < partition.head("a").next
            let all =
                isEditable
                ? partition.page().publications : retained ? try partition.history(from: partition.head("a").first) : []
            let unread = try all.filter { $0.offset > summary.marker && !erased.contains($0.offset) }
                .map { ($0.timestamp, try MessageBody(decoding: $0.body)) }
                .filter { $1.change?.kind != .remove && ($1.timeToLive == 0 || $0 + $1.timeToLive >= partition.now) }
            try #require(summary.unread == UnreadCount(unread.count), "step \(step)")
            let tagged = unread.count { $1.tags.elementsEqual(tags[1].utf8) }
            try #require(summary.byTags.count { $0.elementsEqual(tags[1].utf8) } == UnreadCount(tagged), "step \(step)")
        }
    }

    @Test func `a count says when it has stopped, at 1,000 messages or at 128 sets of tags`() throws {
        var partition = try Partition.counting()
        try partition.publish("a", Array(repeating: "1", count: 1001))
        #expect(partition.summary.unread == UnreadCount(1000, isCapped: true))
        try partition.mark(1001)
        for number in 0..<129 { try partition.post(tags: #"{"id":"\#(number)"}"#) }
        try partition.restart()
        #expect(partition.summary.unread == UnreadCount(129))
        #expect(partition.summary.byTags.count { _ in true } == UnreadCount(128, isCapped: true))
        try partition.mark(1002)
        #expect(partition.summary.byTags.count { _ in true } == UnreadCount(128))
    }

    @Test func `excluded connections make no sets of tags`() throws {
        var partition = try Partition.counting()
        for number in 0..<200 {
            let others = ArraySlice((number % 2 == 0 ? "{}" : #"{"to":"a"}"#).utf8)
            let tags = ExclusionTag.adding(ArraySlice("\(number)".utf8), to: others)
            try partition.post(tags: String(decoding: tags, as: UTF8.self))
        }
        #expect(partition.summary.byTags.count { $0.elementsEqual(#"{"to":"a"}"#.utf8) } == UnreadCount(100))
        #expect(partition.summary.byTags.count(where: \.isEmpty) == UnreadCount(100))
    }

    @Test func `a room takes the markers of 100,000 users`() throws {
        var partition = try Partition.counting()
        try partition.publish("a", ["1", "2"])
        let users = (0..<100_000).map { UserKey(user: Array("user \($0)".utf8)) }
        try partition.entry { entry in
            for (number, user) in zip(UInt64(1)..., users) {
                let command = RoomOperation.markRead(Partition.editable, user, upTo: Position(epoch: 0, offset: 1))
                entry.publish(
                    relay: RelayID(rawValue: 2),
                    sequence: number,
                    acknowledgedBelow: number,
                    command: command.encoded()[...]
                )
            }
        }
        try partition.restart()
        #expect(users.allSatisfy { partition.state.marker(of: $0, in: Partition.editable) == 1 })
    }

    @Test func `a prefix lists its rooms by name, after a cursor, and without deleted ones`() throws {
        var partition = try Partition.counting()
        for room in ["b:2", "b", "c:1", "b:1", "a:1", "b:3"] { try partition.publish(room, ["1"]) }
        func names(after cursor: String) -> [String] {
            let query = UnreadQuery(
                user: ann,
                rooms: .prefix(RoomName("b:"), after: RoomName(cursor)),
                countsByTags: false
            )
            return partition.state.page(query, at: partition.now).names.map(\.description)
        }
        #expect(names(after: "") == ["b:1", "b:2", "b:3"] && names(after: "b:1") == ["b:2", "b:3"])
        _ = try partition.send(RoomOperation.clear(RoomName("b:2")).encoded())
        #expect(try partition.end(["b:2"]) == 1)
        #expect(names(after: "") == ["b:1", "b:3"])
    }

    @Test func `a room drops an outdated version, also after a restart`() throws {
        var partition = try Partition()
        let offsets = try [(2, ""), (2, ""), (1, ""), (3, ""), (1, "new"), (1, "")].map { number, epoch in
            var command = PublishCommand(room: RoomName("a"), body: Partition.message("1").encoded()[...])
            command.version = MessageVersion(UInt64(number), epoch: Array(epoch.utf8))
            _ = try partition.send(command.encoded())
            try partition.restart()
            return partition.head("a").next - 1
        }
        #expect(offsets == [1, 1, 1, 2, 3, 3])
    }

    @Test func `a map of prefixes finds what a search of all of them finds`() {
        var random = Xoshiro256(seed: 1)
        func name() -> String {
            (0...random.below(6)).map { _ in ["a", "b", "tenant:"][Int(random.below(3))] }.joined()
        }
        var (map, all) = (PrefixMap<String>(), Set<String>())
        for _ in 0..<2000 {
            let (prefix, room) = (name(), name())
            if all.remove(prefix) == nil { all.insert(prefix) }
            map[RoomName(prefix)] = all.contains(prefix) ? prefix : nil
            let expected = all.filter(room.hasPrefix).sorted()
            #expect(map.values(matching: RoomName(room)) == expected && map.matches(RoomName(room)) != expected.isEmpty)
        }
    }
}
