import Primitives
import Rooms

/// What happens to a message that a consumer does not acknowledge.
package struct RedeliveryRules: Sendable, Equatable {
    /// How long the consumer has for the first attempt.
    package var timeout: Interval
    package var attempts: Int
    /// The room that gets the message after the last attempt. Empty: there is no last attempt.
    package var deadLetterRoom: [UInt8]

    package init(timeout: Interval, attempts: Int, deadLetterRoom: [UInt8]) {
        self.timeout = timeout
        self.attempts = attempts
        self.deadLetterRoom = deadLetterRoom
    }

    var lastAttempt: Int { deadLetterRoom.isEmpty ? .max : attempts }
}

/// Watches the first message that a consumer has not acknowledged in one room.
///
/// Only the first one has a deadline. Acknowledgements are cumulative, so a consumer that is stuck at message 5 cannot
/// acknowledge 6 and 7, however well they went. Their time begins when 5 is settled.
struct Redelivery {
    private static let longestFactor: UInt64 = 16

    let rules: RedeliveryRules
    /// All messages up to this offset are acknowledged or given up.
    private(set) var settled: UInt64
    /// The last message that the consumer was given.
    private(set) var handed: UInt64
    /// How often it has been given the first open message.
    private(set) var attempts = 1
    /// What the consumer has said of the last attempt. Nil if it was silent.
    private(set) var complaint: [UInt8]?
    /// The last attempt was made in a former subscription of the consumer.
    private(set) var hasDisconnected = false
    private(set) var due = Instant.distantFuture
    /// The number of the request to the broker that is about the first open message.
    private(set) var request: UInt64?

    /// - Parameter failed: how often former subscriptions have failed to process the message after `offset`.
    init(_ rules: RedeliveryRules, after offset: UInt64, failed: Int = 0) {
        self.rules = rules
        (settled, handed, attempts) = (offset, offset, failed + 1)
        // The hub withholds such a message, so its dead letter is due at once.
        if failed >= rules.lastAttempt { (handed, attempts, due, hasDisconnected) = (offset + 1, failed, .zero, true) }
    }

    var isExhausted: Bool { attempts >= rules.lastAttempt }

    /// What to store if the current attempt fails. Nil if no message is open.
    var failures: FailedAttempts? { handed > settled ? FailedAttempts(attempts, at: settled + 1) : nil }

    /// The number that a message carries: 0 unless it comes again.
    func attempt(at offset: UInt64) -> UInt64 { offset == settled + 1 && attempts > 1 ? UInt64(attempts) : 0 }

    /// Doubles with each attempt, so that a consumer whose database is down is not asked all the time.
    private var backoff: Interval { rules.timeout * min(1 << UInt64(min(attempts - 1, 8)), Redelivery.longestFactor) }

    /// - Parameter isStale: the first of these messages has expired. It is not sent, so nobody will acknowledge it.
    mutating func hand(upTo offset: UInt64, at now: Instant, isStale: Bool = false) {
        if handed <= settled, offset > settled { due = isStale ? now : now + backoff }
        handed = max(handed, offset)
    }

    mutating func settle(upTo offset: UInt64, at now: Instant) {
        guard offset > settled else { return }
        (settled, attempts, complaint, request, hasDisconnected) = (offset, 1, nil, nil, false)
        due = handed > settled ? now + backoff : .distantFuture
    }

    /// The consumer says that the first open message has failed. It comes again after a tenth of the time.
    mutating func refuse(because reason: [UInt8], at now: Instant) {
        guard request == nil else { return }
        complaint = reason
        due = min(due, now + Interval(nanoseconds: backoff.nanoseconds / 10))
    }

    mutating func ask(_ number: UInt64) { (request, due) = (number, .distantFuture) }

    /// The consumer is not to blame for this wait, so no attempt is counted.
    mutating func postpone(at now: Instant) { (request, due) = (nil, now + min(rules.timeout, .seconds(1))) }

    mutating func repeated(at now: Instant) {
        attempts += 1
        (request, complaint, due) = (nil, nil, now + backoff)
    }
}
