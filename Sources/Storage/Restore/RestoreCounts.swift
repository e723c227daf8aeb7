/// What has become of the items of one kind that a restore has offered to the running cluster.
struct RestoreCounts: Sendable {
    var copied = 0
    /// Those that the cluster has, too.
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
