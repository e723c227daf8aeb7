import Primitives
import RESP
import Rooms

/// The stored rooms that this node is using. It opens their streams and forgets idle ones.
final class StreamRegistry {
    /// How long a room stays closed after an error.
    static let retryDelay = Interval.milliseconds(500)

    /// Rooms keep their slots, so that the order of commands does not depend on a hash table.
    private(set) var slots: [StreamRoom?] = []

    private let context: BackplaneContext
    private var freeSlots: [Int] = []
    private var index: [RoomName: Int] = [:]

    init(_ context: BackplaneContext) { self.context = context }

    var count: Int { index.count }
    var readerCount: Int { max(1, context.settings.readers) }

    subscript(name: RoomName) -> StreamRoom? {
        guard let slot = index[name] else { return nil }
        return slots[slot]
    }

    /// Returns nil if the room is new and the registry is full.
    func findOrAdd(_ name: RoomName) -> StreamRoom? {
        if let room = self[name] { return room }
        guard index.count < context.settings.rooms else { return nil }
        let owned = name.compacted()
        let room = StreamRoom(
            name: owned,
            key: context.names.stream(of: owned),
            reader: Int(owned.slot) % readerCount,
            now: context.now
        )
        insert(room)
        return room
    }

    func insert(_ room: StreamRoom) {
        precondition(index[room.name] == nil, "a room's state is in one place")
        if let slot = freeSlots.popLast() {
            slots[slot] = room
            index[room.name] = slot
        } else {
            index[room.name] = slots.count
            slots.append(room)
        }
    }

    func remove(_ room: StreamRoom) {
        guard let slot = index.removeValue(forKey: room.name) else { return }
        slots[slot] = nil
        freeSlots.append(slot)
    }

    /// Calls `body` for each room, and removes those that have been idle for a minute. The delay saves publishers
    /// without a subscription from reopening the stream for every message.
    func sweep(_ body: (StreamRoom) -> Void) {
        for slot in slots.indices {
            guard let room = slots[slot] else { continue }
            body(room)
            if room.isIdle, context.now - room.lastUsed > .seconds(60), !awaitsTrimming(room) { remove(room) }
        }
    }

    /// A stream with cursors outlives its messages, so the room stays until they are trimmed, if there is ample space.
    private func awaitsTrimming(_ room: StreamRoom) -> Bool {
        guard room.retention.hasCursors, index.count < context.settings.rooms / 10 else { return false }
        let retention = context.policy(for: room.name).retentionMilliseconds
        return (context.now - room.lastUsed).milliseconds < retention + 120_000
    }

    // MARK: Opening

    /// Requests the state of the room's stream. If that is not possible now, a later sweep retries.
    func open(_ room: StreamRoom) {
        guard context.isUp, room.startOpening(at: context.now) else { return }
        let commands = openCommands(key: room.key, after: room.epoch) + context.lifetime(of: room.name).opening
        context.sendOnPool(commands, for: .open(room.name))
    }

    func reopen(_ room: StreamRoom) {
        room.close()
        open(room)
    }

    /// Reopens the rooms in use, after a reconnect or a change of the server's history.
    func reopenAll() {
        for case let room? in slots {
            room.close(until: .zero)
            room.retention.invalidateExpiry()
            if !room.isIdle { open(room) }
        }
    }

    func closeAll() {
        for case let room? in slots { room.close() }
    }

    /// Returns the server's error, if there is one.
    func failOpening(_ room: StreamRoom, replies: [RESPValue]?) -> String? {
        guard !context.followRedirect(in: replies, for: room.name) else {
            room.close(until: context.now + BackplaneContext.busyPause)
            return nil
        }
        room.close(until: context.now + Self.retryDelay)
        guard let replies else { return nil }
        // BUSYGROUP only means that the group already exists. The first other error is the cause of those that follow.
        let error = replies.lazy.compactMap(\.errorText).first { !$0.hasPrefix("BUSYGROUP") }
        context.emit(.refused(error ?? "a stream is missing its epoch group"))
        return error
    }

    /// Returns the commands that read a stream's epoch, bounds and cursors. A stream that another program has created
    /// gets an epoch first. One that does not exist is left to `EpochRenewal`.
    func openCommands(key: [UInt8], after epoch: UInt64) -> [RESPCommand] {
        let created = StreamLineage.Epoch(at: context.wall, after: epoch).groupID
        let name = RESPArgument(key)
        return [
            RESPCommand("XGROUP", "CREATE", name, "vencejo", RESPArgument(created.description)),
            RESPCommand("XINFO", "GROUPS", name), RESPCommand("XINFO", "STREAM", name),
        ]
    }
}
