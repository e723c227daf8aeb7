import Broker
import Hubs
import Keys
import PeerProtocol
import Primitives
import Rooms
import Testing

@Suite struct HandoverTests {
    @Test(arguments: ["room", "be:room"])
    func `subscribers get each message once and in order through planned changes of owner`(room: String) throws {
        let cluster = try MiniCluster.three()
        let listeners = (1...3).map { MiniClient(cluster, on: $0) }
        let publishers = (1...3).map { MiniClient(cluster, on: $0) }
        for listener in listeners {
            listener.subscribePattern("*room")
            listener.subscribe(room)
        }
        cluster.run(milliseconds: 100)
        MiniClient.deliver(cluster, listeners)
        var owners: Set<Int?> = []
        var requests: [(MiniClient, UInt64)] = []
        for step in 0..<180 {
            // Each step is one hop, so that messages are in flight at every stage of a handover.
            if step % 60 == 5, let owner = cluster.owner(of: room) {
                owners.insert(owner)
                cluster.broker(owner).resign()
            }
            if step % 60 == 59 {
                for number in 1...3 { cluster.broker(number).standAgain() }
                cluster.run(milliseconds: 50)
            }
            for publisher in publishers {
                requests.append((publisher, publisher.publishCounted(room, "\(publisher.number) \(step)")))
            }
            cluster.settle(times: 1)
            if step % 60 == 30 { cluster.run(milliseconds: 30) }
        }
        cluster.run(milliseconds: 500)
        MiniClient.deliver(cluster, listeners + publishers)
        #expect(owners.count > 1)
        for listener in listeners {
            for name in [room, "pattern " + room] {
                let texts = listener.received[name]?.map(\.text) ?? []
                for number in 1...3 {
                    #expect(texts.filter { $0.hasPrefix("\(number) ") } == (0..<180).map { "\(number) \($0)" })
                }
            }
        }
        #expect(Set(requests.map { try? $0.counted[$1]?.get() }) == [6])
    }

    @Test func `relays resume when the successor does not take over`() throws {
        let cluster = try MiniCluster.three()
        let owner = try #require(cluster.owner(of: "room"))
        cluster.isLost = { _, _, message in
            guard case .raft(_, let raft) = message, case .timeoutNow = raft.body else { return false }
            return true
        }
        cluster.broker(owner).resign()
        cluster.broker(owner).standAgain()
        let client = MiniClient(cluster, on: cluster.others(than: owner).0)
        cluster.settle()
        let request = client.publish("room", "a")
        cluster.run(milliseconds: 1300)
        MiniClient.deliver(cluster, [client])
        #expect(cluster.owner(of: "room") == owner)
        #expect(throws: Never.self) { try #require(client.published[request]).get() }
    }

    private func count(_ client: MiniClient, _ request: UInt64) -> UInt64? {
        MiniClient.deliver(client.cluster, [client])
        guard case .success(.counts(let counts))? = client.channels[request] else { return nil }
        return counts.first
    }

    @Test func `a new owner counts subscribers only once the live nodes have registered`() throws {
        let cluster = try MiniCluster.three()
        let owner = try #require(cluster.owner(of: "lock"))
        let clients = [1, 2, 3].filter { $0 != owner }.map { MiniClient(cluster, on: $0) }
        for client in clients { client.subscribe("lock") }
        cluster.run(milliseconds: 100)
        // The other survivor hears of the new owner late.
        cluster.isLost = { _, _, message in if case .owners = message { true } else { false } }
        cluster.kill(owner)
        cluster.run(milliseconds: 150)
        let successor = try #require(clients.first { $0.number == cluster.owner(of: "lock") })
        let request = successor.ask(.counts([RoomName("lock")]))
        cluster.run(milliseconds: 50)
        #expect(count(successor, request) == nil)
        cluster.heal()
        for client in clients where client !== successor {
            cluster.broker(successor.number).onPeerUp(NodeID(UInt64(client.number)))
        }
        cluster.run(milliseconds: 500)
        #expect(count(successor, request) == 2)
    }

    @Test func `a new owner does not wait for ever for a node that never registers`() throws {
        let cluster = try MiniCluster.three()
        let owner = try #require(cluster.owner(of: "lock"))
        cluster.isLost = { _, _, message in if case .signal = message { true } else { false } }
        cluster.kill(owner)
        cluster.run(milliseconds: 200)
        let client = MiniClient(cluster, on: cluster.others(than: owner).0)
        let (question, publish) = (client.ask(.counts([RoomName("lock")])), client.publish("lock", "a"))
        cluster.run(milliseconds: 1800)
        #expect(count(client, question) == 0)
        #expect(throws: Never.self) { try #require(client.published[publish]).get() }
    }

    @Test func `subscribers count through a reset of their link, and until their run ends`() throws {
        let cluster = try MiniCluster.three()
        let owner = try #require(cluster.owner(of: "lock"))
        let holder = MiniClient(cluster, on: cluster.others(than: owner).0)
        let asker = MiniClient(cluster, on: owner)
        func counts() -> [UInt64?] {
            ["lock", "left"].map { room in
                let request = asker.ask(.counts([RoomName(room)]))
                cluster.settle()
                return count(asker, request)
            }
        }
        holder.subscribe("lock")
        holder.subscribe("left")
        cluster.run(milliseconds: 100)
        cluster.disconnect(owner, holder.number)
        holder.unsubscribe("left")
        #expect(counts() == [1, 1])
        cluster.connect(owner, holder.number)
        cluster.run(milliseconds: 4000)
        #expect(counts() == [1, 0])
        cluster.kill(holder.number)
        cluster.run(milliseconds: 3200)
        #expect(counts() == [0, 0])
    }

    /// A consumer on a node without the ownership that has just acknowledged the first message of "room".
    private func acknowledgingConsumer(_ cluster: MiniCluster) throws -> MiniClient {
        let client = MiniClient(cluster, on: cluster.others(than: cluster.owner(of: "room")).0)
        client.subscribe("room", SubscribeOptions(ackWindow: 10, consumer: Array("worker".utf8)))
        cluster.run(milliseconds: 1500)
        let request = client.publish("room", "a")
        cluster.run(milliseconds: 50)
        MiniClient.deliver(cluster, [client])
        guard case .success(.appended(let position))? = client.published[request] else { throw RequestError.timeout }
        try cluster.broker(client.number).hub.acknowledge(client.session, room: RoomName("room"), position: position)
        return client
    }

    private func cursor(_ cluster: MiniCluster, on number: Int?) -> UInt64? {
        cluster.broker(number ?? 0).partitionState(PartitionID(0))?.cursor(Array("worker".utf8), in: RoomName("room"))
    }

    @Test func `acknowledgements count as saved only once they are committed`() throws {
        let cluster = try MiniCluster.three()
        let client = try acknowledgingConsumer(cluster)
        let broker = cluster.broker(client.number)
        cluster.isLost = { _, _, message in message.appendGroup != nil }
        #expect(!broker.hub.saveCursors(of: client.session))
        cluster.run(milliseconds: 100)
        #expect(!broker.hub.saveCursors(of: client.session))
        #expect(broker.hasUnsaved)
        cluster.heal()
        cluster.run(milliseconds: 300)
        #expect(broker.hub.saveCursors(of: client.session))
        #expect(!broker.hasUnsaved)
        #expect(cursor(cluster, on: cluster.owner(of: "room")) == 1)
    }

    @Test func `a leaving consumer waits for as long as an owner fails to store its acknowledgements`() throws {
        let cluster = try MiniCluster.three()
        let client = try acknowledgingConsumer(cluster)
        cluster.isLost = { _, _, message in if case .noted = message { true } else { false } }
        let hub = cluster.broker(client.number).hub
        #expect(!hub.saveCursors(of: client.session))
        cluster.run(milliseconds: 12_000)
        #expect(!hub.saveCursors(of: client.session))
    }

    @Test func `acknowledgements that an owner took with it go to the next one`() throws {
        let cluster = try MiniCluster.three()
        _ = try acknowledgingConsumer(cluster)
        let owner = try #require(cluster.owner(of: "room"))
        cluster.isLost = { _, _, message in
            switch message {
            case .acknowledge, .subscribers: true
            default: false
            }
        }
        cluster.run(milliseconds: 1200)
        cluster.kill(owner)
        cluster.heal()
        cluster.run(milliseconds: 500)
        #expect(cursor(cluster, on: cluster.owner(of: "room")) == 1)
    }

    @Test func `a consumer that leaves has its acknowledgements stored at once`() throws {
        let cluster = try MiniCluster.three()
        try acknowledgingConsumer(cluster).close()
        cluster.run(milliseconds: 20)
        #expect(cursor(cluster, on: cluster.owner(of: "room")) == 1)
    }
}
