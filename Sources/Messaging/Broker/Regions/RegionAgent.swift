import Primitives

/// A shard's replication to or from another region. It routes the other cluster's messages, and shares the window and
/// the disk budget among the partitions. It does nothing in a cluster that has never been paired.
final class RegionAgent {
    private let context: ShardContext
    private let controlAgent: ControlAgent
    private var nextBatch = Instant.zero

    init(_ context: ShardContext, controlAgent: ControlAgent) {
        self.context = context
        self.controlAgent = controlAgent
    }

    private var peer: RegionPeer { controlAgent.regionPeer }
    private var leader: RegionLeader? { controlAgent.controlLeader?.region }

    func tick() {
        leader?.tick()
        guard let state = context.control.region else { return }
        let isDue = context.now >= nextBatch
        if isDue { nextBatch = context.now + context.settings.region.batchInterval }
        let replicas = context.replicas.all
        var window = context.settings.region.windowBytes
        for replica in replicas {
            if replica.region == nil, let owner = replica.owner { replica.region = RegionPartition(owner, peer: peer) }
            replica.region?.tick(state, isDue: isDue)
            window -= replica.region?.sender?.bytesInFlight ?? 0
        }
        for replica in replicas {
            replica.region?.send(isDue: isDue, window: &window) {
                !replicas.contains { $0.region?.sender?.feed.holdsState == true }
            }
        }
        if isDue { retainLogs(state) }
    }

    /// The partitions that need the most log lose it first. Their copies then start over from snapshots.
    private func retainLogs(_ state: RegionState) {
        var budget = context.disk == .full ? 0 : context.settings.region.retainedBytes / context.settings.shards
        var wanted: [(replica: Replica, from: LogIndex, bytes: Int)] = []
        for replica in context.replicas.all {
            replica.saver.heldForStandby = nil
            if let (from, bytes) = replica.region?.wantedLog(state) { wanted.append((replica, from, bytes)) }
        }
        if wanted.reduce(0, { $0 + $1.bytes }) > budget { wanted.sort { $0.bytes < $1.bytes } }
        for (replica, from, bytes) in wanted where bytes <= budget {
            replica.saver.heldForStandby = from
            budget -= bytes
        }
    }

    func receive(_ message: RegionMessage, from node: NodeID) {
        guard context.control.placement != nil else { return }
        if case .hello(let hello) = message.body { peer.hear(hello, in: message) }
        guard let state = context.control.region, peer.admits(message) else { return }
        switch message.body {
        case .hello(let hello): leader?.offerRecords(to: node, after: hello)
        case .pageDigests(let revision, let digests): leader?.compare(digests, ofRevision: revision, from: node)
        case .leafDigests(let revision, let digests): leader?.sendPatch(for: digests, ofRevision: revision, to: node)
        case .records(let rows, let patch): leader?.copy(rows, patch, sentIn: message.term)
        case .conflict: leader?.noteConflict()
        case .drained(let handOver): leader?.noteDrained(message.group, for: handOver)
        case .pull, .batch, .unknownStream, .forkQuery, .fork:
            context.replicas[message.group]?.region?.receive(message, from: node, state)
        }
    }

    func status() -> RegionStatus {
        var status = RegionStatus()
        status.state = context.control.region
        (status.problem, status.levelHold) = (peer.problem, peer.levelHold)
        if status.state?.hasConflict == true || peer.current?.hello.state.hasConflict == true {
            status.problem = RegionLeader.conflict
        }
        if let last = peer.last {
            status.silence = context.now - last.time
            status.recordsCompleteUntil = peer.recordsCompleteUntil
            status.hasSameNamespaces = last.hello.namespacesDigest == peer.namespacesDigest
        }
        if let state = status.state { status.partitions = context.replicas.all.compactMap { $0.region?.status(state) } }
        return status
    }
}
