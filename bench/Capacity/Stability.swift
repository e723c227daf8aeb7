/// Send errors, churn and imbalance under a steady load. A ratio is nil if it was not measured.
struct Stability {
    let sendErrors: Double?
    /// In the worst window.
    let churn: Double?
    /// How far the busiest node's CPU time is above the mean.
    let imbalance: Double?

    /// - Parameter metrics: each node's `/metrics` after the last window.
    init(_ windows: [CapacityPhase], metrics: [String]) {
        let sent = Self.total("messages_sent_total", in: metrics) ?? 0
        sendErrors = sent > 0 ? Self.total("send_errors_total", in: metrics).map { $0 / sent } : nil
        churn = windows.map(\.churn).max()
        let times: [Double] = metrics.indices.map { node in windows.reduce(0) { $0 + $1.use.nodes[node] * $1.seconds } }
        let mean = times.reduce(0, +) / Double(times.count)
        imbalance = mean > 0 ? times.max().map { $0 / mean - 1 } : nil
    }

    /// Nil unless every node reports the counter.
    private static func total(_ counter: String, in metrics: [String]) -> Double? {
        let values: [Double] = metrics.compactMap { page in
            let line = page.split(separator: "\n").first { $0.hasPrefix(counter + "{") }
            return line?.split(separator: " ").last.flatMap { Double($0) }
        }
        return values.count == metrics.count ? values.reduce(0, +) : nil
    }

    var table: BenchmarkReport.Detail {
        let ratios = [("send errors", sendErrors), ("churn per minute", churn), ("CPU imbalance", imbalance)]
        let rows = ratios.map { name, ratio in [name, ratio.map { format($0, as: "%.3g") } ?? "not measured"] }
        return .init(title: "Stability", columns: ["figure", "ratio"], rows: rows)
    }
}
