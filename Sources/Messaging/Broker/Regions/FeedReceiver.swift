import DequeModule
import Primitives
import Raft

/// Pulls one stream from the primary, and proposes its entries to the standby's partition.
///
/// It starts when the leader has applied its whole log, and ends with the term at the latest. Each entry is therefore
/// proposed exactly once, directly after its predecessor.
final class FeedReceiver {
    /// A batch whose entries are in the log.
    private struct Proposed {
        var sequence: UInt64
        var lastIndex: LogIndex
        var bytes: Int
        var completeUntil: Timestamp
        var fingerprint: UInt64
    }

    private unowned let owner: Owner
    private let peer: RegionPeer
    private let stream: UInt64
    private var source: (node: NodeID, term: Term, feed: UInt64, heard: Instant)?
    private var attempt: UInt64 = 0
    private var received: UInt64 = 0
    private var acknowledged: UInt64 = 0
    /// The sender's window bounds both queues.
    private var waiting: Deque<(batch: RegionMessage.Batch, arrival: Instant)> = []
    private var proposed: Deque<Proposed> = []
    /// How many entries of the first waiting batch are in the log.
    private var proposedEntries = 0
    private var unreportedBytes = 0
    private var bytesAtSource: UInt64 = 0
    private var reportedDrain: UInt64 = 0
    private var nextPull = Instant.zero
    private var nextBroadcast = Instant.zero
    /// Nothing is proposed before this time.
    private var heldUntil = Instant.zero

    private(set) var completeUntil: Timestamp
    /// The primary no longer knows the stream, or the copy is wrong.
    private(set) var hasEnded = false
    /// The state differed from the primary's at the same position.
    private(set) var hasDiverged: Bool

    init(_ owner: Owner, after former: FeedReceiver?, peer: RegionPeer) {
        assert(owner.hasAppliedAll && owner.copy.loadStart == nil, "a stream starts at the end of the log")
        self.owner = owner
        self.peer = peer
        stream = owner.context.random.next()
        hasDiverged = former?.hasDiverged ?? false
        bytesAtSource = former?.lagBytes ?? 0
        completeUntil = former?.completeUntil ?? (owner.copy.mode == .following ? owner.newestTime : 0)
    }

    private var settings: RegionSettings { owner.context.settings.region }

    var lagBytes: UInt64 {
        bytesAtSource + UInt64(waiting.reduce(0) { $0 + $1.batch.byteCount } + proposed.reduce(0) { $0 + $1.bytes })
    }

    func receive(_ batch: RegionMessage.Batch, from node: NodeID, term: Term) {
        guard batch.stream == stream, !hasEnded, source == nil || source?.feed == batch.feed else { return }
        if source == nil, hasPrimaryRestarted(by: term) { heldUntil = owner.now + settings.silenceLimit }
        source = (node, term, batch.feed, owner.now)
        let expected = batch.entries.isEmpty ? received : received + 1
        if batch.sequence == expected {
            received = expected
            bytesAtSource = batch.bytesLeft
            // Heartbeats are outside the window, so they must not pile up.
            if !batch.entries.isEmpty || waiting.isEmpty && proposed.isEmpty { waiting.append((batch, owner.now)) }
            propose()
        } else if batch.sequence > expected, batch.attempt == attempt {
            attempt += 1
            nextPull = .zero
        }
    }

    /// A primary that has restarted may have done so on older disks. If this partition had no writes to lose, only the
    /// others can find that out, and they need a moment.
    private func hasPrimaryRestarted(by term: Term) -> Bool {
        let copy = owner.copy
        return copy.mode == .following && copy.position.generation == owner.context.control.region?.generation
            && term >= copy.position.term + RegionSettings.skippedTerms.lowerBound
    }

    /// An owner in this term does not know the stream.
    func noteUnknown(_ stream: UInt64, in term: Term) {
        guard stream == self.stream, let source else { return }
        if term >= source.term || owner.now - source.heard > settings.silenceLimit { hasEnded = true }
    }

    func tick(isDue: Bool) {
        noteApplied()
        guard !hasEnded else { return }
        propose()
        if unreportedBytes >= settings.batchBytes || isDue && owner.now >= nextPull { pull() }
    }

    /// A revocation must take effect before the messages that followed it. The wait is short, because a copy that lags
    /// behind loses more in a disaster.
    private func awaitsRecords(_ batch: RegionMessage.Batch, since arrival: Instant) -> Bool {
        batch.recordsRevision > owner.context.control.region?.recordsRevision ?? .max
            && (owner.now - arrival) * 2 < settings.silenceLimit
    }

    private func propose() {
        while owner.now >= heldUntil, let (batch, arrival) = waiting.first, !awaitsRecords(batch, since: arrival) {
            for entry in batch.entries[proposedEntries...] {
                guard case .accepted = owner.replica.raft.propose(entry) else { return }
                owner.replica.scheduleWork()
                proposedEntries += 1
            }
            waiting.removeFirst()
            proposedEntries = 0
            proposed.append(
                Proposed(
                    sequence: batch.sequence,
                    lastIndex: owner.replica.raft.lastIndex,
                    bytes: batch.byteCount,
                    completeUntil: batch.completeUntil,
                    fingerprint: batch.fingerprint
                )
            )
        }
    }

    private func noteApplied() {
        while !hasEnded, let batch = proposed.first, let applied = owner.replica.applied, batch.lastIndex <= applied {
            proposed.removeFirst()
            if batch.fingerprint != 0, batch.lastIndex == applied {
                hasDiverged = batch.fingerprint != owner.fingerprint
                hasEnded = hasDiverged
            }
            acknowledged = batch.sequence
            unreportedBytes += batch.bytes
            if batch.completeUntil > 0, !hasEnded { completeUntil = batch.completeUntil }
            if owner.copy.drainedFor != reportedDrain { nextPull = .zero }
        }
    }

    private func pull() {
        let copy = owner.copy
        let continues = copy.mode == .following && copy.loadStart == nil
        let pull = RegionMessage.Pull(
            stream: stream,
            feed: source?.feed ?? 0,
            attempt: attempt,
            acknowledged: acknowledged,
            position: continues ? copy.position : SourcePosition(),
            historySeed: hasDiverged ? 0 : owner.historySeed,
            sealedFor: copy.sealedFor,
            completeUntil: completeUntil
        )
        // All nodes hear it now and then: replicas keep their logs for the standby, and one may be the new owner.
        let isSteady = source.map { owner.now - $0.heard <= settings.heartbeat * 2 } ?? false
        let isForAll = !isSteady || owner.now >= nextBroadcast
        if isForAll { nextBroadcast = owner.now + settings.silenceLimit }
        peer.send(.pull(pull), from: owner.replica, to: isForAll ? nil : source?.node)
        (nextPull, unreportedBytes, reportedDrain) = (owner.now + settings.heartbeat, 0, copy.drainedFor)
        if continues, !hasDiverged, copy.drainedFor != 0, owner.context.control.region?.role == .promoting {
            peer.send(.drained(handOver: copy.drainedFor), from: owner.replica)
        }
    }
}
