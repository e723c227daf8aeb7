import AdminClient
import BackupEngine
import ClusterConfiguration
import Primitives
import TestKit
import Testing

@testable import Restore
@testable import Rooms

@Suite(.ownThread, .timeLimit(.minutes(5))) struct ErasureRestoreTests {
    private struct NoOwner: Error {}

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
}
