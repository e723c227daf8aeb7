import Broker
import Hubs
import Primitives
import Rooms
import TestKit
import Testing

/// A cluster whose rooms are still in Redis. The tests play Redis.
@Suite(.ownThread(nice: 5)) struct TakeoverTests {
    private let room = RoomName("a")

    private func messages(_ offsets: Range<UInt64>) -> [Publication] {
        offsets.map { offset in
            let body = MessageBody(payload: Array("\(offset)".utf8)[...])
            return Publication(offset: offset, timestamp: 1_700_000_000_000, body: body.encoded()[...])
        }
    }

    /// A client at node 1 that has seen the messages 1 and 2 of epoch 50 in Redis, and whose node has paused.
    private func paused() throws -> (MiniCluster, MiniClient) {
        let cluster = try MiniCluster()
        let broker = cluster.broker(1)
        broker.hub.follow(.redis)
        cluster.run(milliseconds: 1500)
        let client = MiniClient(cluster, on: 1)
        client.subscribe("a")
        broker.onShardMessage(.fromRedis(.registered(room, head: RoomHead(epoch: 50, first: 1, next: 1), live: true)))
        cluster.settle()
        broker.onShardMessage(.fromRedis(.publications(room, epoch: 50, messages(1..<3))))
        cluster.settle()
        broker.hub.follow(.paused)
        #expect(broker.hub.collectTakeoverWork()?.requests.count == 2, "the registration and its end")
        return (cluster, client)
    }

    private func copy(_ offsets: Range<UInt64>, epoch: UInt64 = 50, into cluster: MiniCluster) {
        let part = RoomPart(room: room, epoch: epoch, first: offsets.lowerBound, publications: messages(offsets))
        cluster.broker(2).hub.store(part: part.encoded(), of: room, number: 7)
        cluster.run(milliseconds: 20)
        let outcome = cluster.broker(2).hub.collectTakeoverWork()?.outcomes.first
        #expect(outcome?.result == .success(.appended(Position(epoch: epoch, offset: offsets.upperBound - 1))))
    }

    @Test("a subscriber gets what reached Redis after its node had paused, and then what has waited")
    func goesOn() throws {
        let (cluster, client) = try paused()
        let waiting = client.publish("a", "5")
        // This would conflict with the cluster's message 5.
        cluster.broker(1).onShardMessage(.fromRedis(.publications(room, epoch: 50, messages(3..<6))))
        copy(1..<5, into: cluster)
        MiniClient.deliver(cluster, [client])
        #expect(client.published[waiting] == nil && client.received["a"]?.count == 2)
        #expect(cluster.broker(1).hub.collectTakeoverWork() == nil)

        cluster.broker(1).hub.follow(.cluster)
        cluster.run(milliseconds: 50)
        MiniClient.deliver(cluster, [client])
        #expect(client.published[waiting] == .success(.appended(Position(epoch: 50, offset: 5))))
        #expect(client.received["a"]?.map(\.text) == ["1", "2", "3", "4", "5"])
        #expect(client.gaps.isEmpty && client.resubscribed.isEmpty)
    }

    @Test("a subscriber has to subscribe again if the cluster's room does not continue its own", arguments: [50, 51])
    func otherHistory(epoch: UInt64) throws {
        let (cluster, client) = try paused()
        copy(epoch == 50 ? 1..<2 : 1..<5, epoch: epoch, into: cluster)
        cluster.broker(1).hub.follow(.cluster)
        cluster.run(milliseconds: 50)
        MiniClient.deliver(cluster, [client])
        #expect(client.resubscribed == ["a"] && client.received["a"]?.count == 2)
    }

    @Test("held requests go to Redis when a pause is aborted, and are refused when it lasts too long")
    func givenUp() throws {
        let (cluster, client) = try paused()
        let early = client.publish("a", "early")
        cluster.run(milliseconds: 10_100)
        let late = client.publish("a", "late")
        cluster.broker(1).hub.follow(.redis)
        cluster.settle()
        MiniClient.deliver(cluster, [client])
        #expect(client.published[early] == .failure(.noQuorum))
        let requests = cluster.broker(1).hub.collectTakeoverWork()?.requests ?? []
        guard requests.count == 2, case .register = requests[0], case .publish(_, let token, _, _, _, _) = requests[1]
        else { return _ = Issue.record("\(requests)") }
        #expect(token.command == late)
    }

    @Test("a best-effort room receives messages from nodes that switched their route earlier or later")
    func bestEffort() throws {
        let (cluster, client) = try paused()
        client.subscribe("be:a")
        cluster.run(milliseconds: 20)
        MiniClient(cluster, on: 2).publish("be:a", "0")
        cluster.run(milliseconds: 20)
        cluster.broker(1).hub.follow(.cluster)
        cluster.broker(1).onShardMessage(.fromRedis(.publications(RoomName("be:a"), epoch: 0, messages(1..<2))))
        cluster.run(milliseconds: 20)
        MiniClient.deliver(cluster, [client])
        #expect(client.received["be:a"]?.map(\.text) == ["0", "1"])
    }

    @Test("the record on a restarted node's disk does not let it use Redis")
    func restart() throws {
        var record = Takeover()
        record.users = [Takeover.User(node: NodeID(1), start: 4)]
        var follower = TakeoverFollower(Takeover.User(node: NodeID(1), start: 5), isJoining: false)
        follower.follow(record, at: .zero)
        #expect(follower.route == .paused)
        let wanted = try #require(follower.change(at: .zero, isSettled: { false }))
        #expect(wanted.users.map(\.start) == [5])
        follower.follow(try Takeover(decoding: wanted.encoded), at: .zero)
        #expect(follower.route == .redis && follower.change(at: .zero, isSettled: { true }) == nil)
    }

    @Test("a node leaves a pause only when Redis has answered it, and ends one that is past its limit")
    func pause() throws {
        let own = Takeover.User(node: NodeID(1), start: 5)
        var record = Takeover()
        record.users = [own]
        record.pause = Takeover.Pause(number: 1, limit: .seconds(10))
        var follower = TakeoverFollower(own, isJoining: true)
        let began = Instant.zero + .seconds(100)
        follower.follow(try Takeover(decoding: record.encoded), at: began)
        #expect(follower.route == .paused && follower.change(at: began, isSettled: { false }) == nil)
        let left = try #require(follower.change(at: began, isSettled: { true }))
        #expect(left.users.isEmpty && left.pause == record.pause)
        follower.follow(left, at: began + .seconds(9))
        #expect(follower.change(at: began + .seconds(9), isSettled: { true }) == nil)
        let resumed = follower.change(at: began + .seconds(10), isSettled: { true })
        #expect(resumed?.pause == nil && resumed?.users == [own])
        // The next pause has its own time, and another node's entry stays.
        let other = Takeover.User(node: NodeID(2), start: 5)
        record.users = [other, own]
        record.pause = Takeover.Pause(number: 2, limit: .seconds(10))
        follower.follow(record, at: began + .seconds(10))
        expectSame(follower.change(at: began + .seconds(19), isSettled: { true })?.users, [other])
    }
}
