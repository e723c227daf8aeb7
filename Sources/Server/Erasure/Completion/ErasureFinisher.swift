import Broker
import ClusterConfiguration
import EventLoops
import Logging
import Primitives
import Rooms

/// Finishes erasures in the background, so that nobody has to run `vencejo erase`. It takes three steps:
///
/// 1. Erase the copies of the erased messages, such as dead letters (`ErasureSweep`).
/// 2. Wait until every member's files are *clean*: free of erased messages.
/// 3. Mark the erasures as finished in each partition's *ledger*, its list of erasures.
///
/// In a primary cluster, only one node's finisher is active: that of the node that owns the lowest-numbered partition
/// with unfinished erasures. Every step is safe to repeat, so another node starts over after a failover.
///
/// A standby cluster takes only step 2, because it replicates the primary's erasures of copies. It cannot write to the
/// ledgers, so each of its nodes tracks the progress in `cleaned`.
package struct ErasureFinisher {
    /// One wait for clean files. It covers a fixed set of erasures, whose copies have already been erased.
    private struct Round {
        /// By partition: the newest erasure that the round covers.
        let marks: [Int: ErasureLedger.Mark]
        var files: CleanFiles
    }

    /// The pause before each attempt. It lets one search serve a burst of erasures. It also gives deliveries that are
    /// under way time to become dead letters, which the search can then find.
    private static let delay = Interval.seconds(5)
    /// How long one attempt waits for clean files. A member that is down can hold up a round for days, so the finisher
    /// interrupts the wait this often to erase the copies of newer erasures.
    private static let roundTimeout = Interval.seconds(30)
    /// After a search for copies, the finisher rests this many times as long as the search took, so that searching
    /// takes at most a fifth of the time.
    private static let restPerSearch: UInt64 = 4

    private let node: any ErasureHost
    private let transport: any ErasureTransport
    private let logger: Logger
    private var round: Round?
    /// By partition: the number of the newest erasure that this node's last search for copies has covered.
    private var swept: [Int: UInt64] = [:]
    /// The earliest time for the next search. See `restPerSearch`.
    private var nextSweep = Instant.zero
    /// On a standby, by partition: the erasure up to which every member's files are clean.
    private var cleaned: [Int: UInt64] = [:]
    private var lastProblem = ""

    package init(_ node: any ErasureHost, _ transport: any ErasureTransport, _ logger: Logger) {
        self.node = node
        self.transport = transport
        self.logger = logger
    }

    /// Finishes all unfinished erasures after each signal, until the task is cancelled.
    ///
    /// - Parameter signals: yields when there may be new erasures to finish.
    package mutating func run(_ signals: AsyncStream<Void>) async {
        for await _ in signals {
            while await node.erasureProgress().contains(where: isUnfinished), !Task.isCancelled {
                do {
                    try await Task.sleep(for: .milliseconds(ErasureFinisher.delay.milliseconds))
                    try await proceed()
                } catch {
                    round = nil
                    if !Task.isCancelled { report("\(error)") }
                }
            }
            round = nil
        }
    }

    /// Whether `row` comes from an owner that has erasures left to finish.
    ///
    /// A partition numbers its erasures, and `applied` and `finished` are such numbers. `completeUntil` is the time up
    /// to which a standby's replica has copied the primary, so nil means that this cluster is the primary.
    private func isUnfinished(_ row: ErasureProgress) -> Bool {
        guard row.isOwner, let finished = row.finished else { return false }
        return row.completeUntil == nil ? row.applied > finished : row.applied != cleaned[row.partition] ?? 0
    }

    /// Makes one attempt: searches for copies if necessary, waits for clean files, and marks the round's erasures as
    /// finished. In a primary, it does nothing if another node's finisher is responsible.
    private mutating func proceed() async throws {
        var client = await ErasureClient(await transport.withCurrentMembers())
        guard let partitions = client.partitions else { throw ErasureFailure("no node answers: \(client.failures)") }
        let isStandby = client.isStandby
        let unfinished = client.reports.flatMap { report in
            (report.status?.replicas ?? []).filter(isUnfinished).map { (node: report.node, row: $0) }
        }
        let first = unfinished.min { $0.row.partition < $1.row.partition }
        guard isStandby || first?.node == node.own.id else { return round = nil }
        if round == nil || unfinished.contains(where: { $0.row.applied != swept[$0.row.partition] }) {
            try await begin(&client, partitions: partitions, isStandby: isStandby)
        }
        guard var current = round.take() else { return }
        let deadline = MonotonicClock.now() + ErasureFinisher.roundTimeout
        let obstacles = try await current.files.wait(for: &client, until: deadline, pause: .seconds(1))
        guard obstacles.isEmpty else {
            round = current
            return report(obstacles.map(\.text).joined(separator: "; "))
        }
        lastProblem = ""
        guard !isStandby else { return cleaned = current.marks.mapValues(\.number) }
        let wanted = Set(unfinished.map(\.row.partition))
        for (partition, mark) in current.marks where wanted.contains(partition) {
            _ = try await client.ask("finish", "&number=\(mark.number)&time=\(mark.time)", of: partition)
        }
    }

    /// Erases the copies of all erased messages, and begins a round unless one is under way. Does nothing before
    /// `nextSweep`.
    ///
    /// A running round is never extended, because a stream of new erasures could then postpone its end for ever.
    private mutating func begin(_ client: inout ErasureClient, partitions: Int, isStandby: Bool) async throws {
        let start = MonotonicClock.now()
        guard start >= nextSweep else { return }
        var marks: [Int: ErasureLedger.Mark] = [:]
        for (partition, ledger) in try await client.ledgers(partitions: partitions).enumerated() {
            marks[partition] = ledger?.newest
        }
        var sweep = ErasureSweep(partitions: partitions)
        if !isStandby { try await sweep.eraseCopies(with: nil, &client) }
        // With `&searched`, this call only notes that the copies are erased. A full ledger may then drop the records of
        // these erasures.
        for (partition, mark) in marks where !isStandby && mark.number != swept[partition] {
            _ = try await client.ask("finish", "&number=\(mark.number)&time=\(mark.time)&searched", of: partition)
        }
        swept = marks.mapValues(\.number)
        nextSweep = MonotonicClock.now() + (MonotonicClock.now() - start) * ErasureFinisher.restPerSearch
        // The survey sets `client.time` to the current time on the nodes' clocks. On a standby, the round waits until
        // the standby has copied everything that the primary had committed at that time.
        await client.survey()
        round = round ?? Round(marks: marks, files: CleanFiles(since: client.time, partitions: partitions))
    }

    private mutating func report(_ problem: String) {
        guard exchange(&lastProblem, with: problem) != problem else { return }
        logger.notice("erasures are not finished yet", metadata: ["reason": "\(problem)"])
    }
}
