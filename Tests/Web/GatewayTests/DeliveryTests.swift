import Gateway
import Glibc
import Hubs
import Primitives
import Rooms
import Sessions
import TestKit
import Testing

@Suite(.serialized, .ownThread)
struct DeliveryTests {
    private func startWithSmallBuffers() async throws -> TestNode {
        try await TestNode.start {
            $0.broadcastRoom = ""
            $0.writeLimit = 64 << 10
            $0.socketSendBuffer = 16 << 10
        }
    }

    /// A session that is in `rooms` and does not read.
    private func join(_ node: TestNode, _ rooms: [String], receiveBuffer: Int32 = 0) throws -> RawClient {
        let client = try RawClient(port: node.port, receiveBuffer: receiveBuffer)
        _ = client.connect()
        for (index, room) in rooms.enumerated() {
            let id = index + 2
            _ = client.ask("{\"id\":\(id),\"subscribe\":{\"channel\":\"\(room)\"}}", id: id)
        }
        return client
    }

    /// Publishes `count` messages of about a kilobyte in batches, each batch in one tick.
    private func flood(_ node: TestNode, _ room: String, _ count: Int, batch: Int = 50) async {
        let filler = String(repeating: "x", count: 1000)
        for start in stride(from: 0, to: count, by: batch) {
            await node.onLoop { broker, _ in
                for n in start..<min(start + batch, count) {
                    let body = MessageBody(payload: Array("{\"n\":\(n),\"f\":\"\(filler)\"}".utf8)[...])
                    broker.append(RoomName(room), body.encoded()[...])
                }
                return ()
            }
        }
    }

    private func number(_ text: String) -> Int? {
        guard let start = text.range(of: "\"n\":")?.upperBound else { return nil }
        return Int(text[start...].prefix { $0.isNumber })
    }

    private func dropCount(_ text: String) -> Int {
        guard let start = text.range(of: "\"count\":")?.upperBound else { return 0 }
        return Int(text[start...].prefix { $0.isNumber }) ?? 0
    }

    @Test("a burst of one tick beyond the write limit reaches a reader that keeps up")
    func burst() async throws {
        let node = try await TestNode.start {
            $0.writeLimit = 64 << 10
            $0.socketSendBuffer = 4 << 20
        }
        let quick = try join(node, ["live:a"], receiveBuffer: 4 << 20)
        await flood(node, "live:a", 300, batch: 300)
        for n in 0..<300 { #expect(number(quick.text() ?? "") == n) }
        #expect(await node.metrics.dropped(.bestEffort, .slow) == 0)
        await node.stop()
    }

    @Test("a turn costs one flush per connection, however many messages it has")
    func oneFlush() async throws {
        let node = try await TestNode.start()
        var clients: [RawClient] = []
        for _ in 0..<40 { clients.append(try join(node, ["a", "b"])) }
        let before = await node.metrics
        await node.onLoop { broker, _ in
            for n in 0..<10 {
                broker.append(
                    RoomName(n % 2 == 0 ? "a" : "b"),
                    MessageBody(payload: Array("\(n)".utf8)[...]).encoded()[...]
                )
            }
        }
        #expect(await node.eventually { _, edge in edge.metrics.messagesSent - before.messagesSent == 400 })
        let after = await node.metrics
        #expect(after.flushes - before.flushes == 40)
        for client in clients {
            for n in 0..<10 { #expect(client.text()?.contains("\"data\":\(n),") == true) }
        }
        #expect(after.latency.counts.reduce(0, +) == before.latency.counts.reduce(0, +) + 400)
        await node.stop()
    }

    @Test("one of a hundred sockets breaks in mid-broadcast: 99 receive, one is cleaned up")
    func brokenRecipient() async throws {
        let node = try await TestNode.start()
        var clients: [RawClient] = []
        for _ in 0..<99 { clients.append(try join(node, ["a"])) }
        do {
            let broken = try join(node, ["a"])
            var linger = linger(l_onoff: 1, l_linger: 0)
            setsockopt(broken.descriptor, SOL_SOCKET, SO_LINGER, &linger, socklen_t(MemoryLayout.size(ofValue: linger)))
            await node.publish("a", "1")
            // Closing it sends a reset while more data is in flight.
        }
        for n in 2...20 { await node.publish("a", "\(n)") }
        for client in clients {
            for n in 1...20 { #expect(client.text()?.contains("\"data\":\(n),") == true) }
        }
        #expect(
            await node.eventually { broker, edge in edge.metrics.activeSessions == 99 && broker.openSessions == 99 }
        )
        await node.stop()
    }

    @Test("a stalled reader of a stored room is bounded, loses nothing, and does not affect others")
    func stalledStored() async throws {
        let node = try await TestNode.start {
            $0.writeLimit = 64 << 10
            $0.socketSendBuffer = 16 << 10
        }
        let slow = try join(node, ["a"], receiveBuffer: 8 << 10)
        let quick = try join(node, ["a"])
        let reader = Task.detached {
            for n in 0..<2000 where quick.text()?.contains("\"n\":\(n),") != true { return false }
            return true
        }
        await flood(node, "a", 2000)
        #expect(await reader.value)
        let metrics = await node.metrics
        #expect(metrics.pauses > 0)
        #expect(metrics.queuedBytes > 0 && metrics.queuedBytes <= 64 << 10)
        #expect(metrics.dropped(.guaranteed, .slow) == 0 && metrics.dropped(.bestEffort, .slow) == 0)
        var seen = 0
        while seen < 2000, let text = slow.text() {
            #expect(number(text) == seen)
            if number(text) != seen { break }
            seen += 1
        }
        #expect(seen == 2000)
        #expect(await node.eventually { _, edge in edge.metrics.queuedBytes == 0 })
        await node.stop()
    }

    @Test("a stalled reader without a position keeps its queued messages through a renewal")
    func stalledRenewal() async throws {
        let node = try await startWithSmallBuffers()
        let slow = try RawClient(port: node.port, receiveBuffer: 8 << 10)
        try #require(slow.upgrade("/ws?room=a") == 101 && slow.text()?.contains("joined") == true)
        await flood(node, "a", 500)
        await node.onLoop { broker, _ in
            broker.directives += broker.rooms[0].paused.map { .resubscribe($0.0, RoomName("a")) }
            broker.rooms[0].paused = []
        }
        var seen = 0
        while seen < 500, slow.text().flatMap(number) == seen { seen += 1 }
        #expect(seen == 500)
        await node.stop()
    }

    @Test("a stalled reader is told of the best-effort messages that a renewal discards, and of their room")
    func stalledClassChange() async throws {
        let node = try await startWithSmallBuffers()
        let slow = try RawClient(port: node.port, receiveBuffer: 8 << 10)
        try #require(slow.upgrade("/ws?room=live:a") == 101 && slow.text()?.contains("joined") == true)
        await flood(node, "live:a", 500)
        await node.onLoop { broker, _ in
            let session = SessionID(slot: 0, generation: broker.generations[0])
            broker.directives.append(.resubscribe(session, RoomName("live:a")))
            broker.rooms[0] = FakeBroker.Room(name: RoomName("live:next"), epoch: 0xabc9)
        }
        _ = try join(node, ["live:next"])
        var (seen, text) = (0, slow.text())
        while text.flatMap(number) != nil { (seen, text) = (seen + 1, slow.text()) }
        #expect(text == #"{"type":"dropped","count":\#(500 - seen),"room":"live:a","reason":"slow"}"#)
        await node.stop()
    }

    @Test("a stalled reader is told of the queued messages of a room that is no longer stored")
    func noLongerStored() async throws {
        let node = try await TestNode.start {
            $0.broadcastRoom = ""
            $0.socketSendBuffer = 16 << 10
        }
        let slow = try RawClient(port: node.port, receiveBuffer: 8 << 10)
        try #require(slow.upgrade("/ws?room=a") == 101 && slow.text()?.contains("joined") == true)
        await flood(node, "a", 180)
        await node.onLoop { broker, _ in
            broker.storesRooms = false
            broker.rooms[0].live = []
            let session = SessionID(slot: 0, generation: broker.generations[0])
            broker.directives.append(.resubscribe(session, RoomName("a")))
        }
        var (seen, text) = (0, slow.text())
        while text.flatMap(number) != nil { (seen, text) = (seen + 1, slow.text()) }
        #expect(text == #"{"type":"dropped","count":\#(180 - seen),"room":"a","reason":"slow"}"#)
        await node.stop()
    }

    @Test("a stalled event stream stays open through a renewal, and misses nothing")
    func stalledEventStream() {
        let node = SessionTests.Node.quiet()
        let reader = EdgePeer(node, "GET /sse?room=a")
        node.publish("a", "1")
        reader.gets("'data':1")
        reader.stream.handler?.writabilityChanged(false)
        node.publish("a", "2", "3")
        node.cancelSubscriptions()
        reader.stream.handler?.writabilityChanged(true)
        node.settle()
        reader.gets("event: joined…'data':2…'data':3", without: "disconnect")
    }

    @Test("a reader with an empty queue is told at once of messages that the broker has dropped")
    func droppedByBroker() async throws {
        let node = try await startWithSmallBuffers()
        let client = try RawClient(port: node.port)
        try #require(client.upgrade("/ws?room=a") == 101 && client.text()?.contains("joined") == true)
        await node.onLoop { broker, _ in
            broker.directives.append(.dropped(SessionID(slot: 0, generation: broker.generations[0]), 0, count: 3))
        }
        #expect(client.text() == #"{"type":"dropped","count":3,"room":"a","reason":"slow"}"#)
        await node.stop()
    }

    @Test("a paused reader is told that it has missed the best-effort messages of a room that stops being stored")
    func pausedClassChange() async throws {
        let node = try await startWithSmallBuffers()
        let slow = try join(node, ["a"], receiveBuffer: 8 << 10)
        await flood(node, "a", 500)
        await node.onLoop { broker, _ in
            let body = MessageBody(payload: Array("[7]".utf8)[...]).encoded()
            let message = Publication(offset: 0, timestamp: broker.wall, body: body[...])
            broker.directives += broker.rooms[0].paused.map { .publications($0.0, 0, [message]) }
        }
        var others: [String] = []
        while let text = slow.text(), number(text) != 499 { if number(text) == nil { others.append(text) } }
        #expect(others.map(dropCount) == [1], "\(others)")
        await node.stop()
    }

    @Test("a stalled reader of an unstored room gets the newest, and is told how many it missed")
    func stalledBestEffort() async throws {
        let node = try await TestNode.start {
            $0.writeLimit = 64 << 10
            $0.socketSendBuffer = 16 << 10
        }
        let slow = try join(node, ["live:a"], receiveBuffer: 8 << 10)
        await flood(node, "live:a", 2000)
        let metrics = await node.metrics
        #expect(metrics.queuedBytes <= 64 << 10)
        let dropped = Int(metrics.dropped(.bestEffort, .slow))
        #expect(dropped > 0)
        var received: [Int] = []
        var noticed = 0
        while received.count + noticed < 2000, let text = slow.text() {
            if let n = number(text) {
                received.append(n)
            } else {
                #expect(text.hasPrefix(#"{"push":{"channel":"live:a","dropped":{"count":"#))
                noticed += dropCount(text)
            }
        }
        #expect(received.last == 1999)
        #expect(received == received.sorted())
        #expect(noticed == dropped && received.count + noticed == 2000)
        await node.publish("live:a", "{\"n\":7777}")
        #expect(slow.text()?.contains("7777") == true)
        await node.stop()
    }

    @Test("a slow reader of several stored rooms catches up with each of them")
    func severalStalled() async throws {
        let node = try await TestNode.start {
            $0.writeLimit = 64 << 10
            $0.socketSendBuffer = 16 << 10
        }
        let rooms = ["a", "b", "c"]
        let slow = try join(node, rooms, receiveBuffer: 8 << 10)
        for room in rooms { await flood(node, room, 300) }
        #expect(await node.onLoop { broker, _ in broker.rooms.count { !$0.paused.isEmpty } } == 3)
        var seen = ["a": 0, "b": 0, "c": 0]
        while seen.values.reduce(0, +) < 900, let text = slow.text() {
            let room = String(text.dropFirst(#"{"push":{"channel":""#.count).prefix(1))
            #expect(number(text) == seen[room])
            if number(text) != seen[room] { break }
            seen[room, default: 0] += 1
        }
        #expect(seen == ["a": 300, "b": 300, "c": 300])
        await node.stop()
    }

    @Test("a reader that was slow and has caught up is not closed for it later")
    func caughtUp() async throws {
        let node = try await TestNode.start {
            $0.writeLimit = 64 << 10
            $0.socketSendBuffer = 16 << 10
            $0.slowTimeout = .seconds(2)
            $0.pingInterval = .milliseconds(500)
        }
        await node.holdTimers()
        let slow = try join(node, ["a"], receiveBuffer: 8 << 10)
        await flood(node, "a", 300)
        #expect(await node.metrics.pauses > 0)
        var last = 0
        while last < 299, let text = slow.text() { last = number(text) ?? last }
        await node.releaseTimers()
        // These pings take longer than the slow-client timeout.
        for _ in 0..<6 {
            #expect(slow.frame() == .text("{}"))
            slow.say("{}")
        }
        await node.stop()
    }

    @Test("a gap is announced in order with the room's messages, in both protocols")
    func gap() async throws {
        let node = try await TestNode.start { $0.broadcastRoom = "" }
        let plain = try RawClient(port: node.port)
        #expect(plain.upgrade("/ws?room=a") == 101)
        #expect(plain.text() == #"{"type":"joined","room":"a"}"#)
        let client = try join(node, ["a"])
        await node.publish("a", "1")
        await node.onLoop { broker, _ in
            for slot in broker.rooms[0].live {
                let session = SessionID(slot: slot, generation: broker.generations[Int(slot)])
                broker.directives.append(.gap(session, 0, Gap(from: 2, to: 4, reason: .trimmed)))
            }
        }
        await node.publish("a", "5")
        #expect(plain.text() == "1")
        #expect(plain.text() == #"{"type":"gap","from":2,"to":4,"room":"a"}"#)
        #expect(plain.text() == "5")
        #expect(client.text()?.contains(#""data":1,"#) == true)
        #expect(client.text()?.contains(#""channel":"a","gap":{"epoch":"abc0","from":2,"to":4"#) == true)
        #expect(client.text()?.contains(#""data":5,"#) == true)
        await node.stop()
    }

    @Test("a gap that meets a full queue is announced later, because the room resumes before it")
    func gapAtFullQueue() async throws {
        let node = try await TestNode.start {
            $0.writeLimit = 64 << 10
            $0.socketSendBuffer = 16 << 10
            $0.writeMessages = 20
        }
        let slow = try join(node, ["a", "b"], receiveBuffer: 8 << 10)
        await flood(node, "b", 300)
        await node.onLoop { broker, _ in
            let slot = broker.rooms[0].live[0]
            let session = SessionID(slot: slot, generation: broker.generations[Int(slot)])
            broker.directives.append(.gap(session, 0, Gap(from: 2, to: 4, reason: .trimmed)))
        }
        #expect(await node.eventually { broker, _ in broker.rooms[0].paused.map(\.1) == [2] })
        _ = slow
        await node.stop()
    }

    @Test("a gap in a paused room is not announced ahead of the messages before it")
    func gapWhilePaused() async throws {
        let node = try await TestNode.start {
            $0.broadcastRoom = ""
            $0.writeLimit = 64 << 10
            $0.socketSendBuffer = 16 << 10
        }
        let slow = try join(node, ["a"], receiveBuffer: 8 << 10)
        await flood(node, "a", 300)
        #expect(await node.eventually { broker, _ in !broker.rooms[0].paused.isEmpty })
        let growth = await node.onLoop { broker, edge -> Int in
            guard let session = broker.rooms[0].paused.first?.0 else { return -1 }
            let before = edge.metrics.queuedBytes
            edge.handle([.gap(session, 0, Gap(from: 301, to: 302, reason: .trimmed))])
            // The gap is neither queued nor used as the offset at which the room resumes.
            return broker.rooms[0].paused.first?.1 == 301 ? -1 : edge.metrics.queuedBytes - before
        }
        #expect(growth == 0)
        _ = slow
        await node.stop()
    }

    @Test("each notice counts the messages that were dropped since the one before")
    func notices() async throws {
        let node = try await TestNode.start {
            $0.writeLimit = 64 << 10
            $0.socketSendBuffer = 16 << 10
        }
        let slow = try join(node, ["live:a", "live:b"], receiveBuffer: 8 << 10)
        for (round, room) in ["live:a", "live:b", "live:a"].enumerated() {
            let before = await node.metrics.dropped(.bestEffort, .slow)
            await flood(node, room, 1000)
            var received = 0
            var noticed = 0
            while received + noticed < 1000, let text = slow.text() {
                if number(text) == nil { noticed += dropCount(text) } else { received += 1 }
                #expect(text.hasPrefix("{\"push\":{\"channel\":\"\(room)\","))
            }
            let dropped = await node.metrics.dropped(.bestEffort, .slow) - before
            #expect(dropped > 0 && noticed == Int(dropped), "in round \(round)")
        }
        await node.stop()
    }

    @Test("on overflow, only lower-priority messages are dropped, and critical ones are sent first")
    func priorities() async throws {
        let node = try await TestNode.start {
            $0.writeLimit = 64 << 10
            $0.socketSendBuffer = 16 << 10
        }
        await node.onLoop { broker, _ in
            broker.priorities["live:critical"] = .critical
            broker.priorities["live:low"] = .low
        }
        let slow = try join(node, ["live:critical", "live:low"], receiveBuffer: 8 << 10)
        await flood(node, "live:low", 400)
        await flood(node, "live:critical", 20)
        await flood(node, "live:low", 200)
        let dropped = await node.metrics.dropped(.bestEffort, .slow)
        var critical: [Int] = []
        var low = 0
        var noticed = 0
        var lowAfterCritical = 0
        while critical.count + low + noticed < 620, let text = slow.text() {
            if text.contains("\"dropped\":") {
                noticed += dropCount(text)
            } else if text.contains("live:critical") {
                if let n = number(text) { critical.append(n) }
                lowAfterCritical = 0
            } else {
                low += 1
                lowAfterCritical += 1
            }
        }
        #expect(dropped > 0 && noticed == Int(dropped))
        #expect(critical == Array(0..<20))
        #expect(low + noticed == 600)
        // The critical messages overtook those that were already queued.
        #expect(lowAfterCritical > 0)
        await node.stop()
    }

    @Test("a reader that is stalled beyond the limit is closed and counted under 3008")
    func slowIsClosed() async throws {
        let node = try await TestNode.start {
            $0.writeLimit = 32 << 10
            $0.socketSendBuffer = 16 << 10
            $0.slowTimeout = .milliseconds(300)
        }
        let slow = try join(node, ["a"], receiveBuffer: 8 << 10)
        await flood(node, "a", 1000)
        #expect(await node.eventually { _, edge in edge.metrics.closedByCode[3008] == 1 })
        #expect(await node.eventually { broker, edge in broker.openSessions == 0 && edge.metrics.queuedBytes == 0 })
        _ = slow
        await node.stop()
    }

    @Test("a stalled reader is closed on time even while messages keep arriving for it")
    func slowUnderTraffic() async throws {
        let node = try await TestNode.start {
            $0.writeLimit = 32 << 10
            $0.socketSendBuffer = 16 << 10
            $0.slowTimeout = .milliseconds(500)
        }
        let slow = try join(node, ["live:a"], receiveBuffer: 8 << 10)
        for _ in 0..<500 where await node.metrics.closedByCode[3008] != 1 {
            await flood(node, "live:a", 50)
            try await Task.sleep(for: .milliseconds(20))
        }
        #expect(await node.metrics.closedByCode[3008] == 1)
        _ = slow
        await node.stop()
    }

    @Test("a notice of messages that were dropped in several rooms names none of them")
    func dropsInSeveralRooms() async throws {
        let node = try await TestNode.start {
            $0.writeLimit = 64 << 10
            $0.socketSendBuffer = 16 << 10
        }
        let slow = try join(node, ["live:a", "live:b"], receiveBuffer: 8 << 10)
        for _ in 0..<20 { for room in ["live:a", "live:b"] { await flood(node, room, 50) } }
        #expect(await node.metrics.dropped(.bestEffort, .slow) > 100)
        var notice = ""
        while !notice.contains(#""dropped":"#), let text = slow.text() { notice = text }
        #expect(notice.contains(#""dropped":"#) && !notice.contains("live:"), "\(notice)")
        await node.stop()
    }

    @Test("the kernel's send buffer and the write limit each have their effect", arguments: [false, true])
    func bufferLimits(isLarge: Bool) async throws {
        let node = try await TestNode.start {
            $0.socketSendBuffer = isLarge ? 512 << 10 : 16 << 10
            $0.writeLimit = isLarge ? 512 << 10 : 32 << 10
        }
        let slow = try join(node, ["live:a"], receiveBuffer: 8 << 10)
        await flood(node, "live:a", 3000)
        let metrics = await node.metrics
        if isLarge {
            #expect(metrics.bytesOut > 256 << 10)
            #expect(metrics.queuedBytes > 128 << 10 && metrics.queuedBytes <= 512 << 10)
        } else {
            #expect(metrics.bytesOut < 192 << 10)
            #expect(metrics.queuedBytes > 8 << 10 && metrics.queuedBytes <= 32 << 10)
        }
        _ = slow
        await node.stop()
    }

    @Test("the number of waiting messages is bounded too")
    func messageLimit() async throws {
        let node = try await TestNode.start {
            $0.socketSendBuffer = 16 << 10
            $0.writeMessages = 10
        }
        let slow = try join(node, ["live:a"], receiveBuffer: 8 << 10)
        await flood(node, "live:a", 1000)
        let metrics = await node.metrics
        #expect(metrics.queuedBytes > 0 && metrics.queuedBytes <= 10 * 1200)
        _ = slow
        await node.stop()
    }

    @Test("reading pauses at max_queue unanswered requests, and resumes with the replies")
    func inboundStops() async throws {
        let node = try await TestNode.start { $0.maxQueue = 4 }
        let client = try RawClient(port: node.port)
        _ = client.connect()
        await node.onLoop { broker, _ in broker.isSilent = true }
        let filler = String(repeating: "y", count: 20_000)
        var accepted = 0
        var count = 0
        var rest: [UInt8] = []
        // Sends as much as TCP accepts, until backpressure stops the sender.
        for id in 2..<3000 {
            let frame = RawClient.frame("{\"id\":\(id),\"publish\":{\"channel\":\"a\",\"data\":\"\(filler)\"}}")
            var sent = client.sendWithoutWaiting(frame)
            for _ in 0..<20 where sent < 0 {
                try await Task.sleep(for: .milliseconds(10))
                sent = client.sendWithoutWaiting(frame)
            }
            if sent < 0 { break }
            accepted += sent
            count += 1
            if sent < frame.count {
                rest = Array(frame[sent...])
                break
            }
        }
        #expect(count < 2900)
        #expect(await node.eventually { broker, _ in broker.silenced.count >= 4 })
        #expect(await node.onLoop { broker, _ in broker.silenced.count } == 4)
        #expect(await node.metrics.readPauses >= 1)
        #expect(await node.metrics.bytesIn < 512 << 10)
        // Once replies flow, everything that was sent is handled in order.
        await node.onLoop { broker, _ in
            broker.isSilent = false
            for token in broker.silenced { broker.directives.append(.published(token, .failure(.noQuorum))) }
            broker.silenced = []
        }
        let pending = rest
        let sender = Task.detached { client.send(pending) }
        for id in 2..<(2 + count) {
            let text = client.text() ?? ""
            #expect(text.hasPrefix("{\"id\":\(id),"))
            if !text.hasPrefix("{\"id\":\(id),") { break }
        }
        #expect(await sender.value)
        await node.stop()
    }

    @Test("one frame with many commands is held back in the middle")
    func batchStops() async throws {
        let node = try await TestNode.start { $0.maxQueue = 3 }
        let client = try RawClient(port: node.port)
        _ = client.connect()
        let commands = (2...60).map { "{\"id\":\($0),\"publish\":{\"channel\":\"a\",\"data\":\($0)}}" }
        client.say(commands.joined(separator: "\n"))
        for id in 2...60 {
            #expect(client.text()?.hasPrefix("{\"id\":\(id),\"publish\":{\"offset\":\(id - 1)") == true)
        }
        await node.stop()
    }

    @Test("a node that is backed up reads one request at a time, and tells refused clients when to resume")
    func backedUp() async throws {
        let node = try await TestNode.start { _ in }
        let client = try RawClient(port: node.port)
        _ = client.connect()
        await node.onLoop { broker, _ in (broker.isSilent, broker.isBackedUp) = (true, true) }
        client.say((2...3).map { #"{"id":\#($0),"publish":{"channel":"a","data":1}}"# }.joined(separator: "\n"))
        for _ in 0..<1000 where await node.metrics.readPauses == 0 { try await Task.sleep(for: .milliseconds(10)) }
        try #require(await node.onLoop { broker, _ in broker.silenced.count } == 1)
        await node.onLoop { broker, _ in
            broker.isSilent = false
            broker.directives.append(.published(broker.silenced[0], .failure(.busy)))
        }
        #expect(client.text()?.contains(#""code":111"#) == true)
        #expect(client.text()?.hasPrefix(#"{"id":3,"publish""#) == true)
        await node.onLoop { broker, _ in broker.isBackedUp = false }
        #expect(client.text() == #"{"push":{"drain":{}}}"#)
        await node.stop()
    }

    @Test("each reply frees a slot for another request, whatever its kind")
    func repliesFreeSlots() async throws {
        var closed = GatewayNamespace(prefix: Array("closed:".utf8))
        closed.anonymousPublish = false
        let node = try await TestNode.start { [closed] in
            $0.maxQueue = 2
            $0.namespaces = [closed]
        }
        let client = try RawClient(port: node.port)
        _ = client.connect()
        for id in 12...17 {
            let reply = client.ask("{\"id\":\(id),\"publish\":{\"channel\":\"closed:a\",\"data\":1}}", id: id)
            #expect(reply.contains("\"code\":103"), "\(id)")
        }
        for id in 2...7 {
            let reply = client.ask("{\"id\":\(id),\"history\":{\"channel\":\"a\",\"limit\":1}}", id: id)
            #expect(reply.contains("\"history\""), "\(id)")
        }
        let plain = try RawClient(port: node.port)
        #expect(plain.upgrade("/ws") == 101)
        for _ in 1...6 {
            plain.say(#"{"content":1,"user":"u","room":"closed:a"}"#)
            #expect(plain.text()?.contains("\"code\":103") == true)
        }
        for id in 1...6 {
            plain.say("{\"content\":1,\"user\":\"u\",\"room\":\"a\",\"id\":\(id)}")
            #expect(plain.text()?.hasPrefix("{\"type\":\"ack\",\"id\":\(id)") == true)
        }
        await node.stop()
    }

    @Test("a message past its time to live is not delivered, and counted by reason")
    func stale() async throws {
        let node = try await TestNode.start()
        let client = try join(node, ["a"])
        await node.onLoop { broker, _ in broker.publishTimestampShift = 5000 }
        await node.publish("a", "1", timeToLive: 1000)
        await node.publish("a", "2", timeToLive: 60_000)
        await node.publish("a", "3")
        #expect(client.text()?.contains("\"data\":2,") == true)
        #expect(client.text()?.contains("\"data\":3,") == true)
        #expect(await node.metrics.dropped(.guaranteed, .stale) == 1)
        let late = try RawClient(port: node.port)
        _ = late.connect()
        let reply = late.ask(#"{"id":2,"subscribe":{"channel":"a","recover":true,"offset":0,"epoch":"abc1"}}"#, id: 2)
        #expect(!reply.contains("\"data\":1,") && reply.contains("\"data\":2,"))
        #expect(await node.metrics.dropped(.guaranteed, .stale) == 2)
        await node.stop()
    }

    @Test("messages queued before a client left a room are not delivered after it rejoins")
    func rejoin() async throws {
        let node = try await TestNode.start {
            $0.writeLimit = 64 << 10
            $0.socketSendBuffer = 16 << 10
        }
        let slow = try join(node, ["a"], receiveBuffer: 8 << 10)
        await flood(node, "a", 300)
        slow.say(#"{"id":5,"unsubscribe":{"channel":"a"}}"#)
        #expect(
            await node.eventually { broker, _ in broker.rooms[1].live.isEmpty && broker.rooms[1].paused.count <= 1 }
        )
        slow.say(#"{"id":6,"subscribe":{"channel":"a"}}"#)
        #expect(await node.eventually { broker, _ in broker.rooms[1].live.count == 1 })
        await flood(node, "a", 1)
        var isAfterReply = false
        var late: [Int] = []
        while let text = slow.text() {
            if text.hasPrefix("{\"id\":6") { isAfterReply = true }
            if isAfterReply, let n = number(text) {
                late.append(n)
                break
            }
        }
        #expect(late == [0])
        #expect(await node.eventually { _, edge in edge.metrics.queuedBytes == 0 })
        await node.stop()
    }
}
