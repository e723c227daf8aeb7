/// Splits a script into tokens by the rules of Lua 5.1.
struct Lexer {
    /// The chunk name for error messages.
    let chunk: String
    private let source: [UInt8]
    private var position = 0
    private(set) var line = 1

    private static let reserved: [[UInt8]: Token.Kind] = {
        let words: [Token.Kind] = [
            .and, .break, .do, .else, .elseif, .end, .false, .for, .function, .if, .in, .local, .nil, .not, .or,
            .repeat, .return, .then, .true, .until, .while,
        ]
        return Dictionary(uniqueKeysWithValues: words.map { (Array($0.rawValue.utf8), $0) })
    }()

    init(_ source: [UInt8], chunk: String) {
        self.source = source
        self.chunk = chunk
        // Skips a shebang line.
        if peek() == UInt8(ascii: "#") { skipLine() }
    }

    // MARK: Errors

    func error(_ text: String, near range: Range<Int>?) -> LuaSyntaxError {
        let place = range.map { " near '\(describe($0))'" } ?? ""
        return LuaSyntaxError(message: "\(chunk):\(line): \(text)\(place)")
    }

    private func describe(_ range: Range<Int>) -> String {
        if range.isEmpty { return Token.Kind.endOfInput.rawValue }
        if range.count == 1, source[range.lowerBound] < 32 { return "char(\(source[range.lowerBound]))" }
        // C strings end at a NUL byte.
        return String(decoding: source[range].prefix { $0 != 0 }, as: UTF8.self)
    }

    // MARK: Bytes

    private func peek(_ distance: Int = 0) -> UInt8? {
        position + distance < source.count ? source[position + distance] : nil
    }

    private mutating func take(_ byte: Character) -> Bool {
        guard peek() == byte.asciiValue else { return false }
        position += 1
        return true
    }

    private static func isLineEnd(_ byte: UInt8) -> Bool { byte == 10 || byte == 13 }

    /// Skips one newline: \n, \r, or both in any order.
    private mutating func takeLineEnd() {
        let first = source[position]
        position += 1
        if let second = peek(), Lexer.isLineEnd(second), second != first { position += 1 }
        line += 1
    }

    private mutating func skipLine() { while let byte = peek(), !Lexer.isLineEnd(byte) { position += 1 } }

    static func isDigit(_ byte: UInt8) -> Bool { byte >= 48 && byte <= 57 }

    private static func isNamePart(_ byte: UInt8) -> Bool {
        isDigit(byte) || (byte | 32 >= 97 && byte | 32 <= 122) || byte == UInt8(ascii: "_")
    }

    // MARK: Tokens

    mutating func next() throws(LuaSyntaxError) -> Token {
        try skipBlanks()
        let start = position
        guard let byte = peek() else { return token(.endOfInput, from: start) }
        if Lexer.isDigit(byte) || (byte == UInt8(ascii: ".") && peek(1).map(Lexer.isDigit) == true) {
            return try number()
        }
        if Lexer.isNamePart(byte) {
            while let next = peek(), Lexer.isNamePart(next) { position += 1 }
            let name = Array(source[start..<position])
            if let word = Lexer.reserved[name] { return token(word, from: start) }
            return token(.name, from: start, bytes: name)
        }
        if byte == UInt8(ascii: "\"") || byte == UInt8(ascii: "'") { return try string(quote: byte) }
        if byte == UInt8(ascii: "[") {
            if let level = longBracketLevel() {
                let bytes = try longText(level, "string")
                return token(.string, from: start, bytes: bytes)
            }
            if peek(1) == UInt8(ascii: "=") {
                throw error("invalid long string delimiter", near: start..<start + 2)
            }
        }
        position += 1
        let kind = try symbol(byte)
        return token(kind, from: start)
    }

    private func token(_ kind: Token.Kind, from start: Int, bytes: [UInt8] = [], number: Double = 0) -> Token {
        Token(kind: kind, line: line, range: start..<position, number: number, bytes: bytes)
    }

    private mutating func symbol(_ byte: UInt8) throws(LuaSyntaxError) -> Token.Kind {
        switch UnicodeScalar(byte) {
        case "=": return take("=") ? .equal : .assign
        case "<": return take("=") ? .lessOrEqual : .less
        case ">": return take("=") ? .greaterOrEqual : .greater
        case "~": return take("=") ? .notEqual : .unknown
        case ".":
            guard take(".") else { return .dot }
            return take(".") ? .ellipsis : .concatenation
        default:
            let single = Token.Kind(rawValue: String(UnicodeScalar(byte)))
            return single ?? .unknown
        }
    }

    private mutating func skipBlanks() throws(LuaSyntaxError) {
        while let byte = peek() {
            if Lexer.isLineEnd(byte) {
                takeLineEnd()
            } else if byte == 32 || (byte >= 9 && byte <= 13) {
                position += 1
            } else if byte == UInt8(ascii: "-"), peek(1) == byte {
                position += 2
                if peek() == UInt8(ascii: "["), let level = longBracketLevel() {
                    _ = try longText(level, "comment")
                } else {
                    skipLine()
                }
            } else {
                return
            }
        }
    }

    private mutating func number() throws(LuaSyntaxError) -> Token {
        let start = position
        while let byte = peek(), Lexer.isDigit(byte) || byte == UInt8(ascii: ".") { position += 1 }
        if take("e") || take("E") { _ = take("+") || take("-") }
        while let byte = peek(), Lexer.isNamePart(byte) { position += 1 }
        let value = source[start..<position].withUnsafeBufferPointer { NumberText.number($0) }
        guard let value else { throw error("malformed number", near: start..<position) }
        return token(.number, from: start, number: value)
    }

    // MARK: Strings

    private mutating func string(quote: UInt8) throws(LuaSyntaxError) -> Token {
        let start = position
        position += 1
        var bytes: [UInt8] = []
        while true {
            guard let byte = peek() else { throw error("unfinished string", near: position..<position) }
            if byte == quote { break }
            if Lexer.isLineEnd(byte) { throw error("unfinished string", near: start..<position) }
            position += 1
            if byte == UInt8(ascii: "\\") { try escape(start, &bytes) } else { bytes.append(byte) }
        }
        position += 1
        return token(.string, from: start, bytes: bytes)
    }

    private mutating func escape(_ start: Int, _ bytes: inout [UInt8]) throws(LuaSyntaxError) {
        // The end of the source is noticed by the caller.
        guard let byte = peek() else { return }
        if Lexer.isLineEnd(byte) {
            takeLineEnd()
            bytes.append(10)
            return
        }
        if Lexer.isDigit(byte) {
            var code = 0
            var count = 0
            while count < 3, let digit = peek(), Lexer.isDigit(digit) {
                code = code * 10 + Int(digit - 48)
                position += 1
                count += 1
            }
            guard let value = UInt8(exactly: code) else {
                throw error("escape sequence too large", near: start..<position - count - 1)
            }
            bytes.append(value)
            return
        }
        position += 1
        switch UnicodeScalar(byte) {
        case "a": bytes.append(7)
        case "b": bytes.append(8)
        case "f": bytes.append(12)
        case "n": bytes.append(10)
        case "r": bytes.append(13)
        case "t": bytes.append(9)
        case "v": bytes.append(11)
        default: bytes.append(byte)
        }
    }

    /// Returns the number of equals signs if a long bracket begins here, such as `[==[`.
    private func longBracketLevel() -> Int? {
        var level = 0
        while peek(1 + level) == UInt8(ascii: "=") { level += 1 }
        return peek(1 + level) == UInt8(ascii: "[") ? level : nil
    }

    /// Reads up to the closing bracket of the same level. `kind` is for the message if there is none.
    private mutating func longText(_ level: Int, _ kind: String) throws(LuaSyntaxError) -> [UInt8] {
        position += level + 2
        // A newline directly after the bracket is ignored.
        if let byte = peek(), Lexer.isLineEnd(byte) { takeLineEnd() }
        var bytes: [UInt8] = []
        while let byte = peek() {
            if byte == UInt8(ascii: "]") {
                var count = 0
                while count < level, peek(1 + count) == UInt8(ascii: "=") { count += 1 }
                if count == level, peek(1 + level) == byte {
                    position += level + 2
                    return bytes
                }
            }
            if Lexer.isLineEnd(byte) {
                takeLineEnd()
                bytes.append(10)
            } else {
                position += 1
                bytes.append(byte)
            }
        }
        throw error("unfinished long \(kind)", near: position..<position)
    }
}
