extension Decimal {
    /// The exact value of a double, rounded to a fixed number of decimals, at most 17 (half to even). This is what C's
    /// `printf` writes for `%.6f`.
    package static func fixed(_ value: Double, decimals: Int) -> String {
        if value.isInfinite || value.isNaN { return text(of: value) }
        let sign = value.sign == .minus ? "-" : ""
        // The value is `significand` times 2 to the power of `exponent`.
        let significand = UInt128(value.significandBitPattern) | (value.isNormal ? 1 << 52 : 0)
        let exponent = max(Int(value.exponentBitPattern), 1) - 1075
        if exponent >= 0 { return sign + shifted(significand, by: exponent) + "." + zeros(decimals) }
        let scaled = (0..<decimals).reduce(significand) { product, _ in product * 10 }
        // All bits of the product are below this one.
        let shift = min(-exponent, 127)
        let (half, rest) = (UInt128(1) << (shift - 1), scaled & ((1 << shift) - 1))
        let floor = scaled >> shift
        let rounded = rest > half || rest == half && floor & 1 == 1 ? floor + 1 : floor
        return sign + point(UInt64(exactly: rounded).map { String($0) } ?? String(rounded), decimals)
    }

    /// Formats `units` / 10^`decimals`.
    package static func fixed(_ units: Int64, decimals: Int) -> String {
        (units < 0 ? "-" : "") + point(String(units.magnitude), decimals)
    }

    private static func zeros(_ count: Int) -> String { String(repeating: "0", count: max(0, count)) }

    private static func point(_ digits: String, _ decimals: Int) -> String {
        let whole = zeros(decimals + 1 - digits.utf8.count) + digits
        return "\(whole.dropLast(decimals)).\(whole.suffix(decimals))"
    }

    /// The digits of `value` times 2 to the power of `exponent`.
    private static func shifted(_ value: UInt128, by exponent: Int) -> String {
        // Groups of 18 digits. The lowest one comes first.
        let size: UInt128 = 1_000_000_000_000_000_000
        var groups = [value]
        var left = exponent
        while left > 0 {
            let step = min(left, 60)
            left -= step
            var carry: UInt128 = 0
            for index in groups.indices {
                carry += groups[index] << step
                groups[index] = carry % size
                carry /= size
            }
            if carry > 0 { groups.append(carry) }
        }
        let rest = groups.dropLast().reversed().map { group in
            let digits = String(group)
            return zeros(18 - digits.utf8.count) + digits
        }
        return String(groups[groups.count - 1]) + rest.joined()
    }
}
