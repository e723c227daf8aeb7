import DequeModule
import PeerProtocol
import Primitives
import Rooms

/// Lets only the first *start* of each cursor into the owner's log. A cursor is a named consumer's stored position, and
/// a start is the `CursorUpdate` that creates it, at the position where the consumer subscribes. A later start would
/// move the cursor forward, past messages that a session has been given but has not acknowledged.
///
/// After a hub has sent a start, it reads the cursor back. Suppose that the hub has sent offset 9 but reads 5, because
/// another start came first. What the hub does then depends on the owner:
/// - A current owner sets `FetchReply.keepsFirstCursor` in its reply, and the hub subscribes from 5.
/// - An owner before version 0.6.0 applies every start, so the hub waits until the cursor has moved to 9.
///
/// Older nodes must be able to read all messages, so two signals use existing fields:
/// - A relay marks an update as a start by sending it twice in one message.
/// - A relay shows that it understands `keepsFirstCursor` by looking up the cursor with `from` 0 and `limit` 1. The
///   owner sets the flag only in the reply to such a lookup.
struct CursorStarts {
    private struct Cursor: Hashable {
        let room: RoomName
        let consumer: [UInt8]
        let epoch: UInt64
    }

    /// The cursors that will be created by commands which are not applied yet.
    private var creating: Set<Cursor> = []
    /// The cursors of `creating` whose entries are not proposed yet. A cursor's entry has been proposed once the
    /// counter `proposals` reaches the number stored with the cursor.
    private var unproposed: Deque<(cursor: Cursor, proposals: Int)> = []
    /// The other cursors of `creating`, each with the log index of its entry.
    private var proposed: Deque<(cursor: Cursor, index: LogIndex)> = []
    /// How many entries have been proposed so far.
    private var proposals = 0

    /// Returns the updates that a relay sends for `update`: two copies if it is a start, and otherwise one.
    static func message(for update: CursorUpdate) -> [CursorUpdate] {
        var plain = update
        plain.isStart = false
        return update.isStart ? [plain, plain] : [plain]
    }

    /// Returns the start that a relay's message encodes, or nil if the message holds ordinary updates.
    static func start(in message: [CursorUpdate]) -> CursorUpdate? {
        message.count == 2 && message[0] == message[1] ? message[0] : nil
    }

    /// Marks a cursor lookup as coming from a relay that understands `FetchReply.keepsFirstCursor`.
    static func announceSupport(in request: inout FetchRequest) {
        if !request.consumer.isEmpty, request.from == 0 { request.limit = 1 }
    }

    static func isSupported(by request: FetchRequest) -> Bool { request.from == 0 && request.limit == 1 }

    /// Whether a command that is not applied yet will create the update's cursor. `CursorKeeper` then drops a start.
    func isCreating(_ update: CursorUpdate) -> Bool { creating.contains(CursorStarts.cursor(of: update)) }

    /// Notes that `update` will create its cursor. The owner has added it to an entry that is not proposed yet.
    ///
    /// - Parameter entries: how many entries wait to be proposed, including the one with this update.
    mutating func noteCreation(_ update: CursorUpdate, unproposedEntries entries: Int) {
        let cursor = CursorStarts.cursor(of: update)
        if creating.insert(cursor).inserted { unproposed.append((cursor, proposals + entries)) }
    }

    mutating func noteProposed(_ index: LogIndex) {
        proposals += 1
        while let next = unproposed.first, next.proposals <= proposals {
            unproposed.removeFirst()
            proposed.append((next.cursor, index))
        }
    }

    mutating func noteApplied(_ index: LogIndex) {
        while let next = proposed.first, next.index <= index {
            proposed.removeFirst()
            creating.remove(next.cursor)
        }
    }

    private static func cursor(of update: CursorUpdate) -> Cursor {
        Cursor(room: update.room, consumer: update.consumer, epoch: update.position.epoch)
    }
}
