import Hubs
import Primitives
import Rooms
import Testing

/// What a hub reads and delivers for one session, step by step.
@Suite struct HubDeliveryTests {
    private let consumer = SubscribeOptions(ackWindow: 2, consumer: [1])

    @Test("a subscription starts where its options say, and is told what is missing")
    func starts() {
        func after(_ offset: UInt64?, epoch: UInt64 = 5, latestOnly: Bool = false) -> SubscribeOptions {
            var options = SubscribeOptions(recover: offset.map { Position(epoch: epoch, offset: $0) })
            options.latestOnly = latestOnly
            return options
        }
        let anew = "started after 2 [3, 4, 5] with epoch gap 1...2"
        let latest = "recovered after 4 [5]"
        let cases: [(SubscribeOptions, String)] = [
            (after(nil), "started after 5 []"),
            (SubscribeOptions(fromBeginning: true), "read 1000 from 1; started after 2 [3, 4, 5]"),
            (SubscribeOptions(fromBeginning: true, ackWindow: 2), "read 1000 from 1; started after 2 [3, 4]"),
            (after(1), "read 1000 from 2; started after 2 [3, 4, 5] with trimmed gap 2...2"),
            (after(2), "read 1000 from 3; recovered after 2 [3, 4, 5]"),
            (after(5), "recovered after 5 []"),
            (after(6), "read 1000 from 7 with quorum; read 1000 from 1 with quorum; \(anew)"),
            (after(5, epoch: 4), "read 1000 from 1; \(anew)"),
            (after(nil, latestOnly: true), "read 1000 from 5; \(latest)"),
            (after(5, epoch: 4, latestOnly: true), "read 1000 from 5; \(latest)"),
            (after(5, latestOnly: true), "recovered after 5 []"),
            (after(6, latestOnly: true), "read 1000 from 7 with quorum; read 1000 from 5 with quorum; \(latest)"),
        ]
        for (options, expected) in cases {
            let scene = HubScene()
            scene.subscribe(options)
            scene.answerReads()
            scene.expect(expected)
        }
    }

    @Test("a subscriber that started on the answer to an earlier registration reads what the relay has skipped")
    func staleRegistration() {
        let scene = HubScene()
        scene.subscribe()
        scene.expect("started after 5 []")
        scene.head.next = 8
        scene.hub.receive(.registered(scene.room, head: scene.head, live: true))
        scene.answerReads()
        scene.deliver(8..<9)
        scene.expect("read 1000 from 6; messages [6, 7]; broadcast 8")
    }

    @Test("a subscriber that arrives after a broadcast between two turns starts once the edge has handled it")
    func broadcastBetweenTurns() {
        let scene = HubScene()
        scene.subscribe()
        scene.expect("started after 5 []")
        let late = scene.hub.openSession()!
        scene.deliver(6..<7)
        scene.hub.subscribe(RequestToken(session: late, command: 1), room: scene.room, options: SubscribeOptions())
        scene.hub.beginTurn()
        scene.expect("broadcast 6")
        scene.hub.beginTurn()
        scene.expect("started after 6 []")
    }

    @Test("a subscriber that started on the answer to an earlier registration resubscribes if the epoch has changed")
    func staleEpoch() {
        let scene = HubScene()
        scene.subscribe()
        scene.expect("started after 5 []")
        scene.hub.receive(.registered(scene.room, head: RoomHead(epoch: 6, first: 1, next: 2), live: true))
        scene.expect("resubscribe; unregister")
    }

    @Test("a failed first read refuses a subscription with a definite error, unless it has no timeout")
    func failedStart() {
        let cases: [(SubscribeOptions.Timeout, RequestError, String)] = [
            (.usual, .timeout, "noQuorum; unregister"), (.usual, .busy, "busy; unregister"),
            (.endless, .timeout, "read 1000 from 1"),
        ]
        for (timeout, error, expected) in cases {
            let scene = HubScene()
            scene.subscribe(SubscribeOptions(fromBeginning: true, timeout: timeout))
            scene.expect("read 1000 from 1")
            scene.answerRead(failure: error)
            scene.wait(milliseconds: 10)
            scene.expect(expected)
        }
    }

    @Test func `a new consumer waits for its own cursor, if an abandoned attempt has stored an earlier one`() {
        let scene = HubScene()
        scene.subscribe(consumer)
        scene.answerRead()
        scene.answerRead(cursor: 3)
        scene.expect("look up with quorum; urgent cursor 5; look up with quorum")
        scene.wait(milliseconds: 10)
        scene.answerRead(cursor: 5)
        scene.expect("urgent cursor 5; look up with quorum; started after 5 []")
    }

    @Test func `a new consumer starts at a later cursor that another attempt has stored first`() {
        let scene = HubScene()
        scene.subscribe(consumer)
        scene.answerRead()
        scene.expect("look up with quorum; urgent cursor 5; look up with quorum")
        scene.head.next = 7
        scene.deliver(6..<7)
        scene.answerRead(cursor: 6)
        scene.expect("recovered after 6 []")
    }

    @Test("a new cursor is sent again until it is stored or the subscription times out", arguments: [true, false])
    func newCursor(isStored: Bool) {
        let scene = HubScene()
        scene.subscribe(consumer)
        scene.answerReads()
        scene.expect("look up with quorum; urgent cursor 5; look up with quorum")
        scene.wait(milliseconds: 9999)
        scene.answerRead(cursor: isStored ? 5 : nil)
        scene.wait(milliseconds: 1)
        let end = isStored ? "started after 5 []" : "noQuorum; saveCursors(hub: 0, p0, a, token: 0); unregister"
        scene.expect("urgent cursor 5; look up with quorum; \(end)")
    }

    @Test("acknowledgements open the window and go to each new owner, and a failed read is retried")
    func acknowledgements() throws {
        let scene = HubScene()
        var options = consumer
        options.maxAttempts = 3
        scene.subscribe(options)
        scene.answerRead(cursor: 5)
        scene.expect("look up with quorum; recovered after 5 []")
        scene.head.next = 9
        scene.deliver(6..<9)
        scene.expect("messages [6, 7]")
        let position = Position(epoch: 5, offset: 6)
        for _ in 1...2 { try scene.hub.acknowledge(scene.session, room: scene.room, position: position) }
        scene.answerRead(failure: .timeout)
        scene.expect("cursor 6; urgent cursor 6; read 1 from 8")
        scene.wait(milliseconds: 10)
        scene.answerRead()
        scene.expect("read 1 from 8; messages [8]")
        for epoch: UInt64 in [4, 5] { scene.hub.receive(.resumed(scene.room, epoch: epoch, next: 9)) }
        scene.expect("cursor 6")
    }

    @Test("repeats and other epochs are ignored, and each gap is announced and counted")
    func gaps() {
        let scene = HubScene()
        scene.subscribe()
        scene.deliver(4..<7)
        scene.deliver(7..<8, epoch: 4)
        scene.deliver(9..<10)
        scene.hub.receive(.resumed(scene.room, epoch: 5, next: 12))
        scene.expect("started after 5 []; broadcast 6; trimmed gap 7...8; broadcast 9; trimmed gap 10...11")
        scene.hub.pause(scene.session, 0, nextOffset: 12)
        scene.deliver(12..<14)
        scene.head = RoomHead(epoch: 5, first: 13, next: 14)
        scene.wait(milliseconds: 10)
        scene.hub.sessionWritable(scene.session)
        scene.answerRead()
        scene.deliver(14..<15)
        scene.expect("read 1000 from 12; trimmed gap 12...12; messages [13]; broadcast 14")
        #expect(scene.hub.gapsAnnounced == 3)
    }

    @Test("a client that has to resubscribe keeps its position for a minute", arguments: [false, true])
    func renewal(isLate: Bool) {
        let scene = HubScene()
        scene.subscribe()
        scene.hub.receive(.roomReset(scene.room, EpochChange(newAfter: Position(epoch: 5, offset: 3))))
        scene.wait(milliseconds: isLate ? 60_000 : 59_999)
        scene.expect("started after 5 []; resubscribe; unregister")
        scene.subscribe()
        scene.answerReads()
        scene.expect(isLate ? "started after 5 []" : "read 1000 from 4; started after 3 [4, 5]")
    }

    @Test("a renewal includes what the connection has not sent, unless the history differs", arguments: [true, false])
    func unsent(sharesHistory: Bool) {
        for isQueued in [false, true] {
            let scene = HubScene()
            scene.subscribe()
            scene.expect("started after 5 []")
            let publication = Publication(offset: 6, timestamp: 0, body: [])
            scene.hub.receive(.publications(scene.room, epoch: 5, [publication]))
            scene.head = RoomHead(epoch: 6, first: 3, next: 8)
            let change = EpochChange(newAfter: Position(epoch: 6, offset: 6), sharesHistory: sharesHistory)
            scene.hub.receive(.roomReset(scene.room, change))
            if isQueued { scene.hub.rewindRenewal(scene.session, scene.room, nextOffset: 5) }
            scene.expect("broadcast 6; resubscribe; unregister")
            scene.subscribe()
            scene.answerReads()
            let first = !sharesHistory ? 7 : isQueued ? 5 : 6
            let gap = sharesHistory ? "" : " with epoch gap 0...0"
            scene.expect("read 1000 from \(first); started after \(first - 1) \(Array(first...7))\(gap)")
        }
    }

    @Test("if a second answer to a registration has another epoch, a client continues at its old offset")
    func secondAnswer() {
        let scene = HubScene()
        scene.subscribe()
        scene.head = RoomHead(epoch: 6, first: 3, next: 8)
        scene.hub.receive(.registered(scene.room, head: scene.head, live: true))
        scene.expect("started after 5 []; resubscribe; unregister")
        scene.subscribe()
        scene.answerReads()
        scene.expect("read 1000 from 6; started after 5 [6, 7]")
    }

    @Test("a renewal continues where it was if yet another epoch has begun", arguments: [true, false])
    func epochDuringRenewal(sharesHistory: Bool) {
        let scene = HubScene()
        scene.subscribe()
        scene.hub.receive(.roomReset(scene.room, EpochChange(newAfter: Position(epoch: 6, offset: 5))))
        scene.expect("started after 5 []; resubscribe; unregister")
        scene.head = RoomHead(epoch: 7, first: 1, next: 8)
        if sharesHistory { scene.lineage.close(at: Position(epoch: 6, offset: 6)) }
        scene.subscribe()
        scene.answerReads()
        let anew = "started after 0 \(Array(1...7)) with epoch gap 0...0"
        let rest = sharesHistory ? "read 1000 from 6; started after 5 [6, 7]" : anew
        scene.expect("read 1000 from 1; \(rest)")
    }

    @Test("a new cursor stays before a gap, and failures only grow until their message is acknowledged")
    func cursorDetails() throws {
        let scene = HubScene()
        scene.subscribe(SubscribeOptions(recover: Position(epoch: 5, offset: 1), ackWindow: 2, consumer: [1]))
        for _ in 1...2 { scene.answerRead() }
        scene.expect("look up with quorum; read 1000 from 2; urgent cursor 1; look up with quorum")
        scene.answerRead(cursor: 1)
        scene.expect("started after 2 [3, 4] with trimmed gap 2...2")
        for count in [2, 1] { _ = scene.hub.storeCursor(scene.session, 0, failures: FailedAttempts(count, at: 3)) }
        let count = try scene.hub.acknowledge(scene.session, room: scene.room, position: Position(epoch: 5, offset: 3))
        var failures: [UInt32] = []
        for case (_, .acknowledge(_, let update, _)) in scene.hub.requests {
            failures.append(update.details.failures.count)
        }
        expectSame(failures, [2, 2, 0])
        expectSame([count, scene.hub.gapsAnnounced], [1, 1])
    }

    @Test("a session that is behind keeps its position through another epoch's reply, a pause and a renewal")
    func behind() {
        let scene = HubScene()
        scene.subscribe()
        scene.head = RoomHead(epoch: 6, first: 3, next: 6)
        for next: UInt64 in [4, 6] {
            scene.hub.pause(scene.session, 0, nextOffset: next)
            scene.hub.sessionWritable(scene.session)
            scene.answerRead()
        }
        scene.hub.receive(.roomReset(scene.room, EpochChange(newAfter: Position(epoch: 6, offset: 5))))
        scene.expect("started after 5 []; 2 × read 1000 from 4; resubscribe; unregister")
        scene.subscribe()
        scene.answerReads()
        scene.expect("read 1000 from 4; started after 3 [4, 5]")
    }

    @Test("nothing that is meant for a former subscription or session reaches the next one in its slot")
    func reusedSlots() {
        let scene = HubScene()
        scene.subscribe(SubscribeOptions(fromBeginning: true))
        scene.hub.unsubscribe(scene.session, room: scene.room)
        scene.expect("read 1000 from 1; unregister")
        scene.subscribe(SubscribeOptions(fromBeginning: true))
        scene.answerRead()
        scene.hub.closeSession(scene.session)
        _ = scene.hub.openSession()
        scene.hub.subscribe(scene.token, room: scene.room, options: SubscribeOptions())
        scene.expect("read 1000 from 1; unregister")
    }

    @Test("an acknowledgement during a takeover's pause is sent when the pause ends")
    func pausedCursor() throws {
        let scene = HubScene()
        scene.subscribe(consumer)
        scene.answerRead(cursor: 5)
        scene.deliver(6..<7)
        scene.hub.follow(.paused)
        try scene.hub.acknowledge(scene.session, room: scene.room, position: Position(epoch: 5, offset: 6))
        scene.expect("look up with quorum; recovered after 5 []; messages [6]")
        scene.hub.follow(.cluster)
        scene.expect("register; cursor 6")
    }
}
