/// A number as Centrifugo's filters read it: an optional sign, digits, and up to 19 digits after a point, in at most
/// 200 bytes. It has no exponent, and is compared exactly.
struct DecimalText: Hashable, Sendable {
    /// -1, 0 or 1.
    private let sign: Int
    /// Without leading zeros.
    private let whole: ArraySlice<UInt8>
    /// Without trailing zeros.
    private let fraction: ArraySlice<UInt8>

    init?(_ text: [UInt8]) {
        guard text.count <= 200 else { return nil }
        let zero = UInt8(ascii: "0")
        let isNegative = text.first == UInt8(ascii: "-")
        let digits = text.dropFirst(isNegative || text.first == UInt8(ascii: "+") ? 1 : 0)
        let point = digits.firstIndex(of: UInt8(ascii: ".")) ?? digits.endIndex
        let before = digits[..<point]
        var after = digits[point...].dropFirst()
        guard !before.isEmpty, point == digits.endIndex || (1...19).contains(after.count),
            before.allSatisfy(DecimalText.isDigit), after.allSatisfy(DecimalText.isDigit)
        else { return nil }
        while after.last == zero { after = after.dropLast() }
        let significant = before.drop(while: { $0 == zero })
        sign = significant.isEmpty && after.isEmpty ? 0 : isNegative ? -1 : 1
        whole = significant
        fraction = after
    }

    private static func isDigit(_ byte: UInt8) -> Bool { byte &- UInt8(ascii: "0") < 10 }

    var text: String {
        let digits = (whole.isEmpty ? "0" : String(decoding: whole, as: UTF8.self))
        return (sign < 0 ? "-" : "") + digits
            + (fraction.isEmpty ? "" : "." + String(decoding: fraction, as: UTF8.self))
    }

    /// Returns -1 if this number is the smaller one, 1 if it is the larger one, and otherwise 0.
    func compare(to other: DecimalText) -> Int {
        if sign != other.sign { return sign < other.sign ? -1 : 1 }
        if whole.count != other.whole.count { return whole.count < other.whole.count ? -sign : sign }
        if whole != other.whole { return whole.lexicographicallyPrecedes(other.whole) ? -sign : sign }
        if fraction != other.fraction { return fraction.lexicographicallyPrecedes(other.fraction) ? -sign : sign }
        return 0
    }
}
