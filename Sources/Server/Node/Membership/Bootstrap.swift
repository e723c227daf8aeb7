import Admin
import Broker
import Cluster
import EventLoops
import LogStorage
import Logging
import NodeData
import NodeKit
import PeerProtocol
import Primitives

/// Receives the mesh's events before there are brokers: gives `ClusterSearch` the nodes that are met, and tracks which
/// links are up. As long as the node runs, it decides who gets a link.
///
/// Confined to shard 0's loop.
final class Bootstrap: @unchecked Sendable {
    private var search: ClusterSearch
    /// Nil while the node does not belong to a cluster.
    private var members: MemberList?
    private var linked: [(NodeID, String)] = []
    /// Each peer's introduction from its latest handshake.
    private var introductions: [NodeID: Introduction] = [:]
    /// Nil until there are brokers.
    private var router: MeshRouter?
    /// What this node says about itself.
    private var own: Introduction
    /// This node's name.
    private let name: String
    private let gossips: Bool
    /// See `PeerVersions.refusal`. A cluster that the previous release has taken to its level has no older members.
    private let trustsMembers: Bool
    /// Why this node cannot found a cluster with one of the others in its file.
    private(set) var oldFounder: String?
    /// The search has ended, and the brokers are made from what it has found.
    private var hasEntered = false
    /// Why the process is about to exit.
    private var exitReason: String?
    /// Messages that peers send only once per link, buffered until the brokers exist.
    private var kept: [(node: NodeID, message: PeerMessage)] = []
    /// The last peer whose restore this node has revealed before there were brokers.
    private var restoredPeer: NodeID?
    private var waitingReason: String?
    /// For answers to operators while there are no brokers.
    private weak var links: Mesh?
    private let storage: NodeStorage
    private let logger: Logger

    private static let keptMax = 1024

    init(search: ClusterSearch, _ storage: NodeStorage, name: String, gossips: Bool, _ logger: Logger) {
        self.search = search
        self.storage = storage
        self.logger = logger
        members = storage.members
        own = search.introduction
        self.name = name
        self.gossips = gossips
        trustsMembers = !gossips && storage.members?.featureLevel == FeatureLevel.oldestServed
    }

    /// Returns why a node is refused although it knows the secret, or nil if it is accepted.
    func refusal(_ hello: Hello) -> String? {
        let introduction = Introduction(hello)
        introductions[hello.node] = introduction
        if router == nil, let reason = search.refusal(of: hello.name, introduction) { return reason }
        let tooOld = PeerVersions.refusal(
            of: hello.name,
            introduction,
            level: members?.featureLevel,
            trustsMembers: trustsMembers
        )
        guard let members else {
            if own.standing == .founding { oldFounder = oldFounder ?? tooOld }
            return tooOld
        }
        if introduction.isForeign(to: own) { return ClusterSearch.foreign(name, own, hello.name, introduction) }
        return members.refusal(name: hello.name, node: hello.node) ?? tooOld
    }

    /// Returns the refusal for a node that was removed by force, or nil for any other node.
    func dismissal(_ hello: Hello) -> String? { members?.dismissal(name: hello.name, node: hello.node) }

    /// The reason given to operators until the node has entered its cluster.
    var excuse: String { waitingReason ?? "\(name) is starting" }

    /// From now on, operators' requests that other nodes forward are answered with `reason`.
    func wait(because reason: String, _ links: Mesh) { (waitingReason, self.links) = (reason, links) }

    /// From now on, only members of the cluster are accepted.
    func admit(_ members: MemberList) { self.members = members }

    /// What this node says about itself from now on. Returns the bits for its handshakes.
    func introduce(_ introduction: Introduction) -> UInt64 {
        own = introduction
        return own.bits
    }

    func receive(_ event: MeshEvent) {
        switch event {
        case .up(let node, let name):
            linked.append((node, name))
            search.meet(name, node, introductions[node] ?? Introduction(standing: .unknown))
            passOnLevel(of: node)
        case .down(let node, _, _):
            linked.removeAll { $0.0 == node }
            kept.removeAll { $0.node == node }
            search.part(from: node)
        case .lossy: break
        case .refused(_, let reason, let isUnauthenticated):
            if isUnauthenticated { break }
            if router == nil, reason.hasPrefix("refused by the peer: \(MemberList.givenUp)") {
                logger.endProcess(reason, status: NodeError.leftStatus)
            }
            if let peer = members?.nodes.first(where: { revealsRestore(of: $0.name, reason) }) {
                noteRestore(of: peer.id)
            }
            if !hasEntered {
                search.refused(reason, at: MonotonicClock.now())
            } else if reason.hasPrefix("refused by the peer: \(DuplicateCheck.wentBack)") {
                exitInDoubt(reason)
            }
        }
        router?.receive(event)
    }

    /// Whether a link was refused because the peer runs on a disk that lacks what this node remembers of it.
    private func revealsRestore(of peer: String, _ refusal: String) -> Bool {
        refusal.contains(Bootstrap.loss(of: peer, knownBy: name))
            || refusal.hasPrefix("\(DuplicateCheck.wentBack) of '\(peer)'")
    }

    private static func loss(of node: String, knownBy peer: String) -> String {
        "\(peer) knows that the disk of \(node) went back in time"
    }

    private func noteRestore(of peer: NodeID) {
        if let router { router.receive(restoreOf: peer) } else { restoredPeer = peer }
    }

    func receive(_ frames: inout FrameRun, from node: NodeID) throws(DecodeError) {
        if let router { return try router.receive(&frames, from: node) }
        guard let content = frames.next() else { return }
        let message = try PeerMessage(decoding: content)
        switch message {
        case .copies, .standing:
            if kept.count == Bootstrap.keptMax { kept.removeFirst() }
            kept.append((node, message))
        case .adminRequest(let token, _):
            links?.send(to: node, PeerMessage.adminReply(token: token, AdminReply(refusing: 503, excuse, by: name)))
        default: break
        }
    }

    /// Advances the search, and returns the node's next step along with the search's state.
    func step(isMoved: Bool) -> (ClusterSearch.Step, ClusterSearch) {
        if isMoved { search.declareMove(at: MonotonicClock.now()) }
        let step = search.step(at: MonotonicClock.now())
        if case .wait = step {} else { (hasEntered, waitingReason) = (true, nil) }
        return (step, search)
    }

    /// From now on, the brokers get the mesh's events, starting with the links that are up.
    func open(_ router: MeshRouter) {
        self.router = router
        if let restoredPeer { router.receive(restoreOf: restoredPeer) }
        for (node, name) in linked {
            passOnLevel(of: node)
            router.receive(.up(node, name: name))
        }
        for (node, message) in kept { router.deliver(message, from: node) }
        kept = []
    }

    /// Without gossip, the level of the cluster can only rise through what the members' handshakes say.
    private func passOnLevel(of node: NodeID) {
        guard !gossips else { return }
        router?.receive(level: introductions[node]?.toldLevel ?? FeatureLevel.oldestServed, of: node)
    }
}

extension Bootstrap: MeshWitness {
    func hear(_ mark: [UInt8], from node: NodeID) {
        if mark.isEmpty { noteRestore(of: node) }
        if let mark = DiskWatermark(decoding: mark) { storage.watermarks.hear(mark, from: node) }
    }

    func mark(of node: NodeID) -> [UInt8] { storage.watermarks.mark(of: node)?.encoded ?? [] }

    func objection(toOwn mark: [UInt8], knownBy peer: String) -> String? {
        guard exitReason == nil, let lack = DiskWatermark(decoding: mark).flatMap(storage.watermarks.compare)
        else { return exitReason }
        let reason = "\(Bootstrap.loss(of: name, knownBy: peer)): \(lack)"
        if hasEntered, search.loss == nil { exitInDoubt(reason) } else { search.wentBack(reason) }
        return exitReason
    }

    /// Exits, because the brokers started on the assumption that their logs were complete. Until then, the peer that
    /// reported the loss is refused, so none of their messages reach it. The next run starts in doubt.
    private func exitInDoubt(_ reason: String) {
        guard exitReason == nil else { return }
        exitReason = reason
        storage.directory.distrust { [logger] _ in
            logger.endProcess("\(reason). Start the node again: it catches up with the others before it takes part")
        }
    }
}
