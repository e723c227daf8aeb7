import Cluster
import EventLoops
import Locks
import Logging
import NIOCore
import Primitives
import SWIM
import TestKit

/// A `Gossip` on its own shard, with a record of its events.
final class TestGossip: Sendable {
    struct Seen {
        /// `joined b`, `down c`, …
        var events: [String] = []
        /// What the keyring's file would hold.
        var kept: [[UInt8]] = []
        var mustFailToKeep = false
        /// Writes that wait for `release`.
        var mustHold = false
        var held: [@Sendable ((any Error)?) -> Void] = []
        var isStopped = false
    }

    struct FullDisk: Error {}

    private final class Box: Sendable {
        let seen = Lock(Seen())
    }

    let name: String
    let port: Int
    let shards: Shards
    let gossip: Gossip
    private let box: Box

    init(
        _ name: String,
        port: Int,
        host: String = "127.0.0.1",
        bind: String? = nil,
        incarnation: UInt64 = 1,
        label: String = "test",
        secret: String = "a secret of the cluster",
        keyring: GossipKeyring? = nil,
        swim: SWIMSettings = .calm,
        settings: GossipSettings = GossipSettings()
    ) throws {
        let shards = Shards(count: 1)
        let box = Box()
        let address = try required(GossipAddress(host: host, port: UInt16(port)))
        let node = SWIMNode(
            metadata: try metadata(name),
            address: address,
            incarnation: incarnation,
            settings: swim,
            seed: UInt64.random(in: 0 ... .max),
            now: MonotonicClock.now()
        )
        self.name = name
        self.port = port
        self.shards = shards
        self.box = box
        gossip = try Gossip(
            shard: shards[0],
            node: node,
            host: bind ?? host,
            port: port,
            label: label,
            keyring: try keyring ?? GossipKeyring(configured: "", secret: Array(secret.utf8), cluster: label),
            settings: settings,
            logger: Logger(label: "gossip", factory: { _ in SwiftLogNoOpLogHandler() })
        ) { bytes, done in
            let error = box.seen.withLock { seen -> (any Error)? in
                if seen.mustFailToKeep { return FullDisk() }
                seen.kept.append(bytes)
                return nil
            }
            let isHeld = box.seen.withLock { seen in
                if seen.mustHold { seen.held.append(done) }
                return seen.mustHold
            }
            if !isHeld { done(error) }
        } onEvent: { event in
            box.seen.withLock { $0.events.append(words(event)) }
        }
    }

    func seen<T: Sendable>(_ read: (inout Seen) -> T) -> T {
        box.seen.withLock { seen in
            read(&seen)
        }
    }

    var events: [String] { seen { $0.events } }

    func onLoop<T: Sendable>(_ work: @escaping @Sendable (Gossip) throws -> T) async throws -> T {
        let gossip = gossip
        return try await shards[0].loop.submit { try work(gossip) }.get()
    }

    /// Names of the live members, sorted.
    func live() async throws -> [String] {
        try await onLoop { $0.members.filter { $0.state.isLive }.map(\.metadata.name) }.sorted()
    }

    func statistics() async throws -> GossipStatistics { try await onLoop { $0.statistics } }
    func counters() async throws -> SWIMCounters { try await onLoop { $0.node.counters } }

    func start(seeds: [String] = []) async throws {
        // Child processes of other tests may have inherited the socket that probed for a free port.
        for _ in 0..<500 {
            if (try? await gossip.start()) != nil { return try await join(seeds) }
            try await Task.sleep(for: .milliseconds(10))
        }
        try await gossip.start()
        try await join(seeds)
    }

    private func join(_ seeds: [String]) async throws { try await onLoop { try $0.join(seeds: seeds) } }

    /// Stops without notifying the other members, like a crash.
    func stop() async throws {
        let isStopped = seen { seen in
            defer { seen.isStopped = true }
            return seen.isStopped
        }
        guard !isStopped else { return }
        await gossip.stop()
        try await shards.shutDown()
    }
}

struct Missing: Error {}

func required<T>(_ value: T?) throws -> T {
    guard let value else { throw Missing() }
    return value
}

func metadata(_ name: String, connections: UInt32 = 0, isDraining: Bool = false) throws -> MemberMetadata {
    try MemberMetadata(
        node: NodeID(name.utf8.reduce(1) { $0 << 8 | UInt64($1) }),
        name: name,
        host: "127.0.0.1",
        meshPort: 1,
        connections: connections,
        isDraining: isDraining
    )
}

func words(_ event: MemberEvent) -> String {
    switch event {
    case .joined(let member): "joined \(member.metadata.name)"
    case .updated(let member): "updated \(member.metadata.name)"
    case .suspected(let member): "suspected \(member.metadata.name)"
    case .recovered(let member): "recovered \(member.metadata.name)"
    case .down(let member): "down \(member.metadata.name)"
    case .left(let member): "left \(member.metadata.name)"
    case .conflict(let name, _, _): "conflict \(name)"
    }
}

extension SWIMSettings {
    /// Fast gossip, but no false suspicions on a busy machine.
    static var calm: SWIMSettings {
        var settings = SWIMSettings()
        settings.probeInterval = .milliseconds(2000)
        settings.pingTimeout = .milliseconds(800)
        settings.gossipInterval = .milliseconds(50)
        settings.maxTickDelay = .milliseconds(500)
        return settings
    }

    /// Detects failures quickly.
    static var quick: SWIMSettings {
        var settings = SWIMSettings()
        settings.probeInterval = .milliseconds(200)
        settings.pingTimeout = .milliseconds(80)
        settings.gossipInterval = .milliseconds(50)
        settings.downAfter = .milliseconds(1000)
        return settings
    }
}

/// Starts nodes with the first as their seed, waits until they agree, and stops them afterwards.
func withGossip(
    _ names: [String],
    swim: SWIMSettings = .calm,
    settings: GossipSettings = GossipSettings(),
    _ body: ([TestGossip]) async throws -> Void
) async throws {
    let ports = freePorts(names.count)
    var nodes: [TestGossip] = []
    for (name, port) in zip(names, ports) {
        nodes.append(try TestGossip(name, port: port, swim: swim, settings: settings))
    }
    do {
        for node in nodes { try await node.start(seeds: ["127.0.0.1:\(ports[0])"]) }
        guard try await agree(nodes, on: names) else { throw Disagreement(names: names) }
        try await body(nodes)
    } catch {
        for node in nodes { try? await node.stop() }
        throw error
    }
    for node in nodes { try? await node.stop() }
}

struct Disagreement: Error {
    var names: [String]
}

/// Waits until every node lists exactly these live members.
func agree(_ nodes: [TestGossip], on names: [String]) async throws -> Bool {
    let wanted = names.sorted()
    return try await eventually {
        for node in nodes where try await node.live() != wanted { return false }
        return true
    }
}
