import Hubs
import PeerProtocol
import Primitives
import Rooms

/// Finds the rooms with a given prefix that this shard owns, and that have messages for a named consumer.
///
/// A partition's rooms are searched once per ownership; after that, its owner reports new messages. Each room that is
/// found gets a cursor, so that it keeps its backlog however long the consumer takes to subscribe.
package final class PrefixWatch {
    private static let cursorTimeout = Interval.seconds(5)

    private unowned let context: ShardContext
    private let prefix: [UInt8]
    private let excluded: [UInt8]
    private let consumer: [UInt8]
    private let backlogLimit: UInt64
    private var ownedRooms = OwnedRoomSearch()
    /// Rooms with new messages, and the offset of the first of these.
    private var written: [(room: RoomName, offset: UInt64)] = []
    /// Rooms whose cursors are on their way through the log, and how long to wait for that.
    private var storing: [(room: RoomName, deadline: Instant)] = []
    /// The rooms in either list.
    private var listed: Set<RoomName> = []

    init(prefix: String, excluded: String, consumer: [UInt8], backlogLimit: UInt64, _ context: ShardContext) {
        self.context = context
        self.prefix = Array(prefix.utf8)
        self.excluded = Array(excluded.utf8)
        self.consumer = consumer
        self.backlogLimit = backlogLimit
    }

    /// The offsets of the room's last message and of the stored cursor. Nil unless this shard owns and stores the room.
    package func progress(in room: RoomName) -> (last: UInt64, stored: UInt64)? {
        guard let owner = owner(of: room) else { return nil }
        return owner.withState { ($0.head(of: room).next - 1, $0.cursor(consumer, in: room) ?? 0) }
    }

    /// Returns the rooms that were found since the last call. Call it at every tick.
    package func takeRooms() -> [RoomName] {
        guard context.hub.acceptsOperations else { return [] }
        search()
        for (room, offset) in exchange(&written, with: []) {
            hold(room, from: offset)
            storing.append((room, context.now + PrefixWatch.cursorTimeout))
        }
        var found: [RoomName] = []
        for (room, deadline) in exchange(&storing, with: []) {
            let isWaiting = owner(of: room)?.withState { $0.cursor(consumer, in: room) == nil } ?? false
            if isWaiting, context.now < deadline { storing.append((room, deadline)) } else { found.append(room) }
        }
        listed.subtract(found)
        return found
    }

    func note(_ effects: [PartitionState.Effect]) {
        guard context.hub.acceptsOperations else { return }
        for effect in effects {
            guard let (room, publication) = effect.appended, matches(room), !listed.contains(room) else { continue }
            list(room.compacted(), from: publication.offset)
        }
    }

    /// The room's cursor goes into the log before its first message, so that no burst can outrun it.
    fileprivate func expect(_ room: RoomName) {
        guard context.hub.acceptsOperations, matches(room), !listed.contains(room) else { return }
        list(room, from: 1)
        hold(room, from: 1)
    }

    private func list(_ room: RoomName, from offset: UInt64) {
        listed.insert(room)
        written.append((room, offset))
    }

    func matches(_ room: RoomName) -> Bool {
        room.bytes.starts(with: prefix) && !room.bytes.starts(with: excluded)
    }

    private func owner(of room: RoomName) -> RoomOwner? {
        let owner = context.replicas.roomOwner(serving: context.settings.hub.map.partition(of: room))
        return owner?.acceptsWrites == true && owner?.withState { $0.stores(room) } == true ? owner : nil
    }

    private func search() {
        // Sorted, because a simulation has to be repeatable.
        for room in ownedRooms.next(in: context).filter(matches).sorted(by: RoomName.precedes) {
            guard !listed.contains(room), let owner = owner(of: room) else { continue }
            let (head, cursor) = owner.withState { ($0.head(of: room), $0.cursor(consumer, in: room) ?? 0) }
            if max(head.first, cursor + 1) < head.next { list(room, from: head.next) }
        }
    }

    /// Creates the cursor, or renews its hold. A new one starts before `offset` even if retention has already removed
    /// that message, so that the consumer learns of the gap.
    private func hold(_ room: RoomName, from offset: UInt64) {
        guard let owner = owner(of: room) else { return }
        var details = CursorDetails()
        details.backlogLimit = backlogLimit
        let (cursor, stored) = owner.withState { ($0.cursor(consumer, in: room), $0.cursorDetails(consumer, in: room)) }
        guard cursor == nil || stored.backlogLimit != details.backlogLimit else { return }
        let head = owner.withState { $0.head(of: room) }
        let position = Position(epoch: head.epoch, offset: cursor ?? min(head.first, offset) - 1)
        owner.cursors.receive([CursorUpdate(room: room, consumer: consumer, position: position, details: details)])
    }
}

extension RoomOwner {
    @inline(never) func holdNewRooms(of message: PublishStream) {
        guard memoryPressure == .normal else { return }
        for command in message.commands {
            guard let room = withState({ $0.newRoom(of: command) })?.compacted() else { continue }
            for watch in context.prefixWatches { watch.expect(room) }
        }
    }
}

extension PartitionState.Effect {
    /// The message that was added to a room, if any.
    var appended: (room: RoomName, publication: Publication)? {
        switch self {
        case .published(_, _, let room, _, let publication?), .changed(let room, _, let publication?),
            .released(let room, _, let publication), .streamed(let room, _, let publication?):
            (room, publication)
        default: nil
        }
    }
}
