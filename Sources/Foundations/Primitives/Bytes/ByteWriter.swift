/// Appends little-endian integers, varints, text and length-prefixed bytes to an array.
///
/// An array takes about 100 instructions to append a few bytes. The writer therefore *stages* short pieces in itself,
/// which takes 5 to 25, and appends them together. A short result is allocated once, with its exact size. The stage
/// makes a writer large, so pass it `inout`, and keep none for each connection or message.
///
/// Varints are not inlined. The optimizer is very slow on an encoder with many of their loops.
public struct ByteWriter {
    @usableFromInline typealias Stage = InlineArray<384, UInt8>

    /// The bytes before those of the stage.
    @usableFromInline var array: [UInt8]
    @usableFromInline var stagedCount = 0
    @usableFromInline var stage = Stage(repeating: 0)

    @inlinable @inline(__always) package init(_ bytes: consuming [UInt8] = []) { array = bytes }

    /// For a result that is likely to be longer than the stage.
    @inlinable @inline(__always) package init(capacity: Int) {
        array = []
        array.reserveCapacity(capacity)
    }

    @inlinable @inline(__always) package var count: Int { array.count + stagedCount }

    /// Everything that was written. Each access after a write costs an append.
    @inlinable package var bytes: [UInt8] {
        @inline(__always) mutating get {
            if stagedCount > 0 { flush() }
            return array
        }
        @inline(__always) _modify {
            if stagedCount > 0 { flush() }
            yield &array
        }
    }

    /// Returns everything that was written, and leaves the writer empty.
    @inlinable @inline(__always) package mutating func take() -> [UInt8] { exchange(&bytes, with: []) }

    /// Lends everything that was written. If it is short, that needs no array.
    @inlinable @inline(__always)
    package mutating func withUnsafeBytes<R>(_ body: (UnsafeRawBufferPointer) -> R) -> R {
        guard array.isEmpty else { return bytes.withUnsafeBytes(body) }
        let count = stagedCount
        return withUnsafeMutableBytes(of: &stage) { body(UnsafeRawBufferPointer(start: $0.baseAddress, count: count)) }
    }

    /// Makes space for about this many further bytes.
    @inline(never) package mutating func reserve(_ extra: Int) {
        // Growing only as far as asked would copy everything for each further call.
        if count + extra > array.capacity { array.reserveCapacity(max(count + extra, 2 * array.capacity)) }
    }

    /// Keeps the capacity.
    @inlinable @inline(__always) package mutating func removeAll() {
        stagedCount = 0
        if !array.isEmpty { array.removeAll(keepingCapacity: true) }
    }

    // MARK: The stage

    @inlinable @inline(__always) var free: Int { Stage.count &- stagedCount }

    /// Lets `fill` write up to `limit` bytes, which must be few. It returns how many it has written.
    @inlinable @inline(__always)
    mutating func stage(atMost limit: Int, _ fill: (UnsafeMutableRawPointer) -> Int) {
        assert(limit <= Stage.count, "the piece fits into an empty stage")
        if limit > free { flush() }
        let start = stagedCount
        stagedCount = start &+ withUnsafeMutableBytes(of: &stage) { fill($0.baseAddress.unsafelyUnwrapped + start) }
        assert(stagedCount - start <= limit, "the piece is no longer than announced")
    }

    /// - Parameter extra: how many bytes are about to follow.
    @usableFromInline @inline(never)
    mutating func flush(reserving extra: Int = 0) {
        let count = exchange(&stagedCount, with: 0)
        if extra > 0, array.capacity == 0 { array.reserveCapacity(count + extra) }
        guard count > 0 else { return }
        withUnsafeMutableBytes(of: &stage) { stage in
            let staged = UnsafeRawBufferPointer(start: stage.baseAddress, count: count)
            if array.capacity == 0 { array = [UInt8](staged) } else { array.append(contentsOf: staged) }
        }
    }

    @usableFromInline @inline(never)
    mutating func writeLong(_ content: UnsafeRawBufferPointer) {
        // A short end often follows, which must not make the array grow.
        flush(reserving: content.count + 64)
        array.append(contentsOf: content)
    }

    // MARK: Numbers

    @inlinable @inline(__always) package mutating func write(_ value: UInt8) {
        stage(atMost: 1) { target in
            target.storeBytes(of: value, as: UInt8.self)
            return 1
        }
    }

    @inlinable @inline(__always) package mutating func write<T: FixedWidthInteger>(_ value: T) {
        Swift.withUnsafeBytes(of: value.littleEndian) { writeRaw($0) }
    }

    @usableFromInline @inline(never)
    package mutating func writeVarint(_ value: UInt64) { writeFields(atMost: 1) { $0.writeVarint(value) } }

    /// Writes the digits.
    @inline(never)
    package mutating func writeDecimal(_ value: UInt64) {
        withUnsafeTemporaryAllocation(of: UInt8.self, capacity: Decimal.digitsMax) { text in
            let start = Decimal.write(value, before: Decimal.digitsMax, in: text)
            writeRaw(UnsafeRawBufferPointer(UnsafeMutableBufferPointer(rebasing: text[start...])))
        }
    }

    /// Overwrites four bytes at `offset`. Used for lengths that are only known after the body was written.
    package mutating func overwrite(_ value: UInt32, at offset: Int) {
        precondition(offset >= 0 && offset + 4 <= count, "only written bytes are overwritten")
        let start = offset - array.count
        guard start < 0 else {
            return withUnsafeMutableBytes(of: &stage) {
                $0.storeBytes(of: value.littleEndian, toByteOffset: start, as: UInt32.self)
            }
        }
        if start > -4 { flush() }
        array.withUnsafeMutableBytes { $0.storeBytes(of: value.littleEndian, toByteOffset: offset, as: UInt32.self) }
    }

    /// Replaces the byte at `offset` with a varint, and moves the later bytes if that is longer.
    @inline(never) package mutating func replaceByte(at offset: Int, withVarint value: UInt64) {
        precondition(offset >= 0 && offset < count, "only a written byte is replaced")
        var (rest, start) = (value, offset - array.count)
        while start >= 0, rest < 0x80 || free > 0 {
            let isLast = rest < 0x80
            let moved = stagedCount - start
            withUnsafeMutableBytes(of: &stage) { stage in
                let place = stage.baseAddress.unsafelyUnwrapped + start
                if !isLast { (place + 1).copyMemory(from: place, byteCount: moved) }
                place.storeBytes(of: UInt8(truncatingIfNeeded: isLast ? rest : rest | 0x80), as: UInt8.self)
            }
            if isLast { return }
            (rest, start, stagedCount) = (rest >> 7, start + 1, stagedCount + 1)
        }
        var index = array.count + start
        if start >= 0 { flush() }
        while rest >= 0x80 {
            array.insert(UInt8(truncatingIfNeeded: rest) | 0x80, at: index)
            (rest, index) = (rest >> 7, index + 1)
        }
        array[index] = UInt8(rest)
    }

    // MARK: Bytes and text

    @inlinable @inline(__always) package mutating func writeRaw(_ content: UnsafeRawBufferPointer) {
        guard content.count <= free else { return writeLong(content) }
        guard let source = content.baseAddress else { return }
        stage(atMost: content.count) { target in
            target.copyMemory(from: source, byteCount: content.count)
            return content.count
        }
    }

    @inline(never) package mutating func writeRaw(_ content: [UInt8]) { content.withUnsafeBytes { writeRaw($0) } }

    @inline(never) package mutating func writeRaw(_ content: ArraySlice<UInt8>) {
        content.withUnsafeBytes { writeRaw($0) }
    }

    @inlinable package mutating func writeRaw(_ content: some Sequence<UInt8>) {
        if content.withContiguousStorageIfAvailable({ writeRaw(UnsafeRawBufferPointer($0)) }) != nil { return }
        bytes.append(contentsOf: content)
    }

    @inlinable @inline(__always) package mutating func writeLiteral(_ text: StaticString) {
        writeRaw(UnsafeRawBufferPointer(start: text.utf8Start, count: text.utf8CodeUnitCount))
    }

    /// Writes the text as UTF-8, without its length.
    @inline(never) package mutating func writeText(_ text: consuming String) {
        text.withUTF8 { writeRaw(UnsafeRawBufferPointer($0)) }
    }

    /// Writes a varint length, then the bytes.
    @inline(never) package mutating func writeBytes(_ content: UnsafeRawBufferPointer) {
        writeVarint(UInt64(truncatingIfNeeded: content.count))
        writeRaw(content)
    }

    @inline(never) package mutating func writeBytes(_ content: [UInt8]) { content.withUnsafeBytes { writeBytes($0) } }

    @inline(never) package mutating func writeBytes(_ content: ArraySlice<UInt8>) {
        content.withUnsafeBytes { writeBytes($0) }
    }

    /// Writes a varint length, then the text as UTF-8.
    @inline(never) package mutating func writeString(_ text: consuming String) {
        text.withUTF8 { writeBytes(UnsafeRawBufferPointer($0)) }
    }
}

extension [UInt8] {
    /// Appends what `body` writes.
    @inlinable @inline(__always)
    package mutating func write(_ body: (inout ByteWriter) -> Void) {
        var writer = ByteWriter(exchange(&self, with: []))
        body(&writer)
        self = writer.take()
    }
}
