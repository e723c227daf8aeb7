/// An expression over the metrics of one node. It is the subset of PromQL that conditions need, so that Prometheus
/// (through `promQL`) and the node itself (through `MetricHistory`) evaluate the same definition.
///
/// As in PromQL, a comparison keeps the series for which it holds. Times are in seconds.
package indirect enum Signal: Sendable {
    package enum Operator: String, Sendable {
        case above = ">", below = "<", minus = "-", times = "*", over = "/", and, unless
    }

    case constant(Double)
    /// Seconds since 1970.
    case time
    /// The series that have one of the given values for each label.
    case metric(String, [String: [String]] = [:])
    /// The growth of a counter in the window that ended `offset` ago.
    case increase(String, [String: [String]] = [:], window: Int = 60, offset: Int = 0)
    /// The change of a gauge.
    case delta(String, [String: [String]] = [:], window: Int = 60)
    /// The 95th percentile of a histogram in the last minute.
    case p95(String)
    case sum(Signal, without: String)
    /// Pairs each series on the left with the one on the right that has the same value of the label `on`, if given.
    case binary(Signal, Operator, Signal, on: String? = nil)
    case either(Signal, Signal)
    /// The nodes that Prometheus cannot scrape, by the label `peer`. Always empty within a node.
    case failedScrapes
    /// PromQL over the series of all nodes. Always empty within a node.
    case acrossNodes(String)

    func above(_ limit: Double) -> Signal { above(.constant(limit)) }
    func above(_ limit: Signal, on label: String? = nil) -> Signal { .binary(self, .above, limit, on: label) }
    func below(_ limit: Double) -> Signal { below(.constant(limit)) }
    func below(_ limit: Signal) -> Signal { .binary(self, .below, limit) }
    func minus(_ other: Signal) -> Signal { .binary(self, .minus, other) }
    func times(_ factor: Double) -> Signal { times(.constant(factor)) }
    func times(_ factor: Signal) -> Signal { .binary(self, .times, factor) }
    func over(_ divisor: Signal) -> Signal { .binary(self, .over, divisor) }
    func and(_ other: Signal, on label: String? = nil) -> Signal { .binary(self, .and, other, on: label) }
    func unless(_ other: Signal, on label: String? = nil) -> Signal { .binary(self, .unless, other, on: label) }
    func or(_ other: Signal) -> Signal { .either(self, other) }
    func summed(over label: String) -> Signal { .sum(self, without: label) }

    /// The samples that it reads, and how far back.
    package var inputs: [(name: String, seconds: Int)] {
        switch self {
        case .constant, .time, .failedScrapes, .acrossNodes: []
        case .metric(let name, _): [(name, 0)]
        case .increase(let name, _, let window, let offset): [(name, window + offset)]
        case .delta(let name, _, let window): [(name, window)]
        case .p95(let name): [(name + "_bucket", 60)]
        case .sum(let signal, _): signal.inputs
        case .binary(let left, _, let right, _), .either(let left, let right): left.inputs + right.inputs
        }
    }

    // MARK: PromQL

    package var promQL: String {
        switch self {
        case .constant(let number): return number.metricText
        case .time: return "time()"
        case .metric(let name, let labels): return Signal.selector(name, labels)
        case .increase(let name, let labels, let window, let offset):
            let shift = offset > 0 ? " offset \(Signal.duration(offset))" : ""
            return "increase(\(Signal.selector(name, labels))[\(Signal.duration(window))]\(shift))"
        case .delta(let name, let labels, let window):
            return "delta(\(Signal.selector(name, labels))[\(Signal.duration(window))])"
        case .p95(let name): return "histogram_quantile(0.95, \(Signal.increase(name + "_bucket").promQL))"
        case .sum(let signal, let label): return "sum without (\(label)) (\(signal.promQL))"
        case .binary(let left, let operation, let right, let label):
            if left.isScalar || right.isScalar { return "\(left.operand) \(operation.rawValue) \(right.operand)" }
            let matching = "on (instance\(label.map { ", " + $0 } ?? ""))"
            let grouping = operation == .and || operation == .unless ? "" : " group_left ()"
            return "\(left.operand)\n\(operation.rawValue) \(matching)\(grouping) \(right.operand)"
        case .either(let left, let right): return "\(left.operand)\nor \(right.operand)"
        case .failedScrapes:
            return #"label_replace(\#(Signal.selector("up", [:])) == 0, "peer", "$1", "instance", "(.*)")"#
        case .acrossNodes(let expression): return expression
        }
    }

    package static func duration(_ seconds: Int) -> String { seconds % 60 == 0 ? "\(seconds / 60)m" : "\(seconds)s" }

    private var isScalar: Bool {
        switch self {
        case .constant, .time: true
        default: false
        }
    }

    private var operand: String {
        switch self {
        case .binary, .either: "(\(promQL.split(separator: "\n").joined(separator: "\n  ")))"
        default: promQL
        }
    }

    /// Metric names have no prefix, so the job tells them from those of other programs.
    private static func selector(_ name: String, _ labels: [String: [String]]) -> String {
        let matchers = labels.sorted { $0.key < $1.key }.map { label, values in
            ", \(label)\(values.count == 1 ? "=" : "=~")\"\(values.joined(separator: "|"))\""
        }
        return "\(name){job=\"vencejo\"\(matchers.joined())}"
    }
}
