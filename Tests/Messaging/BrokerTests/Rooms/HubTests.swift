import Broker
import Hubs
import PeerProtocol
import Primitives
import Rooms
import TestKit
import Testing

/// Sessions in rooms: their limits, what they wait for, and how they resume.
@Suite(.ownThread(nice: 5)) struct HubTests {
    private func isRefused(_ client: MiniClient, _ room: String, _ error: RequestError) -> Bool {
        if case .failure(error) = client.subscribed[room] { true } else { false }
    }

    private func isIn(_ client: MiniClient, _ room: String) -> Bool {
        if case .success = client.subscribed[room] { true } else { false }
    }

    @Test("the subscription limit counts only current subscriptions")
    func subscriptionBound() throws {
        let cluster = try MiniCluster(adjust: { $0.hub.maxSubscriptions = 4 })
        cluster.run(milliseconds: 500)
        let client = MiniClient(cluster, on: 1)
        for round in 1...10 {
            let rooms = ["a\(round)", "b\(round)"]
            for room in rooms { client.subscribe(room) }
            let passing = MiniClient(cluster, on: 1)
            for room in rooms { passing.subscribe(room) }
            let late = MiniClient(cluster, on: 1)
            late.subscribe("a\(round)")
            cluster.run(milliseconds: 20)
            MiniClient.deliver(cluster, [client, passing, late])
            for room in rooms { #expect(isIn(client, room) && isIn(passing, room), "\(room)") }
            #expect(isRefused(late, "a\(round)", .busy), "the node's bound, which is not this client's fault")
            for room in rooms { client.unsubscribe(room) }
            passing.close()
            late.close()
        }
    }

    @Test("a Redis client in many rooms is counted and served in those that it has not left")
    func redisSubscriptions() throws {
        let cluster = try MiniCluster()
        cluster.run(milliseconds: 500)
        let (redis, other) = (MiniClient(cluster, on: 1), MiniClient(cluster, on: 1))
        for number in 1...100 { redis.subscribe("\(number)", SubscribeOptions(isCounted: true)) }
        for number in 1...2 { other.subscribe("\(number)") }
        cluster.run(milliseconds: 50)
        MiniClient.deliver(cluster, [redis, other])
        for number in 1...100 { #expect(isIn(redis, "\(number)")) }
        for number in stride(from: 1, through: 100, by: 3) { redis.unsubscribe("\(number)") }
        let publishes = (1...100).map { other.publishCounted("\($0)", "hello") }
        cluster.run(milliseconds: 50)
        MiniClient.deliver(cluster, [redis, other])
        for number in 1...100 {
            let there = (number % 3 == 1 ? 0 : 1) + (number < 3 ? 1 : 0)
            #expect(other.counted[publishes[number - 1]] == .success(there), "\(number)")
            #expect(redis.received["\(number)"]?.count ?? 0 == (number % 3 == 1 ? 0 : 1), "\(number)")
        }
    }

    @Test("ten times as many rooms of a session take about ten times as long")
    func manyRooms() throws {
        let cluster = try MiniCluster()
        let settings = cluster.broker(1).hub.settings
        let factor = growth(from: 3000, to: 30_000) { count in
            let hub = Hub(settings: settings, now: Instant(nanoseconds: 1))
            let session = hub.openSession()!
            for number in 0..<count {
                let token = RequestToken(session: session, command: UInt64(number))
                hub.subscribe(token, room: RoomName("\(number)"), options: SubscribeOptions(isCounted: true))
            }
            for number in 0..<count / 2 { hub.unsubscribe(session, room: RoomName("\(number)")) }
            hub.closeSession(session)
            // A session in this many rooms leaves them over several ticks.
            for _ in 0..<hub.roomCount / 512 + 1 { hub.tick() }
            #expect(hub.roomCount == 0)
        }
        #expect(factor < 40)
    }

    @Test("a consumer gets an error when the cursor limit is reached")
    func cursorLimit() throws {
        let cluster = try MiniCluster()
        cluster.run(milliseconds: 2000)
        let client = MiniClient(cluster, on: 1)
        client.publish("jobs", "1")
        client.subscribe("jobs", SubscribeOptions(ackWindow: 10, consumer: Array("first".utf8)))
        cluster.run(milliseconds: 1500)
        MiniClient.deliver(cluster, [client])
        let answer = try #require(try client.subscribed["jobs"]?.get())
        let (hub, room) = (cluster.broker(1).hub, RoomName("jobs"))
        let position = Position(epoch: answer.epoch, offset: 1)
        let partition = hub.settings.map.partition(of: room)
        for number in 1..<PartitionState.cursorsPerRoom {
            let update = CursorUpdate(room: room, consumer: Array("c\(number)".utf8), position: position)
            hub.requests.append((hub.settings.map.shard(of: partition), .acknowledge(partition, update)))
        }
        cluster.run(milliseconds: 3000)
        let (known, new) = (MiniClient(cluster, on: 2), MiniClient(cluster, on: 2))
        known.subscribe("jobs", SubscribeOptions(ackWindow: 10, consumer: Array("c9999".utf8)))
        new.subscribe("jobs", SubscribeOptions(ackWindow: 10, consumer: Array("new".utf8)))
        cluster.run(milliseconds: 100)
        MiniClient.deliver(cluster, [known, new])
        #expect(isIn(known, "jobs"))
        #expect(isRefused(new, "jobs", .tooManyCursors))
    }

    @Test("a subscription that ended while its cursor was being stored is not revived by a room reset")
    func leftWhileStoring() throws {
        let cluster = try MiniCluster()
        let hub = Hub(settings: cluster.broker(1).hub.settings, now: Instant(nanoseconds: 1))
        let session = try #require(hub.openSession())
        let name = RoomName("jobs")
        let head = RoomHead(epoch: 5, first: 1, next: 1)
        func answerReads(cursor: UInt64?) {
            let requests = hub.requests.map(\.request)
            hub.requests.removeAll()
            for case .fetch(_, let read) in requests {
                var reply = FetchReply(
                    partition: read.partition,
                    token: read.token,
                    room: name,
                    status: .ok,
                    head: head
                )
                reply.cursor = cursor
                hub.receive(.fetched(token: read.token, name, .success(reply)))
            }
        }
        func subscribe(_ command: UInt64) {
            let options = SubscribeOptions(ackWindow: 10, consumer: [7])
            hub.subscribe(RequestToken(session: session, command: command), room: name, options: options)
            hub.receive(.registered(name, head: head, live: true))
        }
        subscribe(1)
        // There is no cursor yet, and then it is still on its way through the log.
        for _ in 0..<2 { answerReads(cursor: nil) }
        hub.unsubscribe(session, room: name)
        subscribe(2)
        hub.receive(.roomReset(name, EpochChange(newAfter: Position(epoch: head.epoch, offset: 0))))
        hub.receive(.registered(name, head: head, live: true))
        for _ in 0..<2 { answerReads(cursor: 0) }
        var answered: [UInt64] = []
        for case .subscribed(let token, _, .success) in hub.directives { answered.append(token.command) }
        #expect(answered == [2])
    }

    @Test("history read backwards has the newest messages, however few of them fit into a reply")
    func longHistoryBackwards() throws {
        let cluster = try MiniCluster(adjust: { $0.fetchBytes = 1000 })
        cluster.run(milliseconds: 500)
        let client = MiniClient(cluster, on: 2)
        for _ in 1...20 { client.publish("long", String(repeating: "x", count: 300)) }
        cluster.run(milliseconds: 100)
        let asked = client.history("long", limit: 10, reverse: true)
        let before = client.history("long", since: Position(epoch: 0, offset: 11), limit: 10, reverse: true)
        cluster.run(milliseconds: 100)
        MiniClient.deliver(cluster, [client])
        #expect(try client.histories[asked]?.get().publications.map(\.offset) == [20, 19, 18])
        #expect(try client.histories[before]?.get().publications.map(\.offset) == [10, 9, 8])
    }

    @Test("a reader that is writable again hears of every room that was paused for it")
    func allPausedRoomsGoOn() throws {
        let cluster = try MiniCluster()
        cluster.run(milliseconds: 500)
        let reader = MiniClient(cluster, on: 1)
        let publisher = MiniClient(cluster, on: 2)
        let rooms = ["a", "b", "c"]
        for room in rooms { reader.subscribe(room) }
        cluster.run(milliseconds: 20)
        MiniClient.deliver(cluster, [reader])
        for room in rooms {
            guard case .success(let answer) = reader.subscribed[room] else { Issue.record("\(room)"); continue }
            cluster.broker(1).hub.pause(reader.session, answer.room, nextOffset: 1)
        }
        for room in rooms { for n in 1...3 { publisher.publish(room, "\(n)") } }
        cluster.run(milliseconds: 50)
        MiniClient.deliver(cluster, [reader, publisher])
        #expect(reader.received.isEmpty)
        cluster.broker(1).hub.sessionWritable(reader.session)
        cluster.run(milliseconds: 50)
        for room in rooms { publisher.publish(room, "4") }
        cluster.run(milliseconds: 50)
        MiniClient.deliver(cluster, [reader, publisher])
        for room in rooms { #expect(reader.received[room]?.map(\.offset) == [1, 2, 3, 4], "\(room)") }
    }

    @Test("what was read before a reader was paused is not given to it, and is read again")
    func readBeforePause() throws {
        let cluster = try MiniCluster()
        cluster.run(milliseconds: 500)
        let reader = MiniClient(cluster, on: 1)
        let publisher = MiniClient(cluster, on: 2)
        reader.subscribe("a")
        cluster.run(milliseconds: 20)
        MiniClient.deliver(cluster, [reader])
        guard case .success(let answer) = reader.subscribed["a"] else { Issue.record("not subscribed"); return }
        let hub = cluster.broker(1).hub
        hub.pause(reader.session, answer.room, nextOffset: 1)
        for n in 1...3 { publisher.publish("a", "\(n)") }
        cluster.run(milliseconds: 50)
        // It is writable for a moment: the answer to the read finds it paused again.
        hub.sessionWritable(reader.session)
        hub.pause(reader.session, answer.room, nextOffset: 1)
        cluster.run(milliseconds: 50)
        MiniClient.deliver(cluster, [reader, publisher])
        #expect(reader.received.isEmpty)
        hub.sessionWritable(reader.session)
        cluster.run(milliseconds: 50)
        MiniClient.deliver(cluster, [reader])
        #expect(reader.received["a"]?.map(\.offset) == [1, 2, 3])
    }

    @Test("a consumer whose queued messages were removed gets them again")
    func removedFromQueue() throws {
        let cluster = try MiniCluster()
        cluster.run(milliseconds: 500)
        let reader = MiniClient(cluster, on: 1)
        reader.subscribe("a", SubscribeOptions(ackWindow: 100))
        cluster.run(milliseconds: 20)
        for n in 1...5 { reader.publish("a", "\(n)") }
        cluster.run(milliseconds: 50)
        MiniClient.deliver(cluster, [reader])
        let room = try #require(try reader.subscribed["a"]?.get()).room
        // The connection had not taken the last three.
        cluster.broker(1).hub.pause(reader.session, room, nextOffset: 3)
        cluster.broker(1).hub.sessionWritable(reader.session)
        cluster.run(milliseconds: 50)
        MiniClient.deliver(cluster, [reader])
        #expect(reader.received["a"]?.map(\.offset) == [1, 2, 3, 4, 5, 3, 4, 5])
    }

    @Test("decided publishes free the window, however many bytes have passed")
    func publishWindow() throws {
        let cluster = try MiniCluster(adjust: { $0.publishWindowBytes = 4000 })
        cluster.run(milliseconds: 500)
        let client = MiniClient(cluster, on: 1)
        let text = String(repeating: "x", count: 1000)
        for _ in 1...20 {
            let commands = (1...5).map { _ in client.publish("a", text) }
            cluster.run(milliseconds: 30)
            MiniClient.deliver(cluster, [client])
            let refused = commands.filter { client.published[$0] == .failure(.busy) }
            #expect(refused.count == 2, "three fit")
        }
    }

    @Test("a realtime client's subscribe fails promptly with a temporary error if its room has no owner")
    func withoutOwner() throws {
        let cluster = try MiniCluster()
        cluster.run(milliseconds: 500)
        // The others' rooms: an owner that has not noticed yet that it is alone may still answer.
        let rooms = (0..<40).map { "r\($0)" }.filter { cluster.owner(of: $0) != 1 }
        for node in 2...3 { cluster.pause(node) }
        // Right after the loss, and long after.
        for (first, second, wait) in [(rooms[0], rooms[1], 0), (rooms[2], rooms[3], 5000)] {
            cluster.run(milliseconds: wait)
            let hasty = (1...20).map { _ in MiniClient(cluster, on: 1) }
            let patient = MiniClient(cluster, on: 1)
            let position = SubscribeOptions(recover: Position(epoch: 7, offset: 3), timeout: .brief)
            for client in hasty {
                client.subscribe(first, SubscribeOptions(timeout: .brief))
                client.subscribe(second, position)
            }
            patient.subscribe(first)
            cluster.run(milliseconds: 2100)
            MiniClient.deliver(cluster, hasty + [patient])
            for client in hasty {
                #expect(isRefused(client, first, .noQuorum) && isRefused(client, second, .noQuorum))
            }
            #expect(patient.subscribed.isEmpty)
        }
    }

    @Test("a subscription without a timeout starts when the room has an owner again")
    func noTimeout() throws {
        let cluster = try MiniCluster()
        cluster.run(milliseconds: 500)
        let publisher = MiniClient(cluster, on: 1)
        for n in 1...3 { publisher.publish("a", "\(n)") }
        cluster.run(milliseconds: 50)
        // One that waits for the room, and one in a room that is known here, for the messages that it lacks.
        let neighbour = MiniClient(cluster, on: 1)
        neighbour.subscribe("a")
        cluster.run(milliseconds: 20)
        for node in 2...3 { cluster.pause(node) }
        cluster.run(milliseconds: 3000)
        let client = MiniClient(cluster, on: 1)
        client.subscribe("a", SubscribeOptions(fromBeginning: true, timeout: .endless))
        client.subscribe("new", SubscribeOptions(timeout: .endless))
        cluster.run(milliseconds: 15_000)
        MiniClient.deliver(cluster, [client, neighbour, publisher])
        #expect(client.subscribed.isEmpty)
        for node in 2...3 { cluster.resume(node) }
        cluster.run(milliseconds: 3000)
        publisher.publish("new", "1")
        publisher.publish("a", "4")
        cluster.run(milliseconds: 50)
        MiniClient.deliver(cluster, [client, neighbour, publisher])
        #expect(client.received["new"]?.map(\.offset) == [1])
        #expect(client.received["a"]?.map(\.offset) == [1, 2, 3, 4])
    }

    @Test("a subscription that replaces the session's existing one continues from there, or from its own position")
    func takeOver() throws {
        let cluster = try MiniCluster()
        cluster.run(milliseconds: 500)
        let publisher = MiniClient(cluster, on: 1)
        let client = MiniClient(cluster, on: 1)
        var options = SubscribeOptions()
        options.takesOver = true
        client.subscribe("a", options)
        cluster.run(milliseconds: 20)
        var sent = 0
        func publish() { for _ in 1...3 { sent += 1; publisher.publish("a", "\(sent)") } }
        publish()
        cluster.run(milliseconds: 20)
        MiniClient.deliver(cluster, [client, publisher])
        guard case .success(let first) = client.subscribed["a"] else { Issue.record("not subscribed"); return }
        // With messages in flight, in whatever turn they are.
        for hops in 1...12 {
            publish()
            cluster.settle(times: hops)
            client.subscribe("a", options)
            cluster.run(milliseconds: 20)
        }
        cluster.broker(1).hub.pause(client.session, first.room, nextOffset: UInt64(sent + 1))
        publish()
        cluster.run(milliseconds: 20)
        client.subscribe("a", options)
        cluster.run(milliseconds: 20)
        publish()
        cluster.run(milliseconds: 20)
        MiniClient.deliver(cluster, [client, publisher])
        #expect(client.received["a"]?.map(\.offset) == (1...UInt64(sent)).map { $0 }, "each once")
        #expect(cluster.broker(1).hub.liveSubscribers(of: first.room) == [client.session.slot])

        options.recover = Position(epoch: first.epoch, offset: UInt64(sent - 2))
        client.subscribe("a", options)
        cluster.run(milliseconds: 20)
        MiniClient.deliver(cluster, [client])
        #expect(client.received["a"]?.suffix(2).map(\.offset) == [UInt64(sent - 1), UInt64(sent)])
        client.subscribe("a")
        cluster.run(milliseconds: 20)
        MiniClient.deliver(cluster, [client])
        #expect(isRefused(client, "a", .alreadySubscribed))
        client.close()
        #expect(cluster.broker(1).hub.roomCount == 0)
    }

    @Test("a session that leaves and rejoins while a message is in flight is subscribed once")
    func leaveAndComeAgain() throws {
        for hops in 1...12 {
            let cluster = try MiniCluster()
            cluster.run(milliseconds: 500)
            let publisher = MiniClient(cluster, on: 1)
            let reader = MiniClient(cluster, on: 1)
            let client = MiniClient(cluster, on: 1)
            reader.subscribe("be:a")
            cluster.run(milliseconds: 20)
            publisher.publish("be:a", "1")
            cluster.settle(times: hops)
            client.subscribe("be:a")
            client.unsubscribe("be:a")
            client.subscribe("be:a")
            cluster.run(milliseconds: 20)
            MiniClient.deliver(cluster, [client, reader, publisher])
            guard case .success(let answer) = client.subscribed["be:a"] else { Issue.record("\(hops)"); continue }
            let live = cluster.broker(1).hub.liveSubscribers(of: answer.room)
            #expect(live.count { $0 == client.session.slot } == 1, "after \(hops) hops")
        }
    }

    @Test("a pending subscription joins the new epoch when the room is reset, and is notified")
    func newHistory() throws {
        let cluster = try MiniCluster()
        cluster.run(milliseconds: 500)
        let (name, broker) = (RoomName("a"), cluster.broker(1))
        let publisher = MiniClient(cluster, on: 2)
        publisher.publish("a", "1")
        cluster.run(milliseconds: 20)
        let (first, second) = (MiniClient(cluster, on: 1), MiniClient(cluster, on: 1))
        first.subscribe("a")
        // As this node knew the room before its owner lost it.
        broker.onShardMessage(.hub(.registered(name, head: RoomHead(epoch: 99, first: 1, next: 5), live: true)))
        cluster.run(milliseconds: 20)
        second.subscribe("a", SubscribeOptions(recover: Position(epoch: 99, offset: 2)))
        broker.onShardMessage(.hub(.roomReset(name, EpochChange(newAfter: Position(epoch: 100, offset: 0)))))
        cluster.run(milliseconds: 20)
        publisher.publish("a", "2")
        cluster.run(milliseconds: 20)
        MiniClient.deliver(cluster, [first, second, publisher])
        guard case .success(let answer) = second.subscribed["a"] else { Issue.record("not subscribed"); return }
        #expect(answer.epoch != 99 && !answer.recovered && answer.gap != nil)
        #expect(second.received["a"]?.map(\.text) == ["1", "2"])
        #expect(first.received.isEmpty, "it is told to subscribe again")
    }
    @Test("a new epoch that inherits the old one's messages continues for clients that saw only those")
    func inheritedHistory() throws {
        let cluster = try MiniCluster()
        cluster.run(milliseconds: 500)
        let publisher = MiniClient(cluster, on: 2)
        let last = (1...4).map { publisher.publish("a", "\($0)") }[3]
        cluster.run(milliseconds: 20)
        MiniClient.deliver(cluster, [publisher])
        guard case .success(.appended(let end)) = publisher.published[last] else { Issue.record("not there"); return }
        let (safe, cut) = (MiniClient(cluster, on: 1), MiniClient(cluster, on: 1))
        safe.subscribe("a", SubscribeOptions(recover: Position(epoch: 99, offset: 2)))
        cut.subscribe("a", SubscribeOptions(recover: Position(epoch: 99, offset: 3)))
        let head = RoomHead(epoch: end.epoch, first: 1, next: 5)
        let former = [HubMessage.FormerEpoch(epoch: 99, end: 2)]
        cluster.broker(1).onShardMessage(.hub(.registered(RoomName("a"), head: head, live: true, former: former)))
        cluster.run(milliseconds: 50)
        MiniClient.deliver(cluster, [safe, cut, publisher])
        guard case .success(let kept) = safe.subscribed["a"], case .success(let lost) = cut.subscribed["a"] else {
            Issue.record("not subscribed")
            return
        }
        #expect(kept.recovered && kept.gap == nil && kept.offset == 2)
        #expect(!lost.recovered && lost.gap == Gap(from: 0, to: 0, reason: .epoch))
        #expect(cut.received["a"]?.map(\.text) == ["1", "2", "3", "4"], "everything that exists")
    }
}
