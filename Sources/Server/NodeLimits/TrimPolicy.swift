/// Decides when to trim a heap whose free space cannot be measured without stalling the shards.
///
/// It goes by the *slack*: resident memory that no keys, messages or queues account for.
struct TrimPolicy {
    /// Freeing memory that was never accounted for, such as that of connections, does not change the slack.
    static let mostRoundsWithoutTrim = 30

    /// The lowest slack since the last trim.
    private var floor = 0
    private var rounds = 0

    /// Called once per round. `threshold` is the growth that justifies a trim, or nil if this round allows none.
    mutating func shouldTrim(slack: Int, threshold: Int?) -> Bool {
        floor = min(floor, max(0, slack))
        rounds += 1
        let isOverdue = rounds >= TrimPolicy.mostRoundsWithoutTrim
        guard let threshold, slack - (isOverdue ? 0 : floor) >= threshold else { return false }
        floor = slack
        rounds = 0
        return true
    }
}
