import Glibc

/// Returns how many times longer `work` takes for the larger of two sizes, in processor time of this thread. For ten
/// times the size, linear work gives about 10 and quadratic work about 100, however busy the machine is.
public func growth(from small: Int, to large: Int, _ work: (Int) throws -> Void) rethrows -> Double {
    func time(_ size: Int) throws -> Double {
        var (begin, end) = (timespec(), timespec())
        clock_gettime(CLOCK_THREAD_CPUTIME_ID, &begin)
        try work(size)
        clock_gettime(CLOCK_THREAD_CPUTIME_ID, &end)
        return Double(end.tv_sec - begin.tv_sec) * 1e9 + Double(end.tv_nsec - begin.tv_nsec)
    }
    // The first run also fills caches.
    let times = try (0..<3).map { _ in try time(small) }
    return try time(large) / max(1, times.min()!)
}
