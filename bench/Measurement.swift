import Glibc
import Histogram

/// A latency distribution in milliseconds.
struct LatencySummary: Codable, Equatable, Sendable {
    var count: UInt64
    var mean: Double
    var p50: Double
    var p95: Double
    var p99: Double
    var p999: Double
    var max: Double

    /// The histogram contains nanoseconds.
    init(_ histogram: Histogram<UInt64>) {
        func milliseconds(_ percentile: Double) -> Double { Double(histogram.valueAtPercentile(percentile)) / 1e6 }
        count = histogram.totalCount
        guard count > 0 else {
            mean = 0
            p50 = 0
            p95 = 0
            p99 = 0
            p999 = 0
            max = 0
            return
        }
        mean = histogram.mean / 1e6
        p50 = milliseconds(50)
        p95 = milliseconds(95)
        p99 = milliseconds(99)
        p999 = milliseconds(99.9)
        max = Double(histogram.max) / 1e6
    }

    init(merging histograms: [Histogram<UInt64>]) {
        self.init(histograms.reduce(into: Self.makeHistogram()) { $0.add($1) })
    }

    /// Summarizes latencies in nanoseconds.
    init(nanoseconds: some Sequence<UInt64>) {
        var histogram = Self.makeHistogram()
        for value in nanoseconds { histogram.record(value) }
        self.init(histogram)
    }

    /// Creates a histogram from 1 microsecond to 5 minutes with two significant digits, which is small enough for the
    /// cache.
    static func makeHistogram() -> Histogram<UInt64> {
        Histogram<UInt64>(
            lowestDiscernibleValue: 1000,
            highestTrackableValue: 300_000_000_000,
            numberOfSignificantValueDigits: .two
        )
    }
}

/// One line of a report: a scenario, a target and its figures. Values that were not measured are nil.
struct Measurement: Codable, Equatable, Sendable {
    var scenario: String
    var target: String
    /// Why there are no figures. Nil if the scenario was run.
    var notRun: String?
    var connections: Int?
    var inFlight: Int?
    var rounds: Int?
    /// The number of operations that were attempted, and how many of them failed.
    var attempted: UInt64?
    var failed: UInt64?
    /// Successful operations per second.
    var rate: Double?
    var latency: LatencySummary?
    /// User and system time of all server processes per operation, in microseconds.
    var cpuMicroseconds: Double?
    /// The same for each node.
    var cpuMicrosecondsPerNode: [Double]?
    var residentBytes: UInt64?
    var proportionalBytes: UInt64?
    var bytesPerConnection: Double?
    /// The number of bytes that a client reads per message.
    var bytesPerDelivery: Double?
    var descriptors: Int?
    var silenceMilliseconds: Double?
    var delivery: DeliveryCounts?
    /// This target's median divided by the median of Redis in the same scenario.
    var cpuRatioToRedis: Double?
    var rateRatioToRedis: Double?
    var remarks: String = ""

    init(scenario: String, target: String) {
        self.scenario = scenario
        self.target = target
    }

    static func notRun(scenario: String, target: String, because reason: String) -> Measurement {
        var measurement = Measurement(scenario: scenario, target: target)
        measurement.notRun = reason
        return measurement
    }

    var isRedis: Bool { target == "redis" }

    /// True for the servers that are only there for comparison, to which no goal or threshold applies.
    var isPeer: Bool { isRedis || target == Peer.valkey }

    var successRate: Double? {
        guard let attempted, attempted > 0, let failed else { return nil }
        return 1 - Double(failed) / Double(attempted)
    }
}

/// Returns the median. For an even number of values, this is the mean of the middle two.
func median(_ values: [Double]) -> Double? {
    guard !values.isEmpty else { return nil }
    let sorted = values.sorted()
    let middle = sorted.count / 2
    return sorted.count % 2 == 1 ? sorted[middle] : (sorted[middle - 1] + sorted[middle]) / 2
}

func geometricMean(_ values: [Double]) -> Double { exp(values.map { log($0) }.reduce(0, +) / Double(values.count)) }

/// Returns the value that `percent` of the values do not exceed. Nil if there are no values.
func percentile(_ percent: Double, of values: [Double]) -> Double? {
    guard !values.isEmpty else { return nil }
    let rank = Int((percent / 100 * Double(values.count)).rounded(.up))
    return values.sorted()[max(0, min(values.count, rank) - 1)]
}

/// Sets the ratios to Redis in each scenario in which Redis was measured.
func compareToRedis(_ measurements: inout [Measurement]) {
    for index in measurements.indices where !measurements[index].isRedis {
        let scenario = measurements[index].scenario
        guard let redis = measurements.first(where: { $0.scenario == scenario && $0.isRedis }) else { continue }
        if let ours = measurements[index].cpuMicroseconds, let theirs = redis.cpuMicroseconds, theirs > 0 {
            measurements[index].cpuRatioToRedis = ours / theirs
        }
        if let ours = measurements[index].rate, let theirs = redis.rate, theirs > 0 {
            measurements[index].rateRatioToRedis = ours / theirs
        }
    }
}
