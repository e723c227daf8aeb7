import Glibc

/// The phases of `bench regions`, and their results.
struct RegionRun {
    /// The rounds of one phase.
    private struct Samples {
        var attempted = 0
        var latencies: [UInt64] = []
        var p99: [Double] = []
        var cpu: [Double] = []

        @discardableResult
        mutating func measure(_ load: RegionLoad, at site: RegionScene.Site, seconds: Double, idle: RegionLoad? = nil)
            -> Range<Int>
        {
            let meter = ProcessorMeter(site.cluster.servers)
            let numbers = load.publish(seconds: seconds) {
                idle?.answerPings()
                return false
            }
            let used = meter.microseconds
            let times = load.latencies(numbers)
            attempted += numbers.count
            latencies += times
            p99.append(LatencySummary(nanoseconds: times).p99)
            cpu.append(used / Double(max(1, times.count)))
            return numbers
        }

        /// Nil if publishes have failed, which would distort it.
        func ratio(of figure: KeyPath<Samples, [Double]>, to other: Samples) -> Double? {
            guard [self, other].allSatisfy({ $0.latencies.count == $0.attempted }) else { return nil }
            return medianRatio(self[keyPath: figure], other[keyPath: figure])
        }

        func line(_ target: String, seconds: Double) -> Measurement {
            var line = Measurement(scenario: "publish", target: target)
            (line.attempted, line.failed) = (UInt64(attempted), UInt64(attempted - latencies.count))
            line.rate = Double(latencies.count) / seconds / Double(cpu.count)
            line.latency = LatencySummary(nanoseconds: latencies)
            line.cpuMicroseconds = median(cpu)
            return line
        }
    }

    private let scene: RegionScene
    private let options: Regions
    private let load: RegionLoad
    private var (alone, followed, frozen) = (Samples(), Samples(), Samples())
    /// By round.
    private var lags: [[UInt64]] = []
    private var promotions: [Goal] = []

    init(_ scene: RegionScene, _ options: Regions) throws {
        self.scene = scene
        self.options = options
        load = try options.load(to: scene.primary.cluster, watching: scene.standby.cluster)
    }

    /// The phases alternate, so that a drift of the machine's speed affects them all.
    mutating func measureRound() throws {
        let baseline = try options.load(to: scene.unpaired.cluster, watching: nil)
        baseline.publish(seconds: 1)
        alone.measure(baseline, at: scene.unpaired, seconds: options.seconds, idle: load)

        load.publish(seconds: 1)
        let numbers = followed.measure(load, at: scene.primary, seconds: options.seconds)
        load.awaitDelivery()
        lags.append(load.lags(numbers))

        scene.standby.signal(SIGSTOP)
        frozen.measure(load, at: scene.primary, seconds: options.seconds)
        scene.standby.signal(SIGCONT)
        load.awaitDelivery()
        try scene.standby.awaitCopy()
    }

    /// Promotes the standby under load.
    mutating func switchOver(_ client: SDKClient?) throws {
        load.publish(seconds: 0.5)
        let began = Clock.now()
        let promotion = BackgroundTask { [command = scene.standby.command("promote")] in
            try SystemTool.run(command)
            return Clock.now()
        }
        load.publish(seconds: 60) { promotion.isDone }
        let done = try promotion.wait()
        load.awaitDelivery()
        try note("planned", began: began, done: done, client)
    }

    /// Freezes the new primary, so that not even its connections close, and forces the first cluster back.
    mutating func loseRegion(_ client: SDKClient?) throws {
        try scene.primary.awaitCopy()
        let began = Clock.now()
        scene.standby.signal(SIGSTOP)
        try SystemTool.run(scene.primary.command("promote", "--force"))
        try note("forced", began: began, done: Clock.now(), client)
    }

    private mutating func note(_ kind: String, began: UInt64, done: UInt64, _ client: SDKClient?) throws {
        let resumed = try client.map { Double(try $0.awaitEcho(sentAfter: done) - began) / 1e9 }
        promotions += [
            goal("\(kind) promotion", Double(done - began) / 1e9, atMost: 10, "s"),
            goal("SDK continues, \(kind)", resumed, atMost: 60, "s", client == nil ? "needs --python" : ""),
        ]
    }

    private func goal(_ name: String, _ value: Double?, atMost limit: Double, _ unit: String, _ remarks: String = "")
        -> Goal
    {
        let required = "at most \(format(limit)) \(unit)"
        return Goal(name: name, required: required, limit: limit, isMinimum: false, measured: value, remarks: remarks)
    }

    var measurements: [Measurement] {
        var delivery = Measurement(scenario: "publish to delivery", target: "subscriber at the standby")
        (delivery.latency, delivery.delivery) = (LatencySummary(nanoseconds: lags.joined()), load.delivery)
        delivery.remarks = "the counts include the freezes and the planned promotion"
        let phases = [("no standby", alone), ("with a standby", followed), ("frozen standby", frozen)]
        return phases.map { $1.line($0, seconds: options.seconds) } + [delivery]
    }

    var lagTable: BenchmarkReport.Detail {
        let rounds = lags.map { LatencySummary(nanoseconds: $0) }
        let figures = [("p50", rounds.map(\.p50)), ("p99", rounds.map(\.p99))]
        let rows = figures.map { [$0, format(median($1) ?? 0), formatRange($1)] }
        return .init(title: "Lag of the rounds", columns: ["lag", "median ms", "range"], rows: rows)
    }

    var goals: [Goal] {
        let lag = lags.joined().isEmpty ? nil : LatencySummary(nanoseconds: lags.joined())
        let ratio = "x that without a standby"
        return [
            goal("lag, p99", lag?.p99, atMost: 1000, "ms", lag.map { "the longest was \(format($0.max)) ms" } ?? ""),
            goal("primary's CPU per publish", followed.ratio(of: \.cpu, to: alone), atMost: 1.15, ratio),
            goal(
                "p99 with a frozen standby",
                frozen.ratio(of: \.p99, to: alone),
                atMost: 1.2,
                ratio,
                "allows for noise"
            ),
        ] + promotions
    }
}
