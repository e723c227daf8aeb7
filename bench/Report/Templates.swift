/// Tables with the columns of other load-test reports.
extension BenchmarkReport.Detail {
    /// The tables of the project's test plan: "Resultados de concurrencia" and "Plantilla de resultados de
    /// escalabilidad".
    static func templates(_ measurements: [Measurement]) -> [Self] {
        [concurrency(measurements), scalability(measurements)]
    }

    static func concurrency(_ measurements: [Measurement]) -> Self {
        Self(
            title: "Concurrency",
            columns: ["scenario", "success rate", "mean", "p95", "p99", "error rate", "remarks"],
            rows: measurements.map { line in
                [
                    name(line), line.successRate.map { format($0 * 100) + " %" } ?? absent(line),
                    milliseconds(line, \.mean), milliseconds(line, \.p95), milliseconds(line, \.p99),
                    line.successRate.map { format((1 - $0) * 100) + " %" } ?? absent(line), remarks(line),
                ]
            }
        )
    }

    static func scalability(_ measurements: [Measurement]) -> Self {
        Self(
            title: "Scalability",
            columns: ["case", "concurrent connections", "throughput (msgs/s)", "latency p95/p99", "remarks"],
            rows: measurements.map { line in
                [
                    name(line), line.connections.map(String.init) ?? absent(line),
                    line.rate.map(format) ?? absent(line),
                    line.latency == nil
                        ? absent(line) : "\(milliseconds(line, \.p95)) / \(milliseconds(line, \.p99))",
                    remarks(line),
                ]
            }
        )
    }

    private static func name(_ line: Measurement) -> String { "\(line.scenario): \(line.target)" }
    private static func absent(_ line: Measurement) -> String { line.notRun == nil ? "" : "not run" }
    private static func milliseconds(_ line: Measurement, _ path: KeyPath<LatencySummary, Double>) -> String {
        line.latency.map { format($0[keyPath: path]) + " ms" } ?? absent(line)
    }
    private static func remarks(_ line: Measurement) -> String {
        line.notRun.map { "not run: \($0)" } ?? line.remarks
    }

    static func goals(_ goals: [Goal]) -> Self {
        Self(
            title: "Targets",
            columns: ["target", "required", "measured", "verdict", "remarks"],
            rows: goals.map { [$0.name, $0.required, $0.measured.map(format) ?? "", $0.verdict, $0.remarks] }
        )
    }
}
