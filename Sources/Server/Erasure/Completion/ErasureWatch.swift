import Broker
import Primitives

/// Why an erasure is not complete.
package struct ErasureObstacle: Codable, Equatable, Sendable {
    /// Nil if it concerns no single node.
    var node: String?
    package var reason: String

    package init(node: String? = nil, reason: String) {
        self.node = node
        self.reason = reason
    }

    package var text: String { node.map { "\($0) \(reason)" } ?? reason }
}

/// Decides from the nodes' reports whether everything that was erased before some moment has left a cluster's disks.
struct ErasureWatch {
    /// A standby must have copied its primary up to this time.
    let since: Timestamp
    /// By partition: the erasure that all replicas have to reach. Its owner says that once.
    private var goals: [Int: UInt64] = [:]

    init(since: Timestamp) { self.since = since }

    /// Returns what stands in the way. Nothing only if every member has confirmed that it has no trace.
    mutating func obstacles(in reports: [ErasureClient.Report], partitions: Int) -> [ErasureObstacle] {
        var behind: Set<Int> = []
        let rows: [ErasureProgress] = reports.compactMap(\.status).flatMap(\.replicas)
        // An owner may have been replaced without knowing it.
        var newest: [Int: UInt64] = [:]
        for row in rows where row.applied > newest[row.partition] ?? 0 { newest[row.partition] = row.applied }
        for row in rows where row.isOwner && goals[row.partition] == nil {
            if let copied = row.completeUntil, copied < since {
                behind.insert(row.partition)
            } else {
                goals[row.partition] = newest[row.partition] ?? 0
            }
        }
        var found: [ErasureObstacle] = []
        let ownerless = (0..<partitions).count { goals[$0] == nil && !behind.contains($0) }
        if ownerless > 0 { found.append(ErasureObstacle(reason: "\(ownerless) partitions have no owner that answers")) }
        if !behind.isEmpty {
            found.append(ErasureObstacle(reason: "\(behind.count) partitions have yet to copy the primary"))
        }
        for report in reports {
            let reasons = report.status.map { self.reasons(in: $0) } ?? ["does not answer: \(report.reason)"]
            found += reasons.map { ErasureObstacle(node: report.node, reason: $0) }
        }
        return found
    }

    /// The number of the cluster's erasures. Nil until all owners have answered.
    func erasures(partitions: Int) -> UInt64? { goals.count < partitions ? nil : goals.values.reduce(0, +) }

    private func goal(of partition: Int) -> UInt64 { goals[partition] ?? 0 }

    private func reasons(in status: ErasureStatus) -> [String] {
        var reasons: [String] = status.unreadable.map { "cannot check its files: \($0)" }
        let replicas = status.replicas.count { $0.purged < goal(of: $0.partition) }
        let unfinished = replicas + status.leftovers.count { goal(of: $0) > 0 }
        if unfinished > 0 { reasons.append("has yet to purge the files of \(unfinished) partitions") }
        guard goals.values.contains(where: { $0 > 0 }) else { return reasons }
        if status.hasCheckpoints { reasons.append("keeps files for a backup in progress") }
        // Scripts and dead letters take a message to any partition, and a lost write has no offset to tell it by.
        for name in status.diverged {
            reasons.append(
                "has writes that a forced promotion or a restore left behind: review and delete diverged/\(name)"
            )
        }
        return reasons
    }
}
