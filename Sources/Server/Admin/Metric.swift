/// One metric: its description in `/metrics` and docs/reference/metrics.md, and the code that reads its value. Every
/// sample has the label `node` before the metric's own labels.
package struct Metric<Source> {
    package let description: MetricDescription
    fileprivate let write: (Source, inout PrometheusText, _ node: String) -> Void

    /// A metric with any number of samples, each with a value for every label.
    package init<Number: MetricNumber>(
        _ name: String,
        _ kind: PrometheusText.Kind,
        _ help: String,
        by labels: [String],
        samples: @escaping (Source) -> [([String], Number)]
    ) {
        let description = MetricDescription(name: name, kind: kind, labels: labels, help: help)
        self.description = description
        write = { source, text, node in
            text.family(description)
            for (values, number) in samples(source) { text.sample(number, [("node", node)] + zip(labels, values)) }
        }
    }

    /// A metric with one label, and a sample for each of its values.
    package init<Number: MetricNumber>(
        _ name: String,
        _ kind: PrometheusText.Kind,
        _ help: String,
        by label: String,
        samples: @escaping (Source) -> [(String, Number)]
    ) {
        self.init(name, kind, help, by: [label]) { source in samples(source).map { ([$0.0], $0.1) } }
    }

    /// A metric with a single value. If the value is nil, the metric is left out.
    package init<Number: MetricNumber>(
        _ name: String,
        _ kind: PrometheusText.Kind,
        _ help: String,
        value: @escaping (Source) -> Number?
    ) {
        let description = MetricDescription(name: name, kind: kind, labels: [], help: help)
        self.description = description
        write = { source, text, node in
            guard let number = value(source) else { return }
            text.family(description)
            text.sample(number, [("node", node)])
        }
    }

    /// See `PrometheusText.histogram`.
    package init(
        histogram name: String,
        _ help: String,
        bounds: [Double],
        value: @escaping (Source) -> (counts: [UInt64], sum: Double)
    ) {
        let description = MetricDescription(name: name, kind: .histogram, labels: [], help: help)
        self.description = description
        write = { source, text, node in
            let (counts, sum) = value(source)
            text.family(description)
            text.histogram(bounds: bounds, counts: counts, sum: sum, [("node", node)])
        }
    }
}

/// Every shard has its own counters, and the metric is their sum.
extension Metric where Source: Sequence {
    package static func counter(
        _ name: String,
        _ help: String,
        sum value: @escaping (Source.Element) -> UInt64
    ) -> Metric {
        Metric(name, .counter, help) { $0.sum(value) }
    }

    package static func gauge(_ name: String, _ help: String, sum value: @escaping (Source.Element) -> Int) -> Metric {
        Metric(name, .gauge, help) { $0.sum(value) }
    }
}

extension Sequence {
    package func sum<Number: FixedWidthInteger>(_ value: (Element) -> Number) -> Number {
        reduce(0) { $0 &+ value($1) }
    }
}

extension PrometheusText {
    package mutating func write<Source>(_ metrics: [Metric<Source>], of source: Source, node: String) {
        for metric in metrics { metric.write(source, &self, node) }
    }
}

package struct MetricDescription: Sendable {
    package let name: String
    package let kind: PrometheusText.Kind
    /// The labels in addition to `node`.
    package let labels: [String]
    package let help: String

    package init(name: String, kind: PrometheusText.Kind, labels: [String] = [], help: String) {
        self.name = name
        self.kind = kind
        self.labels = labels
        self.help = help
    }
}

package protocol MetricNumber {
    var metricText: String { get }
}

extension Int: MetricNumber {
    package var metricText: String { String(self) }
}

extension UInt64: MetricNumber {
    package var metricText: String { String(self) }
}

extension Double: MetricNumber {
    package var metricText: String {
        if isNaN { return "NaN" }
        if isInfinite { return self < 0 ? "-Inf" : "+Inf" }
        if let whole = Int64(exactly: self) { return String(whole) }
        return String(self)
    }
}
