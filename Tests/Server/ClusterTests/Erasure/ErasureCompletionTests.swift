import ClusterConfiguration
import Primitives
import TestKit
import Testing

@testable import BackupEngine
@testable import Restore
@testable import Rooms

@Suite(.ownThread, .timeLimit(.minutes(5))) struct ErasureCompletionTests {
    @Test("a folder that cannot be listed is an obstacle, and a missing one is not")
    func unreadableFolder() throws {
        let folder = try TemporaryDirectory()
        defer { withExtendedLifetime(folder) {} }
        var status = ErasureStatus()
        _ = status.list(folder.path + "/missing")
        #expect(status.unreadable.isEmpty)
        let tooLong: String = folder.path + "/" + String(repeating: "x", count: 300)
        _ = status.list(tooLong)
        var watch = ErasureWatch(since: 0)
        let obstacles = watch.obstacles(in: [ErasureClient.Report(node: "n1", status: status)], partitions: 0)
        let texts: [String] = obstacles.map { $0.text }
        #expect(texts.count == 1)
        #expect(texts.joined().hasPrefix("n1 cannot check its files: list " + tooLong))
    }
}
