import Foundation
import TestKit
import Testing

@Suite struct LinkTests {
    @Test("every relative link in a Markdown file leads to an existing file and heading")
    func links() throws {
        let pages = try Self.pages.get()
        for (path, page) in pages {
            let broken = page.links.filter { !$0.resolves(in: pages) }
            #expect(broken == [], "in \(path)")
        }
    }

    @Test("every page that a source file, script or configuration file mentions exists")
    func mentions() throws {
        let pages = try Self.pages.get()
        let suffixes = [".swift", ".md", ".py", ".js", ".mjs", ".toml", ".yaml", ".c", ".h"]
        for path in try Self.files.get() {
            let isScript = path.hasPrefix(".ci/") || path.hasPrefix("scripts/")
            guard isScript || suffixes.contains(where: path.hasSuffix) else { continue }
            let broken = Link.mentions(in: try Checkout.text(path)).filter { !$0.resolves(in: pages) }
            #expect(broken == [], "in \(path)")
        }
    }

    @Test("the index lists every page of the manual")
    func index() throws {
        let pages = try Self.pages.get()
        let index = try #require(pages["docs/README.md"])
        let listed = Set(index.links.map(\.path) + ["docs/README.md"])
        let missing = pages.keys.filter { $0.hasPrefix("docs/") && !listed.contains($0) }
        #expect(missing == [])
    }

    @Test("links and headings are parsed as GitHub renders them, and broken links are noticed")
    func parsing() {
        let text = """
            # Who's on `/ws`?
            ## Limits
            ## Limits
            ```sh
            # A comment, [not a link](nowhere.md)
            ```
            [a](#limits-1) [b](../LICENSE) [c](https://example.org) [d](#a-comment) [e](missing.md)
            """
        let page = Page(path: "guide/page.md", text: text)
        #expect(page.anchors == ["whos-on-ws", "limits", "limits-1"])
        let resolved = page.links.map { $0.resolves(in: ["guide/page.md": page]) }
        #expect(resolved == [true, true, false, false])
        let mentions = Link.mentions(in: "// See docs/README.md#reference.")
        #expect(mentions.map(\.anchor) == ["reference"])
    }

    private static let files = Result<[String], any Error> {
        var paths = ["README.md", "ARCHITECTURE.md", "CHANGELOG.md", "CONTRIBUTING.md", "SECURITY.md"]
        paths += ["Package.swift", "cluster.toml"]
        for folder in [".ci", "scripts", "Sources", "Tests", "bench", "docs", "examples"] {
            for name in try FileManager.default.subpathsOfDirectory(atPath: "\(Checkout.root)/\(folder)") {
                let path = "\(folder)/\(name)"
                // Only a directory contains ".".
                let isDirectory = access("\(Checkout.root)/\(path)/.", F_OK) == 0
                // Running an example leaves a hidden folder with other projects' files.
                let isLeftOver = path.hasSuffix(".pyc") || folder == "examples" && path.contains("/.")
                if !isDirectory, !isLeftOver { paths.append(path) }
            }
        }
        return paths
    }

    private static let pages = Result<[String: Page], any Error> {
        var pages: [String: Page] = [:]
        for path in try files.get() where path.hasSuffix(".md") {
            pages[path] = Page(path: path, text: try Checkout.text(path))
        }
        return pages
    }
}

/// The heading anchors and relative links of a Markdown file, outside its code blocks.
private struct Page {
    private(set) var anchors: Set<String> = []
    private(set) var links: [Link] = []

    init(path: String, text: String) {
        var isInCode = false
        for line in text.components(separatedBy: "\n") {
            if line.drop(while: { $0 == " " }).hasPrefix("```") { isInCode.toggle() }
            guard !isInCode else { continue }
            let title = line.drop { $0 == "#" }
            if line.hasPrefix("#"), title.hasPrefix(" ") { addAnchor(for: title.dropFirst()) }
            for rest in line.components(separatedBy: "](").dropFirst() {
                let target = rest.prefix { $0 != ")" }
                if !target.contains(":") { links.append(Link(target, from: path)) }
            }
        }
    }

    /// Follows GitHub: drops punctuation, turns spaces into hyphens, and numbers repeated headings.
    private mutating func addAnchor(for title: Substring) {
        let words = title.lowercased().filter { $0.isLetter || $0.isNumber || " -_".contains($0) }
        let slug = words.replacingOccurrences(of: " ", with: "-")
        var repeats = 0
        while !anchors.insert(repeats == 0 ? slug : "\(slug)-\(repeats)").inserted { repeats += 1 }
    }
}

private struct Link: Equatable {
    /// Relative to the package's root.
    let path: String
    /// Empty for a link to the whole file.
    let anchor: String

    init(_ target: Substring, from source: String) {
        let file = target.prefix { $0 != "#" }
        var parts = source.split(separator: "/").dropLast()
        for part in file.split(separator: "/") where part != "." {
            if part == "..", !parts.isEmpty { parts.removeLast() } else { parts.append(part) }
        }
        path = file.isEmpty ? source : parts.joined(separator: "/")
        anchor = String(target.dropFirst(file.count + 1))
    }

    /// Finds paths of manual pages in any text. Lines with a URL are skipped, as they cite other projects' manuals.
    static func mentions(in text: String) -> [Link] {
        // A regular expression alone is too slow for the whole source tree.
        guard strstr(text, "docs/") != nil else { return [] }
        let pattern = #/docs/[\w/\-]+\.md(?:#[\w\-]+)?/#
        return text.components(separatedBy: "\n")
            .filter { strstr($0, "docs/") != nil && strstr($0, "://") == nil }
            .flatMap { line in line.matches(of: pattern).map { Link($0.output, from: "") } }
    }

    func resolves(in pages: [String: Page]) -> Bool {
        guard let page = pages[path] else { return Repository.exists(path) }
        return anchor.isEmpty || page.anchors.contains(anchor)
    }
}
