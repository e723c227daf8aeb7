extension Scoreboard {
    /// Picks the figures of the two modes from the lines of a comparison.
    init(_ measurements: [Measurement], _ amount: CompareSize, _ conditions: CompareConditions) {
        self.init(title: "Cluster mode and Redis mode", warnings: conditions.warnings, sides: conditions.sides)
        let lines = measurements.filter { line in sides.contains { $0.name == line.target } }
        func scenario(_ name: String) -> [Measurement] { lines.filter { $0.scenario == name } }

        let stored = scenario(CompareScenario.guaranteed)
        let fanOut = scenario(CompareScenario.fanOut(amount.subscribers, amount.inFlight.last ?? 0))
        add(
            "Throughput, per second",
            row("stored messages, \(Self.count(stored.first?.inFlight ?? 0)) in flight", stored, .rate),
            row("best-effort deliveries to \(Self.count(amount.subscribers)) clients", fanOut, .rate)
        )
        chart("Stored messages per second (more is better)", Self.bars(stored, .rate))

        let latency = scenario(CompareScenario.latency)
        add(
            "Latency of one stored message at a time",
            row("publisher to subscriber, median", latency, .median),
            row("publisher to subscriber, 99th percentile", latency, .p99)
        )
        chart(
            "Latency from publisher to subscriber (less is better)",
            Self.bars(latency, .median, "median") + Self.bars(latency, .p99, "99th pct.")
        )

        let storm = scenario(CompareScenario.storm(amount.storm.clients))
        add("\(Self.count(amount.storm.clients)) clients reconnect", row("time to catch up, median", storm, .median))

        let (node, master) = (scenario(CompareScenario.failover), scenario(CompareScenario.redisFailover))
        for (victim, kills) in [("A Vencejo node", node), ("Redis's master", master)] {
            let times = kills.compactMap(\.rounds).max() ?? 0
            let isOrderly = kills.compactMap(\.delivery).allSatisfy { $0.duplicated + $0.reordered == 0 }
            add(
                "\(victim) is killed" + (times > 1 ? " (\(times) times)" : ""),
                row("pause", kills, .pause),
                row("acknowledged messages lost", kills, .lost),
                row("duplicated or reordered", isOrderly ? [] : kills, .disorder)
            )
        }
        chart(
            "Pause and loss after a kill (less is better)",
            Self.bars(node, .pauseAndLoss, "a node") + Self.bars(master, .pauseAndLoss, "the master")
        )

        notes = [conditions.loadNote]
        if !(node + master).isEmpty { notes.append(CompareConditions.killNote) }
        if !master.isEmpty { notes.append(CompareConditions.redisKillNote) }
    }

    private enum Figure {
        case rate, median, p99, pause, pauseAndLoss, lost, disorder

        func value(_ line: Measurement) -> Double? {
            switch self {
            case .rate: line.rate
            case .median: line.latency?.p50
            case .p99: line.latency?.p99
            case .pause, .pauseAndLoss: line.silenceMilliseconds
            case .lost: line.delivery.map { Double($0.lost) }
            case .disorder: line.delivery.map { Double($0.duplicated + $0.reordered) }
            }
        }

        func text(_ line: Measurement) -> String {
            guard let value = value(line) else { return "failed" }
            let whole = count(Int(value.rounded()))
            return switch self {
            case .rate, .disorder: whole
            case .median, .p99, .pause: (value < 1000 ? format(value) : whole) + " ms"
            case .pauseAndLoss: "\(Self.pause.text(line)), \(count(Int(line.delivery?.lost ?? 0))) lost"
            case .lost: "\(whole) of \(count(Int(line.delivery?.delivered ?? 0)))"
            }
        }
    }

    /// Returns nil if the workload has not run. Only the kill of Redis's master has no line for a side.
    private func row(_ name: String, _ lines: [Measurement], _ figure: Figure) -> Row? {
        guard !lines.isEmpty else { return nil }
        let cells = sides.map { side in lines.first { $0.target == side.name }.map(figure.text) ?? "has no Redis" }
        return Row(name: name, cells: cells)
    }

    private mutating func add(_ title: String, _ rows: Row?...) {
        let rows = rows.compactMap { $0 }
        if !rows.isEmpty { sections.append(Section(title: title, rows: rows)) }
    }

    private static func bars(_ lines: [Measurement], _ figure: Figure, _ kind: String? = nil) -> [Bar] {
        lines.compactMap { line in
            let label = line.target + (kind.map { ", " + $0 } ?? "")
            return figure.value(line).map { Bar(side: line.target, label: label, value: $0, text: figure.text(line)) }
        }
    }

    private mutating func chart(_ title: String, _ bars: [Bar]) {
        if !bars.isEmpty { charts.append(Chart(title: title, bars: bars)) }
    }

    /// Separates the thousands with commas.
    private static func count(_ number: Int) -> String {
        number < 1000 ? "\(number)" : count(number / 1000) + "," + "\(1000 + number % 1000)".dropFirst()
    }
}
