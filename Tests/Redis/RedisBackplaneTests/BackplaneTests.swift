import Hubs
import Primitives
import RESP
import Rooms
import Testing

@testable import RedisBackplane

@Suite struct BackplanePubSubTests {
    @Test("both the prefix and prefix:* are subscribed; a message comes once, the publisher's own node included")
    func subscribe() {
        let scene = Scene()
        scene.step()
        scene.core.onConnected()
        let commands = scene.sent(.subscriber)
        #expect(
            commands == [
                "SUBSCRIBE chat_system~calls~0~n1", "SUBSCRIBE chat_system~probe~n1 chat_system",
                "PSUBSCRIBE chat_system:*",
            ]
        )
        #expect(scene.core.link.phase == .restoring)
        for (kind, name) in [
            ("subscribe", "chat_system~probe~n1"), ("subscribe", "chat_system~calls~0~n1"),
            ("subscribe", "chat_system"), ("psubscribe", "chat_system:*"),
        ] {
            #expect(scene.core.link.phase == .restoring)
            scene.core.onSubscriber(.array([text(kind), text(name), .integer(1)]))
        }
        #expect(scene.core.link.phase == .restoring, "not before it is known which server this is")
        scene.replyWithHistory()
        #expect(scene.core.link.phase == .up)
        for room in ["best:a", "ws_broadcast"] {
            scene.join(room)
            scene.core.receive(.announce(partition, RoomName(room), body: body(#"{"x":1}"#)))
        }
        #expect(payloads(scene.hubMessages()).isEmpty, "not before Redis delivers it")
        let published = scene.sent(.publisher).filter { !$0.contains("probe") }
        #expect(published == [#"PUBLISH chat_system:best:a {"x":1}"#, #"PUBLISH chat_system {"x":1}"#])
        scene.core.onSubscriber(
            .push([text("pmessage"), text("chat_system:*"), text("chat_system:best:a"), text(#"{"x":1}"#)])
        )
        scene.message("chat_system", #"{"y":2}"#)
        #expect(payloads(scene.hubMessages()) == [#"{"x":1}"#, #"{"y":2}"#])
        scene.message("chat_system:best:nobody", "1")
        #expect(scene.hubMessages().isEmpty)
    }

    @Test("without Redis, messages are delivered locally until the link is restored")
    func fallback() {
        let scene = Scene { $0.retryAttempts = 1 }
        scene.connect()
        scene.join("best:a")
        _ = scene.hubMessages()
        scene.core.onLinkLost("reset")
        #expect(scene.events() == [.lost("reset")])
        scene.core.receive(.announce(partition, RoomName("best:a"), body: body("1")))
        #expect(scene.hubMessages().isEmpty, "it waits while the retries go on")
        scene.step(60_000)
        #expect(payloads(scene.hubMessages()) == ["1"], "but not for longer than a command may take")
        scene.core.receive(.announce(partition, RoomName("best:a"), body: body("2")))
        scene.core.onLinkLost("refused")
        #expect(scene.core.link.isFallback)
        #expect(scene.events() == [.breaker(.open), .fallback("refused")])
        scene.core.receive(.announce(partition, RoomName("best:a"), body: body("3")))
        #expect(payloads(scene.hubMessages()) == ["2", "3"])
        scene.step(60_000)
        scene.core.onConnected()
        scene.replyWithHistory()
        scene.core.receive(.announce(partition, RoomName("best:a"), body: body("4")))
        #expect(payloads(scene.hubMessages()) == ["4"], "not before every subscription is confirmed")
        scene.confirm()
        #expect(scene.events().contains(.recovered))
        #expect(!scene.core.link.isFallback)
        scene.core.receive(.announce(partition, RoomName("best:a"), body: body("5")))
        #expect(payloads(scene.hubMessages()).isEmpty)
        #expect(scene.sent(.publisher).contains("PUBLISH chat_system:best:a 5"))
    }

    @Test("per-channel mode: a room is joined on confirmation, and left with its last subscriber")
    func channels() {
        let scene = Scene { $0.usesPattern = false }
        scene.connect()
        scene.join("best:a")
        #expect(scene.sent(.subscriber) == ["SUBSCRIBE chat_system:best:a"])
        #expect(scene.hubMessages().isEmpty)
        scene.core.onSubscriber(.push([text("subscribe"), text("chat_system:best:a"), .integer(2)]))
        #expect(scene.hubMessages().count == 1)
        scene.join("best:a", hub: 2)
        #expect(scene.sent(.subscriber).isEmpty)
        #expect(scene.hubMessages().count == 1)
        scene.core.receive(.unregister(hub: 1, partition, RoomName("best:a"), count: 1))
        #expect(scene.sent(.subscriber).isEmpty)
        scene.core.receive(.unregister(hub: 2, partition, RoomName("best:a"), count: 1))
        #expect(scene.sent(.subscriber) == ["UNSUBSCRIBE chat_system:best:a"])
    }

    @Test("the link counts as lost if a probe does not come back in time")
    func probe() {
        let scene = Scene()
        scene.connect()
        scene.step()
        scene.step(4000)
        let probes = scene.sent(.publisher).filter { $0.contains("probe") }
        #expect(probes.count == 1, "\(probes)")
        let number = String(probes[0].split(separator: " ")[2])
        scene.now = scene.now + .milliseconds(3)
        scene.core.advance(now: scene.now, wall: 1000)
        scene.message("chat_system~probe~n1", "0")
        #expect(scene.core.probeLatency == nil, "somebody else's")
        scene.message("chat_system~probe~n1", number)
        #expect(scene.core.probeLatency == .milliseconds(4003))
        scene.step(5000)
        #expect(scene.sent(.publisher).count { $0.contains("probe") } == 1)
        scene.step(4500)
        #expect(scene.core.probeLatency == .milliseconds(4500), "the probe in flight")
        scene.step(501)
        #expect(scene.disconnects().count == 1)
    }

    @Test("a live peer is reported once it has been missing from Redis twice")
    func peers() {
        let scene = Scene { $0.peers = ["n2", "n3"] }
        scene.connect()
        for round in 1...2 {
            scene.step(5000)
            for (id, commands) in scene.pooled() where commands.count == 4 {
                #expect(commands[3] == "MGET chat_system:node:n2 chat_system:node:n3")
                #expect(commands[0].hasSuffix(":n1 0 NX PX 20000") && commands[1].hasSuffix(":n1 20000"))
                scene.core.onPoolReply(id, [.simple("OK"), .array([text("1"), .null])])
            }
            scene.core.onPeerProbed("n3", answers: true)
            #expect(scene.core.foreignPeers == (round == 1 ? [] : ["n3"]))
        }
        scene.step(5000)
        for (id, _) in scene.pooled() { scene.core.onPoolReply(id, [.simple("OK"), .array([text("1"), text("1")])]) }
        #expect(scene.core.foreignPeers.isEmpty)
    }
}

@Suite struct BackplaneStreamTests {
    @Test("a room's stream is opened, read from its end, appended to and acknowledged with positions")
    func life() {
        let scene = Scene()
        scene.connect()
        scene.core.receive(.register(hub: 1, partition, RoomName("r"), count: 1))
        scene.open(epoch: 50, first: 3, next: 9)
        guard case .registered(let name, let head, true, _)? = scene.hubMessages().first else {
            return #expect(Bool(false))
        }
        #expect(name == RoomName("r"))
        #expect(head == RoomHead(epoch: 50, first: 3, next: 9))
        #expect(
            scene.sent(.reader(0)) == [
                "XREAD COUNT 256 BLOCK 5000 STREAMS chat_system:stream:r chat_system:node:~wake:1:0 50-7 $"
            ]
        )
        for number: UInt64 in 1...2 { scene.core.receive(publish("r", number)) }
        let commands = scene.sent(.publisher).filter { $0.hasPrefix("XADD") }
        #expect(commands.count == 2, "both at once")
        #expect(commands[0] == "XADD chat_system:stream:r NOMKSTREAM MAXLEN = 5 50-* data 1 time 1000")
        scene.core.onReply(.publisher, text("50-8"))
        scene.core.onReply(.publisher, text("50-9"))
        let outcomes = scene.hubMessages().compactMap { message -> PublishOutcome? in
            guard case .published(_, .success(let outcome)) = message else { return nil }
            return outcome
        }
        #expect(outcomes == [9, 10].map { .appended(Position(epoch: 50, offset: $0)) })
        scene.core.onReply(
            .reader(0),
            .map([text("chat_system:stream:r"), .array([scene.entry(50, 9, "1"), scene.entry(50, 10, "2")])])
        )
        #expect(payloads(scene.hubMessages()) == ["1", "2"])
        #expect(
            scene.sent(.reader(0)) == [
                "XREAD COUNT 256 BLOCK 5000 STREAMS chat_system:stream:r chat_system:node:~wake:1:0 50-9 $"
            ]
        )
        // RESP2 uses pairs instead of a map. Null means that the read timed out.
        scene.core.onReply(.reader(0), .null)
        scene.core.onReply(
            .reader(0),
            .array([.array([text("chat_system:stream:r"), .array([scene.entry(50, 11, "3")])])])
        )
        #expect(payloads(scene.hubMessages()) == ["3"])
    }

    @Test("messages past their retention are trimmed while the room is in use")
    func retentionTime() {
        let scene = Scene { $0.namespaces = NamespaceTable([NamespacePolicy(retentionMilliseconds: 900)]) }
        scene.connect()
        scene.core.receive(.register(hub: 1, partition, RoomName("r"), count: 1))
        scene.open(epoch: 50, next: 9)
        var asked: [String] = []
        var trimmed: [String] = []
        for _ in 0..<4 {
            scene.step(200)
            for (id, commands) in scene.pooled() {
                trimmed += commands.filter { $0.hasPrefix("XTRIM") }
                guard let command = commands.first, command.hasPrefix("XRANGE") else { continue }
                asked.append(command)
                // All messages but the third have timestamp 5, and the clock is at 1000.
                let young: RESPValue = .array([
                    text("50-2"), .array([text("data"), text("3"), text("time"), text("999")]),
                ])
                let all = [scene.entry(50, 1), scene.entry(50, 2), young]
                scene.core.onPoolReply(id, [.array(command.hasSuffix(" 1") ? [all[0]] : all)])
            }
        }
        #expect(
            asked.prefix(2) == ["XRANGE chat_system:stream:r - + COUNT 1", "XRANGE chat_system:stream:r - + COUNT 100"]
        )
        #expect(trimmed.first == "XTRIM chat_system:stream:r MINID = 50-2")
    }

    @Test("all rooms are checked for expired messages, one request at a time")
    func retentionOfManyRooms() {
        let scene = Scene { $0.namespaces = NamespaceTable([NamespacePolicy(retentionMilliseconds: 900)]) }
        scene.connect()
        for number in 0..<250 { scene.core.receive(.register(hub: 1, partition, RoomName("r\(number)"), count: 1)) }
        scene.open(epoch: 50, next: 9)
        var looked: Set<String> = []
        for _ in 0..<4 {
            scene.step(100)
            scene.step(100)
            let looks = scene.pooled().filter { $0.1.first?.hasPrefix("XRANGE") == true }
            #expect(looks.count <= 1)
            for (id, commands) in looks {
                #expect(commands.count <= 100)
                looked.formUnion(commands)
                scene.core.onPoolReply(id, commands.map { _ in .array([]) })
            }
        }
        #expect(looked.count == 250)
    }

    @Test("Redis's reason for a refusal is reported until it accepts a message or a minute passes")
    func fullMemory() {
        let scene = Scene()
        scene.connect()
        scene.core.receive(.register(hub: 1, partition, RoomName("r"), count: 1))
        scene.open(epoch: 50, next: 1)
        _ = scene.hubMessages()
        let reason = "OOM command not allowed when used memory > 'maxmemory'."
        for number: UInt64 in 1...2 { scene.core.receive(publish("r", number)) }
        scene.core.onReply(.publisher, .error(reason))
        guard case .published(_, .failure(let error))? = scene.hubMessages().last else { return #expect(Bool(false)) }
        #expect(error == .refusedByRedis(reason))
        #expect(scene.core.refusal == reason)
        scene.core.onReply(.publisher, text("50-0"))
        #expect(scene.core.refusal == nil)
        scene.core.receive(publish("r", 3))
        scene.core.onReply(.publisher, .error(reason))
        #expect(scene.core.refusal == reason)
        scene.step(60_000)
        #expect(scene.core.refusal == nil)
    }

    @Test("a reader is unblocked for a new room, repeatedly until it responds")
    func unblock() {
        let wakeUp = ["XADD chat_system:node:~wake:1:0 MAXLEN 1 * - -", "PEXPIRE chat_system:node:~wake:1:0 60000"]
        let scene = Scene()
        scene.connect()
        for room in ["r", "s"] {
            scene.core.receive(.register(hub: 1, partition, RoomName(room), count: 1))
            scene.open(epoch: 50, next: 1)
        }
        #expect(scene.sent(.reader(0)).count == 1)
        #expect(scene.pooled().map(\.1) == [wakeUp])
        scene.step(50)
        #expect(scene.pooled().allSatisfy { $0.1 != wakeUp })
        scene.step(60)
        #expect(scene.pooled().contains { $0.1 == wakeUp })
        scene.core.onReply(.reader(0), .null)
        #expect(
            scene.sent(.reader(0)) == [
                "XREAD COUNT 256 BLOCK 5000 STREAMS chat_system:stream:r chat_system:stream:s "
                    + "chat_system:node:~wake:1:0 49-18446744073709551615 49-18446744073709551615 $"
            ]
        )
    }

    @Test("without Redis, only stored messages are acknowledged, and unknown outcomes are reported as such")
    func refusals() {
        let scene = Scene { $0.retryAttempts = 1 }
        scene.connect()
        scene.core.receive(.register(hub: 1, partition, RoomName("r"), count: 1))
        scene.open(epoch: 50, next: 1)
        scene.core.receive(publish("r", 1))
        scene.core.receive(publish("closed", 2))
        scene.core.onLinkLost("reset")
        func failures() -> [String] {
            scene.hubMessages().compactMap { message in
                guard case .published(let token, .failure(let error)) = message else { return nil }
                return "\(token.command) \(error)"
            }
        }
        #expect(failures() == ["1 timeout"], "it was sent")
        scene.step(60_000)
        scene.core.onLinkLost("refused")
        #expect(failures() == ["2 \(RequestError.redisUnavailable)"])
        scene.core.receive(publish("r", 3))
        #expect(failures() == ["3 \(RequestError.redisUnavailable)"])
    }

    @Test("after an outage, reading resumes after the last message, and trimmed ones are reported")
    func resume() {
        let scene = Scene()
        scene.connect()
        scene.core.receive(.register(hub: 1, partition, RoomName("r"), count: 1))
        scene.open(epoch: 50, next: 4)
        _ = scene.hubMessages()
        scene.core.onLinkLost("reset")
        scene.connect()
        scene.step(600)
        scene.open(epoch: 50, first: 6, next: 9)
        guard case .resumed(_, 50, let next)? = scene.hubMessages().first else { return #expect(Bool(false)) }
        #expect(next == 6)
        #expect(scene.sent(.reader(0)).last?.hasSuffix("50-4 $") == true)
    }

    @Test("a channel's message is counted as dropped once its room is stored and no hub listens to the channel")
    func becomesStored() {
        let scene = Scene()
        scene.connect()
        let (channel, stream) = (RoomName("best:a"), RoomName("r"))
        for room in [channel, stream] { scene.core.receive(.register(hub: 1, partition, room, count: 1)) }
        scene.answerStreamEnds()
        for (number, deliveryClass) in [(1, DeliveryClass.bestEffort), (2, .guaranteed)] {
            scene.core.follow(NamespaceTable([NamespacePolicy(deliveryClass: deliveryClass)]))
            scene.core.updateChannel(of: stream, forStreamReader: 1)
            scene.message("chat_system:r", "\(number)")
        }
        scene.message("chat_system:best:a", "3")
        scene.core.receive(.unregister(hub: 1, partition, channel, count: 1))
        scene.message("chat_system:best:a", "4")
        #expect(payloads(scene.hubMessages()) == ["1", "3"])
        #expect(scene.core.counters.unplaced == 2)
    }

    @Test("a recreated stream resets its room")
    func reset() {
        let scene = Scene()
        scene.connect()
        scene.core.receive(.register(hub: 1, partition, RoomName("r"), count: 1))
        scene.open(epoch: 50, next: 4)
        _ = scene.hubMessages()
        scene.core.onLinkLost("reset")
        scene.connect()
        scene.step(600)
        scene.open(epoch: 60, next: 3)
        let change = EpochChange(newAfter: Position(epoch: 60, offset: 0), sharesHistory: false)
        guard case .roomReset(RoomName("r"), change)? = scene.hubMessages().first else { return #expect(Bool(false)) }
        scene.core.receive(.unregister(hub: 1, partition, RoomName("r"), count: 1))
        scene.core.receive(.register(hub: 1, partition, RoomName("r"), count: 1))
        scene.open(epoch: 60, next: 3)
        guard case .registered(_, let head, _, _)? = scene.hubMessages().first else { return #expect(Bool(false)) }
        #expect(head.epoch == 60)
        #expect(head.next == 3)
    }

    @Test("a missing stream is recreated with a newer epoch, and appends keep their order")
    func gone() {
        let scene = Scene()
        scene.connect()
        scene.core.receive(publish("r", 1))
        #expect(scene.sent(.publisher).isEmpty)
        scene.open(epoch: 5000, next: 1)
        scene.core.receive(publish("r", 2))
        #expect(scene.sent(.publisher).count == 2)
        scene.core.onReply(.publisher, .null)
        scene.core.receive(publish("r", 3))
        #expect(scene.sent(.publisher).isEmpty, "it waits for the requeued ones")
        scene.core.onReply(.publisher, .error("ERR The ID specified in XADD is equal or smaller than the target"))
        let opening = scene.pooled().flatMap(\.1)
        #expect(opening.contains("XGROUP CREATE chat_system:stream:r vencejo 5001-0"), "\(opening)")
    }

    @Test("an idempotency key is reserved first, a known one is a duplicate, and later appends wait")
    func idempotency() {
        let scene = Scene()
        scene.connect()
        scene.core.receive(publish("r", 1, key: "k"))
        scene.open(epoch: 50, next: 1)
        scene.core.receive(publish("r", 2))
        #expect(scene.sent(.publisher) == ["SET chat_system:message:1:r:k - NX GET PX 300000"])
        scene.core.onReply(.publisher, .null)
        #expect(scene.sent(.publisher).map { String($0.prefix(4)) } == ["XADD", "XADD"])
        scene.core.onReply(.publisher, text("50-0"))
        #expect(scene.sent(.publisher) == ["SET chat_system:message:1:r:k 50-0 XX KEEPTTL"])
        scene.core.onReply(.publisher, text("50-1"))
        scene.core.onReply(.publisher, .simple("OK"))
        _ = scene.hubMessages()
        scene.core.receive(publish("r", 3, key: "k"))
        scene.core.onReply(.publisher, text("50-0"))
        guard case .published(_, .success(.duplicate(let position)))? = scene.hubMessages().first else {
            return #expect(Bool(false))
        }
        #expect(position == Position(epoch: 50, offset: 1))
        // The key is reserved but has no position, so the stream is searched.
        _ = scene.sent(.publisher)
        scene.core.receive(publish("r", 4, key: "k"))
        scene.core.onReply(.publisher, text("-"))
        let search = scene.pooled().first { $0.1.contains { $0.hasPrefix("XREVRANGE") } }
        let found = RESPValue.array([
            text("50-6"), .array([text("data"), text("1"), text("id"), text("k")]),
        ])
        scene.core.onPoolReply(search?.0 ?? 0, [.simple("OK"), .array([found]), .integer(299_000)])
        guard case .published(_, .success(.duplicate(let other)))? = scene.hubMessages().first else {
            return #expect(Bool(false))
        }
        #expect(other.offset == 7)
    }

    @Test("another node's fresh reservation is respected, because its append may be in flight")
    func reserved() {
        var scene = Scene()
        func begin() {
            scene = Scene()
            scene.connect()
            scene.core.receive(publish("r", 1, key: "k"))
            scene.open(epoch: 50, next: 1)
            _ = scene.sent(.publisher)
            scene.core.onReply(.publisher, text("-"))
        }
        func answer(_ entries: [RESPValue], left: Int64, isClaimed: Bool = false) {
            for (id, commands) in scene.pooled() where commands.contains(where: { $0.hasPrefix("XREVRANGE") }) {
                #expect(commands.first == "SET chat_system:claim:1:r:k - NX PX 1000")
                #expect(commands.last == "PTTL chat_system:message:1:r:k")
                #expect(commands.contains("XREVRANGE chat_system:stream:r + - COUNT 512"))
                scene.core.onPoolReply(id, [isClaimed ? .null : .simple("OK"), .array(entries), .integer(left)])
            }
        }
        begin()
        answer([], left: 299_900)
        #expect(scene.sent(.publisher).isEmpty)
        #expect(scene.hubMessages().isEmpty)
        scene.step(100)
        answer([.array([text("50-6"), .array([text("data"), text("1"), text("id"), text("k")])])], left: 299_800)
        guard case .published(_, .success(.duplicate(let position)))? = scene.hubMessages().first else {
            return #expect(Bool(false))
        }
        #expect(position.offset == 7)
        // This reservation was abandoned.
        begin()
        answer([], left: 298_000, isClaimed: true)
        #expect(scene.sent(.publisher).isEmpty, "another node sends it again")
        scene.step(100)
        _ = scene.sent(.publisher)
        answer([], left: 297_900)
        #expect(scene.sent(.publisher).map { String($0.prefix(4)) } == ["XADD"])
    }

    @Test("an expired reservation blocks nobody, however short the idempotency window is")
    func shortWindow() {
        let scene = Scene { $0.idempotencyWindow = .milliseconds(500) }
        scene.connect()
        scene.core.receive(publish("r", 1, key: "k"))
        scene.open(epoch: 50, next: 1)
        _ = scene.sent(.publisher)
        scene.core.onReply(.publisher, text("-"))
        for (id, _) in scene.pooled() { scene.core.onPoolReply(id, [.simple("OK"), .array([]), .integer(-2)]) }
        #expect(scene.sent(.publisher).map { String($0.prefix(4)) } == ["XADD"])
    }

    @Test("a retry waits for the first attempt on the same node, however long that takes")
    func repeatedAtOneNode() {
        // Appends have a connection of their own, and checks overtake them.
        let scene = Scene { $0.waitReplicas = 1 }
        func isSearching() -> Bool { scene.pooled().flatMap(\.1).contains { $0.hasPrefix("XREVRANGE") } }
        scene.connect()
        scene.core.receive(publish("r", 1, key: "k"))
        scene.core.receive(publish("r", 2, key: "k"))
        scene.open(epoch: 50, next: 1)
        scene.core.onReply(.publisher, .null)
        scene.core.onReply(.publisher, text("-"))
        scene.step(100)
        #expect(scene.sent(.writer).count == 1)
        #expect(!isSearching())
        scene.core.onReply(.writer, text("50-0"))
        #expect(isSearching())
    }

    @Test("appends do not pile up behind WAITs that no replica answers")
    func oneWait() {
        let scene = Scene { $0.waitReplicas = 1 }
        func commands() -> [String] {
            scene.core.settle()
            return scene.sent(.writer).map { String($0.prefix(4)) }
        }
        scene.connect()
        scene.core.receive(publish("r", 1))
        scene.open(epoch: 50, next: 1)
        #expect(commands() == ["XADD", "WAIT"])
        scene.core.receive(publish("r", 2))
        #expect(commands() == ["XADD"])
        scene.core.onReply(.writer, text("50-0"))
        scene.core.onReply(.writer, .integer(1))
        #expect(commands() == ["WAIT"])
        #expect(scene.hubMessages().count == 1, "the first WAIT says nothing of the second message")
    }

    @Test("the reply to an idempotency check is not applied to an append that was requeued ahead of it")
    func checkedBehindReturned() {
        let scene = Scene()
        scene.connect()
        scene.core.receive(publish("r", 1))
        scene.core.receive(publish("r", 2, key: "k"))
        scene.open(epoch: 50, next: 1)
        _ = (scene.sent(.publisher), scene.hubMessages())
        scene.core.onReply(.publisher, .error("ERR The ID specified in XADD is equal or smaller than the target"))
        scene.core.onReply(.publisher, text("50-0"))
        #expect(scene.hubMessages().isEmpty, "the first message is not a duplicate")
        scene.open(epoch: 90, next: 1)
        #expect(scene.sent(.publisher).map { String($0.prefix(4)) } == ["XADD", "SET "])
    }

    @Test("an idempotency key is checked again if its append is delayed by 500 ms", arguments: [499, 500])
    func reservationEnds(_ milliseconds: UInt64) {
        let scene = Scene()
        scene.connect()
        scene.core.receive(publish("r", 1, key: "k"))
        scene.open(epoch: 50, next: 1)
        scene.core.onReply(.publisher, .null)
        scene.core.onReply(.publisher, .error("ERR The ID specified in XADD is equal or smaller than the target"))
        scene.core.advance(now: scene.now + .milliseconds(milliseconds), wall: 1000)
        _ = scene.sent(.publisher)
        scene.open(epoch: 90, next: 1)
        #expect(scene.sent(.publisher).map { String($0.prefix(4)) } == [milliseconds < 500 ? "XADD" : "SET "])
    }

    @Test("after a failover, idempotency keys are reserved again")
    func reservedAgain() {
        let scene = Scene()
        scene.connect()
        scene.core.receive(publish("r", 1, key: "k"))
        scene.open(epoch: 50, next: 1)
        _ = scene.sent(.publisher)
        scene.core.onReply(.publisher, .null)
        #expect(scene.sent(.publisher).map { String($0.prefix(4)) } == ["XADD"])
        // The stream is gone, and the master fails before it is recreated.
        scene.core.onReply(.publisher, .null)
        scene.core.onLinkLost("reset")
        _ = scene.pooled()
        scene.step(5000)
        scene.core.onConnected()
        scene.replyWithHistory()
        scene.confirm()
        scene.open(epoch: 50, next: 1)
        let sent = scene.sent(.publisher).filter { $0.contains("stream:r") || $0.contains("message") }
        #expect(sent == ["SET chat_system:message:1:r:k - NX GET PX 300000"])
    }

    @Test("with wait_replicas an append is acknowledged when WAIT says so, one WAIT for a turn's appends")
    func wait() {
        let scene = Scene { $0.waitReplicas = 1 }
        scene.connect()
        scene.core.receive(publish("r", 1))
        scene.open(epoch: 50, next: 1)
        scene.core.receive(publish("r", 2))
        scene.core.settle()
        scene.core.settle()
        #expect(scene.sent(.writer).map { String($0.prefix(8)) } == ["XADD cha", "XADD cha", "WAIT 1 1"])
        scene.core.onReply(.writer, text("50-0"))
        scene.core.onReply(.writer, text("50-1"))
        #expect(scene.hubMessages().isEmpty)
        scene.core.onReply(.writer, .integer(1))
        #expect(scene.hubMessages().count == 2)
        scene.core.receive(publish("r", 3))
        scene.core.settle()
        scene.core.onReply(.writer, text("50-2"))
        scene.core.onReply(.writer, .integer(0))
        guard case .published(_, .failure(.timeout))? = scene.hubMessages().first else { return #expect(Bool(false)) }
    }

    @Test("during the fallback, a known room can be joined at the last position read")
    func joinWithoutRedis() {
        let scene = Scene { $0.retryAttempts = 0 }
        scene.connect()
        scene.core.receive(.register(hub: 1, partition, RoomName("r"), count: 1))
        scene.open(epoch: 50, next: 4)
        scene.core.onLinkLost("reset")
        _ = scene.hubMessages()
        scene.core.receive(.register(hub: 2, partition, RoomName("r"), count: 1))
        guard case .registered(_, let head, _, _)? = scene.hubMessages().first else { return #expect(Bool(false)) }
        #expect(head.epoch == 50)
        #expect(head.next == 4)
        scene.core.receive(.register(hub: 1, partition, RoomName("unknown"), count: 1))
        #expect(scene.hubMessages().isEmpty, "it may hold what a subscriber has not seen")
    }

    @Test("a publish that finds the server busy with a script is sent again, in order, and so is an append")
    func busy() {
        let scene = Scene()
        scene.connect()
        for number in 1...3 {
            scene.core.receive(.announce(partition, RoomName("best:a"), body: body("\(number)")))
        }
        scene.core.receive(publish("r", 4))
        scene.open(epoch: 50, next: 1)
        #expect(scene.sent(.publisher).count == 4)
        for _ in 1...4 { scene.core.onReply(.publisher, .error("BUSY Redis is busy running a script.")) }
        #expect(scene.sent(.publisher).isEmpty && scene.hubMessages().isEmpty, "not immediately")
        scene.step(60)
        #expect(
            scene.sent(.publisher).filter { $0.hasPrefix("PUBLISH chat_system:") }.map { String($0.suffix(1)) } == [
                "1", "2", "3",
            ]
        )
        scene.step(100)
        scene.open(epoch: 50, next: 1)
        #expect(scene.sent(.publisher).count { $0.hasPrefix("XADD") } == 1)
        #expect(scene.disconnects().isEmpty)
    }

    @Test("where the pattern is not allowed, rooms are subscribed one by one; a forbidden channel is named")
    func restrictedUser() {
        let scene = Scene()
        scene.join("best:a")
        scene.step(60_000)
        scene.core.onConnected()
        scene.replyWithHistory()
        #expect(scene.sent(.subscriber).count == 3)
        for name in ["chat_system~probe~n1", "chat_system~calls~0~n1", "chat_system"] {
            scene.core.onSubscriber(.push([text("subscribe"), text(name), .integer(1)]))
        }
        let refusal = "NOPERM this user has no permissions to access one of the channels used as arguments"
        scene.core.onSubscriber(.error(refusal))
        #expect(scene.core.link.phase == .restoring)
        #expect(scene.sent(.subscriber) == ["SUBSCRIBE chat_system:best:a"])
        scene.core.onSubscriber(.push([text("subscribe"), text("chat_system:best:a"), .integer(1)]))
        #expect(scene.core.link.phase == .up)
        scene.core.onSubscriber(.error("MISCONF Redis is configured to save RDB snapshots"))
        #expect(scene.disconnects().isEmpty, "the answer to a PING")
        scene.core.receive(.announce(partition, RoomName("best:a"), body: body("1")))
        scene.core.onReply(.publisher, .error(refusal))
        #expect(scene.disconnects().first?.contains("&chat_system*") == true)
    }

    @Test("a READONLY error on a pooled connection drops the link")
    func readOnlyPool() {
        let scene = Scene()
        scene.connect()
        scene.step(5000)
        let registration = scene.pooled().first { $0.1.first?.contains("chat_system:node:n1") == true }
        scene.core.onPoolReply(registration?.0 ?? 0, [.error("READONLY You can't write against a read only replica.")])
        #expect(scene.disconnects().first?.hasPrefix("READONLY") == true)
    }

    @Test(
        "the link to a replica, a loading server or one that wants a login is dropped",
        arguments: ["READONLY x", "LOADING y", "NOAUTH z", "MASTERDOWN x", "UNBLOCKED y"]
    )
    func notMaster(_ error: String) {
        let scene = Scene()
        scene.connect()
        scene.core.receive(.announce(partition, RoomName("best:a"), body: body("1")))
        scene.core.onReply(.publisher, .error(error))
        #expect(scene.disconnects() == [error])
    }
}
