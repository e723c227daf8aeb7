/// Parses a document in a single pass. It peeks at each byte (`next`) before consuming it, so it cannot read past the
/// end. `TOMLBounds.depth` bounds all recursion.
struct TOMLParser {
    private let bytes: [UInt8]
    private var position = 0
    private var tables = TOMLTables()
    private var values = 0
    /// The position of the last key, and its line.
    private var counted = (position: 0, line: 1)

    init(_ bytes: [UInt8]) { self.bytes = bytes }

    mutating func document() throws(TOMLSyntaxError) -> TOMLNode {
        guard bytes.count <= TOMLBounds.bytes else {
            throw refusal("larger than \(TOMLBounds.bytes) bytes", at: 0)
        }
        var (table, depth) = (TOMLTables.root, 0)
        while true {
            skipBlanks()
            if sees("[") {
                (table, depth) = try header()
            } else if next != nil, !sees("#"), !seesLineEnd {
                try setting(in: table, depth: depth)
            }
            try endLine()
            if next == nil { return tables.node(TOMLTables.root) }
        }
    }

    // MARK: Lines

    /// `[a.b]` or `[[a.b]]`. Returns the table and its depth.
    private mutating func header() throws(TOMLSyntaxError) -> (table: Int, depth: Int) {
        _ = take("[")
        let isElement = take("[")
        if sees("[") { throw refusal("too many brackets: tables are written [log] or [[node]]") }
        skipBlanks()
        let path = try path(depth: 0)
        if let next, next >= 0x80 { throw refusal(TOMLParser.nameRule) }
        guard take("]"), !isElement || take("]") else {
            throw refusal("this table's name must end with \(isElement ? "]]" : "]")")
        }
        do throws(TOMLConflict) {
            return (isElement ? try tables.openElement(path) : try tables.openTable(path), path.count)
        } catch {
            throw refusal(error)
        }
    }

    /// `a.b = value`, in a line or between braces.
    private mutating func setting(in table: Int, depth: Int) throws(TOMLSyntaxError) {
        let path = try path(depth: depth)
        guard take("=") else {
            if let next, next >= 0x80 { throw refusal(TOMLParser.nameRule) }
            throw refusal(sees(":") ? "write = instead of :" : "there must be a = and a value after the name")
        }
        skipBlanks()
        let value = try value(depth: depth + path.count)
        do throws(TOMLConflict) {
            try tables.set(path, to: value, in: table)
        } catch {
            throw refusal(error)
        }
    }

    /// Consumes the end of a line, with an optional comment.
    private mutating func endLine() throws(TOMLSyntaxError) {
        skipBlanks()
        try skipComment()
        guard let byte = next, !takeLineEnd() else { return }
        try checkVisible(byte)
        if sees(",") { throw refusal("lines end without a comma, and large numbers are written 10_000") }
        if sees("]") || sees("}") { throw refusal("this bracket closes nothing: remove it") }
        if sees("/") || sees(";") { throw refusal("comments begin with #") }
        throw refusal("the line must end here: put what follows on a line of its own, or after a # as a comment")
    }

    // MARK: Names

    private static let nameRule =
        "names consist of the letters A to Z, digits, _ and -; others need double quotes around them"

    /// A simple or dotted key, and the whitespace after it.
    private mutating func path(depth: Int) throws(TOMLSyntaxError) -> TOMLPath {
        var path = TOMLPath(last: try key())
        while true {
            try count(at: path.last.position)
            try check(depth: depth + path.count, at: path.last.position)
            skipBlanks()
            guard take(".") else { return path }
            skipBlanks()
            path.parents.append(path.last)
            path.last = try key()
        }
    }

    private mutating func key() throws(TOMLSyntaxError) -> TOMLKey {
        let start = position
        let line = counted.line + bytes[counted.position..<start].count { $0 == UInt8(ascii: "\n") }
        counted = (start, line)
        for quote: Unicode.Scalar in ["\"", "'"] where take(quote) {
            return TOMLKey(text: try text(quote, from: start, isMultiline: false), position: start, line: line)
        }
        while let next, TOMLParser.isNamePart(next) { position += 1 }
        if position == start {
            if let next, next >= 0x80 { throw refusal(TOMLParser.nameRule) }
            throw refusal("a name is missing here, or has a character that needs double quotes around the name")
        }
        return TOMLKey(text: String(decoding: bytes[start..<position], as: UTF8.self), position: start, line: line)
    }

    // MARK: Values

    private mutating func value(depth: Int) throws(TOMLSyntaxError) -> TOMLNode {
        let start = position
        for quote: Unicode.Scalar in ["\"", "'"] where take(quote) {
            let isMultiline = take(quote, times: 2)
            if isMultiline { _ = takeLineEnd() }
            return .string(try text(quote, from: start, isMultiline: isMultiline))
        }
        if take("[") { return try array(from: start, depth: depth + 1) }
        if take("{") { return try inlineTable(from: start, depth: depth + 1) }
        while let next, !TOMLParser.endsWord(next), blankLength == nil { position += 1 }
        // A date and a time may have a space between them.
        if position - start == 10, sees(" "), TOMLScalar.isDate(bytes[start..<position]),
            let digit = byte(1), TOMLScalar.isDigit(digit)
        {
            position += 1
            while let next, !TOMLParser.endsWord(next), blankLength == nil { position += 1 }
        }
        do throws(TOMLScalar.Refusal) {
            return try TOMLScalar.read(bytes[start..<position])
        } catch {
            throw refusal(error.reason, at: start)
        }
    }

    private mutating func array(from start: Int, depth: Int) throws(TOMLSyntaxError) -> TOMLNode {
        try check(depth: depth, at: start)
        var elements: [TOMLNode] = []
        while true {
            try skipLines()
            if take("]") { return .array(elements) }
            if next != nil {
                try count(at: position)
                elements.append(try value(depth: depth))
                try skipLines()
            }
            if sees("]") || take(",") { continue }
            if next == nil { throw refusal("this list has no closing ]", at: start) }
            let line = place(of: start).line
            throw refusal("there must be a comma or a ] here, because of the [ in line \(line)")
        }
    }

    private mutating func inlineTable(from start: Int, depth: Int) throws(TOMLSyntaxError) -> TOMLNode {
        try check(depth: depth, at: start)
        let table = tables.addInlineTable()
        skipBlanks()
        if take("}") { return .table([]) }
        while true {
            skipBlanks()
            if next == nil || seesLineEnd || sees("#") {
                throw refusal("everything from { to } must be on one line, because of the {", at: start)
            }
            if sees("}") { throw refusal("there must be no comma before a }") }
            try setting(in: table, depth: depth)
            skipBlanks()
            if take("}") { return tables.node(table) }
            if take(",") || next == nil || seesLineEnd { continue }
            throw refusal("there must be a comma or a } here")
        }
    }

    // MARK: Strings

    /// Parses the rest of a string whose opening quotes are at `start`.
    private mutating func text(
        _ quote: Unicode.Scalar,
        from start: Int,
        isMultiline: Bool
    ) throws(TOMLSyntaxError) -> String {
        var text: [UInt8] = []
        while let byte = next {
            if take(quote) {
                guard isMultiline else { return String(decoding: text, as: UTF8.self) }
                // One or two quotes are part of the string, even directly before the closing three.
                var quotes = 1
                while quotes < 5, take(quote) { quotes += 1 }
                for _ in 0..<(quotes < 3 ? quotes : quotes - 3) { text.append(byte) }
                if quotes >= 3 { return String(decoding: text, as: UTF8.self) }
            } else if quote == "\"", sees("\\") {
                try escape(into: &text, isMultiline: isMultiline)
            } else if isMultiline, takeLineEnd() {
                text.append(UInt8(ascii: "\n"))
            } else if seesLineEnd {
                break
            } else {
                try checkVisible(byte)
                text.append(byte)
                position += 1
            }
        }
        let end = isMultiline ? "\(quote)\(quote)\(quote)" : "\(quote)"
        throw refusal("this string has no closing \(end)", at: start)
    }

    private mutating func escape(into text: inout [UInt8], isMultiline: Bool) throws(TOMLSyntaxError) {
        let start = position
        position += 1
        if isMultiline {
            // A backslash at the end of a line skips all whitespace that follows.
            skipBlanks()
            if takeLineEnd() {
                repeat { skipBlanks() } while takeLineEnd()
                return
            }
            position = start + 1
        }
        for (letter, byte) in TOMLParser.escapes where take(letter) { return text.append(byte) }
        for (letter, digits) in TOMLParser.unicodeEscapes where take(letter) {
            var number: UInt32 = 0
            for _ in 0..<digits {
                guard let next, let digit = TOMLScalar.digit(next, radix: 16) else {
                    throw refusal("\\\(letter) needs \(digits) hexadecimal digits", at: start)
                }
                number = number << 4 | UInt32(digit)
                position += 1
            }
            guard let scalar = Unicode.Scalar(number) else { throw refusal("Unicode has no such character", at: start) }
            return text.append(contentsOf: UTF8.encode(scalar) ?? UTF8.encodedReplacementCharacter)
        }
        throw refusal("write a backslash as \\\\, or put the string in single quotes", at: start)
    }

    private static let escapes: [(Unicode.Scalar, UInt8)] = [
        ("\"", 0x22), ("\\", 0x5c), ("n", 0x0a), ("t", 0x09), ("r", 0x0d), ("b", 0x08), ("f", 0x0c),
    ]
    private static let unicodeEscapes: [(Unicode.Scalar, Int)] = [("u", 4), ("U", 8)]

    // MARK: Whitespace

    /// Text that was copied from a web page, or joined from several files, has these where TOML wants a space:
    /// no-break,
    /// typographic and zero-width spaces, and byte order marks.
    private static let unicodeBlanks = "\u{A0}\u{2002}\u{2003}\u{2007}\u{2009}\u{200B}\u{202F}\u{3000}\u{FEFF}"
        .unicodeScalars.map { Array($0.utf8) }

    /// The length of the blank at the current position, if there is one.
    private var blankLength: Int? {
        guard let next, next >= 0x80 else { return sees(" ") || sees("\t") ? 1 : nil }
        return TOMLParser.unicodeBlanks.first { bytes[position...].starts(with: $0) }?.count
    }

    private mutating func skipBlanks() { while let blankLength { position += blankLength } }

    /// Skips whitespace, newlines and comments in an array.
    private mutating func skipLines() throws(TOMLSyntaxError) {
        repeat {
            skipBlanks()
            try skipComment()
        } while takeLineEnd()
    }

    private mutating func skipComment() throws(TOMLSyntaxError) {
        guard sees("#") else { return }
        while let next, !seesLineEnd {
            try checkVisible(next)
            position += 1
        }
    }

    private func checkVisible(_ byte: UInt8) throws(TOMLSyntaxError) {
        guard byte < 0x20 && byte != 0x09 || byte == 0x7f else { return }
        throw refusal("there is an invisible character here, number \(byte): remove it")
    }

    // MARK: Bytes

    private func byte(_ distance: Int) -> UInt8? {
        position + distance < bytes.count ? bytes[position + distance] : nil
    }

    private var next: UInt8? { byte(0) }

    private func sees(_ character: Unicode.Scalar) -> Bool { next == UInt8(ascii: character) }

    private mutating func take(_ character: Unicode.Scalar) -> Bool {
        guard sees(character) else { return false }
        position += 1
        return true
    }

    private mutating func take(_ character: Unicode.Scalar, times: Int) -> Bool {
        guard (0..<times).allSatisfy({ byte($0) == UInt8(ascii: character) }) else { return false }
        position += times
        return true
    }

    private var seesLineEnd: Bool { sees("\n") || sees("\r") && byte(1) == UInt8(ascii: "\n") }

    private mutating func takeLineEnd() -> Bool {
        guard seesLineEnd else { return false }
        position += sees("\r") ? 2 : 1
        return true
    }

    private static func isNamePart(_ byte: UInt8) -> Bool {
        TOMLScalar.isDigit(byte) || (byte | 0x20 >= UInt8(ascii: "a") && byte | 0x20 <= UInt8(ascii: "z"))
            || byte == UInt8(ascii: "_") || byte == UInt8(ascii: "-")
    }

    /// Whether the byte terminates an unquoted value.
    private static func endsWord(_ byte: UInt8) -> Bool {
        byte <= 0x20 || ",]}#=".utf8.contains(byte)
    }

    // MARK: Errors

    private mutating func count(at position: Int) throws(TOMLSyntaxError) {
        values += 1
        if values > TOMLBounds.values { throw refusal("more than \(TOMLBounds.values) names and values", at: position) }
    }

    private func check(depth: Int, at position: Int) throws(TOMLSyntaxError) {
        if depth > TOMLBounds.depth {
            throw refusal("more than \(TOMLBounds.depth) levels of nested tables and lists", at: position)
        }
    }

    private func refusal(_ conflict: TOMLConflict) -> TOMLSyntaxError {
        let line = place(of: conflict.earlier).line
        return refusal("\(conflict.reason) (see line \(line))", at: conflict.key.position)
    }

    private func refusal(_ reason: String, at position: Int? = nil) -> TOMLSyntaxError {
        let (line, column) = place(of: position ?? self.position)
        return TOMLSyntaxError(line: line, column: column, reason: reason)
    }

    private func place(of position: Int) -> (line: Int, column: Int) {
        var (line, column) = (1, 1)
        for byte in bytes[..<position] {
            if byte == UInt8(ascii: "\n") {
                line = line + 1
                column = 1
            } else if byte & 0xc0 != 0x80 {
                column += 1
            }
        }
        return (line, column)
    }
}
