import Hubs
import Primitives
import RESP
import Rooms
import Testing

@testable import RedisBackplane

/// What the parts of a backplane share, with the link up and one open room that a hub reads.
private struct Rig {
    let context: BackplaneContext
    let rooms: StreamRegistry
    let readers: StreamReaders
    let room: StreamRoom

    init(_ topology: RedisTopology = .single, retention: UInt64 = 0, roomLimit: Int = 100) throws {
        var settings = BackplaneSettings()
        settings.topology = topology
        settings.rooms = roomLimit
        settings.namespaces = NamespaceTable([NamespacePolicy(retentionMilliseconds: retention)])
        context = BackplaneContext(settings: settings, now: .zero, wall: 1000)
        rooms = StreamRegistry(context)
        readers = StreamReaders(context, rooms: rooms, tail: BlockingTail(context, rooms: rooms))
        room = rooms.findOrAdd(RoomName("r"))!
        _ = context.link.begin(at: .zero)
        context.link.connected()
        context.link.restored()
        readers.register(hub: 1, for: room.name)
        let replies = Scene().head(epoch: 50, first: 1, next: 4)
        let stream = try #require(StreamHead(groups: replies[1], stream: replies[2]))
        room.finishOpening(stream, at: .zero)
        readers.onOpened(room, stream, lastEpoch: 0)
    }

    /// The number of directives that `action` emits once the time has passed.
    func count(after milliseconds: UInt64 = 0, _ action: () -> Void) -> Int {
        context.advance(now: context.now + Interval.milliseconds(milliseconds), wall: 1000)
        context.output = []
        action()
        return context.output.count
    }

    func expectPause(_ milliseconds: UInt64, at location: SourceLocation = #_sourceLocation, _ action: () -> Void) {
        let counts = [count(after: milliseconds - 1, action), count(after: 1, action)]
        #expect(counts == [0, 1], "\(milliseconds) ms", sourceLocation: location)
    }
}

@Suite struct TimingTests {
    @Test("a node registers and looks for other deployments periodically, and at once after an outage")
    func registration() throws {
        for (topology, pause) in [(RedisTopology.single, UInt64(30_000)), (.sharded, 5000)] {
            let rig = try Rig(topology)
            let peers = PeerRegistry(rig.context)
            peers.listChannelsIfDue()
            rig.expectPause(pause) { peers.listChannelsIfDue() }
            peers.registerIfDue()
            rig.expectPause(5000) { peers.registerIfDue() }
            peers.onRestored()
            let requests = [rig.count { peers.registerIfDue() }, rig.count { peers.listChannelsIfDue() }]
            #expect(requests == [1, 1])
            let listing = RESPValue.array((0...17).map { text("chat_system~calls~\($0)~n1") })
            let events: [Int] = (0..<2).map { _ in rig.count { peers.onChannelsListed(listing) } }
            #expect(events == [16, 0], "at most 16 are reported, each once")
            #expect(!peers.otherDeployments.contains("0"))
        }
    }

    @Test("probes, polls and refusal events keep their intervals, and each connection checks for eviction once")
    func monitors() throws {
        let rig = try Rig()
        let link = LinkMonitor(rig.context)
        let history = HistoryMonitor(rig.context)
        link.probeIfDue()
        link.onProbeReceived(Array("1".utf8))
        rig.expectPause(5000) { link.probeIfDue() }
        rig.expectPause(5001) { link.probeIfDue() }  // The probe times out.
        rig.context.emit(.refused("x"))
        rig.expectPause(1000) { rig.context.emit(.refused("x")) }
        history.onConnected(to: "a:1", witness: nil)
        _ = history.onReply(to: .replication, text("master_replid:h"))
        history.pollIfDue()
        history.onPollReply(.null)
        rig.expectPause(1000) { history.pollIfDue() }
        let whileWaiting = rig.count(after: 1000) { history.pollIfDue() }
        history.onLinkLost()
        let afterLoss = rig.count { history.pollIfDue() }
        #expect([whileWaiting, afterLoss] == [0, 1])
        for _ in 0..<2 {
            link.onLinkLost("reset")
            _ = rig.count(after: 60_000) { link.tick() }
            link.onConnected()
            let checks: [Int] = (0..<2).map { _ in rig.count { link.checkEvictionPolicyOnce() } }
            #expect(checks == [1, 0])
            rig.expectPause(5001) { link.tick() }  // The subscriptions time out.
        }
    }

    @Test("subscriptions, publishes, reads and openings are repeated after their pauses, and no sooner")
    func retries() throws {
        let rig = try Rig(.cluster)
        let shards = ShardSubscriptions(rig.context)
        shards.want([99])
        for _ in 0..<2 {
            shards.onError(.error("TRYAGAIN x"))
            rig.expectPause(100) { shards.tick() }
        }
        let channels = PubSubRooms(rig.context, probeChannel: [112], shardSubscriptions: shards)
        channels.publish(body("1"), to: RoomName("a"))
        channels.onPublishReply(.error("BUSY script"))
        rig.expectPause(50) { channels.flush() }
        let blocking = BlockingTail(rig.context, rooms: rig.rooms)
        for _ in 0..<2 { blocking.read(rig.room) }
        rig.expectPause(100) { blocking.tick() }
        let signalled = SignalledTail(rig.context, rooms: rig.rooms, subscriptions: shards)
        signalled.read(rig.room)
        signalled.onReply(reader: 0, .null, entryCount: 255)
        let polls = [rig.count(after: 900) { signalled.tick() }, rig.count(after: 100) { signalled.tick() }]
        #expect(polls == [0, 1])
        signalled.onReply(reader: 0, .error("TRYAGAIN x"), entryCount: 0)
        rig.expectPause(50) { rig.rooms.open(rig.room) }
        for (error, pause) in [("ERR x", UInt64(500)), ("MOVED 1 a:1", 50)] {
            _ = rig.rooms.failOpening(rig.room, replies: [.error(error)])
            rig.expectPause(pause) { rig.rooms.open(rig.room) }
        }
    }

    @Test("cursors are written once a second, half a second after a failure, and in eight transactions at a time")
    func cursors() throws {
        let rig = try Rig(.cluster)
        let writer = CursorWriter(rig.context)
        func record(_ room: String) {
            let update = CursorUpdate(room: RoomName(room), consumer: [99], position: Position(epoch: 50, offset: 2))
            writer.record(update, isUrgent: false)
        }
        record("r")
        writer.flush()
        writer.onReply(for: [rig.room.name], nil)
        rig.expectPause(500) { writer.flushIfDue() }
        writer.onReply(for: [rig.room.name], [.array([])])
        record("r")
        rig.expectPause(1000) { writer.flushIfDue() }
        writer.onReply(for: [rig.room.name], [.array([])])
        for number in 1...9 { record("r\(number)") }
        let started = rig.count { writer.flush() }
        #expect(started == 8)
    }

    @Test("a stream is trimmed 16 times and renewed 8 times per retention period, within bounds")
    func retention() throws {
        let cases: [(UInt64, UInt64, UInt64?)] = [
            (0, 5000, nil), (900, 1000, 1000), (32_000, 2000, 4000), (1_600_000, 60_000, 200_000),
        ]
        for (period, trim, renewal) in cases {
            let rig = try Rig(retention: period)
            let keeper = StreamRetention(rig.context, rooms: rig.rooms)
            keeper.trimIfDue()
            keeper.onOldestEntries(of: [], nil)
            rig.expectPause(trim) { keeper.trimIfDue() }
            keeper.refreshExpiry(of: rig.room)
            if let renewal { rig.expectPause(renewal) { keeper.refreshExpiry(of: rig.room) } }
        }
        for (period, wanted) in [(UInt64(995), 1), (996, 0)] {
            let rig = try Rig(retention: period)
            let keeper = StreamRetention(rig.context, rooms: rig.rooms)
            let reads = rig.count { keeper.onOldestEntries(of: [rig.room.name], [.array([Scene().entry(50, 1)])]) }
            #expect(reads == wanted, "the entry is 995 ms old")
        }
    }

    @Test("an idle room with cursors stays two minutes past its retention, unless a tenth of the rooms are in use")
    func idleRooms() throws {
        for (limit, stay) in [(20, UInt64(129_999)), (19, 60_000)] {
            let rig = try Rig(retention: 10_000, roomLimit: limit)
            rig.room.retention.noteCursor()
            rig.readers.unregister(hub: 1, from: rig.room.name)
            for (time, left) in [(stay, 1), (1, 0)] {
                _ = rig.count(after: time) { rig.rooms.sweep { _ in } }
                #expect(rig.rooms.count == left, "\(limit)")
            }
        }
    }

    @Test("a failed write is reported for a minute, and a stored message ends every report")
    func health() {
        var health = WriteHealth()
        health.onFailure("OOM", at: .zero)
        #expect(health.problem(at: Instant(nanoseconds: 59_999_999_999)) == "OOM")
        health.onReplicas(connected: 0, needed: 1)
        health.onCheck(write: .error("OOM"), conditionalExpiry: .null)
        health.onStored()
        #expect(health.problem(at: .zero) == nil)
    }
}
