/// Sine, cosine and arc sine that are the same on every processor, because a search may decide what is stored. The last
/// bit of what C's library calculates depends on its version and on the processor.
///
/// Here, everything consists of additions, products, quotients, roots and fused multiply-adds, whose results IEEE 754
/// defines. The leading terms have twice the usual digits. The results are therefore the nearest numbers to the exact
/// ones, except in about one of a thousand cases. The same holds for C's library, so both nearly always agree.
enum Trigonometry {
    /// π/2, as the sum of these terms.
    private static let halfPi = (0x1.921fb54442d18p+0, 0x1.1a62633145c07p-54)

    /// `angle` must be between -4 and 4.
    static func sin(_ angle: Double) -> Double {
        let (quadrant, rest) = reduced(angle)
        let sine = quadrant & 1 == 0 ? smallSin(rest) : smallCos(rest)
        return quadrant & 2 == 0 ? sine.value : -sine.value
    }

    /// `angle` must be between -4 and 4.
    static func cos(_ angle: Double) -> Double {
        let (quadrant, rest) = reduced(angle)
        let cosine = quadrant & 1 == 0 ? smallCos(rest) : smallSin(rest)
        return (quadrant + 1) & 2 == 0 ? cosine.value : -cosine.value
    }

    /// `sine` must not be negative. Anything above 1 is a rounding error and counts as 1.
    static func asin(_ sine: Double) -> Double {
        if sine <= 0.5 { return smallAsin(sine, 0).value }
        // asin x = π/2 - 2 asin √((1 - x) / 2)
        let square = (1 - min(sine, 1)) / 2
        let root = square.squareRoot()
        let missing = root > 0 ? square.addingProduct(-root, root) / (2 * root) : 0
        let small = smallAsin(root, missing)
        return (WideDouble(halfPi.0, halfPi.1) + WideDouble(-2 * small.high, -2 * small.low)).value
    }

    /// Returns the nearest multiple of a right angle, modulo 4, and what is left, at most an eighth of a circle.
    private static func reduced(_ angle: Double) -> (quadrant: Int, rest: WideDouble) {
        assert(angle.magnitude <= 4, "products with the multiple are exact")
        if angle.magnitude < 0.75 { return (0, WideDouble(angle + 0, 0)) }
        let multiple = (angle / halfPi.0).rounded()
        let first = WideDouble.sum(angle, -multiple * halfPi.0)
        let second = WideDouble.sum(first.high, -multiple * halfPi.1)
        return (Int(multiple) & 3, WideDouble(second.high, first.low + second.low))
    }

    /// The coefficients of x²¹ to x⁷.
    private static let sinCoefficients: [Double] = [
        51_090_942_171_709_440_000, -121_645_100_408_832_000, 355_687_428_096_000, -1_307_674_368_000, 6_227_020_800,
        -39_916_800, 362_880, -5040,
    ].map { 1 / $0 }

    /// x - x³/3! + x⁵/5! - …
    private static func smallSin(_ angle: WideDouble) -> WideDouble {
        let square = angle * angle
        var tail = 0.0
        for coefficient in sinCoefficients { tail = tail * square.high + coefficient }
        var sum = WideDouble(0x1.1111111111111p-7, 0x1.1111111111111p-63) + WideDouble(tail * square.high, 0)
        sum = WideDouble(-0x1.5555555555555p-3, -0x1.5555555555555p-57) + sum * square
        return angle + sum * square * angle
    }

    /// The coefficients of x²⁰ to x⁶.
    private static let cosCoefficients: [Double] = [
        2_432_902_008_176_640_000, -6_402_373_705_728_000, 20_922_789_888_000, -87_178_291_200, 479_001_600, -3_628_800,
        40_320, -720,
    ].map { 1 / $0 }

    /// 1 - x²/2! + x⁴/4! - …
    private static func smallCos(_ angle: WideDouble) -> WideDouble {
        let square = angle * angle
        var tail = 0.0
        for coefficient in cosCoefficients { tail = tail * square.high + coefficient }
        var sum = WideDouble(0x1.5555555555555p-5, 0x1.5555555555555p-59) + WideDouble(tail * square.high, 0)
        sum = WideDouble(-0.5, 0) + sum * square
        return WideDouble(1, 0) + sum * square
    }

    /// x + x³/6 + 3x⁵/40 + …: each coefficient is the probability of as many heads as tails, divided by the power.
    private static let asinCoefficients: [Double] = {
        var probability = 1.0
        return (0..<24).map { pairs in
            if pairs > 0 { probability *= (2 * Double(pairs) - 1) / (2 * Double(pairs)) }
            return probability / Double(2 * pairs + 1)
        }.reversed()
    }()

    /// The arc sine of `sine + missing`. `missing` is below the last digit of `sine`, which is at most 0.5.
    private static func smallAsin(_ sine: Double, _ missing: Double) -> WideDouble {
        let square = sine * sine
        var series = 0.0
        for coefficient in asinCoefficients { series = series * square + coefficient }
        let angle = series * sine
        // One step of Newton's method adds the digits that the series lacks.
        let wide = smallSin(WideDouble(angle, 0))
        return WideDouble(angle, (sine - wide.high - wide.low + missing) / (1 - square).squareRoot())
    }
}

/// A number with twice the digits of a `Double`: the sum of two, the second of which is below the last digit of the
/// first. Source: T. J. Dekker, "A floating-point technique for extending the available precision" (1971).
private struct WideDouble {
    let high: Double
    let low: Double

    /// `low` must be smaller than `high`.
    @inline(__always)
    init(_ high: Double, _ low: Double) {
        self.high = high + low
        self.low = low - (self.high - high)
    }

    /// The exact sum of any two numbers.
    @inline(__always)
    static func sum(_ a: Double, _ b: Double) -> WideDouble {
        let high = a + b
        let part = high - a
        return WideDouble(high, (a - (high - part)) + (b - part))
    }

    var value: Double { high }

    @inline(__always)
    static func + (a: WideDouble, b: WideDouble) -> WideDouble {
        let high = sum(a.high, b.high)
        return WideDouble(high.high, high.low + a.low + b.low)
    }

    @inline(__always)
    static func * (a: WideDouble, b: WideDouble) -> WideDouble {
        let high = a.high * b.high
        return WideDouble(high, (-high).addingProduct(a.high, b.high) + (a.high * b.low + a.low * b.high))
    }
}
