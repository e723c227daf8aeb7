import Admin
import BackupEngine
import Broker
import ClusterConfiguration
import Hubs
import LogStorage
import Logging
import PeerProtocol
import Primitives
import ServerKit
import TestKit
import Testing

/// A node with an empty log, no shards and no majority.
private struct IdleHost: BackupHost {
    let configuration = ClusterConfiguration()
    var own = ClusterConfiguration.Node()
    let members: [String] = []
    let isBackupViewer = false
    let shards: Range<Int> = 0..<0
    let writer: LogWriter
    let heldLog: HeldLog

    func run(onShard shard: Int, _ body: @escaping @Sendable (Broker, OperatorRequests) -> Void) {}
    func record(_ rows: [ClusterRecords.Change.Row]) async -> String? { "no majority" }
    func send(_ request: AdminRequest, to member: String, timeout: Interval) async -> [UInt8]? { nil }
}

@Suite(.ownThread, .timeLimit(.minutes(5))) struct NodeBackupTests {
    private func status(_ backup: NodeBackup, _ operation: String, _ parameters: [String: String]) async -> UInt16 {
        guard case .failure(let refusal) = await backup.answer(operation, parameters) else { return 200 }
        return refusal.status
    }

    @Test("a node serves two backups at a time, and reads only the files of an open one")
    func refusals() async throws {
        let (folder, configuration) = (try TemporaryDirectory(), ClusterConfiguration())
        var settings = LogSettings()
        settings.walFileSize = 4096
        let store = try LogStore.open(disk: PosixDisk(), directory: folder.path, settings: settings, seed: 1).store
        let (hold, writer) = (HeldLog.load(from: store, configuration), LogWriter(store: store, onFailure: { _ in }))
        defer { withExtendedLifetime(folder) { writer.stop() } }
        var host = IdleHost(writer: writer, heldLog: HeldLog(hold, configuration, writer, Logger(label: "test")))
        host.own.dataDirectory = folder.path
        let (backup, file) = (NodeBackup(host), BackupSample(1).groups[0].content.files[0].name)
        func part(_ name: String, _ offset: String) -> [String: String] {
            ["id": "1", "group": "0", "incarnation": "0", "file": name, "offset": offset]
        }
        let rows: [(String, [String: String], UInt16)] = [
            ("cut", [:], 503), ("open", [:], 400), ("inventory", ["id": "1"], 404), ("read", part(file, "0"), 404),
            ("read", part(file, "-1"), 400), ("read", part("a/b", "0"), 400), ("report", ["outcome": "success"], 400),
            ("report", ["outcome": "success", "milliseconds": "1", "bytes": "1"], 503),
            ("open", ["id": "1"], 503), ("open", ["id": "2"], 503), ("open", ["id": "3"], 409),
        ]
        for (operation, parameters, expected) in rows {
            let found = await status(backup, operation, parameters)
            #expect(found == expected, "\(operation) \(parameters)")
        }
        for id in ["1", "2", "3"] {
            let isOpen = try await eventually(within: 60) { await status(backup, "open", ["id": id]) == 200 }
            #expect(isOpen)
            _ = await status(backup, "close", ["id": id])
        }
    }
}
