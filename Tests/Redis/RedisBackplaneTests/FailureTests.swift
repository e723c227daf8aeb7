import Hubs
import Primitives
import RESP
import RedisBackplane
import Rooms
import Testing

extension Scene {
    /// A connected node with a subscriber in the room `r`, which has three messages.
    fileprivate static func joined(_ change: (inout BackplaneSettings) -> Void = { _ in }) -> Scene {
        let scene = Scene(change)
        scene.connect()
        scene.core.receive(.register(hub: 1, partition, RoomName("r"), count: 1))
        scene.open(epoch: 50, next: 4)
        _ = (scene.hubMessages(), scene.sent(.reader(0)))
        return scene
    }

    /// Answers the pool requests that start with `prefix`, and returns their commands.
    @discardableResult fileprivate func answer(_ prefix: String, _ values: [RESPValue]?) -> [String] {
        let requests = pooled().filter { $0.1[0].hasPrefix(prefix) }
        for (id, _) in requests { core.onPoolReply(id, values) }
        return requests.flatMap(\.1).map { $0.replacing("chat_system:stream:", with: "") }
    }

    fileprivate func failures() -> [RequestError] {
        hubMessages().compactMap {
            switch $0 {
            case .published(_, .failure(let error)), .fetched(_, _, .failure(let error)): error
            default: nil
            }
        }
    }
}

/// What the backplane does when Redis refuses, fails or is set up wrongly.
@Suite struct FailureTests {
    @Test("a busy server, a replica, a cluster node or missing confirmations end the attempt to connect")
    func unusableServers() {
        let cases: [(RedisTopology, RESPValue, String)] = [
            (.single, .error("BUSY script"), "BUSY"), (.single, text("role:slave\n"), "is a replica"),
            (.sharded, text("redis_mode:cluster\n"), "redis.topology"), (.single, text("redis_mode:cluster\n"), "time"),
        ]
        for (topology, info, reason) in cases {
            let scene = Scene { $0.topology = topology }
            scene.step()
            scene.core.onConnected()
            for _ in scene.sent(.publisher) { scene.core.onReply(.publisher, info) }
            scene.step(5001)
            #expect(scene.disconnects().first?.contains(reason) == true, "\(reason)")
            #expect((scene.core.refusal != nil) == (reason == "time"), "a cluster node cannot store rooms")
        }
    }

    @Test("the periodic checks report a forbidden probe, missing replicas and a policy that evicts rooms")
    func checks() {
        for (policy, limit, evicts) in [
            ("allkeys-lru", "9", true), ("allkeys-lru", "0", false), ("noeviction", "9", false),
        ] {
            let scene = Scene.joined { $0.waitReplicas = 1 }
            scene.step()
            scene.core.onReply(.publisher, .error(evicts ? "NOPERM channel" : "ERR other"))
            scene.core.onReply(.publisher, text("master_replid:h\nconnected_slaves:\(evicts ? 0 : 1)"))
            scene.answer("SET", [.error("NOPERM key"), .null, .null])
            scene.answer("CONFIG", [.map(["maxmemory-policy", policy, "maxmemory", limit].map(text))])
            #expect(scene.core.refusal == (evicts ? "redis.wait_replicas is 1, but 0 replicas are connected" : nil))
            #expect(scene.events() == (evicts ? [.evicts(policy)] : []))
            scene.step(5001)
            #expect(scene.disconnects().count == (evicts ? 2 : 0), "only a probe that was published can time out")
        }
    }

    @Test("a server without CONFIG reveals in INFO that it evicts rooms")
    func evictionWithoutConfig() {
        let cases: [(info: String, evicts: Bool)] = [
            ("# Memory\r\nmaxmemory:9\r\nmaxmemory_policy:volatile-lru\r\n", true),
            ("maxmemory_policy:volatile-lru", true), ("maxmemory:0\r\nmaxmemory_policy:volatile-lru", false),
            ("maxmemory:9\r\nmaxmemory_policy:noeviction", false), ("", false),
        ]
        for (info, evicts) in cases {
            let scene = Scene.joined()
            scene.step()
            scene.answer("SET", [.error("NOPERM key"), .null, .null])
            let asked = scene.answer("CONFIG", [.error("ERR unknown command 'CONFIG'"), text(info)])
            #expect(asked.last == "INFO memory")
            #expect(scene.events() == (evicts ? [.evicts("volatile-lru")] : []))
        }
    }

    @Test("a refused subscription is repeated or ends the link, and then the room is joined locally")
    func subscriptions() {
        let cases: [(RedisTopology, String, String)] = [
            (.cluster, "TRYAGAIN x", "SSUBSCRIBE chat_system:best:a"), (.cluster, "MISCONF x", "nothing"),
            (.cluster, "NOPERM x", "ACL rule"), (.cluster, "ERR x", "Redis 7.0"), (.single, "ERR x", "was refused"),
            (.cluster, "CLUSTERDOWN x", "SSUBSCRIBE chat_system:best:a"),
        ]
        for (topology, error, reaction) in cases {
            let scene = Scene { ($0.topology, $0.usesPattern) = (topology, false) }
            scene.connect()
            scene.join("best:a")
            _ = scene.sent(.subscriber)
            scene.core.onSubscriber(.error(error))
            scene.step(100)
            let reactions = scene.disconnects() + scene.sent(.subscriber) + ["nothing"]
            #expect(reactions[0].contains(reaction) && scene.hubMessages().isEmpty, "\(error)")
            scene.core.onLinkLost("reset")
            #expect(scene.hubMessages().count == 1)
        }
    }

    @Test("after a fatal error, the next reply does not acknowledge the refused message")
    func replyAfterFatalError() {
        let scene = Scene.joined()
        for number: UInt64 in 1...2 { scene.core.receive(publish("r", number)) }
        scene.core.onReply(.publisher, .error("READONLY x"))
        scene.core.onReply(.publisher, text("50-3"))
        #expect(scene.disconnects() == ["READONLY x"] && scene.hubMessages().isEmpty)
    }

    @Test("messages are counted by what becomes of them, and repeated events are limited")
    func counters() {
        let scene = Scene.joined()
        scene.core.receive(publish("r", 1))
        scene.core.onReply(.publisher, text("50-3"))
        scene.core.onReply(
            .reader(0),
            .map([text("chat_system:stream:r"), .array([3, 4, 5].map { scene.entry(50, $0) })])
        )
        scene.join("best:a")
        for number in 1...3 { scene.core.receive(.announce(partition, RoomName("best:a"), body: body("\(number)"))) }
        scene.message("chat_system:best:a", "1")
        for error in ["ERR first", "ERR second"] { scene.core.onReply(.publisher, .error(error)) }
        for _ in 0..<11 { scene.message("chat_system:r", "not in the stream") }
        scene.core.onLinkLost("reset")
        scene.step(5000)
        let unplaced = [BackplaneEvent](repeating: .unplaced("r"), count: 10)
        #expect(scene.events() == [.refused("ERR first")] + unplaced + [.lost("reset")])
        var sum = scene.core.counters
        sum.add(scene.core.counters)
        let figures = [sum.published, sum.received, sum.broadcasts, sum.appended, sum.read, sum.localBroadcasts]
        #expect(figures + [sum.retried, sum.unplaced] == [6, 24, 8, 2, 4, 2, 2, 22])
    }

    @Test("a fetch is limited, fails with the reason, and makes subscribers notice a new epoch")
    func fetches() {
        let scene = Scene.joined { $0.historyLimit = 7 }
        let fetch = RoomRequest.fetch(hub: 1, .init(partition: partition, room: RoomName("r"), from: 2, limit: 100))
        for values in [nil, [.error("OOM full")], scene.head(epoch: 50, first: 1, next: 4) + [.error("BUSY script")]] {
            scene.core.receive(fetch)
            #expect(scene.answer("XGROUP", values).contains("XRANGE r 50-1 50-\(UInt64.max) COUNT 7"))
        }
        scene.core.receive(fetch)
        for _ in 0..<2 { scene.open(epoch: 60, next: 3) }
        scene.core.onLinkLost("reset")
        scene.core.receive(fetch)
        #expect(scene.failures() == [.busy, .refusedByRedis("OOM full"), .busy, .redisUnavailable])
        #expect(scene.core.counters.resets == 1)
    }

    @Test("a publish is no duplicate if its key cannot be checked, or names a message that a failover has lost")
    func idempotency() {
        let groups = [("vencejo", "50-2"), ("epoch:40", "40-0"), ("history:h", "50-2")].map {
            RESPValue.map(["name", $0, "last-delivered-id", $1].map(text))
        }
        let cases: [(RESPValue, [RequestError])] = [
            (text("40-1"), []), (text("40-2"), [.timeout]), (text("-"), [.timeout]),
            (.error("OOM full"), [.refusedByRedis("OOM full")]), (.error("BUSY script"), []),
        ]
        for (record, failures) in cases {
            let scene = Scene()
            scene.connect()
            scene.core.receive(publish("r", 1, key: "k"))
            scene.answer("XGROUP", [.null, .array(groups), .map([text("last-generated-id"), text("50-2")])])
            scene.core.onReply(.publisher, record)
            scene.answer("SET", nil)
            #expect(scene.failures() == failures && scene.sent(.publisher).count == 1, "\(record)")
            #expect(scene.core.settleStreams() == (record != .error("BUSY script")))
        }
    }

    @Test("a cursor is written again until Redis has it, even if Redis is full")
    func cursors() {
        let cases: [(groups: RESPValue, result: [RESPValue]?, isRepeated: Bool)] = [
            (.array([]), [.array([])], false), (.array([]), nil, true), (.error("BUSY script"), [.array([])], true),
            (.array([]), [.error("OOM full")], true),
        ]
        for (groups, result, isRepeated) in cases {
            let scene = Scene.joined()
            let update = CursorUpdate(room: RoomName("r"), consumer: [99], position: Position(epoch: 50, offset: 2))
            scene.core.receive(.acknowledge(partition, update, isUrgent: true))
            for case .transact(let id, _) in scene.core.output {
                _ = scene.core.onTransaction(id, [.simple("OK"), groups])
                scene.core.onPoolReply(id, result)
            }
            #expect(scene.core.settleStreams() != isRepeated, "\(groups)")
        }
    }

    @Test(
        "reading resumes half a second after an error, and after a lost link",
        arguments: [RedisTopology.single, .cluster]
    )
    func reading(_ topology: RedisTopology) {
        let scene = Scene.joined { $0.topology = topology }
        func reads(after milliseconds: UInt64) -> Int {
            scene.step(milliseconds)
            scene.open(epoch: 50, next: 4)
            _ = scene.sent(.publisher)
            return scene.sent(.reader(0)).count
        }
        scene.core.onReply(.reader(0), .error("WRONGTYPE key"))
        #expect([400, 100].map(reads) == [0, 1])
        #expect(scene.events() == [.refused("WRONGTYPE key")])
        scene.core.onLinkLost("reset")
        scene.connect()
        #expect(reads(after: 600) == 1)
    }

    @Test("the number of rooms is limited, and a room makes way after a minute without use")
    func rooms() {
        let scene = Scene.joined { $0.rooms = 1 }
        scene.step(100_000)
        scene.core.receive(.unregister(hub: 1, partition, RoomName("r"), count: 1))
        let failures = [60_000, 100].map { (milliseconds: UInt64) in
            scene.step(milliseconds)
            scene.core.receive(publish("s", 1))
            return scene.failures()
        }
        #expect(failures == [[.busy], []])
    }

    @Test("trimming goes on after a full page, and after a failure")
    func trimming() {
        let scene = Scene.joined { $0.namespaces = NamespaceTable([NamespacePolicy(retentionMilliseconds: 900)]) }
        scene.step(100)
        let page = [RESPValue.array((1...100).map { scene.entry(50, $0) })]
        let trims = [page, page, nil].map { scene.answer("X", $0) }
        #expect(trims[2] == ["XTRIM r MINID = 50-100", "XRANGE r - + COUNT 100"])
        scene.step(1000)
        #expect(scene.answer("X", nil) == ["XRANGE r - + COUNT 1"])
    }

    @Test("what overflows the queue or gets no echo is delivered locally, once", arguments: [false, true])
    func localDelivery(limitsBytes: Bool) {
        let scene = Scene {
            $0.usesPattern = false
            $0.retryOnTimeout = false
            $0.window = 3
            if limitsBytes { $0.queueBytes = 1 } else { $0.queueCount = 1 }
        }
        scene.connect()
        for _ in 0..<2 { scene.join("best:a") }
        scene.confirm()
        for number in 1...5 {
            let room = RoomName(number == 1 ? "best:b" : "best:a")
            scene.core.receive(.announce(partition, room, body: body("\(number)")))
        }
        scene.message("chat_system:best:a", "2")
        scene.core.onLinkLost("reset")
        #expect(payloads(scene.hubMessages()) == ["4", "2", "3"])
    }

    @Test("the outcome of appends and duplicates is unknown if the link, WAIT or the barrier fails")
    func unconfirmedAppends() {
        let scene = Scene.joined { $0.waitReplicas = 1 }
        func appendWithDuplicate() {
            scene.core.receive(publish("r", 1))
            scene.core.receive(publish("r", 2, key: "k"))
            scene.core.onReply(.publisher, text("50-0"))
            scene.core.settle()
            #expect(scene.sent(.publisher).count == 1)
            #expect(scene.sent(.writer).last == "WAIT 1 1000")
            scene.core.onReply(.writer, text("50-3"))
        }
        appendWithDuplicate()
        scene.core.onLinkLost("reset")
        #expect(scene.failures() == [.timeout, .timeout])
        scene.connect()
        scene.core.advance(now: scene.now + .seconds(1), wall: 1000)
        scene.core.receive(.register(hub: 2, partition, RoomName("r"), count: 1))
        scene.open(epoch: 50, next: 5)
        appendWithDuplicate()
        for error in ["OOM barrier", "ERR wait"] {
            scene.core.onReply(.writer, .error(error))
            #expect(scene.failures() == [.timeout], "\(error)")
        }
    }

    @Test("a reservation is abandoned after a second plus the time of WAIT, whatever other keys the stream has")
    func abandonedReservations() {
        let other = RESPValue.array([text("50-0"), .array(["data", "1", "id", "other"].map(text))])
        let cases: [(Int, Int64, Int)] = [(0, 999, 0), (0, 1000, 1), (1, 1999, 0), (1, 2000, 1)]
        for (replicas, age, count) in cases {
            let scene = Scene.joined { $0.waitReplicas = replicas }
            scene.core.receive(publish("r", 1, key: "k"))
            scene.core.onReply(.publisher, text("-"))
            scene.answer("SET", [.simple("OK"), .array([other]), .integer(300_000 - age)])
            let appends = scene.sent(replicas == 0 ? .publisher : .writer).filter { $0.hasPrefix("XADD") }
            #expect(appends.count == count && scene.hubMessages().isEmpty, "\(age)")
        }
    }

    @Test("a stream that lacks a message which this node has written or read gets a new epoch", arguments: 0..<3)
    func shrunkStream(_ kind: Int) {
        let scene = Scene.joined()
        if kind == 1 {
            scene.core.receive(publish("r", 1))
            for _ in scene.sent(.publisher) { scene.core.onReply(.publisher, text("50-3")) }
        } else if kind == 2 {
            scene.core.onReply(.reader(0), .map([text("chat_system:stream:r"), .array([scene.entry(50, 4)])]))
        }
        scene.core.onLinkLost("reset")
        scene.connect()
        scene.step(600)
        scene.open(epoch: 50, next: 4)
        let renews = scene.core.output.contains { if case .transact = $0 { true } else { false } }
        #expect(renews == (kind > 0))
    }

    @Test("a fetch returns no messages of another epoch, and the node is not settled before its reply")
    func fetchOfOtherEpoch() {
        let scene = Scene.joined()
        for epoch: UInt64 in [49, 50] {
            let fetch = RoomRequest.Fetch(partition: partition, room: RoomName("r"), epoch: epoch, from: 3, limit: 9)
            scene.core.receive(.fetch(hub: 1, fetch))
            #expect(!scene.core.settleStreams())
            scene.answer("XGROUP", scene.head(epoch: 50, first: 1, next: 4) + [.array([scene.entry(50, 3)])])
        }
        var counts: [Int] = []
        for case .fetched(_, _, .success(let reply)) in scene.hubMessages() { counts.append(reply.publications.count) }
        #expect(counts == [0, 1])
    }

    @Test("a cursor is neither blocked nor moved by a position in an epoch that the stream does not have")
    func cursorsOfOtherEpochs() {
        let cases: [(String, UInt64, Bool)] = [("50-0", 50, true), ("60-5", 50, true), ("50-0", 60, false)]
        for (stored, epoch, isMoved) in cases {
            let scene = Scene.joined()
            for position in [Position(epoch: epoch, offset: 2), Position(epoch: 30, offset: 9)] {
                let update = CursorUpdate(room: RoomName("r"), consumer: [99], position: position)
                scene.core.receive(.acknowledge(partition, update, isUrgent: position.epoch == 30))
            }
            let groups = [("vencejo", "50-0"), ("consumer:c", stored)].map {
                RESPValue.map(["name", $0, "last-delivered-id", $1].map(text))
            }
            var names: [String] = []
            for case .transact(let id, _) in scene.core.output {
                names += scene.core.onTransaction(id, [.simple("OK"), .array(groups)]).map(\.name)
            }
            #expect(names.contains("EXEC") && names.contains("XGROUP") == isMoved, "\(stored) \(epoch)")
        }
    }

    @Test("a fetch makes four attempts while the epoch changes, and follows redirects until its deadline")
    func fetchAttempts() {
        let fetch = RoomRequest.Fetch(partition: partition, room: RoomName("s"), epoch: 0, from: 2, limit: 9)
        let scene = Scene.joined { $0.topology = .cluster }
        var failures: [[RequestError]] = []
        scene.core.receive(.fetch(hub: 1, fetch))
        for epoch: UInt64 in 51...54 {
            scene.open(epoch: epoch, next: 4)
            failures.append(scene.failures())
        }
        for delay: UInt64 in [4999, 5000] {
            scene.core.receive(.fetch(hub: 1, fetch))
            scene.step(delay)
            scene.answer("XGROUP", [.error("MOVED 1 a:1")])
            failures.append(scene.failures())
        }
        let wanted: [[RequestError]] = [[], [], [], [.busy], [], [.redisUnavailable]]
        #expect(failures == wanted)
    }

    @Test("every unanswered publish counts as retried, and a duplicate does not count as appended")
    func retriedPublishes() {
        let scene = Scene.joined()
        scene.core.receive(publish("r", 1, key: "k"))
        scene.core.onReply(.publisher, text("50-0"))
        for _ in 0..<3 { scene.core.receive(.announce(partition, RoomName("best:a"), body: body("1"))) }
        scene.core.onLinkLost("reset")
        #expect(scene.core.counters.retried == 3)
        #expect(scene.core.counters.appended == 0)
    }
}
