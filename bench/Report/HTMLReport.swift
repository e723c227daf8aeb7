/// A report as a single HTML page without external resources. It supports light and dark mode and printing.
enum HTMLReport {
    static func page(_ report: BenchmarkReport) -> String {
        let title = escape(report.scoreboard?.title ?? "bench \(report.benchmark)")
        var body = "<header><h1>\(title)</h1><p>\(escape(report.machine))</p></header>\n"
        if !report.breaches.isEmpty {
            body += "<section class=\"failed\"><h2>Failed</h2><ul>"
            body += report.breaches.map { "<li>\(escape($0))</li>" }.joined() + "</ul></section>\n"
        }
        let parameters = report.parameters.map { "<div><dt>\(escape($0.name))</dt><dd>\(escape($0.value))</dd></div>" }
        var figures = "<dl>\(parameters.joined())</dl>" + goals(report.goals) + plots(report)
        let tables = report.tables().filter { $0.title != BenchmarkReport.Detail.goals([]).title }
        // The table of all measurements, which has no title, comes last.
        figures += (tables.filter { !$0.title.isEmpty } + tables.filter(\.title.isEmpty)).map(table).joined()
        if let board = report.scoreboard {
            body += results(board) + timelines(report.timelines)
            body += "<details><summary>All measurements</summary>\(figures)</details>\n"
        } else {
            body += figures
        }
        return """
            <!DOCTYPE html>
            <html lang="en">
            <head>
            <meta charset="utf-8"/>
            <meta name="viewport" content="width=device-width, initial-scale=1"/>
            <title>\(title)</title>
            <style>\(style)</style>
            </head>
            <body>
            \(body)</body>
            </html>

            """
    }

    static func escape(_ text: String) -> String {
        var out = ""
        for character in text.unicodeScalars {
            switch character {
            case "&": out += "&amp;"
            case "<": out += "&lt;"
            case ">": out += "&gt;"
            case "\"": out += "&quot;"
            default: out.unicodeScalars.append(character)
            }
        }
        return out
    }

    private static func goals(_ goals: [Goal]) -> String {
        guard !goals.isEmpty else { return "" }
        var out = "<section class=\"goals\">"
        for goal in goals {
            let kind = goal.isMet.map { $0 ? "met" : "unmet" } ?? "unknown"
            out += "<article class=\"\(kind)\"><h3>\(escape(goal.name))</h3>"
            out += "<p class=\"value\">\(goal.measured.map(format) ?? "–")<small> ×</small></p>"
            out += "<p><b>\(goal.verdict)</b> · \(goal.isMinimum ? "at least" : "at most") \(format(goal.limit)) ×</p>"
            out += "<p>\(escape(goal.required))</p><p>\(escape(goal.remarks))</p></article>"
        }
        return out + "</section>\n"
    }

    private static func plots(_ report: BenchmarkReport) -> String {
        var scenarios: [String] = []
        for line in report.measurements where !scenarios.contains(line.scenario) { scenarios.append(line.scenario) }
        func lines(_ scenario: String) -> [Measurement] { report.measurements.filter { $0.scenario == scenario } }
        var out = ""
        for scenario in scenarios {
            let lines = lines(scenario)
            var figures: [String] = []
            func bars(_ title: String, _ value: (Measurement) -> Double?) {
                guard lines.contains(where: { value($0) != nil }) else { return }
                let rows = lines.map { Plot.Bar(label: $0.target, value: value($0), absence: $0.notRun) }
                figures.append(figure(title, Plot.bars(rows, title: "\(scenario): \(title)")))
            }
            bars("Operations per second, more is better") { $0.rate }
            bars("Server CPU per operation in µs, all processes, less is better") { $0.cpuMicroseconds }
            bars("Longest silence in ms, median of kills, less is better") { $0.silenceMilliseconds }
            bars("Server memory in MiB, all processes") { $0.residentBytes.map { Double($0) / 1_048_576 } }
            if lines.contains(where: { $0.failed ?? 0 > 0 }) {
                bars("Failures in %") { $0.successRate.map { (1 - $0) * 100 } }
            }
            if lines.contains(where: { ($0.latency?.count ?? 0) > 0 }) {
                let rows = lines.compactMap { line in
                    line.latency.map {
                        Plot.Range(label: line.target, low: $0.p50, middle: $0.p95, high: $0.p99)
                    }
                }
                figures.append(
                    figure(
                        "Latency in ms: p50, p95 and p99, logarithmic",
                        Plot.ranges(rows, title: "\(scenario): latency")
                    )
                )
            }
            guard !figures.isEmpty else { continue }
            out += "<section><h2>\(escape(scenario))</h2><div class=\"plots\">\(figures.joined())</div></section>\n"
        }
        return out
    }

    private static func timelines(_ timelines: [Timeline]) -> String {
        guard let end = timelines.map(\.end).max() else { return "" }
        var out = "<section><h2>Messages acknowledged per second, around a kill</h2>"
        out += "<p class=\"hint\">A gap is a pause. In the peak after it, publishers catch up.</p>"
        out += "<div class=\"plots wide\">"
        for timeline in timelines {
            out += figure("\(timeline.target): \(timeline.title)", Plot.timeline(timeline, to: end))
        }
        return out + "</div></section>\n"
    }

    static func figure(_ caption: String, _ svg: String) -> String {
        "<figure><figcaption>\(escape(caption))</figcaption>\(svg)</figure>"
    }

    private static func table(_ detail: BenchmarkReport.Detail) -> String {
        let title = detail.title.isEmpty ? "All figures" : detail.title
        let numeric = detail.numericColumns
        var out = "<section><h2>\(escape(title))</h2><div class=\"scroll\"><table><thead><tr>"
        for (column, name) in detail.columns.enumerated() {
            out += "<th\(numeric[column] ? " class=\"n\"" : "")>\(escape(name))</th>"
        }
        out += "</tr></thead><tbody>"
        var group = ""
        for row in detail.rows {
            // A new scenario begins with a line above it.
            out += row[0] == group ? "<tr>" : "<tr class=\"first\">"
            group = row[0]
            for (column, text) in row.enumerated() {
                let isAbsent = text.hasPrefix("not run")
                let isRemark = detail.columns[column] == "remarks"
                let kinds = [numeric[column] ? "n" : nil, isRemark ? "r" : nil, isAbsent ? "absent" : nil]
                    .compactMap { $0 }
                let kind = kinds.isEmpty ? "" : " class=\"\(kinds.joined(separator: " "))\""
                out += "<td\(kind)>\(escape(text))</td>"
            }
            out += "</tr>"
        }
        return out + "</tbody></table></div></section>\n"
    }
}
