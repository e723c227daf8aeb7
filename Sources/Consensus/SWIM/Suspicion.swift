import Primitives

/// A suspicion with Lifeguard's dynamic timeout. The timeout begins long, and becomes shorter with each further member
/// that cannot reach the suspect. It decreases with the logarithm of their number, because the first confirmations
/// matter most.
struct Suspicion: Equatable, Sendable {
    let node: NodeID
    /// The members that suspect this one, including the first.
    private(set) var accusers: [NodeID]
    /// Number of confirmations, without the first accuser, that reduce the timeout to its minimum.
    let confirmations: Int
    private(set) var startedAt: Instant
    private let least: Interval
    private let most: Interval
    /// The member is not declared down before this, whatever the number of confirmations.
    private(set) var notBefore: Instant
    private(set) var deadline: Instant

    /// `firstMissed` is the start of the failed probe, or the current time if another member's probe has failed.
    /// `members` is the number of live members, including the suspect and this node.
    init(
        _ accusation: Accusation,
        firstMissed: Instant,
        now: Instant,
        members: Int,
        settings: SWIMSettings
    ) {
        node = accusation.node
        accusers = [accusation.from]
        // A small cluster does not have enough members for confirmations.
        let wanted = settings.suspicionMultiplier - 2
        confirmations = members - 2 < wanted ? 0 : max(0, wanted)
        least = Suspicion.least(members: members, settings: settings)
        most = least * UInt64(settings.suspicionMaxFactor)
        startedAt = now
        notBefore = settings.downAfter.map { firstMissed + $0 } ?? .zero
        deadline = now
        updateDeadline()
    }

    /// Returns false if nothing changes, because there are enough confirmations or `accuser` is already counted.
    mutating func confirm(by accuser: NodeID) -> Bool {
        guard accusers.count <= confirmations, !accusers.contains(accuser) else { return false }
        accusers.append(accuser)
        updateDeadline()
        return true
    }

    /// This process was not running for `pause`, so that time does not count.
    mutating func shift(by pause: Interval) {
        startedAt = startedAt + pause
        notBefore = notBefore + pause
        deadline = deadline + pause
    }

    private mutating func updateDeadline() {
        var timeout = least
        if confirmations > 0 {
            let share = binaryLogarithm(accusers.count) / binaryLogarithm(confirmations + 1)
            let saved = Double(most.nanoseconds - least.nanoseconds) * min(share, 1)
            timeout = Interval(nanoseconds: most.nanoseconds - UInt64(saved))
        }
        deadline = max(startedAt + timeout, notBefore)
    }

    static func least(members: Int, settings: SWIMSettings) -> Interval {
        let scale = max(1, binaryLogarithm(max(members, 1)) / binaryLogarithm(10))
        return Interval(
            nanoseconds: UInt64(
                Double(settings.suspicionMultiplier) * scale * Double(settings.probeInterval.nanoseconds)
            )
        )
    }
}

/// The binary logarithm of an integer from 1 on, without a C library. Adds the exponent to a series (inverse hyperbolic
/// tangent) for the significand. The significand is below 2, so 13 terms are precise enough.
func binaryLogarithm(_ value: Int) -> Double {
    let number = Double(value)
    let z = (number.significand - 1) / (number.significand + 1)
    var power = z
    var sum = 0.0
    for divisor in stride(from: 1.0, through: 25.0, by: 2.0) {
        sum += power / divisor
        power *= z * z
    }
    return Double(number.exponent) + 2 * sum / 0.693_147_180_559_945_3
}
