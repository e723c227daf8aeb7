import Hubs
import Primitives
import RESP
import RedisBackplane
import Rooms
import Testing

/// Guarantees that take more than one Redis command to keep.
@Suite struct RedisGuaranteeTests {
    private let names = RedisNames(prefix: "p", broadcastRoom: "")

    private func results(_ scene: Scene) -> [Result<PublishOutcome, RequestError>] {
        scene.hubMessages().compactMap { if case .published(_, let result) = $0 { result } else { nil } }
    }

    @Test("a duplicate is only acknowledged once enough replicas have the original", arguments: [Int64(0), 1])
    func duplicateWaits(_ replicas: Int64) {
        let scene = Scene { $0.waitReplicas = 1 }
        scene.connect()
        scene.core.receive(publish("r", 1, key: "k"))
        scene.open(epoch: 50, next: 2)
        scene.core.onReply(.publisher, text("50-0"))
        scene.core.settle()
        #expect(scene.sent(.writer) == ["SET chat_system:node:~barrier - PX 60000", "WAIT 1 1000"])
        scene.core.onReply(.writer, .simple("OK"))
        #expect(results(scene).isEmpty)
        scene.core.onReply(.writer, .integer(replicas))
        if replicas == 0 {
            #expect(results(scene) == [.failure(.timeout)])
            #expect(scene.core.refusal?.contains("wait_replicas") == true)
        } else {
            #expect(results(scene) == [.success(.duplicate(Position(epoch: 50, offset: 1)))])
        }
    }

    @Test("another user's idempotency key does not make a publish a duplicate")
    func foreignKey() {
        let scene = Scene()
        scene.connect()
        scene.core.receive(publish("r", 1, key: "k") { $0.author = Author(UserKey(rawValue: 700)) })
        scene.open(epoch: 50, next: 2)
        _ = scene.sent(.publisher)
        scene.core.onReply(.publisher, text("50-0 800"))
        #expect(scene.sent(.publisher) == ["SET chat_system:message:1:r:k~700 - 700 NX GET PX 300000"])
        scene.core.onReply(.publisher, .null)
        scene.core.onReply(.publisher, text("50-1"))
        #expect(results(scene) == [.success(.appended(Position(epoch: 50, offset: 2)))])
        #expect(scene.sent(.publisher).last == "SET chat_system:message:1:r:k~700 50-1 700 XX KEEPTTL")
        scene.core.onReply(.publisher, .simple("OK"))
        for record in ["50-0 700", "50-0"] {
            scene.core.receive(publish("r", 2, key: "own") { $0.author = Author(UserKey(rawValue: 700)) })
            scene.core.onReply(.publisher, text(record))
            #expect(results(scene) == [.success(.duplicate(Position(epoch: 50, offset: 1)))], "\(record)")
        }
    }

    @Test("a publish that is refused for its producer, a full queue or its deadline never reaches the stream")
    func refusedPublishes() {
        let scene = Scene { $0.pendingPublishes = 1 }
        scene.connect()
        scene.core.receive(publish("r", 1) { $0.producer = ProducerStamp(id: [1], epoch: 1, sequence: 0) })
        for number: UInt64 in [2, 3] { scene.core.receive(publish("r", number, deadline: scene.now + .seconds(1))) }
        scene.step(900)
        #expect(results(scene) == [.failure(.producersUnsupported), .failure(.busy)])
        scene.step(200)
        #expect(results(scene) == [.failure(.redisUnavailable)])
        scene.open(epoch: 50, next: 1)
        let appends = scene.sent(.publisher).filter { $0.hasPrefix("XADD") }
        #expect(appends.isEmpty)
    }

    private func acknowledge(_ offset: UInt64, at node: ModelNode, isUrgent: Bool = true, isStart: Bool = false) {
        let position = Position(epoch: node.head?.epoch ?? 0, offset: offset)
        var update = CursorUpdate(room: node.room, consumer: Array("c".utf8), position: position)
        update.isStart = isStart
        node.notify(.acknowledge(partition, update, isUrgent: isUrgent))
    }

    @Test("only a consumer's first start is stored, within a batch and later")
    func lateStart() {
        let redis = ModelRedis("h")
        let node = ModelNode("n1")
        node.connect(redis)
        node.subscribe()
        for number in 1...3 { node.publish("\(number)") }
        acknowledge(0, at: node, isUrgent: false, isStart: true)
        for offset: UInt64 in [2, 3] { acknowledge(offset, at: node, isStart: true) }
        #expect(node.history(from: 1, consumer: "c")?.cursor == 0)
        acknowledge(1, at: node)
        #expect(node.history(from: 1, consumer: "c")?.cursor == 1)
    }

    @Test("a shared cursor only moves forward, within a batch and when two nodes race")
    func cursorMovesForward() {
        let redis = ModelRedis("h")
        let slow = ModelNode("n1")
        let quick = ModelNode("n2")
        for node in [slow, quick] {
            node.connect(redis)
            node.subscribe()
        }
        for number in 1...10 { quick.publish("\(number)") }
        acknowledge(3, at: slow, isUrgent: false)
        acknowledge(2, at: slow)
        #expect(quick.history(from: 1, consumer: "c")?.cursor == 3)
        slow.holdsTransactions = true
        acknowledge(4, at: slow)
        acknowledge(10, at: quick)
        slow.holdsTransactions = false
        slow.finish()
        #expect(quick.history(from: 1, consumer: "c")?.cursor == 10)
        #expect(slow.core.settleStreams())
    }

    @Test(
        "a publish to a room that Redis cannot create fails immediately, with Redis's reason",
        arguments: ["OOM x", "MISCONF x", "NOREPLICAS x", "NOPERM x", "WRONGTYPE x", "MOVED x", "ERR unknown command"]
    )
    func openingRefused(_ reason: String) {
        let scene = Scene()
        scene.connect()
        scene.core.receive(publish("r", 1))
        for (id, _) in scene.pooled() {
            scene.core.onPoolReply(id, [.error(reason), .error("ERR no such key"), .error("ERR no such key")])
        }
        #expect(results(scene) == [.failure(.refusedByRedis(reason))])
        #expect(scene.core.refusal == reason)
    }

    @Test("a full or outdated server is noticed without any publish, and so is its recovery")
    func idleHealth() {
        let scene = Scene()
        scene.connect()
        func problem(write: RESPValue = .null, expiry: RESPValue = .integer(0)) -> String? {
            scene.step(5000)
            for (id, commands) in scene.pooled() where commands[0].hasPrefix("SET chat_system:node:") {
                scene.core.onPoolReply(id, [write, .integer(1), expiry])
            }
            return scene.core.refusal
        }
        #expect(problem(write: .error("OOM full")) == "OOM full")
        #expect(problem(expiry: .error("ERR wrong number of arguments for 'pexpire'"))?.contains("7.0") == true)
        #expect(problem() == nil)
    }

    @Test("calls go to this deployment's nodes, and to no others")
    func audience() throws {
        let channels = ["p~calls~0~n1", "p~calls~1~n1", "p~probe~n1", "p~calls~0~n2", "p~probe~n3"]
        let audience = try #require(CallAudience(names, listing: .array(channels.map { text($0) })))
        let counts: [Int64] = [2, 1, 0]
        #expect(audience.queries.count == counts.count)
        let targets = audience.targets(in: "0", replies: counts.map { RESPValue.array([text(""), .integer($0)]) })
        #expect(targets.map { String(decoding: $0.channel, as: UTF8.self) } == ["p~calls~0~n1"])
        #expect(targets.map(\.processes) == [2])
    }

    @Test("a node that may not use its call channel disconnects, and names the ACL rule")
    func deniedCallChannel() {
        let scene = Scene()
        scene.step(60_000)
        scene.core.onConnected()
        scene.replyWithHistory()
        scene.core.onSubscriber(.error("NOPERM channel"))
        #expect("\(scene.disconnects())".contains("add the ACL rule &chat_system*"))
    }

    private func refresh(_ log: inout RevocationLog, from redis: ModelRedis, at now: Timestamp = 1000) {
        var pass = log.startPass(at: now)
        while let command = pass.nextPage { pass.take(redis.answer(command).elements ?? []) }
        for repair in log.finish(pass, at: now) { #expect(redis.answer(repair).errorText == nil) }
    }

    @Test("revocations are restored after Redis loses them, stay lifted once lifted, and expire")
    func revocations() throws {
        var redis = ModelRedis("h1")
        let ann = Array("ann".utf8)
        var first = RevocationLog(names)
        var second = RevocationLog(names)
        _ = redis.answer(try #require(first.revoke(ann, for: .seconds(60), at: 1000)))
        refresh(&first, from: redis)
        redis = ModelRedis("h2")
        refresh(&first, from: redis)
        refresh(&second, from: redis)
        #expect(second.times == [ann: 1000])
        _ = redis.answer(try #require(second.extend(ann, to: 5000)))
        refresh(&second, from: redis)
        #expect(second.times == [ann: 5000])
        _ = redis.answer(try #require(second.revoke(ann, for: nil, at: 1000)))
        refresh(&first, from: redis)
        #expect(first.times.isEmpty)
        #expect(redis("XLEN p:revocations") == .integer(1))
        #expect(first.extend(ann, to: 9000) == nil)
        refresh(&first, from: redis, at: 1_000_000)
        #expect(redis("XLEN p:revocations") == .integer(0))
    }

    @Test("a revocation that is extended to a postdated token lasts as much longer")
    func extendedRevocation() throws {
        let redis = ModelRedis("h")
        let ann = Array("ann".utf8)
        var log = RevocationLog(names)
        _ = redis.answer(try #require(log.revoke(ann, for: .seconds(1000), at: 1000)))
        refresh(&log, from: redis)
        _ = redis.answer(try #require(log.extend(ann, to: 900_000)))
        refresh(&log, from: redis, at: 1_899_999)
        #expect(log.times == [ann: 900_000])
        refresh(&log, from: redis, at: 3_000_000)
        #expect(log.times.isEmpty)
    }

    @Test("a running node ends a revocation with its period, without reading the whole stream again")
    func revocationEnds() throws {
        let redis = ModelRedis("h")
        let ann = Array("ann".utf8)
        var log = RevocationLog(names)
        _ = redis.answer(try #require(log.revoke(ann, for: .seconds(2), at: 1000)))
        refresh(&log, from: redis)
        refresh(&log, from: redis, at: 2999)
        #expect(log.times == [ann: 1000])
        refresh(&log, from: redis, at: 3000)
        #expect(log.times.isEmpty)
    }

    @Test(
        "a later revocation keeps the longer period, even if its node had not heard of that",
        arguments: [true, false]
    )
    func longestRevocation(hasHeard: Bool) throws {
        let redis = ModelRedis("h")
        let ann = Array("ann".utf8)
        var (first, second, fresh) = (RevocationLog(names), RevocationLog(names), RevocationLog(names))
        _ = redis.answer(try #require(first.revoke(ann, for: RevocationRecord.forever, at: 1000)))
        refresh(&first, from: redis)
        if hasHeard { refresh(&second, from: redis) }
        _ = redis.answer(try #require(second.revoke(ann, for: .seconds(60), at: 2000)))
        for _ in 0..<3 { refresh(&first, from: redis, at: 2000) }
        let year: Timestamp = 365 * 86_400_000
        refresh(&first, from: redis, at: year)
        refresh(&fresh, from: redis, at: year)
        #expect(first.times == [ann: 2000] && fresh.times == [ann: 2000])

        _ = redis.answer(try #require(first.revoke(ann, for: nil, at: year)))
        refresh(&first, from: redis, at: year)
        #expect(first.times.isEmpty)
        refresh(&first, from: redis, at: 2 * year)
        #expect(redis("XLEN p:revocations") == .integer(0), "an undo is not remembered forever")
    }

    @Test("after an undo, a shorter revocation ends, also on a node that was disconnected until it had ended")
    func shortenedRevocation() throws {
        let redis = ModelRedis("h")
        let ann = Array("ann".utf8)
        var present = RevocationLog(names)
        var absent = RevocationLog(names)
        _ = redis.answer(try #require(present.revoke(ann, for: .seconds(3600), at: 1000)))
        refresh(&present, from: redis)
        refresh(&absent, from: redis)
        _ = redis.answer(try #require(present.revoke(ann, for: nil, at: 1500)))
        refresh(&present, from: redis, at: 1500)
        _ = redis.answer(try #require(present.revoke(ann, for: .seconds(1), at: 2000)))
        refresh(&present, from: redis, at: 2000)
        refresh(&present, from: redis, at: 3000)
        #expect(present.times.isEmpty)
        for now: Timestamp in [700_000, 701_000, 702_000] { refresh(&present, from: redis, at: now) }
        refresh(&absent, from: redis, at: 703_000)
        refresh(&present, from: redis, at: 703_000)
        #expect(present.times.isEmpty)
        #expect(absent.times.isEmpty)

        _ = redis.answer(try #require(present.revoke(ann, for: .seconds(1), at: 704_000)))
        refresh(&absent, from: redis, at: 704_000)
        #expect(absent.times == [ann: 704_000])
        refresh(&absent, from: redis, at: 4_000_000)
        #expect(absent.times.isEmpty)
        #expect(redis("XLEN p:revocations") == .integer(0))
    }

    private func revocation(_ number: Int, _ user: String, since: Int = 1, lifted: Int = 0) -> RESPValue {
        let fields = ["user", user, "since", "\(since)", "until", "9000", "lifted", "\(lifted)"]
        return .array([text("\(number)-0"), .array(fields.map(text))])
    }

    @Test("the latest record of a user wins, a revocation wins a tie, and it lasts exactly until its end")
    func revocationOrder() {
        let ann = Array("ann".utf8)
        var log = RevocationLog(names)
        var pass = log.startPass(at: 0)
        pass.take([
            revocation(1, "ann", since: 5, lifted: 1), revocation(2, "ann", since: 5),
            revocation(3, "bob", since: 7, lifted: 1), revocation(4, "bob", since: 6),
        ])
        _ = log.finish(pass, at: 0)
        let active = log.table.rows.map { $0.user }
        #expect(active == [ann])
        #expect(log.revision == 3)
        #expect(log.extend(ann, to: 5) == nil)
        let lift = log.revoke(ann, for: nil, at: 1)?.arguments.map { String(decoding: $0.bytes, as: UTF8.self) }
        #expect(lift?.joined(separator: " ") == "XADD p:revocations * user ann since 6 until 9000 lifted 1")
        for (now, count) in [(Timestamp(8999), 1), (9000, 0)] {
            pass = log.startPass(at: now)
            _ = log.finish(pass, at: now)
            #expect(log.times.count == count)
        }
        #expect(log.revision == 5)
    }

    @Test("revocations are read beyond the first page, and a full log only takes users that it knows")
    func manyRevocations() {
        let padding = String(repeating: "x", count: RevocationTable.bytesMax / 10_000)
        let entries = (1...10_000).map { revocation($0, "\($0)" + padding) }
        var log = RevocationLog(names)
        var pass = log.startPass(at: 0)
        pass.take(Array(entries[..<1000]))
        #expect(pass.nextPage != nil)
        pass.take(Array(entries[999...]))
        _ = log.finish(pass, at: 0)
        let taken = ["1" + padding, "new"].map { log.revoke(Array($0.utf8), for: .seconds(1), at: 0) != nil }
        #expect(taken == [true, false])
        for (now, start) in [(Timestamp(599_999), "10000-0"), (600_000, "-")] {
            let page = RESPCommand("XRANGE", "p:revocations", RESPArgument(start), "+", "COUNT", "1000")
            #expect(log.startPass(at: now).nextPage == page, "the whole log is read every ten minutes")
        }
    }
}

extension RevocationLog {
    fileprivate var times: [[UInt8]: Timestamp] {
        Dictionary(uniqueKeysWithValues: table.rows.map { ($0.user, $0.record.since) })
    }
}
