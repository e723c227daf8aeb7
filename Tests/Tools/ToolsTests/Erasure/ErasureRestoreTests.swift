import AdminClient
import BackupEngine
import BackupFormat
import BackupLogs
import ClusterConfiguration
import LogStorage
import Primitives
import ServerKit
import TestKit
import Testing

@testable import Backup
@testable import ErasureTool
@testable import Restore
@testable import Rooms

@Suite(.ownThread, .timeLimit(.minutes(5))) struct ErasureRestoreTests {
    private struct NoOwner: Error {}

    private struct EmptyRooms: RoomTarget {
        func call(_ call: RestoreCall) async throws -> RestoreAnswer {
            var answer = RestoreAnswer()
            if case .publish(let commands) = call {
                let outcome = PublishOutcome.appended(Rooms.Position(epoch: 1, offset: 1))
                answer.outcomes = [PublishOutcome](repeating: outcome, count: commands.count)
            }
            return answer
        }
    }

    private let commands: [[UInt8]] = [Rooms.PublishCommand(room: RoomName("a"), body: [1, 49]).encoded()]

    @Test("restoring rooms needs the erasures of their partitions only")
    func unrelatedPartition() async throws {
        let folder = try TemporaryDirectory()
        defer { withExtendedLifetime(folder) {} }
        let restore = try BackupSample.restore([BackupSample(1, commands: commands)], in: folder).restore
        let target = AdminRooms([AdminClient]())
        var job = RoomRestore.Job(configuration: ClusterConfiguration(), target: target, backup: 1, replaces: false)
        job.erasures = { _ in throw NoOwner() }
        let outcome = try await RoomRestore.run(job, Glob(Array("b".utf8)), from: restore)
        #expect(outcome.rooms == 0)
        var hasAsked = false
        do {
            _ = try await RoomRestore.run(job, Glob(Array("a".utf8)), from: restore)
        } catch {
            hasAsked = error is NoOwner
        }
        #expect(hasAsked)
    }

    @Test("rooms after the restored time are unpacked only from feature level 5 on", arguments: [4, 5] as [UInt16])
    func laterBackups(level: UInt16) throws {
        let folder = try TemporaryDirectory()
        defer { withExtendedLifetime(folder) {} }
        var first = BackupSample(1, at: 1500, commands: commands)
        var last = BackupSample(2, since: 1, at: 2500, commands: commands)
        first.header.cut.featureLevel = 4
        last.header.cut.featureLevel = level
        let paths: [String] = [try first.write(in: folder), try last.write(in: folder)]
        let chain = StagedChain(in: folder.path, on: PosixDisk(), partitions: (rooms: 1, keys: 0), until: 1500)
        let keys = BackupKeys()
        chain.mayHaveErasures = !keys.predatesErasure(paths[1])
        for path in paths { chain.end(try keys.read(path, "", chain.take)) }
        var expected: Int = first.groups[0].segment.count + first.groups[1].segment.count
        expected += last.groups[0].segment.count
        if level == 5 { expected += last.groups[1].segment.count }
        #expect(chain.bytes == expected)
    }

    private func mentions(_ text: String, _ subject: ErasureJob.Subject?) -> Bool {
        ErasureJob.unchecked(for: subject).joined().contains(text)
    }

    @Test("the report says that older logs of key partitions were not checked")
    func keyLogs() {
        #expect(mentions("key partitions", nil))
        #expect(mentions("key partitions", ErasureJob.Subject.room("a")))
    }

    /// Restores a backup from the time 1500 into empty rooms. The cluster has one erasure in room `a`, at `time`.
    private func restored(_ saved: [[UInt8]], erasing scope: ErasureScope, at time: Timestamp, partition: UInt32 = 0)
        async throws -> RoomRestore.Outcome
    {
        let folder = try TemporaryDirectory()
        defer { withExtendedLifetime(folder) {} }
        let restore = try BackupSample.restore([BackupSample(1, commands: saved)], in: folder).restore
        var configuration = ClusterConfiguration()
        configuration.cluster.partitions = 2
        configuration.namespaces[0].deadLetterRoom = "failed"
        var ledger = ErasureLedger()
        ledger.add(ErasureRecord(room: RoomName("a"), scope: scope, epochs: [0xab], before: time))
        let known = ledger
        var job = RoomRestore.Job(configuration: configuration, target: EmptyRooms(), backup: 1, replaces: false)
        job.erasures = { (asked: PartitionID) in asked == PartitionID(partition) ? known : nil }
        return try await RoomRestore.run(job, Glob(Array("*".utf8)), from: restore)
    }

    @Test("restoring rooms counts erased messages apart from expired ones")
    func erasedCount() async throws {
        let outcome = try await restored(commands, erasing: .room, at: 3000)
        #expect(outcome.erased == 1)
        #expect(outcome.expired == 0)
    }

    @Test("restoring rooms leaves out a scheduled message that may have been published and erased")
    func scheduledThenErased() async throws {
        let message = ScheduledMessage(id: [1], due: 2000, body: [1, 49])
        let saved: [[UInt8]] = [RoomOperation.schedule(RoomName("a"), message, delay: 0).encoded()]
        let after = try await restored(saved, erasing: .messages([1]), at: 3000)
        #expect(after.messages.copied == 0)
        #expect(after.withheld == 1)
        let before = try await restored(saved, erasing: .messages([1]), at: 1800)
        #expect(before.messages.copied == 1)
    }

    @Test("restoring rooms leaves out the dead letter of a message that another partition has erased")
    func letterOfErased() async throws {
        var saved: [[UInt8]] = []
        for offset in 1...2 {
            let text = #"{"channel":"a","pub":{"data":"card","offset":\#(offset),"id":"ab-\#(offset)"}}"#
            let body: [UInt8] = MessageBody(payload: ArraySlice(text.utf8)).encoded()
            saved.append(Rooms.PublishCommand(room: RoomName("failed"), body: body[...]).encoded())
        }
        let outcome = try await restored(saved, erasing: .messages([1]), at: 3000, partition: 1)
        #expect(outcome.erased == 1)
        #expect(outcome.messages.copied == 1)
    }

    @Test("the report has singulars, and explains the count of a whole room")
    func wording() {
        let job = ErasureJob()
        #expect(job.result(of: .user("ann"), messages: 1, deadLetters: 1) == "Erased 1 message and 1 dead letter.")
        #expect(job.result(of: .room("e:*"), messages: 0, deadLetters: 0).contains("not a pattern"))
        #expect(job.result(of: .room("e:1"), messages: 2, deadLetters: 0).contains("markers"))
    }
}
