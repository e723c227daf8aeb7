/// Compares Vencejo with each peer in several figures. Unlike in `PeerTable`, a ratio above 1 always favours Vencejo,
/// so that the ratios have a mean.
struct RoomTable {
    private struct Row {
        let figure: String
        let prefersMore: Bool
        var rounds: [String: [Double]] = [:]

        func advantages(over peer: String) -> [Double] {
            let (own, theirs): ([Double], [Double]) = (rounds[PeerTable.own] ?? [], rounds[peer] ?? [])
            return prefersMore ? ratios(own, theirs) : ratios(theirs, own)
        }
    }

    /// Each with the goal for the geometric mean.
    let peers: KeyValuePairs<String, Bound>
    private var rows: [Row] = []

    init(peers: KeyValuePairs<String, Bound>) { self.peers = peers }

    /// Adds one round.
    mutating func add(_ figure: String, _ value: Double, of server: String, prefersMore: Bool) {
        let index: Int = rows.firstIndex { $0.figure == figure } ?? rows.count
        if index == rows.count { rows.append(Row(figure: figure, prefersMore: prefersMore)) }
        rows[index].rounds[server, default: []].append(value)
    }

    var figures: BenchmarkReport.Detail {
        let lines: [[String]] = rows.map { row in
            let others: [String] = peers.flatMap { peer, _ in
                medianAndRange(row.rounds[peer] ?? []).prefix(1) + medianAndRange(row.advantages(over: peer))
            }
            return [row.figure] + medianAndRange(row.rounds[PeerTable.own] ?? []) + others
        }
        let columns: [String] = peers.flatMap { peer, _ in [peer, "ratio to \(peer)", "range to \(peer)"] }
        return .init(title: "Stored rooms", columns: ["figure", PeerTable.own, "range"] + columns, rows: lines)
    }

    func judge() -> (detail: BenchmarkReport.Detail, breaches: [String]) {
        var verdicts: Verdicts = Verdicts()
        let lines: [[String]] = peers.map { peer, goal in
            let ranked: [(ratio: Double, figure: String)] =
                rows.compactMap { row in median(row.advantages(over: peer)).map { ($0, row.figure) } }.sorted(by: <)
            let mean: Double? = ranked.isEmpty ? nil : geometricMean(ranked.map(\.ratio))
            let ends: [String] = [ranked.first, ranked.last].flatMap { end in
                end.map { [format($0.ratio), $0.figure] } ?? ["", ""]
            }
            return [peer, mean.map(format) ?? ""] + ends + verdicts.cells(mean, goal, unit: "x")
        }
        let columns: [String] = ["peer", "geometric mean", "worst", "worst in", "best", "best in", "goal", "verdict"]
        return (.init(title: "Ratios of stored rooms", columns: columns, rows: lines), verdicts.breaches)
    }
}
