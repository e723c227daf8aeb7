import Hubs
import Primitives
import RESP
import RedisBackplane
import Rooms
import Testing

/// Failovers and crashes that lose the end of a stream, in every order in which nodes may notice.
@Suite struct HistoryTests {
    /// The replica has seven of ten messages. Two nodes, with one subscriber each, have received all ten.
    private func failover() -> (nodes: [ModelNode], replica: ModelRedis, old: UInt64) {
        let master = ModelRedis("h1")
        let nodes = [ModelNode("n1"), ModelNode("n2", wall: 900)]
        for node in nodes {
            node.connect(master)
            node.subscribe()
        }
        for number in 1...7 { nodes[number % 2].publish("\(number)") }
        let replica = master.replica("another process")
        for number in 8...10 { nodes[number % 2].publish("\(number)") }
        for node in nodes {
            node.settle()
            #expect(node.heard.map(\.offset) == Array(1...10))
            node.lose()
        }
        replica.promote("h2")
        return (nodes, replica, nodes[0].heard[0].epoch)
    }

    /// Checks that no position was ever used for two different messages.
    private func expectDistinct(_ nodes: [ModelNode], _ order: some CustomStringConvertible) {
        var known: [[UInt64]: String] = [:]
        for message in nodes.flatMap({ $0.heard + $0.acknowledged }) {
            let position = [message.epoch, message.offset]
            #expect(
                known[position, default: message.payload] == message.payload,
                "\(order): \(position) is two messages"
            )
            known[position] = message.payload
        }
    }

    private enum Step: String, CaseIterable {
        case firstConnects, secondConnects, firstPublishes, secondPublishes
    }

    private static func permutations(_ rest: [Step]) -> [[Step]] {
        rest.isEmpty ? [[]] : rest.flatMap { step in permutations(rest.filter { $0 != step }).map { [step] + $0 } }
    }

    @Test("a lossy failover starts one new epoch, in whatever order nodes reconnect and publish")
    func orders() {
        for order in Self.permutations(Step.allCases) {
            let (nodes, replica, old) = failover()
            for step in order {
                switch step {
                case .firstConnects: nodes[0].connect(replica, at: "b:1")
                case .secondConnects: nodes[1].connect(replica, at: "b:1")
                case .firstPublishes: nodes[0].publish("new 1")
                case .secondPublishes: nodes[1].publish("new 2")
                }
            }
            for node in nodes {
                node.pass(1000)
                node.publish("last of \(node.core.settings.node)")
            }
            for node in nodes { node.settle() }
            expectDistinct(nodes, "\(order)")
            let new = nodes[0].head?.epoch ?? 0
            #expect(new > old && nodes.allSatisfy { $0.head?.epoch == new && $0.resets == 1 }, "\(order)")
            let change = EpochChange(newAfter: Position(epoch: new, offset: 7))
            #expect(nodes.allSatisfy { $0.change == change }, "\(order)")
            let reply = nodes[1].history(from: 1)
            #expect(reply?.publications.map(\.offset) == Array(1...11), "what has survived is kept: \(order)")
            // Nodes that knew the new epoch before a message was published receive it live. The others find it in the
            // history.
            for node in nodes {
                let heard = node.heard.filter { $0.epoch == new }.map(\.offset)
                #expect(heard.count >= 2 && heard == Array((1...11).suffix(heard.count)), "\(order): \(heard)")
            }
            #expect(Set(nodes.flatMap(\.acknowledged).suffix(2).map(\.epoch)) == [new])
        }
    }

    @Test("the epoch changes even if no surviving node has seen the lost messages")
    func nobodyRemembers() {
        let (_, replica, old) = failover()
        let fresh = ModelNode("n3")
        fresh.connect(replica)
        fresh.subscribe()
        fresh.publish("other 8")
        #expect(fresh.acknowledged.last?.offset == 8 && (fresh.acknowledged.last?.epoch ?? 0) > old)
    }

    @Test("two nodes that renew concurrently agree on one epoch")
    func race() {
        let (nodes, replica, old) = failover()
        for node in nodes {
            node.holdsTransactions = true
            node.connect(replica)
        }
        for node in nodes {
            node.holdsTransactions = false
            node.finish()
        }
        for node in nodes { node.pass(1000) }
        for node in nodes { node.publish("from \(node.core.settings.node)") }
        #expect(nodes[0].head?.epoch == nodes[1].head?.epoch && (nodes[0].head?.epoch ?? 0) > old)
        #expect(nodes.flatMap(\.acknowledged).suffix(1).map(\.offset) == [9])
        expectDistinct(nodes, "race")
    }

    @Test("a node that reads during another's renewal keeps the numbering, whichever clock is ahead")
    func interruptedLook() {
        for (first, second) in [(0, 1), (1, 0)] {
            let (nodes, replica, old) = failover()
            nodes[first].duringLook = { nodes[second].connect(replica) }
            nodes[first].connect(replica)
            for node in nodes { node.pass(1000) }
            for node in nodes { node.publish("from \(node.core.settings.node)") }
            #expect(nodes[0].head?.epoch == nodes[1].head?.epoch && (nodes[0].head?.epoch ?? 0) > old)
            #expect(nodes[0].history(from: 1)?.publications.map(\.offset) == Array(1...9))
            expectDistinct(nodes, "interrupted")
        }
    }

    @Test("subscribers of a node that has missed a whole epoch continue where their own one ended")
    func missedEpoch() {
        let (nodes, replica, _) = failover()
        nodes[0].connect(replica)
        nodes[0].publish("other 8")
        nodes[0].lose()
        let third = replica.replica("a third process")
        third.promote("h3")
        for node in nodes { node.connect(third) }
        for node in nodes { node.pass(1000) }
        let epoch = nodes[0].head?.epoch ?? 0
        #expect(nodes.map(\.change) == [8, 7].map { EpochChange(newAfter: Position(epoch: epoch, offset: $0)) })
    }

    @Test(
        "subscribers continue with the first epoch that is newer than theirs",
        arguments: [(40, 0, false), (50, 7, true), (60, 7, false), (95, 12, false)] as [(UInt64, UInt64, Bool)]
    )
    func firstNewer(epoch: UInt64, end: UInt64, sharesHistory: Bool) {
        let lineage = StreamLineage(StreamLineage.Epoch(90, start: 7), former: [StreamLineage.Epoch(50, start: 0)])
        let expected = EpochChange(newAfter: Position(epoch: 90, offset: end), sharesHistory: sharesHistory)
        #expect(lineage.change(from: epoch, lastOffset: 12) == expected)
    }

    @Test("subscribers whose epoch is lost altogether continue with the new one, whatever their offsets")
    func lostEpoch() {
        let (nodes, replica, _) = failover()
        let (node, other) = (nodes[0], replica.replica("a third process"))
        node.connect(replica)
        node.pass(1000)
        node.lose()
        other.promote("h3")
        node.wall += 1000
        node.connect(other)
        node.pass(1000)
        let start = Position(epoch: node.head?.epoch ?? 0, offset: 7)
        #expect(node.resets == 2 && node.change == EpochChange(newAfter: start, sharesHistory: false))
    }

    @Test("an append to the old epoch keeps its offset before the renewal, and is rejected after it")
    func lateAppend() {
        let (nodes, replica, old) = failover()
        nodes[0].holdsTransactions = true
        nodes[0].connect(replica)
        // A node that has not noticed, perhaps running an older version.
        let late = "XADD chat_system:stream:r NOMKSTREAM \(old)-* data 1 time 5"
        #expect(replica(late) == .bulk(Array("\(old)-7".utf8)))
        nodes[0].holdsTransactions = false
        nodes[0].finish()
        nodes[0].pass(1000)
        #expect(replica(late).errorText?.hasPrefix("ERR The ID specified") == true)
        nodes[0].publish("9")
        #expect(nodes[0].history(from: 7)?.publications.map(\.offset) == [7, 8, 9])
    }

    @Test("a stream that is created again refuses appends to its old epoch", arguments: [true, false], [true, false])
    func recreated(byRead: Bool, knowsHistory: Bool) {
        let server = ModelRedis("h1")
        server.isSilent = !knowsHistory
        let (publisher, reader) = (ModelNode("n1"), ModelNode("n2", wall: 5000, retention: 9000))
        for node in [publisher, reader] { node.connect(server) }
        publisher.publish("1")
        #expect(server("DEL chat_system:stream:r") == .integer(1))
        if byRead { _ = reader.history(from: 1) }
        reader.subscribe()
        #expect(server("PTTL chat_system:stream:r").number ?? 0 > 9000)
        publisher.publish("2")
        reader.settle()
        #expect(reader.heard == [.init(epoch: 5000, offset: 1, payload: "2")])
        #expect(publisher.acknowledged.dropFirst() == reader.heard[...])
    }

    @Test("subscribers of an empty room continue in its next epoch as if they had missed nothing")
    func emptyRoom() {
        let (master, node) = (ModelRedis("h1"), ModelNode("n1"))
        node.connect(master)
        node.subscribe()
        let replica = master.replica("another process")
        replica.promote("h2")
        node.connect(replica)
        #expect(node.change == EpochChange(newAfter: Position(epoch: 1001, offset: 0), sharesHistory: true))
    }

    @Test("a consumer is notified once if none of its room's messages have survived")
    func consumerOfEmptyRoom() throws {
        let (master, node) = (ModelRedis("h1"), ModelNode("n1"))
        func start() throws {
            let position = Position(epoch: try #require(node.history(from: 1)).head.epoch, offset: 0)
            let update = CursorUpdate(room: node.room, consumer: Array("c".utf8), position: position)
            node.notify(.acknowledge(PartitionID(0), update, isUrgent: true))
            let reply = node.history(from: 1, consumer: "c")
            #expect(reply?.cursor == 0 && reply?.isCursorOfFormerEpoch == false)
        }
        node.connect(master)
        try start()
        let replica = master.replica("another process")
        node.publish("lost")
        replica.promote("h2")
        node.connect(replica)
        node.publish("1")
        let reply = node.history(from: 1, consumer: "c")
        #expect(reply?.cursor == 0 && reply?.isCursorOfFormerEpoch == true)
        try start()
    }

    @Test("two nodes that create a stream at once share one epoch")
    func createdTwice() {
        let server = ModelRedis("h1")
        let (slow, fast) = (ModelNode("n1", wall: 5000), ModelNode("n2"))
        for node in [slow, fast] { node.connect(server) }
        slow.holdsTransactions = true
        slow.subscribe()
        fast.subscribe()
        slow.holdsTransactions = false
        slow.finish()
        fast.publish("1")
        slow.settle()
        #expect(slow.heard == [.init(epoch: 1000, offset: 1, payload: "1")] && fast.resets == 0)
    }

    @Test("messages that survive a failover keep their ids and attempts, and new ones inherit neither")
    func identity() throws {
        let (nodes, replica, old) = failover()
        let node = nodes[0]
        node.connect(replica)
        node.publish("other 8")
        var reply = try #require(node.history(from: 7))
        reply.lineage.mark(&reply.publications)
        #expect(reply.publications.map { $0.originalEpoch(in: reply.head.epoch) == old } == [true, false])
        for (offset, count) in [(UInt64(7), 2), (8, 0)] {
            var update = CursorUpdate(
                room: node.room,
                consumer: Array("c".utf8),
                position: Position(epoch: old, offset: offset - 1)
            )
            update.details.failures = FailedAttempts(2, at: offset)
            node.notify(.acknowledge(PartitionID(0), update, isUrgent: true))
            #expect(node.history(from: 1, consumer: "c")?.failures.count(at: offset) == count)
        }
    }

    @Test("a consumer resumes after its cursor, and is notified if acknowledged messages were lost")
    func consumers() {
        let master = ModelRedis("h1")
        let node = ModelNode("n1")
        node.connect(master)
        for number in 1...7 { node.publish("\(number)") }
        func acknowledge(_ consumer: String, _ offset: UInt64) {
            let place = Position(epoch: node.acknowledged.last?.epoch ?? 0, offset: offset)
            node.notify(
                .acknowledge(
                    PartitionID(0),
                    CursorUpdate(room: node.room, consumer: Array(consumer.utf8), position: place)
                )
            )
            node.pass(1000)
        }
        acknowledge("slow", 3)
        acknowledge("quick", 7)
        let replica = master.replica("another process")
        node.publish("8")
        replica.promote("h2")
        node.connect(replica)
        node.publish("other 8")
        // Offsets that were acknowledged on the old server are carried over to the new one.
        #expect(node.history(from: 1, consumer: "slow")?.cursor == 3)
        #expect(node.history(from: 1, consumer: "quick")?.cursor == 7)
        #expect(node.history(from: 1, consumer: "slow")?.isCursorOfFormerEpoch == true, "it will never get the old 8")
        #expect(
            replica("XGROUP SETID chat_system:stream:r consumer:quick \(node.acknowledged[0].epoch)-7") == .simple("OK")
        )
        let cut = node.history(from: 1, consumer: "quick")
        #expect(cut?.cursor == 7 && cut?.isCursorOfFormerEpoch == true, "it saw a different message 8")
        acknowledge("slow", 8)
        let moved = node.history(from: 1, consumer: "slow")
        #expect(moved?.cursor == 8 && moved?.isCursorOfFormerEpoch == false)
        // The same holds after another failover.
        let third = replica.replica("a third process")
        third.promote("h3")
        node.connect(third)
        let again = node.history(from: 2, consumer: "slow")
        #expect(again?.cursor == 8 && again?.isCursorOfFormerEpoch == true)
        #expect(again?.publications.map(\.offset) == Array(2...8))
    }

    @Test("a restart that reads every write from its own disk, and a planned failover, keep the epoch")
    func continued() {
        for isPlanned in [false, true] {
            let master = ModelRedis("h1")
            master.isLogged = !isPlanned
            let nodes = [ModelNode("n1"), ModelNode("n2")]
            for node in nodes {
                node.connect(master)
                node.subscribe()
            }
            nodes[0].publish("1")
            let next = master.replica(isPlanned ? "another process" : "the next run")
            if isPlanned {
                next.promote("h2")
                // The old master now follows the new one without having discarded any data.
                master.isReplica = true
                master.former = "h1"
                master.id = "h2"
            } else {
                next.id = "h2"
                next.isReplica = false
                next.isLogged = true
            }
            for node in nodes {
                node.connect(next, at: isPlanned ? "b:1" : "a:1", witness: isPlanned ? master.history : nil)
            }
            for node in nodes { node.publish("more") }
            for node in nodes { node.settle() }
            #expect(nodes.allSatisfy { $0.resets == 0 && $0.heard.map(\.offset) == [1, 2, 3] }, "\(isPlanned)")
            #expect(Set(nodes.flatMap(\.heard).map(\.epoch)).count == 1)
        }
    }

    @Test("if INFO is forbidden, a stream shorter than previously seen gets a new epoch")
    func silent() {
        let master = ModelRedis("h1")
        master.isSilent = true
        let node = ModelNode("n1")
        node.connect(master)
        node.subscribe()
        node.publish("1")
        let replica = master.replica("another process")
        replica.isSilent = true
        node.publish("2")
        replica.promote("h2")
        node.connect(replica)
        node.publish("other 2")
        #expect(node.resets == 1)
        expectDistinct([node], "silent")
        let same = node.head?.epoch
        node.connect(replica)
        node.publish("3")
        #expect(node.resets == 1 && node.head?.epoch == same, "nothing is missing this time")
    }

    @Test("a demoted master is dropped, but a new replication id alone is harmless")
    func watch() {
        let master = ModelRedis("h1")
        let node = ModelNode("n1")
        node.connect(master)
        node.subscribe()
        node.publish("1")
        // An hour without replicas.
        master.id = "h2"
        node.pass(1000)
        node.publish("2")
        #expect(node.resets == 0 && node.heard.count == 2 && node.disconnects.isEmpty)
        let fresh = ModelNode("n2")
        fresh.connect(master)
        fresh.publish("3")
        #expect(Set((node.acknowledged + fresh.acknowledged).map(\.epoch)).count == 1, "the stream knows the new id")
        master.isReplica = true
        node.pass(1000)
        #expect(node.disconnects.contains { $0.contains("is a replica") })
    }

    @Test("a foreign entry beyond the epoch ends the numbering, once for all nodes")
    func overrun() {
        let master = ModelRedis("h1")
        let nodes = [ModelNode("n1"), ModelNode("n2")]
        for node in nodes {
            node.connect(master)
            node.subscribe()
        }
        nodes[0].publish("1")
        #expect(master("XADD chat_system:stream:r * data 9").errorText == nil)
        for node in nodes { node.settle() }
        for node in nodes { node.pass(1000) }
        nodes[1].publish("2")
        for node in nodes { node.settle() }
        #expect(nodes.allSatisfy { $0.resets == 1 && $0.heard.map(\.payload) == ["1", "2"] }, "\(nodes.map(\.heard))")
        #expect(nodes[1].acknowledged.map(\.offset) == [1] && nodes[0].head?.epoch == nodes[1].head?.epoch)
        #expect(nodes[0].history(from: 1)?.publications.count == 1)
    }

    @Test("whether a history continues another one", arguments: [true, false])
    func continues(_ isSameServer: Bool) {
        func history(_ id: String, _ former: String = "", run: String = "2", isLogged: Bool = false) -> ServerHistory {
            var history = ServerHistory(
                info: "run_id:\(run)\r\nmaster_replid:\(id)\r\nmaster_replid2:\(former)\r\nrole:master\r\n"
            )
            history.isLogged = isLogged
            return history
        }
        let last = history("a", run: "1", isLogged: true)
        func isContinued(_ next: ServerHistory, by witness: ServerHistory? = nil) -> Bool {
            next.continues(last, isSameServer: isSameServer, witness: witness)
        }
        #expect(isContinued(history("a")))
        #expect(isContinued(history("b", run: "1")) && isContinued(history("b", "a", run: "1")))
        #expect(!isContinued(history("b", "c", run: "1")), "it was another one's replica in between")
        #expect(isContinued(history("b", isLogged: true)) == isSameServer)
        #expect(!isContinued(history("b")) && !isContinued(history("b", "a", isLogged: true)))
        #expect(!isContinued(history("")))
        #expect(!history("b", isLogged: true).continues(history("a", run: "1"), isSameServer: true, witness: nil))
        #expect(!history("b", run: "").continues(history("a", run: ""), isSameServer: true, witness: nil))
        for (isOn, sync) in [("yes", "everysec"), ("no", "always")] {
            let configuration = RESPValue.map(["appendonly", isOn, "appendfsync", sync].map(text))
            #expect(!ServerHistory.isLogged(configuration))
        }
        var witness = history("b", "a", run: "1")
        #expect(!isContinued(history("b", "a"), by: witness), "it still considers itself a master")
        witness.isReplica = true
        #expect(isContinued(history("b", "a"), by: witness))
        #expect(!isContinued(history("c", "a"), by: witness) && !isContinued(history("b", "c"), by: witness))
        witness.run = "3"
        #expect(!isContinued(history("b", "a"), by: witness), "it was restarted, and may have lost as much")
        witness.run = "1"
        witness.former = ""
        #expect(!isContinued(history("b", "a"), by: witness), "it needed a full resynchronization")
    }

    @Test("a lossy failover also ends the trust in histories before the last one")
    func earlierHistory() {
        let (master, node) = (ModelRedis("h1"), ModelNode("n1"))
        node.connect(master)
        node.publish("1")
        master.id = "h2"
        node.pass(1000)
        let replica = master.replica("another process")
        replica.promote("h3")
        node.connect(replica)
        node.publish("2")
        #expect(Set(node.acknowledged.map(\.epoch)).count == 2)
    }
}
