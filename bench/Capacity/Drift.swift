/// Compares the last third of a soak with the middle one. The first is left for caches and retention to fill.
///
/// Only anonymous memory counts. The kernel reclaims unused code pages, which would hide a leak of the same size.
struct Drift {
    private struct Figure {
        let name: String
        let before: Double
        let after: Double
        let limit: Double

        /// Nodes that have died show no latency and no memory.
        var isMissed: Bool { after > limit || after == 0 }
        var excess: Double { after == 0 ? .infinity : after - limit }
    }

    private let figures: [Figure]

    /// Nil with fewer than three windows.
    init?(_ windows: [CapacityPhase]) {
        let third = windows.count / 3
        guard third > 0 else { return nil }
        func figure(_ name: String, limit: (Double) -> Double, _ value: (CapacityPhase) -> Double) -> Figure {
            let before = median(windows.dropLast(third).suffix(third).map(value)) ?? 0
            let after = median(windows.suffix(third).map(value)) ?? 0
            return Figure(name: name, before: before, after: after, limit: limit(before))
        }
        let mebibyte = 1_048_576.0
        // In the sum, seven steady nodes would hide a leak in the eighth.
        let nodes = windows[0].use.anonymousMemory.indices.map { node in
            figure("worst node's RssAnon MiB", limit: { 1.25 * $0 }) { Double($0.use.anonymousMemory[node]) / mebibyte }
        }
        figures =
            [
                figure("p99 ms", limit: { 1.5 * $0 + 5 }) { $0.tally.messages.summary.p99 },
                figure("RssAnon MiB", limit: { 1.1 * $0 }) { Double($0.use.anonymousMemory.reduce(0, +)) / mebibyte },
            ] + nodes.sorted { $0.excess < $1.excess }.suffix(1)
    }

    var missed: [String] {
        figures.filter(\.isMissed).map { "\($0.name) drifts from \(format($0.before)) to \(format($0.after))" }
    }

    var table: BenchmarkReport.Detail {
        let rows = figures.map { [$0.name, format($0.before), format($0.after), format($0.limit)] }
        return .init(title: "Drift", columns: ["median", "middle third", "last third", "limit"], rows: rows)
    }
}
