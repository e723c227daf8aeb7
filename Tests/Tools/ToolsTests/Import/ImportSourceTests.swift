import ClusterConfiguration
import TestKit
import Testing

@testable import Import
@testable import RedisImport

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
        let files = [["a.rdb"], ["a.aof"], ["a.rdb", "b.aof"], ["a.rdb", "b.rdb"]]
        #expect(files.map { ImportSource.files($0, name: "").hasCommands } == [false, true, true, false])
    }

    @Test("a URL that names a database is refused, in every spelling", arguments: ["/2", "/0", "?db=2", "?database=2"])
    func databaseInURL(ending: String) {
        let failure = #expect(throws: ImportFailure.self) { try ImportSource("redis://old:6379" + ending) }
        #expect(failure?.reason.contains("names database \(ending.suffix(1))") == true)
    }

    @Test("an import is not complete if the source has written more, something was left out, or a key differs")
    func completeness() {
        var snapshot = SnapshotWriter(lanes: 1, holdsExpiries: false)
        let (report, commands) = (ImportReport(json: true), CommandWriter(mark: ImportProgress(source: "a")))
        let tally = ImportReport.Tally(snapshots: [snapshot], commands: [commands])
        report.finish(tally, missing: 1)
        #expect(!report.isComplete)
        var refusing = commands
        refusing.refuse("PFADD", [])
        let refused = ImportReport.Tally(snapshots: [snapshot], commands: [refusing, commands, refusing])
        report.finish(refused)
        #expect(!report.isComplete && refused.refusals.map(\.count) == [2])
        for isTruncated in [true, false] {
            report.isTruncated = isTruncated
            report.finish(tally)
            #expect(report.isComplete != isTruncated)
        }
        var comparison = ComparisonResult()
        comparison.differences = [.init(kind: .missing, database: 0, key: [107])]
        report.finish(tally, comparison: comparison)
        #expect(!report.isComplete)
        snapshot.write(.refused(.function, nil, isPartial: false))
        report.finish(ImportReport.Tally(snapshots: [snapshot], commands: [commands]))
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
