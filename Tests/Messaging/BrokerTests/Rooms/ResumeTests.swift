import Broker
import Hubs
import PeerProtocol
import Primitives
import Raft
import Rooms
import TestKit
import Testing

@Suite(.ownThread(nice: 5)) struct ResumeTests {
    @Test("a session resumes from its position on another node, without a gap")
    func resume() throws {
        let cluster = try MiniCluster(adjust: { $0.hub.historyLimit = 7 })
        cluster.run(milliseconds: 500)
        let publisher = MiniClient(cluster, on: 1)
        let first = MiniClient(cluster, on: 2)
        first.subscribe("log")
        cluster.run(milliseconds: 20)
        for n in 0..<5 { publisher.publish("log", "\(n)") }
        cluster.run(milliseconds: 20)
        MiniClient.deliver(cluster, [publisher, first])
        guard case .success(let answer) = first.subscribed["log"] else { Issue.record("not subscribed"); return }
        cluster.broker(2).hub.closeSession(first.session)
        for n in 5..<60 { publisher.publish("log", "\(n)") }
        cluster.run(milliseconds: 20)
        let second = MiniClient(cluster, on: 3)
        second.subscribe("log", SubscribeOptions(recover: Position(epoch: answer.epoch, offset: 5)))
        cluster.run(milliseconds: 50)
        for n in 60..<70 { publisher.publish("log", "\(n)") }
        cluster.run(milliseconds: 50)
        MiniClient.deliver(cluster, [publisher, second])
        guard case .success(let resumed) = second.subscribed["log"] else { Issue.record("not resumed"); return }
        #expect(resumed.recovered)
        #expect(second.received["log"]?.map(\.text) == (5..<70).map(String.init))
        #expect(second.gaps.isEmpty)
    }

    @Test("after some rooms of a partition are left, the others are registered again with its next owner")
    func remainingRooms() throws {
        let cluster = try MiniCluster()
        cluster.run(milliseconds: 500)
        let rooms = (0..<6).map { "{log}\($0)" }
        let owner = try #require(cluster.owner(of: rooms[0]))
        let client = MiniClient(cluster, on: owner == 1 ? 2 : 1)
        for room in rooms { client.subscribe(room) }
        cluster.run(milliseconds: 20)
        for row in [0, 5, 2] { client.unsubscribe(rooms[row]) }
        client.subscribe(rooms[0])
        cluster.run(milliseconds: 20)
        cluster.kill(owner)
        cluster.run(milliseconds: 3000)
        for room in rooms { client.publish(room, "after") }
        cluster.run(milliseconds: 100)
        MiniClient.deliver(cluster, [client])
        #expect(rooms.map { client.received[$0]?.count ?? 0 } == [1, 1, 0, 1, 1, 0])
    }

    @Test("a position that retention has passed is answered by a gap, and the rest in order")
    func retentionGap() throws {
        let cluster = try MiniCluster()
        cluster.run(milliseconds: 500)
        let publisher = MiniClient(cluster, on: 1)
        for n in 1...100 { publisher.publish("few:x", "\(n)") }
        cluster.run(milliseconds: 50)
        let late = MiniClient(cluster, on: 2)
        late.subscribe("few:x", SubscribeOptions(recover: Position(epoch: 0, offset: 3)))
        cluster.run(milliseconds: 50)
        MiniClient.deliver(cluster, [publisher, late])
        guard case .success(let answer) = late.subscribed["few:x"] else { Issue.record("not subscribed"); return }
        #expect(!answer.recovered)
        #expect(answer.gap == Gap(from: 4, to: 90, reason: .trimmed))
        #expect(late.received["few:x"]?.map(\.offset) == (91...100).map { UInt64($0) })
    }

    @Test("a node reports a gap as soon as it reconnects if everything that it missed has expired")
    func expiredWhileCutOff() throws {
        let cluster = try MiniCluster(adjust: { $0.housekeeping = .milliseconds(100) })
        cluster.run(milliseconds: 500)
        let owner = try #require(cluster.owner(of: "short:x"))
        let other = owner == 1 ? 2 : 1
        let publisher = MiniClient(cluster, on: owner)
        let live = MiniClient(cluster, on: other)
        let worker = MiniClient(cluster, on: other)
        live.subscribe("short:x")
        worker.subscribe("short:x", SubscribeOptions(ackWindow: 4, consumer: Array("w".utf8)))
        cluster.run(milliseconds: 20)
        for n in 1...2 { publisher.publish("short:x", "\(n)") }
        cluster.run(milliseconds: 20)
        cluster.disconnect(owner, other)
        for n in 3...20 { publisher.publish("short:x", "\(n)") }
        cluster.run(milliseconds: 1000)
        cluster.connect(owner, other)
        cluster.run(milliseconds: 1000)
        MiniClient.deliver(cluster, [live, worker])
        for client in [live, worker] {
            #expect(
                client.gaps == [Gap(from: 3, to: 20, reason: .trimmed)],
                "the gap is reported without a new message"
            )
        }
        for n in 21...24 { publisher.publish("short:x", "\(n)") }
        cluster.run(milliseconds: 50)
        MiniClient.deliver(cluster, [live, worker])
        for client in [live, worker] {
            #expect(client.received["short:x"]?.map(\.offset) == [1, 2, 21, 22, 23, 24], "a gap fills no window")
        }
    }

    @Test("a session that catches up in the same turn as a broadcast never gets a message twice or out of order")
    func catchUpMeetsBroadcast() throws {
        let cluster = try MiniCluster()
        cluster.run(milliseconds: 500)
        let owner = try #require(cluster.owner(of: "busy"))
        let publisher = MiniClient(cluster, on: owner)
        for n in 1...20 { publisher.publish("busy", "\(n)") }
        cluster.run(milliseconds: 20)
        let other = owner == 1 ? 2 : 1
        let resident = MiniClient(cluster, on: other)
        resident.subscribe("busy")
        cluster.run(milliseconds: 20)
        var readers: [MiniClient] = []
        for n in 21...60 {
            // The message and the answer to the resume come in one turn: the message was sent first and is in both.
            let reader = MiniClient(cluster, on: other)
            cluster.hold(other)
            publisher.publish("busy", "\(n)")
            cluster.settle()
            reader.subscribe("busy", SubscribeOptions(recover: Position(epoch: 0, offset: UInt64(n % 20))))
            cluster.settle()
            cluster.release()
            readers.append(reader)
        }
        cluster.run(milliseconds: 100)
        MiniClient.deliver(cluster, readers + [publisher, resident])
        #expect(resident.received["busy"]?.map(\.offset) == (21...60).map { $0 })
        for (index, reader) in readers.enumerated() {
            let first = UInt64((index + 21) % 20) + 1
            #expect(reader.received["busy"]?.map(\.offset) == (first...60).map { $0 }, "reader \(index)")
        }
    }

    @Test("a late reply to a request from before a restart is not matched to a new request")
    func answersToAnEarlierLife() throws {
        let cluster = try MiniCluster(nodes: 9, partitions: 1)
        cluster.run(milliseconds: 1000)
        // The node is neither a control voter nor a replica, so it may restart with an empty disk.
        let group = GroupID(partition: cluster.broker(1).partition(of: RoomName("log")))
        let number = try #require((6...9).first { cluster.broker($0).raftNode(group) == nil })
        let publisher = MiniClient(cluster, on: number)
        for n in 1...20 { publisher.publish("log", "\(n)") }
        cluster.run(milliseconds: 100)
        /// The owner has answered the subscriber, but the answer is held.
        func resume(from offset: UInt64) -> MiniClient {
            MiniClient(cluster, on: number).subscribe("log")
            cluster.run(milliseconds: 20)
            cluster.hold(number)
            let client = MiniClient(cluster, on: number)
            client.subscribe("log", SubscribeOptions(recover: Position(epoch: 0, offset: offset)))
            cluster.settle()
            return client
        }
        _ = resume(from: 10)
        let late = try cluster.restart(number)
        cluster.run(milliseconds: 1000)
        let reader = resume(from: 5)
        for (from, message) in late {
            if case .fetched = message { cluster.broker(number).onPeerMessage(from: from, message) }
        }
        cluster.release()
        cluster.run(milliseconds: 50)
        MiniClient.deliver(cluster, [reader])
        #expect(late.contains { if case .fetched = $0.message { true } else { false } })
        #expect(reader.received["log"]?.map(\.offset) == (6...20).map { UInt64($0) })
    }
}
