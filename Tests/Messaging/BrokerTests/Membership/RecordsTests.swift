import PeerProtocol
import Placement
import Primitives
import TestKit
import Testing

@testable import Broker

/// What nodes ask the cluster to remember, such as users of Redis clients.
@Suite(.ownThread(nice: 5)) struct RecordsTests {
    private func change(_ revision: UInt64, _ name: String, _ value: String?) -> ClusterRecords.Change {
        let row = ClusterRecords.Change.Row(name: Array(name.utf8), value: value.map { Array($0.utf8) })
        return ClusterRecords.Change(revision: revision, rows: [row])
    }

    @Test("a change costs about the same with ten times as many rows, although the former table is still in use")
    func flat() {
        func table(_ rows: Int) -> ClusterRecords {
            let all = (0..<rows).map { ClusterRecords.Change.Row(name: Array("user\($0)".utf8), value: [1]) }
            return ClusterRecords().changed(by: ClusterRecords.Change(revision: 0, rows: all))!
        }
        let tables = [1000: table(1000), 10_000: table(10_000)]
        let ratio = growth(from: 1000, to: 10_000) { rows in
            var records = tables[rows]!
            for number in 0..<500 { records = records.changed(by: change(records.revision, "new\(number)", "on"))! }
        }
        #expect(ratio < 4)
    }

    @Test("a change is made for one revision, and survives log and snapshot; without changes, old releases can read it")
    func state() throws {
        let table = PlacementTable(version: 1, replicas: [[NodeID(1)]])
        var state = ControlState()
        let begin = ControlCommand.initialize(
            nodes: [ClusterNode(id: NodeID(1), name: "n1")],
            partitions: 1,
            keyPartitions: 0,
            replicationFactor: 1,
            placement: table
        )
        var applied = [state.apply(begin)]
        #expect(state.encodeSnapshot()[1] == 2)
        let first = try ControlCommand(decoding: ControlCommand.write(change(0, "ann", "on")).encoded())
        let removal = try ControlCommand(decoding: ControlCommand.write(change(1, "ann", nil)).encoded())
        applied += [state.apply(first), state.apply(first)]
        #expect(state.records.rows() == [Array("ann".utf8): Array("on".utf8)])
        #expect(try ControlState(snapshot: state.encodeSnapshot()) == state)
        #expect(try ControlState(snapshot: state.encodeSnapshot(hasRecords: false)).records == ClusterRecords())
        applied += [state.apply(removal)]
        #expect(applied == [true, true, false, true] && state.records.rows().isEmpty && state.records.revision == 2)
        let huge = String(repeating: "x", count: ClusterRecords.bytesMax)
        applied = [state.apply(.write(change(2, "ann", huge)))]
        // Revisions that only lost nodes knew are not used again.
        applied += [state.apply(.recover(QuorumRecovery(time: 1, lost: [], partitions: [])))]
        #expect(applied == [false, true] && state.records.revision > 1 << 32)
    }

    @Test(
        "any node can change the records; all have them, also after a restart, and the slower of two changes is refused"
    )
    func cluster() throws {
        let cluster = try MiniCluster(nodes: 3, partitions: 2)
        cluster.run(milliseconds: 2000)
        var expected: [[UInt8]: [UInt8]] = [:]
        for number in 1...3 {
            let revision = UInt64(number - 1)
            #expect(cluster.request(number, .write(change(revision, "user\(number)", "on"))) == .accepted)
            expected[Array("user\(number)".utf8)] = Array("on".utf8)
            cluster.run(milliseconds: 500)
            #expect(cluster.request(number, .write(change(revision, "late", "on"))) == .outdated)
        }
        try cluster.restart(2, restored: cluster.disk(2))
        cluster.run(milliseconds: 3000)
        for number in 1...3 { #expect(cluster.broker(number).control.records.rows() == expected) }
    }
}
