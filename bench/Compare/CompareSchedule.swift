/// The servers that are compared.
enum CompareTarget: String, CaseIterable, Codable {
    case cluster
    case redisMode = "redis-mode"
    case redis
    case nats
    case nchan

    /// The name in reports. Ratios are relative to the target with the name "redis".
    var label: String {
        switch self {
        case .cluster: "cluster mode"
        case .redisMode: "redis mode"
        case .redis, .nats, .nchan: rawValue
        }
    }

    /// True if the target needs redis-server.
    var needsRedis: Bool { self == .redisMode || self == .redis }
    /// True for servers that are compared only in the fan-out.
    var isOther: Bool { self == .nats || self == .nchan }
}

enum CompareWorkload: String, CaseIterable {
    case fanOut = "fan-out"
    case guaranteed
    case resumeStorm = "resume-storm"
    case failover

    /// Returns why a target cannot run this workload, or nil if it can.
    func isImpossible(_ target: CompareTarget) -> String? {
        if target.isOther, self != .fanOut { return "only its fan-out is measured" }
        return self == .guaranteed && target == .redis ? "Pub/Sub keeps nothing: there is nothing to acknowledge" : nil
    }
}

/// The parameters of the workloads.
struct CompareSize: Equatable {
    var rounds: Int
    /// The rounds of the guaranteed workload. There are more, because the disk makes their results vary.
    var guaranteedRounds: Int
    var seconds: Double
    var subscribers: Int
    var inFlight: [Int]
    /// The publishing connections of the guaranteed workload.
    var publishers = 24
    var storm: ResumeStormSize
    var stormRounds: Int
    var kills: Int
    var redisKills: Int

    struct ResumeStormSize: Equatable {
        var clients = 1000
        var rooms = 10
        var missed = 50
    }

    static let full = CompareSize(
        rounds: 7,
        guaranteedRounds: 11,
        seconds: 4,
        subscribers: 1000,
        inFlight: [1, 64],
        storm: ResumeStormSize(),
        stormRounds: 7,
        kills: 12,
        redisKills: 4
    )
    static let quick = CompareSize(
        rounds: 5,
        guaranteedRounds: 7,
        seconds: 2,
        subscribers: 1000,
        inFlight: [64],
        storm: ResumeStormSize(),
        stormRounds: 5,
        kills: 6,
        redisKills: 2
    )
}

/// The order of the runs. Targets alternate within each round, and each round starts with a different target. A
/// temporary slowdown of the machine or the position in the order therefore does not favour one of them.
struct CompareSchedule: Equatable {
    struct Step: Equatable {
        var workload: CompareWorkload
        var target: CompareTarget
        var round: Int
        /// Messages in flight, for the fan-out only.
        var inFlight = 0
    }

    var steps: [Step] = []

    init(workloads: [CompareWorkload], targets: [CompareTarget], size: CompareSize) {
        for workload in CompareWorkload.allCases where workloads.contains(workload) {
            let able = targets.filter { workload.isImpossible($0) == nil }
            switch workload {
            case .fanOut:
                for depth in size.inFlight { alternate(workload, able, rounds: size.rounds, inFlight: depth) }
            case .guaranteed: alternate(workload, able, rounds: size.guaranteedRounds)
            case .resumeStorm: alternate(workload, able, rounds: size.stormRounds)
            case .failover: spread(size, able)
            }
        }
    }

    private mutating func alternate(
        _ workload: CompareWorkload,
        _ targets: [CompareTarget],
        rounds: Int,
        inFlight: Int = 0
    ) {
        for round in 0..<rounds {
            for index in targets.indices {
                let target = targets[(index + round) % targets.count]
                steps.append(Step(workload: workload, target: target, round: round, inFlight: inFlight))
            }
        }
    }

    /// Spreads the kills of owners around those of Redis masters, which take longer and are fewer. A kill of the master
    /// measures both Redis mode and Redis itself.
    private mutating func spread(_ size: CompareSize, _ targets: [CompareTarget]) {
        let masters = targets.contains(.redisMode) ? size.redisKills : 0
        let owners = targets.contains(.cluster) ? size.kills : 0
        var (master, owner) = (0, 0)
        while master < masters || owner < owners {
            // Add the kind that is further behind its share. Owners come first.
            if owner < owners, master >= masters || owner * masters <= master * owners {
                steps.append(Step(workload: .failover, target: .cluster, round: owner))
                owner += 1
            } else {
                steps.append(Step(workload: .failover, target: .redisMode, round: master))
                master += 1
            }
        }
    }
}
