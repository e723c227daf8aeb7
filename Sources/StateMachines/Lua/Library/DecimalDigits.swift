/// The exact decimal digits of a double, for `string.format`. C's `printf` shows the same on every machine.
struct DecimalDigits {
    /// Without leading zeros; empty for zero.
    private(set) var digits: [UInt8]
    /// The number of digits before the point. It is negative if zeros follow the point first.
    private(set) var point: Int

    private static let base: UInt64 = 1_000_000_000

    init(exactly value: Double) {
        let magnitude = value.magnitude
        guard magnitude > 0, magnitude.isFinite else {
            digits = []
            point = 0
            return
        }
        // magnitude = significand · 2^power. If the power is negative, that is significand · 5^-power / 10^-power.
        let significand =
            magnitude.isNormal ? magnitude.significandBitPattern | 1 << 52 : magnitude.significandBitPattern
        var power = (magnitude.isNormal ? Int(magnitude.exponentBitPattern) : 1) - 1075
        let fraction = max(0, -power)
        var limbs = [significand % DecimalDigits.base, significand / DecimalDigits.base]
        while power > 0 {
            let step = min(power, 29)
            DecimalDigits.multiply(&limbs, by: 1 << UInt64(step))
            power -= step
        }
        while power < 0 {
            let step = min(-power, 13)
            DecimalDigits.multiply(&limbs, by: (0..<step).reduce(1) { product, _ in product * 5 })
            power += step
        }
        digits = []
        for var limb in limbs {
            for _ in 0..<9 {
                digits.append(UInt8(limb % 10))
                limb /= 10
            }
        }
        while digits.last == 0 { digits.removeLast() }
        digits.reverse()
        point = digits.count - fraction
        while digits.last == 0 { digits.removeLast() }
    }

    /// The lowest limb is the first.
    private static func multiply(_ limbs: inout [UInt64], by factor: UInt64) {
        var carry: UInt64 = 0
        for index in limbs.indices {
            let product = limbs[index] * factor + carry
            limbs[index] = product % base
            carry = product / base
        }
        while carry > 0 {
            limbs.append(carry % base)
            carry /= base
        }
    }

    /// The shortest digits that are parsed as the same number.
    init(shortest value: Double) {
        digits = []
        point = 0
        var exponent = 0
        var isFraction = false
        var text = value.magnitude.description.utf8[...]
        while let byte = text.popFirst() {
            if byte == UInt8(ascii: "e") {
                exponent = Int(String(decoding: text, as: UTF8.self)) ?? 0
                break
            }
            if byte == UInt8(ascii: ".") {
                isFraction = true
                continue
            }
            if byte != 48 || !digits.isEmpty { digits.append(byte - 48) }
            if !isFraction, !digits.isEmpty { point += 1 }
            if isFraction, digits.isEmpty { point -= 1 }
        }
        point += exponent
        while digits.last == 0 { digits.removeLast() }
    }

    /// True if the digits from `count` on are a 5 and nothing else, so that the exact value decides how to round.
    func isTie(after count: Int) -> Bool { digits.count == count + 1 && digits[count] == 5 }

    /// Leaves at most `count` digits, rounded to the nearest value (half to even).
    mutating func round(to count: Int) {
        guard count < digits.count else { return }
        guard count >= 0 else {
            digits = []
            return
        }
        let first = digits[count]
        let isOdd = count > 0 && digits[count - 1] % 2 == 1
        let isUp = first > 5 || (first == 5 && (isOdd || digits.count > count + 1))
        digits.removeSubrange(count...)
        defer { while digits.last == 0 { digits.removeLast() } }
        guard isUp else { return }
        var index = count - 1
        while index >= 0, digits[index] == 9 {
            digits[index] = 0
            index -= 1
        }
        if index >= 0 {
            digits[index] += 1
        } else {
            digits.insert(1, at: 0)
            point += 1
        }
    }

    // MARK: Text

    /// `123.45`, with this many digits after the point.
    func fixed(decimals: Int, keepsPoint: Bool = false) -> [UInt8] {
        var text: [UInt8] = []
        text.reserveCapacity(max(1, point) + 1 + decimals)
        if point <= 0 { text.append(48) }
        for index in 0..<max(0, point) { text.append(digit(index)) }
        if decimals > 0 || keepsPoint { text.append(UInt8(ascii: ".")) }
        for index in 0..<decimals { text.append(digit(point + index)) }
        return text
    }

    /// `1.2345e+02`, with this many digits after the point.
    func scientific(decimals: Int, keepsPoint: Bool = false) -> [UInt8] {
        var text = [digit(0)]
        if decimals > 0 || keepsPoint { text.append(UInt8(ascii: ".")) }
        for index in 0..<decimals { text.append(digit(1 + index)) }
        let exponent = digits.isEmpty ? 0 : point - 1
        text.append(UInt8(ascii: "e"))
        text.append(exponent < 0 ? UInt8(ascii: "-") : UInt8(ascii: "+"))
        if exponent.magnitude < 10 { text.append(48) }
        return text + Array(String(exponent.magnitude).utf8)
    }

    /// The shorter of both, as `%g` chooses it, after the digits have been rounded to `precision`.
    func general(precision: Int, keepsZeros: Bool = false) -> [UInt8] {
        let exponent = digits.isEmpty ? 0 : point - 1
        let shown = keepsZeros ? precision : max(1, digits.count)
        if exponent < -4 || exponent >= precision { return scientific(decimals: shown - 1, keepsPoint: keepsZeros) }
        return fixed(decimals: max(0, shown - exponent - 1), keepsPoint: keepsZeros)
    }

    private func digit(_ index: Int) -> UInt8 { 48 + (digits.indices.contains(index) ? digits[index] : 0) }
}
