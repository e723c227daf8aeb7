/// The exact times of an operation that was repeated. A histogram's steps of 1 µs would be too coarse for loopback.
struct Timings {
    /// In microseconds.
    private let sorted: [Double]

    /// Repeats `operation`, which gets the number of the repetition, for `seconds` and at least once.
    init(seconds: Double, _ operation: (Int) throws -> Void) rethrows {
        var times: [UInt64] = []
        let end = Clock.now() + UInt64(seconds * 1e9)
        var now: UInt64
        repeat {
            let start = Clock.now()
            try operation(times.count)
            now = Clock.now()
            times.append(now - start)
        } while now < end
        sorted = times.sorted().map { Double($0) / 1000 }
    }

    var count: Int { sorted.count }

    /// The time in microseconds that this share (0 to 1) of the repetitions did not exceed.
    func microseconds(_ share: Double) -> Double { percentile(100 * share, of: sorted) ?? 0 }
}
