import Hubs
import PeerProtocol
import Primitives
import Raft

/// Makes digests of this shard's replicas for the leaders that compare them. Another thread encodes the states, and the
/// logs are read one after the other at a low rate, so that no client has to wait.
final class DigestMaker {
    private struct Job {
        var replica: Replica
        var requester: NodeID
        /// Where the comparison begins.
        var from: LogIndex
        /// The next entry to read.
        var next: LogIndex
        var digest: ReplicaDigest
        var hasState = false
        var needsMoreReads = false
    }

    private static let readBytes = 256 << 10

    private let context: ShardContext
    private var jobs: [Job] = []
    private lazy var comparers = ShardCount(partOf: context.settings.nodeComparers)
    private var isReading = false
    private var nextRead = Instant.zero

    init(_ context: ShardContext) { self.context = context }

    var hasJobs: Bool { !jobs.isEmpty }
    /// Each tick allows one read, so a sleeping shard would miss the deadline of a leader that is awake.
    var isReadingLongLog: Bool { jobs.contains { $0.needsMoreReads } }

    /// Starts a digest at a barrier entry, which the leader has appended in order to compare the replicas.
    func reachBarrier(_ entry: Entry, in replica: Replica) {
        // After a restart, old barriers are replayed that nobody is waiting for. No leader is known at that point.
        guard let leader = replica.raft.leader, entry.term == replica.raft.term else { return }
        let from = entry.data.withUnsafeBytes { bytes in
            var reader = ByteReader(bytes)
            return try? reader.readVarint()
        }
        if let from { begin(replica, at: entry.index, from: from, for: leader) }
    }

    func answerRequest(_ group: GroupID, at index: LogIndex, from: LogIndex, for leader: NodeID) {
        guard let replica = context.replicas[group], !replica.isFaulty, !replica.awaitsState else { return }
        if replica.raft.appliedIndex == index { return begin(replica, at: index, from: from, for: leader) }
        let nothing = ReplicaDigest(group: group, index: 0, state: 0, first: 0, log: LogDigest(firstBlock: 0))
        context.send(.digest(nothing), to: leader)
    }

    /// Begins to digest the replica, whose state contains the log up to `index`. Entries below `from` do not count.
    private func begin(_ replica: Replica, at index: LogIndex, from: LogIndex, for requester: NodeID) {
        jobs.removeAll { $0.replica === replica }
        let first = replica.raft.firstIndex
        let next = LogDigest.start(from: from, of: first)
        let log = LogDigest(firstBlock: next / LogDigest.blockEntries)
        let digest = ReplicaDigest(group: replica.group, index: index, state: 0, first: first, log: log)
        jobs.append(Job(replica: replica, requester: requester, from: from, next: next, digest: digest))
        guard let state = replica.snapshot else {
            return digested(replica.group, at: index, UInt64(CRC32C.checksum(context.control.encodeSnapshot())))
        }
        context.output.storage.append(.digestState(group: replica.group, index: index, state: state))
    }

    /// The state is digested.
    func digested(_ group: GroupID, at index: LogIndex, _ state: UInt64) {
        guard let row = row(group, index) else { return }
        jobs[row].digest.state = state
        jobs[row].hasState = true
        finish(row)
    }

    private func row(_ group: GroupID, _ index: LogIndex) -> Int? {
        jobs.firstIndex { $0.replica.group == group && $0.digest.index == index }
    }

    private func finish(_ row: Int) {
        guard jobs[row].hasState, jobs[row].next > jobs[row].digest.index else { return }
        let job = jobs.remove(at: row)
        job.replica.digestIndex = job.digest.index
        context.send(.digest(job.digest), to: job.requester)
    }

    // MARK: Logs

    /// Reads the next part of a log. Called about every 10 ms.
    func tick() {
        comparers.set(to: jobs.isEmpty ? 0 : 1)
        guard !jobs.isEmpty, !isReading, context.now >= nextRead else { return }
        jobs.removeAll { $0.replica.isRemoved || $0.replica.isFaulty }
        // The last entry of the digest may still be on its way to this node's disk.
        guard
            let job = jobs.first(where: { $0.next <= $0.digest.index && $0.replica.raft.stableIndex >= $0.digest.index }
            )
        else { return }
        let group = job.replica.group
        let index = job.digest.index
        isReading = true
        context.read(job.replica, from: job.next, upTo: index, maxBytes: DigestMaker.readBytes) { entries in
            self.isReading = false
            if let row = self.row(group, index) { self.add(entries, to: row) }
        }
    }

    /// - Parameter entries: nil if the disk failed, and empty if the log was compacted.
    private func add(_ entries: [Entry]?, to row: Int) {
        guard let entries else {
            jobs.remove(at: row)
            return
        }
        guard entries.first?.index == jobs[row].next else { return restart(row) }
        var bytes = 0
        for entry in entries {
            jobs[row].digest.log.add(entry)
            bytes += entry.data.count
        }
        jobs[row].next += LogIndex(entries.count)
        jobs[row].needsMoreReads = jobs[row].next <= jobs[row].digest.index
        let time = UInt64(bytes * max(1, comparers.ofNode)) * 1_000_000_000 / UInt64(context.settings.comparisonRate)
        nextRead = context.now + Interval(nanoseconds: time)
        finish(row)
    }

    /// The log was compacted while it was being read.
    private func restart(_ row: Int) {
        let first = jobs[row].replica.raft.firstIndex
        let next = LogDigest.start(from: jobs[row].from, of: first)
        guard next > jobs[row].next else {
            jobs.remove(at: row)
            return
        }
        jobs[row].digest.first = first
        jobs[row].next = next
        jobs[row].digest.log = LogDigest(firstBlock: next / LogDigest.blockEntries)
        finish(row)
    }
}
