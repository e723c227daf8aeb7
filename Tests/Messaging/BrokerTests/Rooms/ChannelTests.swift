import Broker
import Hubs
import PeerProtocol
import Primitives
import Rooms
import TestKit
import Testing

@Suite(.ownThread(nice: 5))
struct ChannelTests {
    /// A cluster where every partition has an owner, and one client per node.
    static func start(_ adjust: (inout BrokerSettings) -> Void = { _ in }) throws -> (MiniCluster, [MiniClient]) {
        let cluster = try MiniCluster(adjust: adjust)
        cluster.run(milliseconds: 3000)
        return (cluster, (1...3).map { MiniClient(cluster, on: $0) })
    }

    @Test(
        "counts are exact in the whole cluster, as soon as a subscribe is answered",
        arguments: ["be:x", "x"]
    )
    func counts(room: String) throws {
        let (cluster, clients) = try ChannelTests.start()
        let others = (1...3).map { MiniClient(cluster, on: $0) }
        let all = clients + others
        for (number, client) in all.enumerated() {
            client.subscribe(room, SubscribeOptions(isCounted: true))
            cluster.run(milliseconds: 10)
            MiniClient.deliver(cluster, all)
            #expect(client.subscribed[room] != nil)
            let publish = clients[number % 3].publishCounted(room, "\(number)")
            let query = clients[(number + 1) % 3].ask(.counts([RoomName(room), RoomName("be:nobody")]))
            cluster.run(milliseconds: 10)
            MiniClient.deliver(cluster, all)
            #expect(clients[number % 3].counted[publish] == .success(number + 1))
            #expect(clients[(number + 1) % 3].channels[query] == .success(.counts([UInt64(number + 1), 0])))
        }
        for (number, client) in all.enumerated() {
            client.unsubscribe(room)
            cluster.run(milliseconds: 20)
            let publish = clients[0].publishCounted(room, "bye")
            let query = clients[2].ask(.names(nil))
            cluster.run(milliseconds: 10)
            MiniClient.deliver(cluster, all)
            #expect(clients[0].counted[publish] == .success(5 - number))
            #expect(clients[2].channels[query] == .success(.names(number == 5 ? [] : [RoomName(room)])))
        }
        #expect(all[0].received[room]?.count == 6, "from its own subscribe on")
        #expect(all[5].received[room]?.map(\.text) == ["5", "bye", "bye", "bye", "bye", "bye"])
    }

    @Test(
        "a pattern's subscriber gets what is published on any node, and is counted",
        arguments: ["be:", ""]
    )
    func patterns(prefix: String) throws {
        let (cluster, clients) = try ChannelTests.start()
        clients[1].subscribePattern(prefix + "news.*")
        cluster.run(milliseconds: 20)
        MiniClient.deliver(cluster, clients)
        #expect(clients[1].patterns.count == 1)
        clients[1].subscribe(prefix + "news.b", SubscribeOptions(isCounted: true))
        cluster.run(milliseconds: 20)
        let rooms = ["news.a", "news.b", "weather"].map { prefix + $0 }
        let commands = rooms.map { clients[0].publishCounted($0, "hello") }
        let query = clients[2].ask(.patterns)
        cluster.run(milliseconds: 20)
        MiniClient.deliver(cluster, clients)
        #expect(commands.map { clients[0].counted[$0] } == [.success(1), .success(2), .success(0)])
        #expect(clients[2].channels[query] == .success(.patterns([Glob(Array((prefix + "news.*").utf8))])))
        #expect(clients[1].received["pattern " + prefix + "news.a"]?.count == 1)
        #expect(clients[1].received["pattern " + prefix + "news.b"]?.count == 1)
        #expect(clients[1].received[prefix + "news.b"]?.count == 1)
        #expect(clients[1].received["pattern " + prefix + "weather"] == nil)
    }

    @Test("a retried count does not overwrite a newer one")
    func retriedCount() throws {
        let (cluster, clients) = try ChannelTests.start()
        let node = try #require(cluster.owner(of: "be:x")) % 3 + 1
        let subscribers = (0..<3).map { _ in MiniClient(cluster, on: node) }
        for (index, client) in subscribers.enumerated() {
            cluster.isLost = { _, _, message in if case .subscribers = message { index == 1 } else { false } }
            client.subscribe("be:x", SubscribeOptions(isCounted: true))
            cluster.run(milliseconds: 20)
        }
        cluster.run(milliseconds: 5000)
        let publish = clients[0].publishCounted("be:x", "hello")
        cluster.run(milliseconds: 20)
        MiniClient.deliver(cluster, clients + subscribers)
        #expect(clients[0].counted[publish] == .success(3))
    }

    @Test("patterns are bounded, and the changes within a tick are sent once")
    func manyPatterns() throws {
        let (cluster, clients) = try ChannelTests.start { $0.hub.maxPatterns = 100 }
        let client = clients[0]
        for number in 0..<100 { #expect(client.subscribePattern("be:\(number)*")) }
        #expect(!client.subscribePattern("be:more"))
        #expect(client.subscribePattern("be:1*"), "a pattern that is there already costs nothing")
        cluster.run(milliseconds: 20)
        MiniClient.deliver(cluster, clients)
        #expect(client.patterns.count == 101)
        let counted = client.publishCounted("be:17", "hello")
        cluster.run(milliseconds: 20)
        MiniClient.deliver(cluster, clients)
        #expect(client.counted[counted] == .success(3), "be:17*, and be:1* twice")
    }

    @Test("the size of a pattern update does not depend on the number of patterns")
    func smallChanges() throws {
        let (cluster, clients) = try ChannelTests.start { $0.hub.maxPatterns = 2000 }
        cluster.run(milliseconds: 2000)
        var bytes = 0
        cluster.isLost = { _, _, message in
            switch message {
            case .patterns, .patternChanges:
                var frame = ByteWriter()
                message.encode(into: &frame)
                bytes += frame.count
            default: break
            }
            return false
        }
        func cost(_ pattern: String) -> Int {
            bytes = 0
            clients[0].subscribePattern(pattern)
            cluster.run(milliseconds: 20)
            return bytes
        }
        _ = cost("be:0*")
        let first = cost("be:1*")
        #expect(first > 0)
        for number in 1000..<2000 { clients[0].subscribePattern("be:\(number)") }
        cluster.run(milliseconds: 20)
        #expect(cost("be:2*") <= first + 64)
        // The list is nevertheless complete.
        let counted = clients[1].publishCounted("be:1999", "hello")
        cluster.run(milliseconds: 20)
        MiniClient.deliver(cluster, clients)
        #expect(clients[1].counted[counted] == .success(2), "be:1* and be:1999")
    }

    @Test("an owner that has missed a change of patterns gets the whole list")
    func lostChange() throws {
        let (cluster, clients) = try ChannelTests.start()
        cluster.run(milliseconds: 2000)
        for pattern in ["be:a*", "be:b*"] {
            clients[0].subscribePattern(pattern)
            cluster.run(milliseconds: 20)
        }
        cluster.isLost = { _, _, message in if case .patternChanges = message { true } else { false } }
        cluster.broker(1).hub.unsubscribePattern(Glob(Array("be:a*".utf8)))
        clients[0].subscribePattern("be:c*")
        cluster.run(milliseconds: 20)
        cluster.isLost = { _, _, _ in false }
        clients[0].subscribePattern("be:d*")
        cluster.run(milliseconds: 5000)
        let commands = ["be:a", "be:b", "be:c", "be:d"].map { clients[2].publishCounted($0, "hello") }
        cluster.run(milliseconds: 20)
        MiniClient.deliver(cluster, clients)
        #expect(commands.map { clients[2].counted[$0] } == [.success(0), .success(1), .success(1), .success(1)])
    }

    @Test("patterns never match a shard channel, neither for counts nor for delivery")
    func shardChannel() throws {
        let (cluster, clients) = try ChannelTests.start()
        clients[1].subscribePattern("*")
        clients[2].subscribe("\u{1}shard:x", SubscribeOptions(isCounted: true))
        cluster.run(milliseconds: 20)
        MiniClient.deliver(cluster, clients)
        let command = clients[0].publishCounted("\u{1}shard:x", "hello")
        cluster.run(milliseconds: 20)
        MiniClient.deliver(cluster, clients)
        #expect(clients[0].counted[command] == .success(1))
        #expect(clients[2].received["\u{1}shard:x"]?.count == 1)
        #expect(clients[1].received.isEmpty)
    }

    @Test("counts and patterns are sent to the next owner")
    func ownerLost() throws {
        let (cluster, clients) = try ChannelTests.start()
        let owner = try #require(cluster.owner(of: "be:x"))
        let left = (1...3).filter { $0 != owner }.map { clients[$0 - 1] }
        left[0].subscribe("be:x", SubscribeOptions(isCounted: true))
        left[1].subscribe("be:x", SubscribeOptions(isCounted: true))
        left[1].subscribePattern("be:*")
        cluster.run(milliseconds: 50)
        cluster.kill(owner)
        cluster.run(milliseconds: 3000)
        let publish = left[0].publishCounted("be:x", "after")
        cluster.run(milliseconds: 50)
        MiniClient.deliver(cluster, left)
        #expect(left[0].counted[publish] == .success(3))
        #expect(left[1].received["be:x"]?.count == 1)
        #expect(left[1].received["pattern be:x"]?.count == 1)
    }

    @Test("a counted message whose answer is lost with the owner is not sent a second time", arguments: 1...8)
    func answerLostWithOwner(hops: Int) throws {
        let (cluster, clients) = try ChannelTests.start()
        let owner = try #require(cluster.owner(of: "be:x"))
        let left = (1...3).filter { $0 != owner }.map { clients[$0 - 1] }
        left[1].subscribe("be:x")
        cluster.run(milliseconds: 50)
        let publish = left[0].publishCounted("be:x", "once")
        // Somewhere between the request and its answer.
        cluster.settle(times: hops)
        cluster.kill(owner)
        cluster.run(milliseconds: 10_000)
        MiniClient.deliver(cluster, left)
        let received = left[1].received["be:x"]?.count ?? 0
        switch left[0].counted[publish] {
        case .success: #expect(received == 1)
        case .failure: #expect(received <= 1)
        case nil: Issue.record("no answer")
        }
    }
}
