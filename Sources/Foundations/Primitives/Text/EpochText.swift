/// A room's epoch on the wire: lower-case hexadecimal without leading zeros. For clients, it is an opaque string.
package enum EpochText {
    package static func of(_ epoch: UInt64) -> String { String(epoch, radix: 16) }

    package static func append(_ epoch: UInt64, to out: inout [UInt8]) {
        withDigits(of: epoch) { out.append(contentsOf: $0) }
    }

    @inline(never) package static func write(_ epoch: UInt64, to out: inout ByteWriter) {
        withDigits(of: epoch) { out.writeRaw($0) }
    }

    /// Lends the text.
    @inline(__always) package static func withDigits(of epoch: UInt64, _ body: (UnsafeRawBufferPointer) -> Void) {
        let text = (digits(of: epoch >> 32), digits(of: epoch & 0xFFFF_FFFF))
        let zeros = (epoch | 1).leadingZeroBitCount / 4
        withUnsafeBytes(of: text) { body(UnsafeRawBufferPointer(rebasing: $0[zeros...])) }
    }

    /// The eight digits of 32 bits, in the order in which they are stored.
    @inline(__always) package static func digits(of bits: UInt64) -> UInt64 {
        let ones: UInt64 = 0x0101_0101_0101_0101
        var values = (bits | bits << 16) & 0x0000_FFFF_0000_FFFF
        values = (values | values << 8) & 0x00FF_00FF_00FF_00FF
        values = (values | values << 4) & 0x0F0F_0F0F_0F0F_0F0F
        // Values above 9 overflow their four bits when 6 is added. Their letters begin 39 characters after the digits.
        let letters = (values &+ ones &* 6) >> 4 & ones
        return (values &+ ones &* 48 &+ letters &* 39).bigEndian
    }

    /// Returns nil for text that `append` would not write.
    package static func parse(_ text: ArraySlice<UInt8>) -> UInt64? {
        guard !text.isEmpty, text.count <= 16, text.count == 1 || text.first != UInt8(ascii: "0") else { return nil }
        var epoch: UInt64 = 0
        for byte in text {
            switch byte {
            case UInt8(ascii: "0")...UInt8(ascii: "9"): epoch = epoch << 4 | UInt64(byte - UInt8(ascii: "0"))
            case UInt8(ascii: "a")...UInt8(ascii: "f"): epoch = epoch << 4 | UInt64(byte - UInt8(ascii: "a") + 10)
            default: return nil
            }
        }
        return epoch
    }
}
