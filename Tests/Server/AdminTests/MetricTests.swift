import Admin
import Testing

@Suite struct MetricTests {
    private struct Shard {
        var sent: UInt64
        var open: Int
        var lag: Double?
    }

    @Test("a metric adds up what shards count, puts its labels after the node's, and is left out without a value")
    func writing() {
        let metrics: [Metric<[Shard]>] = [
            .counter("sent_total", "Sent.", sum: \.sent),
            .gauge("open", "Open.", sum: \.open),
            Metric("lag_seconds", .gauge, "Lag.") { $0.compactMap(\.lag).max() },
            Metric("shard_open", .gauge, "Open.", by: ["shard", "kind"]) {
                $0.enumerated().map { (["\($0.offset)", "a"], $0.element.open) }
            },
        ]
        func lines(_ shards: [Shard]) -> [String] {
            var text = PrometheusText()
            text.write(metrics, of: shards, node: "n1")
            return text.text.split(separator: "\n").filter { !$0.hasPrefix("# HELP") }.map(String.init)
        }
        let counts = [
            "# TYPE sent_total counter", #"sent_total{node="n1"} 7"#, "# TYPE open gauge", #"open{node="n1"} 1"#,
        ]
        let byShard = [
            "# TYPE shard_open gauge", #"shard_open{node="n1",shard="0",kind="a"} 2"#,
            #"shard_open{node="n1",shard="1",kind="a"} -1"#,
        ]
        #expect(lines([Shard(sent: 3, open: 2), Shard(sent: 4, open: -1)]) == counts + byShard)
        let lag = ["# TYPE lag_seconds gauge", #"lag_seconds{node="n1"} 0.5"#]
        #expect(lines([Shard(sent: 3, open: 2), Shard(sent: 4, open: -1, lag: 0.5)]) == counts + lag + byShard)
    }
}
