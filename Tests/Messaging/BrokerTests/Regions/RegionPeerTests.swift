import PeerProtocol
import Primitives
import Rooms
import TestKit
import Testing

@testable import Broker

@Suite(.ownThread(nice: 5)) struct RegionPeerTests {
    private let other = ClusterID(high: 1, low: 2)

    private func message(_ body: RegionMessage.Body, term: Term = 5) -> RegionMessage {
        RegionMessage(cluster: other, generation: 1, group: GroupID(rawValue: 3), term: term, body: body)
    }

    @Test func `a cluster says why another does not fit, ignores a deposed leader, and forgets what is old`() throws {
        let cluster = try MiniCluster(nodes: 1, partitions: 1)
        cluster.announceLevels([1: FeatureLevel.newest])
        cluster.run(milliseconds: 4000)
        let peer = RegionPeer(cluster.broker(1).context, seen: NodesSeen())
        func hear(term: Term = 5, _ change: (inout RegionMessage.Hello) -> Void) -> String? {
            var hello = peer.makeHello(isDrained: false)
            hello.state.role = .standby
            change(&hello)
            peer.hear(hello, in: message(.hello(hello), term: term))
            return peer.problem.map { String($0.prefix(33)) }
        }
        expectSame(hear { $0.state.role = .primary }, "both clusters are primaries: a st")
        expectSame(hear { ($0.featureLevel, $0.state.supportedLevel) = (4, 4) }, "the standby is at feature level 4")
        expectSame(hear { $0.partitions = 9 }, "cluster.partitions is 1 here and ")
        expectSame(peer.current?.term, nil)
        expectSame([hear { _ in }, hear(term: 4) { $0.partitions = 9 }], [nil, nil])
        cluster.run(milliseconds: 3000)
        expectSame(peer.current?.term, 5)
        _ = hear { $0.partitions = 9 }
        cluster.run(milliseconds: 3010)
        expectSame([peer.problem != nil, peer.current != nil, peer.isCalling], [false, false, false])
    }

    @Test func `at level 6, a standby reports a conflict if the primary's records stay older`() throws {
        let pair = try RegionPair(westNodes: 1) { $1.featureLevel = FeatureLevel.offeredRecords - 1 }
        pair.run(2000)
        let (control, user) = (pair.east.disk(1).filter { $0.0 == .control }, RecordPrefix.users + [1])
        let revision = pair.east.broker(1).control.records.revision
        _ = pair.east.request(1, .write(.init(revision: revision, rows: [.init(name: user, value: [1])])))
        pair.run(2000)
        pair.cut()
        try pair.east.revive(1, control + pair.east.disk(1).filter { $0.0 != .control })
        pair.run(3000)
        expectSame(pair.west.broker(1).regionStatus().silence.map { ($0.milliseconds + 100) / 1000 }, 3)
        pair.heal()
        for problem in [nil, RegionLeader.conflict] {
            pair.run(6000)
            expectSame(pair.west.broker(1).regionStatus().problem, problem)
        }
        expectSame(pair.west.broker(1).control.records[user], [1])
    }

    @Test func `the messages after a forced promotion survive the wire, and a conflict goes to all shards`() throws {
        let messages = [.conflict, .forkQuery, .fork(SourcePosition(generation: 2, index: 3, term: 4))].map {
            message($0)
        }
        expectSame(try messages.map { try RegionMessage(decoding: $0.encoded()) }, messages)
        expectSame(messages.map(\.partition), [nil, PartitionID(2), PartitionID(2)])
    }

    @Test func `the size of a log's end is interpolated, also when samples have been merged or forgotten`() {
        var (meter, long) = (LogMeter(), LogMeter())
        for (index, bytes): (LogIndex, Int) in [(10, 0), (20, 1000), (30, 1100), (30, 9)] {
            meter.note(index: index, bytes: bytes)
        }
        expectSame([0, 15, 25, 30].map(meter.bytes(after:)), [1650, 600, 50, 0])
        meter.forget(below: 21)
        for step in 1...300 { long.note(index: LogIndex(step), bytes: step * 100) }
        expectSame([meter.bytes(after: 15), long.bytes(after: 7)], [150, 29_300])
    }
}
