import Broker
import Hubs
import PeerProtocol
import Primitives
import Rooms
import TestKit
import Testing

/// What falls due at once is spread over turns. The tests count what a single turn has done.
@Suite(.ownThread(nice: 5)) struct WorkBudgetTests {
    private let limit = WorkScene.limit

    @Test("jobs wait in order, a turn renews only what clients wait for, and no share starves another")
    func shares() {
        let budget = WorkBudget(limit: 10)
        var done = ""
        for (share, names) in [(WorkBudget.Share.cleanup, "abcde"), (.replies, "123")] {
            for name in names {
                budget.perform(share) { _ in
                    done.append(name)
                    return 6
                }
            }
        }
        #expect(done == "ab12")
        #expect(budget.needsTurn)
        budget.renewForTurn()
        budget.resume()
        #expect(done == "ab123")
        #expect(!budget.needsTurn)
        budget.renewForTick()
        budget.resume()
        #expect(done == "ab123cd")
        budget.renewForTick()
        budget.perform(.cleanup) { _ in 10 }
        budget.resume()
        #expect(done == "ab123cde", "a new job does not overtake one that waits")
    }

    @Test("scheduled messages of all partitions share one budget, and keep their order")
    func releases() throws {
        let scene = try WorkScene()
        for number in 0..<1000 { scene.schedule("\(number / 50)", in: "room\(number % 50)", after: 100) }
        let step = scene.largestStep(of: { Int(scene.broker.counters.scheduledPublishes) }) {
            scene.cluster.run(milliseconds: 200)
        }
        #expect(step <= limit)
        #expect(scene.sum(\.scheduledCount) > 500)
        scene.cluster.run(milliseconds: 400)
        #expect(scene.broker.counters.scheduledPublishes == 1000)
        #expect(try scene.texts(in: "room7") == (0..<20).map { "\($0)" })
    }

    @Test("a partition with a flood of due messages does not hold up the reminder of another")
    func fairness() throws {
        let scene = try WorkScene()
        let others = (0..<12).map { "room\($0)" }
            .filter { scene.broker.partition(of: RoomName($0)) != scene.broker.partition(of: RoomName("flood")) }
        for number in 0..<1000 { scene.schedule("\(number)", in: "flood", after: 0) }
        for room in others { scene.schedule("x", in: room, after: 50) }
        scene.cluster.run(milliseconds: 100)
        #expect(scene.sum(\.scheduledCount) > 500)
        for room in others { #expect(try scene.texts(in: room) == ["x"]) }
    }

    @Test("an owner whose entries do not commit proposes no further releases")
    func stalled() throws {
        let scene = try WorkScene(nodes: 3, partitions: 1)
        for number in 0..<500 { scene.schedule("\(number)", in: "room", after: 50) }
        scene.cluster.settle()
        let owner = try #require(scene.cluster.owner(of: "room"))
        scene.cluster.blackhole(owner)
        scene.cluster.run(milliseconds: 250)
        scene.cluster.heal()
        let step = scene.largestStep(of: { scene.sum(at: owner, \.scheduledCount) }) {
            scene.cluster.run(milliseconds: 1000)
        }
        #expect(step <= limit)
        #expect(scene.sum(\.scheduledCount) == 0)
    }

    @Test("entries of many partitions that commit together are applied over several turns")
    func applying() throws {
        let scene = try WorkScene()
        for number in 0..<800 { scene.client.publish("room\(number)", "x") }
        let step = scene.largestStep(of: { scene.sum(\.roomCount) }) { scene.cluster.settle() }
        #expect(step == scene.states().map(\.roomCount).max())
        #expect(scene.sum(\.roomCount) == 800)
    }

    @Test("rows of tables expire a few at a time")
    func rows() throws {
        let scene = try WorkScene()
        for number in 0..<600 { scene.set("key", in: "table\(number)", TableTerms(timeToLive: 100)) }
        scene.cluster.settle()
        let step = scene.largestStep(of: { Int(scene.broker.counters.publishesAccepted) }) {
            scene.cluster.run(milliseconds: 700)
        }
        #expect(step <= limit)
        #expect(scene.sum(\.tableBytes) == 0)
    }

    @Test("messages expire a few rooms at a time")
    func expiry() throws {
        let scene = try WorkScene(nodes: 3, partitions: 2) { $0.housekeeping = .seconds(1) }
        for number in 0..<400 { scene.client.publish("short:\(number)", "x") }
        scene.cluster.settle()
        let step = scene.largestStep(of: { scene.sum(\.roomsTouched) }) { scene.cluster.run(milliseconds: 1800) }
        #expect(step < 2 * limit)
        #expect(scene.sum(\.retainedBytes) == 0)
        #expect(Set((1...3).map { scene.states(at: $0).map(\.digest) }).count == 1)
    }

    @Test("partitions take turns sweeping their logs and deleting their rooms")
    func cleanup() throws {
        let scene = try WorkScene {
            $0.housekeeping = .milliseconds(500)
            $0.cleanup = .seconds(1)
            $0.vacancy = .milliseconds(100)
            $0.registrationTime = .milliseconds(100)
        }
        for number in 0..<800 { for prefix in ["short:", "kept:"] { scene.client.publish("\(prefix)\(number)", "x") } }
        scene.cluster.settle()
        var before = scene.states()
        let floors = before.map(\.logFloor)
        for _ in 0..<300 {
            scene.cluster.run(milliseconds: 10)
            let after = scene.states()
            #expect(zip(before, after).count { $0.logFloor != $1.logFloor } <= 1)
            // The last job of a tick may exceed the budget.
            let ended = zip(before, after).map { $0.roomCount - $1.roomCount }
            #expect(ended.sorted().dropLast().reduce(0, +) < limit)
            before = after
        }
        #expect(scene.sum(\.roomCount) == 800)
        #expect(zip(before, floors).allSatisfy { $0.logFloor > $1 })
        #expect(try scene.texts(in: "kept:7") == ["x"])
    }

    @Test("a sweep through more rooms than one step takes keeps every message")
    func longSweep() throws {
        let scene = try WorkScene(partitions: 1) { ($0.cleanup, $0.batchBytes) = (.seconds(1), 4096) }
        for number in 0..<5000 { scene.client.publish("room\(number / 2)", "\(number)") }
        scene.client.perform(.clear(RoomName("room0")))
        scene.cluster.settle()
        let end = scene.states()[0].applied
        scene.cluster.run(milliseconds: 500)
        let state = scene.states()[0]
        #expect(state.logFloor > end)
        #expect(
            (1..<2500).allSatisfy { state.head(of: RoomName("room\($0)")).first == 1 }
        )
    }

    // MARK: Crowds

    private func askForPage(_ scene: WorkScene, at node: Int, _ number: UInt64) {
        let token = RequestToken(session: scene.client.session, command: number)
        scene.cluster.broker(node).hub.table(token, query: TableQuery(room: RoomName("table"), limit: 1000))
    }

    @Test("a crowd that opens a table shares few pages, gets them over many turns, and none that is outdated")
    func pages() throws {
        let scene = try WorkScene(nodes: 3, partitions: 1)
        let cluster = scene.cluster
        for number in 0..<200 { scene.set("key\(number)", in: "table") }
        cluster.settle()
        let node = try #require(cluster.owner(of: "table")) % 3 + 1
        var sent = 0
        var largest = 0
        var rows: [UInt64: Int] = [:]
        cluster.change = { _, message in if case .channelReply = message { sent += 1 } }
        cluster.onTurn = { _, output in
            let before = rows.count
            for case .channels(let token, .success(.table(let page))) in output.edge {
                rows[token.command] = page.publications.count
            }
            largest = max(largest, rows.count - before)
        }
        for number: UInt64 in 0..<500 { askForPage(scene, at: node, number) }
        cluster.settle(times: 100)
        scene.set("late", in: "table")
        cluster.settle(times: 20)
        askForPage(scene, at: node, 500)
        cluster.settle()
        #expect(rows.count == 501 && rows[499] == 200 && rows[500] == 201)
        #expect(sent < 20)
        #expect(largest == 1)
    }

    @Test("everybody who waits for a page hears that the table has no owner, and can ask again later")
    func pagesWithoutOwner() throws {
        let scene = try WorkScene(nodes: 3, partitions: 1)
        for isCutOff in [true, false] {
            if isCutOff { scene.cluster.blackhole(1) } else { scene.cluster.heal() }
            if !isCutOff { scene.cluster.run(milliseconds: 3000) }
            for number: UInt64 in 0..<100 { askForPage(scene, at: 1, number) }
            scene.cluster.run(milliseconds: isCutOff ? 4000 : 100)
            MiniClient.deliver(scene.cluster, [scene.client])
            #expect(scene.client.channels.values.count { ((try? $0.get()) == nil) == isCutOff } == 100)
        }
    }

    @Test("a crowd gets its pages of a history over many turns")
    func histories() throws {
        let scene = try WorkScene()
        for number in 0..<200 { scene.client.publish("room", "\(number)") }
        scene.cluster.settle()
        _ = scene.cluster.takeEdge(1)
        for _ in 0..<50 { _ = scene.client.history("room", limit: 1000) }
        let step = scene.largestStep(of: { scene.cluster.edge[NodeID(1)]?.count ?? 0 }) { scene.cluster.settle() }
        #expect(step == 1)
        #expect(scene.cluster.takeEdge(1).count == 50)
    }

    @Test("connections that end together leave their rooms over many turns, and keep no new one out")
    func departures() throws {
        let scene = try WorkScene { $0.hub.maxSessions = 41 }
        let hub = scene.broker.hub
        let clients = (0..<40).map { _ in MiniClient(scene.cluster, on: 1) }
        for (number, client) in clients.enumerated() { for room in 0..<40 { client.subscribe("\(number):\(room)") } }
        scene.cluster.run(milliseconds: 20)
        for client in clients { client.close() }
        #expect(hub.roomCount == 39 * 40)
        #expect(hub.openSession() != nil)
        #expect(hub.openSession() != nil)
        #expect(hub.roomCount == 38 * 40)
        let step = scene.largestStep(of: { hub.roomCount }) { scene.cluster.settle() }
        #expect(step == 40)
        #expect(hub.roomCount == 0)
        #expect(hub.sessionCount == 3)
    }

    @Test("the members of a lost node leave a few at a time")
    func lostMembers() throws {
        let scene = try PresenceScene { $0.hub.workLimit = WorkScene.limit }
        let (owner, one, _) = try scene.nodes(of: "hall")
        let watcher = scene.visit("watcher", "hall", on: owner, watches: true)
        // Once the node has the room, subscribes need not wait for their turn.
        scene.visit("guest0", "hall", on: one)
        scene.run(milliseconds: 50)
        for number in 1..<300 { scene.visit("guest\(number)", "hall", on: one) }
        scene.run(milliseconds: 200)
        _ = watcher.takeEvents()
        scene.kill(one)
        let leaves = (0..<400).map { _ in
            scene.run(milliseconds: 10)
            return watcher.takeEvents().count
        }
        #expect(leaves.reduce(0, +) == 300)
        #expect(leaves.allSatisfy { $0 <= 2 * limit })
    }

    @Test("a publish costs about the same with 10 namespaces as with 2,000")
    func namespaces() {
        let hubs = [10, 2000].map { count in
            let prefixes = (0..<count).map { Array("tenant\(9999 - $0):".utf8) }
            let table = NamespaceTable(prefixes.map { NamespacePolicy(prefix: $0) })
            var settings = HubSettings(map: PartitionMap(partitions: 1), namespaces: table)
            settings.keyedRooms = KeyedRooms(namespaces: prefixes.reversed().map { ($0, $0 != prefixes[0]) })
            return Hub(settings: settings, now: .zero)
        }
        let factor = growth(from: 0, to: 1) { row in
            for _ in 0..<3000 {
                hubs[row].publishCounted(.nobody, PlainMessage(room: RoomName("tenant9999:room"), body: [0]))
            }
        }
        #expect(factor < 5)
    }
}
