/// Decides when a watched file has stopped changing.
struct SettlingFile {
    static let pollInterval = Duration.seconds(1)
    /// How many polls in a row must find no change.
    static let quietPolls = 5

    private var version: [Int]?
    private var pollsLeft = 0

    /// Takes the result of a poll. Returns true once for each version that has lasted long enough.
    mutating func settles(at current: [Int]) -> Bool {
        if exchange(&version, with: current) != current {
            pollsLeft = SettlingFile.quietPolls
            return false
        }
        guard pollsLeft > 0 else { return false }
        pollsLeft -= 1
        return pollsLeft == 0
    }
}
