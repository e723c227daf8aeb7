/// An error while decoding bytes.
public enum DecodeError: Error, Equatable {
    /// There are fewer bytes than the field needs.
    case truncated
    /// A length or count exceeds the limit of its field.
    case tooLong(field: StaticStringName, length: Int, limit: Int)
    /// A tag, version or value is unknown to this build.
    case unknown(field: StaticStringName, value: UInt64)
    /// There are bytes after the last field.
    case trailingBytes(Int)
    /// The content of a field is invalid.
    case malformed(StaticStringName)
}

/// A `StaticString` that can be compared, so that decode errors are equatable.
public struct StaticStringName: Equatable, Sendable, ExpressibleByStringLiteral, CustomStringConvertible {
    package let name: StaticString

    /// Creates a name from a string literal.
    public init(stringLiteral value: StaticString) { self.name = value }

    /// Compares the text.
    public static func == (a: StaticStringName, b: StaticStringName) -> Bool { a.description == b.description }

    /// The text of the name.
    public var description: String { name.description }
}

/// Reads values that `ByteWriter` has written, from borrowed memory. All reads are checked, and invalid input never
/// traps.
///
/// A reader is only valid inside the `withUnsafeBytes` closure that provides the buffer.
public struct ByteReader {
    @usableFromInline let base: UnsafeRawBufferPointer
    @usableFromInline package var position: Int

    @inlinable package init(_ base: UnsafeRawBufferPointer) {
        self.base = base
        self.position = 0
    }

    @inlinable package var remaining: Int { base.count - position }
    @inlinable package var isAtEnd: Bool { position == base.count }

    @inlinable @inline(__always) package mutating func readByte() throws(DecodeError) -> UInt8 {
        guard position < base.count else { throw .truncated }
        defer { position += 1 }
        return base[position]
    }

    // This is not a generic function, because the optimizer does not specialize it across modules, which cost 3 % of a
    // publish.
    @inlinable package mutating func read(_: UInt16.Type = UInt16.self) throws(DecodeError) -> UInt16 {
        guard remaining >= 2 else { throw .truncated }
        defer { position += 2 }
        return UInt16(littleEndian: base.loadUnaligned(fromByteOffset: position, as: UInt16.self))
    }

    @inlinable package mutating func read(_: UInt32.Type = UInt32.self) throws(DecodeError) -> UInt32 {
        guard remaining >= 4 else { throw .truncated }
        defer { position += 4 }
        return UInt32(littleEndian: base.loadUnaligned(fromByteOffset: position, as: UInt32.self))
    }

    @inlinable @inline(__always)
    package mutating func read(_: UInt64.Type = UInt64.self) throws(DecodeError) -> UInt64 {
        guard remaining >= 8 else { throw .truncated }
        defer { position += 8 }
        return UInt64(littleEndian: base.loadUnaligned(fromByteOffset: position, as: UInt64.self))
    }

    @inlinable package mutating func readVarint() throws(DecodeError) -> UInt64 {
        guard position < base.count, base[position] < 0x80 else { return try readLongVarint() }
        defer { position += 1 }
        return UInt64(base[position])
    }

    @usableFromInline @inline(never) mutating func readLongVarint() throws(DecodeError) -> UInt64 {
        try readVarintInline()
    }

    /// `readVarint` without a call, for the few decoders that run for every entry.
    @inlinable @inline(__always) package mutating func readVarintInline() throws(DecodeError) -> UInt64 {
        guard position < base.count else { throw .truncated }
        var (byte, next, shift): (UInt8, Int, UInt64) = (base[position], position &+ 1, 7)
        var value = UInt64(byte & 0x7f)
        while byte >= 0x80 {
            guard next < base.count else { throw .truncated }
            byte = base[next]
            if shift == 63, byte > 1 { throw .malformed("varint") }
            value |= UInt64(byte & 0x7f) &<< shift
            (next, shift) = (next &+ 1, shift &+ 7)
        }
        position = next
        return value
    }

    /// Reads a varint that is a count or a length. Throws if it exceeds `limit`, so that nothing is allocated for it.
    @inlinable package mutating func readCount(
        limit: Int,
        _ field: StaticStringName
    ) throws(DecodeError) -> Int {
        let value = try readVarint()
        guard value <= UInt64(limit) else {
            throw .tooLong(field: field, length: Int(clamping: value), limit: limit)
        }
        return Int(value)
    }

    @inlinable package mutating func readRaw(count: Int) throws(DecodeError) -> UnsafeRawBufferPointer {
        guard count >= 0, remaining >= count else { throw .truncated }
        defer { position += count }
        return UnsafeRawBufferPointer(rebasing: base[position..<(position + count)])
    }

    /// Reads what `writeBytes` wrote, without a copy.
    @inlinable @inline(__always) package mutating func readBytesInPlace() throws(DecodeError) -> UnsafeRawBufferPointer
    {
        let length: UInt64 = try readVarintInline()
        guard length <= UInt64(truncatingIfNeeded: base.count &- position) else { throw .truncated }
        let count = Int(truncatingIfNeeded: length)
        defer { position &+= count }
        return UnsafeRawBufferPointer(start: base.baseAddress.unsafelyUnwrapped + position, count: count)
    }

    @usableFromInline @inline(never)
    package mutating func readBytes(
        limit: Int,
        _ field: StaticStringName = "bytes"
    ) throws(DecodeError) -> [UInt8] {
        let count = try readCount(limit: limit, field)
        return [UInt8](try readRaw(count: count))
    }

    @usableFromInline @inline(never)
    package mutating func readString(
        limit: Int,
        _ field: StaticStringName = "string"
    ) throws(DecodeError) -> String {
        let count = try readCount(limit: limit, field)
        let raw = try readRaw(count: count)
        guard let text = String(validating: raw, as: UTF8.self) else { throw .malformed(field) }
        return text
    }

    /// Throws if there are bytes left. A decoder that ignored them would hide a version mismatch.
    @inlinable @inline(__always) package func expectEnd() throws(DecodeError) {
        guard isAtEnd else { throw .trailingBytes(remaining) }
    }
}

extension [UInt8] {
    /// Decodes a value that fills the whole array. Throws if bytes are left.
    package func decoded<T>(_ body: (inout ByteReader) throws(DecodeError) -> T) throws(DecodeError) -> T {
        let outcome = withUnsafeBytes { raw -> Result<T, DecodeError> in
            var reader = ByteReader(raw)
            do throws(DecodeError) {
                let value = try body(&reader)
                try reader.expectEnd()
                return .success(value)
            } catch {
                return .failure(error)
            }
        }
        return try outcome.get()
    }
}
