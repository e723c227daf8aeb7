import Foundation
import TestKit
import Testing

/// The source tree that these tests belong to.
enum Repository {
    static let root = URL(filePath: Checkout.root)

    static func exists(_ path: String) -> Bool {
        FileManager.default.fileExists(atPath: root.appending(path: path).path())
    }

    /// Swift files of the given folders, sorted; without an argument all of them and `Package.swift`.
    static func swiftFiles(_ folders: [String]? = nil) throws -> [SourceFile] {
        let files = try everything.get()
        guard let folders else { return files }
        return files.filter { file in folders.contains { file.path.hasPrefix($0 + "/") } }
    }

    /// Read once for all tests.
    private static let everything = Result {
        var paths = ["Package.swift"]
        for folder in ["Sources", "Tests", "bench"] {
            let walk = FileManager.default.enumerator(atPath: root.appending(path: folder).path())
            for case let path as String in try #require(walk) where path.hasSuffix(".swift") {
                paths.append("\(folder)/\(path)")
            }
        }
        return try paths.sorted().map { SourceFile(path: $0, text: try Checkout.text($0)) }
    }
}

/// One Swift file.
struct SourceFile: Sendable {
    /// Relative to the package's root.
    let path: String
    let lines: [String]
    /// The lines without comments or the contents of string literals.
    let code: [String]

    init(path: String, text: String) {
        self.path = path
        lines = text.components(separatedBy: "\n")
        code = SourceFile.code(of: text).components(separatedBy: "\n")
    }

    /// `Sources/Consensus/Raft/Ready.swift` -> `Raft`, `bench/Bench.swift` -> `bench`.
    var target: String {
        let parts = path.split(separator: "/")
        return parts[0] == "bench" || parts.count < 4 ? String(parts[0]) : String(parts[2])
    }

    /// Imported modules with their line numbers.
    var imports: [(module: String, line: Int)] {
        code.enumerated().compactMap { index, line in
            guard strstr(line, "import") != nil else { return nil }
            let words = line.split(separator: " ")
            guard let position = words.firstIndex(of: "import"), position + 1 < words.count,
                words[..<position].allSatisfy({ $0.hasPrefix("@") || ["public", "package", "internal"].contains($0) })
            else { return nil }
            let kinds: Set<Substring> = ["struct", "class", "enum", "protocol", "func", "var", "let", "typealias"]
            let name = kinds.contains(words[position + 1]) ? words[position + 2] : words[position + 1]
            return (String(name.prefix { $0 != "." }), index + 1)
        }
    }

    private typealias Bytes = ArraySlice<UInt8>
    private static let (newline, quote, hash) = (UInt8(ascii: "\n"), UInt8(ascii: "\""), UInt8(ascii: "#"))
    private static let (slash, star) = (UInt8(ascii: "/"), UInt8(ascii: "*"))

    /// Blanks comments and string contents, keeping the lines. Interpolations are blanked with their string.
    static func code(of text: String) -> String {
        var result: [UInt8] = []
        var rest = Array(text.utf8)[...]
        while !rest.isEmpty {
            // Without optimization, only this is quick enough for megabytes.
            let plain = rest.withUnsafeBufferPointer { count(of: $0, before: "/\"#") }
            result += rest.prefix(plain)
            rest = rest.dropFirst(plain)
            if rest.starts(with: [slash, slash]) {
                rest = rest.dropFirst(rest.withUnsafeBufferPointer { count(of: $0, before: "\n") })
            } else if rest.starts(with: [slash, star]) {
                rest = skipComment(rest, into: &result)
            } else if rest.first(where: { $0 != hash }) == quote {
                rest = skipString(rest, into: &result)
            } else if let byte = rest.popFirst() {
                result.append(byte)
            }
        }
        return String(decoding: result, as: UTF8.self)
    }

    private static func count(of bytes: UnsafeBufferPointer<UInt8>, before stops: String) -> Int {
        stops.utf8.reduce(bytes.count) { count, stop in
            guard let start = bytes.baseAddress, let found = memchr(start, Int32(stop), count) else { return count }
            return UnsafeRawPointer(found) - UnsafeRawPointer(start)
        }
    }

    private static func skipComment(_ text: Bytes, into result: inout [UInt8]) -> Bytes {
        var rest = text.dropFirst(2)
        while let byte = rest.first, !rest.starts(with: [star, slash]) {
            if byte == newline { result.append(byte) }
            rest = rest.starts(with: [slash, star]) ? skipComment(rest, into: &result) : rest.dropFirst()
        }
        return rest.dropFirst(2)
    }

    private static func skipString(_ text: Bytes, into result: inout [UInt8]) -> Bytes {
        let hashes = text.prefix { $0 == hash }
        var rest = text.dropFirst(hashes.count)
        let quotes = rest.starts(with: [quote, quote, quote]) ? [quote, quote, quote] : [quote]
        rest = rest.dropFirst(quotes.count)
        let end = quotes + hashes
        let escape = [UInt8(ascii: "\\")] + hashes
        result += [quote, quote]
        while let byte = rest.first {
            if byte == escape[0], rest.starts(with: escape) {
                rest = rest.dropFirst(escape.count)
                if rest.first == UInt8(ascii: "\n") { result.append(UInt8(ascii: "\n")) }
                // An interpolation may hold a string of its own.
                rest = rest.first == UInt8(ascii: "(") ? skipInterpolation(rest) : rest.dropFirst()
            } else if byte == quote, rest.starts(with: end) {
                return rest.dropFirst(end.count)
            } else {
                if byte == newline {
                    if quotes.count == 1 { return rest }
                    result.append(byte)
                }
                rest = rest.dropFirst()
            }
        }
        return rest
    }

    private static func skipInterpolation(_ text: Bytes) -> Bytes {
        var rest = text.dropFirst()
        var depth = 1
        var ignored: [UInt8] = []
        while depth > 0, let byte = rest.first {
            if byte == quote {
                rest = skipString(rest, into: &ignored)
            } else {
                depth += byte == UInt8(ascii: "(") ? 1 : byte == UInt8(ascii: ")") ? -1 : 0
                rest = rest.dropFirst()
            }
        }
        return rest
    }
}
