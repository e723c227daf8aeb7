import Broker
import ClusterConfiguration
import EventLoops
import Logging
import Primitives
import Rooms

/// Finishes erasures in the background, so that nobody has to run `vencejo erase`. It finds and erases the copies of
/// the erased messages, such as dead letters (`ErasureSweep`), and waits until every member's files are *clean*, that
/// is, free of erased messages. It then notes that in each partition's *ledger*, its list of erasures
/// (`ErasureLedger`).
///
/// Every node has a finisher, but in a primary cluster only one finisher is active. It runs on the node that owns the
/// lowest-numbered partition with unfinished erasures. The ledgers say what is left to do and each step may be
/// repeated, so another node simply begins again after a failover.
///
/// A standby cluster need not search for copies: the primary erases them, and the standby replicates those erasures. It
/// only has to clean its files. It cannot write to the ledgers, so each of its nodes tracks that progress in `cleaned`.
package struct ErasureFinisher {
    /// One wait for clean files. It covers a fixed set of erasures, whose copies have already been erased.
    private struct Round {
        /// By partition: the newest erasure that the round covers.
        let marks: [Int: ErasureLedger.Mark]
        var files: CleanFiles
    }

    /// The pause before each attempt to finish erasures. It lets one search serve a burst of erasures, and find the
    /// dead letters of deliveries that were still under way.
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

    /// Waits for a signal, finishes the erasures that are unfinished, and waits again, until the task is cancelled.
    ///
    /// - Parameter signals: yields when a shard's partitions may have new erasures to finish (`Broker.erasureVersion`).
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

    /// Whether `row`, one replica's progress, comes from a partition's owner that has erasures left to finish.
    /// A partition numbers its erasures, and `applied` is the number of the newest one that the replica has applied.
    ///
    /// A primary compares `applied` with `finished`, the number of the newest erasure that the ledger lists as
    /// finished. A standby compares `applied` with `cleaned` instead. A row comes from a standby if it has a
    /// `completeUntil`, the time up to which the standby has copied the primary's writes.
    ///
    /// Below feature level 6, `finished` is nil, and the finisher does nothing.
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

    /// Erases the copies of all messages that were erased so far, and begins a round unless one is under way. A running
    /// round is not extended to the newer erasures, so that a stream of erasures cannot postpone its end for ever. Does
    /// nothing before `nextSweep`.
    private mutating func begin(_ client: inout ErasureClient, partitions: Int, isStandby: Bool) async throws {
        let start = MonotonicClock.now()
        guard start >= nextSweep else { return }
        var marks: [Int: ErasureLedger.Mark] = [:]
        for (partition, ledger) in try await client.ledgers(partitions: partitions).enumerated() {
            marks[partition] = ledger?.newest
        }
        var sweep = ErasureSweep(partitions: partitions)
        // The finisher requests no erasure of its own, hence nil. The sweep finds all erasures in the ledgers.
        if !isStandby { try await sweep.eraseCopies(with: nil, &client) }
        // With `&searched`, the call does not finish the erasures. It only notes in the ledger that their copies are
        // erased, which allows the ledger to drop their records when it is full.
        for (partition, mark) in marks where !isStandby && mark.number != swept[partition] {
            _ = try await client.ask("finish", "&number=\(mark.number)&time=\(mark.time)&searched", of: partition)
        }
        swept = marks.mapValues(\.number)
        nextSweep = MonotonicClock.now() + (MonotonicClock.now() - start) * ErasureFinisher.restPerSearch
        // Asks all nodes for their status again, so that `client.time` is the latest time that any of them reports now.
        // The round waits for everything that was erased before that time.
        await client.survey()
        round = round ?? Round(marks: marks, files: CleanFiles(since: client.time, partitions: partitions))
    }

    private mutating func report(_ problem: String) {
        guard exchange(&lastProblem, with: problem) != problem else { return }
        logger.notice("erasures are not finished yet", metadata: ["reason": "\(problem)"])
    }
}
