import Primitives

/// A hash of a run's events and, optionally, their text. Two runs of a scenario must have the same hash.
package final class Trace {
    private(set) var hash: UInt64 = 0
    private(set) var events: UInt64 = 0
    private let output: ((String) -> Void)?

    private let start: Double

    /// Events from the virtual second `start` on go to `output`.
    package init(from start: Double = 0, to output: ((String) -> Void)? = nil) {
        self.start = start
        self.output = output
    }

    func note(_ a: UInt64, _ b: UInt64 = 0, _ c: UInt64 = 0) {
        events += 1
        hash = SplitMix64.mix(hash ^ SplitMix64.mix(a &+ 0x9e37 &* SplitMix64.mix(b &+ 0x79b9 &* c)))
    }

    func line(_ time: Instant, _ text: () -> String) {
        guard let output, Double(time.nanoseconds) >= start * 1e9 else { return }
        let microseconds = time.nanoseconds / 1000
        let digits = String(microseconds % 1_000_000)
        let padding = String(repeating: "0", count: 6 - digits.count)
        output("\(microseconds / 1_000_000).\(padding)\(digits) \(text())")
    }
}
