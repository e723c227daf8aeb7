import Hubs
import Primitives
import RESP
import Rooms

/// Stores the cursor of each named consumer as the last-delivered id of its own consumer group. Updates are batched and
/// written once a second.
///
/// Consumers on several nodes may share a cursor, which must only move forward. `XGROUP SETID` is unconditional, so a
/// batch is an optimistic transaction. `WATCH` does not notice `XGROUP`, so each room has a guard key.
/// On Redis Cluster, each room needs a transaction of its own, which waits while the room's slot is migrating.
final class CursorWriter {
    private static let batchSize = 2048
    private static let transactionsAtOnce = 8
    /// A hub stops waiting if writes still fail after this long, as they do until a migration ends.
    private static let patience = Interval.seconds(2)

    private typealias Waiter = (hub: Int, token: UInt64, deadline: Instant)

    private let context: BackplaneContext
    private var pending = CursorBatch()
    /// The updates that are being written.
    private var batch: [RoomName: [CursorUpdate]] = [:]
    /// The rooms of each transaction of the batch that has not started yet.
    private var unstarted: [[RoomName]] = []
    /// The writes of the transactions in flight, by their first room. Empty until the stored cursors have been read.
    private var inFlight: [RoomName: [RESPCommand]] = [:]
    private var nextFlush = Instant.zero
    /// Hubs that wait for `pending`, and for `batch`.
    private var waiters: (pending: [Waiter], batch: [Waiter]) = ([], [])
    private var lastFailure = Instant.zero

    init(_ context: BackplaneContext) { self.context = context }

    var isIdle: Bool { pending.isEmpty && batch.isEmpty }

    func record(_ update: CursorUpdate, isUrgent: Bool) {
        merge(update)
        if isUrgent { flush() }
    }

    private func merge(_ update: CursorUpdate) {
        let knownEpoch = pending.update(of: update.consumer, in: update.room)?.position.epoch ?? 0
        if knownEpoch <= update.position.epoch { pending.note(update) }
    }

    /// See `RoomRequest.saveCursors`.
    func save(hub: Int, token: UInt64) {
        if token != 0 { waiters.pending.append((hub, token, context.now + Self.patience)) }
        flush()
    }

    private func notifyWaiters() {
        guard batch.isEmpty || !context.isUp else { return }
        var done = exchange(&waiters.batch, with: [])
        if pending.isEmpty || !context.isUp { done += exchange(&waiters.pending, with: []) }
        done += waiters.pending.filter { $0.deadline <= lastFailure }
        waiters.pending.removeAll { [lastFailure] in $0.deadline <= lastFailure }
        for (hub, token, _) in done { context.notify(hub, .cursorsSaved(token: token)) }
    }

    /// Writes the pending updates as soon as the link is up and the previous batch is done.
    func flush() {
        nextFlush = context.now
        flushIfDue()
    }

    func flushIfDue() {
        if !waiters.pending.isEmpty || !waiters.batch.isEmpty { notifyWaiters() }
        guard context.isUp, batch.isEmpty, context.now >= nextFlush, !pending.isEmpty else { return }
        let all = pending.take()
        for update in all.dropFirst(Self.batchSize) { pending.note(update) }
        if pending.isEmpty {
            nextFlush = context.now + .seconds(1)
            waiters.batch = exchange(&waiters.pending, with: [])
        }
        batch = Dictionary(grouping: all.prefix(Self.batchSize), by: \.room)
        let rooms = batch.keys.sorted { $0.bytes.lexicographicallyPrecedes($1.bytes) }
        unstarted = context.isCluster ? rooms.map { [$0] } : [rooms]
        startTransactions()
    }

    private func startTransactions() {
        while inFlight.count < Self.transactionsAtOnce, let rooms = unstarted.popLast() {
            if context.isUp { start(rooms) } else { postpone(rooms) }
        }
    }

    private func postpone(_ rooms: [RoomName]) {
        waiters.pending += exchange(&waiters.batch, with: [])
        for update in rooms.flatMap({ batch.removeValue(forKey: $0) ?? [] }) { merge(update) }
    }

    private func start(_ rooms: [RoomName]) {
        inFlight[rooms[0]] = []
        let watch = RESPCommand(["WATCH"] + rooms.map { RESPArgument(context.names.cursorGuard(of: $0)) })
        let reads = rooms.map { RESPCommand("XINFO", "GROUPS", RESPArgument(context.names.stream(of: $0))) }
        context.startTransaction([watch] + reads, for: .cursors(rooms))
    }

    /// Returns the `MULTI` … `EXEC` block, given the replies to the reads.
    func transaction(for rooms: [RoomName], _ values: [RESPValue]) -> [RESPCommand] {
        guard !context.followRedirect(in: values), values.first?.isTransient != true else {
            return [RESPCommand("UNWATCH")]
        }
        var commands: [RESPCommand] = []
        for (room, reply) in zip(rooms, values.dropFirst()) {
            let updates = batch[room] ?? []
            if let groups = reply.elements {
                commands += writes(updates, in: room, groups: groups)
            } else if reply.isTransient {
                for update in updates { merge(update) }
            }
        }
        inFlight[rooms[0]] = commands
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
            let group = RedisNames.group(update.consumer)
            let first = StreamPosition.id(Position(epoch: update.position.epoch, offset: 0))
            if update.isStart, let old = stored[group], old >= first, old.milliseconds <= epoch { continue }
            advance(group, to: StreamPosition.id(update.position))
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
    func onReply(for rooms: [RoomName], _ values: [RESPValue]?) {
        guard let writes = inFlight.removeValue(forKey: rooms[0]) else { return }
        let isRefused = values?.contains { $0.errorText.map(WriteHealth.isLasting) == true } == true
        if !context.followRedirect(in: values), isRefused {
            // A full server rejects every transaction, but still moves existing cursors. At worst, a race with another
            // node then causes a redelivery.
            if !writes.isEmpty { context.sendOnPool(writes, for: .ignored) }
        } else if values?.last?.elements == nil {
            postpone(rooms)
            // Null means that another node was faster. Anything else is a failure, so back off.
            nextFlush = context.now + (values?.last == .null ? .zero : StreamRegistry.retryDelay)
            if values?.last != .null { lastFailure = context.now }
        }
        for room in rooms { batch[room] = nil }
        startTransactions()
        flushIfDue()
    }

    func release(into handover: inout Handover, _ placement: (RoomName) -> Handover.Placement) {
        for update in pending.take() {
            if placement(update.room) == .here { pending.note(update) } else { handover.cursors.append(update) }
        }
        if batch.keys.contains(where: { placement($0) != .here }) { handover.isComplete = false }
    }
}
