import Primitives

/// Validates the tokens of JSON, one after the other, for a `JSONScanner`.
///
/// It is a short-lived local value whose methods are inlined, so that its position stays in a register. They are
/// transparent, because `@inline(__always)` gives up on large callers. Whatever is rare is static, and not inlined.
struct JSONTokens {
    private let base: UnsafeRawPointer
    private let count: Int
    private(set) var index: Int
    /// Some string that was read has an escape sequence.
    private(set) var hasEscapes = false
    private(set) var hasLoneSurrogate = false

    @_transparent init(_ buffer: UnsafeRawBufferPointer, at index: Int) {
        // A buffer would test its address for nil at each use of its count.
        base = buffer.baseAddress ?? UnsafeRawPointer(("" as StaticString).utf8Start)
        count = buffer.count
        self.index = index
    }

    @_transparent static func isWhitespace(_ byte: UInt8) -> Bool {
        byte <= 0x20 && (byte == 0x20 || byte == 0x0A || byte == 0x0D || byte == 0x09)
    }

    /// True for `{` and `[`, which differ in one bit.
    @_transparent static func isOpening(_ byte: UInt8) -> Bool { byte | 0x20 == UInt8(ascii: "{") }

    /// The position must not be at the end.
    @_transparent private var byte: UInt8 { base.load(fromByteOffset: index, as: UInt8.self) }

    /// Skips whitespace, and returns the next byte without consuming it.
    @_transparent mutating func peek() throws(JSONError) -> UInt8 {
        while index < count {
            let byte = self.byte
            // Most tokens follow directly, or after a space.
            if _fastPath(byte > 0x20) { return byte }
            if _slowPath(byte < 0x20), !JSONTokens.isWhitespace(byte) { return byte }
            index &+= 1
        }
        throw JSONError(.unexpectedEnd, at: index)
    }

    /// Consumes the byte that `peek` has returned, and peeks again.
    @_transparent mutating func peekNext() throws(JSONError) -> UInt8 {
        index &+= 1
        return try peek()
    }

    /// Reads a member's name and the colon after it. `first` is what `peek` has returned.
    @_transparent mutating func name(_ first: UInt8) throws(JSONError) -> Range<Int> {
        guard first == UInt8(ascii: "\"") else { throw JSONError(.unexpectedByte, at: index) }
        let start = index
        try string()
        let end = index
        guard try peek() == UInt8(ascii: ":") else { throw JSONError(.unexpectedByte, at: index) }
        index &+= 1
        return Range(uncheckedBounds: (start, end))
    }

    /// Reads a value that is neither an object nor an array. `first` is what `peek` has returned.
    @_transparent mutating func scalar(_ first: UInt8) throws(JSONError) -> JSONValue.Kind {
        if first == UInt8(ascii: "\"") {
            try string()
            return .string
        }
        if JSONTokens.isDigit(first) || first == UInt8(ascii: "-") {
            try number(first)
            return .number
        }
        switch first {
        case UInt8(ascii: "t"): try literal("true")
        case UInt8(ascii: "f"): try literal("false")
        case UInt8(ascii: "n"): try literal("null")
        default: throw JSONError(.unexpectedByte, at: index)
        }
        return first == UInt8(ascii: "n") ? .null : .boolean
    }

    /// The word has four or five letters, and the first is known to match.
    @_transparent private mutating func literal(_ word: StaticString) throws(JSONError) {
        let length = word.utf8CodeUnitCount
        let ending = UnsafeRawPointer(word.utf8Start).loadUnaligned(fromByteOffset: length &- 4, as: UInt32.self)
        guard count &- index >= length,
            base.loadUnaligned(fromByteOffset: index &+ length &- 4, as: UInt32.self) == ending
        else { throw JSONError(.invalidLiteral, at: index) }
        index &+= length
    }

    // MARK: Numbers

    @_transparent private static func isDigit(_ byte: UInt8) -> Bool { byte &- UInt8(ascii: "0") < 10 }

    /// The byte at the position, or 0 at the end.
    @_transparent private var current: UInt8 { index < count ? byte : 0 }

    @_transparent private mutating func number(_ first: UInt8) throws(JSONError) {
        if first == UInt8(ascii: "-") {
            index &+= 1
            guard index < count else { throw JSONError(.unexpectedEnd, at: index) }
        }
        if byte == UInt8(ascii: "0") { index &+= 1 } else { try digits() }
        if current == UInt8(ascii: ",") { return }
        if current == UInt8(ascii: ".") {
            index &+= 1
            try digits()
        }
        if current | 0x20 == UInt8(ascii: "e") {
            index &+= 1
            if current == UInt8(ascii: "+") || current == UInt8(ascii: "-") { index &+= 1 }
            try digits()
        }
        // Refuses "01", "1x" and the like: no letter or digit may follow a number.
        if JSONTokens.isWordByte(current) { throw JSONError(.invalidNumber, at: index) }
    }

    @_transparent private static func isWordByte(_ byte: UInt8) -> Bool {
        isDigit(byte) || (byte | 0x20) &- UInt8(ascii: "a") < 26 || byte == UInt8(ascii: ".")
            || byte == UInt8(ascii: "+") || byte == UInt8(ascii: "-")
    }

    /// Reads at least one digit.
    @_transparent private mutating func digits() throws(JSONError) {
        let start = index
        while index < count, JSONTokens.isDigit(byte) { index &+= 1 }
        guard index > start else { throw JSONError(.invalidNumber, at: index) }
    }

    // MARK: Strings

    /// Reads the string whose opening quote is at the position.
    @_transparent private mutating func string() throws(JSONError) {
        index = JSONText.firstSpecial(at: base, count: count, from: index &+ 1)
        if _slowPath(current != UInt8(ascii: "\"")) {
            let rest = try JSONTokens.restOfString(in: UnsafeRawBufferPointer(start: base, count: count), from: index)
            index = rest.quote
            if rest.hasEscapes { hasEscapes = true }
            if rest.hasLoneSurrogate { hasLoneSurrogate = true }
        }
        index &+= 1
    }

    /// Finds the closing quote of a string that is not plain ASCII. `start` is a result of `JSONText.firstSpecial`.
    @inline(never)
    private static func restOfString(in base: UnsafeRawBufferPointer, from start: Int) throws(JSONError)
        -> (quote: Int, hasEscapes: Bool, hasLoneSurrogate: Bool)
    {
        var (index, hasEscapes, hasLoneSurrogate) = (start, false, false)
        while index < base.count {
            let byte = base[index]
            if byte >= 0x80 {
                let length = UTF8Text.sequenceLength(in: base, at: index)
                guard length > 0 else { throw JSONError(.invalidUTF8, at: index) }
                index &+= length
            } else if byte == UInt8(ascii: "\"") {
                return (index, hasEscapes, hasLoneSurrogate)
            } else if byte == UInt8(ascii: "\\") {
                hasEscapes = true
                index = try escapeEnd(in: base, at: index, &hasLoneSurrogate)
            } else if byte < 0x20 {
                throw JSONError(.controlCharacter, at: index)
            } else {
                index = JSONText.firstSpecial(in: base, from: index &+ 1)
            }
        }
        throw JSONError(.unexpectedEnd, at: base.count)
    }

    /// Returns the index after the escape sequence that starts at `index`.
    @inline(__always)
    private static func escapeEnd(in base: UnsafeRawBufferPointer, at index: Int, _ hasLoneSurrogate: inout Bool)
        throws(JSONError) -> Int
    {
        guard index &+ 1 < base.count else { throw JSONError(.unexpectedEnd, at: base.count) }
        switch base[index &+ 1] {
        case UInt8(ascii: "\""), UInt8(ascii: "\\"), UInt8(ascii: "/"), UInt8(ascii: "b"), UInt8(ascii: "f"),
            UInt8(ascii: "n"), UInt8(ascii: "r"), UInt8(ascii: "t"):
            return index &+ 2
        case UInt8(ascii: "u"): break
        default: throw JSONError(.invalidEscape, at: index)
        }
        guard index &+ 6 <= base.count else { throw JSONError(.unexpectedEnd, at: base.count) }
        guard let escape = JSONText.unicodeEscape(in: base, at: index) else {
            throw JSONError(.invalidEscape, at: index)
        }
        if escape.scalar == nil { hasLoneSurrogate = true }
        return escape.end
    }
}
