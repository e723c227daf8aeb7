import DequeModule
import Primitives

/// Linearizable reads without log entries (Raft thesis, 6.4). A read remembers the commit index. It is confirmed once a
/// quorum has answered a heartbeat round that began after the read arrived.
///
/// Each leadership numbers its rounds from 1 and never reuses a number, whatever contexts the callers choose. A late
/// reply to an earlier round therefore cannot confirm a later read (in etcd, it could: issue 20418). A reply to round n
/// confirms all reads of rounds up to n. This state is discarded when the leadership ends.
struct ReadIndex: Sendable {
    private struct Pending {
        var state: ReadState
        var round: UInt64
    }

    private var pending: Deque<Pending> = []
    /// The newest round that was sent in heartbeats, or 0.
    private(set) var round: UInt64 = 0
    /// Reads were added since the last round began.
    private(set) var isRoundDue = false

    var count: Int { pending.count }

    mutating func add(context: UInt64, index: LogIndex) {
        assert(index >= pending.last?.state.index ?? 0, "a later read never sees an older commit index")
        pending.append(Pending(state: ReadState(context: context, index: index), round: round + 1))
        isRoundDue = true
    }

    /// A round is due even without reads.
    mutating func requestRound() { isRoundDue = true }

    /// Confirms all reads without a round.
    mutating func releaseAll(into states: inout [ReadState]) {
        while let first = pending.popFirst() { states.append(first.state) }
        isRoundDue = false
    }

    /// Starts the round that will confirm all reads added so far.
    mutating func beginRound() -> UInt64 {
        round += 1
        isRoundDue = false
        return round
    }

    /// A quorum has confirmed all rounds up to `confirmed`. Moves their reads to `states`.
    mutating func release(confirmed: UInt64, into states: inout [ReadState]) {
        while let first = pending.first, first.round <= min(confirmed, round) {
            states.append(first.state)
            pending.removeFirst()
        }
    }
}
