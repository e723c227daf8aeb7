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

    /// The kernel reports its share of such a figure.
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

    private struct Row {
        let figure: PeerFigure
        var servers: [String: Rounds] = [:]
    }

    private var rows: [Row] = []

    /// Adds one round. `kernel` is the share of the server's CPU time that was spent in the kernel.
    mutating func add(_ figure: PeerFigure, _ value: Double, of server: String = own, kernel: Double? = nil) {
        let index = row(for: figure)
        rows[index].servers[server, default: Rounds()].values.append(value)
        if let kernel { rows[index].servers[server]?.kernelShares.append(kernel) }
    }

    private mutating func row(for figure: PeerFigure) -> Int {
        if let index = rows.firstIndex(where: { $0.figure == figure }) { return index }
        rows.append(Row(figure: figure))
        return rows.count - 1
    }

    func judge() -> (detail: BenchmarkReport.Detail, breaches: [String]) {
        func cell(_ value: Double?) -> String { value.map(format) ?? "" }
        var verdicts = Verdicts()
        let lines: [[String]] = rows.map { row in
            let (figure, servers) = (row.figure, row.servers)
            let own = servers[Self.own] ?? Rounds()
            let peers = servers.filter { $0.key != Self.own }.sorted { $0.value.middle ?? 0 < $1.value.middle ?? 0 }
            let best = figure.prefersMore ? peers.last : peers.first
            let theirs = best?.value.values ?? []
            let ratio = medianRatio(own.values, theirs)
            let kernelShare = figure.isProcessorTime ? median(own.kernelShares) : nil
            var line = [figure.name, figure.unit, cell(own.middle), best?.key ?? "", cell(best?.value.middle)]
            line.append(cell(ratio))
            func verdict(_ value: Double?, _ bound: Bound, unit: String) -> [String] {
                verdicts.cells(value, bound, unit: unit, inKernel: kernelShare.map { $0 * (value ?? 0) })
            }
            switch figure.goal {
            case .ratio(let bound): line += verdict(ratio, bound, unit: "x")
            case .absolute(let bound): line += verdict(own.middle, bound, unit: figure.unit)
            case nil: line += ["", ""]
            }
            line += [cell(own.kernelPercent), cell(best?.value.kernelPercent)]
            return line + [own.values, theirs, ratios(own.values, theirs)].map(formatRange)
        }
        let columns = [
            "work", "unit", Self.own, "peer", "its value", "ratio", "goal", "verdict", "kernel %", "its kernel %",
            "range", "its range", "ratio range",
        ]
        return (.init(title: "Peers", columns: columns, rows: lines), verdicts.breaches)
    }
}
