import Keys
import Primitives
import Rooms
import Testing

@testable import BackupEngine
@testable import Broker
@testable import Restore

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

    private func file(_ entries: [[UInt8]]) -> [UInt8] {
        var text = "{\"truncated\":true}\n"
        for entry in entries {
            let encoded = String(decoding: Base64.standard.encode(entry), as: UTF8.self)
            text += "{\"entry\":\"\(encoded)\",\"index\":1}\n"
        }
        return Array(text.utf8)
    }

    @Test("only the lines of diverged that name an erased room, or are damaged, stand in the way")
    func divergedRooms() {
        let entries: [[UInt8]] = [Array("..lobby..".utf8), Array("..desk".utf8), Array("..des".utf8)]
        let text: [UInt8] = file(entries) + Array("{\"ent".utf8)
        let sign = DivergedScan.Sign.rooms([Array("desk".utf8)])
        #expect(DivergedScan.lines(in: text, with: sign) == [3, 5])
        #expect(DivergedScan.Sign(nil) == DivergedScan.Sign.anything)
    }

    @Test("of keys, only the lines of diverged with a command that can publish stand in the way")
    func divergedKeys() {
        var entries: [[UInt8]] = []
        for name in ["SET", "EvalSha", KeyPublication.command] {
            var batch = KeyBatch(kind: .commands)
            let arguments: [[UInt8]] = [Array(name.utf8), [97], [48]]
            batch.items = [.command(database: 0, arguments: arguments)]
            var writer = KeyEntryWriter(timestamp: 600, randomSeed: 1)
            writer.batch(relay: RelayID(rawValue: 1), sequence: 1, acknowledgedBelow: 1, batch.encoded()[...])
            entries.append(writer.bytes)
        }
        #expect(DivergedScan.lines(in: file(entries), with: .publishing) == [3, 4])
    }
}
