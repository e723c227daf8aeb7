import Foundation
import Testing

@testable import bench

@Suite struct PeerTests {
    /// Returns the cells from the peer to the verdict.
    private func judged(_ goal: PeerFigure.Goal, _ rounds: [String: [Double]]) -> String {
        var table = PeerTable()
        for (server, values) in rounds {
            for value in values { table.add(PeerFigure("work", "us", goal), value, of: server) }
        }
        let (detail, breaches) = table.judge()
        #expect(breaches.isEmpty == (detail.rows[0][7] != "not met"))
        return detail.rows[0][3...7].joined(separator: "|")
    }

    @Test("a ratio is judged against the best peer, whether more or less is better")
    func bestPeer() {
        let rounds: [String: [Double]] = ["vencejo": [4], "low": [2], "high": [8]]
        #expect(judged(.ratio(.atMost(3)), rounds) == "low|2.00|2.00|<= 3.00 x|met")
        #expect(judged(.ratio(.atLeast(1)), rounds) == "high|8.00|0.500|>= 1.00 x|not met")
        #expect(judged(.absolute(.atMost(3)), rounds) == "low|2.00|2.00|<= 3.00 us|not met")
    }

    @Test("ratios are taken within a round, and need a peer")
    func ratios() {
        #expect(judged(.ratio(.atMost(1)), ["vencejo": [1, 4, 9], "p": [2, 8, 3]]) == "p|3.00|0.500|<= 1.00 x|met")
        #expect(judged(.ratio(.atMost(1)), ["vencejo": [1]]).hasSuffix("not measured"))
    }

    @Test(
        "a CPU goal that the kernel's part alone exceeds is kernel-bound, and still missed",
        arguments: [
            ("CPU time", 0.75, "not met, kernel-bound (1.50 x)"), ("CPU time", 0.5, "not met"),
            ("p50", 0.75, "not met"),
        ]
    )
    func kernelBound(name: String, share: Double, verdict: String) {
        let figure = PeerFigure(name, "us", .ratio(.atMost(1)))
        var table = PeerTable()
        table.add(figure, 8, kernel: share)
        table.add(figure, 4, of: "peer", kernel: 0.9)
        let (detail, breaches) = table.judge()
        #expect(detail.rows[0][7] == verdict && !breaches.isEmpty)
    }

    @Test("the ranges are those of the rounds, and a ratio's is taken within each round")
    func ranges() {
        let figure = PeerFigure("p50", "ms", nil)
        var table = PeerTable()
        for (own, peer) in [(1.0, 2.0), (4, 8), (9, 3)] {
            table.add(figure, own)
            table.add(figure, peer, of: "peer")
        }
        #expect(Array(table.judge().detail.rows[0].suffix(3)) == ["1.00 to 9.00", "2.00 to 8.00", "0.500 to 3.00"])
    }

    @Test("the ratios of stored rooms favour Vencejo above 1, and a peer that is missing misses no goal")
    func roomRatios() {
        var table: RoomTable = RoomTable(peers: ["peer": .atLeast(3), "missing": .atLeast(3)])
        for (server, rate, time) in [("vencejo", 16.0, 4.0), ("peer", 2.0, 2.0)] {
            table.add("rate", rate, of: server, prefersMore: true)
            table.add("time", time, of: server, prefersMore: false)
        }
        let (detail, breaches) = table.judge()
        #expect(detail.rows[0] == ["peer", "2.00", "0.500", "time", "8.00", "rate", ">= 3.00 x", "not met"])
        #expect(detail.rows[1].last == "not measured")
        #expect(breaches == ["target missed: 1 of 1 goals are not met"])
    }

    @Test("a bare crowd delivers each record to a whole room")
    func bareCrowd() throws {
        let crowd = BareCrowd(connections: 20, roomSize: 5, publishes: 18, rate: 1000)
        #expect(try crowd.measure(directory: FileManager.default.temporaryDirectory.path).count == 90)
    }

    @Test("a bare node has a record delivered at its second sync, and only then", arguments: 1...3)
    func bareCommit(syncs: Int) throws {
        let pairs = try connectedPairs(count: 5)
        defer { for pair in pairs { _ = (close(pair.near), close(pair.far)) } }
        var follower = BareLink(pairs[0].far)
        for _ in 0..<syncs { follower.add(.synced, 1) }
        follower.flush()
        shutdown(follower.socket, Int32(SHUT_WR))
        BareNode(
            number: 0,
            peers: [pairs[0].near, pairs[1].near],
            log: pairs[2].near,
            publisher: pairs[3].near,
            subscribers: [pairs[4].near],
            deliveriesPerRecord: 1
        ).serve()
        shutdown(pairs[0].near, Int32(SHUT_WR))
        #expect(follower.receive()?.map(\.step) == (syncs == 1 ? nil : [.deliver]))
    }

    @Test("a bare quorum write times its records, and reports a directory that it cannot write to")
    func bareQuorum() throws {
        let directory = FileManager.default.temporaryDirectory.appendingPathComponent(UUID().uuidString).path
        #expect(throws: BenchError.self) { try BareQuorum.measure(count: 10, directory: directory) }
        try FileManager.default.createDirectory(atPath: directory, withIntermediateDirectories: false)
        defer { try? FileManager.default.removeItem(atPath: directory) }
        #expect(try BareQuorum.measure(count: 10, directory: directory).p50 > 0)
    }

    @Test("a bare fan-out can be repeated with more connections in all than there are ports for servers")
    func bareFanOut() throws {
        for _ in 0..<26 { #expect(try BareFanOut.measure(sockets: 200, bytes: 100, seconds: 0) > 0) }
    }

    @Test("the imbalance is that of the worst node, and counts only shards")
    func imbalance() {
        let use = Utilization(threads: [["shard 0": 5, "shard 1": 5], ["shard 0": 3, "shard 1": 1, "log": 9]])
        #expect(use.shardImbalance == 1.5)
        #expect(Utilization(threads: [["log": 1]]).shardImbalance == nil)
    }

    @Test("an error from JetStream is no acknowledgement, although it has a sequence number")
    func acknowledgements() {
        let replies = [#"{"stream":"rooms","seq":1}"#, #"{"error":{"code":503},"seq":0}"#, "-ERR"]
        #expect(replies.map { Array($0.utf8).withUnsafeBytes(JetStream.isSuccess) } == [true, false, false])
    }
}
