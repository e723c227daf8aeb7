import BackupFormat
import Broker
import PeerProtocol
import Primitives
import Rooms
import TestKit
import Testing

@Suite(.ownThread(nice: 5)) struct CutTests {
    private static func start() throws -> (MiniCluster, [MiniClient]) {
        try ChannelTests.start { $0.keyPartitions = 1 }
    }

    /// All groups' cuts, from all nodes.
    private static func cuts(_ cluster: MiniCluster, for backup: UInt64) -> [GroupCut] {
        (1...3).flatMap { cluster.broker($0).cut(for: backup) ?? [] }.sorted { $0.group < $1.group }
    }

    @Test("owners hold back commands during a cut, and write them after the barrier")
    func holds() throws {
        let (cluster, clients) = try Self.start()
        for node in 1...3 { #expect(cluster.broker(node).hold(for: 7)) }
        let held = clients[0].publish("room", "held")
        let set = clients[1].execute("SET key value")
        cluster.run(milliseconds: 50)
        MiniClient.deliver(cluster, clients)
        #expect(clients[0].published[held] == nil && clients[1].reply(set) != "+OK\r\n")
        let cuts = Self.cuts(cluster, for: 7)
        #expect(cuts.map(\.group.rawValue) == Array(0...5), "every group has one leader")
        cluster.run(milliseconds: 50)
        #expect(clients[0].published[held] == nil, "the cut is written, the publish is not")
        for node in 1...3 { cluster.broker(node).release(for: 7) }
        cluster.run(milliseconds: 50)
        MiniClient.deliver(cluster, clients)
        #expect(clients[0].published[held] != nil && clients[1].reply(set) == "+OK\r\n")
        let group = GroupID(partition: cluster.broker(1).partition(of: RoomName("room")))
        let cut = try #require(cuts.first { $0.group == group })
        let log = cluster.log(1, group)
        #expect(log.contains { $0.index == cut.index && $0.term == cut.term })
        let publish = try #require(log.last { String(decoding: $0.data, as: UTF8.self).contains("held") })
        #expect(publish.index > cut.index)
        for node in 1...3 {
            #expect(cluster.broker(node).commits.first { $0.group == group }.map { $0.index >= cut.index } == true)
        }
    }

    @Test("an expired hold resumes the owners and yields no cut; two backups exclude each other")
    func expires() throws {
        let (cluster, clients) = try Self.start()
        for node in 1...3 { #expect(cluster.broker(node).hold(for: 7)) }
        #expect(!cluster.broker(1).hold(for: 8) && cluster.broker(1).cut(for: 8) == nil)
        cluster.broker(1).release(for: 8)
        let held = clients[0].publish("room", "held")
        cluster.run(milliseconds: 200)
        MiniClient.deliver(cluster, clients)
        #expect(clients[0].published[held] == nil)
        cluster.run(milliseconds: 100)
        MiniClient.deliver(cluster, clients)
        #expect(clients[0].published[held] != nil)
        for node in 1...3 { #expect(cluster.broker(node).cut(for: 7) == nil) }
        #expect(cluster.broker(1).hold(for: 8))
    }
}
