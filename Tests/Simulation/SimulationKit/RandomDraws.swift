import Primitives

extension Xoshiro256 {
    /// A random number in `range`.
    mutating func pick(_ range: ClosedRange<UInt64>) -> UInt64 {
        range.lowerBound + below(range.upperBound - range.lowerBound + 1)
    }

    mutating func pick(_ range: ClosedRange<Int>) -> Int {
        Int(pick(UInt64(range.lowerBound)...UInt64(range.upperBound)))
    }

    mutating func pick<T>(_ values: [T]) -> T { values[Int(below(UInt64(values.count)))] }

    /// A random duration in `range`, in microseconds.
    mutating func microseconds(_ range: ClosedRange<UInt64>) -> Interval { .microseconds(pick(range)) }

    mutating func milliseconds(_ range: ClosedRange<UInt64>) -> Interval {
        .microseconds(pick(range.lowerBound * 1000...range.upperBound * 1000))
    }

    /// A duration around `mean` with a long tail: mostly below twice the mean, one in sixteen up to eight times as
    /// long.
    mutating func around(_ mean: Interval) -> Interval {
        let span = Interval(nanoseconds: below(2 * mean.nanoseconds + 1))
        return chance(1, in: 16) ? span * 4 : span
    }

    /// An independent generator, so that one component's draws do not affect another's.
    mutating func split() -> Xoshiro256 { Xoshiro256(seed: next()) }

    mutating func shuffle<T>(_ values: inout [T]) {
        guard values.count > 1 else { return }
        for last in (1..<values.count).reversed() { values.swapAt(last, Int(below(UInt64(last + 1)))) }
    }
}

extension Interval {
    static func + (a: Interval, b: Interval) -> Interval { Interval(nanoseconds: a.nanoseconds &+ b.nanoseconds) }
    static func / (a: Interval, b: UInt64) -> Interval { Interval(nanoseconds: a.nanoseconds / b) }
}
