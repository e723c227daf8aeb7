import Primitives
import Testing

@Suite struct BackoffTests {
    private let backoff = Backoff(first: .milliseconds(250), longest: .seconds(3))

    @Test("the pause doubles up to its limit, and never overflows")
    func doubling() {
        let pauses: [UInt64] = [0, 1, 3, 4, 63, 64, Int.max].map { backoff.pause(doubled: $0).milliseconds }
        #expect(pauses == [250, 500, 2000, 3000, 3000, 3000, 3000])
    }

    @Test("jitter draws one random number, and keeps at least half of the pause")
    func jitter() {
        var (random, twin) = (Xoshiro256(seed: 1), Xoshiro256(seed: 1))
        let expected: UInt64 = 500_000_000 + twin.below(500_000_001)
        let pause = backoff.pause(doubled: 2, jitter: &random)
        #expect(pause.nanoseconds == expected)
        #expect(random.next() == twin.next())
    }
}
