import Primitives
import Testing

@testable import Rooms

@Suite struct OriginTests {
    private let room = Partition.editable
    private let ann = UserKey(user: Array("ann".utf8))

    /// A copy of the publication at offset 2 and the time 5, in the epoch 7.
    private func copy(of message: MessageBody, in room: String = "a", at time: Timestamp = 5) -> MessageBody {
        let publication = Publication(offset: 2, timestamp: time, body: message.encoded()[...])
        var copy = Partition.message("'copy'")
        copy.origin = MessageOrigin(copying: publication, of: RoomName(room), epoch: 7)
        return copy
    }

    /// Whether an erasure at the time 10 reaches a copy that is made at the time 20.
    private func reaches(_ copy: MessageBody, _ scope: ErasureScope, in room: String = "a", epoch: UInt64 = 7) -> Bool {
        let record = ErasureRecord(room: RoomName(room), scope: scope, epochs: [epoch], before: 10)
        return ErasedOrigins([record]).covers(Publication(offset: 1, timestamp: 20, body: copy.encoded()[...]))
    }

    @Test(arguments: [nil, "", "{}"] as [String?])
    func `an origin leaves the other parts of a body as they are`(roomInfo: String?) throws {
        var body = copy(of: Partition.message("1", from: "ann"))
        body.sender = roomInfo.map { .init(user: [1], client: [2], info: [], roomInfo: ArraySlice($0.utf8)) }
        body.key = [9]
        body.timeToLive = 300
        body.tags = Partition.quoted("{'a':'b'}")
        let encoded = body.encoded()[...]
        #expect(try MessageBody(decoding: encoded) == body)
        #expect(MessageBody.key(of: encoded) == [9])
        #expect(MessageBody.timeToLive(of: encoded) == 300)
    }

    @Test(arguments: [false, true])
    func `a copy goes with its message, its room and its user, even inside another copy`(isNested: Bool) {
        let first = copy(of: Partition.message("1", from: "ann"))
        let copy = isNested ? copy(of: first, in: "lost", at: 15) : first
        #expect(reaches(copy, .messages([1, 2])))
        #expect(reaches(copy, .room))
        #expect(reaches(copy, .user(ann)))
        #expect(!reaches(copy, .messages([3])))
        #expect(!reaches(copy, .messages([2]), epoch: 8))
        #expect(!reaches(copy, .room, in: "b"))
        #expect(!reaches(copy, .user(UserKey(user: Array("bob".utf8)))))
    }

    @Test func `the erasure of a room or a user spares the copies of later messages`() {
        let copy = copy(of: Partition.message("1", from: "ann"), at: 10)
        #expect(!reaches(copy, .room))
        #expect(!reaches(copy, .user(ann)))
    }

    @Test func `the copy of an edit goes with its message, and that of a marker stays`() {
        var edit = Partition.message("1")
        edit.change = MessageChange(.edit, of: 1)
        #expect(reaches(copy(of: edit), .messages([1])))
        #expect(reaches(copy(of: edit), .messages([2])), "the edit's own offset")
        #expect(copy(of: MessageBody(removingMessage: 1)).origin == nil)
    }

    @Test func `content without a known offset goes with any later erasure, unless it was never stored`() {
        func copy(at position: Position, time: Timestamp) -> MessageBody {
            var body = Partition.message("1")
            body.origin = MessageOrigin(sources: [.init(room: room, position: position, time: time)])
            return body
        }
        #expect(reaches(copy(at: MessageOrigin.Source.unknown, time: 5), .messages([4])))
        #expect(!reaches(copy(at: MessageOrigin.Source.unknown, time: 15), .messages([4])))
        #expect(!reaches(copy(at: MessageOrigin.Source.notStored, time: 5), .messages([4])))
        #expect(reaches(copy(at: MessageOrigin.Source.notStored, time: 5), .room))
    }

    @Test func `content for an unknown room goes with any room that is erased later`() {
        let origin = MessageOrigin(sources: [.anyRoom])
        func reaches(_ scope: ErasureScope, at time: Timestamp) -> Bool {
            let record = ErasureRecord(room: RoomName("b"), scope: scope, epochs: [7], before: time)
            return ErasedOrigins([record]).covers(origin, copiedAt: 5)
        }
        #expect(reaches(.room, at: 10))
        #expect(!reaches(.room, at: 5))
        #expect(!reaches(.messages([1]), at: 10))
    }

    @Test func `a partition remembers the rooms that have had copies`() throws {
        var partition = try Partition()
        var renamed = Partition.message("1")
        renamed.origin = MessageOrigin(users: [ann])
        try partition.post(renamed)
        #expect(partition.state.format < PartitionFormat.origin)
        try partition.post(copy(of: renamed), in: RoomName("lost"))
        _ = try partition.send(RoomOperation.clear(RoomName("lost")).encoded())
        try partition.restart()
        #expect(partition.state.roomsWithCopies == [RoomName("lost")])
    }

    @Test func `a message whose payload names somebody else is still its user's`() {
        var renamed = Partition.message("{'type':'message','user':'Ann B.'}")
        renamed.origin = MessageOrigin(users: [ann])
        var erased = ErasedMessages()
        erased.senders = [ann: 10]
        #expect(erased.covers(Publication(offset: 1, timestamp: 5, body: renamed.encoded()[...])))
        var copy = self.copy(of: renamed)
        #expect(reaches(copy, .user(ann)))
        copy.sender = MessageBody.Sender(user: ArraySlice("ann".utf8), client: [], info: [])
        #expect(!erased.covers(Publication(offset: 1, timestamp: 5, body: copy.encoded()[...])), "it counts as a copy")
    }
}
