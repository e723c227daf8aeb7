import Primitives

/// Requests to a partition's owner. Unlike commands, they may overtake each other, and can be repeated without changing
/// anything.
struct OwnerRequests<Question> {
    private struct Row {
        var question: Question
        var deadline: Instant
        /// `postpone` moves the deadline no further than this.
        var limit: Instant
        /// Nil if the request has to be sent, or sent again, when there is an owner.
        var sentAt: Instant?
    }

    private var rows: [QuickKey: Row] = [:]
    private var nextToken: UInt64
    /// The oldest request that `noteServed` has named since the last `postpone`.
    private var oldestServed: UInt64?

    /// After a restart of this node, an owner may still answer a request from before it. Tokens therefore start at a
    /// random number, so that such an answer matches no new request. It has only 48 bits, to keep the encoded tokens
    /// short.
    init(of relay: RelayID) { nextToken = relay.rawValue >> 16 }

    var count: Int { rows.count }
    /// Oldest first, so that iterations do not depend on the hash order.
    var tokens: [UInt64] { rows.isEmpty ? [] : rows.keys.map(\.value).sorted() }
    var isEmpty: Bool { rows.isEmpty }
    subscript(token: UInt64) -> Question? { rows[QuickKey(token)]?.question }

    /// - Parameter sentAt: nil unless the caller sends the request now.
    mutating func add(
        _ question: consuming Question,
        until deadline: Instant,
        atMost limit: Instant? = nil,
        sentAt: Instant? = nil
    ) -> UInt64 {
        let token = newToken()
        rows[QuickKey(token)] = Row(question: question, deadline: deadline, limit: limit ?? deadline, sentAt: sentAt)
        return token
    }

    /// For a request that is only added, by `keep`, if it is not answered at once.
    mutating func newToken() -> UInt64 {
        defer { nextToken += 1 }
        return nextToken
    }

    /// Adds a request without a deadline that has just been sent.
    mutating func keep(_ question: Question, as token: UInt64, at now: Instant) {
        rows[QuickKey(token)] = Row(question: question, deadline: .distantFuture, limit: .distantFuture, sentAt: now)
    }

    mutating func remove(_ token: UInt64) { rows[QuickKey(token)] = nil }

    /// Removes and returns the request if `isAnswered` says so.
    @inline(__always)
    mutating func take(_ token: UInt64, if isAnswered: (borrowing Question) -> Bool) -> Question? {
        guard !rows.isEmpty, let index = rows.index(forKey: QuickKey(token)), isAnswered(rows.values[index].question)
        else { return nil }
        return rows.remove(at: index).value.question
    }

    mutating func noteServed(_ token: UInt64) { oldestServed = min(token, oldestServed ?? token) }

    /// Gives more time to the requests that are queued behind one that was served. They have waited for their turn, and
    /// not for an owner that has stopped.
    mutating func postpone(until deadline: Instant) {
        guard let served = oldestServed.take() else { return }
        var row = rows.startIndex
        while row != rows.endIndex {
            if rows.keys[row].value > served { rows.values[row].deadline = min(deadline, rows.values[row].limit) }
            row = rows.index(after: row)
        }
    }

    /// The requests that are unsent, stale or overdue, oldest first. Usually there are none, however many are waiting.
    func tokensNeedingCare(staleAfter timeout: Interval, at now: Instant) -> [UInt64] {
        var found: [UInt64] = []
        for (token, row) in rows where row.deadline <= now || row.sentAt.map({ now - $0 > timeout }) ?? true {
            found.append(token.value)
        }
        return found.sorted()
    }

    func isSent(_ token: UInt64) -> Bool { rows[QuickKey(token)]?.sentAt != nil }
    /// The request was sent more than `timeout` ago and is not answered.
    func isStale(_ token: UInt64, after timeout: Interval, at now: Instant) -> Bool {
        rows[QuickKey(token)]?.sentAt.map { now - $0 > timeout } ?? false
    }
    func isOverdue(_ token: UInt64, at now: Instant) -> Bool {
        rows[QuickKey(token)].map { $0.deadline <= now } ?? false
    }

    mutating func noteSent(_ token: UInt64, at now: Instant) { rows[QuickKey(token)]?.sentAt = now }
    /// Marks the request to be sent again.
    mutating func noteUnsent(_ token: UInt64) { rows[QuickKey(token)]?.sentAt = nil }
}
