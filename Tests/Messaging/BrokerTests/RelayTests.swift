import Hubs
import Keys
import PeerProtocol
import Placement
import Primitives
import Rooms
import Testing

@testable import Broker

/// A shard of node 1 without replicas. The tests play the nodes 2 and 3, and the hubs of other shards.
@Suite struct RelayTests {
    private let two = NodeID(2)
    private let three = NodeID(3)
    private let partition = PartitionID(0)
    private let room = RoomName("a")
    private let context: ShardContext

    init() {
        let nodes = [1, 2, 3].map { (id: UInt64) in ClusterNode(id: NodeID(id), name: "n\(id)") }
        var settings = BrokerSettings(
            node: NodeID(1),
            nodes: nodes,
            controlVoters: nodes.map(\.id),
            hub: HubSettings(map: PartitionMap(partitions: 1), namespaces: MiniCluster.namespaces),
            replicationFactor: 2,
            seed: 1
        )
        settings.publishWindow = 1
        settings.pendingFetches = 2
        context = ShardContext(settings: settings, now: .zero, wall: 0)
        for node in nodes.dropFirst() { context.peers.connect(node.id, at: .zero) }
    }

    /// The nodes 1 and 2 have the replicas.
    private func founding(rooms: Int = 1, keys: Int = 0) -> ControlCommand {
        let nodes = context.settings.nodes
        let table = PlacementTable(version: 1, replicas: [[NodeID(1), two]])
        return .initialize(nodes: nodes, partitions: rooms, keyPartitions: keys, replicationFactor: 2, placement: table)
    }

    private func advance(to milliseconds: UInt64, ticking relay: Relay? = nil) {
        context.advance(now: .zero + .milliseconds(milliseconds), wall: 0)
        relay?.tick()
    }

    /// Returns the kinds of the messages since the last call: first those for nodes, then those for hubs.
    /// Answers to roll calls are left out.
    private func takeOutput() -> String {
        var texts = context.output.peers.sent.map { "\($0.message)" }.filter { !$0.hasPrefix("signal(") }
        for case (_, .hub(let message)) in context.output.shards { texts.append("\(message)") }
        context.output = BrokerOutput()
        return texts.map { text in String(text.prefix { $0 != "(" }) }.joined(separator: " ")
    }

    /// Node 2 claims the partition, and ends its roll call.
    private func findOwner(_ relay: Relay) {
        relay.note(two, term: 1)
        relay.resume(by: two)
    }

    /// Returns a relay with one command of a client.
    private func busyRelay() -> Relay {
        let relay = RoomRelay(partition: partition, context: context)
        relay.publish([1], hub: 1, token: .nobody, deadline: .zero + .seconds(60), isCounted: false)
        return relay
    }

    @Test func `a relay without an owner frees its budget, and only newer claims and its owner's refusals count`() {
        let relay = busyRelay()
        for (time, commands): (UInt64, Int) in [(1500, 1), (1501, 0)] {
            advance(to: time, ticking: relay)
            expectSame(context.hub.inFlight.total.commands, commands)
        }
        for (node, term): (NodeID, Term) in [(two, 5), (three, 5), (three, 4)] { relay.note(node, term: term) }
        expectSame(context.hub.inFlight.total.commands, 1)
        let refusals: [(NodeID, UInt32, NodeID?)] = [(three, 2, nil), (two, 2, two), (two, 3, nil)]
        for (node, attempt, owner) in refusals {
            expectSame(relay.owner, two)
            let refusal = PublishRefusal(partition: partition, relay: relay.id, attempt: attempt, owner: owner)
            relay.receive(refusal, from: node)
        }
        expectSame(relay.owner, nil)
        relay.primaryChanged()
        expectSame(takeOutput(), "published")
        expectSame(context.hub.inFlight.total.commands, 0)
    }

    @Test func `the window holds for Redis clients only while an owner that is heard leaves the stream unanswered`() {
        let relay = busyRelay()
        findOwner(relay)
        relay.flush()
        for (time, restarts): (UInt64, UInt64) in [(2000, 1), (2001, 2)] {
            advance(to: time, ticking: relay)
            expectSame(context.counters.streamsRestarted, restarts)
        }
        _ = context.peers.recordMessage(from: two, at: .zero + .seconds(9))
        for (time, error): (UInt64, RequestError?) in [(9999, nil), (10_000, .busy), (10_500, .busy), (10_501, nil)] {
            advance(to: time)
            expectSame(relay.refusal(of: [1], isPaced: true), error)
        }
    }

    @Test func `a room takes each message once from its owner, waits for one that is behind, and is left last`() {
        let relay = RoomRelay(partition: partition, context: context)
        findOwner(relay)
        func answer(next: UInt64) -> String {
            for case .fetch(let request) in context.output.peers.sent.map(\.message) {
                let head = RoomHead(epoch: 5, first: 1, next: next)
                let reply = FetchReply(partition: partition, token: request.token, room: room, status: .ok, head: head)
                relay.receive(reply, from: two)
            }
            return takeOutput()
        }
        relay.register(room, hub: 1, count: 1)
        expectSame(answer(next: 4), "fetch registered")
        let message = [Publication(offset: 4, timestamp: 0, body: [0])]
        for (node, expected) in [(three, ""), (two, "publications"), (two, "")] {
            relay.receive(room, 5, message, from: node)
            expectSame(takeOutput(), expected)
        }
        relay.receive(room, 6, message, from: two)
        expectSame(answer(next: 4), "fetch")
        relay.tick()
        expectSame(answer(next: 5), "fetch resumed")
        relay.register(room, hub: 2, count: 1)
        for hub in 1...2 { relay.unregister(room, hub: hub, count: 1) }
        expectSame(takeOutput(), "subscribers subscribers uninterested registered")
    }

    @Test func `a hub in which a best-effort room is still stored waits for an owner, and hears of a new epoch`() {
        let relay = RoomRelay(partition: partition, context: context)
        let room = RoomName("be:a")
        func answer(epoch: UInt64) -> String {
            for case .fetch(let request) in context.output.peers.sent.map(\.message) {
                let head = RoomHead(epoch: epoch, first: 4, next: 4)
                let reply = FetchReply(partition: partition, token: request.token, room: room, status: .ok, head: head)
                relay.receive(reply, from: two)
            }
            return takeOutput()
        }
        relay.register(room, hub: 1, count: 1, needsPosition: true)
        relay.register(room, hub: 2, count: 1)
        advance(to: 1501, ticking: relay)
        expectSame(takeOutput(), "registered")
        relay.unregister(room, hub: 2, count: 1)
        findOwner(relay)
        expectSame(answer(epoch: 5), "fetch resumed registered")
        relay.receive(room, 6, [], from: two)
        expectSame(answer(epoch: 6), "fetch roomReset resumed")
    }

    @Test(arguments: [(0, 1), (2, 3), (3, 4), (4, 4)] as [(UInt64, UInt64)])
    func `in a new epoch, a best-effort room gets only the messages that it has not had`(
        survivors: UInt64,
        next: UInt64
    ) {
        let relay = RoomRelay(partition: partition, context: context)
        let room = RoomName("be:a")
        var requests: [FetchRequest] {
            context.output.peers.sent.compactMap { if case .fetch(let request) = $0.message { request } else { nil } }
        }
        findOwner(relay)
        relay.register(room, hub: 1, count: 1)
        for head in [RoomHead(epoch: 5, first: 1, next: 4), RoomHead(epoch: 6, first: 1, next: 9)] {
            relay.receive(room, head.epoch, [], from: two)
            var reply = FetchReply(
                partition: partition,
                token: requests.last?.token ?? 0,
                room: room,
                status: .ok,
                head: head
            )
            reply.lineage.close(at: Position(epoch: 5, offset: survivors))
            relay.receive(reply, from: two)
        }
        expectSame(requests.last?.from, next)
    }

    @Test func `reads are bounded, repeated and given up on time, and later cursors do not delay the first`() {
        let relay = RoomRelay(partition: partition, context: context)
        findOwner(relay)
        for _ in 1...3 { relay.fetch(RoomRequest.Fetch(partition: partition, room: room), hub: 1) }
        relay.ask(ChannelQuery.patterns, hub: 1, token: 1)
        expectSame(takeOutput(), "fetch fetch fetched channelReply")
        let update = CursorUpdate(room: room, consumer: [1], position: Position(epoch: 5, offset: 1))
        let steps: [(UInt64, String)] = [
            (999, ""), (1000, "acknowledge subscribers"), (2000, ""), (2001, "fetch fetch"),
            (10_000, "fetch fetch acknowledge subscribers fetched fetched"),
        ]
        for (time, expected) in steps {
            relay.cursors.note(update, isUrgent: false)
            advance(to: time, ticking: relay)
            expectSame(takeOutput(), expected)
        }
        let id = relay.id
        advance(to: 300_001)
        relay.publish([1], hub: 1, token: .nobody, deadline: .distantFuture, isCounted: false)
        #expect(relay.id != id, "the partition may forget an idle stream")
    }

    @Test func `a read of keys takes only its owner's answer, and is repeated if the owner is busy`() {
        let relay = KeyRelay(partition: partition, context: context)
        findOwner(relay)
        relay.read(KeyTests.batch("GET k")[...], hub: 1, token: .nobody)
        let replies: [(NodeID, KeyReadReply.Status)] = [(three, .ok(.replied([]))), (two, .busy)]
        for case .keyRead(let read) in context.output.peers.sent.map(\.message) {
            for (node, status) in replies {
                relay.receive(KeyReadReply(partition: partition, token: read.token, status: status), from: node)
            }
        }
        relay.tick()
        expectSame(takeOutput(), "keyRead keyRead")
    }

    @Test func `a blocked command is served once, for its own stream, unless it was cancelled before it blocked`() {
        let relay = KeyRelay(partition: partition, context: context)
        var batch = KeyBatch(kind: .commands)
        batch.items = [.command(database: 0, arguments: [[1]])]
        for ticket: UInt64 in 1...2 {
            batch.ticket = ticket
            relay.execute(batch.encoded()[...], hub: 1, token: .nobody, deadline: .distantFuture)
        }
        relay.cancel(ticket: 2)
        let results = [1, 2].map { (sequence: UInt64) in KeyResults.Result(sequence: sequence, outcome: .waits([])) }
        let replies = [1, 2].map { (ticket: UInt64) in KeyServed.Reply(ticket: ticket, bytes: [1]) }
        let foreign = RelayID(rawValue: ~relay.id.rawValue)
        for (id, expected) in [(foreign, ""), (relay.id, "keys keys")] {
            relay.receive(KeyResults(partition: partition, relay: id, results: results))
            relay.receive(KeyServed(partition: partition, relay: foreign, replies: replies))
            expectSame(takeOutput(), expected)
        }
        for _ in 1...2 { relay.receive(KeyServed(partition: partition, relay: relay.id, replies: replies)) }
        expectSame(takeOutput(), "served")
    }

    @Test func `a count of missing replicas holds only for the term of an owner that is not silent`() {
        for command in [founding(), .setFeatureLevel(3)] { _ = context.control.apply(command) }
        let relay = busyRelay()
        let count = ReplicaCount(context)
        let steps: [(UInt64, Term, Term, Int, Int)] = [
            (0, 5, 5, 1, 1), (0, 5, 4, 0, 1), (0, 6, 5, 0, 2), (3000, 6, 6, 0, 0), (3001, 6, 6, 0, 2),
        ]
        for (time, ownerTerm, term, reported, expected) in steps {
            if time == 0 { relay.note(two, term: ownerTerm) }
            advance(to: time)
            count.receive([MissingReplicas(group: GroupID(partition: partition), term: term, count: reported)])
            expectSame(count.missing(of: relay), expected)
        }
    }

    @Test func `only the disks and the memory of reachable replicas count`() {
        _ = context.control.apply(founding())
        context.disk = .full
        for (node, isShort) in [(three, false), (two, true)] {
            _ = context.peers.record(NodePulse(sent: .zero, wall: 0, memory: .high), from: node, at: .zero)
            expectSame(
                [context.memoryPressure(on: partition) == .high, context.lacksDiskSpace(partition)],
                [isShort, false]
            )
        }
        _ = context.peers.disconnect(two)
        expectSame([context.memoryPressure(on: partition) == .high, context.lacksDiskSpace(partition)], [false, true])
    }

    @Test func `a pause of this process is no silence of its peers, and a suspected peer takes nothing over`() {
        let timekeeper = Timekeeper(context)
        for (time, heard): (UInt64, UInt64) in [(100, 0), (201, 101)] {
            timekeeper.advance(to: .zero + .milliseconds(time), wall: 0)
            expectSame(context.peers[two]?.lastHeard, Instant.zero + .milliseconds(heard))
        }
        for (time, isGone): (UInt64, Bool) in [(3101, false), (3102, true)] {
            advance(to: time)
            expectSame([NodeID(1), two].map { context.isLongSilent($0) }, [false, isGone])
        }
        context.peers.suspect(two)
        expectSame(context.peers.map(\.mayTakeOver), [false, true])
    }

    @Test func `a primary hears only its own standby in its generation, and stops writing when it hears of a newer`() {
        var region = RegionState()
        region.peer = ClusterID(high: 1, low: 2)
        _ = context.control.apply(.setRegion(region))
        let peer = RegionPeer(context, seen: NodesSeen())
        for (low, generation, isAdmitted): (UInt64, UInt64, Bool) in [(3, 1, false), (2, 2, false), (2, 1, true)] {
            let id = ClusterID(high: 1, low: low)
            let message = RegionMessage(cluster: id, generation: generation, group: .control, term: 1, body: .conflict)
            expectSame(peer.admits(message), isAdmitted)
        }
        for (heard, accepts): (UInt64, Bool) in [(1, true), (2, false), (1, false)] {
            context.notePeerGeneration(heard)
            expectSame([context.acceptsWrites, context.hub.writeRefusal == nil], [accepts, accepts])
        }
    }

    @Test func `a node stops if its file has other numbers of partitions than its cluster`() throws {
        for command in [founding(rooms: 2), founding(keys: 1)] {
            let broker = try Broker(settings: context.settings, restored: [], now: .zero, wall: 0)
            try ControlFollower(broker.context).apply(Entry(term: 1, index: 1, data: command.encoded()))
            expectSame(broker.output.decisions.count { if case .end = $0 { true } else { false } }, 1)
        }
    }

    @Test func `a forgotten node is not heard, and a backup's hold lapses without a tick`() throws {
        let broker = try Broker(settings: context.settings, restored: [], now: .zero, wall: 0)
        for command in [founding(), .setFeatureLevel(3), .remove(two)] { _ = broker.context.control.apply(command) }
        for node in [two, three] {
            broker.onPeerUp(node)
            broker.onPeerMessage(from: node, .owners([PeerMessage.Ownership(partition: partition, term: 1)]))
            expectSame(broker.isReady, node == three)
        }
        expectSame([7, 7].map { broker.hold(for: $0) }, [true, true])
        for time: UInt64 in [249, 250] {
            broker.advance(now: .zero + .milliseconds(time), wall: time)
            expectSame(broker.cut(for: 7) == nil, time == 250)
        }
    }

    @Test func `a publish may fill the window exactly, and only refusals for limits are counted`() {
        var settings = context.settings
        settings.publishWindowBytes = 2
        let shard = ShardContext(settings: settings, now: .zero, wall: 0)
        let relay = RoomRelay(partition: partition, context: shard)
        let outcomes: [PublishOutcome] = [.deferred(.full), .limitReached, .tableFull, .tooManyRoomsOfUser]
        for (row, outcome) in outcomes.enumerated() {
            relay.publish([1, 2], hub: 1, token: .nobody, deadline: .distantFuture, isCounted: false)
            let result = PublishedResults.Result(sequence: UInt64(row + 1), outcome: outcome)
            relay.receive(PublishedResults(partition: partition, relay: relay.id, results: [result]))
            expectSame(shard.counters.publishesRefused, UInt64(row))
        }
    }

    @Test func `a read fails at its own deadline, beyond the limit and without an owner, each with its reason`() {
        let relay = RoomRelay(partition: partition, context: context)
        let steps: [(UInt64, Int, [RequestError])] = [
            (0, 3, [.busy]), (999, 0, []), (1000, 1, [.timeout, .timeout]), (1501, 1, [.noQuorum, .noQuorum]),
        ]
        for (time, reads, expected) in steps {
            advance(to: time, ticking: relay)
            let read = RoomRequest.Fetch(partition: partition, room: room, deadline: context.now + .seconds(1))
            for _ in 0..<reads { relay.fetch(read, hub: 1) }
            var errors: [RequestError] = []
            for case (_, .hub(.fetched(_, _, .failure(let error)))) in context.output.shards { errors.append(error) }
            expectSame(errors, expected)
            context.output = BrokerOutput()
        }
    }

    @Test func `presence greets a silent owner twice a second, and gives up a question after four seconds`() {
        for command in [founding(), .setFeatureLevel(3)] { _ = context.control.apply(command) }
        let relay = RoomRelay(partition: partition, context: context)
        findOwner(relay)
        for _ in 1...3 { relay.neededPresence.receive(PresenceRequest.ask(PresenceQuery(room: room), hub: 1, .nobody)) }
        expectSame(takeOutput(), "presence presenceAnswered")
        for (time, expected): (UInt64, String) in [(499, ""), (500, "presence"), (3999, "presence")] {
            advance(to: time, ticking: relay)
            expectSame(takeOutput(), expected)
        }
        advance(to: 4000, ticking: relay)
        expectSame(takeOutput(), "presenceAnswered presenceAnswered")
    }

    @Test func `a node waits 30 seconds for owners, counted from when it last regained the majority`() throws {
        let broker = try Broker(settings: context.settings, restored: [], now: .zero, wall: 0)
        _ = broker.context.control.apply(founding())
        broker.hub.knowsCluster = true
        var readiness = Readiness()
        let steps: [(UInt64, Readiness.Verdict)] = [
            (0, .starting), (1501, .cutOff(reached: 1, members: 3)), (2000, .starting), (31_999, .starting),
            (32_000, .ready),
        ]
        for (time, verdict) in steps {
            broker.context.advance(now: .zero + .milliseconds(time), wall: 0)
            if time != 1501 { broker.context.peers.connect(two, at: broker.context.now) }
            broker.context.absence.recordsAreCurrent(asOf: broker.context.now)
            for _ in 1...2 { readiness.judge(broker.context) }
            expectSame(readiness.verdict, verdict)
        }
    }

    @Test func `a removed node stops, and a possible loss is reported, once and after a second`() {
        for command in [founding(), .remove(NodeID(1))] { _ = context.control.apply(command) }
        let departure = NodeDeparture(context)
        let doubt = DoubtTracker(context)
        doubt.notePossibleLoss(in: partition)
        for (time, count): (UInt64, Int) in [(0, 0), (999, 0), (1000, 1), (5000, 1)] {
            advance(to: time)
            departure.tick()
            doubt.tick()
            expectSame([context.output.decisions.count, context.output.events.count], [count, count])
        }
    }

    @Test func `a failed invalidation is repeated after 20 ms, and a mirror's failed read after 100 ms`() {
        var settings = context.settings
        var pending = PendingInvalidations()
        settings.keyPartitions = 1
        settings.hub.map = PartitionMap(partitions: 1, shards: 2)
        pending.add(CategoryInvalidation(category: [1], database: 0), number: 1, for: 0)
        let shard = ShardContext(settings: settings, now: .zero, wall: 0)
        let sender = InvalidationSender(shard) { _, _ in }
        let mirror = KeyMirror(MirrorSettings(prefix: [1], room: room), shard)
        let noKeys = KeyOutcome.replied(Array("*2\r\n$1\r\n0\r\n*0\r\n".utf8))
        var (writes, scans): ([UInt64], [UInt64]) = ([], [])
        // A refused row makes the mirror compare all keys again after ten seconds.
        mirror.wasRefused()
        for time: UInt64 in [0, 0, 19, 20, 99, 100, 9999, 10_000] {
            shard.advance(now: .zero + .milliseconds(time), wall: 0)
            sender.send(pending)
            _ = mirror.next(in: KeyedTable())
            for case (_, .keyBatch(_, let token, _, _, _)) in shard.output.shards {
                writes.append(time)
                if time == 0 { shard.completeKeyRequest(token.command, with: .failure(.busy)) }
            }
            for case (_, .keyRead(_, let token, _, _)) in shard.output.shards {
                scans.append(time)
                mirror.take(time == 0 ? .failure(.busy) : .success(noKeys), to: token.command)
            }
            shard.output = BrokerOutput()
        }
        expectSame([writes, scans], [[0, 20], [0, 100, 10_000]])
        expectSame(shard.counters.publishesRefused, 1)
    }

    @Test func `a blocked command is polled every ten seconds, and its end is told to the owner once`() {
        let relay = KeyRelay(partition: partition, context: context)
        var batch = KeyBatch(kind: .commands)
        batch.items = [.command(database: 0, arguments: [[1]])]
        batch.ticket = 1
        relay.execute(batch.encoded()[...], hub: 1, token: .nobody, deadline: .distantFuture)
        relay.decide(1, .waits([]))
        findOwner(relay)
        let before = context.hub.inFlight.total.commands
        for (time, expected): (UInt64, String) in [(0, "keyRead keys"), (9999, ""), (10_000, "keyRead served")] {
            advance(to: time, ticking: relay)
            let state: KeyPartition.PollReply = time == 0 ? .waits : .unknown
            let status = KeyReadReply.Status.ok(.replied([state.rawValue]))
            for case .keyRead(let read) in context.output.peers.sent.map(\.message) {
                relay.receive(KeyReadReply(partition: partition, token: read.token, status: status), from: two)
            }
            expectSame(takeOutput(), expected)
        }
        for _ in 1...2 { relay.tick() }
        expectSame(context.hub.inFlight.total.commands, before + 1)
    }

    @Test func `ticks that are late by an eighth of the target delay show as a bottleneck for three seconds`() throws {
        var settings = context.settings
        settings.hub.overloadDelay = .milliseconds(25)
        settings.hub.namespaces = NamespaceTable([NamespacePolicy(prefix: [97], priority: .low), NamespacePolicy()])
        let broker = try Broker(settings: settings, restored: [], now: .zero, wall: 0)
        let monitor = OverloadMonitor(broker.context)
        let steps: [(UInt64, UInt64, [Bottleneck])] = [(50, 3, []), (100, 4, [.cpu]), (3099, 0, [.cpu]), (3100, 0, [])]
        for (time, lateness, expected) in steps {
            broker.context.advance(now: .zero + .milliseconds(time), wall: 0)
            for _ in 1...3 where lateness > 0 { monitor.tick(lateness: .milliseconds(lateness)) }
            expectSame(monitor.status.bottlenecks, expected)
        }
    }
}
