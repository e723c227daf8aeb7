import Admin
import Broker
import ClusterConfiguration
import EventLoops
import Gateway
import Glibc
import Keys
import Locks
import Logging
import NodeAccess
import NodeKit
import NodeLimits
import NodeSettings
import Primitives
import RESP
import RESPGateway
import RESPServer
import Rooms
import SWIM
import SystemOpenSSL

/// A node's RESP server: the state that its shards share, including what they know of the cluster.
final class NodeRESPServer: Sendable {
    let node: RESPNode
    let saves: KeySaves
    private let configuration: ClusterConfiguration
    private let me: NodeID
    private let state: RankedLock<State>

    private let channelAudit: ChannelAudit?

    private struct State {
        /// The members of the cluster, including this node, sorted by name.
        var members: [RESPMember]
        var owners: NamedOwners
        /// With its text, which is too costly to format at every tick.
        var cluster: (id: ClusterID, text: String)?
        var isStandby = false
        /// What `members` was made of.
        var observed: (members: [ClusterNode], seen: [Member], alive: [NodeID])?
        var isChanged = true
        var changedAt = Instant.zero
    }

    init(
        configuration: ClusterConfiguration,
        own: ClusterConfiguration.Node,
        me: NodeID,
        inboxes: ShardInboxes,
        records: NodeRecords,
        audit: AuditTrail,
        logger: Logger
    ) {
        self.configuration = configuration
        self.me = me
        let owners = NamedOwners(count: configuration.keys.partitions)
        state = RankedLock(.registry, State(members: [RESPMember(own, me)], owners: owners))
        let saves = KeySaves()
        self.saves = saves
        var actions = RESPActions(
            save: { saves.save(inboxes, waitsForEnd: $0, $1) },
            process: { ProcessStatistics.read() },
            persistence: { saves.report },
            digest: Digest.hexadecimal,
            changeUsers: { records.change($0, revision: $1, done: $2) },
            audit: { command, user, address in
                var entry = AuditLog.Entry(.acl, what: command, client: address)
                entry.user = user
                audit.commands?.write(entry)
            }
        )
        channelAudit = ChannelAudit(configuration, audit)
        if let channelAudit { actions.auditChannel = { channelAudit.note($0) } }
        actions.commandAudit = NodeRESPServer.commandAudit(configuration, audit, logger)
        actions.trackedKeys = AtomicCount()
        actions.refused = NodeRESPServer.refusalLog(logger, audit.denials)
        node = RESPNode(
            settings: NodeRESPServer.settings(configuration, own: own, me),
            actions: actions,
            now: MonotonicClock.now()
        )
    }

    private static func commandAudit(_ configuration: ClusterConfiguration, _ audit: AuditTrail, _ logger: Logger)
        -> CommandAudit
    {
        let prefixes = audit.keys == nil ? [] : configuration.admin.auditedKeys.map { Array($0.utf8) }
        return CommandAudit(keyPrefixes: prefixes) { record in
            var entry = AuditLog.Entry(record.kind == .key ? .key : .command, what: record.what, client: record.address)
            entry.user = record.user
            entry.via = record.isFromScript ? "script" : "redis"
            (record.kind == .key ? audit.keys : audit.commands)?.write(entry)
            guard record.kind == .flush else { return }
            logger.notice(
                "\(record.what) removes keys",
                metadata: ["user": "\(record.user)", "client": "\(record.address)", "via": "\(entry.via)"]
            )
        }
    }

    /// Audits every refusal, and logs at most one line a minute for each reason, however many attempts there are.
    private static func refusalLog(_ logger: Logger, _ denials: AuditLog?)
        -> @Sendable (RESPRefusal, () -> String) -> Void
    {
        let lines = RankedLock(.registry, RESPRefusal.allCases.map { _ in LogThrottle() })
        return { refusal, text in
            if refusal != .request { denials?.note(refusal: "\(refusal)", text(), via: "redis") }
            guard let unwritten = lines.withLock({ $0[refusal.rawValue].take(at: MonotonicClock.now()) }) else {
                return
            }
            var metadata: Logger.Metadata = ["reason": "\(refusal)"]
            if unwritten > 0 { metadata["unwritten"] = "\(unwritten)" }
            let line = "a Redis client was turned away: " + text()
            logger.notice("\(line)", metadata: metadata)
        }
    }

    func warning(from former: ClusterConfiguration, to running: ClusterConfiguration) -> String? {
        guard former.auth.deniesByDefault != running.auth.deniesByDefault, node.hasEditedDefaultUser else { return nil }
        return "auth.default_access does not apply to the Redis user default, because ACL SETUSER has changed it: "
            + "check its commands with ACL GETUSER default"
    }

    /// Returns a closure that applies reloaded settings.
    func prepare(_ running: ClusterConfiguration) -> @Sendable () -> Void {
        let limits = MessageLimits(running)
        return { [self] in
            channelAudit?.follow(running)
            node.adopt(limits, restrictsDefaultUser: running.auth.deniesByDefault)
        }
    }

    static func settings(
        _ configuration: ClusterConfiguration,
        own: ClusterConfiguration.Node,
        _ id: NodeID
    ) -> RESPSettings {
        var settings = RESPSettings()
        let resp = configuration.resp
        settings.password = Array(resp.password.text.utf8)
        settings.locksDefaultUser = configuration.locksDefaultRedisUser(of: own)
        settings.restrictsDefaultUser = configuration.auth.deniesByDefault
        settings.maxClients = resp.maxClients
        settings.patternsPerConnection = resp.maxPatterns
        if resp.maxPatternsPerNode > 0 { settings.patternsPerNode = resp.maxPatternsPerNode }
        settings.queryBuffer = resp.queryBuffer
        settings.request.bulk = resp.maxBulk
        settings.normalOutput.hard = UInt64(resp.outputBuffer)
        settings.pubsubOutput.hard = UInt64(resp.subscriberBuffer)
        settings.idleTimeout = UInt64(resp.timeout.seconds)
        settings.masterName = resp.sentinelMaster
        settings.replicaPortOffset = resp.replicaPortOffset
        settings.readsNearby = configuration.keys.replicaReadLag > .zero
        settings.syncsOnDemand = configuration.log.sync == .always
        settings.appendfsync = configuration.keys.sync.rawValue == "never" ? "no" : configuration.keys.sync.rawValue
        settings.nodeName = own.id
        settings.version = BuildInfo.version
        settings.runID = name(of: id)
        settings.processID = getpid()
        settings.channelNames = ChannelNames(configuration)
        let prefixBytes = configuration.resp.channelPrefix.isEmpty ? 0 : configuration.resp.channelPrefix.utf8.count + 1
        settings.messageLimits = MessageLimits(configuration)
        settings.channelBytes = min(settings.channelBytes, configuration.limits.roomNameBytes + prefixBytes)
        return settings
    }

    /// A node's name in the Redis Cluster protocol, which is always 40 hex digits.
    static func name(of node: NodeID) -> String {
        let words = [node.rawValue, SplitMix64.mix(node.rawValue), SplitMix64.mix(node.rawValue &+ 1)]
        return String(words.map(Hex.padded).joined().prefix(40))
    }

    // MARK: Topology

    /// Takes the members of the cluster, their addresses from gossip, and which of them are reachable and admit
    /// clients. Called a few times a second.
    ///
    /// A member that gossip does not know keeps its last address, or gets the one in the node's file. If neither
    /// exists, the member is not listed.
    func observe(
        _ members: [ClusterNode],
        seen: [Member],
        peers: [BrokerStatus.Peer],
        of cluster: ClusterID? = nil,
        isStandby: Bool = false
    ) {
        let alive = peers.filter { $0.isUp && !$0.isSuspected }.map(\.id)
        state.withLock { state in
            let isSame = state.observed.map { $0 == (members, seen, alive) } ?? false
            guard !isSame || state.isStandby != isStandby || state.cluster?.id != cluster else { return }
            state.observed = (members, seen, alive)
            state.isChanged = true
            state.isStandby = isStandby
            if state.cluster?.id != cluster { state.cluster = cluster.map { ($0, $0.description) } }
            var own = state.members.filter { $0.id == me }
            // Whoever can ask this node has been admitted, so it is not starting.
            let isDraining = seen.contains { $0.node == me && ServingState($0.metadata) == .draining }
            for index in own.indices { own[index].state = isDraining ? .draining : .serving }
            let others = members.filter { $0.id != me }.compactMap { member -> RESPMember? in
                let known =
                    seen.first { $0.node == member.id }.map { RESPMember($0.metadata) }
                    ?? state.members.first { $0.id == member.id }
                    ?? configuration.node(id: member.name).map { RESPMember($0, member.id) }
                guard var known else { return nil }
                known.isAlive = alive.contains(member.id)
                return known
            }
            state.members = (own + others).sorted { ($0.name, $0.id) < ($1.name, $1.id) }
        }
        updateTopology()
    }

    /// Takes what a shard knows about the owners of its key partitions. Called a few times a second.
    func observe(_ owners: [KeyOwnership], at now: Instant) {
        state.withLock { state in
            let former = state.owners.partitions
            state.owners.observe(owners, at: now)
            if state.owners.partitions != former { state.isChanged = true }
        }
        updateTopology()
    }

    /// A change is passed on for a while, because two shards' descriptions may arrive in the wrong order.
    private func updateTopology() {
        let now = MonotonicClock.now()
        let topology = state.withLock { state -> RESPTopology? in
            if exchange(&state.isChanged, with: false) { state.changedAt = now }
            return now < state.changedAt + .seconds(2) ? describe(state) : nil
        }
        if let topology { node.setTopology(topology) }
    }

    /// Takes the progress of the first key partition's replicas. Called a few times a second.
    func observe(_ progress: KeyProgress) {
        let replicas = progress.others.map { copy in
            RESPReplication.Replica(
                id: NodeRESPServer.name(of: copy.node),
                offset: copy.index,
                lag: copy.silence.nanoseconds / 1_000_000_000
            )
        }
        node.setReplication(RESPReplication(offset: progress.index, replicas: replicas))
    }

    private func describe(_ state: State) -> RESPTopology {
        func index(_ node: NodeID) -> Int? { state.members.firstIndex { $0.id == node } }
        // Cluster clients replace their addresses with those that they are given. One that connects while the cluster
        // starts must learn a second address, or it would not survive a failure of the first.
        let offersStarting = state.members.count { $0.isAlive && $0.state == .serving } < 2
        var topology = RESPTopology(
            nodes: state.members.map { member in
                var node = member.announced(by: configuration.resp.announce)
                node.admitsClients = member.state == .serving || member.state == .starting && offersStarting
                return node
            },
            me: index(me) ?? 0,
            partitions: state.owners.partitions.map { row in
                RESPTopology.KeyPartition(
                    owner: row.owner.flatMap(index),
                    replicas: row.replicas.filter { $0 != row.owner }.compactMap(index),
                    epoch: row.term
                )
            },
            epoch: state.owners.partitions.map(\.term).max() ?? 0
        )
        topology.cluster = state.cluster?.text ?? ""
        topology.isStandby = state.isStandby
        return topology
    }
}

/// A node's own addresses for Redis clients.
private struct RESPMember {
    var id: NodeID
    var name: String
    var host: String
    var port: Int
    var clusterPort: Int
    var sentinelPort: Int
    var isAlive = true
    var state = ServingState.serving

    init(_ node: ClusterConfiguration.Node, _ id: NodeID) {
        self.id = id
        name = node.id
        host = node.host
        port = node.respPort
        clusterPort = node.clusterPort
        sentinelPort = node.sentinelPort
    }

    init(_ metadata: MemberMetadata) {
        id = metadata.node
        name = metadata.name
        host = metadata.host
        port = Int(metadata.respPort)
        clusterPort = Int(metadata.clusterPort)
        sentinelPort = Int(metadata.sentinelPort)
        state = ServingState(metadata)
    }

    /// The node as every reply names it.
    func announced(by addresses: [ClusterConfiguration.AnnouncedAddress]) -> RESPTopology.Node {
        let outer = addresses.first(where: { $0.node == name }) ?? ClusterConfiguration.AnnouncedAddress()
        // A listener that is disabled has no address outside either.
        func choose(_ own: Int, _ announced: Int) -> Int { own == 0 || announced == 0 ? own : announced }
        return RESPTopology.Node(
            id: NodeRESPServer.name(of: id),
            host: outer.host.isEmpty ? host : outer.host,
            port: choose(port, outer.respPort),
            clusterPort: choose(clusterPort, outer.clusterPort),
            sentinelPort: choose(sentinelPort, outer.sentinelPort),
            isAlive: isAlive
        )
    }
}
