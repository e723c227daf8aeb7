import Admin
import Cluster
import EventLoops
import Glibc
import Locks
import Primitives
import SWIM
import TestKit
import Testing

@testable import Node
@testable import NodeMonitoring

@Suite(.ownThread) struct GossipTests {
    @Test("five nodes join through one seed, updates reach all of them, and leaving is not a failure")
    func fiveNodes() async throws {
        try await withGossip(["a", "b", "c", "d", "e"]) { nodes in
            let draining = try metadata("b", isDraining: true)
            try await nodes[1].onLoop { $0.update(draining) }
            for node in [nodes[0]] + nodes[2...] {
                #expect(try await eventually { node.events.contains("updated b") })
                let seen = try await node.onLoop { $0.node.member(draining.node)?.metadata }
                #expect(seen == draining)
            }
            try await nodes[4].onLoop { $0.leave() }
            #expect(try await eventually { try await nodes[4].onLoop { $0.node.isLeft } })
            #expect(try await agree(Array(nodes[..<4]), on: ["a", "b", "c", "d"]))
            for node in nodes[..<4] {
                #expect(node.events.contains("left e"))
                #expect(!node.events.contains { $0.hasPrefix("suspected") || $0.hasPrefix("down") })
            }
            // Every packet could be decrypted.
            for node in nodes { #expect(try await node.statistics().refused == 0) }
        }
    }

    @Test("all nodes mark a killed node down, and it rejoins after a restart")
    func killed() async throws {
        try await withGossip(["a", "b", "c"], swim: .quick) { nodes in
            let started = MonotonicClock.now()
            try await nodes[2].stop()
            for node in nodes[..<2] {
                #expect(try await eventually { node.events.contains("down c") })
                #expect(node.events.contains("suspected c"))
                #expect(try await node.live() == ["a", "b"])
            }
            #expect(MonotonicClock.now() - started >= .milliseconds(900), "down_after is the minimum")
            let again = try TestGossip("c", port: nodes[2].port, incarnation: 2, swim: .quick)
            try await again.start(seeds: ["127.0.0.1:\(nodes[1].port)"])
            #expect(try await agree([nodes[0], nodes[1], again], on: ["a", "b", "c"]))
            for node in nodes[..<2] {
                // The last event about the killed node.
                let last = node.events.last { $0.hasSuffix(" c") }
                #expect(last == "joined c" || last == "recovered c" || last == "updated c")
            }
            try await again.stop()
        }
    }

    @Test("all addresses of a seed's host name are tried, and nodes that start before the seed find it")
    func names() async throws {
        let ports = freePorts(2)
        let a = try TestGossip("a", port: ports[0])
        let b = try TestGossip("b", port: ports[1])
        // localhost usually also resolves to ::1, where nothing listens. nowhere.invalid never resolves (RFC 6761).
        let seeds = ["nowhere.invalid:1", "localhost:\(ports[0])"]
        try await b.start(seeds: seeds)
        let dialled = try await eventually { (try? await b.statistics().streamsFailed) ?? 0 > 0 }
        #expect(dialled, "b tried to join before a had started")
        try await a.start(seeds: seeds)
        #expect(try await agree([a, b], on: ["a", "b"]))
        await #expect(throws: GossipError.address("a:b")) { try await a.onLoop { try $0.join(seeds: ["a:b"]) } }
        try await a.stop()
        try await b.stop()
    }

    @Test("seeds that do not resolve or do not answer are logged")
    func silentSeeds() async throws {
        let ports = freePorts(3)
        var settings = GossipSettings()
        settings.seedTimeout = .milliseconds(100)
        settings.reseedInterval = .milliseconds(200)
        let a = try TestGossip("a", port: ports[0], settings: settings)
        let b = try TestGossip("b", port: ports[1], settings: settings)
        let seeds = ["nowhere.invalid:1", "127.0.0.1:\(ports[0])", "127.0.0.1:\(ports[1])", "127.0.0.1:\(ports[2])"]
        try await a.start(seeds: seeds)
        let unknown = "nowhere.invalid:1: unknown host"
        let silent = seeds[1...].map { "\($0): no answer" }
        #expect(try await eventually { (try? await a.onLoop { $0.silentSeeds }) == [unknown, silent[1], silent[2]] })
        try await b.start(seeds: seeds)
        #expect(try await eventually { (try? await a.onLoop { $0.silentSeeds }) == [unknown, silent[2]] })
        try await a.stop()
        try await b.stop()
    }

    @Test("gossip works over IPv6, and from a dual-stack socket to IPv4", arguments: [false, true])
    func families(isMixed: Bool) async throws {
        let ports = freePorts(2)
        let host = isMixed ? "127.0.0.1" : "::1"
        let a = try TestGossip("a", port: ports[0], host: host, bind: isMixed ? "::" : host, swim: .quick)
        let b = try TestGossip("b", port: ports[1], host: host, swim: .quick)
        for node in [a, b] { try await node.start(seeds: [isMixed ? "\(host):\(ports[0])" : "[::1]:\(ports[0])"]) }
        #expect(try await agree([a, b], on: ["a", "b"]))
        for node in [a, b] {
            let before = try await node.statistics().datagramsIn
            #expect(try await eventually { try await node.statistics().datagramsIn >= before + 10 })
            let other = GossipAddress(host: host, port: UInt16(ports[node === a ? 1 : 0]))
            #expect(try await node.onLoop { $0.members.contains { $0.address == other } })
        }
        try await a.stop()
        try await b.stop()
    }

    @Test("a node with another secret or cluster name is rejected everywhere and counted")
    func unknownSeeds() async throws {
        let ports = freePorts(4)
        let ring = try GossipKeyring([key(1)])
        let a = try TestGossip("a", port: ports[0], keyring: ring)
        let friend = try TestGossip("f", port: ports[1], keyring: ring)
        let thief = try TestGossip("t", port: ports[2], secret: "a guess")
        let other = try TestGossip("o", port: ports[3], label: "other", keyring: ring)
        for node in [a, friend, thief, other] { try await node.start(seeds: ["127.0.0.1:\(ports[0])"]) }
        #expect(try await agree([a, friend], on: ["a", "f"]))
        #expect(
            try await eventually {
                let counted = try await a.statistics()
                return counted[.unknownKey] >= 3 && counted[.foreign] >= 3
            },
            "they keep retrying"
        )
        #expect(try await thief.live() == ["t"])
        #expect(try await other.live() == ["o"])
        #expect(try await a.live() == ["a", "f"])
        #expect(a.events == ["joined f"])
        #expect(friend.events == ["joined a"])
        #expect(thief.events.isEmpty)
        #expect(other.events.isEmpty)
        let counters = try await a.counters()
        #expect(counters.decodeErrors == 0, "nothing of theirs was decoded")
        #expect(try await a.statistics()[.forged] == 0)
        // The right keys with the wrong cluster name are rejected, too.
        let intruder = try RawSocket(port: ports[3], isDatagram: true)
        intruder.send(try GossipSeal(keyring: ring, label: "test").seal([1, 2, 3], for: .datagram))
        #expect(try await eventually { try await other.statistics()[.foreign] == 1 })
        for node in [a, friend, thief, other] { try await node.stop() }
    }

    @Test("without UDP members reach each other by TCP: nobody is marked down")
    func withoutDatagrams() async throws {
        var swim = SWIMSettings.quick
        swim.probeInterval = .milliseconds(600)
        swim.pingTimeout = .milliseconds(100)
        swim.downAfter = .seconds(5)
        try await withGossip(["a", "b", "c"], swim: swim) { nodes in
            try await nodes[2].onLoop { $0.closeDatagramSocket() }
            let c = try metadata("c").node
            #expect(
                try await eventually {
                    for node in nodes {
                        let needed: UInt64 = node.name == "c" ? 8 : 4
                        if try await node.counters().streamAcks < needed { return false }
                    }
                    return true
                }
            )
            for node in nodes {
                #expect(!node.events.contains { $0.hasPrefix("down") })
                #expect(try await node.live() == ["a", "b", "c"])
            }
            #expect(try await nodes[2].statistics().datagramsUnsent > 0)
            #expect(try await nodes[0].onLoop { $0.node.member(c)?.state.isLive } == true)
        }
    }

    @Test(
        "a stream without an answer has failed if it is reset or times out, but not if the peer closes it",
        arguments: ["close", "reset", "silence"]
    )
    func unanswered(ending: String) async throws {
        let seed = try RawSocket(listeningOn: 0)
        seed.set(SO_RCVTIMEO, to: timeval(tv_sec: 60, tv_usec: 0))
        var settings = GossipSettings()
        settings.streamTimeout = ending == "silence" ? .milliseconds(100) : .seconds(600)
        let node = try TestGossip("a", port: freePorts(1)[0], settings: settings)
        try await node.start(seeds: ["127.0.0.1:\(seed.localPort)"])
        if ending == "close" {
            let stream = try #require(seed.accept())
            stream.finish()
            // Returns when the node has closed its side, too.
            _ = stream.receiveAll()
            #expect(try await node.statistics().streamsFailed == 0)
        } else {
            let hasFailed = try await eventually(within: 60) {
                // A child process of another test may inherit a socket and keep it open, so each attempt is reset.
                if ending == "reset", let stream = seed.accept(), stream.receive() != nil {
                    stream.set(SO_LINGER, to: linger(l_onoff: 1, l_linger: 0))
                }
                return try await node.counters().streamFailures > 0
            }
            #expect(hasFailed)
        }
        try await node.stop()
        withExtendedLifetime(seed) {}
    }

    @Test("a UDP socket that broke is opened again")
    func reopened() async throws {
        try await withGossip(["a", "b"], swim: .quick) { nodes in
            try await nodes[0].onLoop { $0.closeDatagramSocket(forGood: false) }
            let before = try await nodes[0].statistics().datagramsIn
            #expect(try await eventually { try await nodes[0].statistics().datagramsIn >= before + 10 })
            #expect(!nodes.contains { $0.events.contains { $0.hasPrefix("down") } })
        }
    }

    @Test("one node's sent counters match the other's received counters")
    func figures() async throws {
        try await withGossip(["a", "b"]) { nodes in
            let a = nodes[0]
            let b = nodes[1]
            #expect(try await eventually { try await a.statistics().datagramsOut >= 5 })
            await a.gossip.stop()
            let sent = try await a.statistics()
            let arriving = sent.datagramsOut - sent.datagramsUnsent
            #expect(try await eventually { try await b.statistics().datagramsIn == arriving })
            let received = try await b.statistics()
            #expect(received.datagramBytesIn == sent.datagramBytesOut)
            #expect(received.framesIn == sent.framesOut)
            #expect(received.streamBytesIn == sent.streamBytesOut)
            #expect(sent.framesOut > 0)
            #expect(sent.datagramsIn > 0)
            #expect(sent.streamsAccepted > 0)
            #expect(received.streamsDialled > 0)
            let counters = try await a.counters()
            #expect(counters.packetsOut == sent.datagramsOut)
            let overhead = UInt64(GossipSeal.overhead)
            #expect(sent.datagramBytesOut == counters.packetBytesOut + overhead * counters.packetsOut)

            let figures = try await b.onLoop { NodeMetrics.GossipFigures($0) }
            var text = MetricSnapshot(node: "b")
            text.add(NodeMetrics.gossip, of: figures)
            let lines = text.text.split(separator: "\n")
            let bytes = figures.statistics.datagramBytesIn
            #expect(lines.contains("gossip_bytes_in_total{node=\"b\",over=\"datagram\"} \(bytes)"))
            #expect(lines.contains("gossip_refused_total{node=\"b\",reason=\"unknown_key\"} 0"))
            #expect(figures.members.count == 2)
            #expect(lines.contains { $0.hasPrefix("gossip_members{node=\"b\"") })
        }
    }
}

/// An unauthenticated client on the gossip port cannot affect the members.
@Suite(.ownThread) struct GossipAttackTests {
    /// Datagrams as a member would send them, before they are sealed.
    private func genuine(to port: Int) throws -> [[UInt8]] {
        var now = Instant.zero + .seconds(100)
        var node = SWIMNode(
            metadata: try metadata("z"),
            address: try required(GossipAddress(host: "127.0.0.1", port: 9)),
            incarnation: 1,
            seed: 1,
            now: now
        )
        node.join([try required(GossipAddress(host: "127.0.0.1", port: UInt16(port)))], now: now)
        var packets: [[UInt8]] = []
        for _ in 0..<100 {
            now = now + .milliseconds(50)
            node.tick(now: now)
            for case .send(let bytes, _, _) in node.directives { packets.append(bytes) }
            node.directives.removeAll()
        }
        return packets
    }

    @Test("garbage, truncated and modified packets are counted and have no other effect", arguments: [true, false])
    func garbage(isDatagram: Bool) async throws {
        try await withGossip(["a", "b"]) { nodes in
            let target = nodes[1]
            let before = nodes.map(\.events)
            let seal = try GossipSeal(
                keyring: GossipKeyring(configured: "", secret: Array("a secret of the cluster".utf8), cluster: "test"),
                label: "test"
            )
            let messages = try genuine(to: target.port)
            #expect(!messages.isEmpty)
            var random = Xoshiro256(seed: 7)
            let rounds = isDatagram ? 3000 : 300
            var datagrams = try RawSocket(port: target.port, isDatagram: true)
            for round in 1...rounds {
                var packet = try seal.seal(
                    messages[Int(random.below(UInt64(messages.count)))],
                    for: isDatagram ? .datagram : .stream
                )
                switch random.below(4) {
                case 0: packet = (0..<random.below(1500)).map { _ in UInt8(truncatingIfNeeded: random.next()) }
                case 1: packet.removeLast(Int(random.below(UInt64(packet.count)) + 1))
                case 2: packet += [UInt8](repeating: 0, count: 2000)
                default: packet[Int(random.below(UInt64(packet.count)))] ^= 1 << UInt8(random.below(8))
                }
                if isDatagram {
                    datagrams.send(packet)
                    // The kernel drops what does not fit into the socket's buffer.
                    if round % 50 == 0 {
                        #expect(try await eventually { try await target.statistics().refused >= UInt64(round) })
                        datagrams = try RawSocket(port: target.port, isDatagram: true)
                    }
                } else {
                    var frame = ByteWriter()
                    frame.write(UInt32(packet.count))
                    frame.writeRaw(packet)
                    // Long enough for the header to be checked.
                    frame.writeRaw([UInt8](repeating: 0, count: 64))
                    let socket = try RawSocket(port: target.port)
                    socket.send(frame.bytes)
                    #expect(socket.receiveAll().isEmpty)
                }
            }
            #expect(try await eventually { try await target.statistics().refused == UInt64(rounds) })
            let counted = try await target.statistics()
            #expect(counted[.malformed] > 0 && counted[.forged] > 0)
            #expect(try await target.counters().decodeErrors == 0)
            for (node, events) in zip(nodes, before) {
                #expect(node.events == events)
                #expect(try await node.live() == ["a", "b"])
            }
            // Correctly encrypted garbage gets no further than the SWIM decoder.
            try RawSocket(port: target.port, isDatagram: true).send(try seal.seal([2, 2, 3], for: .datagram))
            #expect(try await eventually { try await target.counters().decodeErrors == 1 })
        }
    }

    @Test("connections beyond the limit displace the oldest, and a frame above the limit is not waited for")
    func limits() async throws {
        var settings = GossipSettings()
        settings.maxStreams = 2
        settings.maxFrame = 100
        settings.streamTimeout = .seconds(600)
        try await withGossip(["a"], settings: settings) { nodes in
            let sockets = try (0..<3).map { _ in try RawSocket(port: nodes[0].port) }
            #expect(try await eventually { try await nodes[0].statistics().streamsDropped >= 1 })
            let keyring = await nodes[0].gossip.keyring()
            var frame = ByteWriter()
            frame.write(UInt32(101 + GossipSeal.overhead))
            frame.writeRaw(try GossipSeal(keyring: keyring, label: "test").seal([], for: .stream))
            sockets[2].send(frame.bytes)
            #expect(try await eventually { try await nodes[0].statistics()[.malformed] >= 1 })
            withExtendedLifetime(sockets) {}
        }
    }

    @Test("silent connections are dropped, and a flood of them does not keep nodes from joining")
    func flood() async throws {
        var settings = GossipSettings()
        settings.maxStreams = 8
        settings.streamTimeout = .milliseconds(1500)
        try await withGossip(["a"], settings: settings) { nodes in
            var flood: [RawSocket] = []
            for _ in 0..<60 { flood.append(try RawSocket(port: nodes[0].port)) }
            let b = try TestGossip("b", port: freePorts(1)[0])
            try await b.start(seeds: ["127.0.0.1:\(nodes[0].port)"])
            #expect(try await agree([nodes[0], b], on: ["a", "b"]))
            for socket in flood { #expect(socket.receiveAll().isEmpty) }
            #expect(try await eventually { try await nodes[0].statistics().streamsDropped >= 60 })
            try await b.stop()
        }
    }
}

@Suite(.ownThread) struct RotationTests {
    @Test("rotating keys on live nodes causes no rejected packets or suspicions")
    func rotation() async throws {
        try await withGossip(["a", "b", "c"]) { nodes in
            let old = await nodes[0].gossip.keyring().primary
            let new = try key(9)
            var connections: UInt32 = 0
            /// Every node must receive an update from every other one, encrypted with the current key.
            func talk() async throws {
                connections += 1
                for node in nodes {
                    let news = try metadata(node.name, connections: connections, isDraining: connections % 2 == 1)
                    try await node.onLoop { $0.update(news) }
                }
                let expected = connections
                #expect(
                    try await eventually {
                        for node in nodes {
                            let heard = try await node.onLoop { $0.members.map(\.metadata.connections) }
                            if heard != [expected, expected, expected] { return false }
                        }
                        return true
                    }
                )
            }
            try await talk()
            for node in nodes {
                #expect(try await node.gossip.change(.install(new)).keys == [old, new])
                try await talk()
            }
            for node in nodes {
                #expect(try await node.gossip.change(.use(new.fingerprint)).primary == new)
                try await talk()
            }
            for node in nodes {
                #expect(try await node.gossip.change(.remove(old.fingerprint)).keys == [new])
                try await talk()
            }
            for node in nodes {
                #expect(try await node.statistics().refused == 0)
                #expect(!node.events.contains { $0.hasPrefix("suspected") || $0.hasPrefix("down") })
                // Each step is in the file before it is in use.
                let kept = try node.seen { $0.kept }.map { try GossipKeyring(decoding: $0).keys }
                #expect(kept == [[old, new], [new, old], [new]])
            }
            // A node that missed the rotation has only the old key, and is rejected.
            let late = try TestGossip("d", port: freePorts(1)[0])
            try await late.start(seeds: ["127.0.0.1:\(nodes[0].port)"])
            #expect(try await eventually { try await nodes[0].statistics()[.unknownKey] > 0 })
            #expect(try await late.live() == ["d"])
            _ = try await late.gossip.change(.install(new))
            _ = try await late.gossip.change(.use(new.fingerprint))
            #expect(try await agree(nodes + [late], on: ["a", "b", "c", "d"]))
            try await late.stop()
        }
    }

    @Test("a keyring that cannot be written is unchanged, and changes run one at a time")
    func files() async throws {
        let a = try TestGossip("a", port: freePorts(1)[0])
        try await a.start()
        let old = await a.gossip.keyring()
        a.seen { $0.mustFailToKeep = true }
        await #expect(throws: GossipError.notStored("FullDisk()")) { try await a.gossip.change(.install(key(2))) }
        #expect(await a.gossip.keyring() == old)
        a.seen {
            $0.mustFailToKeep = false
            $0.mustHold = true
        }
        async let first = a.gossip.change(.install(key(2)))
        #expect(try await eventually { a.seen { $0.held.count } == 1 })
        await #expect(throws: GossipError.busy) { try await a.gossip.change(.install(key(3))) }
        let done = try #require(a.seen { $0.held.first })
        done(nil)
        #expect(try await first.keys.count == 2)
        try await a.onLoop { $0.replaceInitialKeyring(old) }
        #expect(await a.gossip.keyring().keys.count == 2, "stored keys outlast a reload of the configured ones")
        await #expect(throws: GossipError.keyring(.isPrimary(old.primary.fingerprint))) {
            try await a.gossip.change(.remove(old.primary.fingerprint))
        }
        await a.gossip.stop()
        await #expect(throws: GossipError.stopped) { try await a.gossip.change(.install(key(4))) }
        try await a.stop()
    }
}
