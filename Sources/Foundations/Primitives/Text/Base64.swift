/// Base64 as RFC 4648 defines it.
package struct Base64: Sendable {
    /// Section 4, with padding.
    package static let standard = Base64(lastDigits: "+/", isPadded: true)
    /// Section 5, for URLs and tokens, without padding.
    package static let url = Base64(lastDigits: "-_", isPadded: false)

    private let digits: [UInt8]
    /// The digit value of each byte, or 255 if it is not a digit.
    private let values: [UInt8]
    private let isPadded: Bool

    private init(lastDigits: String, isPadded: Bool) {
        digits = Array("ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789\(lastDigits)".utf8)
        var values = [UInt8](repeating: 255, count: 256)
        for (value, digit) in digits.enumerated() { values[Int(digit)] = UInt8(value) }
        self.values = values
        self.isPadded = isPadded
    }

    package func encode(_ bytes: [UInt8]) -> [UInt8] {
        var text: [UInt8] = []
        text.reserveCapacity((bytes.count + 2) / 3 * 4)
        append(bytes[...], to: &text)
        return text
    }

    package func append(_ bytes: ArraySlice<UInt8>, to text: inout [UInt8]) {
        var index = bytes.startIndex
        while bytes.endIndex - index >= 3 {
            let group = Int(bytes[index]) << 16 | Int(bytes[index + 1]) << 8 | Int(bytes[index + 2])
            text.append(digits[group >> 18])
            text.append(digits[group >> 12 & 63])
            text.append(digits[group >> 6 & 63])
            text.append(digits[group & 63])
            index += 3
        }
        let left = bytes[index...]
        guard let first = left.first else { return }
        let group = Int(first) << 16 | (left.count > 1 ? Int(left[index + 1]) << 8 : 0)
        text.append(digits[group >> 18])
        text.append(digits[group >> 12 & 63])
        if left.count > 1 { text.append(digits[group >> 6 & 63]) }
        if isPadded { text.append(contentsOf: repeatElement(UInt8(ascii: "="), count: 3 - left.count)) }
    }

    /// Returns nil if `text` is not exactly what `encode` would have written, so each value has only one encoding.
    package func decode(_ text: some Collection<UInt8>) -> [UInt8]? {
        // Every token passes here, and generic code takes much longer.
        text.withContiguousStorageIfAvailable(decode) ?? Array(text).withUnsafeBufferPointer(decode)
    }

    private func decode(_ text: UnsafeBufferPointer<UInt8>) -> [UInt8]? {
        guard !isPadded || text.count % 4 == 0 else { return nil }
        let pads = isPadded ? text.suffix(2).count { $0 == UInt8(ascii: "=") } : 0
        let text = UnsafeBufferPointer(rebasing: text.dropLast(pads))
        guard text.count % 4 != 1 else { return nil }
        // All values combined. Only that of a byte which is no digit is above 63.
        var seen: UInt8 = 0
        var unusedBits: UInt8 = 0
        let bytes = [UInt8](unsafeUninitializedCapacity: text.count / 4 * 3 + 3) { bytes, count in
            values.withUnsafeBufferPointer { values in
                func value(at index: Int) -> UInt32 {
                    let value = index < text.count ? values[Int(text[index])] : 0
                    seen |= value
                    return UInt32(value)
                }
                for start in stride(from: 0, to: text.count, by: 4) {
                    let group =
                        value(at: start) << 18 | value(at: start &+ 1) << 12 | value(at: start &+ 2) << 6
                        | value(at: start &+ 3)
                    bytes[count] = UInt8(truncatingIfNeeded: group >> 16)
                    bytes[count &+ 1] = UInt8(truncatingIfNeeded: group >> 8)
                    bytes[count &+ 2] = UInt8(truncatingIfNeeded: group)
                    count &+= 3
                }
            }
            let whole = text.count * 3 / 4
            for index in whole..<count { unusedBits |= bytes[index] }
            count = whole
        }
        return seen < 64 && unusedBits == 0 ? bytes : nil
    }
}
