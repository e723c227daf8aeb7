import Broker
import Hubs
import Keys
import PeerProtocol
import Primitives
import Raft
import Rooms
import TestKit
import Testing

/// Replicas that differ are found, and replaced by what the majority has.
@Suite(.ownThread(nice: 5)) struct ComparisonTests {
    private let room = GroupID(partition: PartitionID(0))
    private let keys = GroupID(partition: PartitionID(1))

    /// A cluster with one partition of rooms and one of keys, and something in both.
    private func start(nodes: Int = 3, scrub: Interval = .seconds(2)) throws -> (MiniCluster, MiniClient) {
        let cluster = try MiniCluster(nodes: nodes, partitions: 1) {
            $0.keyPartitions = 1
            $0.comparisonInterval = .seconds(2)
            $0.scrubInterval = scrub
        }
        cluster.run(milliseconds: 3000)
        let client = MiniClient(cluster, on: 1)
        for number in 0..<20 {
            client.publish("room", "message \(number)")
            client.execute("SET key:\(number) value")
            cluster.run(milliseconds: 20)
        }
        return (cluster, client)
    }

    private func leader(_ cluster: MiniCluster, _ group: GroupID) -> Int? {
        (1...3).first { cluster.brokers[NodeID(UInt64($0))]?.raftNode(group)?.role == .leader }
    }

    private func outvoted(_ cluster: MiniCluster) -> [GroupID: [NodeID]] {
        var found: [GroupID: [NodeID]] = [:]
        for case (_, .replicaOutvoted(let group, let node)) in cluster.events { found[group, default: []].append(node) }
        return found
    }

    private func logsAreEqual(_ cluster: MiniCluster, _ group: GroupID) -> Bool {
        let logs = (1...3).map { cluster.log($0, group) }
        let first = logs.compactMap { $0.first?.index }.max() ?? 0
        let kept = logs.map { log in log.filter { $0.index >= first } }
        return !kept[0].isEmpty && kept[0] == kept[1] && kept[1] == kept[2]
    }

    @Test("equal replicas are not reported, whether their partition is idle or busy")
    func equal() throws {
        let (cluster, client) = try start()
        // Here, everything is applied at once. Elsewhere, a busy group has gone on when the request arrives.
        cluster.change = { _, message in
            guard case .digestRequest(let group, let index, let from) = message else { return }
            message = .digestRequest(group, at: index + 1000, from: from)
        }
        for number in 0..<1000 {
            client.publish("room-\(number % 7)", "\(number)")
            client.execute(number % 3 == 0 ? "LPUSH list \(number)" : "SET key:\(number % 50) \(number)")
            cluster.run(milliseconds: 20)
        }
        func marks() -> Int { cluster.log(1, room).count { $0.kind == .noop && !$0.data.isEmpty } }
        let before = marks()
        #expect(before > 3, "a busy partition is compared at barrier entries")
        cluster.change = { _, _ in }
        cluster.run(milliseconds: 20_000)
        #expect(marks() <= before + 1, "an idle one is compared without any")
        #expect(outvoted(cluster).isEmpty)
        #expect((1...3).allSatisfy { cluster.broker($0).status().openDifferences.isEmpty })
    }

    @Test("a corrupt byte in a follower's log is found and repaired")
    func follower() throws {
        let (cluster, _) = try start()
        let owner = try #require(leader(cluster, room))
        let victim = owner % 3 + 1
        cluster.changeByte(victim, room)
        #expect(!logsAreEqual(cluster, room))
        cluster.run(milliseconds: 10_000)
        #expect(outvoted(cluster) == [room: [NodeID(UInt64(victim))]])
        #expect(logsAreEqual(cluster, room))
        let found = cluster.broker(owner).status().differences
        #expect(found.map(\.group) == [room] && found.map(\.node) == [NodeID(UInt64(victim))])
        #expect([cluster.broker(owner).status()].missingCopies == 0)
        // A late verdict concerns a replica that has already been replaced.
        cluster.broker(victim).onPeerMessage(from: NodeID(UInt64(owner)), .outvoted(room, at: 1))
        #expect(cluster.broker(victim).raftNode(room)?.isFaulty == false)
    }

    @Test("an owner whose log differs hands the partition over before it is repaired")
    func ownerDiffers() throws {
        let (cluster, client) = try start()
        let owner = try #require(leader(cluster, room))
        cluster.changeByte(owner, room)
        cluster.run(milliseconds: 10_000)
        #expect(outvoted(cluster) == [room: [NodeID(UInt64(owner))]])
        #expect(logsAreEqual(cluster, room))
        let history = client.history("room", limit: 100)
        cluster.run(milliseconds: 100)
        MiniClient.deliver(cluster, [client])
        let texts = try #require(try client.histories[history]?.get()).publications.map(\.offset)
        #expect(texts == Array(1...20))
    }

    @Test("a diverged state is found and repaired")
    func state() throws {
        let (cluster, client) = try start()
        let owner = try #require(leader(cluster, keys))
        let victim = NodeID(UInt64(owner % 3 + 1))
        cluster.change = { [keys] to, message in
            guard to == victim, case .raft(keys, var raft) = message, case .append(var request) = raft.body else {
                return
            }
            for row in request.entries.indices {
                // The same length, so that everything can be read, and only the value differs.
                let data = request.entries[row].data
                let place = data.indices.first { data[$0...].starts(with: "rightful".utf8) }
                if let place { request.entries[row].data[place] = UInt8(ascii: "f") }
            }
            raft.body = .append(request)
            message = .raft(keys, raft)
        }
        client.execute("SET truth rightful")
        cluster.run(milliseconds: 100)
        cluster.change = { _, _ in }
        func states() -> Set<[UInt8]?> {
            Set((1...3).map { cluster.broker($0).keyPartition(PartitionID(1))?.encodeSnapshot() })
        }
        #expect(states().count == 2)
        cluster.run(milliseconds: 10_000)
        #expect(outvoted(cluster) == [keys: [victim]])
        #expect(states().count == 1)
    }

    @Test("if two replicas differ, neither is blamed, but the difference is reported once")
    func twoCopies() throws {
        let (cluster, _) = try start(nodes: 2)
        cluster.changeByte(2, room)
        cluster.run(milliseconds: 20_000)
        let told = cluster.events.count { if case .replicasDiffer(room, _) = $0.1 { true } else { false } }
        #expect(told == 1 && outvoted(cluster).isEmpty)
        let owner = try #require(leader(cluster, room))
        #expect(cluster.broker(owner).status().openDifferences == [room])
    }

    @Test("entries that were found equal are not read again before the scrub, which finds later damage")
    func scrub() throws {
        let (cluster, client) = try start(scrub: .seconds(20))
        cluster.run(milliseconds: 4000)
        let victim = try #require(leader(cluster, room)) % 3 + 1
        cluster.changeByte(victim, room)
        let reads = cluster.reads
        cluster.run(milliseconds: 5000)
        #expect(cluster.reads == reads)
        client.publish("room", "new")
        cluster.run(milliseconds: 3000)
        #expect(cluster.reads > reads && outvoted(cluster).isEmpty)
        cluster.run(milliseconds: 14_000)
        #expect(outvoted(cluster) == [room: [NodeID(UInt64(victim))]])
    }

    @Test(
        "a new entry, and the whole log of a node that was away, do not wait for the scrub",
        arguments: [true, false]
    )
    func beforeScrub(isNew: Bool) throws {
        let (cluster, client) = try start(scrub: .seconds(3600))
        cluster.run(milliseconds: 4000)
        let victim = try #require(leader(cluster, room)) % 3 + 1
        if isNew {
            client.publish("room", "new")
            cluster.settle()
        } else {
            cluster.pause(victim)
            cluster.resume(victim)
        }
        cluster.changeByte(victim, room)
        cluster.run(milliseconds: 5000)
        #expect(outvoted(cluster) == [room: [NodeID(UInt64(victim))]])
    }

    // MARK: Digests

    private func digest(from: LogIndex, of first: LogIndex, upTo last: LogIndex, changed: LogIndex = 0) -> ReplicaDigest
    {
        let start = LogDigest.start(from: from, of: first)
        var log = LogDigest(firstBlock: start / LogDigest.blockEntries)
        for index in start..<max(start, last + 1) {
            log.add(Entry(term: 1, index: index, data: [UInt8(truncatingIfNeeded: index), index == changed ? 1 : 0]))
        }
        return ReplicaDigest(group: room, index: last, state: 7, first: first, log: log)
    }

    private func verdict(_ digests: [ReplicaDigest], voters: Int) -> ReplicaComparison.Verdict {
        let rows = digests.enumerated().map { (node: NodeID(UInt64($0 + 1)), digest: $1) }
        return ReplicaComparison.verdict(rows, voters: voters)
    }

    private func outvoted(_ numbers: Int...) -> ReplicaComparison.Verdict {
        ReplicaComparison.Verdict(outvoted: numbers.map { NodeID(UInt64($0)) })
    }

    @Test("logs compacted to different indexes are compared by the blocks that they share")
    func beginnings() {
        let whole = digest(from: 500, of: 1, upTo: 5000)
        let short = digest(from: 500, of: 1500, upTo: 5000)
        #expect(whole.log.firstBlock == 0 && short.log.firstBlock == 2)
        #expect(verdict([whole, short, whole], voters: 3) == outvoted())
        #expect(verdict([whole, short, digest(from: 500, of: 1, upTo: 5000, changed: 2048)], voters: 3) == outvoted(3))
        #expect(
            verdict([whole, digest(from: 500, of: 1500, upTo: 5000, changed: 5000), whole], voters: 3) == outvoted(2)
        )
        // The second one cannot say which of the others is right.
        let unclear = verdict([digest(from: 500, of: 1, upTo: 5000, changed: 600), short, whole], voters: 3)
        #expect(unclear.isUnclear && !unclear.isOpen && unclear.outvoted.isEmpty)
        let empty = digest(from: 500, of: 5001, upTo: 5000)
        #expect(empty.log.checksums.isEmpty && verdict([whole, empty, whole], voters: 3) == outvoted())
    }

    @Test("only a majority of the voters can call a replica wrong")
    func votes() {
        let good = digest(from: 1, of: 1, upTo: 10)
        let bad = digest(from: 1, of: 1, upTo: 10, changed: 3)
        var otherState = good
        otherState.state = 8
        #expect(verdict([good, good, good], voters: 3) == outvoted())
        #expect(verdict([bad, good, good], voters: 3) == outvoted(1))
        #expect(verdict([good, bad, good], voters: 3) == outvoted(2))
        #expect(verdict([good, good, otherState], voters: 3) == outvoted(3))
        #expect(verdict([good, bad], voters: 3).isOpen, "the third is not there")
        #expect(verdict([good, good], voters: 3) == outvoted())
        #expect(verdict([good, bad], voters: 2).isOpen)
        #expect(verdict([good, good, bad, bad], voters: 4).isOpen)
        #expect(verdict([good, good, bad], voters: 5).isOpen)
        #expect(verdict([good, bad, good, good, bad], voters: 5) == outvoted(2, 5))
    }
}
