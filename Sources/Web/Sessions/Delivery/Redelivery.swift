import ClientProtocol
import Primitives
import Rooms

/// What happens to a message that a consumer does not acknowledge.
package struct RedeliveryRules: Sendable, Equatable {
    /// How long the consumer has for the first attempt.
    package var timeout: Interval
    package var attempts: Int
    /// The room that gets the message after the last attempt. If empty, attempts are unlimited.
    package var deadLetterRoom: [UInt8]
    /// Leaving can count as a failed attempt.
    package var countsDisconnects = true

    package init(timeout: Interval, attempts: Int, deadLetterRoom: [UInt8]) {
        self.timeout = timeout
        self.attempts = attempts
        self.deadLetterRoom = deadLetterRoom
    }

    var lastAttempt: Int { deadLetterRoom.isEmpty ? .max : attempts }
}

/// Tracks the first message that a consumer has not acknowledged in one room.
///
/// Only the first one has a deadline. Acknowledgements are cumulative, so a consumer that is stuck at message 5 cannot
/// acknowledge 6 and 7, even if it has processed them. Their timeout starts when 5 is settled.
struct Redelivery {
    let rules: RedeliveryRules
    /// All messages up to this offset are acknowledged or given up.
    private(set) var settled: UInt64
    /// The offset of the last message sent to the consumer.
    private(set) var handed: UInt64
    /// How many times the first unacknowledged message has been sent.
    private(set) var attempts = 1
    /// The reason in the consumer's `nack` of the last attempt. Nil if it did not respond.
    private(set) var nackReason: [UInt8]?
    /// The last attempt was made in an earlier subscription of the consumer.
    private(set) var hasDisconnected = false
    /// The consumer has acknowledged a message in this subscription.
    private var hasProgressed = false
    private(set) var due = Instant.distantFuture
    /// The number of the pending broker request about the first unacknowledged message.
    private(set) var request: UInt64?
    /// For the dead letter of the first unacknowledged message.
    private(set) var quote = DeadLetterQuote.plain

    /// - Parameter failed: how often earlier subscriptions have failed to process the message after `offset`.
    init(_ rules: RedeliveryRules, after offset: UInt64, failed: Int = 0) {
        self.rules = rules
        settled = offset
        handed = offset
        attempts = failed + 1
        // The hub withholds such a message, so its dead letter is due immediately.
        if failed >= rules.lastAttempt { (handed, attempts, due, hasDisconnected) = (offset + 1, failed, .zero, true) }
    }

    var isExhausted: Bool { attempts >= rules.lastAttempt }

    /// What to store if the current attempt fails. Nil if everything is acknowledged.
    var failures: FailedAttempts? { handed > settled ? FailedAttempts(attempts, at: settled + 1) : nil }

    /// Whether the current attempt has failed if the consumer leaves now. One that has processed earlier messages may
    /// simply be done. If the next one makes it crash, that is the first message of its next subscription.
    ///
    /// - Parameter isNavigating: a browser has left the page.
    func failsByLeaving(isNavigating: Bool) -> Bool {
        rules.countsDisconnects && (nackReason != nil || !(hasProgressed || isNavigating))
    }

    /// The attempt number that a message carries: 0 unless it is a redelivery.
    func attempt(at offset: UInt64) -> UInt64 { offset == settled + 1 && attempts > 1 ? UInt64(attempts) : 0 }

    /// Doubles with each attempt, so that a consumer whose database is down is not flooded with retries.
    private var backoff: Interval {
        Backoff(first: rules.timeout, longest: rules.timeout * 16).pause(doubled: attempts - 1)
    }

    /// - Parameter isStale: the first of these messages has expired. It is not sent, so nobody will acknowledge it.
    mutating func hand(upTo offset: UInt64, at now: Instant, isStale: Bool = false) {
        if handed <= settled, offset > settled { due = isStale ? now : now + backoff }
        handed = max(handed, offset)
    }

    mutating func settle(upTo offset: UInt64, at now: Instant, byConsumer: Bool = true) {
        guard offset > settled else { return }
        if byConsumer { hasProgressed = true }
        settled = offset
        attempts = 1
        nackReason = nil
        request = nil
        quote = .plain
        hasDisconnected = false
        due = handed > settled ? now + backoff : .distantFuture
    }

    /// Handles a `nack` of the first unacknowledged message, which is redelivered after a tenth of the backoff.
    mutating func refuse(because reason: [UInt8], at now: Instant) {
        guard request == nil else { return }
        nackReason = reason
        due = min(due, now + Interval(nanoseconds: backoff.nanoseconds / 10))
    }

    mutating func ask(_ number: UInt64) { (request, due) = (number, .distantFuture) }

    /// The consumer is not to blame for this wait, so no attempt is counted.
    mutating func postpone(at now: Instant) { (request, due) = (nil, now + min(rules.timeout, .seconds(1))) }

    /// The dead letter was too large, and is written again at once.
    mutating func retryDeadLetter(as fallback: DeadLetterQuote, at now: Instant) {
        quote = fallback
        request = nil
        due = now
    }

    mutating func repeated(at now: Instant) {
        attempts += 1
        (request, nackReason, due) = (nil, nil, now + backoff)
    }
}
