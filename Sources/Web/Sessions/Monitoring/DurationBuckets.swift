import Primitives

/// A histogram of durations.
package struct DurationBuckets: Sendable {
    /// The upper bounds of the buckets. One more bucket counts longer durations.
    package let bounds: [Interval]
    package private(set) var counts: [UInt64]
    package private(set) var sum = Interval.zero

    init(_ bounds: [Interval]) {
        self.bounds = bounds
        counts = [UInt64](repeating: 0, count: bounds.count + 1)
    }

    /// Records `count` observations of this duration.
    mutating func add(_ duration: Interval, count: Int = 1) {
        guard count > 0 else { return }
        counts[bounds.firstIndex { duration <= $0 } ?? bounds.count] += UInt64(count)
        sum = Interval(nanoseconds: sum.nanoseconds &+ duration.nanoseconds &* UInt64(count))
    }
}
