import Primitives
import Rooms

/// The patterns or the prefixes that a hub's sessions subscribe to, and the requests that wait until all owners know
/// them.
final class PatternSubscriptions {
    private typealias Request = (token: RequestToken, pattern: Glob)

    /// Requests that were sent to all owners together.
    private struct Batch {
        var requests: [Request]
        /// The number of partitions whose owners have not answered.
        var partitions: Int
        var deadline: Instant
    }

    private let context: HubContext
    private let router: RequestRouter
    private let arePrefixes: Bool
    private var counts: [Glob: UInt32] = [:]
    /// The patterns whose subscriber counts have changed since the last `flush`, in order.
    private var changed: [Glob] = []
    private var changedSet: Set<Glob> = []
    /// The requests since the last `flush`.
    private var requests: [Request] = []
    private var batches: [UInt64: Batch] = [:]
    /// The patterns that were added or removed. Nil unless `SubscribedTopics` watches them.
    var changedPatterns: [Glob]?

    var all: Dictionary<Glob, UInt32>.Keys { counts.keys }

    /// Each prefix takes memory in every partition.
    private static let prefixesMax = 32_768

    init(context: HubContext, router: RequestRouter, arePrefixes: Bool = false) {
        self.arePrefixes = arePrefixes
        self.context = context
        self.router = router
    }

    /// Returns false if the limit on distinct patterns is reached.
    func subscribe(_ token: RequestToken, to pattern: Glob) -> Bool {
        let limit = arePrefixes ? PatternSubscriptions.prefixesMax : context.settings.maxPatterns
        guard counts.count < limit || counts[pattern] != nil else { return false }
        if counts[pattern] == nil { changedPatterns?.append(pattern) }
        counts[pattern, default: 0] += 1
        requests.append((token, pattern))
        markChanged(pattern)
        return true
    }

    func unsubscribe(from pattern: Glob) {
        guard let count = counts[pattern] else { return }
        counts[pattern] = count > 1 ? count - 1 : nil
        if count == 1 { changedPatterns?.append(pattern) }
        markChanged(pattern)
    }

    private func markChanged(_ pattern: Glob) {
        if changedSet.insert(pattern).inserted { changed.append(pattern) }
        assert(changed.count == changedSet.count, "each changed pattern is listed once")
    }

    /// Sends the changed counts to the owners of all partitions. A count of 0 removes the pattern.
    func flush() {
        guard !changed.isEmpty else { return assert(requests.isEmpty, "every request changes a count") }
        let number = context.nextNumber()
        let partitions = context.settings.map.partitions
        if !requests.isEmpty {
            batches[number] = Batch(requests: requests, partitions: partitions, deadline: context.requestDeadline)
            requests.removeAll()
        }
        let updates = changed.map { PatternCount(pattern: $0, count: counts[$0] ?? 0, isPrefix: arePrefixes) }
        changed.removeAll(keepingCapacity: updates.count <= 64)
        changedSet.removeAll(keepingCapacity: updates.count <= 64)
        for index in 0..<partitions {
            let partition = PartitionID(UInt32(index))
            router.send(.patterns(hub: context.settings.shard, partition, updates, token: number), to: partition)
        }
    }

    /// One partition's owner has recorded the patterns. Each owner confirms a batch once.
    func confirm(_ number: UInt64) {
        guard let remaining = batches[number]?.partitions else { return }
        guard remaining == 1, let batch = batches.removeValue(forKey: number) else {
            batches[number]?.partitions = remaining - 1
            return
        }
        if batch.requests.isEmpty { context.emit(.prefix(.missed)) } else { start(batch.requests) }
    }

    /// Starts the subscriptions that have waited too long. One unreachable owner must not prevent delivery from the
    /// others.
    func finishOverdue() {
        guard !batches.isEmpty else { return }
        for number in batches.keys.sorted() {
            guard let batch = batches[number], batch.deadline <= context.now else { continue }
            start(batch.requests)
            // The subscribers of prefixes are told when the last owner has answered after all.
            let rest = Batch(requests: [], partitions: batch.partitions, deadline: .distantFuture)
            batches[number] = arePrefixes ? rest : nil
        }
    }

    private func start(_ requests: [Request]) {
        for (token, pattern) in requests {
            context.emit(
                arePrefixes ? .prefix(.subscribed(RoomName(pattern.pattern))) : .patternSubscribed(token, pattern)
            )
        }
    }
}
