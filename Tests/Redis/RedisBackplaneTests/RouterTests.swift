import Hubs
import Primitives
import RESP
import Rooms
import Testing

@testable import RedisBackplane

@Suite struct RouterTests {
    private func history(_ node: RoutedNode) -> [String] {
        payloads([.publications(RoomName("r"), epoch: 0, node.fetch("r")?.publications ?? [])])
    }

    private func successes(_ node: RoutedNode) -> Int {
        node.messages.count { if case .published(_, .success) = $0 { true } else { false } }
    }

    @Test("at each stage of a migration, messages are stored once and in order", arguments: [UInt64](1...6))
    func migration(seed: UInt64) {
        let cluster = ModelCluster(seed: seed)
        let (writer, other) = (cluster.nodes[0], cluster.nodes[1])
        other.subscribe("r")
        var count: UInt64 = 0
        func burst() {
            for _ in 0..<4 {
                count += 1
                writer.router.receive(publish("r", count, key: count % 4 == 0 ? "k\(count)" : ""))
            }
            cluster.run(10, steps: Int(seed))
        }
        func finish() {
            cluster.migrate("*")
            cluster.assign(to: 2)
        }
        for stage in [{}, { cluster.importer = 2 }, { cluster.migrate("*:stream:*") }, finish] {
            burst()
            stage()
            burst()
            cluster.run(300)
            #expect(successes(writer) == count)
            for number in [4, count] { other.router.receive(publish("r", number, key: "k\(number)")) }
            cluster.run(300)
            #expect(history(other) == (1...count).map(String.init))
            burst()
            cluster.run(20)
            #expect(payloads(other.messages).last == "\(count)")
        }
        #expect(successes(other) == 8)
        cluster.run(3000)
        #expect(writer.servers.map(\.address.port) == [2] && writer.router.settleStreams())
    }

    @Test("best-effort messages survive the move of their slot, in order", arguments: [UInt64](1...6))
    func channel(seed: UInt64) {
        let cluster = ModelCluster(seed: seed)
        for node in cluster.nodes { node.subscribe("best:a") }
        cluster.run(20)
        for number in 1...130 {
            cluster.nodes[0].router.receive(.announce(partition, RoomName("best:a"), body: body("\(number)")))
            if number == 5 { cluster.assign(to: 2) }
            cluster.run(10, steps: 8)
        }
        cluster.run(300)
        for node in cluster.nodes { #expect(payloads(node.messages) == (1...130).map(String.init)) }
    }

    @Test("a hub that reads the stream of a best-effort room gets its channel too", arguments: [true, false])
    func overlap(registersFirst: Bool) {
        let cluster = ModelCluster(seed: 1)
        let (node, room) = (cluster.nodes[0], RoomName("r"))
        func send(_ number: UInt64) {
            cluster.run(20)
            node.router.receive(.announce(partition, room, body: body("\(number)")))
            cluster.run(20)
            cluster.nodes[1].router.receive(publish("r", number + 1))
            cluster.run(50)
        }
        if registersFirst { node.subscribe("r") }
        node.router.follow(NamespaceTable([NamespacePolicy(deliveryClass: .bestEffort)]))
        if !registersFirst { node.router.receive(.register(hub: 0, partition, room, count: 1, isStored: true)) }
        send(1)
        node.router.follow(NamespaceTable([NamespacePolicy()]))
        send(3)
        #expect(payloads(node.messages) == ["1", "2", "4"])
        let confirmations = node.messages.count { if case .registered = $0 { true } else { false } }
        #expect(confirmations == 1, "another one would reset the hub's positions")
    }

    @Test("a room that becomes stored keeps its channel until the hub leaves it")
    func becomesStored() {
        let cluster = ModelCluster(seed: 1)
        let (node, room) = (cluster.nodes[0], RoomName("best:a"))
        node.subscribe("best:a")
        node.router.follow(NamespaceTable([NamespacePolicy()]))
        for number in 1...2 {
            cluster.run(20)
            cluster.nodes[1].router.receive(.announce(partition, room, body: body("\(number)")))
            cluster.run(20)
            node.router.receive(.unregister(hub: 1, partition, room, count: 1))
        }
        #expect(payloads(node.messages) == ["1"])
    }

    @Test("a best-effort message that a hung master publishes late arrives once")
    func latePublish() {
        let cluster = ModelCluster(seed: 1)
        let node = cluster.nodes[0]
        node.subscribe("best:a")
        cluster.run(20)
        node.router.receive(.announce(partition, RoomName("best:a"), body: body("1")))
        node.settle()
        cluster.disconnect(node.servers[0])
        cluster.run(300)
        _ = cluster.answer(RESPCommand("SPUBLISH", "chat_system:best:a", "1"), at: 1)
        cluster.run(10)
        #expect(payloads(node.messages) == ["1"])
    }

    @Test("a failover that loses messages starts a new epoch after the survivors")
    func failover() throws {
        let cluster = ModelCluster(seed: 1)
        let node = cluster.nodes[0]
        node.subscribe("r")
        for number: UInt64 in 1...2 {
            cluster.masters[2] = cluster.masters[1]?.replica("replica")
            node.router.receive(publish("r", number))
            cluster.run(20)
        }
        let before = try #require(node.fetch("r")).head
        cluster.killOwner()
        cluster.run(2000)
        #expect(node.router.masters[0].core.link.isFallback)
        cluster.masters[2]?.promote("b")
        cluster.assign(to: 2)
        cluster.run(2000)
        node.router.receive(publish("r", 3))
        cluster.run(20)
        #expect(history(node) == ["1", "3"] && payloads(node.messages) == ["1", "2", "3"])
        #expect(try #require(node.fetch("r")).head.epoch > before.epoch && node.router.replacedMasters == 1)
    }

    @Test("a node is cut off while a master is silent or gone, but not while it first connects")
    func cutOff() {
        let cluster = ModelCluster(seed: 1)
        let router = cluster.nodes[0].router
        #expect(!RoutedNode(3, cluster, now: .zero).router.isCutOff)
        cluster.run(1300, steps: 0)
        #expect(!router.isCutOff)
        cluster.run(300, steps: 0)
        #expect(router.isCutOff)
        cluster.run(10)
        #expect(!router.isCutOff)
        cluster.killOwner()
        #expect(router.isCutOff)
    }

    @Test("only the rooms of a master without an address fall back, until it has one", arguments: [true, false])
    func masterWithoutAddress(isLostAtStart: Bool) {
        let slot = Int(HashSlot.slot(of: Array("chat_system:best:a".utf8)))
        let cluster = ModelCluster(seed: 1, lostSlot: isLostAtStart ? slot : nil)
        cluster.lostSlot = slot
        let (writer, other) = (cluster.nodes[0], cluster.nodes[1])
        for node in cluster.nodes {
            for room in ["r", "best:a"] { node.subscribe(room) }
        }
        cluster.run(3000)
        writer.router.receive(publish("r", 1))
        cluster.run(100)
        writer.router.receive(.announce(partition, RoomName("best:a"), body: body("2")))
        var replies: RedisResult?
        writer.router.request([RESPCommand("GET", "k")]) { replies = $0 }
        cluster.run(100)
        #expect(payloads(writer.messages) == ["1", "2"] && payloads(other.messages) == ["1"])
        let served = RedisResult.success([.null])
        #expect(replies == served)
        #expect(writer.router.problem == SlotMap.missingAddress)

        cluster.lostSlot = nil
        cluster.run(1000)
        writer.router.receive(.announce(partition, RoomName("best:a"), body: body("3")))
        cluster.run(100)
        #expect(payloads(other.messages) == ["1", "3"])
        #expect(writer.router.problem == nil && writer.servers.count == 1)
    }

    @Test("a hub waits for its cursors through a short migration, but not through a long one")
    func savingDuringMigration() throws {
        let cluster = ModelCluster(seed: 1)
        let node = cluster.nodes[0]
        node.router.receive(publish("r", 1))
        let position = Position(epoch: try #require(node.fetch("r")).head.epoch, offset: 1)
        cluster.importer = 2
        node.router.receive(
            .acknowledge(partition, CursorUpdate(room: RoomName("r"), consumer: [99], position: position))
        )
        node.router.receive(.saveCursors(hub: 1, partition, RoomName("r"), token: 7))
        func answers() -> Int { node.messages.count { if case .cursorsSaved(7) = $0 { true } else { false } } }
        cluster.run(1900)
        #expect(answers() == 0)
        cluster.run(1500)
        #expect(answers() == 1)
    }

    @Test("a cursor that is acknowledged during a migration is stored after it")
    func cursor() throws {
        let cluster = ModelCluster(seed: 1)
        let node = cluster.nodes[0]
        node.router.receive(publish("r", 1))
        let position = Position(epoch: try #require(node.fetch("r")).head.epoch, offset: 1)
        cluster.importer = 2
        node.router.receive(
            .acknowledge(partition, CursorUpdate(room: RoomName("r"), consumer: [99], position: position))
        )
        cluster.run(600)
        #expect(!node.router.settleStreams())
        cluster.migrate("*")
        cluster.assign(to: 2)
        cluster.run(1100)
        #expect(cluster.nodes[1].fetch("r", consumer: "c")?.cursor == 1)
    }

    @Test("messages whose signal is lost arrive with the next poll, however many pages they fill")
    func lostSignal() {
        let cluster = ModelCluster(seed: 1)
        cluster.nodes[1].subscribe("r")
        cluster.run(20)
        cluster.dropsSignals = true
        for number: UInt64 in 1...10 { cluster.nodes[0].router.receive(publish("r", number)) }
        cluster.run(1200)
        #expect(payloads(cluster.nodes[1].messages) == (1...10).map(String.init))
    }
}

@Suite struct SlotMapTests {
    private let servers = ["a", "b", "c", "d"].map { RedisAddress(host: $0, port: 6379) }

    @Test("consistent hashing is even, ignores order, and only moves slots to a new server")
    func hashing() {
        let (three, four) = (SlotMap(hashing: Array(servers.prefix(3))), SlotMap(hashing: servers.reversed()))
        let slots = 0..<SlotMap.slotCount
        #expect(slots.allSatisfy { four[$0] == three[$0] || four[$0] == servers[3] })
        for server in servers { #expect((3900...4300).contains(slots.count { four[$0] == server })) }
        #expect((0..<12).compactMap { four[$0]?.host }.joined() == "ccdaaaadbcaa", "rooms must not move in an upgrade")
        #expect(SlotMap.fingerprint(of: servers) == SlotMap.fingerprint(of: servers.reversed()))
        #expect(SlotMap.fingerprint(of: servers) != SlotMap.fingerprint(of: servers.dropLast()))
    }

    @Test("a slot map may have gaps and omit hosts, but must be usable")
    func clusterSlots() throws {
        func reply(_ last: Int64, host: RESPValue) -> RESPValue {
            .array([
                .array([.integer(1), .integer(last), .array([host, text("6379")]), .array([text("b"), text("6379")])])
            ])
        }
        let map = try SlotMap(clusterSlots: reply(2, host: .null), from: servers[0])
        #expect((0...3).map { map[$0]?.host } == [nil, "a", "a", nil] && map.replicas == [servers[1]])
        let unusable = [reply(16384, host: .null), reply(0, host: .null), reply(2, host: text("?")), .array([.null])]
        for bad in unusable + [.array([]), .error("ERR This instance has cluster support disabled")] {
            #expect(throws: RedisError.self) { try SlotMap(clusterSlots: bad, from: servers[0]) }
        }
    }

    @Test("redirects name IPv6 addresses without brackets, and may omit the host")
    func redirects() {
        func parse(_ text: String) -> String? {
            Redirect(.error(text), from: servers[0]).map { "\($0.slot) \($0.target) \($0.isTemporary)" }
        }
        #expect(parse("MOVED 7 ::1:7000") == "7 [::1]:7000 false" && parse("ASK 0 :7001") == "0 a:7001 true")
        #expect(parse("MOVED 7 ?:7000") == "7 ?:0 false")
        #expect(["MOVED 16384 a:1", "MOVED 1 a", "ASK 1 a:0", "ERR 1 a:1"].compactMap(parse).isEmpty)
    }

    @Test(
        "a room's keys share a slot on Redis Cluster, and are untagged elsewhere",
        arguments: ["r", "}", "{a}b", "{}"]
    )
    func names(_ name: String) {
        let (room, names) = (RoomName(name), RedisNames(prefix: "p", broadcastRoom: "", topology: .cluster))
        let keys = [names.stream(of: room), names.message("{x}".utf8, in: room), names.claim([1], in: room)]
        #expect(Set(keys.map { HashSlot.slot(of: $0) }).count == 1)
        #expect(names.room(ofStream: keys[0]) == room && names.message(ofKey: keys[1])?.room == room)
        for topology in [RedisTopology.single, .sharded] {
            let plain = RedisNames(prefix: "p", broadcastRoom: "", topology: topology)
            #expect(plain.stream(of: room) == Array("p:stream:\(name)".utf8))
            #expect(plain.message("x".utf8, in: room) == Array("p:message:\(name.count):\(name):x".utf8))
        }
    }
}

@Suite struct RoutingPartsTests {
    private let a = RedisAddress(host: "a", port: 1)
    private let b = RedisAddress(host: "b", port: 1)
    /// The first half of the slots is on `a`, the second on `b`.
    private let slots = RESPValue.array(
        [("0", "8191", "a"), ("8192", "16383", "b")].map {
            .array([text($0), text($1), .array([text($2), text("1")])])
        }
    )

    @Test("discovery asks the masters in turn, reports the cluster's state, and ignores overtaken answers")
    func discovery() throws {
        var discovery = ClusterDiscovery(seeds: [a])
        let times: [(UInt64, Bool)] = [
            (0, false), (999, false), (1000, false), (1499, true), (1500, true), (2500, false),
        ]
        let queries = times.compactMap {
            discovery.queryIfDue(at: .zero + .milliseconds($0), connected: [a, b], isUrgent: $1)
        }
        try #require(queries.map(\.server) == [a, b, a, b])
        let answers = [
            (0, "cluster_slots_assigned:16380"), (2, "cluster_state:fail"), (1, ""), (3, "cluster_state:ok"),
        ]
        let problems = try answers.map { index, info in
            _ = try discovery.onReply(to: queries[index], .success([slots, text(info)]))
            return discovery.problem.map { String($0.prefix(12)) }
        }
        #expect(problems == ["4 hash slots", "Redis Cluste", "Redis Cluste", nil])
    }

    @Test("a request to two masters completes once, repeating what a migration has refused until its deadline")
    func requests() throws {
        let (one, two, again): (RedisResult, RedisResult, RedisResult) =
            (.success([.integer(1)]), .success([.integer(2)]), .success([.error("TRYAGAIN")]))
        let cases: [(deadline: Instant, rounds: [[RedisResult]], RedisResult)] = [
            (.distantFuture, [[again, two], [one]], .success([.integer(1), .integer(2)])),
            (.distantFuture, [[.failure(.timeout), two]], .failure(.timeout)),
            (.zero, [[one, again]], .failure(.unavailable("a slot is still moving (TRYAGAIN)"))),
        ]
        var settings = BackplaneSettings()
        settings.topology = .cluster
        let table = ServerTable([a], settings: settings, now: .zero, wall: 0)
        table.apply(try SlotMap(clusterSlots: slots, from: a))
        for (deadline, rounds, wanted) in cases {
            var results: [RedisResult] = []
            let commands = [RESPCommand("GET", "a"), RESPCommand("GET", "b")]
            let request = RoutedRequest(commands, deadline: deadline) { results.append($0) }
            for replies in rounds {
                for (part, reply) in zip(request.nextRound(table), replies) {
                    _ = request.onReply(to: part, reply, table)
                }
            }
            #expect(results == [wanted])
        }
    }

    @Test("a fetch follows its room to a new master")
    func movedFetch() {
        let cluster = ModelCluster(seed: 1)
        cluster.nodes[0].router.receive(publish("r", 1))
        cluster.run(20)
        cluster.importer = 2
        cluster.migrate("*")
        cluster.assign(to: 2)
        #expect(cluster.nodes[0].fetch("r")?.publications.count == 1)
    }

    @Test("held messages leave early, returned ones first, at either limit", arguments: zip([2, 99], [99, 4]))
    func held(limit: Int, byteLimit: Int) {
        var held = HeldPublishes(limit: limit, byteLimit: byteLimit)
        let released = ["a", "b", "c", "d"].map { name in
            held.add((RoomName(name), [1, 2]), to: 0, wasReturned: name == "b")
            return held.take { _ in false }.map(\.room.description).joined()
        }
        #expect(released == ["", "ba", "", "cd"])
    }

    @Test("a slot moves only with its owner's MOVED, and a map that may predate the move does not undo it")
    func staleNews() throws {
        var settings = BackplaneSettings()
        settings.topology = .cluster
        let table = ServerTable([a], settings: settings, now: .zero, wall: 0)
        let map = try SlotMap(clusterSlots: slots, from: a)
        table.apply(map)
        var hosts = ""
        for (reply, slot) in [("MOVED 0 c:1", 9000), ("ASK 0 b:1", 0), ("MOVED 0 b:1", 0)] {
            let redirect = try #require(Redirect(.error(reply), from: a))
            table.follow(redirect, from: table.owner(of: slot), room: nil)
            hosts += table.owner(of: 0).address.host
        }
        for (time, age) in [(UInt64(999), UInt64(0)), (1000, 1), (1000, 0)] {
            table.advance(now: .zero + .milliseconds(time), wall: 0)
            table.apply(map, age: .milliseconds(age))
            hosts += table.owner(of: 0).address.host
        }
        #expect(hosts == "aabbba")
    }

    @Test("urgent discovery pauses 100 ms after an answer, or 250 ms without a connection, and names a missing rule")
    func urgentDiscovery() throws {
        let cases: [([RedisAddress], UInt64)] = [([a], 100), ([], 250)]
        for (connected, pause) in cases {
            var discovery = ClusterDiscovery(seeds: [a])
            var asked: [UInt64] = []
            for time in [0, pause - 1, pause] {
                let now = Instant.zero + Interval.milliseconds(time)
                guard let query = discovery.queryIfDue(at: now, connected: connected, isUrgent: true) else { continue }
                _ = try discovery.onReply(to: query, .success([slots, .error("NOPERM x")]))
                asked.append(time)
            }
            #expect(asked == [0, pause])
            #expect(discovery.problem?.hasSuffix("+cluster|info)") == true)
        }
    }

    @Test("while a room's class changes, its stream and its channel are each on the master of their own slot")
    func classChange() throws {
        var settings = BackplaneSettings()
        settings.topology = .cluster
        let router = BackplaneRouter([a], settings: settings, now: .zero, wall: 0)
        router.tick()
        for case .query(_, _, let answer) in router.output { answer(.success([slots, text("cluster_state:ok")])) }
        let names = RedisNames(settings)
        func isOnFirst(_ key: [UInt8]) -> Bool { HashSlot.slot(of: key) < 8192 }
        let rooms = (0..<20).map { RoomName("r\($0)") }
        let room = try #require(rooms.first { isOnFirst(names.stream(of: $0)) && !isOnFirst(names.channel(of: $0)) })
        func held() -> [[Bool]] {
            router.masters.map { [$0.core.holds(room, .stream), $0.core.holds(room, .channel)] }
        }
        let bestEffort = NamespaceTable([NamespacePolicy(deliveryClass: .bestEffort)])
        router.follow(bestEffort)
        router.receive(.register(hub: 0, partition, room, count: 1))
        router.follow(NamespaceTable([NamespacePolicy()]))
        router.receive(.register(hub: 1, partition, room, count: 1))
        #expect(held() == [[true, false], [false, true]])
        router.receive(.unregister(hub: 0, partition, room, count: 1))
        #expect(held() == [[true, false], [false, false]])
        router.follow(bestEffort)
        #expect(held() == [[true, false], [false, true]])
    }

    @Test("a request pauses after three rounds, a move is recent for 400 ms, and an unused server stays a second")
    func settling() throws {
        var settings = BackplaneSettings()
        settings.topology = .cluster
        let table = ServerTable([a], settings: settings, now: .zero, wall: 0)
        table.apply(try SlotMap(clusterSlots: slots, from: a))
        let request = RoutedRequest([RESPCommand("GET", "a")], deadline: .distantFuture) { _ in }
        for pauses in [false, false, true] {
            _ = request.nextRound(table)
            #expect(request.needsPause == pauses)
        }
        let room = RoomName("r")
        let former = table.home(of: room, .stream)
        let reply = RESPValue.error("MOVED \(table.slot(of: room, .stream)) c:1")
        table.follow(try #require(Redirect(reply, from: a)), from: former, room: nil)
        _ = table.server(at: RedisAddress(host: "d", port: 1))
        for (time, hosts) in [(UInt64(399), "?"), (400, ""), (999, ""), (1000, "d")] {
            table.advance(now: Instant.zero + Interval.milliseconds(time), wall: 0)
            let removed: String = table.removeUnused().map(\.address.host).joined()
            let wanted: Handover.Placement = time < 400 ? .justMoved : .elsewhere
            #expect(removed == hosts && table.placement(of: room, .stream, on: former) == wanted)
        }
    }
}
