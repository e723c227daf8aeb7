import Hubs
import PeerProtocol
import Primitives
import Raft
import Rooms
import TestKit
import Testing

@testable import Broker

@Suite(.ownThread(nice: 5)) struct StandbyTests {
    @Test("a standby serves the primary's messages and keys, and refuses writes with its address")
    func reads() throws {
        let pair = try RegionPair()
        let position = try pair.east.publishNow("a")
        try pair.east.publishNow("b")
        pair.east.executeNow("SET key 1")
        pair.east.executeNow("SET brief 1 PX 700")
        // This client is ahead of the standby.
        let client = pair.west.subscribeNow(from: position)
        pair.run(400)
        MiniClient.deliver(pair.west, [client])
        #expect(try client.subscribed["room"]?.get().recovered == true)
        #expect(client.received["room"]?.map(\.text) == ["b"])
        #expect(pair.west.executeNow("GET brief") == "$1\r\n1\r\n")
        #expect(throws: RequestError.standby(primary: "east")) { try pair.west.publishNow("c") }
        #expect(pair.west.executeNow("SET key 2") == "\(RequestError.standby(primary: "east"))")
        #expect(!pair.west.brokers.values.contains { $0.owns(RoomName("room")) })
        pair.cut()
        pair.run(500)
        #expect(["key", "brief"].map { pair.west.executeNow("GET \($0)") } == ["$1\r\n1\r\n", "$-1\r\n"])
    }

    @Test("users are copied and removed, and cannot be changed on the standby")
    func records() throws {
        let pair = try RegionPair()
        let name = RecordPrefix.users + [1]
        func write(_ value: [UInt8]?, to cluster: MiniCluster) -> ControlReply? {
            let revision = cluster.broker(1).control.records.revision
            return cluster.request(1, .write(.init(revision: revision, rows: [.init(name: name, value: value)])))
        }
        for value: [UInt8]? in [[7], nil] {
            #expect(write(value, to: pair.east) == .accepted)
            pair.run(1500)
            #expect(pair.west.broker(1).control.records[name] == value)
        }
        #expect(write([8], to: pair.west) == .refused("this cluster is a standby: write to the primary at east"))
        let prefixes = [RecordPrefix.revoked, RecordPrefix.backups]
        expectSame(prefixes.map { RegionLeader.isCopied($0 + [1]) }, [true, false])
    }

    @Test("many revocations reach the standby, and leave both clusters when they end")
    func revocations() throws {
        let pair = try RegionPair()
        let wall = pair.east.broker(1).context.wall
        let rows: [ClusterRecords.Change.Row] = (0..<3000).map { number in
            let record = RevocationRecord(since: 1, until: number == 0 ? .max : wall + 8000)
            return .revocation(of: Array("\(number)".utf8) + repeatElement(0, count: 1000), record)
        }
        let revision = pair.east.broker(1).control.records.revision
        try #require(pair.east.request(1, .write(.init(revision: revision, rows: rows))) == .accepted)
        pair.run(6000)
        #expect(pair.west.broker(1).control.records.revocations.count == 3000)
        pair.run(16_000)
        #expect([pair.east, pair.west].map { $0.broker(1).control.records.revocations.count } == [1, 1])
    }

    @Test(arguments: [true, false])
    func `messages wait for the revocation before them, but not for long`(isCopied: Bool) throws {
        let pair = try RegionPair()
        let row = ClusterRecords.Change.Row(name: RecordPrefix.users + [1], value: [7])
        let revision = pair.east.broker(1).control.records.revision
        pair.isLost = { if case .records = $1.body { true } else { false } }
        #expect(pair.east.request(1, .write(.init(revision: revision, rows: [row]))) == .accepted)
        try pair.east.publishNow("a")
        pair.run(400)
        #expect(pair.west.texts() == [])
        if isCopied { pair.heal() }
        pair.run(isCopied ? 1000 : 1500)
        #expect(pair.west.texts() == ["a"])
    }

    @Test("after an outage, the standby resumes from the log if the budget has kept it", arguments: [true, false])
    func outage(isKept: Bool) throws {
        let pair = try RegionPair {
            $1.snapshotEntries = 20
            $1.tailBytesPerPartition = 0
            $1.region.retainedBytes = isKept ? 1 << 20 : 100
            $1.region.streamTimeout = .seconds(1)
        }
        let loaded = pair.west.roomsCopy?.resetAt
        pair.cut()
        for number in 0..<300 {
            try pair.east.publishNow("\(number)", to: "few:a")
            pair.run(10)
        }
        #expect(pair.west.regionPartitions.map { $0.lag > .seconds(2) } == [true, true])
        #expect(pair.east.regionPartitions.contains { $0.lagBytes > 5000 && $0.lag > .seconds(2) })
        pair.heal()
        pair.run(2500)
        #expect(pair.west.texts(in: "few:a") == (290..<300).map { "\($0)" })
        #expect((pair.west.roomsCopy?.resetAt == loaded) == isKept)
        #expect(pair.west.regionPartitions.allSatisfy { $0.lag < .seconds(1) && $0.lagBytes == 0 && !$0.isCopying })
    }

    @Test("both regions report the lag of a standby that receives batches but is behind")
    func lagWhileReceiving() throws {
        // Each round trip carries two messages, while ten are published.
        let pair = try RegionPair(westNodes: 1) { ($1.region.batchBytes, $1.region.windowBytes) = (1000, 1) }
        pair.run(2000)
        for _ in 0..<100 {
            try pair.east.publishNow(String(repeating: "x", count: 500))
            pair.run(10)
        }
        pair.run(1000)
        for cluster in [pair.east, pair.west] {
            let rooms = try #require(cluster.regionPartitions.first { $0.id == PartitionID(0) })
            #expect(rooms.lag > .seconds(1))
            #expect(rooms.lagBytes > 10_000)
        }
        #expect(!pair.west.texts().isEmpty)
    }

    @Test("every write is copied once, through lost batches and failovers on both sides")
    func failovers() throws {
        let pair = try RegionPair(eastNodes: 3, westNodes: 3)
        var random = Xoshiro256(seed: 1)
        pair.isLost = { _, _ in random.chance(1, in: 5) }
        for cluster in [pair.east, pair.west] {
            for _ in 0..<10 {
                pair.east.executeNow("INCR n")
                pair.run(50)
            }
            cluster.kill(try #require(cluster.keyOwner()))
            pair.run(1000)
        }
        pair.heal()
        pair.run(2000)
        #expect(pair.west.executeNow("GET n") == "$2\r\n20\r\n")
    }

    @Test("a copy that differs from the primary is reported")
    func divergence() throws {
        let pair = try RegionPair(westNodes: 1)
        var entry = RoomEntryWriter(timestamp: 0)
        let command = PublishCommand(room: RoomName("room"), body: MessageBody(payload: [120]).encoded()[...])
        entry.publish(relay: RelayID(rawValue: 1), sequence: 1, acknowledgedBelow: 1, command: command.encoded()[...])
        let replica = try #require(pair.west.broker(1).context.replicas[GroupID(partition: PartitionID(0))])
        _ = replica.raft.propose(entry.bytes)
        replica.scheduleWork()
        try pair.east.publishNow("a")
        pair.run(2000)
        #expect(pair.west.broker(1).regionStatus().problem == RegionLeader.conflict)
    }

    @Test("a standby keeps its data when the primary goes back to older disks", arguments: [0, 10])
    func olderDisks(laterWrites: Int) throws {
        let pair = try RegionPair()
        let disk = pair.east.disk(1)
        let texts = ["a", "b", "c", "d", "e"]
        for text in texts { try pair.east.publishNow(text) }
        pair.run(500)
        pair.cut()
        try pair.east.revive(1, disk)
        pair.run(3000)
        for _ in 0..<laterWrites { try pair.east.publishNow("other") }
        // The keys had no writes to lose.
        pair.east.executeNow("SET key other")
        pair.heal()
        pair.run(3000)
        for cluster in [pair.east, pair.west] {
            #expect(cluster.broker(1).regionStatus().problem == RegionLeader.conflict)
        }
        #expect(pair.west.request(1, .region(.promote)) == .refused(RegionLeader.conflict))
        #expect(pair.west.request(1, .region(.forcePromote)) == .accepted)
        pair.run(2000)
        #expect(pair.west.texts() == texts)
        #expect(pair.west.broker(1).regionStatus().problem == nil)
        #expect(pair.west.executeNow("GET key") == "$-1\r\n")
        let saved = pair.tails.flatMap(\.entries).filter { String(decoding: $0.data, as: UTF8.self).contains("other") }
        #expect(saved.count == laterWrites + 1)
    }

    @Test("a standby applies nothing from a primary that has restarted twice from the same disk")
    func reusedTerms() throws {
        let pair = try RegionPair(westNodes: 1)
        let disk = pair.east.disk(1)
        let user = RecordPrefix.users + [1]
        func restart(writing value: UInt8, times: Int) throws {
            pair.cut()
            try pair.east.revive(1, disk)
            pair.run(3000)
            for _ in 0..<times {
                pair.east.executeNow("SET key \(value)")
                let revision = pair.east.broker(1).control.records.revision
                let change = ClusterRecords.Change(revision: revision, rows: [.init(name: user, value: [value])])
                #expect(pair.east.request(1, .write(change)) == .accepted)
            }
            pair.heal()
            pair.run(6000)
        }
        try restart(writing: 1, times: 3)
        try restart(writing: 2, times: 20)
        #expect(pair.west.broker(1).regionStatus().problem == RegionLeader.conflict)
        #expect(pair.west.executeNow("GET key") == "$1\r\n1\r\n")
        #expect(pair.west.broker(1).control.records[user] == [1])
    }

    @Test(
        "a standby whose position has left the log tells a rollback from a restart",
        arguments: [false, true]
    )
    func droppedLog(isRollback: Bool) throws {
        let pair = try RegionPair(westNodes: 1) {
            $1.snapshotEntries = 20
            $1.tailBytesPerPartition = 0
            $1.region.retainedBytes = 100
        }
        let older = pair.east.disk(1)
        for _ in 0..<3 { pair.east.executeNow("SET key copied") }
        pair.run(500)
        pair.cut()
        try pair.east.revive(1, isRollback ? older : pair.east.disk(1))
        pair.run(3000)
        for _ in 0..<100 {
            pair.east.executeNow("SET key latest")
            pair.run(10)
        }
        pair.heal()
        pair.run(6000)
        #expect(pair.west.broker(1).regionStatus().problem == (isRollback ? RegionLeader.conflict : nil))
        #expect(pair.west.executeNow("GET key") == "$6\r\n\(isRollback ? "copied" : "latest")\r\n")
    }

    @Test("a position whose term is forgotten is trusted across elections, but not across a restart")
    func forgottenTerm() {
        let position = SourcePosition(generation: 1, index: 10, term: 5)
        let terms: [Term] = [4, 5, 9, 5 + RegionSettings.skippedTerms.lowerBound]
        let doubts = terms.map { LogFeed.mayLack(position, near: TermStart(index: 50, term: $0)) }
        #expect(doubts == [true, false, false, true])
    }

    @Test("a standby keeps the users that the primary has lost, whatever revision that has reached", arguments: [1, 3])
    func lostRecords(laterWrites: Int) throws {
        let pair = try RegionPair(westNodes: 1)
        pair.run(2000)
        let control = pair.east.disk(1).filter { $0.0 == .control }
        let user = RecordPrefix.users + [1]
        func write(_ value: UInt8) -> ControlReply? {
            let revision = pair.east.broker(1).control.records.revision
            return pair.east.request(1, .write(.init(revision: revision, rows: [.init(name: user, value: [value])])))
        }
        try #require(write(1) == .accepted)
        pair.run(2000)
        try #require(pair.west.broker(1).control.records[user] == [1])
        pair.cut()
        // The partitions lose nothing, so they report no conflict.
        try pair.east.revive(1, control + pair.east.disk(1).filter { $0.0 != .control })
        pair.run(3000)
        for _ in 0..<laterWrites { try #require(write(2) == .accepted) }
        pair.heal()
        pair.run(7000)
        #expect(pair.west.broker(1).regionStatus().problem == RegionLeader.conflict)
        #expect(pair.west.broker(1).control.records[user] == [1])
    }

    @Test(
        "clusters that do not fit both say why, and neither changes",
        arguments: ["keys.partitions", "expects", "level"]
    )
    func mismatch(reason: String) throws {
        let pair = try RegionPair { isEast, settings in
            if reason == "keys.partitions", !isEast { settings.keyPartitions = 2 }
            if reason == "expects", !isEast { settings.region.expectedPeer = ClusterID(high: 1, low: 2) }
            if reason == "level", isEast { settings.agreedFeatureLevel = FeatureLevel.newest }
            if reason == "level", !isEast { settings.highestFeatureLevel = FeatureLevel.oldestServed }
        }
        for cluster in [pair.east, pair.west] {
            #expect(cluster.broker(1).regionStatus().problem?.contains(reason) == true)
        }
        #expect(pair.east.broker(1).control.region == nil)
        #expect(pair.west.broker(1).control.region == RegionState(role: .standby))
        #expect(pair.west.request(1, .region(.forcePromote)) != .accepted)
    }

    @Test("the setting does not turn a cluster that exists into a standby")
    func existingCluster() throws {
        let cluster = try MiniCluster(nodes: 1, partitions: 1)
        cluster.run(milliseconds: 1000)
        try cluster.revive(1, cluster.disk(1)) { $0.region.startsAsStandby = true }
        cluster.run(milliseconds: 1500)
        var control = cluster.broker(1).control
        let isChanged = control.apply(.foundStandby)
        #expect(!isChanged)
        #expect(control.region == nil)
        #expect(try cluster.publishNow("a") != nil)
    }

    @Test("a standby's node that knows its role but no members yet does not take itself for removed")
    func roleBeforeMembers() throws {
        let cluster = try MiniCluster(partitions: 1)
        for number in 1...3 { cluster.kill(number) }
        let control = RestoredReplica(
            hardState: HardState(term: 1, commit: 1),
            lastIndex: 1,
            termStarts: [TermStart(index: 0, term: 0), TermStart(index: 1, term: 1)],
            entries: [Entry(term: 1, index: 1, data: ControlCommand.foundStandby.encoded())]
        )
        try cluster.revive(1, [(.control, control)])
        cluster.run(milliseconds: 5000)
        try #require(cluster.broker(1).control.version == 1)
        #expect(!cluster.decisions.contains { if case .leave = $0.1 { true } else { false } })
        #expect(cluster.broker(1).raftNode(.control)?.excused == [])
    }

    @Test("indexes translate across the entries that only one log has")
    func indexMap() {
        var map = IndexMap()
        for (source, local): (LogIndex, LogIndex) in [(5, 20), (6, 21), (9, 23)] {
            map.add(source: source, local: local)
        }
        #expect((4...10).map(map.firstCommand) == [20, 20, 21, 23, 23, 23, nil])
        #expect((4...10).map(map.endOfCommands) == [0, 0, 21, 22, 22, 22, 24])
        #expect(map.inverse.firstCommand(from: 22) == 9)
    }
}
