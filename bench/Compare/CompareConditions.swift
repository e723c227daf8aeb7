/// The Redis behind Redis mode.
struct RedisSetup {
    var binary: String
    var version: String
    var topology: BenchTopology
    var fsync: RedisFsync
}

/// What a reader has to know to judge the figures of a comparison.
struct CompareConditions {
    /// Nil if only cluster mode has run.
    var redis: RedisSetup?
    var messageSize: Int
    var isOptimized: Bool
    /// True if the servers' files were not on a disk.
    var isInMemory: Bool

    /// Says what each mode consists of, and what its acknowledgement means.
    var sides: [Scoreboard.Side] {
        let cluster = Scoreboard.Side(
            name: CompareTarget.cluster.label,
            setup: "Three Vencejo nodes. A stored message is acknowledged when two of them have synced it to disk."
        )
        guard let redis else { return [cluster] }
        let servers =
            switch redis.topology {
            case .sentinel: "a master, a replica and three Sentinels"
            case .cluster: "a Redis Cluster of three masters with a replica each"
            case .sharded: "three independent servers"
            }
        let holders = redis.topology == .sharded ? "its server has" : "the master and a replica have"
        let place =
            redis.fsync == .always
            ? "it. Redis syncs each write to disk" : "it in memory. Redis syncs to disk once a second"
        let setup =
            "Three Vencejo nodes on Redis \(redis.version): \(servers). "
            + "A stored message is acknowledged when \(holders) \(place)."
        return [cluster, Scoreboard.Side(name: CompareTarget.redisMode.label, setup: setup)]
    }

    var warnings: [String] {
        var warnings: [String] = []
        if !isOptimized {
            warnings.append(
                "This build is not optimized, so its figures say little about either mode. Run scripts/compare, "
                    + "or use a package."
            )
        }
        if isInMemory {
            warnings.append(
                "The servers' files were in memory, where a sync costs nothing. That favours cluster mode: set "
                    + "TMPDIR to a directory on a disk."
            )
        }
        return warnings
    }

    var loadNote: String {
        "All servers and their clients share this machine. Messages have \(messageSize) bytes. Rates and pauses are "
            + "medians of the rounds."
    }

    static let killNote =
        "A kill is kill -9, while \(FailoverRound.Load().rooms) rooms each get a message every "
        + "\(FailoverRound.Load().interval / 1_000_000) ms. The pause is the longest time that a room goes without an "
        + "acknowledgement. Nodes notice a killed peer at once, because its connections close. A machine that falls "
        + "silent takes longer."

    static let redisKillNote =
        "Redis waits \(RedisServer.failureTimeout / 1000) s before it replaces a master. That is a setting, and a "
        + "lower one shortens the pause. Masters get a second replica before the first kill."
}
