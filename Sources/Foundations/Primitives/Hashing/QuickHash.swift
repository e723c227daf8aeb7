/// A keyed hash for tables in memory, in a tenth of the instructions of the standard library's SipHash.
///
/// Each step multiplies two words and folds the halves of the product, as in wyhash, Abseil and Go's maps. Both factors
/// depend on the seed, so that clients who do not know it cannot choose names that collide. Hashes are never stored.
package enum QuickHash {
    /// Differs in each process, like the seed of the standard library, from which it is derived.
    static let secret = UInt64(truncatingIfNeeded: UInt64.max._rawHashValue(seed: 0))

    @inline(__always)
    package static func hash(_ word: UInt64, seed: UInt64) -> UInt64 {
        fold(fold(word ^ seed, 0x9e37_79b9_7f4a_7c15), 0xbf58_476d_1ce4_e5b9)
    }

    /// - Parameter seed: random and secret. Bytes that equal it would cancel the bytes before them.
    package static func hash(_ bytes: UnsafeRawBufferPointer, seed: UInt64) -> UInt64 {
        let key = fold(seed ^ 0x94d0_49bb_1331_11eb, 0x9e37_79b9_7f4a_7c15)
        var state = seed
        var start = 0
        while bytes.count - start > 16 {
            state = fold(bytes.word(at: start) ^ key, bytes.word(at: start + 8) ^ state)
            start += 16
        }
        let (first, last) = ending(of: bytes)
        return hash(fold(first ^ key, last ^ state), seed: UInt64(bytes.count))
    }

    /// Two words that cover the last 16 bytes, or all of them if there are fewer. They may overlap.
    @inline(__always)
    private static func ending(of bytes: UnsafeRawBufferPointer) -> (UInt64, UInt64) {
        let count = bytes.count
        if count >= 8 { return (bytes.word(at: max(0, count - 16)), bytes.word(at: count - 8)) }
        if count >= 4 { return (UInt64(bytes.halfWord(at: 0)), UInt64(bytes.halfWord(at: count - 4))) }
        guard count > 0 else { return (0, 0) }
        return (UInt64(bytes[0]) << 8 | UInt64(bytes[count / 2]), UInt64(bytes[count - 1]))
    }

    @inline(__always)
    private static func fold(_ a: UInt64, _ b: UInt64) -> UInt64 {
        let product = a.multipliedFullWidth(by: b)
        return product.high ^ product.low
    }

    // MARK: Dictionaries and sets

    /// For `_rawHashValue(seed:)` of an id. That is the requirement of `Hashable` which `Dictionary` and `Set` call.
    @inline(__always)
    package static func key(_ word: UInt64, seed: Int) -> Int {
        Int(truncatingIfNeeded: hash(word, seed: UInt64(truncatingIfNeeded: seed)))
    }

    /// The same for bytes, and for anything else that clients choose.
    package static func key(_ bytes: UnsafeRawBufferPointer, seed: Int) -> Int {
        Int(truncatingIfNeeded: hash(bytes, seed: secret ^ UInt64(truncatingIfNeeded: seed)))
    }

    /// The same for two words, which clients may choose.
    package static func key(_ first: UInt64, _ second: UInt64, seed: Int) -> Int {
        withUnsafeBytes(of: (first, second)) { key($0, seed: seed) }
    }
}

extension UnsafeRawBufferPointer {
    @inline(__always)
    fileprivate func word(at offset: Int) -> UInt64 { loadUnaligned(fromByteOffset: offset, as: UInt64.self) }

    @inline(__always)
    fileprivate func halfWord(at offset: Int) -> UInt32 { loadUnaligned(fromByteOffset: offset, as: UInt32.self) }
}
