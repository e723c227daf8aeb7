import Primitives
import Testing

@testable import Admin

@Suite struct RecentMetricsTests {
    private struct History: AdminReport {
        var ages: [Int]
        var ready: [Bool]
        var series: [String: [Double?]]
    }

    /// One sample every ten seconds. The clients are unknown in the first one.
    private func history(samples: Int) throws -> History {
        let metrics: [Metric<Int>] = [
            Metric<Int>("active_sessions", .gauge, "") { (number: Int) -> Int? in number > 0 ? number : nil },
            Metric<Int>("other", .gauge, "") { (number: Int) -> Int? in number },
            Metric<Int>(histogram: "message_latency_seconds", "", bounds: [0.5]) { _ in (counts: [1, 2], sum: 0) },
        ]
        var recent = RecentMetrics()
        var now = Instant.zero
        for number in 0..<samples {
            var snapshot = MetricSnapshot(node: "n1")
            snapshot.add(metrics, of: number)
            now = now + .seconds(10)
            recent.record(snapshot, isReady: number > 0, at: now)
        }
        return try History(json: Array(recent.json(at: now).utf8))
    }

    @Test func `the plotted metrics are kept in step, with a gap where one was missing`() throws {
        let found = try history(samples: 2)
        let expected: [String: [Double?]] = [
            "active_sessions": [nil, 1], "message_latency_seconds_count": [3, 3],
            #"message_latency_seconds_bucket{le="0.5"}"#: [1, 1],
            #"message_latency_seconds_bucket{le="+Inf"}"#: [3, 3],
        ]
        #expect(found.series == expected)
        #expect(found.ages == [10_000, 0])
        #expect(found.ready == [false, true])
    }

    @Test func `refused credentials and failed requests are kept`() throws {
        var snapshot = MetricSnapshot(node: "n1")
        for name in ["credentials_refused_total", "requests_failed_total"] {
            snapshot.add([Metric<Int>(name, .counter, "") { (number: Int) -> Int? in number }], of: 3)
        }
        var recent = RecentMetrics()
        recent.record(snapshot, isReady: true, at: Instant.zero)
        let found = try History(json: Array(recent.json(at: Instant.zero).utf8))
        let expected: [String: [Double?]] = ["credentials_refused_total": [3], "requests_failed_total": [3]]
        #expect(found.series == expected)
    }

    @Test func `only the last hour is kept`() throws {
        let found = try history(samples: 400)
        let counts: Set<Int> = Set(found.series.values.map { $0.count } + [found.ages.count, found.ready.count])
        let clients: [Double] = (found.series["active_sessions"] ?? []).compactMap { $0 }
        #expect(counts == [361])
        #expect(found.ages.first == 3_600_000)
        #expect(clients.first == 39)
    }
}
