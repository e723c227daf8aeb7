import JSON
import Primitives

/// Reads the members of protocol objects in one pass. JSON errors are thrown. A member of the wrong type is skipped and
/// sets `isBad`, so that the command can be answered with 107 instead of closing the connection.
struct FieldReader {
    var scanner: JSONScanner
    private let frame: ArraySlice<UInt8>
    /// The index in `frame` at which the scanned buffer begins.
    private let origin: Int
    private let depthLimit: Int
    /// Some member had the wrong type or exceeded a limit.
    var isBad = false
    /// Field names match in any letter case.
    var ignoresCase = true

    /// - Parameters:
    ///   - skipped: how many bytes of `frame` come before `raw`.
    ///   - depthLimit: applies to values that are forwarded. Other values may be nested to any depth.
    @inline(__always)
    init(_ raw: UnsafeRawBufferPointer, frame: ArraySlice<UInt8>, skipped: Int = 0, from position: Int, depthLimit: Int)
    {
        self.scanner = JSONScanner(raw, from: position, depthLimit: .max)
        self.frame = frame
        origin = frame.startIndex + skipped
        self.depthLimit = depthLimit
    }

    /// Reads the members of the next object. `body` must read exactly one value per call. Any other value is skipped:
    /// the result is false, and `isBad` is set unless the value is null or `[]`, which is PHP's empty object.
    ///
    /// - Parameter namesAreData: the names are the user's, such as tags, so their letter case matters.
    @discardableResult @inline(__always)
    mutating func object(
        namesAreData: Bool = false,
        limit: Int = JSONScanner.memberLimit,
        _ body: (inout FieldReader, MemberName) throws(JSONError) -> Void
    ) throws(JSONError) -> Bool {
        guard try enterObject() else { return false }
        var names = MemberNames(after: scanner.position, ignoresCase: ignoresCase && !namesAreData, limit: limit)
        while let name = try names.next(&scanner) { try body(&self, name) }
        return true
    }

    @inline(never) private mutating func enterObject() throws(JSONError) -> Bool {
        guard try scanner.peek() == UInt8(ascii: "{") else {
            let value = try scanner.value()
            if value.kind != .null, value.kind != .array || !isUnused(value) { isBad = true }
            return false
        }
        try scanner.enterObject()
        return true
    }

    /// Like `object`, but members that are null count as missing, except for a payload.
    @inline(__always)
    mutating func fields(_ body: (MemberName, inout FieldReader) throws(JSONError) -> Void) throws(JSONError) {
        try object { (reader, name) throws(JSONError) in
            if !("data" ~= name), try reader.skipNull() { return }
            try body(name, &reader)
        }
    }

    /// Reads the elements of the next array. `body` must read exactly one value per call. Any other value, and elements
    /// beyond the limit, are skipped and set `isBad`.
    mutating func list(limit: Int, _ body: (inout FieldReader) throws(JSONError) -> Void) throws(JSONError) {
        guard try scanner.peek() == UInt8(ascii: "[") else {
            isBad = true
            return try skip()
        }
        try scanner.enterArray()
        var count = 0
        while try scanner.nextElement() {
            count += 1
            if count <= limit { try body(&self) } else { try skip() }
        }
        if count > limit { isBad = true }
    }

    // A call of these two would copy the reader.

    @inline(__always) func slice(_ range: Range<Int>) -> ArraySlice<UInt8> {
        frame[(origin &+ range.lowerBound)..<(origin &+ range.upperBound)]
    }

    @inline(__always) func content(_ value: JSONValue) -> ArraySlice<UInt8> {
        value.isEscaped ? scanner.text(value)[...] : slice(value.content)
    }

    mutating func skip() throws(JSONError) { _ = try scanner.value() }

    /// Skips the next value if it is null, and returns whether it was.
    @inline(__always) mutating func skipNull() throws(JSONError) -> Bool {
        guard try scanner.peek() == UInt8(ascii: "n") else { return false }
        try skip()
        return true
    }

    /// Reads a string that names one of several choices, in lower case.
    mutating func keyword() throws(JSONError) -> String { String(decoding: try text(), as: UTF8.self).lowercased() }

    /// Reads bytes in base64. Null gives none.
    mutating func base64() throws(JSONError) -> ArraySlice<UInt8> {
        let bytes = LenientBase64.decode(try text())
        if bytes == nil { isBad = true }
        return bytes?[...] ?? []
    }

    /// Reads an ISO 8601 string, or a number of units since 1970, whose fraction is dropped. Returns milliseconds.
    ///
    /// - Parameter unit: in milliseconds.
    mutating func time(unit: UInt64) throws(JSONError) -> UInt64 {
        let value = try scanner.value()
        if value.kind == .string, let time = ISOTime.parse(content(value)) { return time }
        if value.kind == .number, let count = JSONNumber(scanner.base[value.range])?.wholePart, count <= .max / unit {
            return count * unit
        }
        if value.kind != .null { isBad = true }
        return 0
    }

    /// Reads a string of at most `limit` bytes. Null gives an empty one.
    @inline(never) mutating func text(limit: Int = .max) throws(JSONError) -> ArraySlice<UInt8> {
        let value = try scanner.value()
        guard value.kind == .string else {
            if value.kind != .null { isBad = true }
            return []
        }
        let text = content(value)
        if text.count > limit { isBad = true }
        return text
    }

    /// Reads a room's name: 1 to `limit` bytes without control characters, which could otherwise get into logs and
    /// line-based protocols.
    mutating func channel(limit: Int) throws(JSONError) -> ArraySlice<UInt8> {
        let name = try text()
        if !FieldReader.isChannel(name, limit: limit) { isBad = true }
        return name
    }

    /// Returns a member's name as text, for objects whose names are data.
    func text(_ name: MemberName) -> ArraySlice<UInt8> { content(name.token) }

    static func isChannel(_ name: ArraySlice<UInt8>, limit: Int) -> Bool {
        !name.isEmpty && name.count <= limit && name.withUnsafeBytes { $0.allSatisfy { $0 >= 0x20 && $0 != 0x7F } }
    }

    /// Reads a non-negative integer up to `limit`. Null gives 0.
    mutating func number(limit: UInt64 = .max) throws(JSONError) -> UInt64 {
        let value = try scanner.value()
        if value.kind == .null { return 0 }
        guard let number = scanner.unsigned(value), number <= limit else {
            isBad = true
            return 0
        }
        return number
    }

    /// Reads an integer. Null gives nil.
    mutating func signed() throws(JSONError) -> Int64? {
        let value = try scanner.value()
        if value.kind == .null { return nil }
        let number = scanner.signed(value)
        if number == nil { isBad = true }
        return number
    }

    /// Reads a boolean. Null gives false.
    mutating func boolean() throws(JSONError) -> Bool {
        let value = try scanner.value()
        if value.kind == .null { return false }
        guard let boolean = scanner.boolean(value) else {
            isBad = true
            return false
        }
        return boolean
    }

    /// Returns the raw bytes of a value of any type that will be forwarded.
    mutating func raw() throws(JSONError) -> ArraySlice<UInt8> {
        let value = try scanner.value()
        if scanner.levels > depthLimit { isBad = true }
        guard scanner.hasLoneSurrogate else { return slice(value.range) }
        var repaired: [UInt8] = []
        JSONText.appendWellFormed(UnsafeRawBufferPointer(rebasing: scanner.base[value.range]), to: &repaired)
        return repaired[...]
    }

    /// Reads the epoch of a position.
    mutating func epoch() throws(JSONError) -> EpochField {
        let text = try text()
        if text.isEmpty { return .none }
        return EpochText.parse(text).map(EpochField.epoch) ?? .foreign
    }

    /// Returns true if the next value requests nothing: null, false, 0, or an empty string, object or array. Used for
    /// members that are refused, but that SDKs may send with an empty value.
    mutating func isUnused() throws(JSONError) -> Bool { isUnused(try scanner.value()) }

    /// Reads a numeric enum. Returns 0 if it is unset, and `.max` if it is not a number.
    mutating func choice() throws(JSONError) -> UInt64 {
        let value = try scanner.value()
        return isUnused(value) ? 0 : scanner.unsigned(value) ?? .max
    }

    private func isUnused(_ value: JSONValue) -> Bool {
        switch value.kind {
        case .null: return true
        case .boolean: return scanner.boolean(value) == false
        case .number: return scanner.unsigned(value) == 0
        case .string: return value.content.isEmpty
        case .object, .array: return scanner.base[value.content].allSatisfy { $0 <= 0x20 }
        }
    }
}
