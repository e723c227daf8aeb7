/// A number as the exact sum of two doubles, with about 106 bits. What is calculated with it and then rounded is the
/// double that is nearest to the true result, except in a few out of 10^12 cases.
struct DoubleDouble {
    var high: Double
    /// At most half a unit in the last place of `high`.
    var low: Double

    @inline(__always)
    init(_ high: Double, _ low: Double = 0) {
        self.high = high
        self.low = low
    }

    /// The exact sum of two numbers.
    @inline(__always)
    static func sum(_ a: Double, _ b: Double) -> DoubleDouble {
        let high = a + b
        let part = high - a
        return DoubleDouble(high, (a - (high - part)) + (b - part))
    }

    /// The exact product of two numbers.
    @inline(__always)
    static func product(_ a: Double, _ b: Double) -> DoubleDouble {
        let high = a * b
        return DoubleDouble(high, (-high).addingProduct(a, b))
    }

    static func + (a: DoubleDouble, b: DoubleDouble) -> DoubleDouble {
        let high = sum(a.high, b.high)
        let low = sum(a.low, b.low)
        let first = sum(high.high, high.low + low.high)
        return sum(first.high, first.low + low.low)
    }

    static prefix func - (a: DoubleDouble) -> DoubleDouble { DoubleDouble(-a.high, -a.low) }
    static func - (a: DoubleDouble, b: DoubleDouble) -> DoubleDouble { a + -b }

    static func * (a: DoubleDouble, b: DoubleDouble) -> DoubleDouble {
        let high = product(a.high, b.high)
        return sum(high.high, high.low + (a.high * b.low + a.low * b.high))
    }

    static func * (a: DoubleDouble, b: Double) -> DoubleDouble { a * DoubleDouble(b) }

    static func / (a: DoubleDouble, b: DoubleDouble) -> DoubleDouble {
        let first = a.high / b.high
        let rest = a - b * first
        let second = rest.high / b.high
        let last = (rest - b * second).high / b.high
        return sum(first, second) + DoubleDouble(last)
    }

    static func / (a: DoubleDouble, b: Double) -> DoubleDouble { a / DoubleDouble(b) }

    func squareRoot() -> DoubleDouble {
        guard high > 0 else { return DoubleDouble(0) }
        let root = high.squareRoot()
        let rest = self - DoubleDouble.product(root, root)
        return DoubleDouble.sum(root, rest.high / (2 * root))
    }

    /// Times a power of two.
    func scaled(by exponent: Int) -> DoubleDouble {
        DoubleDouble(
            Double(sign: .plus, exponent: exponent, significand: high),
            Double(sign: .plus, exponent: exponent, significand: low)
        )
    }

    var rounded: Double { high + low }

    static let logarithmOf2 = DoubleDouble(0x1.62e42fefa39efp-1, 0x1.abc9e3b39803fp-56)
    static let logarithmOf10 = DoubleDouble(0x1.26bb1bbb55516p+1, -0x1.f48ad494ea3e9p-53)
    static let halfPi = DoubleDouble(0x1.921fb54442d18p+0, 0x1.1a62633145c07p-54)
}
