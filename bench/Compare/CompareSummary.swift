/// The results of all runs of a comparison.
struct CompareResults {
    var fanOut: [CompareTarget: [Int: [FanoutRound.Result]]] = [:]
    var guaranteed: [CompareTarget: [GuaranteedRound.Result]] = [:]
    var latency: [CompareTarget: [GuaranteedRound.Result]] = [:]
    var storms: [CompareTarget: [ResumeStorm.Result]] = [:]
    var failovers: [CompareTarget: [FailoverRound.Result]] = [:]
    var redisFailovers: [FailoverRound.Result] = []
    private var failures: [(workload: CompareWorkload, target: CompareTarget, reason: String)] = []

    mutating func fail(_ workload: CompareWorkload, _ target: CompareTarget, _ reason: String) {
        failures.append((workload, target, reason))
    }

    /// Returns why a workload failed on a target.
    func failure(_ workload: CompareWorkload, _ target: CompareTarget) -> String? {
        failures.first { $0.workload == workload && $0.target == target }?.reason
    }

    var failureLines: [String] { failures.map { "\($0.workload.rawValue), \($0.target.label): \($0.reason)" } }
}

/// The names of the scenarios. Lines with the same name are compared.
enum CompareScenario {
    static func fanOut(_ subscribers: Int, _ depth: Int) -> String {
        "best-effort fan-out to \(subscribers), \(depth) in flight"
    }
    static let guaranteed = "guaranteed publish, acknowledged"
    static let guaranteedDelivery = "guaranteed publish, delivered"
    static let latency = "guaranteed publish, delivered one at a time"
    static func storm(_ clients: Int) -> String { "resume storm of \(clients) clients" }
    static let failover = "kill -9 of a node"
    static let redisFailover = "kill -9 of Redis's master"
}

/// Converts results into the lines of a report: medians of the rounds, and sums of counts.
struct CompareSummary {
    var measurements: [Measurement] = []
    var timelines: [Timeline] = []
    var details: [BenchmarkReport.Detail] = []
    private var faults: [String]
    private let results: CompareResults
    private let amount: CompareSize
    private let targets: [CompareTarget]

    init(results: CompareResults, amount: CompareSize, targets: [CompareTarget]) {
        self.results = results
        self.amount = amount
        self.targets = targets
        faults = results.failureLines
        for depth in amount.inFlight {
            measurements += lines(.fanOut, CompareScenario.fanOut(amount.subscribers, depth)) { fanOut($0, $1, depth) }
        }
        measurements += lines(.guaranteed, CompareScenario.guaranteed) { guaranteed($0, $1) }
        measurements += lines(.guaranteed, CompareScenario.guaranteedDelivery) {
            delivered($0, $1, results.guaranteed[$1], GuaranteedRound.Load(publishers: amount.publishers))
        }
        measurements += lines(.latency, CompareScenario.latency) { delivered($0, $1, results.latency[$1], .oneAtATime) }
        measurements += lines(.resumeStorm, CompareScenario.storm(amount.storm.clients)) { storm($0, $1) }
        measurements += lines(.failover, CompareScenario.failover) { failover($0, $1, results.failovers[$1] ?? []) }
        measurements += lines(.redisFailover, CompareScenario.redisFailover) {
            $1 == .redis ? pubSubFailover($0) : $1 == .redisMode ? failover($0, $1, results.redisFailovers) : nil
        }
        compareToRedis(&measurements)
        describeKills()
    }

    /// Returns the reasons for exit code 1. Redis can lose acknowledged messages with its master by design, so that is
    /// a result like any other.
    func breaches(_ thresholds: Thresholds) -> [String] {
        var judged = measurements
        for index in judged.indices where judged[index].scenario == CompareScenario.redisFailover {
            judged[index].delivery = nil
        }
        return faults + thresholds.breaches(of: judged)
    }

    /// Returns a line for each target that has run the workload, or has failed at it.
    private func lines(
        _ workload: CompareWorkload,
        _ scenario: String,
        _ line: (String, CompareTarget) -> Measurement?
    ) -> [Measurement] {
        targets.compactMap { target in
            guard let reason = results.failure(workload, target) else { return line(scenario, target) }
            return .notRun(scenario: scenario, target: target.label, because: reason)
        }
    }

    private func fanOut(_ scenario: String, _ target: CompareTarget, _ depth: Int) -> Measurement? {
        guard let rounds = results.fanOut[target]?[depth], !rounds.isEmpty else { return nil }
        return Fanout.summary(
            scenario,
            target.label,
            subscribers: amount.subscribers,
            inFlight: depth,
            rounds
        )
    }

    private func guaranteed(_ scenario: String, _ target: CompareTarget) -> Measurement? {
        guard let rounds = results.guaranteed[target], !rounds.isEmpty else { return nil }
        let load = GuaranteedRound.Load(publishers: amount.publishers)
        var line = Measurement(scenario: scenario, target: target.label)
        line.connections = load.publishers + load.rooms * load.subscribersPerRoom
        line.inFlight = load.publishers * load.window
        line.rounds = rounds.count
        line.rate = median(rounds.map(\.acknowledgedRate))
        line.cpuMicroseconds = median(rounds.map(\.cpuPerPublish))
        line.latency = LatencySummary(merging: rounds.map(\.acknowledgement))
        line.attempted = rounds.map { $0.acknowledged + $0.refused }.reduce(0, +)
        line.failed = rounds.map(\.refused).reduce(0, +)
        line.remarks =
            "op: acknowledged publish; " + spread(rounds.map(\.acknowledgedRate))
            + generator(rounds.map(\.generatorCPU))
        return line
    }

    private func delivered(
        _ scenario: String,
        _ target: CompareTarget,
        _ rounds: [GuaranteedRound.Result]?,
        _ load: GuaranteedRound.Load
    ) -> Measurement? {
        guard let rounds, !rounds.isEmpty else { return nil }
        var line = Measurement(scenario: scenario, target: target.label)
        line.connections = load.publishers + load.rooms * load.subscribersPerRoom
        line.inFlight = load.publishers * load.window
        line.rounds = rounds.count
        line.rate = median(rounds.map(\.deliveredRate))
        line.cpuMicroseconds = median(rounds.map(\.cpuPerDelivery))
        line.latency = LatencySummary(merging: rounds.map(\.arrival))
        let delivery = DeliveryCounts.sum(rounds.map(\.delivery))
        line.delivery = delivery
        line.attempted = delivery.delivered + delivery.lost
        line.failed = delivery.lost
        line.remarks = "op: delivery to one of \(load.subscribersPerRoom) subscribers of each of \(load.rooms) rooms"
        return line
    }

    private func storm(_ scenario: String, _ target: CompareTarget) -> Measurement? {
        guard let rounds = results.storms[target], !rounds.isEmpty else { return nil }
        var line = Measurement(scenario: scenario, target: target.label)
        line.connections = amount.storm.clients
        line.rounds = rounds.count
        line.rate = median(rounds.map { Double($0.recovered) / max($0.seconds, 1e-9) })
        let delivered = rounds.map { $0.cpuMicroseconds / Double(max(1, $0.delivery.delivered)) }
        line.cpuMicroseconds = median(rounds.map { $0.cpuMicroseconds / Double(max(1, $0.recovered)) })
        line.latency = LatencySummary(merging: rounds.map(\.latency))
        let delivery = DeliveryCounts.sum(rounds.map(\.delivery))
        line.delivery = delivery
        line.attempted = UInt64(amount.storm.clients * rounds.count)
        line.failed = line.attempted! - UInt64(rounds.map(\.recovered).reduce(0, +))
        line.remarks = "op: a client that is back; all back after \(format(median(rounds.map(\.seconds)) ?? 0)) s"
        if target == .redis {
            line.remarks += "; Pub/Sub keeps nothing: lost is what was published meanwhile"
        } else {
            line.remarks +=
                " with \(amount.storm.missed) messages each, CPU \(format(median(delivered) ?? 0)) us/message"
        }
        let retries = rounds.map(\.retries).reduce(0, +)
        if retries > 0 {
            line.remarks += "; \(retries) subscribes repeated: \(rounds.compactMap(\.firstError).first ?? "")"
        }
        return line
    }

    /// What Redis's own clients saw when the master of Redis mode was killed.
    private func pubSubFailover(_ scenario: String) -> Measurement? {
        let raws = results.redisFailovers.compactMap(\.raw)
        guard !raws.isEmpty else { return nil }
        var line = Measurement(scenario: scenario, target: CompareTarget.redis.label)
        line.connections = 2
        line.rounds = raws.count
        line.silenceMilliseconds = median(raws.map(\.longest))
        line.delivery = DeliveryCounts.sum(raws.map(\.delivery))
        line.remarks = "Pub/Sub through Sentinels, kills \(raws.map { format($0.longest) }.joined(separator: ", ")) ms"
        return line
    }

    private func failover(_ scenario: String, _ target: CompareTarget, _ rounds: [FailoverRound.Result]) -> Measurement?
    {
        guard !rounds.isEmpty else { return nil }
        var line = Measurement(scenario: scenario, target: target.label)
        line.connections = 2 * FailoverRound.Load().rooms
        line.rounds = rounds.count
        line.attempted = rounds.map(\.attempted).reduce(0, +)
        line.failed = line.attempted! - min(line.attempted!, rounds.map(\.acknowledged).reduce(0, +))
        line.silenceMilliseconds = median(rounds.map(\.longest))
        line.latency = LatencySummary(merging: rounds.map(\.latency))
        line.delivery = DeliveryCounts.sum(rounds.map(\.delivery))
        line.remarks = "latency from the due time; longest silence of each kill "
        line.remarks += rounds.map { format($0.longest) }.joined(separator: ", ") + " ms"
        return line
    }

    private mutating func describeKills() {
        var rows: [[String]] = []
        let nodes = CompareTarget.modes.map { ($0, "a node", results.failovers[$0] ?? []) }
        for (target, victim, kills) in nodes + [(.redisMode, "Redis's master", results.redisFailovers)] {
            for kill in kills {
                rows.append([
                    target.label, victim, kill.victim, format(kill.longest), format(kill.medianRoom),
                    "\(kill.roomsOver100)", kill.readySeconds.map(format) ?? "never",
                    ([kill.remarks] + kill.violations).joined(separator: "; "),
                ])
                if kill.readySeconds == nil { faults.append("\(target.label): \(kill.victim) did not come back") }
            }
            guard let first = kills.first else { continue }
            timelines.append(Timeline(title: "\(victim) is killed", target: target.label, rates: first.timeline))
            if let raw = first.raw, targets.contains(.redis) {
                timelines.append(
                    Timeline(title: "Pub/Sub, the same kill", target: CompareTarget.redis.label, rates: raw.timeline)
                )
            }
        }
        faults += nodes.flatMap { target, _, kills in kills.flatMap(\.violations).map { "\(target.label): \($0)" } }
        details.append(
            BenchmarkReport.Detail(
                title: "Kills",
                columns: [
                    "target", "killed", "name", "longest silence ms", "median room ms", "rooms over 100 ms",
                    "ready after restart s", "remarks",
                ],
                rows: rows
            )
        )
    }

    private func spread(_ rates: [Double]) -> String { "rounds \(formatRange(rates))/s" }

    private func generator(_ cpu: [Double]) -> String { ", load generator \(format(median(cpu) ?? 0)) us/op" }
}
