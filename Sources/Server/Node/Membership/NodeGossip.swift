import Admin
import Broker
import Cluster
import ClusterConfiguration
import EventLoops
import Gateway
import Locks
import LogStorage
import Logging
import NIOCore
import NodeData
import NodeKit
import NodeMonitoring
import NodeSettings
import Placement
import Primitives
import SWIM
import Sessions
import SystemOpenSSL

/// Connects the node to the gossip: announces this node's metadata, and passes the known members to the rest of the
/// node. A new node finds its cluster this way. Gossip does not decide who owns a partition.
///
/// Confined to shard 0's loop, except for `start`, `stop` and the methods that the admin port calls.
final class NodeGossip: @unchecked Sendable {
    private let gossip: Gossip
    private let node: NodeRuntime
    private let runtimes: [ShardRuntime]
    private let limit: Int
    private var checkedAt = Instant.zero
    private var checked: [Member] = []
    private var nextLookup = Instant.zero
    /// The number of client connections of each shard, at the last count.
    private let connections: RankedLock<[Int]>
    private let listeners = RankedLock(.registry, ServingState.starting)
    private var currentFaults = GossipFaults()
    /// The node has started without a cluster, and is not yet known to be a member of one.
    private var isNewcomer: Bool

    private static let interval = Interval.milliseconds(200)
    /// Replaces `interval` while the node is asleep and the members stay the same.
    private static let sleepInterval = Interval.seconds(2)

    /// Opens the gossip port and contacts the seeds.
    static func start(_ node: NodeRuntime, _ shards: BrokerShards) async throws -> NodeGossip {
        let made = try NodeGossip(node, shards)
        try await made.start()
        return made
    }

    private init(_ node: NodeRuntime, _ shards: BrokerShards) throws {
        let configuration = node.configuration
        let own = node.setup.own
        self.node = node
        isNewcomer = node.storage.members == nil && node.setup.joinsIfEmpty
        runtimes = shards.runtimes
        limit = configuration.limits.maxConnections
        connections = RankedLock(.registry, Array(repeating: 0, count: runtimes.count))
        guard let address = NodeGossip.address(node.setup.addresses.announced, own) else {
            throw GossipError.address(hostAndPort(own.host, own.gossipPort))
        }
        var swim = configuration.gossip.swim
        // The rare ticks of an idle shard must not pass for a stalled process, which would slow the probes down.
        swim.maxTickDelay = swim.maxTickDelay + runtimes[0].broker.settings.lightTick
        let metadata = try MemberMetadata(
            node: node.identity.node,
            name: own.id,
            host: own.host,
            meshPort: UInt16(clamping: own.meshPort),
            gatewayPort: UInt16(clamping: own.gatewayPort),
            respPort: UInt16(clamping: own.respPort),
            clusterPort: UInt16(clamping: own.clusterPort),
            sentinelPort: UInt16(clamping: own.sentinelPort),
            adminPort: UInt16(clamping: own.adminPort),
            zone: own.zone,
            weight: UInt8(clamping: own.weight),
            version: BuildInfo.version,
            featureLevel: node.members.hasThisNode ? configuration.allowedLevel : 0,
            isDraining: true,
            isJoining: !node.members.hasThisNode
        )
        let keyring = try node.storage.keyring.map { try GossipKeyring(decoding: $0) } ?? GossipKeyring(configuration)
        let writer = node.writer
        gossip = try Gossip(
            shard: runtimes[0].shard,
            node: SWIMNode(
                metadata: metadata,
                address: address,
                // Each start has a range of 2^24 incarnations, so that the node can refute suspicions. The next start
                // uses higher ones.
                incarnation: node.storage.incarnation << 24,
                settings: swim,
                seed: try SecureRandom.number(),
                now: MonotonicClock.now()
            ),
            host: node.setup.host,
            port: own.gossipPort,
            label: configuration.cluster.name,
            keyring: keyring,
            settings: GossipSettings(configuration, own),
            logger: node.logger,
            keep: { bytes, done in
                writer.writeMeta(GossipKeyring.file, bytes) { result in
                    if case .failure(let error) = result { done(error) } else { done(nil) }
                }
            },
            onEvent: { [node] in NodeGossip.note($0, node) }
        )
        let known = node.storage.addresses.gossipSeeds(node.members.list, own: own.id)
        try gossip.join(seeds: node.setup.join + configuration.gossipSeeds + known)
    }

    /// The level that this node announces while it asks to join: what it supports, because a pin below the cluster's
    /// level must not keep it out. It is 0, which no leader admits, until the node has seen the members' versions.
    private func levelForJoining() -> UInt16 {
        let members = checked.filter { $0.state.isLive && !$0.metadata.isJoining }.map(\.metadata)
        if let old = members.first(where: { $0.featureLevel < FeatureLevel.oldestServed }) {
            node.logger.endProcess(PeerVersions.tooOld(old.name))
        }
        return members.isEmpty ? 0 : FeatureLevel.newest
    }

    private static func address(_ literal: String, _ own: ClusterConfiguration.Node) -> GossipAddress? {
        SocketAddress(literal: literal, port: own.gossipPort).flatMap { GossipAddress($0) }
    }

    private func start() async throws {
        do {
            try await gossip.start()
        } catch {
            let host = node.setup.host
            let port = node.setup.own.gossipPort
            throw NodeError.listen(what: "gossip", host: host, port: port, reason: NodeError.reason(error))
        }
        let shard = runtimes[0].shard
        // This records that the address is local.
        _ = await faults
        try await shard.loop.submit { [self] in shard.atEveryTick { now, _ in self.tick(now) } }.get()
        for runtime in runtimes { runtime.post(.call(reportConnections)) }
        guard node.storage.keyring == nil else { return }
        node.setup.live.add(["gossip.keys"]) { [gossip] new in
            let keyring = try GossipKeyring(new)
            return { shard.loop.execute { gossip.replaceInitialKeyring(keyring) } }
        }
    }

    /// Announces that this node leaves, so that the others need not detect it, and closes the sockets.
    func stop() async {
        let loop = runtimes[0].shard.loop
        try? await loop.submit { self.gossip.leave() }.get()
        for _ in 0..<20 {
            if (try? await loop.submit({ self.gossip.node.isLeft }).get()) ?? true { break }
            try? await Task.sleep(for: .milliseconds(50))
        }
        await gossip.stop()
    }

    /// Announces whether this node's listeners admit clients. Other nodes send clients only to a node that does.
    func setListeners(_ state: ServingState) { listeners.withLock { $0 = state } }

    /// Open listeners refuse clients until the node knows the state of its cluster.
    private var servingState: ServingState {
        let state = listeners.withLock { $0 }
        return state == .serving && !runtimes[0].broker.knowsCluster ? .starting : state
    }

    // MARK: Membership updates

    private func tick(_ now: Instant) {
        guard now - checkedAt >= NodeGossip.interval else { return }
        let members = gossip.members
        if runtimes[0].broker.isAsleep, now - checkedAt < NodeGossip.sleepInterval, members == checked,
            servingState == ServingState(gossip.node.me.metadata)
        {
            return
        }
        (checkedAt, checked) = (now, members)
        if isNewcomer { checkDefaults(beside: members) }
        node.members.see(members)
        announce(now)
        followOwnName(now)
        let counters = gossip.node.counters
        currentFaults.note(streamAcks: counters.streamAcks, datagramAcks: counters.datagramAcks, at: now)
        let alive = members.filter(\.state.isLive)
        runtimes[0].broker.onNodesSeen(
            alive.map { member in
                let metadata = member.metadata
                return ClusterNode(
                    id: metadata.node,
                    name: metadata.name,
                    host: metadata.host,
                    meshPort: metadata.meshPort,
                    zone: metadata.zone,
                    weight: Int(metadata.weight)
                )
            },
            joining: members.filter(\.metadata.isJoining).map(\.node),
            levels: Dictionary(members.map { ($0.node, $0.metadata.featureLevel) }) { min($0, $1) }
        )
        redirect(alive)
    }

    /// A node that replaces one of an earlier release serves the same clients, although its directory is empty. It
    /// exits before it announces a level, so no leader admits it.
    private func checkDefaults(beside members: [Member]) {
        let hasEarlier = members.contains {
            $0.state.isLive && !$0.metadata.isJoining && EarlierRelease.includes(version: $0.metadata.version)
        }
        if hasEarlier, let changed = ChangedDefaults(in: node.setup.live.current) {
            LogOutput.standardError.write("vencejo: \(changed)\n")
            node.logger.endProcess("the cluster has nodes with other defaults", status: NodeError.configurationStatus)
        }
        guard node.members.hasThisNode else { return }
        isNewcomer = false
        // Without the marker, the next start at worst asks for a choice.
        node.writer.writeMeta(EarlierRelease.marker, [1]) { _ in }
    }

    /// Announces a new address when the node's name has one. After a container has moved, DNS still gives its previous
    /// address for a while.
    private func followOwnName(_ now: Instant) {
        guard now >= nextLookup else { return }
        let own = node.setup.own
        guard IPAddress(own.host) == nil else { return nextLookup = .distantFuture }
        nextLookup = now + .seconds(5)
        let announced = gossip.node.me.address.host
        guard !OwnAddresses.isLocal(announced) else { return }
        runtimes[0].shard.names.lookUp(own.host) { [self] found in
            guard let best = OwnAddresses.best(of: found.addresses, listeningOn: node.setup.host),
                OwnAddresses.isLocal(best) || !found.addresses.contains(announced),
                IPAddress(best)?.isLoopback == false, let address = NodeGossip.address(best, own)
            else { return }
            node.logger.notice(
                "this node's name has a new address",
                metadata: ["from": "\(announced)", "to": "\(best)"]
            )
            gossip.move(to: address)
        }
    }

    /// Has a shard publish its number of clients. Polling would wake idle shards.
    private func reportConnections(of runtime: ShardRuntime) {
        var reported = 0
        runtime.shard.atEveryTick { [self] _, _ in
            let count = runtime.gateway.clientsLeft
            guard count != reported else { return }
            reported = count
            connections.withLock { $0[runtime.shard.index] = count }
        }
    }

    /// Updates the metadata that this node announces.
    private func announce(_ now: Instant) {
        let count = connections.withLock { $0.reduce(0, +) }
        var metadata = gossip.node.me.metadata
        metadata.connections = UInt32(clamping: count)
        metadata.load = UInt8(clamping: count * 100 / max(1, limit))
        servingState.write(to: &metadata, placementVersion: runtimes[0].broker.placement?.version ?? 0)
        // Once admitted, the node never asks to join again in this process. If it is removed from the cluster, it must
        // not be admitted again by itself.
        if metadata.isJoining, node.members.hasThisNode {
            // A member announces its pin, so that it counts whichever node leads.
            (metadata.isJoining, metadata.featureLevel) = (false, node.configuration.allowedLevel)
        }
        if metadata.isJoining { metadata.featureLevel = levelForJoining() }
        if metadata != gossip.node.me.metadata { gossip.update(metadata) }
    }

    /// Updates the nodes to which clients are redirected when this node is full.
    private func redirect(_ alive: [Member]) {
        // A node that was removed by force may come back with its old disk, and cannot serve anybody.
        let members = Set(node.members.list.nodes.map(\.id))
        let targets = RedirectTargets(
            alive.filter { $0.node != node.identity.node && $0.state == .alive && !$0.metadata.isDraining }
                .filter { $0.metadata.gatewayPort != 0 && members.contains($0.node) }
                .map { member in
                    RedirectTargets.Target(
                        name: member.metadata.name,
                        address: hostAndPort(member.metadata.host, member.metadata.gatewayPort),
                        free: UInt16(100 - min(100, member.metadata.load)) * 10
                    )
                }
        )
        guard targets != runtimes[0].gateway.redirectTargets else { return }
        for shard in runtimes.indices { runtimes[0].deliver(.call { $0.gateway.redirectTargets = targets }, to: shard) }
    }

    private static func note(_ event: MemberEvent, _ node: NodeRuntime) {
        func note(_ member: Member, _ text: String) {
            node.events.append(kind: "gossip", "\(member.metadata.name) (\(member.address)) \(text)")
            node.logger.info("gossip", metadata: ["member": "\(member.metadata.name)", "event": "\(text)"])
        }
        switch event {
        case .joined(let member): note(member, "is there")
        case .updated: break
        case .suspected(let member): note(member, "is suspected: it does not answer")
        case .recovered(let member): note(member, "answers again")
        case .down(let member): note(member, "is down")
        case .left(let member): note(member, "has left")
        case .conflict(_, let mine, let theirs) where mine.node == theirs.node && mine.node != node.identity.node:
            note(
                mine,
                "is also announced at \(theirs.address): it has moved or, if this repeats, two nodes share an identity"
            )
        case .conflict(_, let mine, let theirs):
            let text =
                "two nodes share a name or an identity: \(mine.metadata.name) (\(mine.node)) at \(mine.address), and "
                + "\(theirs.metadata.name) (\(theirs.node)) at \(theirs.address): stop one of them"
            node.events.append(kind: "gossip", text)
            node.logger.error("\(text)")
            // Only a node's latest incarnation may vote. This process is an earlier one, and a later one runs on a
            // clone of its disk.
            let own = node.identity.node
            if mine.node == own, theirs.node == own, theirs.incarnation >> 24 > node.storage.incarnation {
                node.logger.endProcess(text, status: NodeError.leftStatus)
            }
        }
    }

    // MARK: Queries

    func keys(_ request: GossipKeysRequest) async -> GossipKeysAnswer { await gossip.answer(request, node: node.name) }

    var faults: GossipFaults {
        get async {
            let query = runtimes[0].shard.loop.submit { [self] in
                let announced = gossip.node.me.address.host
                currentFaults.note(announced: announced, isLocal: OwnAddresses.isLocal(announced))
                return currentFaults
            }
            return (try? await query.get()) ?? GossipFaults()
        }
    }

    func figures() async -> NodeMetrics.GossipFigures? {
        try? await runtimes[0].shard.loop.submit { NodeMetrics.GossipFigures(self.gossip) }.get()
    }
}
