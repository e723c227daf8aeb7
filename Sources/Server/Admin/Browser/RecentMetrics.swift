import Primitives

/// The last hour of the metrics that the console plots, so that it has something to show when it opens.
package struct RecentMetrics: Sendable {
    /// The answer to `/history`. All lists have one element per sample, the oldest first.
    private struct Report: AdminReport {
        /// In milliseconds. Unlike times, ages do not depend on the node's clock.
        let ages: [UInt64]
        let ready: [Bool]
        let series: [String: [Double?]]
    }

    /// At one sample in ten seconds, an hour and the sample before it.
    private static let samplesMax = 361
    /// Each is kept as the sum over its labels.
    private static let sums = [
        "active_sessions", "publishes_accepted_total", "publishes_best_effort_total", "message_latency_seconds_count",
        "messages_replayed_total", "messages_dropped_total", "publishes_refused_total", "requests_refused_total",
        "requests_failed_total", "credentials_refused_total", "send_errors_total", "process_resident_memory_bytes",
    ]
    private static let buckets = "message_latency_seconds_bucket"

    private var times: [Instant] = []
    private var ready: [Bool] = []
    /// The keys are written as in `/metrics`.
    private var series: [String: [Double?]] = [:]

    package init() {}

    package mutating func record(_ snapshot: MetricSnapshot, isReady: Bool, at now: Instant) {
        var values: [String: Double] = [:]
        for name in RecentMetrics.sums { values[name] = snapshot.sum(name) }
        for sample in snapshot.samples(named: RecentMetrics.buckets) {
            let bound = sample.labels["le"] ?? ""
            values["\(sample.name){le=\"\(bound)\"}", default: 0] += sample.value
        }
        for name in values.keys where series[name] == nil {
            series[name] = [Double?](repeating: nil, count: times.count)
        }
        let surplus = max(0, times.count + 1 - RecentMetrics.samplesMax)
        times.removeFirst(surplus)
        times.append(now)
        ready.removeFirst(surplus)
        ready.append(isReady)
        for name in Array(series.keys) {
            series[name]?.removeFirst(surplus)
            series[name]?.append(values[name])
        }
    }

    package func json(at now: Instant) -> String {
        let ages: [UInt64] = times.map { (now - $0).milliseconds }
        return Report(ages: ages, ready: ready, series: series).json()
    }
}
