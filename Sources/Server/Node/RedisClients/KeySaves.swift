import Broker
import EventLoops
import Locks
import Primitives
import RESPServer

/// Tracks which key partitions a node has saved, and who waits for a save: SAVE, BGSAVE, LASTSAVE and INFO.
final class KeySaves: Sendable {
    private struct State {
        /// Snapshots that are being written, with the number of changes that they contain.
        var saving: [GroupID: (since: Timestamp, changes: UInt64)] = [:]
        var requests: [Int: Request] = [:]
        var lastRequest = 0
        /// The number of changes of each replica: in total (by shard), and up to its last save.
        var changes: [Int: [(group: GroupID, changes: UInt64)]] = [:]
        var saved: [GroupID: UInt64] = [:]
        /// Shards whose log cannot be written.
        var blocked: Set<Int> = []
        /// Initially the startup time, as in Redis, because the data loaded from disk counts as saved.
        var lastSave = WallClock.now()
        var isLastGood = true
        var lastDuration: UInt64?
        var count: UInt64 = 0
    }

    /// A client's request for a save.
    private struct Request {
        /// The number of shards that have not started yet.
        var shards: Int
        var groups: Set<GroupID> = []
        var hasBegun = false
        var isGood = true
        var waitsForEnd: Bool
        var done: @Sendable (RESPSaveOutcome) -> Void

        /// Nil while the request is in progress.
        var outcome: RESPSaveOutcome? {
            guard shards == 0, !waitsForEnd || groups.isEmpty else { return nil }
            return hasBegun ? isGood ? .done : .failed : .nothingHere
        }
    }

    private let state = RankedLock(.registry, State())

    /// Saves the keys of this node's replicas. Answers when they are on disk or, without `waitsForEnd`, when the save
    /// has started.
    func save(
        _ inboxes: ShardInboxes,
        waitsForEnd: Bool,
        _ done: @escaping @Sendable (RESPSaveOutcome) -> Void
    ) {
        let request = Request(shards: inboxes.indices.count, waitsForEnd: waitsForEnd, done: done)
        let number = state.withLock { state in
            state.lastRequest += 1
            state.requests[state.lastRequest] = request
            return state.lastRequest
        }
        inboxes.post(
            .call { runtime in
                // The results arrive through the same inbox, after this call.
                let groups = runtime.broker.saveKeys()
                self.change {
                    $0.requests[number]?.shards -= 1
                    $0.requests[number]?.groups.formUnion(groups)
                    if !groups.isEmpty { $0.requests[number]?.hasBegun = true }
                }
            }
        )
    }

    /// A snapshot is being written, whether or not a client asked for it.
    func began(_ group: GroupID, changes: UInt64) {
        state.withLock { $0.saving[group] = (WallClock.now(), changes) }
    }

    func ended(_ group: GroupID, isGood: Bool) {
        let now = WallClock.now()
        change { state in
            guard let ended = state.saving.removeValue(forKey: group) else { return }
            state.isLastGood = isGood
            state.lastDuration = now - min(now, ended.since)
            if isGood {
                state.saved[group] = ended.changes
                state.lastSave = now
                state.count += 1
            }
            for number in state.requests.keys where state.requests[number]?.groups.remove(group) != nil {
                if !isGood { state.requests[number]?.isGood = false }
            }
        }
    }

    /// Takes the figures of a shard, a few times a second.
    func observe(shard: Int, changes: [(group: GroupID, changes: UInt64)], isBlocked: Bool) {
        state.withLock { state in
            state.changes[shard] = changes
            if isBlocked { state.blocked.insert(shard) } else { state.blocked.remove(shard) }
        }
    }

    /// Changes the state, and answers the requests that this completes.
    private func change(_ body: (inout State) -> Void) {
        let answered = state.withLock { state in
            body(&state)
            let answered = state.requests.compactMap { number, request in
                request.outcome.map { (number: number, done: request.done, outcome: $0) }
            }
            for row in answered { state.requests[row.number] = nil }
            return answered
        }
        for row in answered { row.done(row.outcome) }
    }

    var report: RESPPersistence {
        let now = WallClock.now()
        return state.withLock { state in
            RESPPersistence(
                savingFor: state.saving.values.map { now - min(now, $0.since) }.max(),
                lastSave: state.lastSave,
                isLastSaveGood: state.isLastGood,
                lastDuration: state.lastDuration,
                saves: state.count,
                changes: state.changes.values.joined().reduce(0) { sum, row in
                    sum + row.changes - min(row.changes, state.saved[row.group] ?? 0)
                },
                isLogWritten: state.blocked.isEmpty
            )
        }
    }
}
