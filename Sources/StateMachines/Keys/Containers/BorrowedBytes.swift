import Primitives

/// A key, a member or an element where it is stored. It is only valid within the closure or the command that gets it.
package typealias BorrowedBytes = UnsafeBufferPointer<UInt8>

extension BorrowedBytes {
    static var nothing: BorrowedBytes { BorrowedBytes(start: nil, count: 0) }

    /// Lends the text of a number.
    @inline(__always)
    static func digits(of number: Int64, _ body: (BorrowedBytes) -> Void) {
        withUnsafeTemporaryAllocation(of: UInt8.self, capacity: Decimal.digitsMax) { text in
            body(BorrowedBytes(rebasing: text[Decimal.write(number, before: Decimal.digitsMax, in: text)...]))
        }
    }

    @inline(__always)
    func part(_ range: Range<Int>) -> BorrowedBytes { BorrowedBytes(rebasing: self[range]) }

    /// Reads a number at any offset.
    @inline(__always)
    func load<T: BitwiseCopyable>(_: T.Type, at offset: Int) -> T {
        UnsafeRawBufferPointer(self).loadUnaligned(fromByteOffset: offset, as: T.self)
    }

    /// Compares eight bytes at a time.
    @inline(__always)
    func equals(_ other: BorrowedBytes) -> Bool {
        guard count == other.count else { return false }
        // Names that share a prefix, such as `user:17` and `user:18`, usually differ at the end.
        var end = count
        while end > 8 {
            end -= 8
            guard load(UInt64.self, at: end) == other.load(UInt64.self, at: end) else { return false }
        }
        return UnsafeRawBufferPointer(self).firstWord == UnsafeRawBufferPointer(other).firstWord
    }

    /// Compares bytes as unsigned numbers. A prefix precedes the longer string.
    func precedes(_ other: BorrowedBytes) -> Bool {
        let common = Swift.min(count, other.count)
        var position = 0
        while position + 8 <= common {
            let mine = UInt64(bigEndian: load(UInt64.self, at: position))
            let theirs = UInt64(bigEndian: other.load(UInt64.self, at: position))
            if mine != theirs { return mine < theirs }
            position += 8
        }
        while position < common {
            if self[position] != other[position] { return self[position] < other[position] }
            position += 1
        }
        return count < other.count
    }
}

extension UnsafeRawBufferPointer {
    /// Up to eight leading bytes as a little-endian number. Overlapping loads take the place of a loop.
    @inline(__always)
    package var firstWord: UInt64 {
        if count >= 8 { return UInt64(littleEndian: loadUnaligned(as: UInt64.self)) }
        if count >= 4 {
            let low = UInt32(littleEndian: loadUnaligned(as: UInt32.self))
            let high = UInt32(littleEndian: loadUnaligned(fromByteOffset: count - 4, as: UInt32.self))
            return UInt64(low) | UInt64(high) &<< UInt64(8 * (count - 4))
        }
        @inline(__always) func byte(_ index: Int) -> UInt64 { UInt64(self[index]) &<< UInt64(8 * index) }
        return count > 0 ? byte(0) | byte(count / 2) | byte(count - 1) : 0
    }
}

extension UnsafeMutableRawBufferPointer {
    @inline(__always)
    func put(_ content: BorrowedBytes, at offset: Int) {
        UnsafeMutableRawBufferPointer(rebasing: self[offset..<offset + content.count])
            .copyMemory(from: UnsafeRawBufferPointer(content))
    }

    @inline(__always)
    func move(_ part: Range<Int>, by shift: Int) {
        guard shift != 0, !part.isEmpty else { return }
        put(BorrowedBytes(rebasing: assumingMemoryBound(to: UInt8.self)[part]), at: part.lowerBound + shift)
    }
}

extension ByteWriter {
    /// Writes a varint length, then the bytes.
    mutating func writeBytes(_ content: BorrowedBytes) {
        writeVarint(UInt64(content.count))
        writeRaw(UnsafeRawBufferPointer(content))
    }
}

extension ByteReader {
    /// Reads what `writeBytes` wrote, without a copy.
    mutating func borrowBytes(_ name: StaticStringName) throws(DecodeError) -> BorrowedBytes {
        try readRaw(count: try readCount(limit: remaining, name)).assumingMemoryBound(to: UInt8.self)
    }
}

/// These keep the capacity close to the count. An array that grows by itself doubles, and a quarter of all memory would
/// be empty.
extension [UInt8] {
    mutating func lengthen(by amount: Int) {
        let wanted = count + amount
        if wanted > capacity { reserveCapacity(wanted + Swift.max(16, wanted / 8)) }
        append(contentsOf: repeatElement(0, count: amount))
    }

    mutating func shorten(by amount: Int) {
        removeLast(amount)
        if capacity > 512, count < capacity / 2 { trim() }
    }

    /// True if there is too little spare capacity to be worth freeing.
    var isTight: Bool { capacity <= count + 32 }

    /// Frees the capacity that is not used.
    mutating func trim() {
        if !isTight { self = withUnsafeBufferPointer { [UInt8]($0) } }
    }
}
