import Primitives

/// Appends replies in RESP2 or RESP3, whichever the connection has negotiated with HELLO.
///
/// Types that RESP2 does not have are written as Redis writes them there: a map as a flat array, a set as an array, a
/// double as a bulk string, a boolean as 0 or 1, and a push as an array.
///
/// Source: https://redis.io/docs/latest/develop/reference/protocol-spec/
package struct RESPWriter: Sendable {
    package var buffer = OutputBuffer()
    /// 2 or 3.
    package var version: UInt8
    /// If false, whole doubles from 1e17 on have an exponent, as versions up to 0.3.0 wrote them.
    package var spellsOutWholeDoubles = true

    /// A string that would end beyond this many bytes is left out. What has been written is then no valid reply, and
    /// must be rolled back.
    package var limit = Int.max
    /// True if something was left out since the last `rollBack`.
    package private(set) var isOverflowed = false

    package init(version: UInt8 = 2) { self.version = version }

    package var isRESP3: Bool { version >= 3 }
    @inlinable package var count: Int { buffer.count }
    /// A copy of what has been written.
    package var bytes: [UInt8] { buffer.array }

    /// Removes everything that was written since `count` was `mark`.
    package mutating func rollBack(to mark: Int) {
        buffer.truncate(to: mark)
        isOverflowed = false
    }

    /// Returns true if this many more bytes are within the limit. Otherwise the writer has overflowed.
    @inline(__always)
    package mutating func admits(_ count: Int) -> Bool {
        if buffer.count &+ count <= limit { return true }
        isOverflowed = true
        return false
    }

    /// Returns an empty writer for a part that `append` adds later. Its limit is what this one has left.
    package func makePart() -> RESPWriter {
        var part = RESPWriter(version: version)
        part.limit = limit == .max ? .max : limit - count
        return part
    }

    package mutating func append(_ part: RESPWriter) {
        if part.isOverflowed { isOverflowed = true } else { part.buffer.withUnsafeBytes { raw($0) } }
    }

    // MARK: Scalars

    package mutating func ok() { raw("+OK\r\n") }

    package mutating func simple(_ text: StaticString) {
        text.withUTF8Buffer { text in append(text, after: UInt8(ascii: "+")) }
    }

    package mutating func simple(_ text: consuming String) { text.withUTF8 { append($0, after: UInt8(ascii: "+")) } }

    /// `text` begins with the error's code (`ERR`, `WRONGTYPE`). Line ends within the text become spaces.
    package mutating func error(_ text: consuming String) { text.withUTF8 { append($0, after: UInt8(ascii: "-")) } }

    package mutating func integer(_ value: some FixedWidthInteger) { integer(Int64(value)) }
    // A concrete overload, because the generic one is not specialized across modules.
    package mutating func integer(_ value: Int) { integer(Int64(value)) }
    package mutating func integer(_ value: Int64) { line(UInt8(ascii: ":"), value) }

    package mutating func bulk(_ content: [UInt8]) { content.withUnsafeBufferPointer { bulk($0) } }
    package mutating func bulk(_ content: ArraySlice<UInt8>) { content.withUnsafeBufferPointer { bulk($0) } }

    package mutating func bulk(_ content: UnsafeBufferPointer<UInt8>) {
        guard admits(content.count) else { return }
        let most = content.count &+ RESPWriter.lineMax &+ 2
        buffer.reserve(most, doublingUpTo: limit)
        buffer.append(atMost: most) { fields in
            fields.write(UInt8(ascii: "$"))
            fields.writeDecimal(UInt64(truncatingIfNeeded: content.count))
            fields.endLine()
            fields.writeRaw(UnsafeRawBufferPointer(content))
            fields.endLine()
        }
    }

    package mutating func bulk(_ text: consuming String) { text.withUTF8 { bulk($0) } }

    /// Writes an integer as a bulk string.
    package mutating func bulk(_ value: Int64) {
        shortBulk { text, end in Decimal.write(value, before: end, in: text) }
    }

    /// Writes a bulk string of at most 64 bytes, from back to front. `content` writes the text so that it ends before
    /// `end`, and returns where it begins.
    @inline(__always)
    package mutating func shortBulk(_ content: (_ text: UnsafeMutableBufferPointer<UInt8>, _ end: Int) -> Int) {
        withUnsafeTemporaryAllocation(of: UInt8.self, capacity: 64) { text in
            bulk(UnsafeBufferPointer(rebasing: text[content(text, 64)...]))
        }
    }

    /// Writes text that RESP3 clients may show unchanged (INFO, CLIENT LIST, LATENCY DOCTOR). In RESP2, it is a bulk
    /// string.
    package mutating func verbatim(_ text: String) {
        guard isRESP3 else {
            bulk(text)
            return
        }
        line(UInt8(ascii: "="), Int64(text.utf8.count + 4))
        raw("txt:")
        buffer.append([UInt8](text.utf8))
        endLine()
    }

    /// As above, with a format of three characters.
    package mutating func verbatim(_ content: UnsafeBufferPointer<UInt8>, format: UnsafeBufferPointer<UInt8>) {
        guard isRESP3 else { return bulk(content) }
        guard admits(content.count) else { return }
        line(UInt8(ascii: "="), Int64(content.count + 4))
        for index in 0..<3 { buffer.append(index < format.count ? format[index] : 32) }
        raw(":")
        buffer.append(UnsafeRawBufferPointer(content))
        endLine()
    }

    /// Writes a line of any type: a simple string, an error or a big number. Line ends within the text become spaces.
    package mutating func line(_ kind: UInt8, _ text: UnsafeBufferPointer<UInt8>) {
        if admits(text.count) { append(text, after: kind) }
    }

    /// Writes a null: `_` in RESP3, a null bulk string in RESP2.
    package mutating func null() {
        if isRESP3 { raw("_\r\n") } else { raw("$-1\r\n") }
    }

    /// Writes a null where an array was expected: `_` in RESP3, a null array in RESP2.
    package mutating func nullArray() {
        if isRESP3 { raw("_\r\n") } else { raw("*-1\r\n") }
    }

    package mutating func boolean(_ value: Bool) {
        if isRESP3 { raw(value ? "#t\r\n" : "#f\r\n") } else { raw(value ? ":1\r\n" : ":0\r\n") }
    }

    /// Writes a double in RESP3, and a bulk string in RESP2. The text is `inf`, `-inf`, or the shortest form that
    /// round-trips.
    package mutating func double(_ value: Double) {
        // Most scores are whole numbers, which need no string.
        guard value != 0, value.magnitude < 1e17, let whole = Int64(exactly: value) else {
            if !shortDecimal(value) { double(text: text(of: value)) }
            return
        }
        if isRESP3 { line(UInt8(ascii: ","), whole) } else { bulk(whole) }
    }

    /// Writes a fraction with few digits, such as a price or a time in seconds, without a string. Returns false for
    /// others.
    ///
    /// No two decimals of at most 15 digits are the same double. If one reads back as the value, it is therefore the
    /// shortest form.
    private mutating func shortDecimal(_ value: Double) -> Bool {
        let magnitude = value.magnitude
        guard magnitude >= 0.001, magnitude < 1e12 else { return false }
        var (unit, places): (UInt64, Int) = magnitude < 1e9 ? (1_000_000, 6) : (1000, 3)
        let scaled = (magnitude * Double(unit)).rounded()
        guard scaled / Double(unit) == magnitude else { return false }
        var digits = UInt64(scaled)
        while places > 1, digits % 10 == 0 { (digits, unit, places) = (digits / 10, unit / 10, places - 1) }
        func write(_ text: UnsafeMutableBufferPointer<UInt8>, _ end: Int) -> Int {
            // Adding `unit` keeps the fraction's leading zeros, and the point replaces its 1.
            let point = Decimal.write(unit + digits % unit, before: end, in: text)
            text[point] = UInt8(ascii: ".")
            let start = Decimal.write(digits / unit, before: point, in: text)
            guard value < 0 else { return start }
            text[start - 1] = UInt8(ascii: "-")
            return start - 1
        }
        guard isRESP3 else {
            shortBulk(write)
            return true
        }
        withUnsafeTemporaryAllocation(of: UInt8.self, capacity: 24) { text in
            append(UnsafeBufferPointer(rebasing: text[write(text, 24)...]), after: UInt8(ascii: ","))
        }
        return true
    }

    /// As in Redis 7.2, whole numbers up to 2^62 have their exact digits. Larger ones have no exponent either if at
    /// most seven zeros follow their significant digits.
    package func text(of value: Double) -> String {
        guard spellsOutWholeDoubles, value.magnitude >= 1e17, value.isFinite else { return Decimal.text(of: value) }
        if value.magnitude <= 0x1p62 { return String(Int64(value)) }
        let parts = value.magnitude.description.split(separator: "e")
        let digits = String(parts[0].filter { $0 != "." })
        guard let exponent = Int(parts[1]), exponent < digits.count + 7 else { return value.description }
        return (value < 0 ? "-" : "") + digits + String(repeating: "0", count: exponent + 1 - digits.count)
    }

    /// Writes a double that is already formatted.
    package mutating func double(text: consuming String) {
        text.withUTF8 { if isRESP3 { append($0, after: UInt8(ascii: ",")) } else { bulk($0) } }
    }

    // MARK: Headers of aggregates, whose elements follow

    package mutating func array(_ count: Int) { line(UInt8(ascii: "*"), Int64(count)) }

    /// `count` pairs follow.
    package mutating func map(_ count: Int) {
        if isRESP3 { line(UInt8(ascii: "%"), Int64(count)) } else { line(UInt8(ascii: "*"), Int64(count) * 2) }
    }

    package mutating func set(_ count: Int) {
        line(isRESP3 ? UInt8(ascii: "~") : UInt8(ascii: "*"), Int64(count))
    }

    package mutating func push(_ count: Int) {
        line(isRESP3 ? UInt8(ascii: ">") : UInt8(ascii: "*"), Int64(count))
    }

    /// Writes the header of an array whose length is only known after its elements. The elements begin at `mark`.
    package mutating func insertArray(_ count: Int, at mark: Int) {
        var header = ByteWriter()
        header.writeLiteral("*")
        header.writeDecimal(UInt64(count))
        header.writeLiteral("\r\n")
        header.withUnsafeBytes { buffer.replace(mark..<mark, with: $0) }
    }

    /// Appends bytes that are already encoded.
    @inline(__always) package mutating func raw(_ text: StaticString) {
        buffer.append(UnsafeRawBufferPointer(start: text.utf8Start, count: text.utf8CodeUnitCount))
    }
    package mutating func raw(_ content: [UInt8]) { content.withUnsafeBytes { raw($0) } }
    package mutating func raw(_ content: ArraySlice<UInt8>) { content.withUnsafeBytes { raw($0) } }
    package mutating func raw(_ content: UnsafeRawBufferPointer) { if admits(content.count) { buffer.append(content) } }

    // MARK: Lines

    /// The longest line with a number.
    private static var lineMax: Int { Decimal.digitsMax + 4 }

    private mutating func line(_ kind: UInt8, _ value: Int64) {
        buffer.append(atMost: RESPWriter.lineMax) { fields in
            fields.write(kind)
            if value < 0 { fields.write(UInt8(ascii: "-")) }
            fields.writeDecimal(value.magnitude)
            fields.endLine()
        }
    }

    private mutating func append(_ line: UnsafeBufferPointer<UInt8>, after kind: UInt8) {
        buffer.append(atMost: line.count + 3) { fields in
            fields.write(kind)
            for byte in line { fields.write(byte == 13 || byte == 10 ? 32 : byte) }
            fields.endLine()
        }
    }

    private mutating func endLine() { raw("\r\n") }
}

extension StagedFields {
    @inline(__always) fileprivate mutating func endLine() {
        write(13 as UInt8)
        write(10 as UInt8)
    }
}
