import PeerProtocol
import Primitives
import Raft
import Rooms

/// A shard's view of the other cluster: what it last said about itself, and whether the two fit together.
final class RegionPeer {
    struct Greeting {
        var cluster: ClusterID
        var term: Term
        var hello: RegionMessage.Hello
        var time: Instant
    }

    /// The last hello of the cluster that this one is paired with, or could be.
    private(set) var last: Greeting?
    private var refusal: (reason: String, time: Instant)?
    /// When the other cluster's control leader was first heard in its term.
    private var termHeardAt = Instant.zero
    /// When a hello last showed that both clusters have the same users and revocations.
    private var recordsMatchedAt: Timestamp = 0
    private let context: ShardContext
    private let seen: NodesSeen

    init(_ context: ShardContext, seen: NodesSeen) {
        self.context = context
        self.seen = seen
    }

    private var state: RegionState { context.control.region ?? RegionState() }
    private func isRecent(_ time: Instant) -> Bool { context.now - time <= context.settings.region.silenceLimit }

    var problem: String? { refusal.flatMap { isRecent($0.time) ? $0.reason : nil } }
    /// The other cluster's hello, if it is recent and acceptable.
    var current: Greeting? { last.flatMap { isRecent($0.time) && mismatch(with: $0) == nil && !isRising ? $0 : nil } }
    /// Whether any cluster, even a refused one, waits for an answer.
    var isCalling: Bool { problem != nil || last.map { isRecent($0.time) } ?? false }
    /// Whether the other cluster has had the same control leader for a while.
    var hasSteadyLeader: Bool { !isRecent(termHeardAt) }
    /// See `RegionStatus.recordsCompleteUntil`.
    var recordsCompleteUntil: Timestamp? {
        guard let hello = last?.hello, state.isSource != hello.state.isSource else { return nil }
        let isCopied =
            state.isSource
            ? hello.state.recordsRevision == context.control.records.revision
            : state.recordsRevision ?? 0 >= hello.recordsRevision
        return isCopied ? nil : recordsMatchedAt
    }

    func hear(_ hello: RegionMessage.Hello, in message: RegionMessage) {
        let greeting = Greeting(cluster: message.cluster, term: message.term, hello: hello, time: context.now)
        // A deposed leader keeps talking for a moment.
        if let last, last.cluster == message.cluster, message.term < last.term, isRecent(last.time) { return }
        let reason = mismatch(with: greeting)
        if let reason { refusal = (reason, context.now) }
        guard reason == nil || message.cluster == state.peer else { return }
        if reason == nil, last == nil { refusal = nil }
        if last?.term != message.term { termHeardAt = context.now }
        last = greeting
        if recordsCompleteUntil == nil { recordsMatchedAt = context.wall }
        if message.cluster == state.peer { context.notePeerGeneration(hello.state.generation) }
    }

    /// Keeps the last hello of a standby that has just stopped from pairing the clusters again.
    func forget() { last = nil }

    private func mismatch(with greeting: Greeting) -> String? {
        let hello = greeting.hello
        let settings = context.settings
        let state = state
        for expected in [state.peer, settings.region.expectedPeer] {
            guard let expected, expected != greeting.cluster else { continue }
            return "the other cluster has the id \(greeting.cluster), but this one expects \(expected)"
        }
        if let expected = hello.expectedPeer, let own = ownID, expected != own {
            return "this cluster has the id \(own), but the other one expects \(expected)"
        }
        for (name, own, other) in [
            ("cluster.partitions", settings.partitions, hello.partitions),
            ("keys.partitions", settings.keyPartitions, hello.keyPartitions),
        ] where own != other {
            return "\(name) is \(own) here and \(other) in the other cluster: create the standby with the same number"
        }
        let primary = state.isSource ? level : hello.featureLevel
        let standby = state.isSource ? hello.supportedLevel : UInt64(seen.supportedLevel(in: context))
        if primary < FeatureLevel.oldestServed {
            return "the primary is at feature level \(primary), and needs \(FeatureLevel.oldestServed): upgrade it"
        }
        if standby < primary {
            return "the standby is at feature level \(standby), and the primary at \(primary): upgrade the standby, or "
                + "unpin its cluster.highest_feature_level"
        }
        if state.isSource == hello.state.isSource, state.peer == nil || state.generation == hello.state.generation {
            return state.isSource
                ? "both clusters are primaries: a standby must be created as one, with empty data directories"
                : "neither cluster is a primary"
        }
        return nil
    }

    // MARK: Feature levels

    private var level: UInt64 { UInt64(context.featureLevel) }

    /// The level that the paired cluster could rise to. Nil if there is none, or it has not been heard.
    var supportedLevel: UInt64? { state.peer == nil ? nil : last?.hello.supportedLevel }

    /// Whether the standby has yet to reach the primary's level. It copies nothing until then.
    private var isRising: Bool {
        guard let other = last?.hello.featureLevel else { return false }
        return state.isSource ? other < level : level < other
    }

    /// Why this cluster must not raise its feature level, although its members support the next one.
    ///
    /// A standby needs its primary's level, and the two may swap roles at any time. So neither rises before both can,
    /// and the standby goes first.
    var levelHold: String? {
        guard level < seen.supportedLevel(in: context), state.peer != nil || state.role == .standby else { return nil }
        let hold = "the feature level stays at \(level)"
        guard let last, isRecent(last.time) else {
            let advice = state.role == .primary ? ": if it is gone for good, run `vencejo region detach`" : ""
            return "\(hold) until the other cluster answers\(advice)"
        }
        guard last.hello.supportedLevel > level else {
            return "\(hold) until the other cluster supports \(level + 1): upgrade all its nodes, and unpin its "
                + "cluster.highest_feature_level"
        }
        return state.isSource && last.hello.featureLevel <= level ? "\(hold) until the standby has raised its own" : nil
    }

    // MARK: Sending

    private var knownID: ClusterID?

    private var ownID: ClusterID? {
        if knownID == nil { knownID = context.control.cluster }
        return knownID
    }

    var namespacesDigest: UInt64 {
        var writer = ByteWriter()
        // During an upgrade, equal files lead to different agreements.
        let common = UInt16(clamping: min(level, last?.hello.featureLevel ?? level))
        context.shared.namespaces.limited(to: common).encode(into: &writer)
        return UInt64(CRC32C.checksum(writer.bytes))
    }

    func makeHello(isDrained: Bool) -> RegionMessage.Hello {
        var state = state
        state.supportedLevel = seen.supportedLevel(in: context)
        return RegionMessage.Hello(
            state: state,
            featureLevel: level,
            partitions: UInt64(context.settings.partitions),
            keyPartitions: UInt64(context.settings.keyPartitions),
            namespacesDigest: namespacesDigest,
            recordsRevision: context.control.records.revision,
            isDrained: isDrained,
            address: context.settings.region.address,
            expectedPeer: context.settings.region.expectedPeer ?? state.peer,
            copiedRevision: state.isSource || level < FeatureLevel.offeredRecords ? 0 : state.recordsRevision ?? 0
        )
    }

    /// - Parameter node: nil for all nodes of the other cluster.
    func send(_ body: RegionMessage.Body, from replica: Replica, to node: NodeID? = nil) {
        guard let cluster = ownID else { return }
        let message = RegionMessage(
            cluster: cluster,
            generation: state.generation,
            group: replica.group,
            term: replica.raft.term,
            body: body
        )
        context.output.region.append(RegionEnvelope(to: node, message: message))
    }

    /// Whether a message other than a hello comes from the paired cluster, in the current generation.
    func admits(_ message: RegionMessage) -> Bool {
        guard message.cluster == state.peer, message.generation == state.generation, !isRising else { return false }
        if let expected = context.settings.region.expectedPeer, expected != message.cluster { return false }
        return problem == nil || last.map { mismatch(with: $0) == nil } ?? true
    }
}
