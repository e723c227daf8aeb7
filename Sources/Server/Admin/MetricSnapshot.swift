/// The metrics of one node at one time. `/metrics` serves its `text`, and code in the node reads its `samples`.
package struct MetricSnapshot: Sendable {
    /// One line of `/metrics`, without the label `node`.
    package struct Sample: Equatable, Sendable {
        package let name: String
        package let labels: [String: String]
        package let value: Double
    }

    package let node: String
    private var families: [(description: MetricDescription, series: [MetricSeries])] = []
    /// The positions in `families`, by name.
    private var positions: [String: [Int]] = [:]

    package init(node: String) { self.node = node }

    package mutating func add<Source>(_ metrics: [Metric<Source>], of source: Source) {
        for metric in metrics {
            guard let series = metric.read(source) else { continue }
            positions[metric.description.name, default: []].append(families.count)
            families.append((metric.description, series))
        }
    }

    /// As in Prometheus, a histogram has the samples `_bucket` (cumulative, with the label `le`), `_sum` and `_count`.
    package var samples: [Sample] { families.flatMap(MetricSnapshot.samples) }

    package func samples(named name: String) -> [Sample] {
        // The samples of a histogram have a suffix.
        let found = positions[name] ?? name.lastIndex(of: "_").flatMap { positions[String(name[..<$0])] } ?? []
        return found.map { families[$0] }.flatMap(MetricSnapshot.samples).filter { $0.name == name }
    }

    /// The sum of the samples that have this name and these labels. Nil if there are none.
    package func sum(_ name: String, where labels: [String: String] = [:]) -> Double? {
        let matches = samples(named: name).filter { sample in labels.allSatisfy { sample.labels[$0.key] == $0.value } }
        return matches.isEmpty ? nil : matches.reduce(0) { $0 + $1.value }
    }

    private static func samples(of metric: MetricDescription, _ series: [MetricSeries]) -> [Sample] {
        series.flatMap { series in
            series.value.lines.map { line in
                var labels = Dictionary(uniqueKeysWithValues: zip(metric.labels, series.labels))
                if let bound = line.bound { labels["le"] = bound }
                return Sample(name: metric.name + line.suffix, labels: labels, value: line.number)
            }
        }
    }

    /// In the Prometheus text format.
    package var text: String {
        var text = PrometheusText()
        for (metric, all) in families {
            text.family(metric)
            for series in all { text.write(series.value, [("node", node)] + zip(metric.labels, series.labels)) }
        }
        return text.text
    }
}

/// The value of a metric for one combination of labels.
struct MetricSeries: Sendable {
    /// In the order of `MetricDescription.labels`.
    var labels: [String] = []
    var value: MetricValue
}

package enum MetricValue: Sendable {
    case number(Double)
    /// `counts[i]` is the number of observations above `bounds[i - 1]` and up to `bounds[i]`. `counts` has one more
    /// element than `bounds`, for the observations above all bounds.
    case histogram(bounds: [Double], counts: [UInt64], sum: Double)

    /// The value's samples: what each appends to the metric's name, and its label `le`.
    var lines: [(suffix: String, bound: String?, number: Double)] {
        switch self {
        case .number(let number): return [("", nil, number)]
        case .histogram(let bounds, let counts, let sum):
            precondition(counts.count == bounds.count + 1, "a histogram has one count more than bounds")
            var lines: [(suffix: String, bound: String?, number: Double)] = []
            var total = 0.0
            for (bound, count) in zip(bounds + [.infinity], counts) {
                total += Double(count)
                lines.append(("_bucket", bound.metricText, total))
            }
            lines.append(("_sum", nil, sum))
            lines.append(("_count", nil, total))
            return lines
        }
    }
}
