import Hubs
import Keys
import PeerProtocol
import Primitives
import Rooms

/// Invalidates key categories when a room that this shard owns gets a message.
///
/// In a stored room, a cursor records up to which message the keys are gone. A new owner invalidates again for each
/// room whose cursor is behind. Only the room's name matters, so the messages themselves may have expired by then.
final class RoomInvalidator {
    /// Clients cannot name this cursor, because theirs have either no user or one that is not empty.
    private static let consumer = Array("cache invalidation".utf8) + [ConsumerName.separator]

    private unowned let context: ShardContext
    private var pending = PendingInvalidations()
    private var search = OwnedRoomSearch()
    /// The rules for which the rooms are being searched.
    private var searchedGraph: DependencyGraph?
    /// Where each cursor moves when the invalidations up to a number are confirmed.
    private var cursors: [RoomName: (position: Position, number: UInt64)] = [:]
    private var hasProgress = false
    private lazy var sender: InvalidationSender = InvalidationSender(context) { [unowned self] partition, number in
        pending.confirm(upTo: number, by: partition)
        hasProgress = true
        sender.send(pending)
    }

    init(_ context: ShardContext) { self.context = context }

    private var graph: DependencyGraph { context.shared.keyCategories.graph }
    var pendingCount: Int { pending.count }
    var needsTicks: Bool { search.isRunning || pendingCount > 0 }

    func noteBestEffortMessage(in room: RoomName) {
        guard graph.watches(room: room.bytes) else { return }
        enqueue(room)
        sender.send(pending)
    }

    /// Invalidates if the stored room has messages that its cursor does not cover.
    func check(_ room: RoomName) {
        guard graph.watches(room: room.bytes), let owner = owner(of: room) else { return }
        let consumer = RoomInvalidator.consumer
        let (head, cursor, isOutdated) = owner.withState {
            ($0.head(of: room), $0.cursor(consumer, in: room), $0.isCursorOfFormerEpoch(consumer, in: room))
        }
        guard isOutdated || (cursor ?? 0) + 1 < head.next else { return }
        let room = room.compacted()
        // A cursor keeps the room from being deleted while the keys are unavailable.
        if cursor == nil, cursors[room] == nil { store(Position(epoch: head.epoch, offset: 0), in: room) }
        enqueue(room)
        cursors[room] = (Position(epoch: head.epoch, offset: head.next - 1), pending.lastNumber)
        sender.send(pending)
    }

    func tick() {
        if searchedGraph != graph { (searchedGraph, search) = (graph, OwnedRoomSearch()) }
        for room in search.next(in: context) { check(room) }
        sender.send(pending)
        guard hasProgress else { return }
        hasProgress = false
        let unconfirmed = sender.firstUnconfirmed(in: pending)
        for room in cursors.filter({ $0.value.number < unconfirmed }).keys.sorted(by: RoomName.precedes) {
            if let cursor = cursors.removeValue(forKey: room) { store(cursor.position, in: room) }
        }
    }

    private func enqueue(_ room: RoomName) {
        for invalidation in graph.invalidations(forMessageIn: room.bytes) {
            for partition in invalidation.partitions(of: context.settings.keyPartitions) {
                pending.add(invalidation, number: pending.lastNumber + 1, for: partition)
            }
        }
    }

    private func owner(of room: RoomName) -> RoomOwner? {
        context.replicas.roomOwner(serving: context.settings.hub.map.partition(of: room))
    }

    private func store(_ position: Position, in room: RoomName) {
        owner(of: room)?.cursors.receive([
            CursorUpdate(room: room, consumer: RoomInvalidator.consumer, position: position)
        ])
    }
}
