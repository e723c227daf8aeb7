import ClusterConfiguration
import RedisImport
import TestKit
import Testing

@testable import Import

@Suite struct ImportSourceTests {
    @Test("a read error is not taken for the end of the file")
    func readError() {
        let source = ImportSource.files(["/"], name: "")
        let failure = #expect(throws: ImportFailure.self) { try source.check(limit: 100, ImportStop()) }
        #expect(failure?.reason == "cannot read /: Is a directory")
    }

    @Test("a source that cannot be imported is explained, and none is named with its password")
    func sources() throws {
        let folder = try TemporaryDirectory()
        let rows = [
            ("redis://ann:word@[::1]:7", "[::1]:7"), ("old:6379", "for a server, write redis://old:6379"),
            (folder.path + "/a:b", "No such file or directory"), (folder.path, "or the directory appendonlydir"),
        ]
        for (text, ending) in rows {
            let found: String
            do throws(ImportFailure) { found = try ImportSource(text).name } catch { found = error.reason }
            #expect(found.hasSuffix(ending) && !found.contains("word"), "\(found) in \(folder.path)")
        }
        let files = [["a.rdb"], ["a.aof"], ["a.rdb", "b.rdb"]]
        #expect(files.map { ImportSource.files($0, name: "").hasCommands } == [false, true, true])
    }

    @Test("an import is not complete if the source has written more, or a part of the snapshot was left out")
    func completeness() {
        var snapshot = SnapshotWriter(lanes: 1, holdsExpiries: false)
        let (report, commands) = (ImportReport(json: true), CommandWriter(mark: ImportProgress(source: "a")))
        report.finish(snapshot, commands, missing: 1)
        #expect(!report.isComplete)
        var refusing = commands
        refusing.refuse("PFADD", [])
        report.finish(snapshot, refusing, missing: 0)
        #expect(!report.isComplete)
        for isTruncated in [true, false] {
            report.isTruncated = isTruncated
            report.finish(snapshot, commands, missing: 0)
            #expect(report.isComplete != isTruncated)
        }
        snapshot.write(.refused(.function, nil, isPartial: false))
        report.finish(snapshot, commands, missing: 0)
        #expect(!report.isComplete)
    }

    @Test("the configured nodes are reached with the password, and with TLS where it is required")
    func endpoints() {
        var configuration = ClusterConfiguration()
        configuration.resp.password = Secret("word")
        configuration.tls.isRequired = true
        configuration.nodes = [("127.0.0.1", 1), ("a.example", 0), ("b.example", 2)].map { host, port in
            var node = ClusterConfiguration.Node()
            node.host = host
            node.respPort = port
            return node
        }
        let found = RedisEndpoint.all(of: configuration).map { "\($0.name) \($0.password) \($0.tls != nil)" }
        #expect(found == ["127.0.0.1:1 word false", "b.example:2 word true"])
    }
}
