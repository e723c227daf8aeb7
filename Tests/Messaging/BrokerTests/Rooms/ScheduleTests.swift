import Broker
import Hubs
import Primitives
import Rooms
import TestKit
import Testing

@Suite(.ownThread(nice: 5)) struct ScheduleTests {
    private func operation(_ text: String, in room: String = "later", after delay: UInt64) -> RoomOperation {
        let body = MessageBody(payload: Array(text.utf8)[...]).encoded()
        return .schedule(RoomName(room), ScheduledMessage(id: Array(text.utf8), due: 0, body: body), delay: delay)
    }

    @Test(
        "a message reaches subscribers at its time, once, also if its owner is cut off or dies",
        arguments: [0, 1, 2]
    )
    func failover(_ fault: Int) throws {
        let cluster = try MiniCluster()
        cluster.run(milliseconds: 2000)
        let owner = try #require(cluster.owner(of: "later"))
        let client = MiniClient(cluster, on: owner % 3 + 1)
        client.subscribe("later")
        client.perform(operation("x", after: 500))
        cluster.run(milliseconds: 480)
        MiniClient.deliver(cluster, [client])
        #expect(client.received["later", default: []].isEmpty)
        if fault == 1 { cluster.blackhole(owner) }
        if fault == 2 { cluster.kill(owner) }
        cluster.run(milliseconds: fault == 0 ? 50 : 2000)
        MiniClient.deliver(cluster, [client])
        #expect(client.received["later"]?.map(\.text) == ["x"])
        if fault == 1 { cluster.heal() }
        cluster.run(milliseconds: 5000)
        MiniClient.deliver(cluster, [client])
        #expect(client.received["later"]?.count == 1)
    }

    @Test("a message that falls due between two rounds of ticks does not wait for the second")
    func betweenRounds() throws {
        let cluster = try MiniCluster()
        cluster.run(milliseconds: 2000)
        let client = MiniClient(cluster, on: try #require(cluster.owner(of: "later")))
        client.subscribe("later")
        for (count, delay) in [20, 30, 40, 50, 60, 220, 230, 240, 250, 260].enumerated() {
            client.perform(operation("x\(count)", after: UInt64(delay)))
            cluster.run(milliseconds: delay + 20)
            MiniClient.deliver(cluster, [client])
            #expect(client.received["later"]?.count == count + 1)
        }
    }
}
