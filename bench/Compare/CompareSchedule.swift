/// The servers that are compared.
enum CompareTarget: String, CaseIterable, Codable {
    case cluster
    case redisMode = "redis-mode"
    case redis
    case nats
    case nchan

    static let modes: [Self] = [.cluster, .redisMode]

    /// The name in reports. Ratios are relative to the target with the name "redis".
    var label: String {
        switch self {
        case .cluster: "cluster mode"
        case .redisMode: "Redis mode"
        case .redis, .nats, .nchan: rawValue
        }
    }

    /// True if the target needs redis-server.
    var needsRedis: Bool { self == .redisMode || self == .redis }
}

/// The workloads, in the order in which they run. Kills come last, because they move owners and masters.
enum CompareWorkload: String, CaseIterable {
    case fanOut = "fan-out"
    case guaranteed
    case latency
    case resumeStorm = "resume-storm"
    case failover
    case redisFailover = "redis-failover"

    /// The targets that can run this workload. Pub/Sub stores nothing, so it has nothing to acknowledge.
    var targets: [CompareTarget] {
        switch self {
        case .fanOut: CompareTarget.allCases
        case .guaranteed, .latency, .failover: CompareTarget.modes
        case .resumeStorm: CompareTarget.modes + [.redis]
        case .redisFailover: [.redisMode]
        }
    }

    var activity: String {
        switch self {
        case .fanOut: "measuring fan-out"
        case .guaranteed: "measuring throughput"
        case .latency: "measuring latency"
        case .resumeStorm: "reconnecting clients"
        case .failover: "killing a node"
        case .redisFailover: "killing the master"
        }
    }
}

/// The parameters of the workloads.
struct CompareSize: Equatable {
    var workloads: [CompareWorkload]
    var rounds: Int
    /// The rounds of the guaranteed workload. There are more, because the disk makes their results vary.
    var guaranteedRounds: Int
    var seconds: Double
    var subscribers = 1000
    var inFlight: [Int]
    /// The publishing connections of the guaranteed workload.
    var publishers = 24
    var storm = ResumeStormSize()
    var kills: Int
    var redisKills: Int
    /// Seconds from the start of the run, after which a workload is not repeated. A slow machine runs fewer rounds.
    var deadlines: [CompareWorkload: Double] = [:]

    struct ResumeStormSize: Equatable {
        var clients = 1000
        var rooms = 10
        var missed = 50
    }

    /// Ends within three minutes.
    static let standard = CompareSize(
        workloads: [.fanOut, .guaranteed, .latency, .failover, .redisFailover],
        rounds: 3,
        guaranteedRounds: 5,
        seconds: 2,
        inFlight: [64],
        kills: 3,
        redisKills: 3,
        deadlines: [.fanOut: 25, .guaranteed: 55, .latency: 70, .failover: 100, .redisFailover: 135]
    )
    static let full = CompareSize(
        workloads: CompareWorkload.allCases,
        rounds: 7,
        guaranteedRounds: 11,
        seconds: 4,
        inFlight: [1, 64],
        kills: 12,
        redisKills: 4
    )

    func rounds(of workload: CompareWorkload) -> Int {
        switch workload {
        case .fanOut, .latency, .resumeStorm: rounds
        case .guaranteed: guaranteedRounds
        case .failover: kills
        case .redisFailover: redisKills
        }
    }
}

/// Runs a workload once on each target.
struct CompareRound: Equatable {
    var workload: CompareWorkload
    /// From 0.
    var number: Int
    /// Messages in flight, for the fan-out only.
    var inFlight = 0
    var targets: [CompareTarget]

    /// Returns the rounds in their order. Each starts with a different target, so that neither a temporary slowdown of
    /// the machine nor the position in the order favours one of them.
    static func schedule(_ size: CompareSize, targets: [CompareTarget]) -> [Self] {
        var rounds: [Self] = []
        for workload in CompareWorkload.allCases where size.workloads.contains(workload) {
            let able = targets.filter(workload.targets.contains)
            for depth in workload == .fanOut ? size.inFlight : [0] where !able.isEmpty {
                for number in 0..<size.rounds(of: workload) {
                    let order = able.indices.map { able[($0 + number) % able.count] }
                    rounds.append(Self(workload: workload, number: number, inFlight: depth, targets: order))
                }
            }
        }
        return rounds
    }

    /// True if the round is to be left out, `seconds` after the start of the run. A workload's first round never is.
    func isOverdue(_ size: CompareSize, after seconds: Double) -> Bool {
        number > 0 && seconds > size.deadlines[workload, default: .infinity]
    }
}
