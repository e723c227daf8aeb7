import ClusterConfiguration
import Foundation
import LogFormat
import LogStorage
import Primitives
import ServerKit
import TestKit
import Testing

@testable import Node
@testable import NodeData

/// A supervisor repeats a refused start every second, so it must leave the directory as it was.
@Suite(.ownThread) struct RefusedStartTests {
    private let pinned = "cluster.id = '01234567-89ab-cdef-0000-000000000010'"

    private func files(_ scene: NodeScene) throws -> [String] {
        try FileManager.default.subpathsOfDirectory(atPath: scene.directory.path).sorted()
    }

    @Test func `an empty directory stays empty while the configuration names a cluster`() async throws {
        let scene = try NodeScene()
        let failure = await NodeScene.failure { try await scene.run(pinned) { _ in } }
        #expect(failure.contains("is empty, and cluster.id says"))
        #expect(try files(scene) == [])
    }

    @Test func `a restored directory is refused for the id of another cluster, and stays as it was`() throws {
        let scene = try NodeScene()
        let identity = try BackupSample.restore([BackupSample(1)], in: scene.directory).report.identity
        var configuration = try scene.configuration(pinned)
        configuration.nodes[0].id = "new"
        configuration.nodes[0].dataDirectory = scene.directory.path + "/data"
        let setup = try scene.setup(with: configuration)
        let before = try files(scene)
        let failure = BackupSample.failure { try NodeStorage.open(setup) { _ in } }
        #expect(failure.contains("belongs to cluster \(identity), and cluster.id says"))
        #expect(try files(scene) == before)
    }

    @Test(arguments: ["identity", "incarnation", "members", "records", "starts"])
    func `a directory that is refused gets no further log files`(damaged: String) async throws {
        let scene = try NodeScene()
        try await scene.run { node in node.writer.writeMeta(damaged, [0xff]) { _ in } }
        let before = try files(scene)
        let failure = await NodeScene.failure { try await scene.run { _ in } }
        #expect(failure.contains("is damaged"))
        #expect(try files(scene) == before)
    }

    @Test func `a request to join lets a node start, and is ignored once the node has a cluster`() async throws {
        let scene = try NodeScene()
        let directory = try #require(VacantDirectory(scene.directory.path))
        #expect(directory.seeds == [])
        try directory.requestJoin(through: ["a:1", "[::1]:2"])
        #expect(directory.seeds == ["a:1", "[::1]:2"])
        try directory.check(scene.configuration(pinned), join: directory.seeds)
        try await scene.run { _ in }
        let isVacant = VacantDirectory(scene.directory.path) != nil
        #expect(!isVacant)
    }

    @Test func `a log whose groups folder is an empty mount point is refused, until its files count as lost`() throws {
        let folder = try TemporaryDirectory()
        let group = GroupID(rawValue: 1)
        defer { withExtendedLifetime(folder) {} }
        var settings = LogSettings()
        settings.walFileSize = 4096
        let groups = folder.path + "/groups"
        func replicasAreFaulty() throws -> [Bool] {
            let (store, recovery) = try NodeStorage.examineLog(in: folder.path, on: PosixDisk(), settings)
            try store.close()
            return recovery.replicas.map { $0.replica.isFaulty }
        }
        let store = try LogStore.open(disk: PosixDisk(), directory: folder.path, settings: settings, seed: 1).store
        try store.append([LogItem(group: group, entries: [Entry(term: 1, index: 1)])])
        try store.beginFile()
        while store.needsFlush { _ = try store.flushStep() }
        try store.append([LogItem(group: group, entries: [Entry(term: 1, index: 2)])])
        try store.close()

        try FileManager.default.moveItem(atPath: groups, toPath: groups + ".volume")
        try FileManager.default.createDirectory(atPath: groups, withIntermediateDirectories: false)
        #expect(throws: StorageError.missingGroups(groups)) { _ = try replicasAreFaulty() }
        try folder.write("", to: "groups/.keep")
        #expect(throws: StorageError.missingGroups(groups)) { _ = try replicasAreFaulty() }
        try folder.write("", to: "groups/LOST")
        #expect(try replicasAreFaulty() == [true])

        try FileManager.default.removeItem(atPath: groups)
        try FileManager.default.moveItem(atPath: groups + ".volume", toPath: groups)
        #expect(try replicasAreFaulty() == [false])
    }
}
