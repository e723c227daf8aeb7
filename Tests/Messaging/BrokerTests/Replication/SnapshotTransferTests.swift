import Broker
import PeerProtocol
import Primitives
import Raft
import TestKit
import Testing

/// Node 1 has a damaged replica, and gets its snapshot one byte at a time.
@Suite(.ownThread(nice: 5)) final class SnapshotTransferTests {
    private let cluster: MiniCluster
    /// The chunks that were sent. None arrives by itself.
    private var chunks: [(from: NodeID, message: PeerMessage)] = []

    private var begun: UInt64 { (1...3).map { cluster.broker($0).counters.snapshotsSent }.reduce(0, +) }
    private var installed: UInt64 { cluster.broker(1).counters.snapshotsInstalled }

    init() throws {
        let damaged = RestoredReplica(hardState: HardState(term: 3, vote: NodeID(1), commit: 0), isFaulty: true)
        cluster = try MiniCluster(restored: [(GroupID(partition: PartitionID(0)), damaged)]) {
            $0.snapshotChunkBytes = 1
            $0.transferRate = 1000
        }
        cluster.isLost = { [unowned self] from, _, message in
            guard case .snapshotChunk = message else { return false }
            chunks.append((from, message))
            return true
        }
        for _ in 0..<500 where chunks.isEmpty { cluster.run(milliseconds: 10) }
    }

    private func deliverChunk() throws {
        let (sender, message) = try #require(chunks.last)
        cluster.broker(1).onPeerMessage(from: sender, message)
        cluster.settle()
    }

    private func finish() {
        cluster.heal()
        for _ in 0..<100 where installed == 0 { cluster.run(milliseconds: 100) }
    }

    @Test("a transfer keeps to its rate, and may take longer than its timeout while it makes progress")
    func slow() throws {
        try deliverChunk()
        #expect(chunks.count == 1)
        for _ in 1...2 {
            cluster.run(milliseconds: 6000)
            try deliverChunk()
        }
        #expect(chunks.count == 4)
        cluster.run(milliseconds: 100)
        cluster.heal()
        try deliverChunk()
        finish()
        #expect([begun, installed] == [1, 1])
    }

    @Test("a transfer ends even if its rate allows less than one chunk per timeout")
    func throttled() throws {
        let damaged = RestoredReplica(hardState: HardState(term: 3, vote: NodeID(1), commit: 0), isFaulty: true)
        let cluster = try MiniCluster(restored: [(GroupID(partition: PartitionID(0)), damaged)]) {
            $0.snapshotChunkBytes = 12
            $0.transferRate = 1
        }
        for _ in 0..<300 where cluster.broker(1).counters.snapshotsInstalled == 0 { cluster.run(milliseconds: 1000) }
        #expect(cluster.broker(1).counters.snapshotsInstalled == 1)
        #expect((1...3).map { cluster.broker($0).counters.snapshotsSent }.reduce(0, +) == 1)
    }

    @Test("a long log goes to the disk while it arrives, and is removed if the transfer breaks off")
    func longLog() throws {
        let group = GroupID(partition: PartitionID(0))
        let damaged = RestoredReplica(hardState: HardState(term: 3, vote: NodeID(1), commit: 0), isFaulty: true)
        let cluster = try MiniCluster(partitions: 1, restored: [(group, damaged)]) { $0.snapshotChunkBytes = 50 }
        var written: [Entry] { cluster.incoming[NodeID(1)]?[group] ?? [] }
        var mayArrive = { false }
        cluster.isLost = { _, _, message in
            if case .snapshotChunk = message { !mayArrive() } else { false }
        }
        cluster.run(milliseconds: 3000)
        let client = MiniClient(cluster, on: 2)
        for number in 0..<100 {
            client.publish("a", "\(number)")
            cluster.run(milliseconds: 10)
        }

        mayArrive = { written.isEmpty }
        for _ in 0..<300 where written.isEmpty { cluster.run(milliseconds: 100) }
        #expect((1..<30).contains(written.count))
        mayArrive = { false }
        cluster.run(milliseconds: 11_000)
        #expect(written.isEmpty)

        var last: [Entry] = []
        cluster.onTurn = { _, output in
            for case .installSnapshot(group, _, _, let entries) in output.storage { last = written + entries }
        }
        mayArrive = { true }
        for _ in 0..<300 where last.isEmpty { cluster.run(milliseconds: 100) }
        #expect(last.count >= 100 && last.map(\.index) == Array(1...UInt64(last.count)))
        #expect(cluster.broker(1).counters.snapshotsInstalled == 1)
    }

    @Test("a follower catches up if it does not repeat a request that the leader had to refuse")
    func requestNotRepeated() throws {
        let cluster = try MiniCluster()
        // No leader has committed an entry of its own yet.
        cluster.change = { _, message in
            guard case .raft(let group, let raft) = message, group.partition != nil, case .appendReply = raft.body
            else { return }
            message = .snapshotRequest(group)
        }
        cluster.isLost = { _, _, message in
            guard case .raft(let group, let raft) = message, case .append(let request) = raft.body else { return false }
            return group.partition != nil && request.entries.isEmpty
        }
        cluster.run(milliseconds: 500)
        cluster.change = { _, _ in }
        cluster.isLost = { _, _, _ in false }
        let client = MiniClient(cluster, on: 1)
        let command = client.publish("a", "1")
        cluster.run(milliseconds: 1000)
        MiniClient.deliver(cluster, [client])
        _ = try #require(client.published[command]).get()
    }

    @Test("a transfer whose chunk is lost starts over after its timeout")
    func stalled() throws {
        try deliverChunk()
        cluster.run(milliseconds: 9000)
        #expect(chunks.count == 2)
        finish()
        #expect(begun > 1 && installed > 0)
    }
}
