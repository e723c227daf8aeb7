import Hubs
import Primitives
import RESP
import Rooms

/// Makes a publish with an idempotency key take effect once, although Redis cannot check and append in one command.
///
/// The node that creates the key in Redis holds the reservation. It appends the message and then stores its position in
/// the key. A node that finds a key without a position searches the stream, and takes the reservation over if the
/// message does not appear in time.
struct IdempotencyChecker {
    /// What the appender does next. An append in a verdict has been removed from its queue.
    enum Verdict {
        case wait
        case proceed
        case duplicate(Append, Position)
        case refused(Append, reason: String)
        case timedOut(Append)
    }

    /// A node must send its append within this time of getting a reservation, or check again.
    private static let lease = Interval.milliseconds(500)

    private let context: BackplaneContext

    init(_ context: BackplaneContext) { self.context = context }

    /// A reservation counts as abandoned if its message is not in the stream after this time.
    private var reservationTimeout: Interval {
        .seconds(1) + (context.settings.waitReplicas > 0 ? context.settings.waitTimeout : .zero)
    }

    private func redisKey(of append: Append) -> RESPArgument {
        RESPArgument(context.names.message(append.key, in: append.room))
    }

    /// Tries to reserve the key of the room's first append.
    func check(_ append: Append, in room: StreamRoom) {
        room.appends.startCheck()
        context.sendOnPublisher(reservation(for: append), for: .idempotencyCheck(append))
    }

    private func reservation(for append: Append) -> RESPCommand {
        let window = RESPArgument(context.settings.idempotencyWindow.milliseconds)
        let reservation = KeyRecord(nil, of: append.user).argument
        return RESPCommand("SET", redisKey(of: append), reservation, "NX", "GET", "PX", window)
    }

    /// Handles the key's previous value. Null means that the key is new and now reserved. A position means that the
    /// message is already in the stream. Any other value is an earlier reservation, so the stream has to be searched.
    func onCheckReply(_ value: RESPValue?, for append: Append, in room: StreamRoom) -> Verdict {
        // The reservation holds even if rejected appends have been requeued ahead of this one in the meantime.
        if value == .null { room.appends.reserve(append, until: context.now + Self.lease) }
        guard room.appends.isChecking(append) else { return .wait }
        guard let value else { return .timedOut(room.appends.takeChecked()) }
        if value == .null {
            room.appends.endCheck()
            return .proceed
        }
        if context.isCluster, value.isRedirect {
            // While a slot migrates, the key and its stream can be on different servers.
            context.sendByKey([reservation(for: append)], for: .idempotencyCheck(append))
            return .wait
        }
        let record = KeyRecord(value)
        if record.user != .unknown, record.user != append.user {
            // Another user has the same key, so check again under a scoped one. The plain key is always tried first,
            // because earlier versions stored only that.
            // Once the other user's key expires, this user's retries are therefore no longer recognized.
            room.appends.scopeFirstKey(to: append.user)
            room.appends.endCheck()
            return .proceed
        }
        // A key that was on another server may have outlived its message in a failover.
        if let id = record.id, room.lineage?.resolveCursor(at: id)?.isTruncated != true {
            return .duplicate(room.appends.takeChecked(), room.position(at: id))
        }
        if value.isTransient {
            room.appends.endCheck()
            room.close(until: context.now + BackplaneContext.busyPause)
            return .wait
        }
        if let error = value.errorText { return .refused(room.appends.takeChecked(), reason: error) }
        room.appends.scheduleSearch()
        searchIfDue(in: room)
        return .wait
    }

    /// Searches the end of the stream for the message, and tries to claim the reservation in case it is abandoned.
    func searchIfDue(in room: StreamRoom) {
        guard context.isUp, let append = room.appends.startSearch() else { return }
        let claim = RESPArgument(context.names.claim(append.key, in: room.name))
        let commands = [
            RESPCommand("SET", claim, "-", "NX", "PX", RESPArgument(reservationTimeout.milliseconds)),
            RESPCommand("XREVRANGE", RESPArgument(room.key), "+", "-", "COUNT", "512"),
            RESPCommand("PTTL", redisKey(of: append)),
        ]
        context.sendByKey(commands, for: .duplicateSearch(append))
    }

    func onSearchReply(_ values: [RESPValue]?, for append: Append, in room: StreamRoom) -> Verdict {
        guard room.appends.isChecking(append) else { return .wait }
        guard let values, values.count == 3, let entries = values[1].elements else {
            return .timedOut(room.appends.takeChecked())
        }
        if let found = entries.lazy.compactMap(StreamEntry.init).first(where: { $0.key == Array(append.key) }) {
            return .duplicate(room.appends.takeChecked(), room.position(at: found.id))
        }
        // After a failover, all nodes flush their queues at the same moment, so a message that a publisher has retried
        // on two nodes races with itself. If the other node has only just reserved the key, the reservation is too
        // young to take over. If both find the reservation of an append that was lost with the old master, only one
        // wins the claim.
        // If the user may not run PTTL, every reservation looks abandoned, and the message may be stored twice.
        let remaining = values[2].number ?? 0
        let age = Int64(context.settings.idempotencyWindow.milliseconds) - remaining
        // With a short window, the key expires before it is old enough.
        let isAbandoned = remaining <= 0 || age >= Int64(reservationTimeout.milliseconds)
        guard values[0] != .null, isAbandoned else {
            room.appends.scheduleSearch()
            return .wait
        }
        room.appends.reserve(append, until: context.now + Self.lease)
        room.appends.endCheck()
        return .proceed
    }

    /// Replaces the reservation with the position of the stored message.
    func record(_ id: StreamID, of append: Append) {
        let record = KeyRecord(id, of: append.user).argument
        let command = RESPCommand("SET", redisKey(of: append), record, "XX", "KEEPTTL")
        context.sendOnPublisher(command, for: context.isCluster ? .redirectable(command) : .ignored)
    }
}
