import DequeModule
import Hubs
import Primitives
import Rooms

/// A guaranteed publish that is being appended to a room's stream.
struct Append {
    var hub: Int
    var token: RequestToken
    var room: RoomName
    var key: ArraySlice<UInt8>
    var user: UserKey
    var body: ArraySlice<UInt8>
    var deadline: Instant
    /// Until this time, no other node will append a message with the same idempotency key.
    var reservedUntil = Instant.zero
    /// The position in the stream, once it is known.
    var position: Position?
    /// An earlier attempt has stored the message.
    var isDuplicate = false

    func isSame(as other: Append) -> Bool { hub == other.hub && token == other.token }
}

/// Keeps one room's appends in order across retries and idempotency checks.
struct AppendQueue {
    /// The progress of the first append's idempotency check. The other appends wait for it.
    private enum Check {
        case idle, inFlight
        /// The stream has to be searched for the message.
        case searchDue
    }

    /// The number of XADDs awaiting a reply.
    private(set) var inFlight = 0
    private var queued: Deque<Append> = []
    /// Appends that the server has rejected for now. They are requeued once nothing is in flight.
    private var rejected: [Append] = []
    private var check = Check.idle

    var first: Append? { queued.first }
    var count: Int { queued.count + rejected.count + inFlight }
    var isAwaitingReply: Bool { inFlight > 0 || check == .inFlight }
    var hasQueued: Bool { !queued.isEmpty }
    var hasRejected: Bool { !rejected.isEmpty }
    var canSend: Bool { rejected.isEmpty && check == .idle && !queued.isEmpty }

    mutating func enqueue(_ append: consuming Append) { queued.append(append) }

    mutating func markFirstSent() {
        assert(canSend)
        queued.removeFirst()
        inFlight += 1
    }

    mutating func markReplied() { inFlight -= 1 }

    mutating func retryLater(_ append: Append) { rejected.append(append) }

    /// Puts the rejected appends back at the front. This cancels the check, whose append may no longer be the first.
    mutating func requeueRejected() {
        assert(inFlight == 0)
        check = .idle
        queued = Deque(rejected) + queued
        rejected.removeAll()
    }

    mutating func onLinkLost() {
        inFlight = 0
        requeueRejected()
        // The next master may not have the reservations.
        for index in queued.indices { queued[index].reservedUntil = .zero }
    }

    /// Reservations migrate with their slot, so they stay valid. A failover ends them through `onLinkLost`.
    mutating func onServerChanged() { requeueRejected() }

    /// Removes the first append if its deadline has passed, unless it is being checked.
    mutating func popExpired(at now: Instant) -> Append? {
        guard check == .idle, let first = queued.first, first.deadline <= now else { return nil }
        return queued.removeFirst()
    }

    mutating func takeQueued() -> Deque<Append> {
        endCheck()
        defer { queued = [] }
        return queued
    }

    // MARK: Idempotency checks

    func isChecking(_ append: Append) -> Bool { check != .idle && queued.first?.isSame(as: append) == true }

    mutating func startCheck() { check = .inFlight }
    mutating func scheduleSearch() { check = .searchDue }
    mutating func endCheck() { check = .idle }

    /// Returns the append to search for, if a search is due. It waits for the appends in flight, because the original
    /// message may be one of them.
    mutating func startSearch() -> Append? {
        guard check == .searchDue, inFlight == 0, let first = queued.first else { return nil }
        check = .inFlight
        return first
    }

    /// Ends the check and removes its append.
    mutating func takeChecked() -> Append {
        endCheck()
        return queued.removeFirst()
    }

    mutating func reserve(_ append: Append, until time: Instant) {
        if let index = queued.firstIndex(where: append.isSame) { queued[index].reservedUntil = time }
    }

    /// Makes the first append's idempotency key specific to its user.
    mutating func scopeFirstKey(to user: UserKey) { queued[0].key += "~\(user.rawValue)".utf8 }
}
