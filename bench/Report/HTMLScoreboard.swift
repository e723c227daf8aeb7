extension HTMLReport {
    /// The warnings, the sides, the bars and the table.
    static func results(_ board: Scoreboard) -> String {
        var out = board.warnings.map { "<p class=\"warning\"><b>Warning:</b> \(escape($0))</p>" }.joined()
        out += "<section class=\"sides\">"
        for side in board.sides {
            out += "<article class=\"\(Plot.colour(side.name))\"><h3>\(escape(side.name))</h3>"
            out += "<p>\(escape(side.setup))</p></article>"
        }
        out += "</section>\n<section class=\"board\"><div class=\"charts\">"
        out += board.charts.map { figure($0.title, Plot.chart($0)) }.joined()
        out += "</div><div><div class=\"scroll\"><table><thead><tr><th></th>"
        out += board.sides.map { "<th class=\"n\">\(escape($0.name))</th>" }.joined() + "</tr></thead><tbody>"
        for section in board.sections {
            out += "<tr class=\"first\"><th colspan=\"\(1 + board.sides.count)\">\(escape(section.title))</th></tr>"
            for row in section.rows {
                let cells = row.cells.map { "<td class=\"n\">\(escape($0))</td>" }.joined()
                out += "<tr><td>\(escape(row.name))</td>\(cells)</tr>"
            }
        }
        let notes = board.notes.map { "<li>\(escape($0))</li>" }.joined()
        return out + "</tbody></table></div><ul>\(notes)</ul></div></section>\n"
    }
}
