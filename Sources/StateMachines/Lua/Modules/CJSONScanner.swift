import Primitives

/// Splits JSON into tokens.
struct CJSONScanner {
    enum Token {
        case objectStart, objectEnd, arrayStart, arrayEnd, colon, comma, end
        case string(LuaString)
        /// A number, a boolean or null.
        case value(LuaValue)
        case mistake(String)

        var isArrayStart: Bool { if case .arrayStart = self { true } else { false } }
        var isArrayEnd: Bool { if case .arrayEnd = self { true } else { false } }
        var isObjectEnd: Bool { if case .objectEnd = self { true } else { false } }

        /// As errors name it.
        var name: String {
            switch self {
            case .objectStart: "T_OBJ_BEGIN"
            case .objectEnd: "T_OBJ_END"
            case .arrayStart: "T_ARR_BEGIN"
            case .arrayEnd: "T_ARR_END"
            case .colon: "T_COLON"
            case .comma: "T_COMMA"
            case .end: "T_END"
            case .string: "T_STRING"
            case .value(let value):
                switch value.kind {
                case .number: "T_NUMBER"
                case .boolean: "T_BOOLEAN"
                default: "T_NULL"
                }
            case .mistake(let text): text
            }
        }
    }

    private let call: LuaCall
    private let text: UnsafeBufferPointer<UInt8>
    /// Numbers may be hexadecimal, infinite, or written in other ways that C can read and JSON does not have.
    private let allowsInvalidNumbers: Bool
    /// The position after the last token.
    private(set) var position = 0
    /// Where the last token begins, or where its error is.
    private(set) var start = 0

    init(_ call: LuaCall, _ text: UnsafeBufferPointer<UInt8>, allowsInvalidNumbers: Bool) {
        self.call = call
        self.text = text
        self.allowsInvalidNumbers = allowsInvalidNumbers
    }

    /// Returns zero past the end.
    @inline(__always)
    private func byte(_ index: Int) -> UInt8 { index < text.count ? text[index] : 0 }

    mutating func next() throws(LuaError) -> Token {
        start = position
        while true {
            let byte = byte(start)
            guard byte == 32 || byte == 9 || byte == 10 || byte == 13 else { break }
            start += 1
        }
        try call.charge(2 + (start - position) / 4)
        position = start
        switch UnicodeScalar(byte(position)) {
        case "{": return single(.objectStart)
        case "}": return single(.objectEnd)
        case "[": return single(.arrayStart)
        case "]": return single(.arrayEnd)
        case ":": return single(.colon)
        case ",": return single(.comma)
        case "\0": return .end
        case "\"": return try string()
        case "-", "0"..."9": return try number(isWord: false)
        case "t" where hasWord("true"): return word(4, .true)
        case "f" where hasWord("false"): return word(5, .false)
        case "n" where hasWord("null"): return word(4, LuaValue(userdata: 0))
        case "+", "i", "I", "n", "N": return try number(isWord: true)
        default: return mistake("invalid token")
        }
    }

    private mutating func single(_ token: Token) -> Token {
        position += 1
        return token
    }

    private mutating func word(_ count: Int, _ value: LuaValue) -> Token {
        position += count
        return .value(value)
    }

    private mutating func mistake(_ text: String) -> Token {
        start = position
        return .mistake(text)
    }

    /// True if a word is at the position, or `offset` bytes after it.
    private func hasWord(_ word: StaticString, after offset: Int = 0, ignoresCase: Bool = false) -> Bool {
        for index in 0..<word.utf8CodeUnitCount {
            let byte = byte(position + offset + index)
            if (ignoresCase ? byte | 32 : byte) != word.utf8Start[index] { return false }
        }
        return true
    }

    // MARK: Numbers

    private mutating func number(isWord: Bool) throws(LuaError) -> Token {
        if isWord {
            guard allowsInvalidNumbers, isInvalidNumber else { return mistake("invalid token") }
        } else if !allowsInvalidNumbers, isInvalidNumber {
            return mistake("invalid number")
        }
        let end = numberEnd()
        guard end > position else { return mistake("invalid number") }
        try call.charge((end - position) / 4)
        // NaN may be followed by characters in parentheses, which are ignored.
        let digits = UnsafeBufferPointer(rebasing: text[position..<end])
        let value = digits.last == UInt8(ascii: ")") ? Double.nan : NumberText.number(digits)
        guard let value else { return mistake("invalid number") }
        position = end
        return .value(LuaValue(value))
    }

    /// True if the first characters start a number that C accepts but JSON does not.
    private var isInvalidNumber: Bool {
        if byte(position) == UInt8(ascii: "+") { return true }
        let offset = byte(position) == UInt8(ascii: "-") ? 1 : 0
        if byte(position + offset) == 48 {
            let second = byte(position + offset + 1)
            return second | 32 == UInt8(ascii: "x") || Lexer.isDigit(second)
        }
        return hasWord("inf", after: offset, ignoresCase: true) || hasWord("nan", after: offset, ignoresCase: true)
    }

    /// Returns the end of the longest number that C's `strtod` finds, or the position if there is none.
    private func numberEnd() -> Int {
        let sign = byte(position) == UInt8(ascii: "-") || byte(position) == UInt8(ascii: "+") ? 1 : 0
        let start = position + sign
        if hasWord("infinity", after: sign, ignoresCase: true) { return start + 8 }
        if hasWord("inf", after: sign, ignoresCase: true) { return start + 3 }
        if hasWord("nan", after: sign, ignoresCase: true) {
            guard byte(start + 3) == UInt8(ascii: "(") else { return start + 3 }
            var end = start + 4
            while Lexer.isLetterOrDigit(byte(end)) || byte(end) == UInt8(ascii: "_") { end += 1 }
            return byte(end) == UInt8(ascii: ")") ? end + 1 : start + 3
        }
        if byte(start) == 48, byte(start + 1) | 32 == UInt8(ascii: "x") {
            let end = fractionEnd(start + 2, isHexadecimal: true)
            // Without digits, the zero alone is the number.
            return end > start + 2 ? exponentEnd(end, UInt8(ascii: "p")) : start + 1
        }
        let end = fractionEnd(start, isHexadecimal: false)
        return end > start ? exponentEnd(end, UInt8(ascii: "e")) : position
    }

    /// Returns the end of digits with or without a point, or their start if there is no digit.
    private func fractionEnd(_ start: Int, isHexadecimal: Bool) -> Int {
        func digitsEnd(_ start: Int) -> Int {
            var end = start
            while Lexer.isDigit(byte(end)) || (isHexadecimal && byte(end) | 32 >= 97 && byte(end) | 32 <= 102) {
                end += 1
            }
            return end
        }
        let whole = digitsEnd(start)
        guard byte(whole) == UInt8(ascii: ".") else { return whole }
        let end = digitsEnd(whole + 1)
        return end > whole + 1 || whole > start ? end : start
    }

    private func exponentEnd(_ start: Int, _ letter: UInt8) -> Int {
        guard byte(start) | 32 == letter else { return start }
        let sign = byte(start + 1) == UInt8(ascii: "-") || byte(start + 1) == UInt8(ascii: "+") ? 1 : 0
        var end = start + 1 + sign
        guard Lexer.isDigit(byte(end)) else { return start }
        while Lexer.isDigit(byte(end)) { end += 1 }
        return end
    }

    // MARK: Strings

    private mutating func string() throws(LuaError) -> Token {
        position += 1
        let first = position
        var end = first
        while byte(end) != UInt8(ascii: "\""), byte(end) != UInt8(ascii: "\\"), byte(end) != 0 { end += 1 }
        try call.charge((end - first) / 4)
        if byte(end) == UInt8(ascii: "\"") {
            position = end + 1
            return .string(try call.string(UnsafeBufferPointer(rebasing: text[first..<end])).asString)
        }
        return try escapedString(Array(text[first..<end]))
    }

    /// Reads the rest of a string, which begins with an escape.
    private mutating func escapedString(_ start: [UInt8]) throws(LuaError) -> Token {
        var bytes = start
        position += start.count
        while byte(position) != UInt8(ascii: "\"") {
            let byte = byte(position)
            if byte == 0 { return mistake("unexpected end of string") }
            guard byte == UInt8(ascii: "\\") else {
                bytes.append(byte)
                position += 1
                continue
            }
            let letter = self.byte(position + 1)
            if letter == UInt8(ascii: "u") {
                guard let (scalar, count) = escapedScalar() else { return mistake("invalid unicode escape code") }
                bytes += Array(String(scalar).utf8)
                position += count
                continue
            }
            guard let meaning = CJSONScanner.meaning(of: letter) else { return mistake("invalid escape code") }
            bytes.append(meaning)
            position += 2
        }
        position += 1
        try call.charge(bytes.count / 4)
        return .string(try call.string(bytes).asString)
    }

    private static func meaning(of letter: UInt8) -> UInt8? {
        switch UnicodeScalar(letter) {
        case "\"", "\\", "/": letter
        case "b": 8
        case "t": 9
        case "n": 10
        case "f": 12
        case "r": 13
        default: nil
        }
    }

    /// Returns the character of an escape, or of a surrogate pair, and the bytes that it takes.
    private func escapedScalar() -> (Unicode.Scalar, count: Int)? {
        guard let first = hexadecimal(position + 2) else { return nil }
        if let scalar = Unicode.Scalar(first) { return (scalar, 6) }
        guard first < 0xdc00, byte(position + 6) == UInt8(ascii: "\\"), byte(position + 7) == UInt8(ascii: "u"),
            let second = hexadecimal(position + 8), second >= 0xdc00, second < 0xe000,
            let scalar = Unicode.Scalar(0x10000 + (first - 0xd800) << 10 + (second - 0xdc00))
        else { return nil }
        return (scalar, 12)
    }

    private func hexadecimal(_ start: Int) -> UInt32? {
        var value: UInt32 = 0
        for index in start..<start + 4 {
            guard let digit = Hex.value(byte(index)) else { return nil }
            value = value << 4 | UInt32(digit)
        }
        return value
    }
}
