import Cluster
import EventLoops
import Locks
import Logging
import NIOCore
import PeerProtocol
import Primitives
import Raft
import TestKit

/// A `Mesh` on its own shard, with a record of its events.
final class TestNode: Sendable {
    struct Seen {
        var ups: [String] = []
        var downs: [String] = []
        var refusals: [String] = []
        var strangersRefusals = 0
        /// Numbers of `.snapshotProgress` messages by sender.
        var numbers: [NodeID: [UInt64]] = [:]
        var bodies: [Int] = []
        /// The number of snapshot chunks received, in total and when each numbered message arrived.
        var chunks = 0
        var chunksBefore: [Int] = []
        /// The first entry of each append.
        var appends: [LogIndex] = []
    }

    let shards: Shards
    let mesh: Mesh
    let identity: MeshIdentity
    private let content: Box

    private final class Box: Sendable {
        let seen = Lock(Seen())
    }

    init(
        _ identity: MeshIdentity,
        port: Int,
        peers: [MeshPeer],
        settings: MeshSettings = MeshSettings(),
        admit: @escaping @Sendable (String, NodeID) -> String? = { _, _ in nil }
    ) {
        self.identity = identity
        let shards = Shards(count: 1)
        let box = Box()
        self.shards = shards
        content = box
        mesh = Mesh(
            shard: shards[0],
            identity: identity,
            host: "127.0.0.1",
            port: port,
            peers: peers,
            settings: settings,
            logger: Logger(label: "mesh", factory: { _ in SwiftLogNoOpLogHandler() }),
            admit: { admit($0.name, $0.node) }
        ) { event in
            box.seen.withLock { seen in
                switch event {
                case .up(_, let name): seen.ups.append(name)
                case .down(_, let name, let reason): seen.downs.append("\(name): \(reason)")
                case .lossy: break
                case .refused(_, let reason, let isUnauthenticated):
                    seen.refusals.append(reason)
                    if isUnauthenticated { seen.strangersRefusals += 1 }
                }
            }
        } onMessages: { frames, sender throws(DecodeError) in
            guard let content = frames.next() else { return }
            let message = try PeerMessage(decoding: content)
            box.seen.withLock { seen in
                switch message {
                case .snapshotProgress(_, let index, _):
                    seen.numbers[sender, default: []].append(index)
                    seen.chunksBefore.append(seen.chunks + seen.bodies.count)
                case .snapshotChunk: seen.chunks += 1
                case .raft(_, let raft):
                    if case .append(let request) = raft.body { seen.appends.append(request.previousIndex + 1) }
                case .announce(_, _, let body): seen.bodies.append(body.count)
                default: break
                }
            }
        }
    }

    func seen<T>(_ read: (Seen) -> T) -> T { content.seen.withLock { read($0) } }

    func onLoop<T: Sendable>(_ work: @escaping @Sendable (Mesh) -> T) async throws -> T {
        let mesh = mesh
        return try await shards[0].loop.submit { work(mesh) }.get()
    }

    /// Starts on a port that was in use a moment ago: processes that other tests started may have inherited its socket.
    func restart() async throws {
        for _ in 0..<1000 {
            if (try? await mesh.start()) != nil { return }
            try await Task.sleep(for: .milliseconds(10))
        }
        _ = try await mesh.start()
    }

    func stop() async throws {
        await mesh.stop()
        try await shards.shutDown()
    }
}

func identity(
    _ name: String,
    node: UInt64? = nil,
    incarnation: UInt64 = 1,
    cluster: String = "test",
    secret: String = "a secret of the cluster",
    version: UInt16 = PeerFrame.version
) -> MeshIdentity {
    MeshIdentity(
        clusterName: cluster,
        name: name,
        node: NodeID(node ?? UInt64(name.utf8.first!)),
        incarnation: incarnation,
        secret: Array(secret.utf8),
        protocolVersion: version
    )
}

func peer(_ name: String, _ port: Int) -> MeshPeer { MeshPeer(name: name, host: "127.0.0.1", port: port) }

/// Two nodes that know each other, started.
func pair(
    _ first: MeshIdentity = identity("a"),
    _ second: MeshIdentity = identity("b"),
    settings: MeshSettings = MeshSettings(),
    admit: @escaping @Sendable (String, NodeID) -> String? = { _, _ in nil }
) async throws -> (TestNode, TestNode, ports: [Int]) {
    let ports = freePorts(2)
    let a = TestNode(first, port: ports[0], peers: [peer(second.name, ports[1])], settings: settings)
    let b = TestNode(second, port: ports[1], peers: [peer(first.name, ports[0])], settings: settings, admit: admit)
    _ = try await a.mesh.start()
    _ = try await b.mesh.start()
    return (a, b, ports)
}

func bothUp(_ a: TestNode, _ b: TestNode) async throws -> Bool {
    try await eventually {
        let (x, y) = (a.identity.node, b.identity.node)
        let isUp = try await a.onLoop { $0.isUp(y) }
        return isUp ? try await b.onLoop { $0.isUp(x) } : false
    }
}

func number(_ value: UInt64) -> PeerMessage {
    .snapshotProgress(GroupID(rawValue: 1), index: value, received: value &* 3)
}

extension RawSocket {
    /// One handshake frame, prefix included.
    func receiveFrame() -> [UInt8] {
        let prefix = receiveExactly(2)
        return prefix.count < 2 ? prefix : prefix + receiveExactly(Int(prefix[0]) | Int(prefix[1]) << 8)
    }
}
