/// The functions that C's library calculates, but not to the same last bit on every processor and in every version.
///
/// They only use operations that IEEE 754 defines exactly, with twice the precision of a double.
enum Elementary {
    /// The approximate cost in instructions.
    static let cost = 100

    // MARK: Exponentials

    private static func exponential(_ x: DoubleDouble) -> DoubleDouble {
        let power = (x.high / DoubleDouble.logarithmOf2.high).rounded()
        // The series needs few terms for a small number; squaring brings its result back.
        let squarings = 8
        let small = (x - DoubleDouble.logarithmOf2 * power).scaled(by: -squarings)
        var sum = small
        var term = small
        for index in 2...10 {
            term = term * small / Double(index)
            sum = sum + term
        }
        // (1 + s)^2 = 1 + (2s + s^2): without the 1, no bits are lost.
        for _ in 0..<squarings { sum = sum + sum + sum * sum }
        return (sum + DoubleDouble(1)).scaled(by: Int(power))
    }

    static func exponential(_ x: Double) -> Double {
        if x.isNaN { return x }
        if x > 710 { return .infinity }
        if x < -746 { return 0 }
        return exponential(DoubleDouble(x)).rounded
    }

    /// For positive finite numbers.
    private static func logarithm(_ x: DoubleDouble) -> DoubleDouble {
        var exponent = Int(x.high.exponent)
        if x.high.significand > 1.4142135623730951 { exponent += 1 }
        let reduced = x.scaled(by: -exponent)
        // log x = 2 artanh((x - 1) / (x + 1)), and the quotient is below 0.172.
        let quotient = (reduced - DoubleDouble(1)) / (reduced + DoubleDouble(1))
        let square = quotient * quotient
        var power = quotient
        var sum = quotient
        var index = 3.0
        while power.high.magnitude > sum.high.magnitude * 0x1p-110 {
            power = power * square
            sum = sum + power / index
            index += 2
        }
        return sum + sum + DoubleDouble.logarithmOf2 * Double(exponent)
    }

    static func logarithm(_ x: Double) -> Double {
        if x.isNaN || x < 0 { return .nan }
        if x == 0 { return -.infinity }
        return x.isInfinite ? x : logarithm(DoubleDouble(x)).rounded
    }

    static func decimalLogarithm(_ x: Double) -> Double {
        guard x > 0, x.isFinite else { return logarithm(x) }
        return (logarithm(DoubleDouble(x)) / DoubleDouble.logarithmOf10).rounded
    }

    static func power(_ x: Double, _ y: Double) -> Double {
        if y == 2 { return x * x }
        if y == 0 || x == 1 { return 1 }
        if x.isNaN || y.isNaN { return .nan }
        let isInteger = y == y.rounded(.towardZero)
        // From 2^53 on, all numbers are even.
        let isOdd = isInteger && y.magnitude < 0x1p53 && Int(y) & 1 == 1
        if x == 0 || x.isInfinite || y.isInfinite {
            if y.isInfinite, x.magnitude == 1 { return 1 }
            let isLarge = y.isInfinite ? (x.magnitude > 1) == (y > 0) : (x.isInfinite) == (y > 0)
            let result: Double = isLarge ? .infinity : 0
            return isOdd && x.sign == .minus ? -result : result
        }
        if x < 0, !isInteger { return .nan }
        let exponent = logarithm(DoubleDouble(x.magnitude)) * y
        let result: Double
        if isInteger, y.magnitude <= 64 {
            result = integerPower(x.magnitude, Int(y))
        } else if exponent.high > 710 {
            result = .infinity
        } else {
            result = exponent.high < -746 ? 0 : exponential(exponent).rounded
        }
        return isOdd && x < 0 ? -result : result
    }

    private static func integerPower(_ x: Double, _ y: Int) -> Double {
        var result = DoubleDouble(1)
        var square = DoubleDouble(x)
        var rest = y.magnitude
        while rest > 0 {
            if rest & 1 == 1 { result = result * square }
            rest >>= 1
            if rest > 0 { square = square * square }
        }
        // Beyond the range of a double, the lower half is not a number.
        guard result.high.isFinite, result.low.isFinite else { return y > 0 ? .infinity : 0 }
        return y > 0 ? result.rounded : (DoubleDouble(1) / result).rounded
    }

    // MARK: Hyperbolic functions

    static func hyperbolicSine(_ x: Double) -> Double {
        guard x.magnitude > 0x1p-28, x.magnitude < 711 else {
            return x.magnitude < 1 || !x.isFinite ? x : x * .infinity
        }
        let power = exponential(DoubleDouble(x))
        return ((power - DoubleDouble(1) / power) * 0.5).rounded
    }

    static func hyperbolicCosine(_ x: Double) -> Double {
        guard x.magnitude < 711 else { return x.isNaN ? x : .infinity }
        let power = exponential(DoubleDouble(x.magnitude))
        return ((power + DoubleDouble(1) / power) * 0.5).rounded
    }

    static func hyperbolicTangent(_ x: Double) -> Double {
        if x.isNaN || x.magnitude < 0x1p-28 { return x }
        if x.magnitude > 22 { return x < 0 ? -1 : 1 }
        let power = exponential(DoubleDouble(2 * x))
        return ((power - DoubleDouble(1)) / (power + DoubleDouble(1))).rounded
    }

    // MARK: Trigonometric functions

    static func sine(_ x: Double) -> Double {
        guard x.isFinite else { return .nan }
        if x.magnitude < 0x1p-27 { return x }
        let (quadrant, rest) = Angle.reduce(x.magnitude)
        let result = (quadrant & 1 == 0 ? sineSeries(rest) : cosineSeries(rest)).rounded
        return (quadrant & 2 == 0) == (x > 0) ? result : -result
    }

    static func cosine(_ x: Double) -> Double {
        guard x.isFinite else { return .nan }
        let (quadrant, rest) = Angle.reduce(x.magnitude)
        let result = (quadrant & 1 == 0 ? cosineSeries(rest) : sineSeries(rest)).rounded
        return quadrant == 1 || quadrant == 2 ? -result : result
    }

    static func tangent(_ x: Double) -> Double {
        guard x.isFinite else { return .nan }
        if x.magnitude < 0x1p-27 { return x }
        let (quadrant, rest) = Angle.reduce(x.magnitude)
        let (sine, cosine) = (sineSeries(rest), cosineSeries(rest))
        let result = (quadrant & 1 == 0 ? sine / cosine : -(cosine / sine)).rounded
        return x > 0 ? result : -result
    }

    /// For at most a quarter of pi.
    private static func sineSeries(_ x: DoubleDouble) -> DoubleDouble { series(x, from: x, 1) }
    private static func cosineSeries(_ x: DoubleDouble) -> DoubleDouble { series(x, from: DoubleDouble(1), 0) }

    private static func series(_ x: DoubleDouble, from first: DoubleDouble, _ power: Int) -> DoubleDouble {
        let square = -(x * x)
        var term = first
        var sum = first
        var index = Double(power)
        while term.high.magnitude > 0x1p-110 * sum.high.magnitude {
            term = term * square / ((index + 1) * (index + 2))
            sum = sum + term
            index += 2
        }
        return sum
    }

    /// The angle of the point (x, y).
    static func arcTangent(_ y: Double, _ x: Double) -> Double {
        if x.isNaN || y.isNaN { return .nan }
        let isLeft = x.sign == .minus
        let angle: DoubleDouble
        if y.isInfinite {
            angle = x.isInfinite ? DoubleDouble.halfPi * (isLeft ? 1.5 : 0.5) : DoubleDouble.halfPi
        } else if y == 0 || x.isInfinite {
            angle = isLeft ? DoubleDouble.halfPi * 2 : DoubleDouble(0)
        } else if x == 0 {
            angle = DoubleDouble.halfPi
        } else {
            let near = arcTangent(DoubleDouble(y.magnitude), DoubleDouble(x.magnitude))
            // An angle this small has no low part.
            if !isLeft, near.high < 0x1p-960 { return y / x }
            angle = isLeft ? DoubleDouble.halfPi * 2 - near : near
        }
        return y.sign == .minus ? -angle.rounded : angle.rounded
    }

    /// For two positive numbers.
    private static func arcTangent(_ y: DoubleDouble, _ x: DoubleDouble) -> DoubleDouble {
        if y.high > x.high { return DoubleDouble.halfPi - arcTangent(x, y) }
        var ratio = y / x
        // atan r = 2 atan(r / (1 + sqrt(1 + r^2)))
        for _ in 0..<2 { ratio = ratio / (DoubleDouble(1) + (DoubleDouble(1) + ratio * ratio).squareRoot()) }
        let square = -(ratio * ratio)
        var power = ratio
        var sum = ratio
        var index = 3.0
        while power.high.magnitude > sum.high.magnitude * 0x1p-110 {
            power = power * square
            sum = sum + power / index
            index += 2
        }
        return sum * 4
    }

    static func arcSine(_ x: Double) -> Double {
        guard x.magnitude <= 1 else { return .nan }
        if x.magnitude < 0x1p-27 { return x }
        let cosine = ((DoubleDouble(1) - DoubleDouble(x)) * (DoubleDouble(1) + DoubleDouble(x))).squareRoot()
        let angle = cosine.high == 0 ? DoubleDouble.halfPi : arcTangent(DoubleDouble(x.magnitude), cosine)
        return x < 0 ? -angle.rounded : angle.rounded
    }

    static func arcCosine(_ x: Double) -> Double {
        guard x.magnitude <= 1 else { return .nan }
        let sine = ((DoubleDouble(1) - DoubleDouble(x)) * (DoubleDouble(1) + DoubleDouble(x))).squareRoot()
        if x == 0 { return DoubleDouble.halfPi.rounded }
        let angle = sine.high == 0 ? DoubleDouble(0) : arcTangent(sine, DoubleDouble(x.magnitude))
        return (x < 0 ? DoubleDouble.halfPi * 2 - angle : angle).rounded
    }
}

/// Angles of any size, as a number of quarter turns and what is left.
private enum Angle {
    /// The first bits of 2 / pi after the point, enough for the largest double.
    private static let twoOverPi: [UInt64] = [
        0xa2f9_836e_4e44_1529, 0xfc27_57d1_f534_ddc0, 0xdb62_9599_3c43_9041, 0xfe51_63ab_debb_c561,
        0xb724_6e3a_424d_d2e0, 0x0649_2eea_09d1_921c, 0xfe1d_eb1c_b129_a73e, 0xe882_35f5_2ebb_4484,
        0xe99c_7026_b45f_7e41, 0x3991_d639_8353_39f4, 0x9c84_5f8b_bdf9_283b, 0x1ff8_97ff_de05_980f,
        0xef2f_118b_5a0a_6d1f, 0x6d36_7ecf_27cb_09b7, 0x4f46_3f66_9e5f_ea2d, 0x7527_bac7_ebe5_f17b,
        0x3d07_39f7_8a52_92ea, 0x6bfb_5fb1_1f8d_5d08, 0x5603_3046_fc7b_6bab, 0xf0cf_bc20_9af4_361d,
        0xa9e3_9161_5ee6_1b08, 0x6599_855f_14a0_6840,
    ]

    /// Returns the quadrant, and an angle of at most a quarter of pi on either side of it.
    static func reduce(_ x: Double) -> (quadrant: Int, rest: DoubleDouble) {
        if x < 0.785 { return (0, DoubleDouble(x)) }
        // x = significand · 2^exponent. The words before `first` only add whole turns.
        let significand = x.significandBitPattern | 1 << 52
        let exponent = Int(x.exponent) - 52
        let first = max(0, (exponent - 2) / 64)
        // The product with five words of 2 / pi, the lowest word first.
        var words: [UInt64] = []
        var carry: UInt64 = 0
        for word in twoOverPi[first..<first + 5].reversed() {
            let (high, low) = significand.multipliedFullWidth(by: word)
            let (sum, overflow) = low.addingReportingOverflow(carry)
            words.append(sum)
            carry = high + (overflow ? 1 : 0)
        }
        words.append(carry)
        // The point is this many bits above the lowest word.
        let point = 64 * (first + 5) - exponent
        func bits(below end: Int) -> UInt64 {
            let start = end - 64
            let (word, shift) = (start >> 6, UInt64(start & 63))
            let low = words[word] >> shift
            return shift == 0 || word + 1 >= words.count ? low : low | words[word + 1] << (64 - shift)
        }
        var quadrant = Int(bits(below: point + 2) >> 62)
        var fraction = (bits(below: point), bits(below: point - 64), bits(below: point - 128))
        let isAbove = fraction.0 >> 63 == 1
        if isAbove {
            quadrant = (quadrant + 1) & 3
            fraction = (~fraction.0, ~fraction.1, ~fraction.2)
        }
        let part = DoubleDouble.sum(Double(fraction.0 >> 11) * 0x1p-53, Double(fraction.0 & 0x7ff) * 0x1p-64)
        let rest =
            part + DoubleDouble(Double(fraction.1 >> 11) * 0x1p-117)
            + DoubleDouble(Double(fraction.1 & 0x7ff) * 0x1p-128)
            + DoubleDouble(Double(fraction.2 >> 11) * 0x1p-181)
        let angle = rest * DoubleDouble.halfPi
        return (quadrant, isAbove ? -angle : angle)
    }
}
