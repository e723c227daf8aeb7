import Primitives

/// Why a receiver has not accepted a batch of events.
package struct ForwardFailure: Equatable, Sendable {
    package enum Kind: Sendable {
        /// The receiver is overloaded or down for maintenance, which says nothing about the events.
        case busy
        /// The receiver has taken what it had space for. That is no failure, and the batch is offered again.
        case full
        /// The receiver may have processed the batch, or the batch may be too large to process in time.
        case timeout
        /// The receiver objects to the content of the batch.
        case rejected
        /// The same, and there is no point in retrying the offending event.
        case permanent
        case other
    }

    package let reason: String
    package let kind: Kind
    /// How long the receiver wants to be left alone.
    package let retryAfter: Interval

    package init(_ reason: String, kind: Kind = .other, retryAfter: Interval = .zero) {
        self.reason = reason
        self.kind = kind
        self.retryAfter = retryAfter
    }
}

/// Decides when and in which batches failed events are sent again.
///
/// A batch is retried unchanged, so that the receiver can recognize it by its id. Once its content is the likely cause,
/// it is halved until the offending event is alone. Only an event that has failed alone is given up on.
struct RetryPlan {
    private static let backoff = Backoff(first: .milliseconds(250), longest: .seconds(30))

    private let attemptsMax: Int
    /// The sizes of the batches that have to be sent next, in reverse order.
    private var batches: [Int] = []
    private var isSplit = false
    /// How often the first event has failed.
    private(set) var failures: Int
    private(set) var nextAttempt = Instant.zero

    init(attempts: Int?, failures: Int = 0) {
        attemptsMax = attempts ?? .max
        self.failures = failures
    }

    /// The number of events that the next batch must have. Nil if it is a new one.
    var batchSize: Int? { batches.last }

    /// The first batch was accepted, or its only event has become a dead letter.
    mutating func finishBatch() {
        _ = batches.popLast()
        failures = 0
        nextAttempt = .zero
        isSplit = !batches.isEmpty
    }

    /// Records the failure of the first batch, and returns whether to give up on it.
    mutating func fail(_ kind: ForwardFailure.Kind, count: Int, at now: Instant) -> Bool {
        failures += 1
        nextAttempt = now + RetryPlan.backoff.pause(doubled: failures - 1)
        if batches.isEmpty { batches = [count] }
        guard count > 1 else { return kind == .permanent || failures >= attemptsMax }
        let isRejected = kind == .rejected || kind == .permanent
        if isRejected { nextAttempt = now }
        if kind == .busy {
            if failures >= attemptsMax { batches = batches.dropLast() + Array(repeating: 1, count: count) }
        } else if failures >= attemptsMax - 1 {
            split(after: 1)
        } else if isRejected || isSplit || failures >= (kind == .timeout ? 2 : 5) {
            split(after: count / 2)
        }
        return false
    }

    private mutating func split(after count: Int) {
        batches[batches.count - 1] -= count
        batches.append(count)
        isSplit = true
    }
}
