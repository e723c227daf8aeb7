import Primitives
import Rooms
import Testing

@Suite struct ModerationTests {
    private func first(in partition: Partition) throws -> MessageBody {
        try MessageBody(decoding: try #require(partition.page().publications.first).body)
    }

    @Test func `a locked message refuses its sender until a backend replaces its tags again`() throws {
        var partition = try Partition.editing()
        try partition.post(Partition.message("'a'", from: "ann"))
        try partition.change(.edit, 1, "'[hidden]'", isOfLevel6: true, newTags: "{'vencejo.locked':'true'}")
        try partition.restart()
        for kind in [MessageChange.Kind.edit, .append, .remove] {
            #expect(try partition.change(kind, 1, "'b'", from: "ann", isOfLevel6: true) == .changeRefused(.locked))
        }
        try partition.change(.append, 1, "'!'", isOfLevel6: true)
        #expect(try first(in: partition).tags == Partition.quoted("{'vencejo.locked':'true'}"))
        try partition.change(.append, 1, "'?'", isOfLevel6: true, newTags: "{}")
        try partition.change(.append, 1, "'c'", from: "ann", isOfLevel6: true)
        #expect(try partition.folded() == ["1 '[hidden]!?c' folded 1 v5"])
    }

    @Test func `a folded message says when it was last changed, and by whom`() throws {
        var partition = try Partition.editing()
        try partition.post(Partition.message("'a'", from: "ann"))
        try partition.change(.append, 1, "'b'")
        #expect(try first(in: partition).change?.time == 0)
        for (user, editor) in [("ann", MessageChange.Editor.sender), (nil, .backend)] {
            partition.now += 500
            try partition.change(.append, 1, "'c'", from: user, isOfLevel6: true)
            let time = partition.now
            partition.now += 500
            try partition.post(Partition.message("'later'"))
            try partition.restart()
            #expect(try first(in: partition).change?.editor == editor)
            #expect(try first(in: partition).change?.time == time)
        }
    }

    @Test func `a message that is served beyond its time to live can be removed, but not edited`() throws {
        var partition = try Partition.editing()
        var message = Partition.message("'a'")
        message.timeToLive = 2000
        try partition.post(message)
        partition.now += 3000
        #expect(try partition.change(.edit, 1, "'b'", isOfLevel6: true) == .changeRefused(.expired))
        #expect(try partition.change(.remove, 1) == .changeRefused(.expired))
        try partition.change(.remove, 1, isOfLevel6: true)
        #expect(try partition.folded() == ["1 null remove 1 v2"])
    }

    @Test func `erasing a user finds her removed message, of which only a backend's edit is left`() throws {
        var partition = try Partition.editing(count: 2)
        try partition.post(Partition.message("'a'", from: "ann"))
        try partition.change(.edit, 1, "'her address'", isOfLevel6: true)
        try partition.change(.remove, 1, isOfLevel6: true)
        try partition.restart()
        func found(_ user: String) -> [UInt64] {
            let record = ErasureRecord(room: RoomName(""), scope: .user(UserKey(user: Array(user.utf8))), epochs: [])
            return ErasureFilter([record]).removedMessages(of: Partition.editable, in: partition.state)
        }
        #expect(found("ann") == [1])
        #expect(found("bob").isEmpty)
        _ = try partition.send(RoomOperation.erase(Partition.editable, .messages([1]), epoch: 0).encoded())
        #expect(found("ann").isEmpty)
    }
}
