import Primitives

/// Judges from what becomes of requests whether this node serves its clients, and whether it should leave the balancer.
///
/// The node is *failing* once most of its requests have gone unanswered in three rounds, without a good round between
/// them. In a round without requests, a probe stands in for them, which is also how a node comes back that the balancer
/// has stopped using. A failing node is only *out* while another one vouches that it serves its own clients. So when a
/// fault hits all nodes, the last one to notice it finds no witness, and the others follow it back.
package struct OutcomeJudge: Sendable {
    /// The time between two rounds while the node is suspect or failing.
    package static let round = Interval.seconds(1)
    /// The period that `recent` covers.
    static let window = Interval.seconds(15)
    private static let strikesMax = 3
    /// A strike or a departure that is older than this says nothing about the next one.
    private static let memory = Interval.seconds(60)
    private static let witnessInterval = Interval.seconds(3)
    /// How long a node stays out if it fails again soon after its return. A probe can pass where real requests fail.
    private static let returnBackoff = Backoff(first: .seconds(4), longest: .seconds(30))

    package private(set) var total = Outcomes()
    package private(set) var isFailing = false
    package private(set) var isOut = false

    /// One element per second with requests.
    private var seconds: [(start: Instant, outcomes: Outcomes)] = []
    /// The outcomes since the last round. Only collected while `needsRounds`.
    private var unjudged = Outcomes()
    private var isSuspect = false
    private var strikes = 0
    private var lastStrike = Instant.zero
    private var repeatedFailures = 0
    private var lastReturn: Instant?
    private var staysOutUntil = Instant.zero
    private var nextWitness = Instant.zero

    package init() {}

    /// Rounds are only needed while this is true, so that a healthy node does nothing.
    package var needsRounds: Bool { isSuspect || isFailing }
    package var needsProbe: Bool { unjudged.unanswered + unjudged[.served] == 0 }

    package func recent(at now: Instant) -> Outcomes {
        var sum = Outcomes()
        for second in seconds where now - second.start <= OutcomeJudge.window { sum.add(second.outcomes) }
        return sum
    }

    package mutating func note(_ outcomes: Outcomes, at now: Instant) {
        total.add(outcomes)
        if let last = seconds.last, now - last.start < .seconds(1) {
            seconds[seconds.count - 1].outcomes.add(outcomes)
        } else {
            seconds.removeAll { now - $0.start > OutcomeJudge.window }
            seconds.append((now, outcomes))
        }
        if outcomes.unanswered > 0 { isSuspect = true }
        if needsRounds {
            unjudged.add(outcomes)
        } else if outcomes[.served] > 0 {
            strikes = 0
        }
    }

    /// There is a sign that requests would fail.
    package mutating func suspect() { isSuspect = true }

    /// Ends a round. The probe only counts if there were no requests.
    package mutating func judge(isProbeLost: Bool, at now: Instant) {
        let hadRequests = !needsProbe
        let isMostUnanswered = unjudged.unanswered > unjudged[.served]
        unjudged = Outcomes()
        isSuspect = hadRequests ? isMostUnanswered : isProbeLost
        if isSuspect {
            strikes = now - lastStrike > OutcomeJudge.memory ? 1 : strikes + 1
            lastStrike = now
            if strikes >= OutcomeJudge.strikesMax { isFailing = true }
            return
        }
        // Strikes outlast a good probe, because requests that time out may be many rounds apart.
        if hadRequests { strikes = 0 }
        guard now >= staysOutUntil else { return }
        isFailing = false
        comeBack(at: now)
    }

    package func needsWitness(at now: Instant) -> Bool { isFailing && now >= nextWitness }

    /// - Parameter hasWitness: another node has just said that it serves its clients.
    package mutating func hear(hasWitness: Bool, at now: Instant) {
        nextWitness = now + OutcomeJudge.witnessInterval
        guard hasWitness, isFailing else { return comeBack(at: now) }
        guard !isOut else { return }
        isOut = true
        if let lastReturn, now - lastReturn <= OutcomeJudge.memory {
            staysOutUntil = now + OutcomeJudge.returnBackoff.pause(doubled: repeatedFailures)
            repeatedFailures = min(repeatedFailures + 1, 8)
        } else {
            repeatedFailures = 0
        }
    }

    private mutating func comeBack(at now: Instant) {
        guard isOut else { return }
        isOut = false
        lastReturn = now
        staysOutUntil = .zero
    }
}
