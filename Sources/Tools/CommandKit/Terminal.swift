import Glibc
import Locks

/// Standard output with scrolling lines and, on a terminal, a footer that stays below them.
package final class Terminal: Sendable {
    /// True if the output is a terminal and has a footer.
    package let isInteractive: Bool
    package let style: Style
    private let footer = Lock<[String]>([])

    package init(interactive: Bool = true) {
        isInteractive = interactive && isatty(STDOUT_FILENO) == 1
        style = Style(for: STDOUT_FILENO)
    }

    /// Prints a line above the footer.
    package func line(_ text: String = "") {
        footer.withLock { lines in
            Output.write(Terminal.erase(lines.count) + text + "\n" + Terminal.draw(lines), to: STDOUT_FILENO)
        }
    }

    /// Replaces the footer. Does nothing if the output is not a terminal. Lines must fit the width of the terminal,
    /// because a wrapped line could not be erased.
    package func setFooter(_ lines: [String]) {
        guard isInteractive else { return }
        footer.withLock { current in
            Output.write(Terminal.erase(current.count) + Terminal.draw(lines), to: STDOUT_FILENO)
            current = lines
        }
    }

    private static func erase(_ count: Int) -> String { count == 0 ? "" : "\u{1b}[\(count)A\u{1b}[J" }

    private static func draw(_ lines: [String]) -> String { lines.map { $0 + "\n" }.joined() }

    /// The width of the terminal, or 100 if it is unknown.
    package static var columns: Int {
        var size = winsize()
        guard ioctl(STDOUT_FILENO, UInt(TIOCGWINSZ), &size) == 0, size.ws_col > 0 else { return 100 }
        return Int(size.ws_col)
    }
}

/// Formats text in columns.
package enum TextTable {
    /// Pads all cells to the width of their column. The columns in `right` are aligned to the right.
    package static func format(_ rows: [[String]], right: Set<Int> = []) -> [String] {
        var widths: [Int] = []
        for row in rows {
            for (column, cell) in row.enumerated() {
                if column == widths.count { widths.append(0) }
                widths[column] = max(widths[column], cell.count)
            }
        }
        return rows.map { row in
            let cells = row.enumerated().map { column, cell in
                let padding = String(repeating: " ", count: widths[column] - cell.count)
                return right.contains(column) ? padding + cell : cell + padding
            }
            let text = cells.joined(separator: "  ")
            let end = text.lastIndex { $0 != " " }.map { text.index(after: $0) } ?? text.startIndex
            return String(text[..<end])
        }
    }
}
