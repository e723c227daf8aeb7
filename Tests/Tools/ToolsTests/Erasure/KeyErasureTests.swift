import Primitives
import Testing

@testable import Broker
@testable import Erasure

@Suite struct KeyErasureTests {
    private func report(
        _ node: String,
        published: UInt64,
        purged: UInt64 = 0,
        erasures: UInt64 = 0,
        copied: Timestamp? = nil
    ) -> ErasureClient.Report {
        var status = ErasureStatus()
        status.keyPartitions = 1
        let row = KeyPurgeProgress(
            partition: 2,
            isOwner: node == "n1",
            published: published,
            purged: purged,
            erasures: erasures,
            completeUntil: copied
        )
        status.keyReplicas = [row]
        return ErasureClient.Report(node: node, status: status)
    }

    private func watch() -> KeyPurgeWatch { KeyPurgeWatch(since: 100, erasures: 3, countedAt: 200) }

    @Test("a key partition that has never published needs no purge")
    func neverPublished() {
        var keys = watch()
        let result = keys.review([report("n1", published: 0), report("n2", published: 0)])
        #expect(result.obstacles.isEmpty && result.requests.isEmpty)
    }

    @Test("a follower that lags has to reach its owner's barrier, which later messages do not move")
    func lagging() {
        var keys = watch()
        _ = keys.review([report("n1", published: 5), report("n2", published: 0)])
        let result = keys.review([report("n1", published: 9, purged: 5), report("n2", published: 0)])
        let expected = KeyPurgeWatch.Request(node: "n2", partition: 2, messages: 5, erasures: 3)
        #expect(result.requests == [expected] && result.obstacles.count == 1)
    }

    @Test("without a new erasure, messages since the last purge need none")
    func repeated() {
        var keys = watch()
        let result = keys.review([
            report("n1", published: 9, purged: 5, erasures: 3), report("n2", published: 9, purged: 5, erasures: 2),
        ])
        let nodes: [String] = result.requests.map(\.node)
        #expect(nodes == ["n2"])
    }

    @Test("a standby's barrier counts only once its keys have copied the primary")
    func standby() {
        var keys = watch()
        let behind = keys.review([report("n1", published: 0, copied: 99)])
        #expect(behind.obstacles.count == 1 && behind.requests.isEmpty)
        let early = keys.review([report("n1", published: 4, copied: 100)])
        let expected = KeyPurgeWatch.Request(node: "n1", partition: 2, messages: 4, erasures: 0)
        #expect(early.requests == [expected])
    }

    @Test("a former log has to leave every replica, also if nothing was published or the replica lags behind")
    func formerLog() {
        var keys = watch()
        var reports: [ErasureClient.Report] = [report("n1", published: 0), report("n2", published: 0)]
        reports[0].status?.formerLogs = [FormerLogProgress(partition: 2, resetAt: 9, purged: 9)]
        reports[1].status?.formerLogs = [FormerLogProgress(partition: 2, resetAt: 0, purged: 0)]
        let result = keys.review(reports)
        let expected = KeyPurgeWatch.Request(node: "n2", partition: 2, messages: 0, erasures: 0)
        #expect(result.requests == [expected])
        #expect(result.obstacles.count == 1)
    }

    @Test("every file in diverged stands in the way once any partition has an erasure", arguments: [0, 1])
    func diverged(erasures: Int) {
        var status = ErasureStatus()
        let count = UInt64(erasures)
        status.replicas = [
            ErasureProgress(partition: 0, isOwner: true, applied: count, purged: count, completeUntil: nil),
            ErasureProgress(partition: 1, isOwner: true, applied: 0, purged: 0, completeUntil: nil),
        ]
        status.diverged = ["g1-p1-7.jsonl", "g1-p2-7.jsonl"]
        var rooms = ErasureWatch(since: 0)
        let obstacles = rooms.obstacles(in: [ErasureClient.Report(node: "n1", status: status)], partitions: 2)
        #expect(obstacles.count == 2 * erasures)
    }

    @Test("the files of a key partition that has moved away count, also for its former log")
    func leftovers() {
        var (keys, own) = (watch(), report("n1", published: 1, copied: 200))
        own.status?.formerLogs = [FormerLogProgress(partition: 2, resetAt: 9, purged: 9)]
        var other = ErasureClient.Report(node: "n2", status: ErasureStatus())
        other.status?.leftovers = [2, 3]
        let result = keys.review([own, other])
        let texts: [String] = result.obstacles.map(\.text)
        let expected = [
            "n1 has yet to purge the files of 1 key partitions", "n2 has yet to purge the files of 1 key partitions",
            "n2 has yet to purge the former logs of 1 partitions",
        ]
        #expect(texts == expected)
        #expect(result.requests == [KeyPurgeWatch.Request(node: "n1", partition: 2, messages: 1, erasures: 3)])
    }

    @Test("an erasure waits for every owner, replica, leftover and backup, but not for later erasures")
    func roomObstacles() {
        func row(_ partition: Int, _ applied: UInt64, owns: Bool = true, copied: Timestamp? = nil) -> ErasureProgress {
            ErasureProgress(partition: partition, isOwner: owns, applied: applied, purged: 1, completeUntil: copied)
        }
        var (rooms, status) = (ErasureWatch(since: 100), ErasureStatus())
        status.replicas = [row(0, 1), row(0, 2, owns: false), row(1, 1, copied: 99), row(2, 1, owns: false), row(3, 1)]
        status.leftovers = [2, 3]
        status.hasCheckpoints = true
        let early = rooms.obstacles(in: [ErasureClient.Report(node: "n1", status: status)], partitions: 4).map(\.text)
        let expected = [
            "1 partitions have no owner that answers", "1 partitions have yet to copy the primary",
            "n1 has yet to purge the files of 3 partitions", "n1 keeps files for a backup in progress",
        ]
        #expect(early == expected)
        #expect(rooms.erasures(partitions: 4) == nil)
        status = ErasureStatus()
        status.replicas = [row(1, 1, copied: 100), row(2, 1), row(3, 9)]
        let late = rooms.obstacles(in: [ErasureClient.Report(node: "n1", status: status)], partitions: 4)
        #expect(late.isEmpty)
        #expect(rooms.erasures(partitions: 4) == 5)
    }
}
