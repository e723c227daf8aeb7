import Primitives

/// The election and heartbeat timers of a replica, in ticks. They are Raft's only use of randomness.
struct RaftTimers: Sendable {
    private let electionTicks: Int
    private let heartbeatTicks: Int
    private var random: Xoshiro256
    private var electionElapsed = 0
    private var heartbeatElapsed = 0
    private var randomizedElectionTicks = 0

    init(settings: RaftSettings, seed: UInt64) {
        electionTicks = settings.electionTicks
        heartbeatTicks = settings.heartbeatTicks
        random = Xoshiro256(seed: seed)
        drawElectionTimeout()
    }

    /// Whether less than the minimum election timeout has passed since the timer was restarted.
    var isWithinElectionTimeout: Bool { electionElapsed < electionTicks }

    /// Advances the time of a replica that does not lead. Returns true if an election is due.
    mutating func tickFollower() -> Bool {
        electionElapsed += 1
        guard electionElapsed >= randomizedElectionTicks else { return false }
        drawElectionTimeout()
        return true
    }

    /// Advances the time of a leader, and returns what is due.
    mutating func tickLeader() -> (quorumCheck: Bool, heartbeat: Bool) {
        electionElapsed += 1
        heartbeatElapsed += 1
        let due = (quorumCheck: electionElapsed >= electionTicks, heartbeat: heartbeatElapsed >= heartbeatTicks)
        if due.quorumCheck { electionElapsed = 0 }
        if due.heartbeat { heartbeatElapsed = 0 }
        return due
    }

    /// Restarts the election timer with the same timeout.
    mutating func restartElectionTimer() { electionElapsed = 0 }

    /// Restarts the election timer with a new random timeout, so that a split vote is unlikely to repeat.
    mutating func drawElectionTimeout() {
        electionElapsed = 0
        randomizedElectionTicks = electionTicks + Int(random.below(UInt64(electionTicks)))
    }

    /// Makes a heartbeat due at the next tick.
    mutating func startHeartbeats() { heartbeatElapsed = heartbeatTicks }
}
