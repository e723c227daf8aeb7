import FoundationEssentials

/// All results of a benchmark run.
struct BenchmarkReport: Codable, Equatable, Sendable {
    struct Parameter: Codable, Equatable, Sendable {
        var name: String
        var value: String
    }

    /// An additional table, such as one with a row for each kill.
    struct Detail: Codable, Equatable, Sendable {
        var title: String
        var columns: [String]
        var rows: [[String]]
    }

    var benchmark: String
    var machine: String
    var parameters: [Parameter]
    var measurements: [Measurement]
    /// If there is one, the terminal shows it instead of the tables.
    var scoreboard: Scoreboard?
    var goals: [Goal] = []
    var timelines: [Timeline] = []
    var details: [Detail] = []
    /// Violated thresholds and all other reasons for exit code 1.
    var breaches: [String] = []

    /// The report as JSON. Keys are sorted, so that two reports can be compared line by line.
    func json() throws -> String {
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.prettyPrinted, .sortedKeys, .withoutEscapingSlashes]
        return String(decoding: try encoder.encode(self), as: UTF8.self)
    }

    /// The report as plain text, for terminals.
    func text() -> String {
        let failure = breaches.isEmpty ? "" : "\nFAILED\n" + breaches.map { "  " + $0 + "\n" }.joined()
        if let scoreboard { return scoreboard.text(machine: machine) + failure }
        var out = "\(benchmark)  (\(machine))\n"
        if !parameters.isEmpty {
            out += parameters.map { "\($0.name)=\($0.value)" }.joined(separator: " ") + "\n"
        }
        for detail in tables() { out += "\n" + (detail.title.isEmpty ? "" : detail.title + "\n") + detail.aligned() }
        return out + failure
    }

    func markdown() -> String {
        var out = "# bench \(benchmark)\n\n\(machine)\n"
        if !parameters.isEmpty {
            out += "\n" + parameters.map { "`\($0.name)=\($0.value)`" }.joined(separator: " ") + "\n"
        }
        if let scoreboard { out += "\n" + scoreboard.markdown() }
        for detail in tables() {
            out += "\n" + (detail.title.isEmpty ? "" : "## \(detail.title)\n\n") + detail.markdown()
        }
        if !breaches.isEmpty { out += "\n## Failed\n\n" + breaches.map { "- \($0)\n" }.joined() }
        return out
    }

    func tables() -> [Detail] {
        let tables = [.goals(goals), Detail(title: "", measurements: measurements)] + details
        return tables.filter { !$0.rows.isEmpty }
    }
}

extension BenchmarkReport {
    /// A report of a run on this machine. `versions` are those of other servers, and precede the parameters.
    init(
        _ benchmark: String,
        versions: [Parameter] = [],
        _ parameters: KeyValuePairs<String, any CustomStringConvertible>,
        measurements: [Measurement] = [],
        goals: [Goal] = [],
        timelines: [Timeline] = [],
        details: [Detail] = [],
        breaches: [String] = []
    ) {
        (self.benchmark, machine, self.measurements) = (benchmark, describeMachine(), measurements)
        self.parameters = versions + parameters.map { Parameter(name: $0.key, value: $0.value.description) }
        self.goals = goals
        self.timelines = timelines
        self.details = details
        self.breaches = breaches
    }
}

extension BenchmarkReport.Detail {
    /// Creates a table with the usual columns of load-test reports (scenario, success and error rate, mean, p95, p99,
    /// remarks, connections, messages per second) and additional ones. Empty columns are left out.
    init(title: String, measurements: [Measurement]) {
        typealias Column = (name: String, value: (Measurement) -> String?)
        func milliseconds(_ path: KeyPath<LatencySummary, Double>) -> (Measurement) -> String? {
            { $0.latency.map { format($0[keyPath: path]) } }
        }
        let columns: [Column] = [
            ("scenario", { $0.scenario }),
            ("target", { $0.target }),
            ("connections", { $0.connections.map(String.init) }),
            ("in flight", { $0.inFlight.map(String.init) }),
            ("rounds", { $0.rounds.map(String.init) }),
            ("msgs/s", { $0.rate.map(format) }),
            ("success %", { $0.successRate.map { format($0 * 100) } }),
            ("error %", { $0.successRate.map { format((1 - $0) * 100) } }),
            ("mean ms", milliseconds(\.mean)),
            ("p50 ms", milliseconds(\.p50)),
            ("p95 ms", milliseconds(\.p95)),
            ("p99 ms", milliseconds(\.p99)),
            ("p99.9 ms", milliseconds(\.p999)),
            ("max ms", milliseconds(\.max)),
            ("CPU us/op", { $0.cpuMicroseconds.map(format) }),
            ("CPU us/op by node", { $0.cpuMicrosecondsPerNode.map { $0.map(format).joined(separator: " ") } }),
            ("CPU / redis", { $0.cpuRatioToRedis.map(format) }),
            ("rate / redis", { $0.rateRatioToRedis.map(format) }),
            ("RSS MiB", { $0.residentBytes.map { format(Double($0) / 1_048_576) } }),
            ("PSS MiB", { $0.proportionalBytes.map { format(Double($0) / 1_048_576) } }),
            ("bytes/connection", { $0.bytesPerConnection.map(format) }),
            ("bytes/delivery", { $0.bytesPerDelivery.map(format) }),
            ("fds", { $0.descriptors.map(String.init) }),
            ("silence ms", { $0.silenceMilliseconds.map(format) }),
            ("lost", { $0.delivery.map { String($0.lost) } }),
            ("duplicated", { $0.delivery.map { String($0.duplicated) } }),
            ("reordered", { $0.delivery.map { String($0.reordered) } }),
            (
                "remarks",
                { line in
                    if let reason = line.notRun { return "not run: \(reason)" }
                    return line.remarks.isEmpty ? nil : line.remarks
                }
            ),
        ]
        let used = columns.filter { column in measurements.contains { column.value($0) != nil } }
        self.title = title
        self.columns = used.map(\.name)
        rows = measurements.map { line in
            used.map { column in column.value(line) ?? (line.notRun != nil ? "not run" : "") }
        }
    }

    /// For each column, whether it has only numbers.
    var numericColumns: [Bool] {
        columns.indices.map { column in
            rows.allSatisfy { $0[column].isEmpty || $0[column] == "not run" || Double($0[column]) != nil }
        }
    }

    /// The table with columns padded with spaces. Numbers are aligned to the right.
    func aligned() -> String {
        let lines = [columns] + rows
        let widths = columns.indices.map { column in lines.map { $0[column].count }.max() ?? 0 }
        let numeric = numericColumns
        var out = ""
        for (index, line) in lines.enumerated() {
            let cells = line.enumerated().map { column, text in
                let padding = String(repeating: " ", count: widths[column] - text.count)
                return numeric[column] ? padding + text : text + padding
            }
            var text = cells.joined(separator: "  ")
            while text.last == " " { text.removeLast() }
            out += text + "\n"
            if index == 0 { out += widths.map { String(repeating: "-", count: $0) }.joined(separator: "  ") + "\n" }
        }
        return out
    }

    func markdown() -> String {
        func line(_ cells: [String]) -> String {
            "| " + cells.map { $0.replacing("|", with: "\\|") }.joined(separator: " | ") + " |\n"
        }
        return line(columns) + line(columns.map { _ in "---" }) + rows.map(line).joined()
    }
}

/// Formats a number with about three significant digits, and without decimals from 100 on.
func format(_ value: Double) -> String {
    let magnitude = abs(value)
    guard magnitude.isFinite else { return "-" }
    if magnitude == 0 { return "0" }
    if magnitude >= 100 { return format(value.rounded(), as: "%.0f") }
    if magnitude >= 10 { return format(value, as: "%.1f") }
    if magnitude >= 1 { return format(value, as: "%.2f") }
    return format(value, as: "%.3f")
}
