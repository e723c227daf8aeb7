import PeerProtocol
import Primitives
import Raft

/// Sends a replica's snapshot to followers that are behind the retained log, or whose disks are damaged. It sends the
/// state machine's bytes and then the retained log, in chunks, with one chunk in flight at a time.
final class SnapshotSender {
    private struct Transfer {
        var descriptor: SnapshotDescriptor
        var state: [UInt8] = []
        /// Another thread is making `state`.
        var isEncoding = false
        var firstEntry: LogIndex
        var lastProgress: Instant
        var isReading = false
        /// The offset to continue from when the rate limit allows it.
        var held: UInt64?
        /// The most that the follower has reported.
        var received: UInt64 = 0

        /// The length of the transfer: the number of state bytes plus the number of entries.
        var end: UInt64 { UInt64(state.count) + (descriptor.index + 1 - firstEntry) }

        /// How long the follower may be silent. At the end, it writes and decodes everything before it answers.
        var timeout: Interval { .seconds(10 + UInt64(state.count >> 23)) }
    }

    /// A follower gives up a silent transfer, so one that waits for the rate limit sends empty chunks.
    private static let longestSilence = Interval.seconds(2)

    /// The replica owns this.
    private unowned(unsafe) let replica: Replica
    private let context: ShardContext
    private var transfers: [NodeID: Transfer] = [:]
    /// One at a time, because each takes as much memory as the state.
    private var isEncoding = false
    /// Nodes whose requests arrived between a commit and its application. The next tick tries again, because their own
    /// repetitions could keep step with a steady load.
    private var tooEarly: [NodeID] = []

    init(_ replica: Replica, _ context: ShardContext) {
        self.replica = replica
        self.context = context
    }

    func isSending(to node: NodeID) -> Bool { transfers[node] != nil }

    /// The oldest entry that the transfers still need from the log.
    var firstEntry: LogIndex? { transfers.values.map(\.firstEntry).min() }
    var isSending: Bool { !transfers.isEmpty }

    /// Whether a snapshot of this moment may go to a follower that has lost entries. It has to hold everything that was
    /// committed with them, which the leader only knows once it has committed an entry of its own.
    ///
    /// A leader in doubt cannot wait for that: the other voters were restored, and it commits nothing until one of them
    /// has its log. They stay in doubt after such a snapshot.
    private func mayRepair(_ node: NodeID) -> Bool {
        guard replica.raft.appliedIndex == replica.raft.commitIndex else { return false }
        return replica.raft.hasCommittedInTerm || (replica.raft.leadsInDoubt && replica.raft.membership.isVoter(node))
    }

    /// A damaged replica asks for a snapshot. It will lose the entries that it has acknowledged, so these
    /// acknowledgements no longer count, and the snapshot must include everything that was committed with their help.
    func receiveRequest(from node: NodeID) {
        guard replica.raft.role == .leader, replica.raft.membership.members.contains(node) else { return }
        if !isSending(to: node) { replica.raft.onPeerDamaged(node) }
        begin(to: node)
        let isEarly = !isSending(to: node) && replica.raft.appliedIndex < replica.raft.commitIndex
        guard isEarly, !tooEarly.contains(node) else { return }
        tooEarly.append(node)
        replica.requestTick()
    }

    /// The control group waits neither for a slot nor for the rate limit, because a node is not ready without it.
    private var isThrottled: Bool { replica.group != .control }

    /// Whether another transfer to the node may start.
    private func hasSlot(for node: NodeID) -> Bool {
        !isThrottled
            || context.replicas.all.count(where: { $0.sender.isSending(to: node) }) < context.settings.parallelSyncs
    }

    /// Starts sending the current state, if the limits allow it.
    func begin(to node: NodeID) {
        guard transfers[node] == nil else { return }
        guard mayRepair(node) || !replica.raft.isDamaged(node), !isEncoding, context.isReachable(node),
            hasSlot(for: node)
        else {
            // Raft tries again when the node answers heartbeats, and a damaged node repeats its request.
            return replica.raft.onSnapshotSent(to: node, through: nil)
        }
        let index = replica.applied ?? replica.raft.appliedIndex
        guard index > 0, let term = replica.raft.term(at: index) else {
            return replica.raft.onSnapshotSent(to: node, through: nil)
        }
        let commit = replica.raft.commitIndex
        invariant(
            index <= commit,
            "a snapshot has only committed entries",
            "group \(replica.group), snapshot \(index), commit \(commit)"
        )
        assert(
            index == commit || !replica.raft.isDamaged(node),
            "a repair has all that the lost entries have committed"
        )
        transfers[node] = Transfer(
            descriptor: SnapshotDescriptor(index: index, term: term, membership: replica.raft.membership),
            // The messages of rooms are in the log, but the state contains all keys.
            firstEntry: replica.keyOwner == nil ? min(replica.raft.firstIndex, index + 1) : index + 1,
            lastProgress: context.now
        )
        context.counters.snapshotsSent += 1
        guard let state = replica.snapshot else {
            // The control group's state is small enough to encode on the event loop.
            transfers[node]?.state = context.control.encodeSnapshot()
            return send(to: node, from: 0)
        }
        isEncoding = true
        transfers[node]?.isEncoding = true
        context.output.storage.append(.encodeState(group: replica.group, index: index, state: state))
    }

    /// The state machine at `index` is encoded, and the transfer begins, unless it has ended meanwhile.
    func encoded(_ bytes: [UInt8], at index: LogIndex) {
        isEncoding = false
        guard let node = transfers.first(where: { $0.value.isEncoding && $0.value.descriptor.index == index })?.key
        else { return }
        // A follower that no longer needs the state may have acknowledged entries that are not in it.
        let peer = replica.raft.status().peers.first { $0.id == node }
        guard peer?.state == .snapshot || replica.raft.isDamaged(node) else { return end(to: node, succeeded: false) }
        transfers[node]?.state = bytes
        transfers[node]?.isEncoding = false
        transfers[node]?.lastProgress = context.now
        send(to: node, from: 0)
    }

    func end(to node: NodeID, succeeded: Bool) {
        guard let sent = transfers.removeValue(forKey: node) else { return }
        replica.raft.onSnapshotSent(to: node, through: succeeded ? sent.descriptor.index : nil)
        replica.scheduleWork()
    }

    /// The replica no longer leads.
    func endAll() { transfers = [:] }

    /// The follower has `received` bytes and entries of the transfer. A value above the total means that the snapshot
    /// is installed.
    func noteProgress(of node: NodeID, index: LogIndex, received: UInt64) {
        guard let transfer = transfers[node], transfer.descriptor.index == index, !transfer.isEncoding,
            received > transfer.received
        else { return }
        transfers[node]?.received = received
        transfers[node]?.lastProgress = context.now
        if received > transfer.end {
            end(to: node, succeeded: true)
        } else if received < transfer.end {
            send(to: node, from: received)
        }
    }

    func tick() {
        while let node = tooEarly.popLast() {
            if replica.raft.role == .leader, replica.raft.isDamaged(node) { begin(to: node) }
        }
        guard !transfers.isEmpty else { return }
        for node in transfers.keys.sorted() {
            if let transfer = transfers[node], let offset = transfer.held {
                if context.transferLimit.allowsChunk(at: context.now) {
                    transfers[node]?.held = nil
                    transfers[node]?.lastProgress = context.now
                    send(to: node, from: offset)
                } else if context.now - transfer.lastProgress > SnapshotSender.longestSilence {
                    transfers[node]?.lastProgress = context.now
                    send(transfer, to: node, offset: offset, state: [], [])
                }
            } else if let transfer = transfers[node], !transfer.isEncoding,
                context.now - transfer.lastProgress > transfer.timeout
            {
                end(to: node, succeeded: false)
            }
        }
    }

    // MARK: Chunks

    private func send(to node: NodeID, from offset: UInt64) {
        guard let transfer = transfers[node] else { return }
        guard !isThrottled || context.transferLimit.allowsChunk(at: context.now) else {
            transfers[node]?.held = offset
            return
        }
        let stateBytes = UInt64(transfer.state.count)
        if offset < stateBytes || transfer.firstEntry > transfer.descriptor.index {
            let begin = min(Int(offset), transfer.state.count)
            let end = min(begin + context.settings.snapshotChunkBytes, transfer.state.count)
            return send(transfer, to: node, offset: offset, state: transfer.state[begin..<end], [])
        }
        let from = transfer.firstEntry + (offset - stateBytes)
        guard from <= transfer.descriptor.index, !transfer.isReading else { return }
        transfers[node]?.isReading = true
        context.read(
            replica,
            from: from,
            upTo: transfer.descriptor.index,
            maxBytes: context.settings.snapshotChunkBytes
        ) { entries in self.proceed(to: node, from: from, entries) }
    }

    private func proceed(to node: NodeID, from: LogIndex, _ entries: [Entry]?) {
        // The answer may belong to a transfer that has ended, and the log of the current one may begin later.
        guard let transfer = transfers[node], transfer.isReading, from >= transfer.firstEntry else { return }
        transfers[node]?.isReading = false
        guard let entries, entries.first?.index == from else { return end(to: node, succeeded: false) }
        let wanted = entries.filter { $0.index <= transfer.descriptor.index }
        send(transfer, to: node, offset: UInt64(transfer.state.count) + (from - transfer.firstEntry), state: [], wanted)
    }

    private func send(
        _ transfer: Transfer,
        to node: NodeID,
        offset: UInt64,
        state: ArraySlice<UInt8>,
        _ entries: [Entry]
    ) {
        invariant(
            !transfer.isEncoding,
            "no chunk is sent before the state is encoded",
            "group \(replica.group), node \(node)"
        )
        if isThrottled {
            context.transferLimit.spend(bytes: entries.reduce(state.count) { $0 + $1.data.count }, at: context.now)
        }
        let chunk = SnapshotChunk(
            group: replica.group,
            term: replica.raft.term,
            descriptor: transfer.descriptor,
            stateBytes: UInt64(transfer.state.count),
            firstEntry: transfer.firstEntry,
            offset: offset,
            state: state,
            entries: entries
        )
        context.send(.snapshotChunk(chunk), to: node)
    }
}
