import Glibc

/// Ratios on a logarithmic scale, as an SVG file that stands alone: one row for each work, one mark for each series.
struct RatioPlot {
    let title: String
    /// Like the names of the series, they must have no characters that XML reserves.
    let rows: [String]
    let series: [(name: String, ratios: [Double])]

    private static let colours: [String] = ["#1f6feb", "#d9730d", "#57606a"]
    private static let (width, left, top, rowHeight): (Int, Int, Int, Int) = (720, 260, 70, 22)
    /// The scale reaches this many doublings to each side of 1, and clips what lies beyond.
    private static let doublings: Double = 2

    var svg: String {
        let bottom: Int = Self.top + rows.count * Self.rowHeight
        var parts: [String] = [
            #"<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 \#(Self.width) \#(bottom + 30)" role="img" "#
                + #"font-family="sans-serif" font-size="13">"#,
            "<title>\(title)</title>", ##"<rect width="100%" height="100%" rx="8" fill="#fff"/>"##,
            #"<text x="16" y="24" font-weight="bold">\#(title)</text>"#,
        ]
        for ratio in [0.25, 0.5, 1, 2, 4] {
            let colour: String = ratio == 1 ? "#24292f" : "#d0d7de"
            parts.append(#"<path d="M\#(x(ratio)) \#(Self.top - 8)V\#(bottom)" stroke="\#(colour)"/>"#)
            parts.append(#"<text x="\#(x(ratio))" y="\#(bottom + 18)" text-anchor="middle">\#(format(ratio))</text>"#)
        }
        for (row, label) in rows.enumerated() {
            parts.append(#"<text x="\#(Self.left - 16)" y="\#(y(row) + 4)" text-anchor="end">\#(label)</text>"#)
        }
        for (index, (line, colour)) in zip(series, Self.colours).enumerated() {
            let mark = { (x: Int, y: Int) in #"<circle cx="\#(x)" cy="\#(y)" r="4.5" fill="\#(colour)"/>"# }
            let legend: Int = 22 + index * 170
            parts += [mark(legend, 43), #"<text x="\#(legend + 10)" y="47">\#(line.name)</text>"#]
            parts += line.ratios.enumerated().map { mark(x($1), y($0) + 3 * (index - 1)) }
        }
        return (parts + ["</svg>\n"]).joined(separator: "\n")
    }

    private func y(_ row: Int) -> Int { Self.top + row * Self.rowHeight + Self.rowHeight / 2 }

    private func x(_ ratio: Double) -> Int {
        let place: Double = min(max(log2(ratio) / Self.doublings, -1), 1)
        return Self.left + Int((place + 1) / 2 * Double(Self.width - Self.left - 24))
    }
}
