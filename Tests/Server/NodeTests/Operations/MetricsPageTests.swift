import Admin
import Node
import ServerKit
import Testing

/// docs/reference/metrics.md: an introduction, and tables generated from the metric definitions.
@Suite struct MetricsPageTests {
    private static var tables: String {
        MetricsCatalogue.sections.map { title, metrics in
            let rows = metrics.map { metric in
                let labels = metric.labels.map { "`\($0)`" }.joined(separator: ", ")
                return "| `\(metric.name)` | \(metric.kind) | \(labels) | \(metric.help) |\n"
            }
            return "\n## \(title)\n\n| Metric | Kind | Labels | Meaning |\n|---|---|---|---|\n" + rows.joined()
        }.joined()
    }

    /// A build without the Redis adapter does not have all metrics.
    static let isWhole = MetricsCatalogue.sections.allSatisfy { !$0.metrics.isEmpty }

    @Test("docs/reference/metrics.md lists every metric with its current description", .enabled(if: isWhole))
    func page() throws {
        try GeneratedPage("metrics.md").check(against: MetricsPageTests.tables)
    }
}
