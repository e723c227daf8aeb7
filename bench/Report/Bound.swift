/// The goal for one figure of a table.
enum Bound: Equatable {
    case atMost(Double)
    case atLeast(Double)

    func admits(_ value: Double) -> Bool {
        switch self {
        case .atMost(let limit): value <= limit
        case .atLeast(let limit): value >= limit
        }
    }

    var text: String {
        switch self {
        case .atMost(let limit): "<= \(format(limit))"
        case .atLeast(let limit): ">= \(format(limit))"
        }
    }
}

/// Judges the figures of a report whose tables have the goal beside each figure.
struct Verdicts {
    private var judged = 0
    private var missed = 0

    /// Returns the cells for the goal and the verdict. A goal for which nothing was measured is not missed.
    ///
    /// - Parameter inKernel: the kernel's part of a time. If that alone exceeds the goal, the verdict says so. The
    ///   goal is still missed, since needless system calls would have the same effect.
    mutating func cells(_ value: Double?, _ bound: Bound?, unit: String, inKernel: Double? = nil) -> [String] {
        guard let bound else { return ["", ""] }
        let goal = "\(bound.text) \(unit)"
        guard let value else { return [goal, "not measured"] }
        judged += 1
        if bound.admits(value) { return [goal, "met"] }
        missed += 1
        guard let inKernel, !bound.admits(inKernel) else { return [goal, "not met"] }
        return [goal, "not met, kernel-bound (\(format(inKernel)) \(unit))"]
    }

    var breaches: [String] { missed == 0 ? [] : ["target missed: \(missed) of \(judged) goals are not met"] }
}

/// Returns the ratio of each round's two values, which a drift of the machine's speed does not affect.
func ratios(_ values: [Double], _ others: [Double]) -> [Double] {
    zip(values, others).filter { $1 > 0 }.map { $0 / $1 }
}

func medianRatio(_ values: [Double], _ others: [Double]) -> Double? { median(ratios(values, others)) }

/// Names the lowest and the highest value. Empty if there is none.
func formatRange(_ values: [Double]) -> String {
    guard let lowest = values.min(), let highest = values.max() else { return "" }
    return "\(format(lowest)) to \(format(highest))"
}

/// Two cells, which are empty if there is no value.
func medianAndRange(_ values: [Double]) -> [String] { [median(values).map(format) ?? "", formatRange(values)] }
