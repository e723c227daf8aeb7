import DequeModule
import Hubs
import Primitives
import Rooms

/// The questions about presence that a relay has for the owner. Equal ones that are not sent yet become one, so a
/// crowd that asks who is there does not make the owner send the same page to a node for each of them.
struct PresenceQuestions {
    struct Requester {
        var hub: Int
        var token: RequestToken
    }

    private struct Row {
        var query: PresenceQuery
        var requesters: [Requester]
        var deadline: Instant
    }

    /// By token. Tokens rise with the deadlines.
    private var rows: [UInt64: Row] = [:]
    /// No row has a token outside of this range.
    private var tokens: Range<UInt64> = 0..<0
    /// The tokens of the questions that are not sent yet, in order and by query.
    private var unsent: Deque<UInt64> = []
    private var open: [PresenceQuery: UInt64] = [:]
    private(set) var requesterCount = 0

    /// Bounds the pages that the owner has to keep for this relay.
    private static let sentMax = 256

    mutating func add(_ query: PresenceQuery, _ requester: Requester, until deadline: Instant) {
        requesterCount += 1
        if let token = open[query] {
            rows[token]?.requesters.append(requester)
            return
        }
        let token = tokens.upperBound
        tokens = tokens.lowerBound..<(token + 1)
        rows[token] = Row(query: query, requesters: [requester], deadline: deadline)
        unsent.append(token)
        open[query] = token
    }

    /// Returns the next question to send. Later askers do not share it, because they have to see later changes.
    mutating func next() -> (token: UInt64, query: PresenceQuery)? {
        guard rows.count - unsent.count < PresenceQuestions.sentMax, let token = unsent.popFirst(),
            let query = rows[token]?.query
        else { return nil }
        open[query] = nil
        return (token, query)
    }

    /// The questions that were sent have to be sent again.
    mutating func restart() { unsent = Deque(rows.keys.sorted()) }

    /// Removes a question that was sent, and returns those who wait for its answer.
    mutating func answer(_ token: UInt64) -> [Requester] {
        guard let row = rows.removeValue(forKey: token) else { return [] }
        requesterCount -= row.requesters.count
        return row.requesters
    }

    /// Removes the questions whose deadlines are not after `time`, and returns their askers.
    mutating func takeOverdue(at time: Instant) -> [Requester] {
        var requesters: [Requester] = []
        while let token = tokens.first, rows[token]?.deadline ?? .zero <= time {
            tokens.removeFirst()
            if unsent.first == token { unsent.removeFirst() }
            if let query = rows[token]?.query, open[query] == token { open[query] = nil }
            requesters += answer(token)
        }
        return requesters
    }
}
