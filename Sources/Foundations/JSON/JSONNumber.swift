/// A non-negative JSON number with a fraction or an exponent. It is evaluated in decimal, because a `Double` would
/// round large offsets.
package struct JSONNumber {
    package private(set) var wholePart: UInt64 = 0
    private var hasFraction = false

    /// Nil if the number is not whole.
    package var exact: UInt64? { hasFraction ? nil : wholePart }

    /// Returns nil if the number is negative or too large.
    ///
    /// - Parameter text: a number that a `JSONScanner` has validated.
    package init?(_ text: Slice<UnsafeRawBufferPointer>) {
        let mantissa = text.prefix { $0 | 0x20 != UInt8(ascii: "e") }
        let digits = mantissa.map { $0 &- UInt8(ascii: "0") }.filter { $0 < 10 }
        guard digits.contains(where: { $0 > 0 }) else { return }
        let power = text.dropFirst(mantissa.count + 1)
        guard text.first != UInt8(ascii: "-"),
            let exponent = power.isEmpty ? 0 : Int16(String(decoding: power, as: UTF8.self))
        else { return nil }
        let point = max(0, mantissa.prefix { $0 != UInt8(ascii: ".") }.count + Int(exponent))
        for index in 0..<point {
            let digit = index < digits.count ? UInt64(digits[index]) : 0
            guard wholePart <= (UInt64.max - digit) / 10 else { return nil }
            wholePart = wholePart * 10 + digit
        }
        hasFraction = digits.dropFirst(point).contains { $0 > 0 }
    }
}
