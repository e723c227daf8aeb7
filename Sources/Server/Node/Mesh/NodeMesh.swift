import Admin
import Broker
import Cluster
import ClusterConfiguration
import Detours
import EventLoops
import Logging
import NIOCore
import NodeData
import NodeKit
import NodeLimits
import NodeMonitoring
import PeerProtocol
import Primitives

/// A node's side of the mesh: its links to other nodes, and the bootstrap phase in which a new cluster forms.
final class NodeMesh: Sendable {
    /// Confined to shard 0's loop.
    let links: Mesh
    let gauges = LinkGauges()
    private let bootstrap: Bootstrap
    private let loop: any EventLoop
    private let inboxes: ShardInboxes

    private init(links: Mesh, bootstrap: Bootstrap, loop: any EventLoop, inboxes: ShardInboxes) {
        self.links = links
        self.bootstrap = bootstrap
        self.loop = loop
        self.inboxes = inboxes
    }

    /// Opens the mesh port and dials the known nodes.
    static func start(
        _ setup: NodeSetup,
        _ storage: NodeStorage,
        _ shard: Shard,
        _ inboxes: ShardInboxes
    ) async throws -> NodeMesh {
        let configuration = setup.configuration
        let own = setup.own
        let search = ClusterSearch(setup, storage, now: MonotonicClock.now())
        let bootstrap = Bootstrap(search: search, storage, name: own.id, gossips: configuration.gossips, setup.logger)
        var settings = try MeshSettings(
            configuration.mesh,
            keepalive: configuration.liveness.keepalive,
            // A node that was removed from the cluster drains after it has been told.
            farewell: .milliseconds(configuration.drain.budget.milliseconds + 5000)
        )
        settings.detourAfter = Route.timeout(suspectAfter: configuration.liveness.suspect)
        settings.sharesSockets = inboxes.indices.count > 1
        let links = Mesh(
            shard: shard,
            identity: MeshIdentity(
                setup,
                node: storage.identity.node,
                incarnation: storage.watermarks.incarnation,
                features: bootstrap.introduce(search.introduction)
            ),
            host: setup.host,
            port: own.meshPort,
            peers: peers(setup, storage),
            settings: settings,
            logger: setup.logger,
            admit: { bootstrap.refusal($0) },
            dismiss: { bootstrap.dismissal($0) },
            witness: bootstrap,
            onEvent: { bootstrap.receive($0) },
            onMessages: { frames, node throws(DecodeError) in try bootstrap.receive(&frames, from: node) }
        )
        do {
            _ = try await links.start()
        } catch {
            throw NodeError.listen(
                what: "other nodes",
                host: setup.host,
                port: own.meshPort,
                reason: NodeError.reason(error)
            )
        }
        links.follow(setup, loop: shard.loop)
        let mesh = NodeMesh(links: links, bootstrap: bootstrap, loop: shard.loop, inboxes: inboxes)
        await mesh.introduce(search.introduction)
        if storage.members != nil { try await shard.loop.submit { links.inquire() }.get() }
        return mesh
    }

    /// The nodes that the mesh dials first: the members of the cluster when this node last ran, and otherwise the nodes
    /// in the configuration. A node that joins finds the other members by gossip.
    private static func peers(_ setup: NodeSetup, _ storage: NodeStorage) -> [MeshPeer] {
        let listed = setup.configuration.nodes
        let others = listed.map { MeshPeer(name: $0.id, host: $0.host, port: $0.meshPort) }
        guard let members = storage.members else { return others }
        // A node that was alone asks the others in the configuration whether they belong to another cluster.
        return members.nodes.count == 1 ? others : storage.addresses.meshPeers(members, seen: [])
    }

    /// What a node has learned while it was looking for its cluster.
    struct Findings {
        /// Nil unless the cluster is new.
        var founders: [String: NodeID]?
        /// See `ClusterSearch.levelOfFounders`.
        var levelOfFounders: UInt16?
        /// A loss of data on this disk that peers have reported.
        var loss: String?
    }

    /// Waits until the node may enter its cluster.
    func search(_ setup: NodeSetup, _ storage: NodeStorage) async throws -> Findings {
        var admin: NodeAdmin?
        do {
            let found = try await search(setup, storage, &admin)
            await admin?.stop()
            return found
        } catch {
            await admin?.stop()
            throw error
        }
    }

    /// An ordinary start waits for less than this, and is not worth opening the admin port twice.
    private static let shortWait = ClusterSearch.witnessTimeout + .seconds(1)

    private func search(
        _ setup: NodeSetup,
        _ storage: NodeStorage,
        _ admin: inout NodeAdmin?
    ) async throws -> Findings {
        let began = MonotonicClock.now()
        var told = ""
        var toldAt = Instant.zero
        var hasLoss = false
        while true {
            let isMoved = storage.verdict.isClone && storage.directory.isMoved
            let (step, search) = try await loop.submit { [bootstrap] in
                if let reason = bootstrap.oldFounder { throw NodeError.oldPeer(reason) }
                return bootstrap.step(isMoved: isMoved)
            }.get()
            if let loss = search.loss, !hasLoss {
                hasLoss = true
                try await storage.distrust()
                setup.logger.warning("\(KnownCluster.restored(storage, loss))")
                await introduce(search.introduction)
            }
            switch step {
            case .enter: return Findings(loss: search.loss)
            case .found(let founders): return Findings(founders: founders, levelOfFounders: search.levelOfFounders)
            case .refuse(let reason):
                throw NodeError.refused(reason, directory: WorkingDirectory.absolute(setup.own.dataDirectory))
            case .wait(let names):
                let now = MonotonicClock.now()
                let reason = NodeMesh.reasonToWait(for: names, search, setup.own.id, storage)
                let excuse = "\(AdminRoutes.waiting(setup.own.id)) for \(names.joined(separator: ", ")): \(reason)"
                if excuse != told || now - toldAt > .seconds(10) {
                    (told, toldAt) = (excuse, now)
                    setup.logger.notice("\(reason)", metadata: ["waiting.for": "\(names.joined(separator: ", "))"])
                    try await loop.submit { [bootstrap, links] in bootstrap.wait(because: excuse, links) }.get()
                }
                if admin == nil, search.introduction.standing == .copy || now - began > NodeMesh.shortWait {
                    admin = try await NodeAdmin.startWaiting(setup, storage.records) { [bootstrap, links, loop] in
                        let sentences = loop.submit {
                            [bootstrap.excuse] + NodeWarnings.unreachablePeers(links.linkStatistics, at: setup.own.id)
                        }
                        return (try? await sentences.get())?.joined(separator: ". ") ?? excuse
                    }
                }
            }
            try await Task.sleep(for: .milliseconds(20))
        }
    }

    private static func reasonToWait(
        for names: [String],
        _ search: ClusterSearch,
        _ own: String,
        _ storage: NodeStorage
    ) -> String {
        switch search.introduction.standing {
        case .member: return "the node waits briefly for its peers to verify its disk"
        case .founding, .joining, .unknown: return "a new cluster forms when all its nodes have met"
        case .copy: break
        }
        var sentences = ["the data directory was moved: the node takes part when it has met a majority of the members"]
        if !storage.directory.isMoved {
            sentences = [
                "the data directory was cloned or restored: the node takes part when all members have confirmed "
                    + "that its original is not running",
                storage.directory.record.isUnconfirmed
                    ? search.loss ?? "It may be outdated"
                    : "If you have moved it, run `vencejo adopt --node \(own) --original-is-off` on its machine",
                "If a member is lost for good, see `vencejo recover`",
            ]
        }
        if case let unknown = names.filter({ !storage.addresses.canDial($0) }), !unknown.isEmpty {
            sentences.append("A clone dials only configured addresses: add \(unknown.joined(separator: ", "))")
        }
        return sentences.joined(separator: ". ")
    }

    /// Changes what this node says about itself to others.
    func introduce(_ introduction: Introduction) async {
        _ = try? await loop.submit { [bootstrap, links] in
            links.introduce(bootstrap.introduce(introduction), dialsAll: introduction.isAsking)
        }.get()
    }

    /// This node belongs to the cluster. Called on shard 0's loop.
    func introduce(_ cluster: ClusterID) {
        links.introduce(bootstrap.introduce(Introduction(standing: .member, cluster: cluster)), dialsAll: false)
    }

    /// From now on, the brokers receive the other nodes' messages. Returns the relay for operators' requests between
    /// nodes.
    func open(_ node: NodeRuntime, _ shards: BrokerShards, _ emulation: EmulationRelay) async throws -> AdminRelay {
        let loop = shards.runtimes[0].shard.loop
        let relay = AdminRelay(own: node.name, members: node.members, mesh: links, loop: loop)
        let router = MeshRouter(node, shards, relay, emulation)
        try await loop.submit { [bootstrap, links] in
            bootstrap.open(router)
            links.watchPaths()
        }.get()
        return relay
    }

    /// From now on, only these members are accepted. Called on shard 0's loop.
    func admit(_ members: MemberList) { bootstrap.admit(members) }

    /// Sends the messages of a shard's broker. Called on that shard's loop.
    func send(_ output: PeerOutput, from shard: Int) {
        guard shard != 0 else {
            return output.forEachBatch { batch in
                links.send(batch)
                gauges.end(batch, at: links)
            }
        }
        var batches: [FrameBatch] = []
        output.forEachBatch { batches.append($0) }
        let rest = batches[links.direct.send(batches)...]
        for batch in batches[..<rest.startIndex] { gauges.end(batch) }
        if !rest.isEmpty { inboxes.post(.forPeers(rest.map { $0.detached() }), to: 0) }
    }

    /// Sends the messages of another shard. Called on shard 0's loop.
    func forward(_ batches: [FrameBatch]) {
        links.forward(batches)
        for batch in batches { gauges.end(batch, at: links) }
    }

    /// Tells all shards how full the links are. Called on shard 0's loop.
    func measureLinks() { gauges.measure(links) }

    /// Sends what `send` has queued, before the turn ends. Only the first shard queues on the links.
    func flush(from shard: Int) { if shard == 0 { links.flush() } }

    /// Closes all links.
    func stop() async { await links.stop() }
}
