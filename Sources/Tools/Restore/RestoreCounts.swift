/// How many items of one kind a restore has copied into the running cluster, skipped, or failed to copy.
struct RestoreCounts: Sendable {
    var copied = 0
    /// Items that the cluster already had.
    var kept = 0
    private(set) var failures = 0
    /// The first refusal.
    private(set) var reason = ""

    var done: Int { copied + kept }

    mutating func noteFailure(_ text: String, count: Int = 1) {
        failures += count
        if reason.isEmpty { reason = text }
    }

    mutating func add(_ other: RestoreCounts) {
        copied += other.copied
        kept += other.kept
        noteFailure(other.reason, count: other.failures)
    }
}
