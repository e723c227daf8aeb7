import CPosixShims
import Gateway
import LogStorage
import RESPServer

/// Memory that the process has and does not use. The allocator keeps what is freed, for example by the log after a load
/// of many keys.
enum SpareMemory {
    /// The seconds between two rounds.
    static let interval = 10
    private static let busyRounds = 3
    private static let least = 16 << 20

    /// Gives it back to the kernel, until the task is cancelled.
    ///
    /// - Parameter log: nil in Redis mode.
    static func release(_ log: LogWriter?) async throws {
        var (lull, before) = (Lull(), worked())
        for round in 0... {
            for _ in 0..<interval / Lull.seconds {
                let begun = worked()
                try await Task.sleep(for: .seconds(Lull.seconds))
                let steps = lull.look(worked: worked() - begun, logBytes: log?.statistics.plainBytes ?? 0)
                // If the disk is full, the entries stay where they are.
                if steps.sealsLog { log?.sealFile { _ in } }
                if steps.releases { vencejo_release_heap(1 << 20) }
            }
            let now = worked()
            defer { before = now }
            if round == 0 {
                // By now the node has met the others and has its first owners.
                vencejo_release_start()
            } else if let bytes = threshold(
                in: round,
                worked: now - before,
                residentBytes: Int(ProcessFigures.read().residentBytes)
            ) {
                vencejo_release_heap(bytes)
            }
        }
    }

    /// The seconds of processor time since the start.
    private static func worked() -> Double {
        let figures = ProcessFigures.read()
        return figures.userSeconds + figures.systemSeconds
    }

    /// Returns how much must be spare for a release in this round, or nil if there is none.
    ///
    /// Allocations wait meanwhile. With less than a tenth of a processor in use, nobody notices. A node that is never
    /// that quiet does it for much memory only, and less often: after a FLUSHALL, for example. Deleting streams takes
    /// too little work for `Lull` to notice, so the threshold of a small node is small too.
    ///
    /// - Parameter worked: the seconds of processor time since the last round.
    static func threshold(in round: Int, worked: Double, residentBytes: Int) -> Int? {
        if worked < Double(interval) / 10 { return min(least, max(1 << 20, residentBytes / 32)) }
        return round % busyRounds == 0 ? max(4 * least, residentBytes / 8) : nil
    }
}

/// Notices when a burst of work has ended, such as a load or the deletion of many keys. The log keeps the entries of
/// its newest file in memory, which may take as much as the keys that they have made.
struct Lull {
    /// The time between two looks.
    static let seconds = 2

    private var logBytes: UInt64 = 0
    private var sealedAt: UInt64 = 0
    /// The log frees its entries over some seconds, so one release would come too early.
    private var releasesLeft = 0

    /// - Parameters:
    ///   - worked: the seconds of processor time since the last look.
    ///   - written: all bytes that the log has been given.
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
