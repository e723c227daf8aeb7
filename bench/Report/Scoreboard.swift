/// The outcome of a comparison, for a reader who does not know the benchmark: what was compared, one table, and bars.
struct Scoreboard: Codable, Equatable, Sendable {
    struct Side: Codable, Equatable, Sendable {
        var name: String
        var setup: String
    }

    struct Row: Codable, Equatable, Sendable {
        var name: String
        /// One for each side.
        var cells: [String]
    }

    struct Section: Codable, Equatable, Sendable {
        var title: String
        var rows: [Row]
    }

    struct Bar: Codable, Equatable, Sendable {
        var side: String
        var label: String
        var value: Double
        var text: String
    }

    /// Bars on one linear scale that starts at 0.
    struct Chart: Codable, Equatable, Sendable {
        var title: String
        var bars: [Bar]
    }

    var title: String
    /// Reasons to distrust the figures.
    var warnings: [String]
    var sides: [Side]
    var sections: [Section] = []
    var charts: [Chart] = []
    var notes: [String] = []

    private static let width = 80
    private static let cellWidth = 16
    private static let labelWidth = 24
    private static let barWidth = 34

    /// For a terminal of 80 columns. The results come last, so that they are on the screen at the end.
    func text(machine: String) -> String {
        let setups = sides.flatMap { Self.wrap($0.setup, after: Self.pad($0.name + ":", to: 14)) }
        var blocks = [[title] + Self.wrap(machine), setups, notes.flatMap { Self.wrap($0, after: "- ") }, table]
        blocks += charts.map(Self.draw) + warnings.map { Self.wrap($0, after: "Warning: ") }
        return blocks.map { $0.joined(separator: "\n") + "\n" }.joined(separator: "\n")
    }

    private var table: [String] {
        func line(_ name: String, _ cells: [String]) -> String {
            let cells = cells.map { String(repeating: " ", count: max(1, Self.cellWidth - $0.count)) + $0 }.joined()
            return Self.pad(name, to: Self.width - cells.count) + cells
        }
        let rule = String(repeating: "─", count: Self.width)
        let body = sections.flatMap { [$0.title] + $0.rows.map { line("  " + $0.name, $0.cells) } }
        return [line("", sides.map(\.name)), rule] + body + [rule]
    }

    private static func draw(_ chart: Chart) -> [String] {
        let largest = chart.bars.map(\.value).max() ?? 0
        let lines = chart.bars.map { bar in
            let eighths = largest > 0 ? max(1, Int(bar.value / largest * Double(8 * barWidth))) : 1
            let blocks =
                String(repeating: "█", count: eighths / 8) + ["", "▏", "▎", "▍", "▌", "▋", "▊", "▉"][eighths % 8]
            return "  \(pad(bar.label, to: labelWidth))\(blocks) \(bar.text)"
        }
        return [chart.title] + lines
    }

    private static func pad(_ text: String, to width: Int) -> String {
        text + String(repeating: " ", count: max(0, width - text.count))
    }

    /// Breaks text into lines. The first starts with `lead`, and the others are indented as far.
    private static func wrap(_ text: String, after lead: String = "") -> [String] {
        var lines: [String] = []
        for word in text.split(separator: " ") {
            if let last = lines.last, last.count + 1 + word.count <= width {
                lines[lines.count - 1] += " " + word
            } else {
                lines.append(pad(lines.isEmpty ? lead : "", to: lead.count) + word)
            }
        }
        return lines
    }

    func markdown() -> String {
        let rows = sections.flatMap { section in section.rows.map { ["\(section.title): \($0.name)"] + $0.cells } }
        let table = BenchmarkReport.Detail(title: title, columns: [""] + sides.map(\.name), rows: rows)
        let remarks = warnings.map { "**Warning:** " + $0 } + sides.map { "**\($0.name):** \($0.setup)" } + notes
        return table.markdown() + "\n" + remarks.map { "- \($0)\n" }.joined()
    }
}
