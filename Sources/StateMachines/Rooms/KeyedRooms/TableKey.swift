/// A row key. It does not own its memory.
struct TableKey {
    let bytes: UnsafeRawBufferPointer

    init(_ bytes: UnsafeRawBufferPointer) { self.bytes = bytes }

    /// Nil if the encoded body has no key.
    init?(in body: UnsafeRawBufferPointer) {
        guard let range = MessageBody.keyRange(in: body) else { return nil }
        bytes = UnsafeRawBufferPointer(rebasing: body[range])
    }

    /// The first 16 bytes, padded with zeros. If two fences differ, they sort in the same order as their keys.
    var fence: UInt128 { UInt128(word(at: 0)) << 64 | UInt128(word(at: 8)) }

    /// A one-byte hash. Keys that are chosen to collide only make a search look at each row of one block.
    var tag: UInt8 {
        var hash = UInt64(bytes.count)
        for start in stride(from: 0, to: bytes.count, by: 8) {
            hash = (hash ^ word(at: start)) &* 0x9e37_79b9_7f4a_7c15
            hash ^= hash >> 32
        }
        return UInt8(truncatingIfNeeded: (hash &* 0x9e37_79b9_7f4a_7c15) >> 56)
    }

    /// Returns a negative number if this key is before the other one, and 0 if they are equal.
    func compare(_ other: TableKey) -> Int {
        for start in stride(from: 0, to: min(bytes.count, other.bytes.count), by: 8) {
            let (own, theirs) = (word(at: start), other.word(at: start))
            if own != theirs { return own < theirs ? -1 : 1 }
        }
        return bytes.count - other.bytes.count
    }

    /// The eight bytes at `start`, padded with zeros, as a big-endian number.
    @inline(__always)
    private func word(at start: Int) -> UInt64 {
        let left = bytes.count - start
        if left >= 8 { return bytes.loadUnaligned(fromByteOffset: start, as: UInt64.self).bigEndian }
        guard left > 0 else { return 0 }
        let padding = UInt64(8 * (8 - left))
        guard bytes.count >= 8 else { return bytes.reduce(0) { $0 << 8 | UInt64($1) } << padding }
        return bytes.loadUnaligned(fromByteOffset: bytes.count - 8, as: UInt64.self).bigEndian << padding
    }
}
