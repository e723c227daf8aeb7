import DequeModule

/// Limits how much a shard does in one turn of its event loop when a lot of work falls due together. The rest waits for
/// later turns, in order, so that heartbeats and other clients are served in between.
///
/// Work is counted, not timed, so the simulator sees the same behaviour. One unit is about the cost of publishing a
/// small message. Each kind of work has a share of its own, so that none can starve another. A job is never
/// interrupted: a share is exceeded by one job at most, and each job has to be short.
package final class WorkBudget {
    package enum Share: Int, CaseIterable, Sendable {
        /// What owners publish by themselves: scheduled messages, expired rows, and the clients of lost nodes.
        case timers
        /// Expiry of messages, deletion of rooms, log sweeps and their snapshots.
        case cleanup
        /// Committed entries.
        case applying
        /// Pages of tables and histories.
        case replies
        /// Closed connections leave their rooms.
        case departures
        /// Subscribes that have waited for their turn.
        case subscribes
    }

    /// Receives the units that are left, at least 1, and returns how many it has used.
    package typealias Job = (_ units: Int) -> Int

    /// Clients wait for these, so they are renewed in every turn. The others are only renewed with a tick, which leaves
    /// the time between two ticks to clients.
    private static let urgent: [Share] = [.applying, .replies, .departures, .subscribes]

    private let limit: Int
    /// By share.
    private var left: [Int]
    private var waiting = Share.allCases.map { _ in Deque<Job>() }
    private var waitingCount = 0
    private var isRunning = false

    /// - Parameter limit: the units of each share.
    package init(limit: Int) {
        precondition(limit > 0)
        self.limit = limit
        left = Share.allCases.map { _ in limit }
    }

    /// The cost of copying, checking or sending this many bytes.
    package static func units(bytes: Int) -> Int { bytes >> 9 }

    // MARK: Spending

    package func allows(_ share: Share) -> Bool { left[share.rawValue] > 0 }

    package func spend(_ units: Int, on share: Share) { left[share.rawValue] -= units }

    /// Runs the job immediately if the share allows it and no other job comes first. Otherwise the job waits.
    package func perform(_ share: Share, _ job: @escaping Job) {
        if isFree(share) { run(share, job) } else { enqueue(share, job) }
    }

    /// Runs a job of a known size unless it would have to wait. Unlike `perform`, this needs no closure on the heap.
    package func performNow(_ share: Share, units: Int, _ job: () -> Void) -> Bool {
        guard isFree(share) else { return false }
        run(share) { _ in
            job()
            return units
        }
        return true
    }

    private func isFree(_ share: Share) -> Bool {
        allows(share) && !isRunning && (waitingCount == 0 || waiting[share.rawValue].isEmpty)
    }

    /// Like `perform`, but the job never runs within this call.
    package func enqueue(_ share: Share, _ job: @escaping Job) {
        waiting[share.rawValue].append(job)
        waitingCount += 1
    }

    /// Runs the first waiting job, even if the share is used up. Returns false if none has run.
    package func runNext(_ share: Share) -> Bool {
        guard !isRunning, let job = waiting[share.rawValue].popFirst() else { return false }
        waitingCount -= 1
        run(share, job)
        return true
    }

    private func run(_ share: Share, _ job: Job) {
        isRunning = true
        let units = job(max(1, left[share.rawValue]))
        isRunning = false
        // A job that queues itself again must not monopolize the event loop.
        spend(max(1, units), on: share)
    }

    // MARK: Turns

    /// True if the next turn should follow immediately, rather than with the next input or tick.
    package var needsTurn: Bool { waitingCount > 0 && WorkBudget.urgent.contains { !waiting[$0.rawValue].isEmpty } }

    package func renewForTurn() {
        for share in WorkBudget.urgent { left[share.rawValue] = limit }
    }

    package func renewForTick() {
        for share in left.indices { left[share] = limit }
    }

    /// Runs waiting jobs as far as their shares allow.
    package func resume() {
        guard waitingCount > 0 else { return }
        for share in Share.allCases {
            while allows(share), runNext(share) {}
        }
    }
}
