import PeerProtocol
import Primitives

/// What a node says about itself in the handshake of each link. All but `toldLevel` fits into a field of 64 bits.
package struct Introduction: Equatable, Sendable {
    package enum Standing: UInt8, Sendable {
        /// The node runs a version that does not report this.
        case unknown = 0
        /// The data directory is empty. The node wants to found a cluster with the others in its file.
        case founding = 1
        /// The data directory is empty. The node wants to join a cluster.
        case joining = 2
        /// The data directory belongs to a cluster.
        case member = 3
        /// The same, but the directory is a clone of the one that the node ran on before.
        case copy = 4
    }

    package var standing: Standing
    /// The node takes no part yet, and asks the others whether it may. It dials all of them, whatever their names.
    package var isAsking: Bool
    /// 48 bits of the cluster's id, or 0 if the node knows none.
    package var cluster: UInt64
    /// The node supports and allows `FeatureLevel.introducedLevels`. Version 0.6.0 says so only if it gossips.
    package var vouchesForLevel = true
    /// The highest feature level that the node supports and allows. Nil from versions before 0.7.0.
    package var toldLevel: UInt16?

    package init(standing: Standing, isAsking: Bool = false, cluster: ClusterID? = nil) {
        self.standing = standing
        self.isAsking = isAsking
        self.cluster = (cluster?.high ?? 0) >> 16
    }

    package static let askingBit: UInt64 = 1 << 8
    /// The mesh uses the bits in between.
    private static let levelBit: UInt64 = 1 << 14

    package init(bits: UInt64, toldLevel: UInt16? = nil) {
        self.toldLevel = toldLevel
        standing = Standing(rawValue: UInt8(truncatingIfNeeded: bits)) ?? .unknown
        isAsking = bits & Introduction.askingBit != 0
        vouchesForLevel = bits & Introduction.levelBit != 0
        cluster = bits >> 16
    }

    package var bits: UInt64 {
        let flags = (isAsking ? Introduction.askingBit : 0) | (vouchesForLevel ? Introduction.levelBit : 0)
        return UInt64(standing.rawValue) | flags | cluster << 16
    }

    /// True if both belong to clusters, and to different ones.
    package func isForeign(to other: Introduction) -> Bool {
        cluster != 0 && other.cluster != 0 && cluster != other.cluster
    }
}

/// How a node that starts finds the cluster that it belongs to: a state machine without I/O.
///
/// - An empty directory founds a cluster with all nodes of the file, once all of them have met. Nobody votes before
///   that, so no node with an empty disk can help to elect a leader that misses acknowledged entries.
/// - A directory that belongs to a cluster is enough to start, with two exceptions. A *cloned* directory first meets
///   every other member: its original may still be running, and two nodes with one identity would vote twice. And a
///   node that was alone in its cluster, but has others in its file, first asks these whether they belong to another
///   cluster. Example: three nodes were tried out one by one, and are then started as a cluster.
/// - A clone that an operator has declared a move needs only a majority, none of which knows its original or a later
///   state of it.
/// - A disk that was restored block by block looks like the original, but other members know better (`DiskWatermark`).
///   If one of them says so, the directory counts as a clone. After a reboot, a node waits a moment for them.
package struct ClusterSearch: Sendable {
    package enum Situation: Equatable, Sendable {
        /// The directory is empty.
        case founding
        /// The directory is empty, and the node was told to join a cluster.
        case joining
        /// The directory belongs to a cluster with these other members. `isAlone`: there are none, and the file names
        /// some.
        case member(others: [NodeID: String], isCopy: Bool, isAlone: Bool)
    }

    package enum Step: Equatable, Sendable {
        /// The names of the nodes that have to be met first.
        case wait([String])
        /// A new cluster of these nodes, by name.
        case found([String: NodeID])
        /// Enter the cluster that the directory belongs to.
        case enter
        /// This node must not take part.
        case refuse(String)
    }

    private struct Met {
        var name: String
        var introduction: Introduction
    }

    private var situation: Situation
    /// The names of the other nodes in the file.
    private let listed: [String]
    private let own: (name: String, node: NodeID)
    private let cluster: ClusterID?
    private let deadline: Instant
    /// Until when a member waits for the others, which may know that its disk was restored.
    private let witnessesDeadline: Instant
    /// A peer's evidence that this disk was rolled back.
    package private(set) var loss: String?
    /// The time after which a majority is enough for a clone. Nil unless an operator has declared it a move.
    private var moveDeadline: Instant?
    private var met: [NodeID: Met] = [:]
    /// The names of the nodes that have dialled this one in order to join.
    private var joiners: Set<String> = []
    private var refusal: String?
    /// Since when, and until when, other nodes said that this node's identity is in use.
    private var inUse: (since: Instant, last: Instant, reason: String)?

    /// How long others may say that this node's identity is in use before that counts. The links of a process that has
    /// just lost its power are still up for a moment.
    private static let lingering = Interval.seconds(4)

    /// How long a node that was alone waits for answers.
    package static let timeout = Interval.seconds(1)

    /// How long a member waits for the others after a reboot. They dial it once a second.
    package static let witnessTimeout = Interval.seconds(2)

    /// - Parameter hasRebooted: the machine was started since the node last ran.
    package init(
        _ situation: Situation,
        listed: [String],
        own name: String,
        node: NodeID,
        cluster: ClusterID?,
        hasRebooted: Bool = false,
        now: Instant
    ) {
        self.situation = situation
        self.listed = listed.filter { $0 != name }
        own = (name, node)
        self.cluster = cluster
        deadline = now + ClusterSearch.timeout
        witnessesDeadline = hasRebooted ? now + ClusterSearch.witnessTimeout : now
    }

    /// What this node says about itself meanwhile.
    package var introduction: Introduction {
        switch situation {
        case .founding: Introduction(standing: .founding, isAsking: true)
        case .joining: Introduction(standing: .joining)
        case .member(_, let isCopy, let isAlone):
            Introduction(standing: isCopy ? .copy : .member, isAsking: isCopy || isAlone, cluster: cluster)
        }
    }

    // MARK: Inputs

    /// A link to the node is up: both sides have accepted each other.
    package mutating func meet(_ name: String, _ node: NodeID, _ introduction: Introduction) {
        met = met.filter { $0.value.name != name }
        met[node] = Met(name: name, introduction: introduction)
    }

    package mutating func part(from node: NodeID) { met[node] = nil }

    /// Another node knows that this one had more than its disk has.
    package mutating func wentBack(_ reason: String) {
        guard case .member(let others, _, let isAlone) = situation else { return }
        situation = .member(others: others, isCopy: true, isAlone: isAlone)
        loss = loss ?? reason
    }

    /// An operator says that the clone is complete, and that its original is off. Members that are up get a moment to
    /// object.
    package mutating func declareMove(at now: Instant) {
        moveDeadline = moveDeadline ?? now + ClusterSearch.witnessTimeout
    }

    /// Another node has refused a link.
    package mutating func refused(_ reason: String, at now: Instant) {
        if reason.contains(ClusterSearch.running) {
            inUse = (inUse?.since ?? now, now, reason)
        } else if reason.contains("\(DuplicateCheck.wentBack) of '\(own.name)'") {
            wentBack(reason)
        } else if reason.contains(ClusterSearch.differentClusters) {
            refuse(reason)
        } else if reason.contains(ClusterSearch.advice), introduction.isAsking {
            // Others refuse a node that joins, too, until the cluster has admitted it. Example: a node with a new disk
            // dials its old peers before it has asked anybody to be admitted. Nor is it this node's fault if it has to
            // refuse such a node.
            if !joiners.contains(where: { reason.hasPrefix("\($0) ") }) { refuse(reason) }
        }
    }

    private mutating func refuse(_ reason: String) { refusal = refusal ?? reason }

    /// Another node has proven that it knows the secret. Returns why this node refuses its link, or nil.
    package mutating func refusal(of name: String, _ other: Introduction) -> String? {
        if other.isForeign(to: introduction) { return ClusterSearch.foreign(own.name, introduction, name, other) }
        if other.standing == .joining { joiners.insert(name) }
        guard situation == .founding else { return nil }
        // A node that has founded the cluster together with this one knows that, and asks nothing.
        if other.isAsking, [.member, .copy].contains(other.standing) {
            let reason = "\(name) belongs to a cluster, and the data directory of \(own.name) is empty"
            refuse("\(reason): \(ClusterSearch.advice)")
            return reason
        }
        return listed.contains(name) ? nil : "\(name) is not a node of this cluster's cluster.toml"
    }

    // MARK: Output

    package func step(at now: Instant) -> Step {
        if let refusal { return .refuse(refusal) }
        if let inUse, inUse.last - inUse.since >= ClusterSearch.lingering { return .refuse(inUse.reason) }
        switch situation {
        case .joining: return .enter
        case .founding: return founding
        case .member(let others, let isCopy, let isAlone):
            if isCopy || (now < witnessesDeadline && !isAlone) {
                let missing = others.filter { met[$0.key] == nil }.map(\.value).sorted()
                let hasMajority = 2 * missing.count <= others.count
                return missing.isEmpty || (hasMajority && isMoveUndisputed(at: now)) ? .enter : .wait(missing)
            }
            guard isAlone, now < deadline else { return .enter }
            let missing = listed.filter { name in !met.values.contains { $0.name == name } }
            return missing.isEmpty ? .enter : .wait(missing)
        }
    }

    /// The highest feature level that all other founders support and allow. Nil if there are none.
    package var levelOfFounders: UInt16? {
        otherFounders.values.map { $0.introduction.toldLevel ?? FeatureLevel.introducedLevels }.min()
    }

    /// A node that asks to join is not a founder. It is admitted once the cluster exists.
    private var otherFounders: [NodeID: Met] {
        met.filter { listed.contains($0.value.name) && $0.value.introduction.standing != .joining }
    }

    private func isMoveUndisputed(at now: Instant) -> Bool {
        guard let moveDeadline, now >= moveDeadline, loss == nil else { return false }
        return inUse.map { now - $0.last >= ClusterSearch.lingering } ?? true
    }

    private var founding: Step {
        let missing = listed.filter { name in !met.values.contains { $0.name == name } }
        guard missing.isEmpty else { return .wait(missing.sorted()) }
        var founders = [own.name: own.node]
        for (node, other) in otherFounders { founders[other.name] = node }
        return .found(founders)
    }

    // MARK: Refusal messages

    /// Part of every refusal that tells a node to join.
    package static let advice = "start it with --join"

    private static let differentClusters = "belong to different clusters"

    /// Why nodes of different clusters refuse each other.
    package static func foreign(
        _ name: String,
        _ introduction: Introduction,
        _ other: String,
        _ theirs: Introduction
    ) -> String {
        func id(_ introduction: Introduction) -> String {
            String(String(introduction.cluster | 1 << 48, radix: 16).dropFirst().prefix(8))
        }
        return "the data directories of \(name) (cluster \(id(introduction))…) and \(other) (cluster \(id(theirs))…) "
            + differentClusters
    }

    /// The beginning of the refusals of a node whose identity is in use.
    private static let running = "duplicate: "
}
