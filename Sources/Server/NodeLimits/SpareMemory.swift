import CPosixShims
import Gateway
import Glibc
import LogStorage
import RESPGateway
import RESPServer

/// Memory that the process has and does not use. The allocator keeps what is freed, for example by the log after a load
/// of many keys.
package enum SpareMemory {
    /// The seconds between two rounds.
    static let interval = 10
    private static let busyRounds = 3
    private static let least = 16 << 20
    /// Measuring the free space locks the allocator, for 80 ms in a fragmented heap of 350 MB.
    private static let largestMeasuredHeap = 96 << 20

    /// Periodically returns spare memory to the kernel, until the task is cancelled.
    ///
    /// - Parameters:
    ///   - log: nil in Redis mode.
    ///   - slack: see `TrimPolicy`.
    package static func release(_ log: LogWriter?, slack: @Sendable () -> Int) async throws {
        var lull = Lull()
        var policy = TrimPolicy()
        var before = worked()
        for round in 0... {
            for _ in 0..<interval / Lull.seconds {
                let begun = worked()
                try await Task.sleep(for: .seconds(Lull.seconds))
                let steps = lull.look(worked: worked() - begun, logBytes: log?.statistics.plainBytes ?? 0)
                // If the disk is full, the entries stay where they are.
                if steps.sealsLog { log?.sealFile { _ in } }
                guard steps.releases else { continue }
                if resident() <= largestMeasuredHeap { vencejo_release_heap(1 << 20) } else { vencejo_trim_heap() }
            }
            let now = worked()
            let size = resident()
            defer { before = now }
            let bytes = threshold(in: round, worked: now - before, residentBytes: size)
            if round == 0 {
                // Startup is over by now: the node has found its peers and its partitions have owners.
                vencejo_release_start(size <= largestMeasuredHeap)
            } else if let bytes, size <= largestMeasuredHeap, isQuiet(worked: now - before) {
                vencejo_release_heap(bytes)
            } else if policy.shouldTrim(slack: slack(), threshold: bytes) {
                vencejo_trim_heap()
            }
        }
    }

    private static func resident() -> Int { Int(ProcessStatistics.read().residentBytes) }

    private static func isQuiet(worked: Double) -> Bool { worked < Double(interval) / 10 }

    /// The seconds of processor time since the start.
    private static func worked() -> Double {
        var time = timespec()
        clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &time)
        return Double(time.tv_sec) + Double(time.tv_nsec) / 1e9
    }

    /// Returns how much must be spare for a release in this round, or nil if this round releases nothing.
    ///
    /// A release blocks allocations, which delays few requests below 10 % of one CPU. A node that is never that idle
    /// releases less often, and only large amounts, such as after FLUSHALL. Deleting streams takes too little CPU for
    /// `Lull` to notice, so a small node also has a small threshold.
    ///
    /// - Parameter worked: the seconds of processor time since the last round.
    static func threshold(in round: Int, worked: Double, residentBytes: Int) -> Int? {
        if isQuiet(worked: worked) { return min(least, max(1 << 20, residentBytes / 32)) }
        return round % busyRounds == 0 ? max(4 * least, residentBytes / 8) : nil
    }
}

/// Notices when a burst of work has ended, such as a bulk load or the deletion of many keys. The log keeps the entries
/// of its newest file in memory, which may take as much as the keys that they created.
struct Lull {
    /// The time between two samples.
    static let seconds = 2

    private var logBytes: UInt64 = 0
    private var sealedAt: UInt64 = 0
    /// The log frees its entries over some seconds, so one release would come too early.
    private var releasesLeft = 0

    /// - Parameters:
    ///   - worked: the seconds of processor time since the last sample.
    ///   - written: the total bytes appended to the log.
    mutating func look(worked: Double, logBytes written: UInt64) -> (sealsLog: Bool, releases: Bool) {
        defer { logBytes = written }
        let isQuiet = worked < Double(Lull.seconds) / 10
        let sealsLog = isQuiet && written - logBytes < 64 << 10 && written - sealedAt >= 2 << 20
        if sealsLog { sealedAt = written }
        if sealsLog || !isQuiet { releasesLeft = 3 }
        guard isQuiet, !sealsLog, releasesLeft > 0 else { return (sealsLog, false) }
        releasesLeft -= 1
        return (false, true)
    }
}
