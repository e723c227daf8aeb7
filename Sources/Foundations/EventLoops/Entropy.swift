import Glibc

/// The kernel's random numbers, fetched many at a time. `SystemRandomNumberGenerator` makes a system call for each.
package struct Entropy: RandomNumberGenerator {
    private var numbers: [UInt64] = []

    /// The most that one `getentropy` call returns.
    private static let batch = 32

    package init() {}

    package mutating func next() -> UInt64 {
        if numbers.isEmpty {
            numbers = Array(repeating: 0, count: Entropy.batch)
            let status = numbers.withUnsafeMutableBytes { getentropy($0.baseAddress!, $0.count) }
            // A sandbox may forbid the call. The standard library then reads /dev/urandom.
            if status != 0 { numbers = [.random(in: .min ... .max)] }
        }
        return numbers.removeLast()
    }
}
