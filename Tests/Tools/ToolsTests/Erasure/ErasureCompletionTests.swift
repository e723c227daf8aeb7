import ClusterConfiguration
import Primitives
import TestKit
import Testing

@testable import Erasure
@testable import ErasureTool
@testable import Rooms

@Suite(.ownThread, .timeLimit(.minutes(5))) struct ErasureCompletionTests {
    @Test("a folder that cannot be listed is an obstacle, and a missing one is not")
    func unreadableFolder() throws {
        let folder = try TemporaryDirectory()
        defer { withExtendedLifetime(folder) {} }
        var status = ErasureStatus()
        _ = status.list(folder.path + "/missing")
        #expect(status.unreadable.isEmpty)
        let tooLong: String = folder.path + "/" + String(repeating: "x", count: 300)
        _ = status.list(tooLong)
        var watch = ErasureWatch(since: 0)
        let obstacles = watch.obstacles(in: [ErasureClient.Report(node: "n1", status: status)], partitions: 0)
        let texts: [String] = obstacles.map { $0.text }
        #expect(texts.count == 1)
        #expect(texts.joined().hasPrefix("n1 cannot check its files: list " + tooLong))
    }

    private func letter(_ json: String, at time: Timestamp = 1, isKnown: Bool = true) -> ErasureAnswer.Letter? {
        let body: [UInt8] = MessageBody(payload: ArraySlice(json.utf8)).encoded()
        return ErasureAnswer.Letter(Publication(offset: 1, timestamp: time, body: body[...]), isInLetterRoom: isKnown)
    }

    private func ledger(_ scope: ErasureScope) -> ErasureLedger {
        var ledger = ErasureLedger()
        ledger.add(ErasureRecord(room: RoomName("a"), scope: scope, epochs: [0xab], before: 10))
        return ledger
    }

    @Test("a dead letter is recognized without its content, also inside another or if it came after the erasure")
    func outlines() throws {
        let json = #"{"channel":"a","pub":{"data":"card","offset":2,"id":"ab-2","info":{"user":"ann"}}}"#
        let early = try #require(letter(json))
        let late = try #require(letter(json, at: 20))
        let nested = #"{"channel":"lost","offset":9,"id":"cd-9","data":\#(json)}"#
        let outer = try #require(letter(nested))
        #expect(!outer.outline.contains("card"))
        let ann = ErasureScope.user(UserKey(user: Array("ann".utf8)))
        let scopes: [ErasureScope] = [ErasureScope.messages([2]), ErasureScope.room, ann]
        for (row, scope) in scopes.enumerated() {
            let erased = ErasedCopies([ledger(scope)], subject: nil)
            #expect(erased.covers(early))
            #expect(erased.covers(outer))
            // Later messages of a room or a user are not erased.
            let isCovered: Bool = row == 0
            #expect(erased.covers(late) == isCovered)
        }
        let other = ErasedCopies([ledger(.messages([3]))], subject: nil)
        #expect(!other.covers(early))
    }

    @Test("neither an ordinary message that names a channel nor the dead letter of a marker is erased")
    func spared() {
        let ordinary = letter(#"{"channel":"a","data":"text"}"#, isKnown: false)
        let marker = letter(#"{"channel":"a","data":null,"offset":2,"change":{"kind":"remove","message":2}}"#)
        #expect(ordinary == nil)
        #expect(marker == nil)
    }

    /// The copy of a client event of user 8 for the webhook of app 1, or a later dead letter of that copy.
    private func clientEvent(at time: Timestamp, isDead: Bool) -> ErasureAnswer.Letter? {
        var (configuration, app) = (ClusterConfiguration(), ClusterConfiguration.PusherApp())
        app.id = "1"
        configuration.pusherApps = [app]
        let event = #"{"name":"client_event","channel":"presence-x","data":"card","user_id":"8"}"#
        let dead = #"{"channel":"$pusher:webhook/1","offset":1,"id":"ab-1","data":\#(event)}"#
        var body = MessageBody(payload: ArraySlice((isDead ? dead : event).utf8))
        if isDead { body.key = Array("\(time)-01".utf8) }
        let publication = Publication(offset: 1, timestamp: isDead ? 99 : time, body: body.encoded()[...])
        let room: String = isDead ? "$webhook:pusher:1:clients" : app.webhookRoom
        return DeadLetterRooms(configuration).letter(publication, in: RoomName(room))
    }

    @Test("a Pusher webhook's copy goes with its user, its room or an offset there", arguments: [false, true])
    func clientEvents(isDead: Bool) throws {
        let early = try #require(clientEvent(at: 1, isDead: isDead))
        let late = try #require(clientEvent(at: 20, isDead: isDead))
        let own = ErasureScope.user(UserKey(user: Array("$pusher:1:8".utf8)))
        let other = ErasureScope.user(UserKey(user: Array("$pusher:1:7".utf8)))
        // The last is what the search for another user has erased.
        let scopes: [ErasureScope] = [own, .room, .messages([2]), other, .messages([2, 2])]
        for (row, scope) in scopes.enumerated() {
            var known = ErasureLedger()
            known.add(ErasureRecord(room: RoomName("$pusher:1:presence-x"), scope: scope, epochs: [0xab], before: 10))
            let erased = ErasedCopies([known], subject: nil)
            let isCovered: Bool = row < 3
            #expect(erased.covers(early) == isCovered)
            #expect(!erased.covers(late))
        }
        let elsewhere = ErasedCopies([ledger(.messages([2]))], subject: nil)
        #expect(!elsewhere.covers(early))
    }

    @Test("the log of a dead letter room is rewritten once for the erasures so far")
    func marks() {
        var known = ledger(.messages([2]))
        let first = ErasedCopies([known], subject: nil).mark(of: 0)
        #expect(!first.isPresent)
        known.add(ErasureRecord(room: first.room, scope: .messages([]), epochs: []))
        let second = ErasedCopies([known], subject: nil).mark(of: 0)
        #expect(second.isPresent)
        known.add(ErasureRecord(room: RoomName("a"), scope: .messages([3]), epochs: [0xab]))
        let third = ErasedCopies([known], subject: nil).mark(of: 0)
        #expect(!third.isPresent)
    }

    @Test("the pages of a search continue in a table, however long its keys are", arguments: [0, 300])
    func rowsInPages(padding: Int) async throws {
        let (room, count) = (RoomName("a"), 6000)
        let sender = MessageBody.Sender(user: ArraySlice("ann".utf8), client: [], info: [])
        var batch = RoomEntryWriter(timestamp: 1000)
        batch.configure(NamespaceTable([], limits: RoomLimits()), epochSeed: 1)
        for number in 1...count {
            let key: [UInt8] = Array(String(number).utf8) + [UInt8](repeating: 120, count: padding)
            let command = Rooms.PublishCommand(room, MessageBody(payload: [49], sender: sender, key: key))
            let bytes: [UInt8] = command.encoded()
            let sequence = UInt64(number)
            batch.publish(
                relay: RelayID(rawValue: 1),
                sequence: sequence,
                acknowledgedBelow: sequence,
                command: bytes[...]
            )
        }
        var state = PartitionState(partition: PartitionID(0))
        var effects: [PartitionState.Effect] = []
        try state.apply(index: 1, data: batch.bytes, into: &effects)
        let record = ErasureRecord(room: room, scope: .user(UserKey(user: Array("ann".utf8))), epochs: [])
        let search = ErasureSearch(goal: .messages(ErasureFilter([record])), passes: LogPasses()) {
            (_: [LogIndex]) async -> [Entry] in []
        }
        // It begins at the rows of `a`.
        var cursor: String? = "61-2-0-"
        var (offsets, pages) = ([UInt64](), 0)
        while let after = cursor, pages < 100 {
            #expect(after.utf8.count < 600)
            let answer = await search.page(of: &state, after: after)
            let page = try #require(answer)
            for finding in page.findings { offsets += finding.offsets }
            cursor = page.next
            pages += 1
        }
        #expect(pages > 1)
        #expect(Set(offsets).count == count)
        #expect(offsets.count <= count + pages)
    }
}
