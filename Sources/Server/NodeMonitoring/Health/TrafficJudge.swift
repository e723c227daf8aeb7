import Admin

/// Notices when a node's steady traffic collapses or multiplies, or when a kind of error sets in.
///
/// Many incidents exceed no fixed limit, or happen outside the cluster: a backend stops, an ingress breaks, a release
/// renames its rooms. All that the node sees is that a figure has changed.
///
/// `TrafficMeasure.all` lists the figures. A figure's *level* in a minute is its increase per minute if it is a
/// counter, and its average otherwise. The judge compares the latest minute's level with those of earlier minutes.
package struct TrafficJudge: Sendable {
    /// A fall or rise of one figure's level, from `usual` to `current`.
    package struct Change: Sendable {
        let measure: TrafficMeasure
        /// The value of the measure's label, such as the role `member` for the count of web clients by role. Empty if
        /// the measure has no label.
        let detail: String
        let usual: Double
        var current: Double
        /// The node's uptime when the change was first seen.
        fileprivate let since: Int

        var isFall: Bool { current < usual }
    }

    /// Returns the current values of a metric, each with the value of the label.
    typealias Reader = (_ metric: String, _ label: String?) -> [(detail: String, value: Double)]

    /// One figure that is judged: a measure, with one value of its label.
    private struct Series: Hashable, Comparable, Sendable {
        /// The measure's index in `TrafficMeasure.all`.
        let row: Int
        let detail: String

        var measure: TrafficMeasure { TrafficMeasure.all[row] }

        static func < (a: Series, b: Series) -> Bool { (a.row, a.detail) < (b.row, b.detail) }
    }

    /// A series that is missing has the value 0.
    private typealias Values = [Series: Double]

    /// A level must fall or rise by more than this factor to be reported.
    private static let factor = 5.0
    /// Traffic is steady if it has stayed within a factor of 1.5 for this many minutes. Only steady traffic is
    /// reported when it falls, so that a short job does not count as an outage when it ends.
    private static let steadyMinutes = 3
    /// How long samples are kept. In seconds, like `reportLifetime` and all uptimes.
    private static let sampleLifetime = 8 * 60
    /// A change is no longer reported after this time, because the new level then counts as the usual one.
    private static let reportLifetime = 15 * 60
    /// The most changes that each of `metrics` reports. A backend that stops can change many figures at once.
    private static let reportedMax = 8

    private var samples: [(uptime: Int, values: Values)] = []
    /// The last values of `partitions_owned` and `ownerships_won_total`. If one changes, the judge starts over.
    private var ownerships: [Double] = []
    /// The changes that are being reported.
    private var open: [Series: Change] = [:]

    package init() {}

    /// The changes that are being reported, with those of errors first.
    var changes: [Change] {
        let all = open.sorted { $0.key < $1.key }.map(\.value)
        return all.filter(\.measure.isError) + all.filter { !$0.measure.isError }
    }

    /// Takes a sample of all measures, and updates `changes`.
    mutating func observe(isReady: Bool, uptime: Int, _ read: Reader) {
        var values = Values()
        for (row, measure) in TrafficMeasure.all.enumerated() {
            for (detail, value) in measure.metrics.flatMap({ read($0, measure.label) })
            where value > 0 && measure.includes(detail) {
                values[Series(row: row, detail: detail), default: 0] += value
            }
        }
        let wasReset = samples.last?.values.contains { $0.key.measure.isRate && $0.value > values[$0.key] ?? 0 }
        let owned = ["partitions_owned", "ownerships_won_total"].flatMap { read($0, nil) }.map(\.value)
        // Starts over after a drain or a change of owners, because both move traffic between nodes without any fault.
        if !isReady || wasReset == true || owned != ownerships { self = TrafficJudge() }
        ownerships = owned
        samples.removeAll { $0.uptime < uptime - TrafficJudge.sampleLifetime }
        samples.append((uptime, values))
        let minutes = stride(from: uptime, to: uptime - TrafficJudge.sampleLifetime, by: -60).compactMap(levels)
        for series in Set(minutes.flatMap(\.keys)).union(open.keys) {
            open[series] = change(of: series, minutes.map { $0[series] ?? 0 }, at: uptime)
        }
    }

    /// Returns the change to report for `series`. Nil if there is none, or if the reported one has ended.
    ///
    /// - Parameter levels: one for each minute, the latest first.
    private func change(of series: Series, _ levels: [Double], at uptime: Int) -> Change? {
        guard let current = levels.first else { return nil }
        let measure = series.measure
        if var known = open[series] {
            let isBack = known.isFall ? current * 2 >= known.usual : current <= max(known.usual * 2, 1)
            known.current = current
            return isBack || uptime - known.since > TrafficJudge.reportLifetime ? nil : known
        }
        let periods: [(low: Double, high: Double)] = levels.indices.dropFirst().compactMap { start in
            let period = levels[start...].prefix(TrafficJudge.steadyMinutes).sorted()
            return period.count == TrafficJudge.steadyMinutes ? (period[0], period[period.count - 1]) : nil
        }
        func change(from usual: Double) -> Change {
            Change(measure: measure, detail: series.detail, usual: usual, current: current, since: uptime)
        }
        if let floor = measure.minimumBeforeFall,
            let usual = periods.filter({ $0.high <= 1.5 * $0.low }).map(\.low).max(),
            usual >= floor, current * TrafficJudge.factor < usual
        {
            return change(from: usual)
        }
        guard let floor = measure.minimumAfterRise, let usual = periods.map(\.high).min(), current >= floor,
            current > usual * TrafficJudge.factor
        else { return nil }
        return change(from: usual)
    }

    /// The levels in the minute before `end`. Nil if the samples do not cover it.
    private func levels(until end: Int) -> Values? {
        guard let first = samples.lastIndex(where: { $0.uptime <= end - 60 }),
            let last = samples.lastIndex(where: { $0.uptime <= end }), first < last
        else { return nil }
        var levels = Values()
        let minutes = Double(samples[last].uptime - samples[first].uptime) / 60
        for (series, value) in samples[last].values where series.measure.isRate {
            levels[series] = (value - (samples[first].values[series] ?? 0)) / minutes
        }
        for sample in samples[(first + 1)...last] {
            for (series, value) in sample.values where !series.measure.isRate { levels[series, default: 0] += value }
        }
        for series in levels.keys where !series.measure.isRate { levels[series]? /= Double(last - first) }
        return levels
    }

    package static var metrics: [Metric<[Change]>] {
        func metric(_ name: String, _ help: String, _ isWanted: @escaping (Change) -> Bool) -> Metric<[Change]> {
            Metric(name, .gauge, help, by: ["kind", "what"]) { (changes: [Change]) -> [([String], Int)] in
                changes.filter(isWanted).prefix(reportedMax).map { ([$0.measure.name, $0.measure.text($0.detail)], 1) }
            }
        }
        return [
            metric("traffic_fell", "1 for each kind of steady traffic that has fallen below a fifth.") { $0.isFall },
            metric("traffic_rose", "1 for each kind of traffic that has risen fivefold.") {
                !$0.isFall && !$0.measure.isError
            },
            metric("errors_rose", "1 for each kind of error that has set in, or risen fivefold.") {
                $0.measure.isError
            },
        ]
    }
}
