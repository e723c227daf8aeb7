import Primitives

/// A strict, validating, one-pass reader for RFC 8259 JSON in a buffer that it does not own.
///
/// It builds no values: a value is a range of the buffer, so a publication's data is passed on unchanged. UTF-8 must be
/// well-formed, control characters escaped, numbers in the RFC's grammar, and nesting at most
/// `depthLimit`. `MemberNames` also refuses duplicate names in the objects that it reads. Values that are only skipped
/// are not searched for duplicates.
///
/// The scanner is only valid as long as the buffer. Invalid input never traps.
package struct JSONScanner {
    /// The maximum nesting depth of a forwarded value. Subscribers use recursive parsers, and some of those crash at a
    /// thousand levels.
    package static let maximumDepth = 64
    /// The maximum number of members of an object that is read member by member.
    package static let memberLimit = 512

    package let base: UnsafeRawBufferPointer
    package private(set) var position: Int
    private let depthLimit: Int
    private var depth = 0
    /// The nesting depth of the last object or array that was read as a whole.
    package private(set) var levels = 0
    /// The last value has half of a surrogate pair, as JavaScript writes it for a string that was cut inside an emoji.
    package private(set) var hasLoneSurrogate = false
    /// No member or element of the innermost object or array was read yet.
    private var isFresh = false

    package init(_ bytes: UnsafeRawBufferPointer, from position: Int = 0, depthLimit: Int = maximumDepth) {
        precondition(depthLimit > 0)
        self.base = bytes
        self.position = position
        self.depthLimit = depthLimit
    }

    /// Checks that `bytes` are exactly one JSON value, with optional whitespace around it.
    package static func validate(
        _ bytes: UnsafeRawBufferPointer,
        depthLimit: Int = maximumDepth
    ) throws(JSONError) -> JSONValue {
        var scanner = JSONScanner(bytes, depthLimit: depthLimit)
        let value = try scanner.value()
        try scanner.expectEnd()
        return value
    }

    @inline(__always) package mutating func skipWhitespace() {
        var index = position
        while index < base.count, JSONTokens.isWhitespace(base[index]) { index &+= 1 }
        position = index
    }

    package var isAtEnd: Bool { position >= base.count }

    package mutating func expectEnd() throws(JSONError) {
        skipWhitespace()
        guard isAtEnd else { throw JSONError(.trailingBytes, at: position) }
    }

    /// Skips whitespace, and returns the next byte without consuming it.
    @inline(__always) package mutating func peek() throws(JSONError) -> UInt8 {
        var tokens = JSONTokens(base, at: position)
        defer { position = tokens.index }
        return try tokens.peek()
    }

    /// Validates and skips the next value of any kind.
    @inline(never) package mutating func value() throws(JSONError) -> JSONValue {
        var tokens = JSONTokens(base, at: position)
        let first = try tokens.peek()
        let start = tokens.index
        guard !JSONTokens.isOpening(first) else {
            try skipContainer(at: start)
            return JSONValue(kind: first == UInt8(ascii: "{") ? .object : .array, range: start..<position)
        }
        let kind = try tokens.scalar(first)
        (position, levels, hasLoneSurrogate) = (tokens.index, 0, tokens.hasLoneSurrogate)
        return JSONValue(kind: kind, range: start..<position, isEscaped: tokens.hasEscapes)
    }

    // MARK: Objects and arrays, member by member

    /// Enters the next object. Then call `nextMember` until it returns nil.
    package mutating func enterObject() throws(JSONError) { try enter(UInt8(ascii: "{")) }

    /// Enters the next array. Then call `nextElement` until it returns false.
    package mutating func enterArray() throws(JSONError) { try enter(UInt8(ascii: "[")) }

    @inline(__always) private mutating func enter(_ bracket: UInt8) throws(JSONError) {
        guard try peek() == bracket else { throw JSONError(.unexpectedByte, at: position) }
        guard depth < depthLimit else { throw JSONError(.tooDeep, at: position) }
        depth &+= 1
        position &+= 1
        isFresh = true
    }

    /// Returns the name of the next member, or nil at the end of the object. The caller must then read the value.
    @inline(never) package mutating func nextMember() throws(JSONError) -> JSONValue? { try readMemberName() }

    /// The same, inlined into `MemberNames`.
    @_transparent mutating func readMemberName() throws(JSONError) -> JSONValue? {
        guard try advance(closing: UInt8(ascii: "}")) else { return nil }
        var tokens = JSONTokens(base, at: position)
        let range = try tokens.name(tokens.peek())
        position = tokens.index
        return JSONValue(kind: .string, range: range, isEscaped: tokens.hasEscapes)
    }

    /// Returns true if there is another element, which the caller must then read, and false at the end of the array.
    package mutating func nextElement() throws(JSONError) -> Bool {
        try advance(closing: UInt8(ascii: "]"))
    }

    @_transparent private mutating func advance(closing: UInt8) throws(JSONError) -> Bool {
        let byte = try peek()
        if byte == closing {
            position &+= 1
            depth &-= 1
            isFresh = false
            return false
        }
        if isFresh {
            isFresh = false
        } else {
            guard byte == UInt8(ascii: ",") else { throw JSONError(.unexpectedByte, at: position) }
            position &+= 1
        }
        return true
    }

    // MARK: Validation

    /// Skips a whole object or array without recursion. One bit per open level tells objects from arrays.
    @inline(never) private mutating func skipContainer(at start: Int) throws(JSONError) {
        var tokens = JSONTokens(base, at: start)
        var kinds: UInt64 = 0
        // The bits of the enclosing levels, 64 to a word.
        var outer: [UInt64]?
        var level = 0
        var byte = base[start]
        levels = 0
        // Each round begins at the first byte of a value.
        while true {
            var isFirst = false
            if JSONTokens.isOpening(byte) {
                guard depth &+ level < depthLimit else { throw JSONError(.tooDeep, at: tokens.index) }
                if level > 0, level & 63 == 0 { JSONScanner.push(kinds, on: &outer) }
                level &+= 1
                levels = max(levels, level)
                kinds = kinds &<< 1 | (byte == UInt8(ascii: "{") ? 1 : 0)
                byte = try tokens.peekNext()
                isFirst = byte != JSONScanner.closingBracket(kinds)
            } else {
                _ = try tokens.scalar(byte)
                byte = try tokens.peek()
            }
            if !isFirst {
                while byte != UInt8(ascii: ",") {
                    guard byte == JSONScanner.closingBracket(kinds) else {
                        throw JSONError(.unexpectedByte, at: tokens.index)
                    }
                    level &-= 1
                    guard level > 0 else {
                        (position, hasLoneSurrogate) = (tokens.index &+ 1, tokens.hasLoneSurrogate)
                        return
                    }
                    kinds = level & 63 == 0 ? outer?.removeLast() ?? 0 : kinds &>> 1
                    byte = try tokens.peekNext()
                }
                byte = try tokens.peekNext()
            }
            if kinds & 1 == 1 {
                _ = try tokens.name(byte)
                byte = try tokens.peek()
            }
        }
    }

    @inline(__always) private static func closingBracket(_ kinds: UInt64) -> UInt8 {
        kinds & 1 == 1 ? UInt8(ascii: "}") : UInt8(ascii: "]")
    }

    @inline(never) private static func push(_ kinds: UInt64, on outer: inout [UInt64]?) {
        if outer == nil { outer = [] }
        outer?.append(kinds)
    }
}

// MARK: Reading scalars

extension JSONScanner {
    /// Some Windows editors write a byte order mark, which RFC 8259, 8.1 allows readers to ignore.
    package static func withoutByteOrderMark(_ body: ArraySlice<UInt8>) -> ArraySlice<UInt8> {
        body.dropFirst(body.withUnsafeBytes(lengthOfByteOrderMark))
    }

    /// 0 if there is none.
    @inline(__always) package static func lengthOfByteOrderMark(in body: UnsafeRawBufferPointer) -> Int {
        body.count >= 3 && body[0] == 0xEF && body[1] == 0xBB && body[2] == 0xBF ? 3 : 0
    }

    /// Returns the unescaped text of a string value as UTF-8.
    package func text(_ value: JSONValue) -> [UInt8] {
        precondition(value.kind == .string)
        let raw = UnsafeRawBufferPointer(rebasing: base[value.content])
        return value.isEscaped ? JSONText.unescaped(raw) : [UInt8](raw)
    }

    /// True when `value` is a string with exactly this text.
    package func isText(_ value: JSONValue, _ text: StaticString) -> Bool {
        guard value.kind == .string else { return false }
        return text.withUTF8Buffer { other in
            value.isEscaped
                ? self.text(value).elementsEqual(other)
                : value.content.count == other.count && base[value.content].elementsEqual(other)
        }
    }

    /// Returns a whole number, also if it is written as `1500.0` or `1.5e3`. Nil if it is another value, negative or
    /// too large.
    package func unsigned(_ value: JSONValue) -> UInt64? {
        guard value.kind == .number else { return nil }
        var result: UInt64 = 0
        for byte in base[value.range] {
            let digit = byte &- UInt8(ascii: "0")
            guard digit < 10 else { return JSONNumber(base[value.range])?.exact }
            let (product, overflow) = result.multipliedReportingOverflow(by: 10)
            let (sum, carry) = product.addingReportingOverflow(UInt64(digit))
            if overflow || carry { return nil }
            result = sum
        }
        return result
    }

    /// Returns a whole number, or nil if it is another value or out of range.
    package func signed(_ value: JSONValue) -> Int64? {
        guard value.kind == .number else { return nil }
        guard base[value.range.lowerBound] == UInt8(ascii: "-") else {
            return unsigned(value).flatMap(Int64.init(exactly:))
        }
        let digits = JSONValue(kind: .number, range: (value.range.lowerBound + 1)..<value.range.upperBound)
        guard let magnitude = unsigned(digits), magnitude <= UInt64(Int64.max) else { return nil }
        return -Int64(magnitude)
    }

    /// Returns nil if the value is not a boolean.
    package func boolean(_ value: JSONValue) -> Bool? {
        value.kind == .boolean ? base[value.range.lowerBound] == UInt8(ascii: "t") : nil
    }
}
