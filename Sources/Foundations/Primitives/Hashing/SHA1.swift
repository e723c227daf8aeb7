/// A SHA-1 digest (FIPS 180-4), for Redis scripts and WebSocket handshakes. It is too weak for security purposes.
package struct SHA1: Hashable, Sendable {
    private var a: UInt32 = 0x6745_2301
    private var b: UInt32 = 0xefcd_ab89
    private var c: UInt32 = 0x98ba_dcfe
    private var d: UInt32 = 0x1032_5476
    private var e: UInt32 = 0xc3d2_e1f0

    package init(_ bytes: UnsafeRawBufferPointer) {
        let whole = bytes.count & ~63
        withUnsafeTemporaryAllocation(of: UInt32.self, capacity: 80) { words in
            for start in stride(from: 0, to: whole, by: 64) {
                add(UnsafeRawBufferPointer(rebasing: bytes[start..<start + 64]), words)
            }
            // Padding: a 1 bit, zeros and the length in bits fill the last one or two blocks.
            withUnsafeTemporaryAllocation(byteCount: 128, alignment: 8) { end in
                let rest = bytes.count - whole
                let count = rest < 56 ? 64 : 128
                end.initializeMemory(as: UInt8.self, repeating: 0)
                if rest > 0 { end.copyMemory(from: UnsafeRawBufferPointer(rebasing: bytes[whole...])) }
                end[rest] = 0x80
                end.storeBytes(of: UInt64(bytes.count * 8).bigEndian, toByteOffset: count - 8, as: UInt64.self)
                for start in stride(from: 0, to: count, by: 64) {
                    add(UnsafeRawBufferPointer(rebasing: end[start..<start + 64]), words)
                }
            }
        }
    }

    package init(_ bytes: [UInt8]) { self = bytes.withUnsafeBytes { SHA1($0) } }

    private mutating func add(_ block: UnsafeRawBufferPointer, _ words: UnsafeMutableBufferPointer<UInt32>) {
        for index in 0..<16 {
            words[index] = UInt32(bigEndian: block.loadUnaligned(fromByteOffset: index * 4, as: UInt32.self))
        }
        for index in 16..<80 {
            words[index] = SHA1.rotate(
                words[index - 3] ^ words[index - 8] ^ words[index - 14] ^ words[index - 16],
                by: 1
            )
        }
        let before = self
        for index in 0..<20 { step((b & c) | (~b & d), 0x5a82_7999, words[index]) }
        for index in 20..<40 { step(b ^ c ^ d, 0x6ed9_eba1, words[index]) }
        for index in 40..<60 { step((b & c) | (b & d) | (c & d), 0x8f1b_bcdc, words[index]) }
        for index in 60..<80 { step(b ^ c ^ d, 0xca62_c1d6, words[index]) }
        a &+= before.a
        b &+= before.b
        c &+= before.c
        d &+= before.d
        e &+= before.e
    }

    @inline(__always)
    private mutating func step(_ mixed: UInt32, _ constant: UInt32, _ word: UInt32) {
        let next = SHA1.rotate(a, by: 5) &+ mixed &+ e &+ constant &+ word
        e = d
        d = c
        c = SHA1.rotate(b, by: 30)
        b = a
        a = next
    }

    @inline(__always)
    private static func rotate(_ word: UInt32, by count: UInt32) -> UInt32 { word << count | word >> (32 - count) }

    /// The 20 bytes of the digest.
    package var bytes: [UInt8] {
        withUnsafeBytes(of: (a.bigEndian, b.bigEndian, c.bigEndian, d.bigEndian, e.bigEndian)) { Array($0) }
    }

    // MARK: Text

    /// 40 digits in lower case.
    package var hexadecimal: [UInt8] { Hex.encode(bytes) }

    /// Reads 40 digits in any case. Returns nil for anything else.
    package init?(hexadecimal text: UnsafeRawBufferPointer) {
        func word(_ index: Int) -> UInt32? {
            Hex.value(ofEight: UInt64(littleEndian: text.loadUnaligned(fromByteOffset: 8 * index, as: UInt64.self)))
        }
        guard text.count == 40, let a = word(0), let b = word(1), let c = word(2), let d = word(3), let e = word(4)
        else { return nil }
        (self.a, self.b, self.c, self.d, self.e) = (a, b, c, d, e)
    }

    /// See `QuickHash`.
    package func _rawHashValue(seed: Int) -> Int {
        QuickHash.key(UInt64(a) << 32 | UInt64(b), UInt64(c) << 32 | UInt64(d), seed: seed)
    }
}
