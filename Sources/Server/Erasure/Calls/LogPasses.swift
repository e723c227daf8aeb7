import Locks
import Primitives
import Rooms

/// Keeps the unfinished passes of `ErasureSearch` over a partition's log until their next page is requested.
///
/// Offsets are assigned only when an entry is applied, so a pass has to work out each message's offset by counting the
/// messages of every room. Those counts do not fit in the *cursor*, the string with which the caller requests the next
/// page (`ErasureAnswer.next`). The pass therefore stays here, and the cursor only names it.
final class LogPasses: Sendable {
    struct Pass: Sendable {
        /// The state when the pass began.
        let state: PartitionState
        var sweep: LogSweep
    }

    /// Passes are limited in number and age, because each holds a copy of a `PartitionState`. A search whose pass was
    /// dropped begins again.
    private static let limit = 8
    private static let timeout = Duration.seconds(60)

    private let waiting = Lock<[(cursor: String, pass: Pass)]>([])

    /// Returns the cursor for `resume`.
    func suspend(_ pass: Pass) -> String {
        let cursor = "pass\(UInt64.random(in: .min ... .max))"
        waiting.withLock { $0 = $0.suffix(LogPasses.limit - 1) + [(cursor, pass)] }
        Task {
            try await Task.sleep(for: LogPasses.timeout)
            _ = resume(cursor)
        }
        return cursor
    }

    /// Removes and returns the cursor's pass. A repeated request gets nil, so its search begins again: the first answer
    /// may have been lost, and continuing would skip that answer's findings.
    func resume(_ cursor: String) -> Pass? {
        waiting.withLock { all in all.firstIndex { $0.cursor == cursor }.map { all.remove(at: $0).pass } }
    }
}
