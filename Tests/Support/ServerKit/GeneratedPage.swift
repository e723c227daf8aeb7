import Foundation
import TestKit
import Testing

/// A page in docs/reference that is generated from its first `##` heading on. The introduction is edited in place.
package struct GeneratedPage {
    private let file: URL

    package init(_ name: String) { self.init(path: "docs/reference/" + name) }

    /// Any other generated file, by its path from the root.
    package init(path: String) { file = URL(filePath: "\(Checkout.root)/\(path)") }

    /// Turns paths such as `docs/web/presence.md`, which suit a terminal, into links.
    package static func linkingPages(in text: String) -> String {
        text.replacing(#/docs/([a-z-]+/[a-z-]+\.md(?:#[a-z-]+)?)/#) { "[\($0.output.1)](../\($0.output.1))" }
    }

    /// Fails the test if the page is stale. With `VENCEJO_UPDATE_DOCS` set, rewrites the page instead.
    package func check(against sections: String) throws {
        let text = try String(contentsOf: file, encoding: .utf8)
        let start = text.range(of: "\n## ")?.lowerBound ?? text.endIndex
        try check(whole: String(text[..<start]) + sections)
    }

    package func check(whole wanted: String) throws {
        let text = try String(contentsOf: file, encoding: .utf8)
        if text != wanted, ProcessInfo.processInfo.environment["VENCEJO_UPDATE_DOCS"] != nil {
            return try wanted.write(to: file, atomically: true, encoding: .utf8)
        }
        guard text != wanted else { return }
        let changes = wanted.components(separatedBy: "\n").difference(from: text.components(separatedBy: "\n"))
        let lines = changes.prefix(20).map { change in
            switch change {
            case .insert(_, let line, _): "+ " + line
            case .remove(_, let line, _): "- " + line
            }
        }
        Issue.record("Run this test with VENCEJO_UPDATE_DOCS=1 to write the page:\n\(lines.joined(separator: "\n"))")
    }
}
