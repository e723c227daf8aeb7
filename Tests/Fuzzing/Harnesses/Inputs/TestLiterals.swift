import Primitives

/// Collects the string literals of Swift files. It knows just enough syntax for that: a literal that it misreads is
/// merely another input.
struct TestLiterals {
    private static let escapes = Dictionary(uniqueKeysWithValues: zip("nrt0".utf8, "\n\r\t\0".utf8))
    private var rest: ArraySlice<UInt8>

    /// Literals that are joined by `+` count as one. Hexadecimal ones are also returned decoded.
    static func all(in path: String) throws -> [[UInt8]] {
        var found: [[UInt8]] = []
        for file in try Fixtures.files(path) {
            var scanner = TestLiterals(rest: file[...])
            while let literal = scanner.next() { found += [literal, Hex.decode(literal) ?? []] }
        }
        return found.filter { !$0.isEmpty }
    }

    private mutating func next() -> [UInt8]? {
        while let byte = rest.first {
            if byte == UInt8(ascii: "\"") || byte == UInt8(ascii: "#"), var text = literal() {
                while skip(past: "+"), let more = literal() { text += more }
                return text
            }
            rest = rest.dropFirst()
            if byte == UInt8(ascii: "/"), rest.first == byte { rest = rest.drop { $0 != UInt8(ascii: "\n") } }
        }
        return nil
    }

    /// Reads the literal that starts here, if one does.
    private mutating func literal() -> [UInt8]? {
        let isRaw = rest.first == UInt8(ascii: "#")
        let hash = isRaw ? "#" : ""
        guard let quotes = ["\"\"\"", "\""].first(where: { take(hash + $0) }) else { return nil }
        let (end, escape) = (quotes + hash, "\\" + hash)
        var text: [UInt8] = []
        while let byte = rest.first, byte != UInt8(ascii: "\"") || !take(end) {
            let isEscaped = byte == UInt8(ascii: "\\") && take(escape)
            guard let next = rest.popFirst(), next != UInt8(ascii: "\n") || quotes != "\"" else { break }
            text.append(isEscaped ? TestLiterals.escapes[next] ?? next : next)
        }
        return text
    }

    private mutating func take(_ text: String) -> Bool {
        guard rest.starts(with: text.utf8) else { return false }
        rest = rest.dropFirst(text.utf8.count)
        return true
    }

    /// Like `take`, with any whitespace around the text.
    private mutating func skip(past text: String) -> Bool {
        rest = rest.drop { $0 <= UInt8(ascii: " ") }
        guard take(text) else { return false }
        rest = rest.drop { $0 <= UInt8(ascii: " ") }
        return true
    }
}
