import Glibc
import Primitives
import Testing

@testable import Keys

@Suite struct TrigonometryTests {
    /// Compares with C's library, which is right except in the last bit.
    private func compare(
        _ range: ClosedRange<Double>,
        _ own: (Double) -> Double,
        _ library: (Double) -> Double
    ) {
        var random = Xoshiro256(seed: 4)
        var same = 0
        for round in 0..<200_000 {
            var value = range.lowerBound + Double(random.next() >> 11) * 0x1p-53 * (range.upperBound - range.lowerBound)
            if round % 4 == 0 { value *= Double(sign: .plus, exponent: -Int(random.below(40)), significand: 1) }
            let (one, other) = (own(value), library(value))
            if one == other { same += 1 }
            #expect(one == other || one == other.nextUp || one == other.nextDown, "\(value): \(one), \(other)")
        }
        #expect(same > 199_000, "\(same)")
    }

    @Test("sine, cosine and arc sine are the nearest numbers, nearly always")
    func functions() {
        compare(-4...4, Trigonometry.sin, Glibc.sin)
        compare(-4...4, Trigonometry.cos, Glibc.cos)
        compare(0...1, Trigonometry.asin, Glibc.asin)
    }

    @Test("the ends of the ranges, and right angles, are exact")
    func ends() {
        #expect(Trigonometry.sin(0) == 0 && Trigonometry.cos(0) == 1 && Trigonometry.asin(0) == 0)
        for angle in [Double.pi, Double.pi / 2, -Double.pi, -Double.pi / 2, Double.pi / 4] {
            #expect(Trigonometry.sin(angle) == Glibc.sin(angle))
            #expect(Trigonometry.cos(angle) == Glibc.cos(angle))
        }
        for sine in [1, 1.0.nextUp, 1.0.nextDown, 0.5, 0.5.nextUp] {
            #expect(Trigonometry.asin(sine) == Glibc.asin(min(sine, 1)))
        }
    }
}
