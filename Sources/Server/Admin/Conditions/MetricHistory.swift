/// The recent values of the metrics that some signals read, from which it evaluates them. Unlike Prometheus, it does
/// not extrapolate to the edges of a window, and never sees a counter restart.
struct MetricHistory: Sendable {
    /// Values by their labels.
    typealias Vector = [[String: String]: Double]

    /// For how many seconds each metric is kept.
    private let retention: [String: Int]
    private var frames: [String: [(uptime: Int, values: Vector)]] = [:]
    private var uptime = 0
    private var time = 0.0

    init(for signals: [Signal]) {
        retention = Dictionary(signals.flatMap(\.inputs).map { ($0.name, $0.seconds) }, uniquingKeysWith: max)
    }

    /// Both times are in seconds. Windows follow `uptime`, which never jumps.
    mutating func record(_ snapshot: MetricSnapshot, uptime: Int, time: Double) {
        self.uptime = uptime
        self.time = time
        for (name, seconds) in retention {
            let values = Vector(snapshot.samples(named: name).map { ($0.labels, $0.value) }, uniquingKeysWith: max)
            frames[name]?.removeAll { $0.uptime < uptime - seconds }
            frames[name, default: []].append((uptime, values))
        }
    }

    mutating func removeAll() { frames = [:] }

    func evaluate(_ signal: Signal) -> Vector {
        switch signal {
        case .constant(let number): return [[:]: number]
        case .time: return [[:]: time]
        case .failedScrapes, .acrossNodes: return [:]
        case .metric(let name, let labels): return select(labels, from: frames[name]?.last?.values ?? [:])
        case .increase(let name, let labels, let window, let offset):
            return select(labels, from: change(of: name, in: window, until: uptime - offset))
        case .delta(let name, let labels, let window):
            return select(labels, from: change(of: name, in: window, until: uptime))
        case .p95(let name): return group(evaluate(.increase(name + "_bucket")), without: "le").compactMapValues(p95)
        case .sum(let signal, let label):
            return group(evaluate(signal), without: label).mapValues { $0.values.reduce(0, +) }
        case .either(let left, let right): return evaluate(left).merging(evaluate(right)) { first, _ in first }
        case .binary(let left, let operation, let right, let label):
            let others = evaluate(right)
            return evaluate(left).reduce(into: [:]) { result, series in
                let other = others.first { other in label.map { other.key[$0] == series.key[$0] } ?? true }
                result[series.key] = apply(operation, series.value, other?.value)
            }
        }
    }

    private func apply(_ operation: Signal.Operator, _ left: Double, _ right: Double?) -> Double? {
        guard let right else { return operation == .unless ? left : nil }
        switch operation {
        case .above: return left > right ? left : nil
        case .below: return left < right ? left : nil
        case .minus: return left - right
        case .times: return left * right
        case .over: return left / right
        case .and: return left
        case .unless: return nil
        }
    }

    private func select(_ labels: [String: [String]], from vector: Vector) -> Vector {
        vector.filter { series in labels.allSatisfy { $0.value.contains(series.key[$0.key] ?? "") } }
    }

    private func change(of name: String, in window: Int, until end: Int) -> Vector {
        let range = frames[name]?.filter { (end - window...end).contains($0.uptime) } ?? []
        var changes = Vector()
        for (labels, last) in range.last?.values ?? [:] {
            let first = range.dropLast().first { $0.values[labels] != nil }?.values[labels]
            changes[labels] = first.map { last - $0 }
        }
        return changes
    }

    /// The values by their other labels, and then by this one.
    private func group(_ vector: Vector, without label: String) -> [[String: String]: [String: Double]] {
        vector.reduce(into: [:]) { groups, series in
            groups[series.key.filter { $0.key != label }, default: [:]][series.key[label] ?? ""] = series.value
        }
    }

    /// Interpolates within a bucket, like `histogram_quantile`.
    private func p95(of buckets: [String: Double]) -> Double? {
        let sorted = buckets.map { (bound: Double($0.key) ?? .infinity, count: $0.value) }
            .sorted { $0.bound < $1.bound }
        guard let total = sorted.last?.count, total > 0 else { return nil }
        var lower = (bound: 0.0, count: 0.0)
        for upper in sorted where upper.bound.isFinite {
            let share: Double = (total * 0.95 - lower.count) / (upper.count - lower.count)
            if share <= 1 { return lower.bound + (upper.bound - lower.bound) * share }
            lower = upper
        }
        return lower.bound
    }
}
