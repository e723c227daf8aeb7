import EventLoops
import Glibc
import Locks
import Logging
import NIOCore
import Primitives
import SystemOpenSSL
import TestKit
import Testing

@testable import Cluster

@Suite(.enabled(if: Certificates.canBeMade, "needs openssl")) struct RegionLinkTests {
    private final class End: Sendable {
        let received = Lock<[[UInt8]]>([])
        let links: RegionLinks
        let shard: Shard

        init(_ node: UInt64, _ settings: RegionLinkSettings, on shard: Shard) {
            let logger = Logger(label: "test") { _ in SwiftLogNoOpLogHandler() }
            self.shard = shard
            links = RegionLinks(shard: shard, name: "n1", node: NodeID(node), settings: settings, logger: logger) { _ in
                false
            }
        }

        func start() async throws -> Int {
            try await links.start(host: "127.0.0.1", port: 0) { _, bytes in self.received.withLock { $0.append(bytes) }
            }
        }

        func statistics() async throws -> RegionLinkStatistics {
            try await shard.loop.submit { self.links.statistics }.get()
        }

        func send(_ messages: [[UInt8]]) async throws {
            try await shard.loop.submit { for message in messages { self.links.send(message, to: nil, lane: 5) } }.get()
        }
    }

    private func withPair(
        dialler change: (inout RegionLinkSettings) -> Void,
        _ body: (_ dialler: End, _ acceptor: End) async throws -> Void
    ) async throws {
        let files = try Certificates()
        let tls = try withExtendedLifetime(files) {
            try TLSContext(mutual: $0.path("ca.crt"), certificate: $0.path("server.crt"), key: $0.path("server.key"))
        }
        var settings = RegionLinkSettings(secret: [1], tls: tls, version: 1, messageLimit: 1 << 20)
        settings.secondarySecret = [2]
        settings.queueLimit = 500_000
        let loops = Shards(count: 2, uring: .never, pollsIfBusy: false)
        let acceptor = End(1, settings, on: loops[0])
        settings.peers = [try GossipSeed("localhost", defaultPort: try await acceptor.start())]
        change(&settings)
        let dialler = End(2, settings, on: loops[1])
        _ = try await dialler.start()
        try await body(dialler, acceptor)
        try await loops.shutDown()
    }

    @Test("with either secret, messages arrive in order both ways, and a full queue drops them", arguments: [1, 2])
    func delivery(secret: UInt8) async throws {
        try await withPair(dialler: { $0.secret = [secret] }) { dialler, acceptor in
            #expect(try await eventually { try await dialler.statistics().linkedNodes == 1 })
            let messages: [[UInt8]] = [[1], [2, 3], Array(repeating: 4, count: 1_048_576)]
            for (sender, receiver) in [(dialler, acceptor), (acceptor, dialler)] {
                let tooLong = [UInt8](repeating: 6, count: (1 << 20) + 1)
                try await sender.send([tooLong] + messages + [[5]])
                #expect(try await eventually { receiver.received.withLock { $0 == messages } })
                #expect(try await sender.statistics().dropped == 2)
            }
            let counts = try await dialler.statistics()
            #expect([counts.bytesSent, counts.bytesReceived] == [1_048_579, 1_048_579])
            // A peer that is removed from the settings loses its links.
            try await dialler.shard.loop.submit {
                var settings = dialler.links.settings
                settings.peers = []
                dialler.links.use(settings)
                dialler.links.send([1], to: NodeID(1), lane: 0)
            }.get()
            #expect(try await dialler.statistics().linkedNodes == 0)
            #expect(try await dialler.statistics().dropped == 3, "a message without a link is dropped too")
        }
    }

    @Test(
        "another secret or version is refused with the reason",
        arguments: [(3, 1, "secret"), (1, 2, "versions 2 and 1")]
    )
    func refusal(secret: Int, version: Int, reason: String) async throws {
        try await withPair(dialler: { ($0.secret, $0.version) = ([UInt8(secret)], UInt16(version)) }) {
            dialler,
            acceptor throws in
            #expect(try await eventually { try await dialler.statistics().problems.joined().contains(reason) })
            #expect(try await acceptor.statistics().linkedNodes == 0)
        }
    }

    @Test("a peer that never answers is given up, with the reason")
    func silence() async throws {
        let silent = try RawSocket(listeningOn: 0)
        let peers = [try GossipSeed("127.0.0.1", defaultPort: silent.localPort)]
        try await withPair(dialler: { ($0.peers, $0.timeout) = (peers, .milliseconds(50)) }) { dialler, _ throws in
            #expect(try await eventually { try await dialler.statistics().problems.joined().contains("for 50 ms") })
        }
        withExtendedLifetime(silent) {}
    }

    @Test("an address that has failed is dialled again after a second, with a single connection")
    func redial() async throws {
        let target = try RawSocket(boundTo: 0)
        let opened = Lock<Int>(0)
        let peer = try GossipSeed("127.0.0.1", defaultPort: target.localPort)
        let loops = Shards(count: 1, uring: .never, pollsIfBusy: false)
        let shard = loops[0]
        let dialer = try await shard.loop.submit { () -> NIOLoopBound<RegionDialer> in
            let made = RegionDialer(peer, on: shard) { _, _ in
                opened.withLock { $0 += 1 }
                return nil
            }
            return NIOLoopBound(made, eventLoop: shard.loop)
        }.get()
        /// Pauses afterwards, so that a superfluous connection would show.
        func tick(_ now: Instant) async throws {
            try await shard.loop.submit { for _ in 1...2 { dialer.value.tick(now, connections: 4) } }.get()
            try await Task.sleep(for: .milliseconds(200))
        }

        let beforeFailure = MonotonicClock.now()
        try await tick(beforeFailure)
        let hasFailed = try await eventually { try await shard.loop.submit { !dialer.value.problems.isEmpty }.get() }
        let afterFailure = MonotonicClock.now()
        let isListening = Glibc.listen(target.descriptor, 16) == 0
        #expect(hasFailed && isListening)

        try await tick(beforeFailure + Interval.milliseconds(999))
        let early: Int = opened.withLock { $0 }
        try await tick(afterFailure + Interval.seconds(1))
        _ = try await eventually { opened.withLock { $0 > early } }
        let total: Int = opened.withLock { $0 }
        #expect(early == 0)
        #expect(total == 1)
        try await loops.shutDown()
        withExtendedLifetime(target) {}
    }

    @Test("a handshake refuses a mesh, the own cluster, and a proof that is early or made for another connection")
    func handshake() throws {
        let settings = RegionLinkSettings(secret: [1], tls: try TLSContext(), version: 1, messageLimit: 1)
        func hello(_ node: UInt64, _ label: String = RegionHandshake.label) -> Hello {
            Hello(
                protocolVersion: 1,
                cluster: label,
                name: "n",
                node: NodeID(node),
                incarnation: 1,
                features: 0,
                nonce: []
            )
        }
        var dialler = RegionHandshake(role: .dialler, own: hello(2), settings)
        let answer = try dialler.receive(.hello(hello(1)), channel: [7]) { _ in false }
        let proof = try #require(answer)
        let blank = RegionLinkSettings(secret: [], tls: settings.tls, version: 1, messageLimit: 1)
        var stranger = RegionHandshake(role: .dialler, own: hello(2), blank)
        let guess = try stranger.receive(.hello(hello(1)), channel: [7]) { _ in false }
        let cases: [([HandshakeFrame], UInt8, String)] = [
            ([.hello(hello(2)), proof], 7, "linked"), ([.hello(hello(2)), proof], 8, "secret differs"),
            ([proof], 7, "out of order"), ([.hello(hello(2, "test"))], 7, "mesh_port"),
            ([.hello(hello(3))], 7, "same cluster"), ([.hello(hello(2)), guess ?? .ready], 7, "secret differs"),
        ]
        for (frames, channel, expected) in cases {
            var (acceptor, outcome) = (RegionHandshake(role: .acceptor, own: hello(1), settings), "")
            do {
                for frame in frames { _ = try acceptor.receive(frame, channel: [channel]) { $0 == NodeID(3) } }
            } catch { outcome = error.reason }
            #expect((acceptor.peer == nil ? outcome : "linked").contains(expected))
        }
    }
}
