import Broker
import Hubs
import PeerProtocol
import Primitives
import Rooms

extension MiniCluster {
    /// Three nodes with one partition of rooms and one of keys, which have agreed on the level.
    static func three(level: UInt16 = FeatureLevel.newest, adjust: (inout BrokerSettings) -> Void = { _ in }) throws
        -> MiniCluster
    {
        let cluster = try MiniCluster(nodes: 3, partitions: 1) {
            $0.keyPartitions = 1
            $0.highestFeatureLevel = level
            adjust(&$0)
        }
        cluster.announceLevels([1: level, 2: level, 3: level])
        cluster.run(milliseconds: 7000)
        return cluster
    }

    /// The two nodes other than this one.
    func others(than number: Int?) -> (Int, Int) {
        let rest: [Int] = [1, 2, 3].filter { $0 != number }
        return (rest[0], rest[1])
    }

    func lengthAfterPushingFiveJobs(on number: Int) -> String {
        let client = MiniClient(self, on: number)
        client.execute("RPUSH jobs 1 2 3 4 5")
        let length = client.execute("LLEN jobs")
        run(milliseconds: 1000)
        MiniClient.deliver(self, [client])
        return client.reply(length)
    }
}
