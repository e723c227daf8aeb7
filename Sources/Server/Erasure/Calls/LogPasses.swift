import Locks
import Primitives
import Rooms

/// The passes of `ErasureSearch` over a partition's log, while they wait for the request for their next page. A pass
/// counts the messages of every room to know their offsets, which is too much for a cursor.
final class LogPasses: Sendable {
    struct Pass: Sendable {
        /// The state when the pass began.
        let state: PartitionState
        var sweep: LogSweep
    }

    /// Each keeps a copy of a state alive. A search that has lost its pass begins again.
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

    /// A cursor works only once. If a request is repeated, the findings of its first answer may not have arrived.
    func resume(_ cursor: String) -> Pass? {
        waiting.withLock { all in all.firstIndex { $0.cursor == cursor }.map { all.remove(at: $0).pass } }
    }
}
