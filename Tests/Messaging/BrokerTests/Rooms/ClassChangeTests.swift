import Foundation
import Hubs
import Primitives
import Rooms
import Testing

/// What a hub does when a room with a subscriber starts or stops being stored.
@Suite struct ClassChangeTests {
    private let stored = NamespaceTable([NamespacePolicy()])
    private let bestEffort = NamespaceTable([NamespacePolicy(deliveryClass: .bestEffort)])
    /// What the backplane of Redis mode says of a best-effort room.
    private let channel = RoomHead(epoch: 0, first: 1, next: 1)

    // MARK: No longer stored

    @Test("a room stays stored for accepted publishes, and a minute more for a session that lags", arguments: [2, 1])
    func overlap(window: Int) {
        let scene = HubScene()
        scene.subscribe(SubscribeOptions(ackWindow: UInt32(window)))
        scene.deliver(6..<8)
        scene.hub.follow(bestEffort)
        scene.wait(milliseconds: 9900)
        scene.expect(window == 1 ? "started after 5 []; messages [6]" : "started after 5 []; messages [6, 7]")
        scene.wait(milliseconds: 100)
        scene.answerRead()
        if window == 1 { scene.wait(milliseconds: 59_900) }
        scene.expect("look up")
        scene.wait(milliseconds: 100)
        scene.expect(window == 1 ? "dropped 1; resubscribe; unregister" : "resubscribe; unregister")
    }

    @Test("in Redis mode, it stays stored until no node has stored a message for half a minute")
    func lateNodes() {
        let scene = HubScene()
        scene.subscribe()
        scene.hub.follow(bestEffort, isAgreed: false)
        scene.wait(milliseconds: 29_900)
        scene.deliver(6..<7)
        scene.wait(milliseconds: 29_900)
        scene.deliver(0..<1, epoch: 0)
        scene.expect("started after 5 []; broadcast 6; broadcast 0")
        scene.wait(milliseconds: 100)
        scene.answerRead()
        scene.wait(milliseconds: 0)
        scene.expect("look up; resubscribe; unregister")
    }

    @Test("a node that was cut off first gets what was stored meanwhile")
    func cutOff() {
        let scene = HubScene()
        scene.subscribe()
        scene.hub.follow(bestEffort)
        scene.wait(milliseconds: 10_000)
        scene.answerRead(failure: .noQuorum)
        scene.wait(milliseconds: 100_000)
        scene.head.next = 8
        scene.answerRead()
        for _ in 1...2 { scene.wait(milliseconds: 100_000) }
        scene.expect("started after 5 []; 3 × look up")
        scene.deliver(6..<8)
        scene.answerRead()
        scene.wait(milliseconds: 0)
        scene.expect("broadcast 6; broadcast 7")
        stopStoring(scene, after: 10_000)
    }

    @Test("on a standby, it stays stored until the promotion")
    func standby() {
        let scene = HubScene()
        scene.hub.writeRefusal = .standby(primary: "p")
        scene.subscribe()
        scene.hub.follow(bestEffort)
        for _ in 1...3 { scene.wait(milliseconds: 100_000) }
        scene.expect("started after 5 []")
        scene.hub.writeRefusal = nil
        stopStoring(scene, after: 10_000)
    }

    private func stopStoring(_ scene: HubScene, after milliseconds: UInt64) {
        scene.wait(milliseconds: milliseconds)
        scene.answerRead()
        scene.wait(milliseconds: 0)
        scene.expect("look up; resubscribe; unregister")
    }

    /// The session has the messages up to 5, and has been told to resubscribe.
    private func unstored(isRedis: Bool = false) -> HubScene {
        let scene = HubScene()
        scene.subscribe()
        scene.expect("started after 5 []")
        scene.hub.follow(bestEffort, isAgreed: !isRedis)
        stopStoring(scene, after: 30_000)
        return scene
    }

    private func confirm(_ scene: HubScene, isRedis: Bool) {
        if isRedis { scene.reportStream(upTo: scene.head.next - 1) }
        scene.hub.receive(.registered(scene.room, head: isRedis ? channel : scene.head, live: true))
    }

    @Test(
        "a message that is stored while a client resubscribes makes the room stored again",
        arguments: [true, false],
        [nil, Position(epoch: 5, offset: 5)]
    )
    func storedDuringRenewal(isRedis: Bool, position: Position?) {
        let scene = unstored(isRedis: isRedis)
        scene.head.next = 8
        scene.hub.subscribe(scene.token, room: scene.room, options: SubscribeOptions(recover: position))
        confirm(scene, isRedis: isRedis)
        scene.wait(milliseconds: 0)
        scene.answerReads()
        scene.wait(milliseconds: 0)
        #expect(scene.takeOutput().hasSuffix("unregister; register"))
        confirm(scene, isRedis: false)
        scene.answerRead()
        scene.expect("read 1000 from 6; \(position == nil ? "started" : "recovered") after 5 [6, 7]")
        stopStoring(scene, after: 30_000)
        scene.hub.subscribe(scene.token, room: scene.room, options: SubscribeOptions())
        confirm(scene, isRedis: isRedis)
        guard case .subscribed(_, _, .success(let result))? = scene.hub.directives.last else {
            return #expect(Bool(false))
        }
        #expect(!result.isStored && !result.wasRecovering)
    }

    @Test("so does the first message of a new epoch", arguments: [1, 2] as [UInt64])
    func newEpochDuringRenewal(next: UInt64) {
        let scene = unstored()
        scene.head = RoomHead(epoch: 4, first: 1, next: next)
        scene.subscribe()
        scene.wait(milliseconds: 0)
        scene.expect(next == 1 ? "started after 0 []" : "unregister; register")
    }

    @Test("a client that was told what it has missed does not make the room stored again")
    func droppedBeforeRenewal() {
        let scene = unstored()
        scene.hub.rewindRenewal(scene.session, scene.room, nextOffset: 4)
        #expect(scene.hub.roomsWithoutPosition(of: scene.session).isEmpty)
        scene.subscribe()
        scene.expect("started after 0 []")
    }

    @Test("a client that resubscribes without an owner keeps its position, whatever the messages' times")
    func renewalWithoutOwner() {
        let scene = unstored()
        scene.head = unknown
        scene.subscribe()
        scene.head = RoomHead(epoch: 5, first: 3, next: 8)
        scene.hub.receive(.resumed(scene.room, epoch: 5, next: 8))
        #expect(renew(scene) == "started after 5 [6, 7]")
    }

    @Test("the room stays stored through a new epoch, until its subscriptions are renewed", arguments: [true, false])
    func newEpoch(isBeforeReload: Bool) {
        let scene = HubScene()
        scene.subscribe()
        if !isBeforeReload { scene.hub.follow(bestEffort) }
        scene.hub.receive(.roomReset(scene.room, EpochChange(newAfter: Position(epoch: 6, offset: 5))))
        scene.hub.subscribe(scene.token, room: scene.room, options: SubscribeOptions(timeout: .endless))
        if isBeforeReload { scene.hub.follow(bestEffort) }
        let isAsked = scene.hub.requests.contains { if case .register(_, _, _, _, true) = $1 { true } else { false } }
        #expect(isAsked && scene.takeOutput().hasSuffix("unregister; register"))
        scene.head = RoomHead(epoch: 6, first: 3, next: 8)
        scene.wait(milliseconds: 10_000)
        scene.hub.receive(.registered(scene.room, head: scene.head, live: true))
        scene.answerReads()
        scene.wait(milliseconds: 9900)
        scene.expect("look up; read 1000 from 6; started after 5 [6, 7]")
        stopStoring(scene, after: 100)
        scene.subscribe()
        scene.expect("started after 0 []")
    }

    @Test("a room whose registration has no answer yet changes at once")
    func unanswered() {
        let scene = HubScene()
        scene.hub.subscribe(scene.token, room: scene.room, options: SubscribeOptions())
        scene.hub.follow(bestEffort)
        scene.wait(milliseconds: 0)
        scene.expect("register; unregister; register")
    }

    @Test("best-effort messages do not overtake a slow session's backlog")
    func overtaking() {
        let scene = HubScene()
        scene.subscribe()
        scene.hub.pause(scene.session, 0, nextOffset: 5)
        scene.hub.sessionWritable(scene.session)
        scene.hub.follow(bestEffort)
        scene.deliver(0..<1, epoch: 0)
        scene.expect("started after 5 []; broadcast 0; dropped 1; read 1000 from 5")
        scene.answerRead()
        scene.deliver(0..<1, epoch: 0)
        scene.expect("messages [5]; broadcast 0; messages [0]")
    }

    // MARK: Stored, in Redis mode

    private let guessed = " with unrecoverable gap 0...0"

    /// A session has been in a best-effort room for 100 s, since `second`.
    private func joined(at second: UInt64, head: RoomHead, streamEnd: UInt64? = nil) -> HubScene {
        let scene = HubScene { $0.namespaces = bestEffort }
        scene.wait(milliseconds: second * 1000)
        scene.hub.subscribe(scene.token, room: scene.room, options: SubscribeOptions())
        scene.expect("register")
        if let streamEnd { scene.reportStream(upTo: streamEnd) }
        scene.hub.receive(.registered(scene.room, head: head, live: true))
        scene.wait(milliseconds: 100_000)
        scene.expect("started after 0 []")
        return scene
    }

    /// The session has joined 30 s after `second`, which is where a node without a `streamEnd` starts.
    private func reload(joinedAt second: UInt64, streamEnd: UInt64? = nil, stream: RoomHead) -> HubScene {
        let scene = joined(at: second + 30, head: channel, streamEnd: streamEnd)
        scene.head = stream
        scene.hub.follow(stored, isAgreed: false)
        scene.wait(milliseconds: 0)
        return scene
    }

    /// Lets the search finish, and returns what the renewed subscription starts with.
    private func renew(_ scene: HubScene) -> String {
        for _ in 0..<8 where scene.hub.roomCount > 0 {
            scene.answerRead()
            scene.wait(milliseconds: 0)
        }
        #expect(scene.takeOutput().hasSuffix("resubscribe; unregister"))
        scene.subscribe()
        scene.answerReads()
        return scene.takeOutput().components(separatedBy: "; ").last ?? ""
    }

    @Test(
        "a session gets what other nodes have stored since it joined, whatever the clocks say",
        arguments: [0, 9, 21]
    )
    func skewedClocks(end: UInt64) {
        let scene = reload(joinedAt: 15, streamEnd: end, stream: RoomHead(epoch: 5, first: 1, next: 22))
        #expect(renew(scene) == "started after \(end) \(Array(end + 1..<22))")
    }

    @Test(
        "if Redis has lost messages since, it gets all those of the new epoch",
        arguments: [
            (nil, 0), (Position(epoch: 5, offset: 7), 7), (.init(epoch: 5, offset: 10), 9),
            (.init(epoch: 6, offset: 4), 0),
        ] as [(Position?, UInt64)]
    )
    func lossAfterJoining(formerEnd: Position?, start: UInt64) {
        let scene = reload(joinedAt: 15, streamEnd: 9, stream: RoomHead(epoch: 8, first: 1, next: 12))
        if let formerEnd { scene.lineage.close(at: formerEnd) }
        #expect(renew(scene) == "started after \(start) \(Array(start + 1..<12))")
    }

    @Test("a loss while it resubscribes skips none of the new epoch's messages either")
    func lossDuringRenewal() {
        let scene = joined(at: 0, head: RoomHead(epoch: 5, first: 0, next: 6))
        scene.hub.follow(stored)
        scene.wait(milliseconds: 0)
        scene.hub.subscribe(scene.token, room: scene.room, options: SubscribeOptions())
        scene.head = RoomHead(epoch: 6, first: 1, next: 7)
        scene.hub.receive(.registered(scene.room, head: scene.head, live: true, former: [.init(epoch: 5, end: 3)]))
        scene.answerRead()
        #expect(scene.takeOutput().hasSuffix("started after 3 [4, 5, 6]"))
    }

    @Test("if Redis could not be read when it joined, it gets the last 30 s too, and a gap", arguments: 1...23)
    func earlyNodes(joined: UInt64) {
        let scene = reload(joinedAt: joined, stream: RoomHead(epoch: 5, first: 1, next: 22))
        let first = min(joined, 22)
        #expect(renew(scene) == "started after \(first - 1) \(Array(first..<22))" + (first > 1 ? guessed : ""))
    }

    @Test("it is told of what retention has removed")
    func retention() {
        let trimmed = reload(joinedAt: 1, streamEnd: 0, stream: RoomHead(epoch: 5, first: 3, next: 5))
        #expect(renew(trimmed) == "started after 2 [3, 4] with trimmed gap 1...2")
        let empty = reload(joinedAt: 1, stream: RoomHead(epoch: 5, first: 1, next: 1))
        #expect(renew(empty) == "started after 0 []")
    }

    @Test("the search outlasts an outage, another reload and a new epoch")
    func interruptions() {
        let scene = reload(joinedAt: 19, stream: RoomHead(epoch: 4, first: 1, next: 3))
        scene.answerRead(failure: .busy)
        scene.wait(milliseconds: 900)
        scene.deliver(0..<1, epoch: 0)
        scene.expect("read 1 from 1; broadcast 0")
        #expect(scene.hub.roomsWithoutPosition(of: scene.session) == [scene.room])
        scene.wait(milliseconds: 99_100)
        scene.answerRead()
        scene.hub.follow(NamespaceTable([NamespacePolicy(retentionCount: 99)]), isAgreed: false)
        scene.wait(milliseconds: 0)
        scene.head = RoomHead(epoch: 5, first: 1, next: 22)
        #expect(renew(scene) == "started after 18 [19, 20, 21]" + guessed)
    }

    @Test("a node that was cut off delivers what was stored before the class changed back")
    func changedBack() {
        let scene = reload(joinedAt: 19, streamEnd: 18, stream: RoomHead(epoch: 5, first: 1, next: 22))
        scene.answerRead(failure: .busy)
        scene.hub.follow(bestEffort, isAgreed: false)
        scene.wait(milliseconds: 0)
        #expect(renew(scene) == "started after 18 [19, 20, 21]")
        scene.wait(milliseconds: 30_000)
        scene.answerRead()
        scene.wait(milliseconds: 0)
        scene.expect("look up; resubscribe; unregister")
    }

    @Test("a consumer that comes during the search waits for it")
    func newConsumer() throws {
        let scene = reload(joinedAt: 29, streamEnd: 1, stream: RoomHead(epoch: 5, first: 1, next: 2))
        let token = RequestToken(session: try #require(scene.hub.openSession()), command: 1)
        scene.hub.subscribe(token, room: scene.room, options: SubscribeOptions(ackWindow: 1))
        scene.answerRead()
        scene.wait(milliseconds: 0)
        scene.hub.receive(.registered(scene.room, head: scene.head, live: true))
        scene.expect("read 1 from 1; resubscribe; started after 1 []; unregister; register")
    }

    @Test(
        "a node that has missed both reloads delivers what was stored, and then returns to best effort",
        arguments: [(18, 18, 18), (nil, 0, 0), (nil, nil, 18)] as [(UInt64?, UInt64?, UInt64)]
    )
    func missedReloads(endWhenJoining: UInt64?, laterEnd: UInt64?, start: UInt64) {
        let scene = joined(at: 49, head: channel, streamEnd: endWhenJoining)
        scene.head = RoomHead(epoch: 5, first: 1, next: 22)
        if let laterEnd { scene.reportStream(upTo: laterEnd) }
        scene.wait(milliseconds: 0)
        scene.expect("")
        for _ in 1...2 { scene.reportStream(upTo: 21) }
        scene.wait(milliseconds: 0)
        scene.expect("read 1 from 1")
        #expect(renew(scene) == "started after \(start) \(Array(start + 1..<22))" + (laterEnd == nil ? guessed : ""))
        scene.reportStream(upTo: 200)
        scene.wait(milliseconds: 29_900)
        scene.expect("")
        scene.wait(milliseconds: 100)
        scene.answerRead()
        scene.wait(milliseconds: 0)
        scene.expect("look up; resubscribe; unregister")
    }

    @Test("what was delivered while the room was stored does not count as missed")
    func deliveredBefore() throws {
        let scene = HubScene()
        scene.subscribe()
        scene.hub.follow(bestEffort, isAgreed: false)
        scene.wait(milliseconds: 30_000)
        scene.answerRead()
        // A subscription that has not started keeps the room in the hub.
        let token = RequestToken(session: try #require(scene.hub.openSession()), command: 1)
        scene.hub.subscribe(token, room: scene.room, options: SubscribeOptions(fromBeginning: true, timeout: .endless))
        scene.wait(milliseconds: 60_000)
        scene.reportStream(upTo: 5)
        scene.hub.receive(.registered(scene.room, head: channel, live: true))
        #expect(scene.takeOutput().hasSuffix("resubscribe; started after 0 []; unregister; register"))
        scene.reportStream(upTo: 5)
        scene.wait(milliseconds: 0)
        scene.expect("")
    }

    // MARK: Stored, while the node was cut off

    /// What a relay without an owner says of a best-effort room.
    private let unknown = RoomHead(epoch: 0, first: 0, next: 0)

    @Test("a session that joined without an owner gets what was stored since", arguments: ["before", "after", "never"])
    func joinedCutOff(learnsOfClass: String) {
        let scene = joined(at: 19, head: unknown)
        scene.head = RoomHead(epoch: 5, first: 1, next: 22)
        if learnsOfClass == "before" { scene.hub.follow(stored) }
        scene.hub.receive(.resumed(scene.room, epoch: 5, next: 21))
        scene.deliver(21..<22)
        if learnsOfClass == "after" { scene.hub.follow(stored) }
        #expect(!scene.takeOutput().contains("broadcast"))
        scene.wait(milliseconds: 0)
        #expect(renew(scene) == "started after 18 [19, 20, 21]")
        guard learnsOfClass == "never" else { return }
        scene.wait(milliseconds: 10_000)
        scene.answerRead()
        scene.wait(milliseconds: 0)
        scene.expect("look up; resubscribe; unregister")
    }

    @Test("a session is left alone if nothing stored is missing", arguments: [0, 1] as [UInt64])
    func nothingMissing(next: UInt64) {
        let scene = joined(at: 19, head: RoomHead(epoch: 5 * next, first: 0, next: next))
        scene.hub.receive(.resumed(scene.room, epoch: 5, next: 1))
        scene.deliver(1..<2)
        scene.hub.receive(.roomReset(scene.room, EpochChange(newAfter: Position(epoch: 6, offset: 1))))
        scene.hub.receive(.resumed(scene.room, epoch: 6, next: 9))
        scene.expect("broadcast 1")
    }

    @Test("a session is told of stored messages that expired before its node learned of the class")
    func expiredCutOff() {
        let scene = joined(at: 0, head: RoomHead(epoch: 5, first: 0, next: 1))
        scene.head = RoomHead(epoch: 5, first: 3, next: 5)
        scene.hub.receive(.resumed(scene.room, epoch: 5, next: 3))
        scene.deliver(3..<5)
        scene.expect("resubscribe; unregister")
        scene.subscribe()
        scene.answerRead()
        guard case .subscribed(_, _, .success(let result))? = scene.hub.directives.last else {
            return #expect(Bool(false))
        }
        #expect(result.wasRecovering, "stock SDKs only show that")
        scene.expect("read 1000 from 1; started after 2 [3, 4] with trimmed gap 1...2")
    }

    @Test("a renewal that fails can be retried, even if the class has changed back", arguments: [true, false])
    func retriedRenewal(isStillStored: Bool) {
        let scene = joined(at: 0, head: RoomHead(epoch: 5, first: 0, next: 3))
        scene.head = RoomHead(epoch: 5, first: 1, next: 5)
        scene.hub.follow(stored)
        scene.wait(milliseconds: 0)
        scene.hub.subscribe(scene.token, room: scene.room, options: SubscribeOptions())
        scene.wait(milliseconds: 50_000)
        scene.expect("resubscribe; unregister; register; noQuorum; unregister")
        if !isStillStored { scene.hub.follow(bestEffort) }
        scene.wait(milliseconds: 50_000)
        scene.subscribe()
        scene.answerRead()
        scene.expect("read 1000 from 3; started after 2 [3, 4]")
        scene.wait(milliseconds: 10_000)
        scene.expect(isStillStored ? "" : "look up")
    }

    @Test("a room stops waiting for a renewal when its client disconnects or takes too long", arguments: [true, false])
    func abandonedRenewal(disconnects: Bool) throws {
        let scene = joined(at: 0, head: RoomHead(epoch: 5, first: 0, next: 3))
        for namespaces in [stored, bestEffort] {
            scene.hub.follow(namespaces)
            scene.wait(milliseconds: 0)
        }
        if disconnects { scene.hub.closeSession(scene.session) }
        for _ in 1...2 { scene.wait(milliseconds: disconnects ? 10_000 : 60_000) }
        _ = scene.takeOutput()
        let token = RequestToken(session: try #require(scene.hub.openSession()), command: 1)
        scene.hub.subscribe(token, room: scene.room, options: SubscribeOptions())
        scene.hub.receive(.registered(scene.room, head: scene.head, live: true))
        scene.expect("started after 0 []; register")
    }

    @Test("a client stays on a cut-off node until its renewal has started, or it has left", arguments: 0...2)
    func endOfRenewal(end: Int) {
        let scene = joined(at: 0, head: RoomHead(epoch: 5, first: 0, next: 3))
        scene.head = RoomHead(epoch: 5, first: 1, next: 5)
        scene.hub.follow(stored)
        scene.wait(milliseconds: 0)
        scene.expect("resubscribe; unregister")
        if end == 0 { _ = scene.hub.unsubscribe(scene.session, room: scene.room) }
        scene.subscribe()
        if end == 1 { scene.answerRead() }
        scene.wait(milliseconds: 100_000)
        scene.hub.receive(.outage(lost: [PartitionID(0)], found: []))
        scene.wait(milliseconds: 0)
        let started = ["started after 4 []; stranded", "read 1000 from 3; started after 2 [3, 4]; stranded"]
        scene.expect(end < 2 ? started[end] : "read 1000 from 3")
    }

    @Test("a client that does not resubscribe within a minute loses its position, whatever others do")
    func lateRenewal() throws {
        let scene = joined(at: 0, head: RoomHead(epoch: 5, first: 0, next: 3))
        let other = RequestToken(session: try #require(scene.hub.openSession()), command: 1)
        scene.hub.subscribe(other, room: scene.room, options: SubscribeOptions())
        scene.head = RoomHead(epoch: 5, first: 1, next: 5)
        scene.hub.follow(stored)
        scene.wait(milliseconds: 0)
        scene.hub.subscribe(other, room: scene.room, options: SubscribeOptions())
        scene.wait(milliseconds: 50_000)
        #expect(scene.takeOutput().hasSuffix("noQuorum; unregister"))
        scene.wait(milliseconds: 20_000)
        scene.subscribe()
        scene.expect("started after 4 []")
    }

    @Test(
        "a position from an earlier time as a stored room only counts for a consumer",
        arguments: [nil, 9] as [UInt32?]
    )
    func outdatedPosition(window: UInt32?) {
        let scene = joined(at: 0, head: RoomHead(epoch: 5, first: 0, next: 3))
        scene.head = RoomHead(epoch: 5, first: 1, next: 6)
        scene.deliver(3..<5)
        for case .broadcast(_, let message) in scene.hub.directives { #expect(message.originalEpoch(in: 0) == 5) }
        scene.hub.follow(stored)
        scene.wait(milliseconds: 0)
        scene.expect("broadcast 3; broadcast 4; resubscribe; unregister")
        #expect(scene.hub.roomsWithoutPosition(of: scene.session) == [scene.room])
        scene.subscribe(SubscribeOptions(recover: Position(epoch: 5, offset: 2), ackWindow: window))
        scene.answerRead()
        #expect(scene.takeOutput().hasSuffix(window == nil ? "recovered after 4 [5]" : "recovered after 2 [3, 4, 5]"))
        scene.hub.receive(.roomReset(scene.room, EpochChange(newAfter: Position(epoch: 6, offset: 5))))
        #expect(scene.hub.roomsWithoutPosition(of: scene.session).isEmpty)
    }

    @Test("a client that is still resubscribing when the class changes back gets the stored messages")
    func changedBackDuringRenewal() {
        let scene = joined(at: 0, head: RoomHead(epoch: 5, first: 0, next: 3))
        scene.head = RoomHead(epoch: 5, first: 1, next: 5)
        for namespaces in [stored, bestEffort] {
            scene.hub.follow(namespaces)
            scene.wait(milliseconds: 200)
        }
        scene.expect("resubscribe; unregister")
        scene.subscribe()
        scene.answerRead()
        scene.expect("read 1000 from 3; started after 2 [3, 4]")
        scene.wait(milliseconds: 10_000)
        scene.answerRead()
        scene.wait(milliseconds: 0)
        scene.expect("look up; resubscribe; unregister")
    }
}
