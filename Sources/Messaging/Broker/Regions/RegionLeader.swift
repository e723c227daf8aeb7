import PeerProtocol
import Primitives
import Raft

/// The control leader's dealings with the other cluster: pairing, copying users and revocations, and changing roles.
///
/// Each step follows from the two clusters' committed states, so either leader may be replaced at any time.
final class RegionLeader {
    static let conflict = """
        the standby has data that the primary lacks or can no longer verify, and has stopped copying: if the primary \
        has gone back to older data, keep the standby's with `vencejo promote --force` there; to discard it, stop the \
        standby, run `vencejo region detach` on the primary, and start the standby with empty data directories
        """
    private static let copiedPrefixes = [RecordPrefix.users, RecordPrefix.revoked]
    private static let patchBytes = 1 << 20

    private let context: ShardContext
    private let replica: Replica
    private let peer: RegionPeer
    /// The revision that this leader last saw, and since when.
    private var seen: (revision: UInt64, since: Instant) = (0, .zero)
    /// The last hand-over for which the standby has copied each group.
    private var drained: [GroupID: UInt64] = [:]
    private var announced: (state: RegionState, isDrained: Bool)?
    private var nextHello = Instant.zero
    private var nextRecords = Instant.zero
    /// The records whose digests the standby is comparing with its own.
    private var offered: ClusterRecords?
    /// The records that are offered as soon as their revision is committed to `RegionState.recordsRevision`.
    private var nextOffer: (records: ClusterRecords, node: NodeID)?
    /// Once this entry is applied, the standby's newer records cannot have come from a successor of this leader.
    private var lossConfirmedAt: LogIndex?
    /// The primary's leader that offers records older than those that were copied.
    private var olderRecords: (term: Term, since: Instant)?
    /// The term of the primary's leader whose records were last compared with this cluster's. A primary that has gone
    /// back to older disks reuses revisions, so they only identify the records within a term.
    private var comparedTerm: Term?

    init(_ context: ShardContext, _ replica: Replica, peer: RegionPeer) {
        self.context = context
        self.replica = replica
        self.peer = peer
    }

    private var state: RegionState { context.control.region ?? RegionState() }

    /// A change replaces the whole state, so it must be based on all entries before it.
    private var isIdle: Bool {
        replica.raft.hasCommittedInTerm && replica.raft.appliedIndex == replica.raft.lastIndex
            && context.control.placement != nil
    }

    func tick() {
        guard isIdle, context.control.region != nil || peer.isCalling else { return }
        let state = state
        if seen.revision != state.revision { seen = (state.revision, context.now) }
        announce(state)
        if let (records, node) = nextOffer.take(), state.isSource, state.recordsRevision == records.revision {
            offer(records, to: node)
        }
        if let next = nextState(after: state), next != state { propose(.setRegion(next)) }
    }

    private func propose(_ command: ControlCommand) {
        _ = replica.raft.propose(command.encoded())
        replica.scheduleWork()
    }

    private func announce(_ state: RegionState) {
        let isDrained =
            state.role == .handingOver
            && drained.values.count { $0 == state.revision } == context.settings.allPartitions
        guard context.now >= nextHello || announced?.state != state || announced?.isDrained != isDrained else { return }
        announced = (state, isDrained)
        nextHello = context.now + context.settings.region.heartbeat
        var hello = peer.makeHello(isDrained: isDrained)
        // This makes the primary send its records.
        if comparedTerm != peer.last?.term { hello.state.recordsRevision = nil }
        peer.send(.hello(hello), from: replica)
    }

    // MARK: Roles

    private func nextState(after state: RegionState) -> RegionState? {
        // A newer generation wins even if the clusters do not fit together in other respects.
        if let last = peer.last, last.cluster == state.peer, last.hello.state.generation > state.generation {
            let other = last.hello.state
            let keepsData = state.role == .fenced || state.role == .primary || state.isSource && other.wasForced
            return state.becoming(keepsData ? .fenced : .standby, in: other.generation, isForced: other.wasForced)
        }
        if state.role == .promoting, context.now - seen.since >= context.settings.region.switchOverTimeout {
            return state.becoming(.standby)
        }
        guard let greeting = peer.current else { return nil }
        let (hello, other) = (greeting.hello, greeting.hello.state)
        var next = state
        next.peer = greeting.cluster
        next.peerAddress = hello.address
        guard state.peer != nil else {
            // The primary commits first, so that a standby that it refuses stays free.
            let fits =
                state.isSource ? other.role == .standby && other.generation <= state.generation : other.peer != nil
            return fits ? next : nil
        }
        guard other.generation == state.generation else { return next }
        if state.isSource, other.revision > state.peerRevision, other.role == .promoting || state.role == .handingOver {
            next.peerRevision = other.revision
            return next.becoming(other.role == .promoting ? .handingOver : .primary)
        }
        if state.role == .promoting, hello.isDrained, other.peerRevision == state.revision,
            state.recordsRevision == hello.recordsRevision, comparedTerm == greeting.term
        {
            return next.becoming(.primary, in: state.generation + 1, isForced: false)
        }
        return next
    }

    func noteConflict() {
        guard isIdle, state.role == .standby || state.role == .promoting, !state.hasConflict else { return }
        var next = state.becoming(.standby)
        next.hasConflict = true
        propose(.setRegion(next))
    }

    func noteDrained(_ group: GroupID, for handOver: UInt64) {
        guard let partition = group.partition, partition.rawValue < context.settings.allPartitions else { return }
        if handOver == state.revision { drained[group] = handOver }
    }

    /// Answers an operator, through `change` if the request is valid.
    func decide(_ request: RegionRequest, change: (ControlCommand) -> ControlReply) -> ControlReply {
        let state = state
        switch (request, state.role) {
        case (.promote, .primary), (.forcePromote, .primary): return .refused("this cluster is already the primary")
        case (.promote, .promoting), (.follow, .standby): return .accepted
        case _ where state.peer == nil:
            return .refused(peer.problem ?? "this cluster is not paired with another one")
        case (.promote, .standby):
            guard !state.hasConflict else { return .refused(RegionLeader.conflict) }
            guard let primary = peer.current else {
                return .refused(peer.problem ?? "the primary does not answer: if it is lost, force the promotion")
            }
            guard primary.hello.namespacesDigest == peer.namespacesDigest else {
                return .refused(
                    "the primary has other namespaces or room limits, so data could be lost: align them, and the "
                        + "Pusher apps, which imply namespaces"
                )
            }
            return change(.setRegion(state.becoming(.promoting)))
        case (.promote, .fenced): return .refused("this cluster was replaced by force: let it follow first")
        case (.promote, .handingOver):
            return .refused("this cluster is handing over: if its standby is lost, force the promotion")
        case (.forcePromote, _): return change(.setRegion(state.forced))
        case (.follow, .fenced): return change(.setRegion(state.becoming(.standby)))
        case (.follow, _): return .refused("only a former primary that has learned of its successor can follow it")
        case (.detach, .primary):
            peer.forget()
            return change(.setRegion(state.detached))
        case (.detach, _): return .refused("only a primary can detach its standby")
        }
    }

    // MARK: Records

    static func isCopied(_ name: [UInt8]) -> Bool { copiedPrefixes.contains { name.starts(with: $0) } }

    /// - Parameter hasPatch: leaves out the revocations.
    private func copiedRows(of records: ClusterRecords, hasPatch: Bool) -> [ClusterRecords.Change.Row] {
        records.sortedRows(withRevocations: !hasPatch).filter { RegionLeader.isCopied($0.name) }
    }

    /// Sends the records to the standby's control leader if it has others.
    func offerRecords(to node: NodeID, after hello: RegionMessage.Hello) {
        let (other, records) = (hello.state, context.control.records)
        guard isIdle, state.isSource, other.role == .standby || other.role == .promoting, !other.hasConflict
        else { return }
        if let highest = state.recordsRevision, hello.copiedRevision > highest { return reportLostRecords() }
        guard other.recordsRevision != records.revision, context.now >= nextRecords else { return }
        nextRecords = context.now + context.settings.region.heartbeat * 2
        guard context.control.featureLevel >= FeatureLevel.offeredRecords, state.recordsRevision != records.revision
        else { return offer(records, to: node) }
        var next = state
        next.recordsRevision = records.revision
        nextOffer = (records, node)
        propose(.setRegion(next))
    }

    /// The standby has records that this cluster does not remember offering, so it has gone back in time.
    private func reportLostRecords() {
        let index = lossConfirmedAt ?? replica.raft.lastIndex + 1
        lossConfirmedAt = index
        if replica.raft.appliedIndex >= index {
            peer.send(.conflict, from: replica)
        } else {
            propose(.setRegion(state))
        }
    }

    private func offer(_ records: ClusterRecords, to node: NodeID) {
        offered = records
        peer.send(.pageDigests(revision: records.revision, records.revocations.pageDigests), from: replica, to: node)
    }

    func compare(_ pageDigests: [UInt64], ofRevision revision: UInt64, from node: NodeID) {
        let digests = context.control.records.revocations.leafDigests(ofPagesUnlike: pageDigests)
        peer.send(.leafDigests(revision: revision, digests), from: replica, to: node)
    }

    func sendPatch(for leafDigests: [UInt64], ofRevision revision: UInt64, to node: NodeID) {
        guard state.isSource, let records = offered, records.revision == revision else { return }
        offered = nil
        let patch = records.revocations.patch(for: leafDigests, limit: RegionLeader.patchBytes)
        let rows = ClusterRecords.Change(revision: records.revision, rows: copiedRows(of: records, hasPatch: true))
        peer.send(.records(rows, patch), from: replica, to: node)
    }

    func copy(_ source: ClusterRecords.Change, _ patch: RevocationTable.Patch?, sentIn term: Term) {
        var next = state
        guard isIdle, next.role == .standby || next.role == .promoting, term == peer.current?.term, !next.hasConflict
        else { return }
        if let copied = next.recordsRevision, source.revision < copied {
            // Only a deposed leader has older records, and not for long, unless the primary has gone back in time.
            let since = olderRecords.flatMap { $0.term == term ? $0.since : nil } ?? context.now
            olderRecords = (term, since)
            if context.now - since > context.settings.region.silenceLimit * 3 { noteConflict() }
            return
        }
        let (records, names) = (context.control.records, Set(source.rows.map(\.name)))
        let removed = copiedRows(of: records, hasPatch: patch != nil).filter { !names.contains($0.name) }
        var rows =
            removed.map { ClusterRecords.Change.Row(name: $0.name, value: nil) }
            + source.rows.filter { RegionLeader.isCopied($0.name) && records[$0.name] != $0.value }
        let (revocations, isComplete) = patch.map { records.revocations.changes(by: $0) } ?? ([], true)
        rows += revocations.map { .revocation(of: $0.user, $0.record) }
        if rows.isEmpty, isComplete, next.recordsRevision == source.revision { return comparedTerm = term }
        // A new leader may have started on older disks, which the partitions take a moment to find out. Only its newer
        // revocations are taken until then.
        let isTrusted = next.recordsRevision == nil || peer.hasSteadyLeader
        func since(_ value: [UInt8]?) -> Timestamp { value.flatMap { RevocationRecord(decoding: $0)?.since } ?? 0 }
        if !isTrusted {
            rows.removeAll { !$0.name.starts(with: RecordPrefix.revoked) || since($0.value) <= since(records[$0.name]) }
        }
        if !rows.isEmpty {
            let change = ClusterRecords.Change(revision: records.revision, rows: rows)
            guard records.accepts(change, at: context.control.featureLevel),
                case .accepted = replica.raft.propose(ControlCommand.write(change).encoded())
            else { return }
            replica.scheduleWork()
        }
        guard isTrusted, isComplete else { return }
        next.recordsRevision = source.revision
        comparedTerm = term
        propose(.setRegion(next))
    }
}
