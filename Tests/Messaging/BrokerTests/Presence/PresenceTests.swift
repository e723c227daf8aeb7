import Hubs
import PeerProtocol
import Primitives
import Rooms
import TestKit
import Testing

@testable import Broker

/// Who is in a room, over all nodes and through faults.
@Suite(.ownThread(nice: 5)) struct PresenceTests {
    /// Ann watches on one node, Bob on another, and Olga is on the owner's. None of them has events to read.
    private func threeVisitors(_ scene: PresenceScene, in room: String = "hall") throws -> (
        ann: PresenceScene.Visitor, bob: PresenceScene.Visitor, olga: PresenceScene.Visitor
    ) {
        let (owner, one, other) = try scene.nodes(of: room)
        let ann = scene.visit("ann", room, on: one, watches: true)
        let bob = scene.visit("bob", room, on: other, watches: true)
        let olga = scene.visit("olga", room, on: owner, watches: true)
        scene.run(milliseconds: 100)
        for visitor in [ann, bob, olga] { visitor.events = [] }
        return (ann, bob, olga)
    }

    @Test func `with a delay, a user who comes back in time has never left, even if the owner dies`() throws {
        let scene = try PresenceScene { settings in
            var policy = NamespacePolicy()
            policy.leaveDelay = 20_000
            settings.hub.namespaces = NamespaceTable([policy])
        }
        scene.cluster.announceLevels([1: FeatureLevel.newest, 2: FeatureLevel.newest, 3: FeatureLevel.newest])
        scene.run(milliseconds: 7000)
        let (ann, bob, _) = try threeVisitors(scene)
        scene.close(bob)
        scene.run(milliseconds: 15_000)
        let second = scene.visit("second tab", "hall", on: bob.node, user: "bob")
        scene.run(milliseconds: 1000)
        #expect(try scene.names(in: "hall", at: ann.node) == ["user:ann", "user:bob", "user:olga"])
        scene.kill(try scene.nodes(of: "hall").owner)
        scene.run(milliseconds: 10_000)
        #expect(try scene.names(in: "hall", at: ann.node) == ["user:ann", "user:bob", "user:olga"])
        scene.visit("olga's next", "hall", on: ann.node, user: "olga")
        scene.run(milliseconds: 30_000)
        scene.close(second)
        scene.run(milliseconds: 19_000)
        #expect(ann.takeEvents() == [])
        scene.run(milliseconds: 2000)
        #expect(ann.takeEvents() == ["-user:bob"])
    }

    @Test("every node lists the members of all nodes, and counts clients and users", arguments: ["hall", "be:hall"])
    func lists(room: String) throws {
        let scene = try PresenceScene()
        scene.visit("a1", room, on: 1, user: "ann", info: #"{"name":"Ann"}"#)
        scene.visit("a2", room, on: 2, user: "ann")
        let bob = scene.visit("b", room, on: 3, user: "bob")
        scene.visit("c", room + "2", on: 3)
        for node in 1...3 {
            let page = try scene.page(of: room, at: node)
            #expect(
                page.names.sorted() == ["a1", "a2", "b"] && page.clients == 3 && page.users == 2 && page.next == nil
            )
            #expect(page.members.first { $0.name == "a1" }?.info.elementsEqual(#"{"name":"Ann"}"#.utf8) == true)
        }
        scene.cluster.broker(3).hub.unsubscribe(bob.session, room: RoomName(room))
        #expect(try scene.page(of: room, at: 3, limit: 0) == PresencePage(clients: 2, users: 1))
        #expect(try scene.page(of: "empty", at: 1) == PresencePage())
        #expect((1...3).reduce(0) { $0 + scene.cluster.broker($1).status().presenceMembers } == 3)
    }

    @Test("a client that asks at once finds itself, and the answer waits for no tick")
    func findsItself() throws {
        let scene = try PresenceScene()
        let (ann, _, _) = try threeVisitors(scene)
        let eve = scene.visit("eve", "hall", on: ann.node)
        scene.ask(eve)
        scene.cluster.settle()
        let answers = scene.cluster.takeEdge(ann.node).compactMap { row -> [String]? in
            if case .presenceAnswered(_, .success(let page)) = row.directive { page.names.sorted() } else { nil }
        }
        #expect(answers == [["ann", "bob", "eve", "olga"]])
    }

    @Test("watchers hear of themselves and of later members, not of earlier ones; others hear nothing")
    func joinsAndLeaves() throws {
        let scene = try PresenceScene()
        let (owner, one, other) = try scene.nodes(of: "hall")
        let early = scene.visit("early", "hall", on: owner)
        let ann = scene.visit("ann", "hall", on: one, watches: true)
        let deaf = scene.visit("deaf", "hall", on: one)
        let bob = scene.visit("bob", "hall", on: other)
        scene.run(milliseconds: 50)
        #expect(ann.takeEvents() == ["+ann", "+deaf", "+bob"])
        scene.close(bob)
        scene.run(milliseconds: 50)
        scene.close(early)
        scene.run(milliseconds: 50)
        #expect(ann.events == ["-bob", "-early"])
        #expect(deaf.events.isEmpty)
    }

    @Test("a member that enters again causes no event, unless its details have changed")
    func enteringAgain() throws {
        let scene = try PresenceScene()
        let (ann, bob, _) = try threeVisitors(scene)
        scene.enter(bob)
        scene.run(milliseconds: 50)
        #expect(ann.events.isEmpty)
        scene.enter(bob, info: "1")
        scene.run(milliseconds: 50)
        #expect(ann.events == ["-bob", "+bob"])
        #expect(bob.events.isEmpty)
        #expect(try scene.page(of: "hall", at: 1, limit: 0) == PresencePage(clients: 3, users: 3))
    }

    @Test("events on their way to a hub's former watchers do not reach the next one")
    func formerWatchers() throws {
        let scene = try PresenceScene()
        let (ann, _, _) = try threeVisitors(scene)
        let hub = scene.cluster.broker(ann.node).hub
        let serials = 0..<UInt64(100)
        let ghost = PresenceMember(client: [1], user: [], since: 0)
        let former = try #require(
            serials.first { serial in
                hub.receive(.presenceChanged(RoomName("hall"), serial: serial, [.left(ghost)]))
                return !hub.directives.isEmpty
            }
        )
        scene.visit("deaf", "hall", on: ann.node)
        scene.close(ann)
        let eve = scene.visit("eve", "hall", on: ann.node, watches: true)
        hub.receive(.presenceChanged(RoomName("hall"), serial: former, [.joined(ghost)]))
        scene.run(milliseconds: 50)
        #expect(eve.events == ["+eve"])
    }

    @Test("without members and questions, nodes say nothing about presence, and members write nothing to the log")
    func costsNothing() throws {
        let scene = try PresenceScene()
        MiniClient(scene.cluster, on: 1).subscribe("hall")
        scene.run(milliseconds: 1000)
        #expect(scene.messages == 0)
        func entries() -> UInt64 { (1...3).reduce(0) { $0 + scene.cluster.broker($1).counters.entriesProposed } }
        let before = entries()
        _ = try threeVisitors(scene)
        let messages = scene.messages
        scene.run(milliseconds: 3000)
        #expect(entries() == before && scene.messages == messages, "a room in which nothing changes is silent")
    }

    // MARK: Faults

    @Test("when the owner dies, only its own members leave, and no list lacks the others")
    func failover() throws {
        let scene = try PresenceScene()
        let (ann, bob, olga) = try threeVisitors(scene)
        scene.kill(olga.node)
        for _ in 0..<40 {
            scene.ask(ann)
            scene.run(milliseconds: 100)
        }
        #expect(ann.events == ["-olga"])
        #expect(bob.events == ["-olga"])
        #expect(try ann.answers.map { try $0.get().names.sorted() } == Array(repeating: ["ann", "bob"], count: 40))
    }

    @Test("when the owner hands its rooms over, nobody leaves or joins, and nobody waits")
    func handOver() throws {
        let scene = try PresenceScene()
        let (ann, bob, olga) = try threeVisitors(scene)
        scene.cluster.broker(olga.node).resign()
        for _ in 0..<50 {
            scene.ask(bob)
            scene.run(milliseconds: 20)
        }
        #expect(scene.cluster.owner(of: "hall") != olga.node)
        #expect(ann.events.isEmpty)
        #expect(bob.events.isEmpty)
        #expect(olga.events.isEmpty)
        #expect(try bob.answers.map { try $0.get().clients } == Array(repeating: 3, count: 50))
    }

    @Test("joins and leaves during a failover are announced by the next owner")
    func changesWithoutOwner() throws {
        let scene = try PresenceScene()
        let (ann, bob, olga) = try threeVisitors(scene)
        scene.kill(olga.node)
        scene.close(bob)
        scene.visit("eve", "hall", on: bob.node)
        scene.run(milliseconds: 4000)
        #expect(ann.events == ["-bob", "-olga", "+eve"])
    }

    @Test("a node that dies or falls silent loses its members within four seconds", arguments: [true, false])
    func deadNode(isSilent: Bool) throws {
        let scene = try PresenceScene()
        let (ann, bob, olga) = try threeVisitors(scene)
        if isSilent { scene.cluster.blackhole(bob.node) } else { scene.kill(bob.node) }
        scene.run(milliseconds: 4000)
        #expect(ann.takeEvents() == ["-bob"])
        #expect(olga.events == ["-bob"])
        #expect(try scene.names(in: "hall", at: ann.node) == ["ann", "olga"])
        guard isSilent else { return }
        #expect(throws: PresenceError.noQuorum) { try scene.page(of: "hall", at: bob.node) }
        scene.close(olga)
        scene.cluster.heal()
        scene.run(milliseconds: 3000)
        #expect(ann.events == ["-olga", "+bob"])
        #expect(bob.events == ["-olga"])
    }

    @Test("a node that is started again at once has lost its members")
    func restartedNode() throws {
        let scene = try PresenceScene()
        let (ann, bob, _) = try threeVisitors(scene)
        scene.kill(bob.node)
        try scene.revive(bob.node)
        scene.run(milliseconds: 1000)
        #expect(ann.events == ["-bob"])
    }

    @Test("after a link is reset, both sides hear what has changed meanwhile, and nothing of those who stayed")
    func linkReset() throws {
        let scene = try PresenceScene()
        let (ann, bob, olga) = try threeVisitors(scene)
        let gone = scene.visit("gone", "hall", on: bob.node)
        let far = scene.visit("far", "hall", on: ann.node)
        scene.run(milliseconds: 50)
        ann.events = []
        bob.events = []
        scene.cluster.disconnect(bob.node, olga.node)
        scene.close(gone)
        scene.close(far)
        scene.visit("new", "hall", on: bob.node)
        scene.run(milliseconds: 1000)
        #expect(try scene.names(in: "hall", at: ann.node).contains("bob"))
        scene.cluster.connect(bob.node, olga.node)
        scene.run(milliseconds: 5000)
        #expect(ann.events.sorted() == ["+new", "-far", "-gone"])
        #expect(bob.events.sorted() == ["+new", "-far", "-gone"])
    }

    @Test("a message that is lost is sent again", arguments: 0..<12)
    func lostMessage(number: Int) throws {
        let scene = try PresenceScene()
        var count = 0
        scene.cluster.isLost = { _, _, message in
            guard case .presence = message else { return false }
            count += 1
            return count == number + 1
        }
        let (_, one, other) = try scene.nodes(of: "hall")
        let ann = scene.visit("ann", "hall", on: one, watches: true)
        let bob = scene.visit("bob", "hall", on: other)
        scene.run(milliseconds: 1100)
        scene.close(bob)
        scene.run(milliseconds: 1100)
        #expect(count > number)
        #expect(ann.events == ["+ann", "+bob", "-bob"])
    }

    @Test("changes that pile up are replaced by the list; questions are bounded and time out")
    func bounds() throws {
        let scene = try PresenceScene { ($0.presenceQueueMax, $0.pendingFetches) = (10, 5) }
        let (ann, bob, olga) = try threeVisitors(scene)
        scene.cluster.isLost = { from, to, message in
            guard case .presence = message else { return false }
            return [from, to].contains(NodeID(UInt64(ann.node)))
        }
        for number in 0..<200 {
            for node in [ann.node, bob.node] { scene.close(scene.visit("\(node).\(number)", "hall", on: node)) }
            scene.run(milliseconds: 10)
        }
        scene.close(olga)
        for _ in 0..<6 { scene.ask(ann) }
        scene.run(milliseconds: 4100)
        #expect(ann.answers == [.failure(.busy)] + Array(repeating: .failure(.timeout), count: 5))
        scene.cluster.heal()
        scene.run(milliseconds: 1100)
        #expect(ann.events == ["-olga"])
        #expect(bob.events.count == 401)
        #expect(bob.greeted == ["bob"])
    }

    // MARK: Large rooms

    @Test("10,000 members that join at once take a few messages, and a page is as cheap for many askers as for one")
    func crowd() throws {
        let scene = try PresenceScene()
        let (ann, bob, _) = try threeVisitors(scene)
        let crowd = (0..<10_000).map { scene.visit("visitor-\($0)", "hall", on: $0 % 3 + 1, user: "\($0 / 2)") }
        scene.run(milliseconds: 200)
        #expect(ann.events.count == 10_000)
        #expect(bob.events.count == 10_000)
        // Two thirds of the members go to the owner, and all of them to two nodes.
        #expect(scene.messages < 60 && scene.bytes < 27_000 * 40, "\(scene.messages) messages, \(scene.bytes) bytes")
        #expect(try scene.page(of: "hall", at: ann.node, limit: 0) == PresencePage(clients: 10_003, users: 5003))

        let before = scene.bytes
        let requesters = crowd.filter { $0.node == ann.node }.prefix(1000)
        for requester in requesters { scene.ask(requester, limit: 100) }
        scene.run(milliseconds: 10)
        #expect(requesters.allSatisfy { $0.picture?.count == 100 })
        #expect(scene.bytes - before < 10_000)
    }

    @Test("pages name everybody who stays exactly once, whoever comes and goes, also over a failover")
    func pages() throws {
        let scene = try PresenceScene()
        let (owner, one, other) = try scene.nodes(of: "hall")
        for number in 0..<500 { scene.visit("stays-\(number)", "hall", on: number % 2 == 0 ? one : other) }
        var passing = (0..<100).map { scene.visit("goes-\($0)", "hall", on: one) }
        var names: [String] = []
        var from: UInt64? = 0
        while let start = from {
            let page = try scene.page(of: "hall", at: other, from: start, limit: 100)
            #expect(page.members.count == 100 || page.next == nil)
            if names.isEmpty { scene.kill(owner) }
            names += page.names
            from = page.next
            for _ in 0..<10 { scene.close(passing.removeLast()) }
            scene.visit("comes-\(names.count)", "hall", on: other)
        }
        #expect(Set(names).count == names.count)
        #expect(names.count { $0.hasPrefix("stays") } == 500)
        #expect(try scene.page(of: "hall", at: one, bytes: 1300).members.count == 10)
        #expect(try scene.page(of: "hall", at: one, bytes: 1).members.count == 1)
    }

    @Test("a list that is larger than a batch travels in parts")
    func largeMembers() throws {
        let scene = try PresenceScene()
        let (ann, bob, olga) = try threeVisitors(scene)
        let info = String(repeating: "1", count: 4000)
        for number in 0..<300 { scene.visit("\(number)", "hall", on: bob.node, info: info) }
        scene.run(milliseconds: 100)
        #expect(ann.takeEvents().count == 300)
        var largest = 0
        scene.cluster.change = { _, message in
            var writer = ByteWriter()
            message.encode(into: &writer)
            largest = max(largest, writer.count)
        }
        scene.kill(olga.node)
        scene.run(milliseconds: 4000)
        #expect(ann.events == ["-olga"])
        #expect((200_000...600_000).contains(largest))
    }

    @Test("a roster has what a dictionary has, in order")
    func roster() {
        var random = Xoshiro256(seed: 1)
        var roster = Roster()
        var model: [UInt64: PresenceMember] = [:]
        for step in 0..<12_000 {
            let client = Array("\(random.below(1500))".utf8)
            let member = PresenceMember(client: client[...], user: [UInt8(random.below(250))], since: 0)
            // The room fills, and then empties.
            if random.chance(step < 4000 ? 9 : 1, in: 10) {
                #expect(roster.set(member, call: 1) == model.updateValue(member, forKey: member.id))
            } else {
                #expect((roster.remove(member.id) != nil) == (model.removeValue(forKey: member.id) != nil))
            }
            guard step % 500 == 0 else { continue }
            let rest = model.values.filter { $0.id >= member.id }.sorted { $0.id < $1.id }
            let expected = PresencePage(
                clients: UInt64(model.count),
                users: UInt64(Set(model.values.map(\.user)).count),
                members: Array(rest.prefix(300)),
                next: rest.dropFirst(300).first?.id
            )
            #expect(roster.page(from: member.id, limit: 300, bytes: .max) == expected)
        }
    }

    @Test(
        "when random faults have ended, all lists and what all watchers know are exact",
        arguments: 1...Effort.of(UInt64(3), thorough: 12)
    )
    func randomRun(seed: UInt64) throws {
        var random = Xoshiro256(seed: seed)
        var losses = Xoshiro256(seed: ~seed)
        let count = seed % 3 == 0 ? 5 : 3
        let scene = try PresenceScene(nodes: count) { if seed % 2 == 0 { $0.presenceQueueMax = 2 } }
        let rooms = ["hall", "be:hall", "kitchen"]
        var model: [(visitor: PresenceScene.Visitor, watches: Bool)] = []
        var dead: Int?
        var repair: (() throws -> Void)?
        func node() -> Int { Int(random.below(UInt64(count))) + 1 }
        for step in 0..<400 {
            switch random.below(20) {
            case 0..<9:
                let place = node()
                let watches = random.chance(1, in: 3)
                guard place != dead else { continue }
                let visitor = scene.visit("\(step)", rooms[Int(random.below(3))], on: place, watches: watches)
                if watches { scene.ask(visitor) }
                model.append((visitor, watches))
            case 9..<15 where !model.isEmpty:
                scene.close(model.remove(at: Int(random.below(UInt64(model.count)))).visitor)
            case 15 where repair == nil:
                let one = node()
                let other = node()
                switch random.below(5) {
                case 0:
                    scene.kill(one)
                    model.removeAll { $0.visitor.node == one }
                    dead = one
                    repair = { try scene.revive(one) }
                case 1 where one != other:
                    scene.cluster.disconnect(one, other)
                    repair = { scene.cluster.connect(one, other) }
                case 2:
                    scene.cluster.blackhole(one)
                    repair = scene.cluster.heal
                case 3:
                    scene.cluster.cut.insert([NodeID(UInt64(one)), NodeID(UInt64(other))])
                    repair = scene.cluster.heal
                default:
                    scene.cluster.isLost = { _, _, _ in losses.chance(1, in: 4) }
                    repair = scene.cluster.heal
                }
            case 16:
                try repair?()
                repair = nil
                dead = nil
            default: scene.run(milliseconds: Int(random.below(random.chance(1, in: 8) ? 3000 : 100)))
            }
        }
        try repair?()
        scene.run(milliseconds: 7000)
        for room in rooms {
            let present = model.filter { $0.visitor.room == room }
            let names = Set(present.map(\.visitor.name))
            for node in 1...count { #expect(try scene.names(in: room, at: node) == names.sorted()) }
            for (visitor, watches) in present where watches {
                #expect(visitor.greeted.isSubset(of: names), "\(visitor.name) has a join without its leave")
                #expect(visitor.picture ?? names == names, "\(visitor.name) on node \(visitor.node)")
            }
        }
    }
}
