import EventLoops
import Foundation
import Locks
import PeerProtocol
import Primitives
import Rooms
import SystemOpenSSL
import TestKit
import Testing

@testable import Cluster

/// A network path to a port. A connection on which it has lost bytes stays open and silent.
private final class Path: Sendable {
    /// More bytes at once than this are lost.
    let largest = Lock(Int.max)
    let listener: RawSocket

    init(to port: Int) throws {
        listener = try RawSocket(listeningOn: 0)
        Thread.detachNewThread { [self] in
            while let near = listener.accept() {
                guard let far = try? RawSocket(port: port) else { continue }
                Thread.detachNewThread { self.copy(from: near, to: far) }
                Thread.detachNewThread { self.copy(from: far, to: near) }
            }
        }
    }

    private func copy(from source: RawSocket, to sink: RawSocket) {
        var isStalled = false
        while let bytes = source.receive(), !bytes.isEmpty {
            isStalled = isStalled || bytes.count > largest.withLock { $0 }
            if !isStalled { sink.send(bytes) }
        }
        if !isStalled { sink.finish() }
    }
}

/// Three nodes that send keepalives. `a` and `c` reach each other through a `Path`.
private final class Triangle: Sendable {
    let nodes: [TestNode]
    let ports = freePorts(3)
    let path: Path
    private let keepalives: Task<Void, Never>

    var a: TestNode { nodes[0] }
    var c: TestNode { nodes[2] }

    init(tls: TLSContext? = nil, withoutDetours old: String = "") async throws {
        path = try Path(to: ports[2])
        let names = ["a", "b", "c"]
        let ports = ports
        let pathPort = path.listener.localPort
        let nodes = zip(names, ports).map { name, port in
            var settings = MeshSettings()
            settings.tls = tls
            settings.detourAfter = name == old ? nil : .milliseconds(500)
            let peers = zip(names, ports).map { peer($0, name == "a" && $0 == "c" ? pathPort : $1) }
            return TestNode(identity(name), port: port, peers: peers, settings: settings)
        }
        self.nodes = nodes
        for node in nodes { _ = try await node.mesh.start() }
        let ids = nodes.map(\.identity.node)
        keepalives = Task {
            while (try? await Task.sleep(for: .milliseconds(50))) != nil {
                for node in nodes {
                    try? await node.onLoop { for id in ids { $0.send(to: id, PeerMessage.keepalive) } }
                }
            }
        }
        for (x, y) in [(0, 1), (0, 2), (1, 2)] { #expect(try await bothUp(nodes[x], nodes[y])) }
        for node in nodes { try await node.onLoop { $0.watchPaths() } }
        // An end watches a link only once it has heard a keepalive there, and a path can fail in one direction.
        #expect(try await eventually { try await link().messagesIn > 0 })
        #expect(try await eventually { try await c.onLoop { $0.linkStatistics[0].messagesIn > 0 } })
    }

    /// The link to `c`, as `a` sees it.
    func link() async throws -> LinkStatistics { try await a.onLoop { $0.linkStatistics[1] } }

    func takesDetour() async throws -> Bool {
        try await eventually { try await link().isDetour ? c.onLoop { $0.linkStatistics[0].isDetour } : false }
    }

    func stop() async throws {
        keepalives.cancel()
        await keepalives.value
        path.listener.shutDown()
        for node in nodes { try await node.stop() }
    }
}

@Suite(.ownThread) struct DetourTests {
    @Test(
        "a blocked link carries on through the third node, in order, and returns once it is repaired",
        arguments: [false, true]
    )
    func blocked(isEncrypted: Bool) async throws {
        let files = isEncrypted && Certificates.canBeMade ? try Certificates() : nil
        let tls = try files.map {
            try TLSContext(mutual: $0.path("ca.crt"), certificate: $0.path("server.crt"), key: $0.path("server.key"))
        }
        let triangle = try await Triangle(tls: tls)
        triangle.path.largest.withLock { $0 = 0 }
        #expect(try await triangle.takesDetour())
        #expect(try await !triangle.link().isUp)

        let a = triangle.a.identity.node
        let c = triangle.c.identity.node
        try await triangle.a.onLoop { mesh in
            let body = [UInt8](repeating: 1, count: 20 << 20)
            mesh.send(to: c, PeerMessage.announce(PartitionID(1), RoomName("r"), body: body[...]))
            for value in 0..<1000 as Range<UInt64> { mesh.send(to: c, number(value)) }
        }
        #expect(try await eventually { triangle.c.seen { $0.numbers[a] } == Array(0..<1000) })
        #expect(triangle.c.seen(\.bodies) == [20 << 20])
        #expect(triangle.nodes[1].seen { $0.bodies.isEmpty && $0.numbers.isEmpty })

        triangle.path.largest.withLock { $0 = .max }
        #expect(try await eventually { try await triangle.link().node != nil ? !triangle.link().isDetour : false })
        try await triangle.stop()
    }

    @Test("a link does not return to a path that drops large packets, and says why")
    func blackHole() async throws {
        let triangle = try await Triangle()
        let c = triangle.c.identity.node
        triangle.path.largest.withLock { $0 = 1400 }
        try await triangle.a.onLoop { mesh in
            let body = [UInt8](repeating: 1, count: 5000)
            mesh.send(to: c, PeerMessage.announce(PartitionID(1), RoomName("r"), body: body[...]))
        }
        #expect(try await triangle.takesDetour())
        #expect(try await eventually { try await triangle.link().problem?.contains("MTU") == true })
        #expect(try await triangle.link().isDetour)
        try await triangle.stop()
    }

    @Test("a node of an earlier release gets no frames about detours", arguments: ["a", "b", "c"])
    func earlierRelease(name: String) async throws {
        let triangle = try await Triangle(withoutDetours: name)
        triangle.path.largest.withLock { $0 = 0 }
        try await Task.sleep(for: .milliseconds(1500))
        #expect(try await !triangle.link().isDetour)
        #expect(triangle.nodes.flatMap { $0.seen(\.downs) } == [])
        try await triangle.stop()
    }

    /// The handshake of a detour, without its last message.
    private func beginDetour(from node: MeshIdentity, to port: Int) throws -> RawSocket {
        let hello = Hello(
            protocolVersion: node.protocolVersion,
            cluster: node.clusterName,
            name: node.name,
            node: node.node,
            incarnation: node.incarnation,
            features: DetourFrame.tunnelled,
            nonce: [UInt8](repeating: 5, count: Hello.nonceBytes)
        )
        let socket = try RawSocket(port: port, readTimeout: 60)
        let own = HandshakeFrame.hello(hello).encoded()
        socket.send(own)
        let answer = socket.receiveFrame()
        let proofs = try [LinkRole.dialler, .acceptor].map { role in
            HandshakeFrame.proof(try role.proof(secret: node.secret, diallerHello: own, acceptorHello: answer))
        }
        socket.send(proofs[0].encoded())
        try #require(socket.receiveFrame() == proofs[1].encoded())
        return socket
    }

    @Test(
        "a detour replaces the current link, unless the smaller name has dialled that at the same time",
        arguments: ["a", "c"],
        [false, true]
    )
    func simultaneousDials(name: String, isSimultaneous: Bool) async throws {
        var settings = MeshSettings()
        settings.handshakeTimeout = .seconds(600)
        let node = TestNode(identity(name), port: 0, peers: [peer("b", 0)], settings: settings)
        let b = TestNode(identity("b"), port: 0, peers: [peer(name, 0)], settings: settings)
        let port = try await node.mesh.start()
        let peerPort = try await b.mesh.start()
        let early = isSimultaneous ? try beginDetour(from: b.identity, to: port) : nil
        try await node.onLoop { mesh in
            mesh.introduce(Mesh.asking, dialsAll: true)
            mesh.setPeers([peer("b", peerPort)])
        }
        #expect(try await bothUp(node, b))

        let detour = try early ?? beginDetour(from: b.identity, to: port)
        detour.send(HandshakeFrame.ready.encoded())
        if name == "a", isSimultaneous {
            #expect(detour.receive() == [])
            #expect(node.seen(\.downs) == [])
        } else {
            #expect(try await eventually { node.seen(\.downs).first == "b: replaced by a newer link" })
        }
        detour.shutDown()
        try await node.stop()
        try await b.stop()
    }

    @Test("a repeated question gets the same ticket, until that has expired")
    func repeatedQuestion() async throws {
        let node = TestNode(identity("b"), port: 0, peers: [])
        let tunnels = Tunnels(shard: node.shards[0], settings: StreamSettings())
        let tickets = [0, 1, 9].map { (second: UInt64) in
            tunnels.tick(Instant.zero + .seconds(second))
            return tunnels.makeTicket(from: "a", to: peer("c", 1), at: Instant.zero + .seconds(second))
        }
        #expect(tickets[0] == tickets[1] && tickets[1] != tickets[2])
        try await node.stop()
    }

    @Test("a connection without a valid ticket is closed, and reaches nobody")
    func wrongTicket() async throws {
        let triangle = try await Triangle()
        let socket = try RawSocket(port: triangle.ports[1], readTimeout: 60)
        socket.send(Tunnels.magic + [UInt8](repeating: 0, count: Tunnels.ticketBytes))
        #expect(socket.receive() == [])
        #expect(try await triangle.nodes[1].onLoop { $0.failedHandshakes } > 0)
        try await triangle.stop()
    }
}
