import Glibc
import Primitives

/// The clock that all measurements of a run use.
enum Clock {
    /// Nanoseconds of CLOCK_MONOTONIC.
    static func now() -> UInt64 {
        var time = timespec()
        clock_gettime(CLOCK_MONOTONIC, &time)
        return UInt64(time.tv_sec) &* 1_000_000_000 &+ UInt64(time.tv_nsec)
    }

    static func instant() -> Instant { Instant(nanoseconds: now()) }

    static func seconds(since start: UInt64) -> Double { Double(now() - start) / 1e9 }

    static func sleep(milliseconds: UInt32) { usleep(milliseconds * 1000) }

    /// Calls `look`, with a pause of `every` milliseconds, until it returns a value. Returns nil after `seconds`.
    static func poll<Value>(seconds: Double, every pause: UInt32, _ look: () throws -> Value?) rethrows -> Value? {
        let start = now()
        while true {
            if let value = try look() { return value }
            guard Self.seconds(since: start) < seconds else { return nil }
            sleep(milliseconds: pause)
        }
    }

    /// The same for a condition. Returns false after `seconds`.
    @discardableResult
    static func wait(seconds: Double = .infinity, every pause: UInt32, until isDone: () throws -> Bool) rethrows -> Bool
    {
        try poll(seconds: seconds, every: pause) { try isDone() ? true : nil } ?? false
    }
}
