import Cluster
import Dispatch
import EventLoops
import NIOCore
import PeerProtocol
import Primitives
import Rooms
import SystemOpenSSL
import TestKit
import Testing

@Suite(.ownThread) struct DirectSenderTests {
    private static let encryption = Certificates.canBeMade ? [false, true] : [false]
    private let from = identity("a").node
    private let to = identity("b").node

    /// The first node's socket is lent, and the second has received the number 0.
    private func withIdleLink(isEncrypted: Bool = false, _ body: (TestNode, TestNode) async throws -> Void) async throws
    {
        let ports = freePorts(2)
        let certificates = isEncrypted ? try Certificates() : nil
        func node(_ name: String, _ port: Int, _ other: MeshPeer, certificate: String) throws -> TestNode {
            var settings = MeshSettings()
            settings.sharesSockets = true
            settings.tls = try certificates.map {
                let chain = $0.path("\(certificate).crt")
                let key = $0.path("\(certificate).key")
                return try TLSContext(mutual: $0.path("ca.crt"), certificate: chain, key: key)
            }
            return TestNode(identity(name), port: port, peers: [other], settings: settings)
        }
        let a = try node("a", ports[0], peer("b", ports[1]), certificate: "server")
        let b = try node("b", ports[1], peer("a", ports[0]), certificate: "client")
        for node in [a, b] { _ = try await node.mesh.start() }
        try #require(try await bothUp(a, b))
        try await a.onLoop { [to] in _ = $0.send(to: to, number(0)) }
        try #require(try await receives([0], at: b))
        try await a.onLoop { _ in }
        try await body(a, b)
        for node in [a, b] { try await node.stop() }
    }

    /// Sends as another shard does. Returns true if that did not need the mesh's loop.
    @discardableResult
    private func send(_ messages: PeerMessage..., at node: TestNode) -> Bool {
        let batch = FrameBatch(messages, for: node.identity.node == from ? to : from)
        let isSent = node.mesh.direct.send([batch]) == 1
        if !isSent { node.shards[0].loop.execute { node.mesh.forward([batch]) } }
        return isSent
    }

    private func body(_ size: Int) -> PeerMessage {
        .announce(PartitionID(1), RoomName("r"), body: [UInt8](repeating: 1, count: size)[...])
    }

    private func receives(_ numbers: [UInt64], at node: TestNode) async throws -> Bool {
        try await eventually { node.seen { $0.numbers.values.first } == numbers }
    }

    private func whileBlocked(_ node: TestNode, _ body: () async throws -> Void) async rethrows {
        let resume = DispatchSemaphore(value: 0)
        let (blocked, reached) = AsyncStream.makeStream(of: Void.self)
        node.shards[0].loop.execute {
            reached.finish()
            resume.wait()
        }
        for await _ in blocked {}
        defer { resume.signal() }
        try await body()
    }

    @Test("an idle link takes messages without the mesh's loop, and counts them", arguments: encryption)
    func bypassesLoop(isEncrypted: Bool) async throws {
        try await withIdleLink(isEncrypted: isEncrypted) { a, b in
            try await whileBlocked(a) {
                #expect(send(number(1), number(2), at: a))
                let isReceived = try await receives([0, 1, 2], at: b)
                #expect(isReceived)
            }
            try await a.onLoop { [to] in _ = $0.send(to: to, number(3)) }
            #expect(try await receives([0, 1, 2, 3], at: b))
            let sent = try await a.onLoop { $0.linkStatistics[0] }
            #expect(sent.messagesOut == 4)
        }
    }

    @Test("nothing overtakes a message that waits for the mesh's loop")
    func waitsForForwarded() async throws {
        try await withIdleLink { a, b in
            await whileBlocked(a) {
                #expect(!send(body(100_000), number(1), at: a))
                #expect(!send(number(2), at: a))
            }
            #expect(try await receives([0, 1, 2], at: b))
            try await a.onLoop { _ in }
            #expect(send(number(3), at: a))
        }
    }

    @Test("bulk messages keep to their lane")
    func leavesBulk() async throws {
        try await withIdleLink { a, b in
            #expect(!send(LaneTests.chunk(10), at: a))
            let isReceived = try await eventually { b.seen { $0.chunks } == 1 }
            #expect(isReceived)
        }
    }

    @Test("the link finishes a write that has filled the socket, before any later one", arguments: encryption)
    func finishesPartialWrite(isEncrypted: Bool) async throws {
        try await withIdleLink(isEncrypted: isEncrypted) { a, b in
            var last = UInt64(0)
            var rest: [FrameBatch] = []
            await whileBlocked(a) {
                await whileBlocked(b) {
                    while rest.isEmpty, last < 2000 {
                        last = last + 1
                        let batch = FrameBatch([body(60_000), number(last)], for: to)
                        if a.mesh.direct.send([batch]) == 0 { rest = [batch] }
                    }
                }
            }
            try #require(last > 1 && !rest.isEmpty)
            #expect(try await receives(Array(0..<last), at: b))
            try await a.onLoop { [rest] in $0.forward(rest) }
            #expect(try await receives(Array(0...last), at: b))
        }
    }

    @Test("a link keeps its socket while its own output waits")
    func keepsSocket() async throws {
        try await withIdleLink { a, b in
            try await whileBlocked(b) {
                try await a.onLoop { [to, large = body(20 << 20)] mesh in
                    mesh.send(to: to, large)
                    mesh.flush()
                }
                #expect(!send(number(1), at: a))
            }
            #expect(try await receives([0, 1], at: b))
        }
    }

    @Test("each thread's messages stay in order while both loops send and receive too", arguments: encryption)
    func concurrentSenders(isEncrypted: Bool) async throws {
        try await withIdleLink(isEncrypted: isEncrypted) { a, b in
            let threads = 4
            let count = UInt64(300)
            try await withThrowingDiscardingTaskGroup { group in
                for thread in 1...UInt64(threads) {
                    group.addTask {
                        for index in 0..<count {
                            send(number(thread * count + index), at: a)
                            send(.keepalive, at: b)
                            if index % 4 == 0 {
                                try await a.onLoop { [to] in _ = $0.send(to: to, PeerMessage.keepalive) }
                            }
                        }
                    }
                }
            }
            #expect(try await eventually { b.seen { $0.numbers[from]?.count } == 1 + threads * Int(count) })
            let byThread = Dictionary(grouping: b.seen { $0.numbers[from] ?? [] }) { $0 / count }
            #expect(byThread.values.allSatisfy { $0 == $0.sorted() })
        }
    }

    @Test("a link that ends closes its lent socket too")
    func closesSocket() async throws {
        try await withIdleLink { a, b in
            await a.mesh.stop()
            let isDown = try await eventually { b.seen { $0.downs.count } == 1 }
            #expect(isDown)
            #expect(!send(number(1), at: a))
        }
    }
}
