/// One row of the comparison with peers.
struct PeerFigure: Equatable {
    enum Goal: Equatable {
        /// For Vencejo's value divided by the best peer's.
        case ratio(Bound)
        case absolute(Bound)
    }

    let name: String
    let unit: String
    let goal: Goal?

    init(_ name: String, _ unit: String, _ goal: Goal?) { (self.name, self.unit, self.goal) = (name, unit, goal) }

    /// Only such a figure divides into the kernel's part and the server's own.
    var isProcessorTime: Bool { name.hasPrefix("CPU ") }

    var prefersMore: Bool {
        switch goal {
        case .ratio(.atLeast), .absolute(.atLeast): true
        default: false
        }
    }
}

/// Collects each server's rounds, and judges Vencejo against the best peer of each row.
struct PeerTable {
    static let own = "vencejo"

    private struct Rounds {
        var values: [Double] = []
        var kernelShares: [Double] = []

        var middle: Double? { median(values) }
        var kernelPercent: Double? { median(kernelShares).map { $0 * 100 } }
    }

    private var rows: [(figure: PeerFigure, servers: [String: Rounds])] = []

    /// Adds one round. `kernel` is the share of the server's CPU time that was spent in the kernel.
    mutating func add(_ figure: PeerFigure, _ value: Double, of server: String = own, kernel: Double? = nil) {
        let index = rows.firstIndex { $0.figure == figure } ?? rows.count
        if index == rows.count { rows.append((figure, [:])) }
        rows[index].servers[server, default: Rounds()].values.append(value)
        if let kernel { rows[index].servers[server]?.kernelShares.append(kernel) }
    }

    func judge() -> (detail: BenchmarkReport.Detail, breaches: [String]) {
        func cell(_ value: Double?) -> String { value.map(format) ?? "" }
        var verdicts = Verdicts()
        let lines: [[String]] = rows.map { figure, servers in
            let own = servers[Self.own] ?? Rounds()
            let peers = servers.filter { $0.key != Self.own }.sorted { $0.value.middle ?? 0 < $1.value.middle ?? 0 }
            let best = figure.prefersMore ? peers.last : peers.first
            let ratio = medianRatio(own.values, best?.value.values ?? [])
            var line = [figure.name, figure.unit, cell(own.middle), best?.key ?? "", cell(best?.value.middle)]
            line.append(cell(ratio))
            func verdict(_ value: Double?, _ bound: Bound, unit: String) -> [String] {
                let share = figure.isProcessorTime ? median(own.kernelShares) : nil
                return verdicts.cells(value, bound, unit: unit, inKernel: share.map { $0 * (value ?? 0) })
            }
            switch figure.goal {
            case .ratio(let bound): line += verdict(ratio, bound, unit: "x")
            case .absolute(let bound): line += verdict(own.middle, bound, unit: figure.unit)
            case nil: line += ["", ""]
            }
            return line + [cell(own.kernelPercent), cell(best?.value.kernelPercent)]
        }
        let columns = [
            "work", "unit", Self.own, "peer", "its value", "ratio", "goal", "verdict", "kernel %", "its kernel %",
        ]
        return (.init(title: "Peers", columns: columns, rows: lines), verdicts.breaches)
    }
}
