import Hubs
import Primitives
import RESP
import Rooms

/// Stores the cursor of each named consumer as the last-delivered id of its own consumer group. Updates are batched and
/// written once a second.
///
/// Consumers on several nodes may share a cursor, which must only move forward. `XGROUP SETID` is unconditional, so a
/// batch is an optimistic transaction. `WATCH` does not notice `XGROUP`, so each room has a guard key.
final class CursorWriter {
    private static let batchSize = 2048

    private let context: BackplaneContext
    private var pending = CursorBatch()
    /// The transaction in flight. `writes` is empty until the stored cursors have been read.
    private var batch: (rooms: [RoomName], updates: [RoomName: [CursorUpdate]], writes: [RESPCommand])?
    private var nextFlush = Instant.zero

    init(_ context: BackplaneContext) { self.context = context }

    var isIdle: Bool { pending.isEmpty && batch == nil }

    func record(_ update: CursorUpdate, isUrgent: Bool) {
        merge(update)
        if isUrgent { flush() }
    }

    private func merge(_ update: CursorUpdate) {
        let knownEpoch = pending.update(of: update.consumer, in: update.room)?.position.epoch ?? 0
        if knownEpoch <= update.position.epoch { pending.note(update) }
    }

    /// Writes the pending updates as soon as the link is up and the previous batch is done.
    func flush() {
        nextFlush = context.now
        flushIfDue()
    }

    func flushIfDue() {
        guard context.isUp, batch == nil, context.now >= nextFlush, !pending.isEmpty else { return }
        let all = pending.take()
        for update in all.dropFirst(Self.batchSize) { pending.note(update) }
        if pending.isEmpty { nextFlush = context.now + .seconds(1) }
        let updates = Dictionary(grouping: all.prefix(Self.batchSize), by: \.room)
        let rooms = updates.keys.sorted { $0.bytes.lexicographicallyPrecedes($1.bytes) }
        batch = (rooms, updates, [])
        let watch = RESPCommand(["WATCH"] + rooms.map { RESPArgument(context.names.cursorGuard(of: $0)) })
        let reads = rooms.map { RESPCommand("XINFO", "GROUPS", RESPArgument(context.names.stream(of: $0))) }
        context.startTransaction([watch] + reads, for: .cursors)
    }

    /// Returns the `MULTI` … `EXEC` block, given the replies to the reads.
    func transaction(_ values: [RESPValue]) -> [RESPCommand] {
        var commands: [RESPCommand] = []
        for (room, reply) in zip(batch?.rooms ?? [], values.dropFirst()) {
            let updates = batch?.updates[room] ?? []
            if let groups = reply.elements {
                commands += writes(updates, in: room, groups: groups)
            } else if reply.isBusy {
                for update in updates { merge(update) }
            }
        }
        batch?.writes = commands
        return [RESPCommand("MULTI")] + commands + [RESPCommand("EXEC")]
    }

    private func writes(_ updates: [CursorUpdate], in room: RoomName, groups: [RESPValue]) -> [RESPCommand] {
        var stored: [[UInt8]: StreamID] = [:]
        for group in groups {
            guard let name = group.member("name")?.bytes else { continue }
            stored[name] = group.member("last-delivered-id").flatMap(StreamID.init)
        }
        let epoch = stored[Array(StreamPosition.epochGroup.utf8)]?.milliseconds ?? .max
        let key = RESPArgument(context.names.stream(of: room))
        var commands: [RESPCommand] = []
        func advance(_ group: [UInt8], to id: StreamID) {
            // An id beyond the current epoch belongs to a stream that was lost, and must not block the cursor.
            if let old = stored[group], old.milliseconds <= epoch, id <= old || id.milliseconds > epoch { return }
            let verb: RESPArgument = stored[group] == nil ? "CREATE" : "SETID"
            commands.append(RESPCommand("XGROUP", verb, key, RESPArgument(group), RESPArgument(id.description)))
        }
        for update in updates {
            advance(RedisNames.group(update.consumer), to: StreamPosition.id(update.position))
            guard update.details.failures != .zero else { continue }
            let attempts = StreamPosition.id(update.details.failures, in: update.position.epoch)
            advance(RedisNames.attemptsGroup(update.consumer), to: attempts)
        }
        if !commands.isEmpty {
            commands.append(RESPCommand("SET", RESPArgument(context.names.cursorGuard(of: room)), "-", "PX", "60000"))
        }
        return commands + [context.lifetime(of: room).renewal(hasCursors: true)]
    }

    /// Handles the replies to the `MULTI` … `EXEC` block, or nil if the request has failed.
    func onReply(_ values: [RESPValue]?) {
        guard let (rooms, updates, writes) = batch else { return }
        batch = nil
        if values?.contains(where: { $0.errorText.map(WriteHealth.isLasting) == true }) == true {
            // A full server rejects every transaction, but still moves existing cursors. At worst, a race with another
            // node then causes a redelivery.
            if !writes.isEmpty { context.sendOnPool(writes, for: .ignored) }
        } else if values?.last?.elements == nil {
            for update in rooms.flatMap({ updates[$0] ?? [] }) { merge(update) }
            // Null means that another node was faster. Anything else is a failure, so back off.
            nextFlush = context.now + (values?.last == .null ? .zero : StreamRegistry.retryDelay)
        }
        flushIfDue()
    }
}
