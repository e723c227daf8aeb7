/// Bytes that grow by small pieces, in memory that is used again after `removeAll`.
///
/// An append takes about 20 instructions, against 100 for an array. Unlike a `ByteWriter`, a buffer is small, and its
/// bytes are always in one piece.
public struct OutputBuffer: Sendable {
    /// Its length is the capacity. The bytes from `storedCount` on mean nothing.
    @usableFromInline var storage: [UInt8]
    @usableFromInline var storedCount: Int

    /// Begins with these bytes, and shares their memory until it is changed.
    @inlinable @inline(__always) package init(_ bytes: consuming [UInt8] = []) {
        storedCount = bytes.count
        storage = bytes
    }

    @inlinable @inline(__always) package var count: Int { storedCount }
    @inlinable @inline(__always) package var isEmpty: Bool { storedCount == 0 }
    @inlinable @inline(__always) package var capacity: Int { storage.count }

    // MARK: Reading

    @inlinable @inline(__always) package var first: UInt8? { isEmpty ? nil : storage[0] }

    @inlinable @inline(__always)
    package func withUnsafeBytes<R, Failure: Error>(_ body: (UnsafeRawBufferPointer) throws(Failure) -> R)
        throws(Failure) -> R
    {
        try storage.withUnsafeBufferPointer { all throws(Failure) in
            try body(UnsafeRawBufferPointer(start: all.baseAddress, count: storedCount))
        }
    }

    /// Shares the buffer's memory. While the slice is alive, a change of the buffer copies that memory first.
    @inlinable @inline(__always) package var slice: ArraySlice<UInt8> { storage[..<storedCount] }

    /// A copy without unused memory.
    package var array: [UInt8] { storedCount == capacity ? storage : withUnsafeBytes { [UInt8]($0) } }

    /// Returns the bytes with all of the buffer's memory, and leaves it empty.
    package mutating func take() -> [UInt8] {
        var bytes: [UInt8] = exchange(&storage, with: [])
        let unused: Int = bytes.count - exchange(&storedCount, with: 0)
        if unused > 0 { bytes.removeLast(unused) }
        return bytes
    }

    // MARK: Appending

    /// Lets `fill` write up to `limit` bytes.
    @inlinable @inline(__always)
    package mutating func append(atMost limit: Int, _ fill: (inout StagedFields) -> Void) {
        reserve(limit)
        let start: Int = storedCount
        storedCount = storage.withUnsafeMutableBufferPointer { all in
            let base = UnsafeMutableRawPointer(all.baseAddress.unsafelyUnwrapped)
            var fields = StagedFields(at: base + start)
            fill(&fields)
            return fields.next - base
        }
        assert(storedCount - start <= limit, "the piece is no longer than announced")
    }

    @inlinable @inline(__always) package mutating func append(_ byte: UInt8) { append(atMost: 1) { $0.write(byte) } }

    @inlinable @inline(__always) package mutating func append(_ bytes: UnsafeRawBufferPointer) {
        append(atMost: bytes.count) { $0.writeRaw(bytes) }
    }

    @inline(never) package mutating func append(_ bytes: [UInt8]) { bytes.withUnsafeBytes { append($0) } }

    /// Makes space for this many further bytes. The capacity at least doubles, but not beyond `ceiling`.
    @inlinable @inline(__always) package mutating func reserve(_ extra: Int, doublingUpTo ceiling: Int = .max) {
        if extra > capacity &- storedCount { grow(by: extra, ceiling) }
    }

    @usableFromInline @inline(never) mutating func grow(by extra: Int, _ ceiling: Int) {
        // A short end often follows a long piece, which must not be copied again for it.
        let size: Int = max(storedCount + extra + 64, min(2 * capacity, ceiling))
        storage = withUnsafeBytes { bytes in
            [UInt8](unsafeUninitializedCapacity: size) { memory, count in
                UnsafeMutableRawBufferPointer(memory).copyMemory(from: bytes)
                count = size
            }
        }
    }

    // MARK: Changing

    /// Replaces the bytes of a range, and moves those behind it.
    package mutating func replace(_ range: Range<Int>, with bytes: UnsafeRawBufferPointer) {
        precondition(range.lowerBound >= 0 && range.upperBound <= storedCount, "only written bytes are replaced")
        let tail: Int = storedCount - range.upperBound
        reserve(max(0, bytes.count - range.count))
        storedCount = range.lowerBound
        append(atMost: bytes.count + tail) { fields in
            (fields.next + bytes.count).copyMemory(from: fields.next + range.count, byteCount: tail)
            fields.writeRaw(bytes)
            fields.next += tail
        }
    }

    /// Keeps the first `count` bytes.
    @inlinable @inline(__always) package mutating func truncate(to count: Int) {
        precondition(count >= 0 && count <= storedCount, "only written bytes are kept")
        storedCount = count
    }

    /// Frees the memory too, if it is more than `limit` bytes.
    @inlinable @inline(__always) package mutating func removeAll(keepingUpTo limit: Int) {
        storedCount = 0
        if capacity > limit { storage = [] }
    }
}
