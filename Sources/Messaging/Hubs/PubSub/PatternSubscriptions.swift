import PeerProtocol
import Primitives

/// The patterns that a hub's sessions subscribe to, and the requests that wait until all owners know them.
struct PatternSubscriptions {
    typealias Request = (token: RequestToken, pattern: Glob)

    private var counts: [Glob: UInt32] = [:]
    /// The patterns whose numbers of subscribers have changed since the owners were last told, in order.
    private var untold: [Glob] = []
    private var untoldSet: Set<Glob> = []
    /// Requests since the owners were last told.
    private var requests: [Request] = []
    private var batches: [UInt64: Batch] = [:]

    /// Requests that were sent to all owners together.
    private struct Batch {
        var requests: [Request]
        /// The number of partitions whose owners have not answered.
        var partitions: Int
        var deadline: Instant
    }

    /// Returns false if the limit of different patterns is reached.
    mutating func subscribe(_ request: Request, limit: Int) -> Bool {
        guard counts.count < limit || counts[request.pattern] != nil else { return false }
        counts[request.pattern, default: 0] += 1
        requests.append(request)
        noteUntold(request.pattern)
        return true
    }

    mutating func unsubscribe(_ pattern: Glob) {
        guard let count = counts[pattern] else { return }
        counts[pattern] = count > 1 ? count - 1 : nil
        noteUntold(pattern)
    }

    private mutating func noteUntold(_ pattern: Glob) {
        if untoldSet.insert(pattern).inserted { untold.append(pattern) }
    }

    var isUntold: Bool { !untold.isEmpty }

    /// Returns the new numbers of subscribers, to be sent to the owners of all partitions; 0: the pattern is gone. Each
    /// owner answers once, with `token`.
    mutating func tell(_ token: UInt64, partitions: Int, deadline: Instant) -> [PatternCount] {
        defer {
            untold.removeAll(keepingCapacity: untold.count <= 64)
            untoldSet.removeAll(keepingCapacity: untold.count <= 64)
        }
        if !requests.isEmpty {
            batches[token] = Batch(requests: requests, partitions: partitions, deadline: deadline)
            requests.removeAll()
        }
        return untold.map { PatternCount(pattern: $0, count: counts[$0] ?? 0) }
    }

    /// A partition's owner has noted the patterns. Returns the subscriptions that can begin.
    mutating func confirm(_ token: UInt64) -> [Request] {
        guard let left = batches[token]?.partitions else { return [] }
        guard left == 1 else {
            batches[token]?.partitions = left - 1
            return []
        }
        return batches.removeValue(forKey: token)?.requests ?? []
    }

    /// Returns the subscriptions that have waited too long. One unreachable owner must not prevent delivery from the
    /// others.
    mutating func takeOverdue(at now: Instant) -> [Request] {
        guard !batches.isEmpty else { return [] }
        var taken: [Request] = []
        for token in batches.keys.sorted() {
            guard let batch = batches[token], batch.deadline <= now else { continue }
            taken += batch.requests
            batches[token] = nil
        }
        return taken
    }
}
