import Primitives
import Raft
import Rooms

/// One replica's part in replication between regions. Its leader brings the partition's mode in line with the cluster's
/// role, and runs the sending or the receiving end of the stream.
final class RegionPartition {
    private(set) var sender: FeedSender?
    private var receiver: FeedReceiver?
    private(set) var tail: TailExport?

    private unowned let owner: Owner
    private let peer: RegionPeer
    /// What the parts above were made for. Nil unless this replica leads.
    private var session: (term: Term, generation: UInt64, peer: ClusterID?)?
    /// The last entry of this term that changes the mode. Nothing is decided until it is applied.
    private var pendingIndex: LogIndex = 0
    private var seenReset: LogIndex = 0
    private var meter = LogMeter()
    private var lastPull: RegionMessage.Pull?
    private let begun: (time: Instant, firstIndex: LogIndex)

    init(_ owner: Owner, peer: RegionPeer) {
        self.owner = owner
        self.peer = peer
        begun = (owner.now, owner.replica.raft.firstIndex)
    }

    private var replica: Replica { owner.replica }

    /// Drops what belongs to a former term or generation. Returns false unless this replica leads and knows its state.
    private func renewSession(_ state: RegionState) -> Bool {
        let term = replica.raft.term
        let leads = replica.raft.role == .leader && !replica.isFaulty
        if leads, let session, session == (term, state.generation, state.peer) { return true }
        sender = nil
        receiver = nil
        tail = nil
        guard leads, owner.isServing && owner.term == term || owner.historySeed == 0 && owner.hasAppliedAll else {
            return false
        }
        if session?.term != term { (pendingIndex, seenReset) = (0, owner.copy.resetAt) }
        session = (term, state.generation, state.peer)
        return true
    }

    func tick(_ state: RegionState, isDue: Bool) {
        if isDue {
            meter.note(index: replica.raft.appliedIndex, bytes: replica.saver.appliedBytes)
            meter.forget(below: replica.raft.firstIndex)
        }
        guard renewSession(state), replica.raft.appliedIndex >= pendingIndex else { return }
        if owner.acceptsWrites, owner.context.acceptsWrites { return }
        let copy = owner.copy
        if seenReset != copy.resetAt {
            seenReset = copy.resetAt
            sender = nil
            owner.historyWasReset()
        }
        owner.updateWrites()
        // This node's control state may be older than the one that a former leader acted on.
        guard state.revision >= copy.revision else { return }
        if let command = transition(from: copy, to: state) {
            if owner.hasAppliedAll, owner.finishWrites() { propose(command) }
        } else if !state.isSource, state.peer != nil, copy.mode != .active {
            follow(copy, state, isDue: isDue)
        }
    }

    private func propose(_ command: CopyCommand) { pendingIndex = owner.propose(command) ?? pendingIndex }

    private func transition(from copy: CopyState, to state: RegionState) -> CopyCommand? {
        guard state.revision > copy.revision else { return nil }
        let isNewGeneration = copy.generation != state.generation
        if copy.mode != .active, state.role == .primary || state.role == .handingOver && isNewGeneration {
            if isNewGeneration, hasUnsavedTail(copy), copy.keptTail == nil { return .keepTail }
            let mayLackWrites = owner.isInDoubt || isNewGeneration && (state.wasForced || copy.drainedFor == 0)
            return .activate(
                // A partition that missed its promotion still has to be sealed for the next hand-over.
                revision: state.role == .primary ? state.revision : state.revision - 1,
                generation: state.generation,
                epochSeed: mayLackWrites ? owner.context.random.next() | 1 : 0
            )
        }
        guard state.role != .primary, state.role == .handingOver || copy.mode == .active || isNewGeneration else {
            return nil
        }
        return .seal(revision: state.revision, generation: state.generation, isHandOver: state.role == .handingOver)
    }

    private func hasUnsavedTail(_ copy: CopyState) -> Bool {
        copy.mode == .sealed && !copy.isTailSaved && owner.historySeed != 0
    }

    private func follow(_ copy: CopyState, _ state: RegionState, isDue: Bool) {
        let wasHandedOver = copy.sealedFor != 0 && !state.wasForced && state.role != .fenced
        if hasUnsavedTail(copy), !wasHandedOver {
            if tail == nil { tail = TailExport(owner, peer: peer) }
            tail?.tick()
            if tail?.isComplete == true { propose(.tailSaved) }
            return
        }
        guard state.role != .fenced, !state.hasConflict else { return }
        if receiver?.hasEnded != false {
            guard owner.hasAppliedAll else { return }
            guard copy.loadStart == nil else { return propose(.abortLoad) }
            receiver = FeedReceiver(owner, after: receiver, peer: peer)
        }
        receiver?.tick(isDue: isDue)
    }

    func send(isDue: Bool, window: inout Int, maySnapshot: () -> Bool) {
        guard let sender else { return }
        if sender.feed.isBroken || owner.now - sender.lastHeard > owner.context.settings.region.streamTimeout {
            self.sender = nil
        } else if sender.isHeard {
            sender.send(isDue: isDue, window: &window, meter: meter)
            sender.feed.prepare(maySnapshot: maySnapshot)
        }
    }

    // MARK: Messages

    func receive(_ message: RegionMessage, from node: NodeID, _ state: RegionState) {
        if case .pull(let pull) = message.body { lastPull = pull }
        guard renewSession(state) else { return }
        switch message.body {
        case .pull(let pull): if isSource(state) { serve(pull, in: message, from: node) }
        case .batch(let batch): if !state.hasConflict { receiver?.receive(batch, from: node, term: message.term) }
        case .unknownStream(let stream): receiver?.noteUnknown(stream, in: message.term)
        case .forkQuery: if isSource(state) { peer.send(.fork(owner.copy.position), from: replica, to: node) }
        case .fork(let position): tail?.noteFork(position)
        case .hello, .records, .pageDigests, .leafDigests, .drained, .conflict: break
        }
    }

    private func isSource(_ state: RegionState) -> Bool {
        let copy = owner.copy
        return state.isSource && owner.isServing && state.revision >= copy.revision
            && (copy.mode == .active || copy.mode == .sealed && copy.generation == state.generation)
    }

    private func serve(_ pull: RegionMessage.Pull, in message: RegionMessage, from node: NodeID) {
        if let sender {
            if sender.stream == pull.stream, pull.feed == 0 || pull.feed == sender.id { return sender.receive(pull) }
            if message.term < sender.term, sender.isHeard { return }
        }
        guard pull.feed == 0 else { return peer.send(.unknownStream(pull.stream), from: replica, to: node) }
        sender = FeedSender(owner, for: pull, in: message, from: node, peer: peer)
    }

    // MARK: Retention and status

    /// The last entry of this log that the standby is known to have applied, or 0.
    var copiedIndex: LogIndex {
        guard let feed = sender?.feed, feed.isLive, let position = lastPull?.position,
            position.generation == feed.position.generation, position.index <= feed.position.index
        else { return 0 }
        return position.index
    }

    /// The first entry that the other region or the diverged tail needs, and the bytes that are kept only for that.
    func wantedLog(_ state: RegionState) -> (from: LogIndex, bytes: Int)? {
        let copy = owner.copy
        guard state.peer != nil, copy.mode != .following, !copy.isTailSaved else { return nil }
        let first = replica.raft.firstIndex
        // Until the standby has spoken, it may need everything that was on disk at the start.
        var copied = begun.firstIndex
        if let position = lastPull?.position, position.index > 0 { copied = position.index + 1 }
        // If an older tail has already left the log, that of the last promotion is still worth keeping.
        let tails = [max(copied, copy.tailStart.index), max(copied, copy.promotedAt)]
        let wanted = (tails + [sender?.feed.firstNeeded ?? 0]).filter { $0 >= first }
        let isLoading = sender != nil && lastPull?.position.index == 0
        guard let from = isLoading ? wanted.last : wanted.min() else { return nil }
        let floor = replica.roomOwner?.withState { $0.logFloor } ?? .max
        return (from, max(0, meter.bytes(after: from - 1) - meter.bytes(after: floor - 1)))
    }

    func status(_ state: RegionState) -> RegionStatus.Partition? {
        guard replica.raft.role == .leader else { return nil }
        let copy = owner.copy
        var status = RegionStatus.Partition(
            id: owner.partition,
            completeUntil: receiver?.completeUntil ?? (copy.mode == .following ? owner.newestTime : 0),
            lag: owner.now - begun.time,
            lagBytes: receiver?.lagBytes ?? 0,
            isCopying: copy.mode != .following || copy.loadStart != nil,
            acceptsWrites: owner.acceptsWrites
        )
        if state.isSource {
            let position = lastPull?.position ?? SourcePosition()
            status.completeUntil = lastPull?.completeUntil ?? 0
            status.isCopying = position.generation != state.generation
            let copied = status.isCopying ? replica.raft.firstIndex - 1 : position.index
            status.lagBytes = UInt64(
                sender.map { $0.bytesInFlight + $0.bytesLeft(meter) } ?? meter.bytes(after: copied)
            )
        }
        let wall = owner.context.wall
        if status.completeUntil > 0 { status.lag = .milliseconds(wall - min(wall, status.completeUntil)) }
        return status
    }
}
