import Access
import BackupEngine
import Broker
import EventLoops
import Gateway
import Locks
import LogStorage
import Logging
import NodeData
import NodeKit
import PeerProtocol
import Primitives
import RESPServer
import Synchronization

/// The cluster's records on this node: distributes them to the components that use them, saves them for the node's next
/// start, and writes changes.
///
/// A node that starts knows the records from its disk, before it has found the others. Otherwise a user whose password
/// was changed could log in with the old one for a moment.
///
/// Confined to shard 0's loop, except for `change`, `revoke`, `awaitOtherNodes`, `revocations`, `areKnown`,
/// `usage` and `backups`.
final class NodeRecords: @unchecked Sendable {
    /// How long a change may take before it fails.
    private static let timeout = Interval.seconds(5)
    /// A control leader that is deposed loses what it was sent, even after accepting it. A repeat is safe, because only
    /// one change of each revision is applied.
    private static let repeatInterval = Interval.milliseconds(500)

    enum Outcome: Sendable {
        case done
        /// Another change came first.
        case outdated
        case failed(String)
    }

    private struct Pending {
        var rows: [ClusterRecords.Change.Row]
        /// The revision that the change was made for. Nil: it does not depend on the others.
        var revision: UInt64?
        var deadline: Instant
        /// How many requests for the known revision a control leader may have accepted.
        var attempts = 0
        var nextAttempt = Instant.zero
        var done: @Sendable (Outcome) -> Void
    }

    private struct Revocation {
        let user: [UInt8]
        /// Nil lifts it.
        let record: RevocationRecord?
        let deadline: Instant
        let done: @Sendable (Outcome) -> Void
    }

    private static let revocationsPerChange = 64
    private static let waitingRevocationsMax = 10_000

    private var known: ClusterRecords
    /// They wait for this node's change in progress, which they would otherwise all compete with.
    private var waitingRevocations: [Revocation] = []
    private var isRevoking = false
    /// During a takeover, the revocations in Redis have been added since this node started.
    private var hasRedisRevocations = false
    private var file = RecordsFile()
    private var isSaving = false
    private var nextSave = Instant.zero
    private var nextRevocationEnd: Timestamp?
    private var pending: [UInt64: Pending] = [:]
    private var lastNumber: UInt64 = 0
    private let writer: LogWriter
    private let events: EventLog
    private let logger: Logger
    private let isolation: Isolation
    private let inboxes: ShardInboxes
    private var redis: RESPNode?
    /// May be read by any thread.
    let revocations = RankedLock(.registry, Revocations())
    /// See `Broker.knowsCluster`.
    let areKnown = Atomic(false)
    /// See `ClusterRecords.usage`.
    let usage = RankedLock(.registry, 0.0)
    let backups = RankedLock(.registry, BackupHistory(ClusterRecords()))

    init(_ storage: NodeStorage, _ inboxes: ShardInboxes, _ events: EventLog, _ setup: NodeSetup) {
        known = storage.records
        writer = storage.writer
        self.inboxes = inboxes
        self.events = events
        logger = setup.logger
        isolation = setup.isolation
    }

    /// Called once, before the node serves clients.
    func serve(_ redis: RESPNode) {
        self.redis = redis
        share(known.changes(since: ClusterRecords()))
    }

    /// Adopts the records from the control group. A replica that replays its log after a restart reports old ones
    /// first.
    func adopt(_ records: ClusterRecords, overrules: Bool = false) {
        guard overrules || records.revision > known.revision else { return }
        let changes = records.changes(since: known)
        reportBackups(BackupHistory(records), since: BackupHistory(known))
        file.note(records, since: known, changes)
        known = records
        save(at: MonotonicClock.now())
        share(changes, overrules: overrules)
        for (number, row) in pending {
            // The leader accepts one change per revision. After a failover, the accepted change may be another node's.
            if row.attempts > 0, row.rows.allSatisfy({ known[$0.name] == $0.value }) {
                end(number, .done)
            } else if let revision = row.revision, revision < known.revision {
                end(number, .outdated)
            } else {
                pending[number]?.attempts = 0
                pending[number]?.nextAttempt = .zero
            }
        }
    }

    private func reportBackups(_ history: BackupHistory, since earlier: BackupHistory) {
        if let run = history.success, run.finished != earlier.success?.finished {
            let text = "a backup of \(run.bytes) bytes succeeded in \(run.milliseconds) ms"
            events.append(kind: "backup", text, at: run.finished)
        }
        if let run = history.failure, run.finished != earlier.failure?.finished {
            events.append(kind: "backup", "a backup failed: \(run.explanation)", at: run.finished)
        }
    }

    /// Saves the records if they have changed. They go to the disk that the log uses, so saving is throttled to a tenth
    /// of the time.
    private func save(at now: Instant) {
        guard !file.isSaved, !isSaving, now >= nextSave else { return }
        isSaving = true
        let (name, bytes) = file.nextWrite(known)
        writer.writeMeta(name, bytes) { [self] result in
            inboxes.post(
                .call { [self] _ in
                    if case .failure(let error) = result {
                        logger.error("the cluster's records were not saved", metadata: ["reason": "\(error)"])
                        file.noteFailure()
                    }
                    let end = MonotonicClock.now()
                    isSaving = false
                    nextSave = end + (end - now) * 9
                },
                to: 0
            )
        }
    }

    private func share(_ changes: [ClusterRecords.Change.Row], overrules: Bool = false) {
        let users = changes.filter { $0.name.starts(with: RecordPrefix.users) }.map { row in
            RESPUserChange(name: Array(row.name.dropFirst(RecordPrefix.users.count)), rules: row.value)
        }
        redis?.setUsers(users, revision: known.revision, overrules: overrules)
        let history = BackupHistory(known)
        backups.withLock { $0 = history }
        shareUsage()
        shareIsolation()
        let shared = revocations.withLock { $0 }
        if shared.table.digest != known.revocations.digest || shared.isComplete != hasAllRevocations {
            shareRevocations()
        }
    }

    private var hasAllRevocations: Bool { hasRedisRevocations || known[Takeover.name] == nil }

    /// The revocations in Redis have been adopted, so the shards may accept tokens. Called on any thread.
    func noteRedisRevocations() {
        inboxes.post(
            .call { [self] _ in
                hasRedisRevocations = true
                shareRevocations()
            },
            to: 0
        )
    }

    private func shareIsolation() {
        guard isolation.set(known.isIsolated) else { return }
        let text = isolation.refusal ?? "the copy is activated, and contacts other systems from now on"
        events.append(kind: "recovery", text)
        logger.notice("\(text)")
    }

    private func shareUsage() {
        let share = known.usage
        usage.withLock { $0 = share }
    }

    private func shareRevocations() {
        let now = WallClock.now()
        let revocations = Revocations(known.revocations, at: now, isComplete: hasAllRevocations)
        // Those that end within a second of each other are dropped together.
        nextRevocationEnd = known.revocations.earliestExpiry(after: now).map { max($0, now + 1000) }
        self.revocations.withLock { $0 = revocations }
        inboxes.post(
            .call { [self] runtime in
                for (user, issued) in runtime.gateway.use(revocations) { extendRevocation(of: user, to: issued) }
            }
        )
    }

    /// Nil unless the cluster's rooms are still in Redis.
    var takeover: Takeover? {
        known[Takeover.name].map { bytes in
            guard let record = try? Takeover(decoding: bytes) else {
                logger.endProcess("the takeover's record is damaged")
            }
            return record
        }
    }

    // MARK: Changes

    /// Replaces the record of the takeover as it is known now. Nil removes it.
    func change(takeover: Takeover?, by runtime: ShardRuntime, _ done: @escaping @Sendable (Outcome) -> Void) {
        let row = ClusterRecords.Change.Row(name: Takeover.name, value: takeover?.encoded)
        change([row], revision: known.revision, by: runtime, done)
    }

    /// Overwrites rows, whatever their current values. May be called on any thread.
    func change(_ rows: [ClusterRecords.Change.Row]) async -> Outcome {
        await withCheckedContinuation { continuation in
            inboxes.post(
                .call { [self] runtime in
                    change(rows, revision: nil, by: runtime) { continuation.resume(returning: $0) }
                },
                to: 0
            )
        }
    }

    /// Changes users of Redis clients. May be called on any thread.
    func change(_ users: [RESPUserChange], revision: UInt64, done: @escaping @Sendable (RESPUserOutcome) -> Void) {
        let rows = users.map { ClusterRecords.Change.Row(name: RecordPrefix.users + $0.name, value: $0.rules) }
        inboxes.post(
            .call { [self] runtime in
                // A node that has not heard of a new user admits nobody by mistake.
                let mayLockOut = rows.contains {
                    known[$0.name] != nil || $0.name == RecordPrefix.users + "default".utf8
                }
                change(rows, revision: revision, by: runtime) { [self] outcome in
                    switch outcome {
                    case .done where mayLockOut: awaitOtherNodes { _ in done(.done) }
                    case .done: done(.done)
                    case .outdated: done(.outdated)
                    case .failed(let reason): done(.failed(reason))
                    }
                }
            },
            to: 0
        )
    }

    /// Closes the sessions of a user on all nodes, and refuses the tokens that were issued until now. Called on any
    /// thread.
    ///
    /// - Parameter period: how long the tokens may be valid. Nil: they are accepted again.
    func revoke(_ user: [UInt8], for period: Interval?, done: @escaping @Sendable (Outcome) -> Void) {
        inboxes.post(
            .call { [self] runtime in
                guard waitingRevocations.count < NodeRecords.waitingRevocationsMax else {
                    return done(.failed("\(NodeRecords.waitingRevocationsMax) revocations are waiting: try again"))
                }
                let record = period.map { known.revocations.newRevocation(of: user, for: $0, at: WallClock.now()) }
                let deadline = MonotonicClock.now() + NodeRecords.timeout
                waitingRevocations.append(Revocation(user: user, record: record, deadline: deadline, done: done))
                writeRevocations(by: runtime)
            },
            to: 0
        )
    }

    /// Waits until the other members have the records that this node has. Called on any thread.
    func awaitOtherNodes(_ done: @escaping @Sendable (RecordSpread) -> Void) {
        inboxes.post(.call { [self] in $0.broker.awaitMembers(withRecords: known.revision, done) }, to: 0)
    }

    /// Each attempt is valid for one revision only. Repeated unchanged, it could undo what others have written since.
    private func writeRevocations(by runtime: ShardRuntime) {
        guard !isRevoking else { return }
        var rows = [ClusterRecords.Change.Row]()
        var batch = [Revocation]()
        while let next = waitingRevocations.first, batch.count < NodeRecords.revocationsPerChange,
            !batch.contains(where: { $0.user == next.user })
        {
            waitingRevocations.removeFirst()
            let current = known.revocations[next.user]
            // Only an undo shortens a revocation.
            let record = next.record?.merged(with: current)
            if record != nil, record == current {
                next.done(.done)
            } else if next.deadline <= MonotonicClock.now() {
                next.done(.failed("no majority has confirmed the change in time: try again"))
            } else {
                let row = ClusterRecords.Change.Row.revocation(of: next.user, record)
                // A row beyond a limit must not fail the others.
                if let reason = known.refusal(of: .init(revision: known.revision, rows: rows + [row])) {
                    next.done(.failed(reason))
                    continue
                }
                rows.append(row)
                batch.append(next)
            }
        }
        guard !batch.isEmpty else { return }
        isRevoking = true
        change(rows, revision: known.revision, by: runtime) { [self, batch] outcome in
            if case .outdated = outcome {
                waitingRevocations.insert(contentsOf: batch, at: 0)
            } else {
                for revocation in batch { revocation.done(outcome) }
            }
            isRevoking = false
            if !waitingRevocations.isEmpty { inboxes.post(.call { [self] in writeRevocations(by: $0) }, to: 0) }
        }
    }

    /// Merges revocations from Redis mode into those of the cluster. Called on any thread.
    func adopt(
        revocations: [RevocationTable.Row],
        done: @escaping @Sendable (Outcome) -> Void
    ) {
        inboxes.post(
            .call { [self] runtime in
                let rows = revocations.compactMap { user, record -> ClusterRecords.Change.Row? in
                    let current = known.revocations[user]
                    let merged = record.merged(with: current)
                    return merged == current ? nil : .revocation(of: user, merged)
                }
                if rows.isEmpty { done(.done) } else { change(rows, revision: nil, by: runtime, done) }
            },
            to: 0
        )
    }

    /// Makes a revocation cover a token that was in use before it, but has a later date. Called on any thread.
    private func extendRevocation(of user: [UInt8], to issued: Timestamp) {
        inboxes.post(
            .call { [self] runtime in
                guard let current = known.revocations[user], current.since < issued else { return }
                let value = RevocationRecord(since: issued, until: current.until + (issued - current.since))
                change([.revocation(of: user, value)], revision: known.revision, by: runtime) { [self] outcome in
                    switch outcome {
                    case .done: logger.warning("a revoked token is dated in the future: check its issuer's clock")
                    case .outdated: extendRevocation(of: user, to: issued)
                    case .failed(let reason): logger.error("a token dated in the future was not revoked: \(reason)")
                    }
                }
            },
            to: 0
        )
    }

    private func change(
        _ rows: [ClusterRecords.Change.Row],
        revision: UInt64?,
        by runtime: ShardRuntime,
        _ done: @escaping @Sendable (Outcome) -> Void
    ) {
        lastNumber += 1
        let deadline = MonotonicClock.now() + NodeRecords.timeout
        pending[lastNumber] = Pending(rows: rows, revision: revision, deadline: deadline, done: done)
        request(lastNumber, by: runtime)
    }

    /// Called at every tick of shard 0.
    func tick(_ now: Instant, _ runtime: ShardRuntime) {
        save(at: now)
        if let end = nextRevocationEnd, end <= WallClock.now() { shareRevocations() }
        areKnown.store(runtime.broker.knowsCluster, ordering: .releasing)
        for (number, row) in pending {
            if row.deadline <= now {
                end(
                    number,
                    .failed("no majority has confirmed the change: check whether it was applied, then try again")
                )
            } else if row.nextAttempt <= now {
                request(number, by: runtime)
            }
        }
    }

    private func request(_ number: UInt64, by runtime: ShardRuntime) {
        guard let row = pending[number] else { return }
        guard row.revision ?? known.revision == known.revision else { return end(number, .outdated) }
        let change = ClusterRecords.Change(revision: known.revision, rows: row.rows)
        // The leader checks the limit of revocations, unless it refuses them anyway, as a standby does.
        if !known.accepts(change), let reason = known.refusal(of: change) {
            return end(number, .failed(reason))
        }
        pending[number]?.attempts += 1
        pending[number]?.nextAttempt = MonotonicClock.now() + NodeRecords.repeatInterval
        runtime.requestControl(.write(change)) { [self] reply in
            switch reply {
            // `adopt` completes the change.
            case .accepted: break
            // The leader is busy, or ahead of this node.
            case .outdated, .unavailable:
                guard change.revision == known.revision else { return }
                pending[number]?.attempts -= 1
                pending[number]?.nextAttempt = .zero
            case .refused(let reason): end(number, .failed(reason))
            case .plan, .notMember: end(number, .failed("this node does not belong to the cluster"))
            }
        }
    }

    private func end(_ number: UInt64, _ outcome: Outcome) {
        pending.removeValue(forKey: number)?.done(outcome)
    }
}
