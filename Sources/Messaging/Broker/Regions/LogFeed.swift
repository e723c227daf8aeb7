import BackupFormat
import DequeModule
import Primitives
import Raft
import Rooms

/// Produces the entries that a standby's partition has to propose: a snapshot if it needs one, and then the commands
/// that the primary's owner has applied.
final class LogFeed {
    private enum Phase {
        /// The standby needs a snapshot, and another partition of this shard may be sending one.
        case queued
        /// Waits for an entry to commit. A deposed leader's snapshot could take the standby back in time.
        case confirming(LogIndex)
        case encoding(LogIndex)
        case state([UInt8], sent: Int, index: LogIndex)
        /// Sends the log that contains the snapshot's messages.
        case messages(upTo: LogIndex)
        case live
        /// The standby has entries that this log lacks, and must not lose them to a snapshot.
        case conflict
    }

    private unowned let owner: Owner
    private var phase = Phase.live
    /// The last entry that was handed out.
    private(set) var position: SourcePosition
    private var preamble: [[UInt8]] = []
    /// The entries after `position`. While the standby keeps up, they come from memory as they are applied.
    private var buffer: Deque<Entry> = []
    private var bufferedBytes = 0
    private var isReading = false
    private var isContradicted = false
    private var reportedSeal: UInt64 = 0
    /// The time of the last command that was handed out.
    private(set) var time: Timestamp = 0
    /// The log no longer has the next entry.
    private(set) var isBroken = false

    init(_ owner: Owner, for pull: RegionMessage.Pull, generation: UInt64) {
        self.owner = owner
        let copy = owner.copy
        let raft = owner.replica.raft
        position = pull.position
        if pull.position.generation == generation {
            isContradicted = LogFeed.contradicts(pull, raft, seed: owner.historySeed)
        }
        if pull.sealedFor != 0, pull.sealedFor == copy.drainedFor, let term = raft.term(at: copy.promotedAt) {
            position = SourcePosition(generation: copy.promotedIn, index: copy.promotedAt, term: term)
            preamble = [CopyCommand.adopt(position, copy.map.inverse).encoded]
        }
        let continues =
            position.generation == generation && pull.historySeed == owner.historySeed
            && position.index >= copy.resetAt && position.index <= raft.appliedIndex
            && position.index + 1 >= raft.firstIndex
            && raft.term(at: position.index) == position.term
            && preamble.allSatisfy { $0.count <= LogFeed.adoptionLimit }
        if !continues { (phase, position, preamble) = (.queued, SourcePosition(generation: generation), []) }
    }

    /// Whether the standby has copied another history, as it has if this cluster went back to older disks.
    private static func contradicts(_ pull: RegionMessage.Pull, _ raft: RaftNode, seed: UInt64) -> Bool {
        let position = pull.position
        guard pull.historySeed != 0, position.index <= raft.appliedIndex else { return true }
        guard position.index >= raft.firstIndex else {
            return pull.historySeed != seed || mayLack(position, near: raft.run(nearestTo: position.index))
        }
        // A leader that began new epochs may have reused the term of the entries that were lost.
        return raft.term(at: position.index) != position.term || pull.historySeed != seed && position.term == raft.term
    }

    /// Whether an entry below the retained log may be missing from this history.
    static func mayLack(_ position: SourcePosition, near run: TermStart?) -> Bool {
        guard position.term > 0, let run else { return false }
        guard run.index > position.index else { return run.term != position.term }
        // The entry's term is forgotten. Only a restart can have lost the entry, and each restart skips terms.
        return run.term < position.term || run.term - position.term >= RegionSettings.skippedTerms.lowerBound
    }

    /// An index map has to fit into one log entry.
    private static let adoptionLimit = 4 << 20

    private var replica: Replica { owner.replica }
    private var batchBytes: Int { owner.context.settings.region.batchBytes }
    private var nextUnbuffered: LogIndex { position.index + LogIndex(buffer.count) + 1 }

    var isLive: Bool { if case .live = phase { true } else { false } }
    var hasConflict: Bool { if case .conflict = phase { true } else { false } }
    var isAtEnd: Bool { isLive && position.index == replica.applied }
    var hasFullBatch: Bool { !isLive || bufferedBytes >= batchBytes || nextUnbuffered <= replica.raft.appliedIndex }

    /// Whether an encoded state takes memory, or soon will.
    var holdsState: Bool {
        switch phase {
        case .confirming, .encoding, .state: true
        case .queued, .messages, .live, .conflict: false
        }
    }

    var stateBytesLeft: Int { if case .state(let bytes, let sent, _) = phase { bytes.count - sent } else { 0 } }

    /// Nil until the snapshot has been taken.
    var firstNeeded: LogIndex? {
        switch phase {
        case .queued, .confirming, .conflict: nil
        case .encoding, .state, .messages, .live: position.index + 1
        }
    }

    // MARK: Inputs

    func applied(_ entry: Entry) {
        if isLive, bufferedBytes < 4 * batchBytes { add(entry) }
    }

    private func add(_ entry: Entry) {
        guard entry.index == nextUnbuffered else { return }
        buffer.append(entry)
        bufferedBytes += entry.data.count + 32
    }

    func encoded(_ bytes: [UInt8], at index: LogIndex) {
        guard case .encoding(index) = phase else { return }
        preamble = [CopyCommand.beginLoad(after: position).encoded]
        phase = .state(bytes, sent: 0, index: index)
    }

    /// Starts the disk work that the next entries need.
    func prepare(maySnapshot: () -> Bool) {
        switch phase {
        case .queued:
            guard maySnapshot(), let index = owner.propose(.nothing) else { return }
            phase = .confirming(index)
        case .confirming(let barrier):
            guard let index = replica.applied, index >= barrier, let state = replica.snapshot else { return }
            guard !isContradicted else {
                phase = .conflict
                return
            }
            position.index = (replica.roomOwner?.withState { $0.logFloor } ?? index + 1) - 1
            position.term = replica.raft.term(at: position.index) ?? 0
            phase = .encoding(index)
            owner.context.output.storage.append(.encodeState(group: replica.group, index: index, state: state))
        case .encoding, .state, .conflict: break
        case .messages, .live: readAhead()
        }
    }

    private func readAhead() {
        let from = nextUnbuffered
        let end = min(replica.raft.appliedIndex, replica.raft.stableIndex)
        guard !isReading, from <= end, bufferedBytes < batchBytes else { return }
        isReading = true
        owner.context.read(replica, from: from, upTo: end, maxBytes: 4 * batchBytes) { [weak self] entries in
            guard let self else { return }
            isReading = false
            if entries?.first?.index != from { isBroken = true }
            for entry in entries ?? [] where entry.index <= end { add(entry) }
        }
    }

    // MARK: Output

    /// Returns about one batch of entries, or none if nothing is ready.
    func take() -> [[UInt8]] {
        var entries = preamble
        preamble = []
        switch phase {
        case .queued, .confirming, .encoding, .conflict: break
        case .state(let bytes, let sent, let index):
            let end = min(bytes.count, sent + batchBytes)
            entries.append(CopyCommand.chunk(Array(bytes[sent..<end])).encoded)
            phase = end < bytes.count ? .state(bytes, sent: end, index: index) : .messages(upTo: index)
        case .messages(let end):
            takeBuffered(upTo: end, into: &entries)
            guard position.index == end else { break }
            entries.append(CopyCommand.endLoad.encoded)
            phase = .live
        case .live: takeBuffered(upTo: .max, into: &entries)
        }
        if isAtEnd, !owner.acceptsWrites, owner.copy.sealedFor > reportedSeal {
            reportedSeal = owner.copy.sealedFor
            entries.append(CopyCommand.drained(handOver: reportedSeal).encoded)
        }
        return entries
    }

    private func takeBuffered(upTo end: LogIndex, into entries: inout [[UInt8]]) {
        guard !buffer.isEmpty else { return }
        let copy = owner.copy
        let rest = bufferedBytes - batchBytes
        var hasSkipped = false
        var newest: Entry?
        while position.index < end, bufferedBytes > rest, let entry = buffer.popFirst() {
            bufferedBytes -= entry.data.count + 32
            let isData = copy.isData(entry)
            if entry.term != position.term { (position.term, hasSkipped) = (entry.term, true) }
            if isData {
                if hasSkipped { entries.append(CopyCommand.skip(to: position).encoded) }
                entries.append(entry.data)
                newest = entry
            }
            position.index = entry.index
            hasSkipped = !isData
        }
        if hasSkipped { entries.append(CopyCommand.skip(to: position).encoded) }
        if let newest, let written = try? PartitionTimeline.time(of: newest) { time = max(time, written) }
    }
}
