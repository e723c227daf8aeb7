import PeerProtocol
import Primitives
import Raft

/// Receives a snapshot from the leader, for a replica that is too far behind or whose disk is damaged. The snapshot
/// replaces the whole replica, on disk first.
final class SnapshotReceiver {
    struct Transfer {
        var from: NodeID
        var descriptor: SnapshotDescriptor
        var stateBytes: UInt64
        var firstEntry: LogIndex
        var state: [UInt8] = []
        var lastProgress = Instant.zero
        /// The newest entries. The earlier ones have gone to storage, because a retained log need not fit in memory.
        private(set) var unwritten: [Entry] = []
        private(set) var unwrittenBytes = 0
        private(set) var termStarts: [TermStart] = []
        private var entryCount: UInt64 = 0
        private var entryBytes = 0

        init(_ chunk: SnapshotChunk, from node: NodeID) {
            (from, descriptor, stateBytes, firstEntry) = (node, chunk.descriptor, chunk.stateBytes, chunk.firstEntry)
            // An array that grows to gigabytes is copied again and again.
            state.reserveCapacity(Int(min(stateBytes, 1 << 32)))
        }

        var byteCount: Int { Int(clamping: stateBytes) + entryBytes }
        var received: UInt64 { UInt64(state.count) + entryCount }
        var hasWritten: Bool { entryCount > unwritten.count }
        var isComplete: Bool { UInt64(state.count) == stateBytes && firstEntry + entryCount == descriptor.index + 1 }

        mutating func add(_ chunk: SnapshotChunk) {
            state.append(contentsOf: chunk.state)
            for entry in chunk.entries where entry.index == firstEntry + entryCount {
                if termStarts.last?.term != entry.term {
                    termStarts.append(TermStart(index: entry.index, term: entry.term))
                }
                unwritten.append(entry)
                unwrittenBytes += entry.data.count + MemoryLayout<Entry>.stride
                entryCount += 1
                entryBytes += entry.data.count
            }
        }

        mutating func takeUnwritten() -> [Entry] {
            unwrittenBytes = 0
            return exchange(&unwritten, with: [])
        }

        /// The term of an entry of the leader's retained log.
        func term(at index: LogIndex) -> Term? {
            index < firstEntry + entryCount ? termStarts.last { $0.index <= index }?.term : nil
        }
    }

    /// The replica owns this.
    private unowned(unsafe) let replica: Replica
    private let context: ShardContext
    private var transfer: Transfer?
    /// Storage is writing a piece of the log. No chunk is taken or asked for until that is done.
    private var isWriting = false
    /// Storage is replacing the replica. The group's messages are ignored until that is done, so that no entry of the
    /// old log gets into the new one.
    private(set) var isInstalling = false
    private var askedAt: Instant?
    /// Nil unless the replica is forked, and a snapshot has arrived.
    private(set) var rescue: ForkRescue?
    private static let timeout = Interval.seconds(10)
    /// Entries go to storage in pieces of this many chunks.
    private static let chunksPerWrite = 16

    init(_ replica: Replica, _ context: ShardContext) {
        self.replica = replica
        self.context = context
    }

    var isReceiving: Bool { transfer != nil || isWriting }

    /// A snapshot is being received, or was requested a moment ago.
    var isFilling: Bool {
        transfer != nil
            || replica.isFaulty && askedAt.map { context.now - $0 < context.settings.askAgainAfter } ?? false
    }

    /// Asks the leader for a snapshot if the replica is damaged or new. Returns true if it has sent a request.
    func ask() -> Bool {
        // The request must follow the last acknowledgement of the old log, because the leader discards all of them when
        // it receives the request.
        guard replica.isFaulty, replica.pendingAppends == 0, !isFilling, let leader = replica.raft.leader,
            leader != context.settings.node
        else { return false }
        askedAt = context.now
        reportFork(to: leader)
        context.transmit(.snapshotRequest(replica.group), to: leader)
        return true
    }

    /// Makes the leader begin new epochs before it repairs a forked replica. What only a learner has committed was lost
    /// by all voters, and the election after their restore has begun new epochs already.
    private func reportFork(to leader: NodeID) {
        let node = context.settings.node
        guard replica.raft.isForked, replica.raft.membership.isVoter(node),
            context.featureLevel >= FeatureLevel.termChecks
        else { return }
        let report = RaftMessage(from: node, to: leader, term: replica.raft.term, body: .forkReport)
        context.send(.raft(replica.group, report), to: leader)
    }

    func receive(_ chunk: SnapshotChunk, from node: NodeID) {
        guard chunk.term >= replica.raft.term, !isInstalling, !isWriting, !replica.raft.awaitsTermCheck else { return }
        if transfer?.descriptor != chunk.descriptor || transfer?.from != node {
            let index = chunk.descriptor.index
            guard chunk.offset == 0, index <= LogIndex.max / 2, (1...(index + 1)).contains(chunk.firstEntry) else {
                return
            }
            abandon()
            transfer = Transfer(chunk, from: node)
        }
        guard transfer!.received == chunk.offset else { return }
        transfer!.lastProgress = context.now
        transfer!.add(chunk)
        if transfer!.isComplete { return installWhenIdle() }
        guard transfer!.unwrittenBytes >= context.settings.snapshotChunkBytes * SnapshotReceiver.chunksPerWrite else {
            return reportProgress(node, index: chunk.descriptor.index, received: transfer!.received)
        }
        isWriting = true
        context.output.storage.append(.appendIncoming(group: replica.group, entries: transfer!.takeUnwritten()))
    }

    /// Storage has written a piece of the log, or failed to.
    func written(succeeded: Bool) {
        assert(isWriting, "storage wrote entries that it was not given")
        isWriting = false
        guard succeeded, let transfer else { return abandon() }
        self.transfer?.lastProgress = context.now
        reportProgress(transfer.from, index: transfer.descriptor.index, received: transfer.received)
    }

    /// Ends the transfer without installing it.
    private func abandon() {
        if transfer?.hasWritten == true { context.output.storage.append(.dropIncoming(group: replica.group)) }
        transfer = nil
    }

    private func reportProgress(_ node: NodeID, index: LogIndex, received: UInt64) {
        context.send(.snapshotProgress(replica.group, index: index, received: received), to: node)
    }

    /// Replaces the replica on disk once no append to the old log is in flight.
    func installWhenIdle() {
        guard let transfer, transfer.isComplete, !isInstalling, replica.pendingAppends == 0 else { return }
        guard replica.isFaulty ? isRescued(before: transfer) : replica.raft.tailGuard != .waiting else { return }
        if !replica.isFaulty, !replica.raft.prepareSnapshot(transfer.descriptor) {
            // The log has caught up in the meantime, or is forked.
            abandon()
            return reportProgress(transfer.from, index: transfer.descriptor.index, received: .max)
        }
        assert(replica.raft.role != .leader, "a leader's log is never replaced")
        // The leader may have sent the snapshot of its own accord.
        reportFork(to: transfer.from)
        rescue = nil
        isInstalling = true
        context.output.storage.append(
            .installSnapshot(
                group: replica.group,
                descriptor: transfer.descriptor,
                state: transfer.state,
                entries: transfer.unwritten
            )
        )
    }

    /// Returns false while entries of a forked partition remain to be saved.
    private func isRescued(before transfer: Transfer) -> Bool {
        guard replica.raft.isForked, let owner = replica.owner else { return true }
        let rescue = rescue ?? ForkRescue(owner, survivingTerm: transfer.term(at:))
        self.rescue = rescue
        rescue.proceed()
        return rescue.isComplete
    }

    /// Storage has replaced the replica, or failed to. Returns the bytes of the state if it succeeded. They have to be
    /// decoded.
    func installed(_ index: LogIndex, succeeded: Bool) -> [UInt8]? {
        assert(transfer?.descriptor.index == index, "storage installed a snapshot that it was not given")
        guard transfer?.descriptor.index == index else { return nil }
        guard succeeded else {
            abandon()
            isInstalling = false
            replica.raft.abandonSnapshot()
            replica.scheduleWork()
            return nil
        }
        defer { transfer?.state = [] }
        return transfer?.state
    }

    /// The state is decoded. Returns the transfer, which is over.
    func decoded(_ index: LogIndex) -> Transfer? {
        guard let transfer, transfer.descriptor.index == index, isInstalling else { return nil }
        self.transfer = nil
        isInstalling = false
        reportProgress(transfer.from, index: index, received: .max)
        return transfer
    }

    func peerIsDown(_ node: NodeID) { if transfer?.from == node, !isInstalling { abandon() } }

    func tick() {
        guard let transfer, !isInstalling else { return }
        // The sender no longer leads, or has given up the transfer.
        let isOver = replica.raft.leader.map { $0 != transfer.from } ?? false
        if isOver || context.now - transfer.lastProgress > SnapshotReceiver.timeout { abandon() }
        installWhenIdle()
    }
}
