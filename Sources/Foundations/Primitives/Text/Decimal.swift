/// Converts between numbers and text by the same strict rules as Redis.
package enum Decimal {
    /// Length of the longest number, including its sign.
    package static let digitsMax = 20

    /// Writes the digits of `value` so that they end before `end`. Returns where they start.
    @inline(__always)
    package static func write(_ value: UInt64, before end: Int, in text: UnsafeMutableBufferPointer<UInt8>) -> Int {
        var start = end
        var rest = value
        repeat {
            start -= 1
            text[start] = 48 + UInt8(truncatingIfNeeded: rest % 10)
            rest /= 10
        } while rest > 0
        return start
    }

    /// The same for signed numbers.
    @inline(__always)
    package static func write(_ value: Int64, before end: Int, in text: UnsafeMutableBufferPointer<UInt8>) -> Int {
        let start = write(value.magnitude, before: end, in: text)
        guard value < 0 else { return start }
        text[start - 1] = UInt8(ascii: "-")
        return start - 1
    }

    /// Appends the digits of `value`.
    package static func append(_ value: Int64, to bytes: inout [UInt8]) {
        withUnsafeTemporaryAllocation(of: UInt8.self, capacity: digitsMax) { text in
            let start = write(value, before: digitsMax, in: text)
            bytes.append(contentsOf: UnsafeBufferPointer(rebasing: text[start...]))
        }
    }

    package static func bytes(of value: Int64) -> [UInt8] {
        var bytes: [UInt8] = []
        append(value, to: &bytes)
        return bytes
    }

    // These are not generic, because the optimizer does not specialize them across modules, which cost a third of the
    // request parser's time.

    /// Parses a 64-bit integer without whitespace, plus sign or leading zeros. "-0" is invalid, too (Redis: string2ll).
    package static func integer(_ text: UnsafeRawBufferPointer) -> Int64? {
        guard !text.isEmpty, text.count <= 20 else { return nil }
        // Most numbers in requests: few arguments, with few bytes each.
        if text.count == 1 { return text[0] >= 48 && text[0] <= 57 ? Int64(text[0] - 48) : nil }
        let isNegative = text[0] == UInt8(ascii: "-")
        var position = isNegative ? 1 : 0
        guard position < text.count, text[position] >= 48, text[position] <= 57 else { return nil }
        if text[position] == 48 { return text.count == 1 ? 0 : nil }
        var value: UInt64 = 0
        while position < text.count {
            let digit = text[position] &- 48
            guard digit <= 9 else { return nil }
            let (product, overflow) = value.multipliedReportingOverflow(by: 10)
            let (sum, carry) = product.addingReportingOverflow(UInt64(digit))
            if overflow || carry { return nil }
            value = sum
            position += 1
        }
        if isNegative { return value <= UInt64(Int64.max) + 1 ? Int64(truncatingIfNeeded: 0 &- value) : nil }
        return Int64(exactly: value)
    }

    package static func integer(_ text: [UInt8]) -> Int64? { text.withUnsafeBytes { integer($0) } }
    package static func integer(_ text: ArraySlice<UInt8>) -> Int64? { text.withUnsafeBytes { integer($0) } }
    package static func integer(_ text: UnsafeBufferPointer<UInt8>) -> Int64? { integer(UnsafeRawBufferPointer(text)) }
    package static func integer(_ text: Slice<UnsafeRawBufferPointer>) -> Int64? {
        integer(UnsafeRawBufferPointer(rebasing: text))
    }

    /// Parses a 64-bit cursor like strtoul: an empty string is 0, and a minus sign negates the value modulo 2^64.
    package static func unsigned(_ text: some Collection<UInt8>) -> UInt64? {
        guard let first = text.first else { return 0 }
        let isNegative = first == UInt8(ascii: "-")
        let digits = text.dropFirst(isNegative || first == UInt8(ascii: "+") ? 1 : 0)
        guard !digits.isEmpty else { return nil }
        var value: UInt64 = 0
        for byte in digits {
            guard byte >= 48, byte <= 57 else { return nil }
            let (product, overflow) = value.multipliedReportingOverflow(by: 10)
            let (sum, carry) = product.addingReportingOverflow(UInt64(byte - 48))
            if overflow || carry { return nil }
            value = sum
        }
        return isNegative ? 0 &- value : value
    }

    /// Parses a number of bytes with an optional unit in upper or lower case, such as `100`, `64mb` (powers of 1024) or
    /// `1g` (powers of 1000).
    package static func memory(_ text: [UInt8]) -> Int64? {
        let digits = text.prefix { $0 >= 48 && $0 <= 57 }
        let unit = String(decoding: text.dropFirst(digits.count).map { $0 | 32 }, as: UTF8.self)
        let units: [String: Int64] = [
            "": 1, "b": 1, "k": 1000, "kb": 1 << 10, "m": 1_000_000, "mb": 1 << 20, "g": 1_000_000_000, "gb": 1 << 30,
        ]
        guard let factor = units[unit], let number = Int64(String(decoding: digits, as: UTF8.self)) else { return nil }
        let (bytes, overflow) = number.multipliedReportingOverflow(by: factor)
        return overflow ? nil : bytes
    }

    /// Parses a double as Redis reads scores and increments: everything that strtod accepts except surrounding
    /// whitespace, NaN, and numbers that are too large or too small.
    package static func double(_ text: [UInt8]) -> Double? { text.withUnsafeBufferPointer { double($0) } }
    package static func double(_ text: ArraySlice<UInt8>) -> Double? { text.withUnsafeBufferPointer { double($0) } }

    package static func double(_ text: UnsafeBufferPointer<UInt8>) -> Double? {
        if let number = integer(text), number.magnitude <= 1 << 53 { return Double(number) }
        if let number = shortDouble(text) { return number }
        guard let first = text.first, text.count <= 512, first > 32, !text.contains(0) else { return nil }
        guard let value = Double(String(decoding: text, as: UTF8.self)), !value.isNaN else { return nil }
        if value.isInfinite { return text.contains { $0 | 32 == UInt8(ascii: "i") } ? value : nil }
        if value == 0 {
            // If the text is not zero, this is an underflow.
            let isHexadecimal = text.contains { $0 | 32 == UInt8(ascii: "x") }
            let mantissa = text.prefix { $0 | 32 != (isHexadecimal ? UInt8(ascii: "p") : UInt8(ascii: "e")) }
            let isZero = !mantissa.contains { ($0 >= 49 && $0 <= 57) || ($0 | 32 >= 97 && $0 | 32 <= 102) }
            return isZero ? value : nil
        }
        return value
    }

    /// Reads a number such as `-12.5` with up to 15 digits. The digits and the power of ten are exact doubles then, so
    /// their quotient is the double that is nearest to the number.
    private static func shortDouble(_ text: UnsafeBufferPointer<UInt8>) -> Double? {
        let isNegative = text.first == UInt8(ascii: "-")
        var (digits, count, decimals, isBehindPoint) = (Int64(0), 0, 0, false)
        for byte in text.dropFirst(isNegative ? 1 : 0) {
            if byte == UInt8(ascii: "."), !isBehindPoint, count > 0 {
                isBehindPoint = true
                continue
            }
            guard 48...57 ~= byte, count < 15 else { return nil }
            digits = digits * 10 + Int64(byte - 48)
            count += 1
            if isBehindPoint { decimals += 1 }
        }
        guard decimals > 0 else { return nil }
        let value = Double(digits) / powersOfTen[decimals]
        return isNegative ? -value : value
    }

    private static let powersOfTen: [Double] = [
        1, 1e1, 1e2, 1e3, 1e4, 1e5, 1e6, 1e7, 1e8, 1e9, 1e10, 1e11, 1e12, 1e13, 1e14, 1e15,
    ]

    /// The shortest text that is parsed as the same double: `3`, `0.1`, `1e+20`, `inf`, `-inf`.
    package static func text(of value: Double) -> String {
        if value.isNaN { return "nan" }
        if value.isInfinite { return value < 0 ? "-inf" : "inf" }
        if value == 0 { return value.sign == .minus ? "-0" : "0" }
        if value == value.rounded(.towardZero), value.magnitude < 1e17 { return String(Int64(value)) }
        return value.description
    }
}
