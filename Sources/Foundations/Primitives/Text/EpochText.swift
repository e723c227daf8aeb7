/// A room's epoch on the wire: lower-case hexadecimal without leading zeros. For clients, it is an opaque string.
package enum EpochText {
    package static func of(_ epoch: UInt64) -> String { String(epoch, radix: 16) }

    package static func append(_ epoch: UInt64, to out: inout [UInt8]) {
        let digits: StaticString = "0123456789abcdef"
        let count = max(1, 16 - epoch.leadingZeroBitCount / 4)
        withUnsafeTemporaryAllocation(byteCount: 16, alignment: 1) { text in
            for place in 0..<16 { text[place] = digits.utf8Start[Int(epoch >> (60 - 4 * place) & 15)] }
            out.append(contentsOf: UnsafeRawBufferPointer(rebasing: text.suffix(count)))
        }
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
