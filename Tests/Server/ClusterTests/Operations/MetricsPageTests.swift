import Admin
import Checkout
import Foundation
import Node
import Testing

/// docs/reference/metrics.md: an introduction, and tables that are written from the records of the metrics.
@Suite struct MetricsPageTests {
    private static let page = URL(filePath: Checkout.root + "/docs/reference/metrics.md")

    private static var tables: String {
        NodeMetrics.sections.map { title, metrics in
            let rows = metrics.map { metric in
                let labels = metric.labels.map { "`\($0)`" }.joined(separator: ", ")
                return "| `\(metric.name)` | \(metric.kind) | \(labels) | \(metric.help) |\n"
            }
            return "\n## \(title)\n\n| Metric | Kind | Labels | Meaning |\n|---|---|---|---|\n" + rows.joined()
        }.joined()
    }

    /// A build without the Redis adapter does not have all metrics.
    private static let isWhole = NodeMetrics.sections.allSatisfy { !$0.metrics.isEmpty }

    @Test("docs/reference/metrics.md lists every metric as its record has it", .enabled(if: isWhole))
    func page() throws {
        let text = try String(contentsOf: MetricsPageTests.page, encoding: .utf8)
        let start = text.range(of: "\n## ")?.lowerBound ?? text.endIndex
        let wanted = text[..<start] + MetricsPageTests.tables
        if text != wanted, ProcessInfo.processInfo.environment["VENCEJO_UPDATE_DOCS"] != nil {
            return try wanted.write(to: MetricsPageTests.page, atomically: true, encoding: .utf8)
        }
        guard text != wanted else { return }
        let changes = wanted.components(separatedBy: "\n").difference(from: text.components(separatedBy: "\n"))
        let lines = changes.prefix(20).map { change in
            switch change {
            case .insert(_, let line, _): "+ " + line
            case .remove(_, let line, _): "- " + line
            }
        }
        Issue.record("Run this test with VENCEJO_UPDATE_DOCS=1 to write the page:\n\(lines.joined(separator: "\n"))")
    }
}
