import Admin
import PostgresOutbox
import Primitives

/// The state of one PostgreSQL outbox on this node.
package struct OutboxSample: Sendable {
    let name: String
    let figures: OutboxReader.Figures
    /// Why rows have had to wait in the last seconds.
    var delay: String?

    package init(name: String, figures: OutboxReader.Figures, delay: String? = nil) {
        self.name = name
        self.figures = figures
        self.delay = delay
    }

    package static var metrics: [Metric<[OutboxSample]>] {
        func metric<Number: MetricNumber>(
            _ name: String,
            _ kind: PrometheusText.Kind,
            _ help: String,
            _ value: @escaping (OutboxReader.Figures) -> Number
        ) -> Metric<[OutboxSample]> {
            Metric("postgres_outbox_" + name, kind, help, by: "outbox") { (all: [OutboxSample]) -> [(String, Number)] in
                all.map { ($0.name, value($0.figures)) }
            }
        }
        return [
            metric("reading", .gauge, "1 on the node that reads the table.") { figures -> Int in
                figures.isReading ? 1 : 0
            },
            metric("rows_total", .counter, "Rows that this node has published.") { $0.rows },
            metric("failed_rows_total", .counter, "Rows that can never be published.") { $0.failedRows },
            metric("errors_total", .counter, "Attempts to read or publish that must be repeated.") { $0.errors },
            metric("lag_seconds", .gauge, "Age of the oldest unpublished row. Grows too if the table is not read.") {
                $0.lag.seconds
            },
            metric("shared", .gauge, "1 while something outside this cluster reads the table too.") { figures -> Int in
                figures.hasOtherReader ? 1 : 0
            },
        ]
    }
}
