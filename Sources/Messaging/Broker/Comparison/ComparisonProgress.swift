import Primitives

/// How far a leader has found its group's logs equal, so that it only compares what is new.
///
/// Everything is compared again at long intervals, because disks decay, and when a node has been away, because it may
/// have come back with another disk.
struct ComparisonProgress {
    /// A node that takes part in a comparison, and since when it is linked to this one.
    struct Witness: Equatable {
        var node: NodeID
        var since: Instant
    }

    /// The logs of `witnesses` are equal below this entry.
    private var next: LogIndex = 0
    private var witnesses: [Witness] = []
    private var nextFull = Instant.zero

    /// Returns the first entry to compare among these nodes.
    mutating func start(among present: [Witness], at now: Instant, fullInterval: Interval) -> LogIndex {
        if now >= nextFull || !present.allSatisfy(witnesses.contains) { (next, nextFull) = (0, now + fullInterval) }
        witnesses = present
        return next
    }

    /// All nodes of the last `start` have the same entries up to `index`.
    mutating func foundEqual(upTo index: LogIndex) { next = index + 1 }
}
