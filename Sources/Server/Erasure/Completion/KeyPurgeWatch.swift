import Broker
import EventLoops
import Primitives

/// Decides which replicas of keys may still have a command that published an erased message, and what to ask of them.
/// Does the same for the former logs of all replicas: see `FormerLogProgress`.
struct KeyPurgeWatch {
    struct Request: Equatable, Sendable {
        let node: String
        let partition: Int
        /// 0 asks for the former log.
        let messages: UInt64
        let erasures: UInt64
    }

    /// A standby must have copied its primary up to this time.
    private let since: Timestamp
    /// The number of the cluster's erasures, and when that was read.
    private let erasures: UInt64
    private let countedAt: Timestamp
    /// By partition: the last message that was published before `since`, or a later one.
    private var goals: [Int: UInt64] = [:]
    /// The same for `countedAt`. A replica that has purged these needs no further purge until the next erasure.
    private var covering: [Int: UInt64] = [:]
    /// By partition: the last reset that any replica has reported.
    private var resets: [Int: LogIndex] = [:]
    private var sent: [Request] = []
    private var repeatAt = Instant.zero
    private var refusals: [ErasureObstacle] = []

    /// Give it only reports that were asked for after `countedAt`.
    init(since: Timestamp, erasures: UInt64, countedAt: Timestamp) {
        self.since = since
        self.erasures = erasures
        self.countedAt = countedAt
    }

    /// Sends the requests that are due, and returns what stands in the way. Each is audited, so it is rarely repeated.
    mutating func proceed(_ client: ErasureClient) async -> [ErasureObstacle] {
        let (obstacles, requests) = review(client.reports)
        guard !requests.isEmpty else { return obstacles }
        let known: [Request] = MonotonicClock.now() < repeatAt ? sent : []
        let due: [Request] = requests.filter { !known.contains($0) }
        if !due.isEmpty {
            refusals = await client.send(due)
            sent = requests
            repeatAt = MonotonicClock.now() + .seconds(10)
        }
        return obstacles + refusals
    }

    mutating func review(_ reports: [ErasureClient.Report]) -> (obstacles: [ErasureObstacle], requests: [Request]) {
        let statuses: [ErasureStatus] = reports.compactMap(\.status)
        let rows: [KeyPurgeProgress] = statuses.flatMap(\.keyReplicas)
        // An owner may have been replaced without knowing it.
        var newest: [Int: UInt64] = [:]
        for row in rows where row.published > newest[row.partition] ?? 0 { newest[row.partition] = row.published }
        for row in rows where row.isOwner {
            let copied: Timestamp = row.completeUntil ?? Timestamp.max
            let last: UInt64 = newest[row.partition] ?? 0
            if copied >= since, goals[row.partition] == nil { goals[row.partition] = last }
            if copied >= countedAt, covering[row.partition] == nil { covering[row.partition] = last }
        }
        var obstacles: [ErasureObstacle] = []
        var requests: [Request] = []
        let unknown: Int = (statuses.first?.keyPartitions ?? 0) - goals.count
        if unknown > 0 {
            let reason = "\(unknown) key partitions have no owner that answers, or have yet to copy the primary"
            obstacles.append(ErasureObstacle(reason: reason))
        }
        for report in reports {
            guard let status = report.status else { continue }
            var unfinished = 0
            for partition in status.leftovers where (goals[partition] ?? 0) > 0 { unfinished += 1 }
            for row in status.keyReplicas {
                guard let goal = goals[row.partition], row.purged < goal, row.erasures != erasures else { continue }
                unfinished += 1
                let covered: UInt64? = covering[row.partition]
                let request = Request(
                    node: report.node,
                    partition: row.partition,
                    messages: max(goal, covered ?? 0),
                    erasures: covered == nil ? 0 : erasures
                )
                requests.append(request)
            }
            guard unfinished > 0 else { continue }
            let reason = "has yet to purge the files of \(unfinished) key partitions"
            obstacles.append(ErasureObstacle(node: report.node, reason: reason))
        }
        let former = reviewFormerLogs(reports)
        return (obstacles + former.obstacles, requests + former.requests)
    }

    private mutating func reviewFormerLogs(_ reports: [ErasureClient.Report])
        -> (obstacles: [ErasureObstacle], requests: [Request])
    {
        let rows: [FormerLogProgress] = reports.compactMap(\.status).flatMap(\.formerLogs)
        for row in rows where row.resetAt > resets[row.partition] ?? 0 { resets[row.partition] = row.resetAt }
        var obstacles: [ErasureObstacle] = []
        var requests: [Request] = []
        for report in reports {
            guard let status = report.status else { continue }
            var unfinished = 0
            for partition in status.leftovers where resets[partition] != nil { unfinished += 1 }
            for row in status.formerLogs where row.purged < resets[row.partition] ?? 0 {
                unfinished += 1
                requests.append(Request(node: report.node, partition: row.partition, messages: 0, erasures: 0))
            }
            guard unfinished > 0 else { continue }
            let reason = "has yet to purge the former logs of \(unfinished) partitions"
            obstacles.append(ErasureObstacle(node: report.node, reason: reason))
        }
        return (obstacles, requests)
    }
}
