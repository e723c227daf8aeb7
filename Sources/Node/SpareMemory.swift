import CPosixShims
import Gateway
import RESPServer

/// Memory that the process has and does not use. The allocator keeps what is freed, for example by the log after a load
/// of many keys.
enum SpareMemory {
    /// The seconds between two rounds.
    static let interval = 10
    private static let busyRounds = 3
    private static let least = 16 << 20

    /// Gives it back to the kernel, until the task is cancelled.
    static func release() async throws {
        try await Task.sleep(for: .seconds(interval))
        // By now the node has met the others and has its first owners.
        vencejo_release_start()
        var before = ProcessFigures.read()
        for round in 1... {
            try await Task.sleep(for: .seconds(interval))
            let now = ProcessFigures.read()
            let worked = now.userSeconds + now.systemSeconds - before.userSeconds - before.systemSeconds
            before = now
            if let bytes = threshold(in: round, worked: worked, residentBytes: Int(now.residentBytes)) {
                vencejo_release_heap(bytes)
            }
        }
    }

    /// Returns how much must be spare for a release in this round, or nil if there is none.
    ///
    /// Allocations wait meanwhile. With less than a tenth of a processor in use, nobody notices. A node that is never
    /// that quiet does it for much memory only, and less often: after a FLUSHALL, for example.
    ///
    /// - Parameter worked: the seconds of processor time since the last round.
    static func threshold(in round: Int, worked: Double, residentBytes: Int) -> Int? {
        if worked < Double(interval) / 10 { return least }
        return round % busyRounds == 0 ? max(4 * least, residentBytes / 8) : nil
    }
}
