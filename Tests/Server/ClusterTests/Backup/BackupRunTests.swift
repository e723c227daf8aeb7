import Admin
import BackupFormat
import ClusterConfiguration
import Primitives
import ServerKit
import TestKit
import Testing

@testable import Backup

// These start no process, but a process can write only one backup at a time.
extension RealProcesses {
    /// What a backup asks of the nodes, and what it makes of their answers.
    @Suite(.timeLimit(.minutes(5))) struct BackupRunTests {
        private let requests = Shared<[String]>([])

        /// Runs `body` with a node for each sample, which has that sample's log and cluster id.
        private func withNodes(
            _ samples: [BackupSample],
            region: RegionReport? = nil,
            _ body: (BackupNodes) async throws -> Void
        ) async throws {
            var (configuration, listeners) = (ClusterConfiguration(), [RawSocket]())
            defer { for listener in listeners { listener.shutDown() } }
            for (number, sample) in samples.enumerated() {
                var node = ClusterConfiguration.Node()
                node.id = "n\(number + 1)"
                listeners.append(try serve(sample, as: node.id, region))
                node.adminPort = listeners[number].localPort
                configuration.nodes.append(node)
            }
            let nodes = try await BackupNodes(configuration)
            try await body(nodes)
        }

        private func serve(_ sample: BackupSample, as name: String, _ region: RegionReport?) throws -> RawSocket {
            var report = StatusReport.former(name)
            report.clusterID = sample.header.clusterID
            report.region = region
            report.nodes = []
            let (status, last, requests) = (Array(report.json().utf8), sample.header.id, self.requests)
            let groups: [Checkpoint.Group] = sample.groups.map { part in
                Checkpoint.Group(
                    group: part.content.cut.group,
                    incarnation: 0,
                    commit: last,
                    first: 1,
                    last: last,
                    termStarts: [TermStart(index: 1, term: 1)],
                    files: part.content.files
                )
            }
            return try RawSocket.serveHTTP { target, _ in
                requests.change { $0.append("\(name) \(target)") }
                if target == "/status" { return (200, status) }
                if target == "/backup/cut" { return (200, sample.header.cut.encoded()) }
                if target.hasPrefix("/backup/open") { return (200, Checkpoint(groups: groups).encoded()) }
                return (200, sample.groups[target.contains("&group=1&") ? 1 : 0].segment)
            }
        }

        @Test("a damaged file is taken from another node, for a stream before it begins", arguments: [false, true])
        func otherReplica(isStream: Bool) async throws {
            let folder = try TemporaryDirectory()
            let path = folder.path + "/a.backup"
            var attempts = 0
            try await withNodes([BackupSample(1).changed { $0.groups[1].segment[100] ^= 1 }, BackupSample(1)]) {
                var run = BackupRun($0, BackupInterruption(), .single, last: nil, isStream: isStream)
                _ = try await run.run(version: "9") { _, _ in
                    attempts += 1
                    return try BackupTarget(path: path)
                }
            }
            #expect(attempts == (isStream ? 1 : 2))
            #expect(try BackupKeys().read(path, "").files == 2)
            #expect(BackupFiles.list(folder.path) == [path])
            let closed = requests.value.filter { $0.hasPrefix("n1 /backup/close") }.map { $0.hasSuffix("=single") }
            let expected: [Bool] = isStream ? [true] : [false, true]
            #expect(closed == expected, "each checkpoint is released, and only a complete backup counts as stored")
        }

        @Test("only a backup of the same cluster and history is continued, and a standby says what it has")
        func history() async throws {
            let folder = try TemporaryDirectory()
            let own = try BackupKeys().read(BackupSample(1).write(in: folder), "")
            var (cloned, foreign, region) = (own, own, RegionReport(role: .standby))
            cloned.barrier?.data = []
            foreign.header.clusterID = "other"
            region.progress.partitions = 1
            region.progress.completeUntil = 700
            region.silenceMilliseconds = 0
            var headers: [BackupHeader] = []
            try await withNodes([BackupSample(2)], region: region) { nodes in
                for last in [own, cloned, foreign] {
                    var run = BackupRun(nodes, BackupInterruption(), .series, last: last, isStream: false)
                    let path = "\(folder.path)/\(headers.count)"
                    let outcome = try await run.run(version: "9") { _, _ in try BackupTarget(path: path) }
                    headers.append(outcome.header)
                    let written = try BackupKeys().read(path, "")
                    #expect(outcome.files == written.files && outcome.bytes == written.bytes)
                }
            }
            withExtendedLifetime(folder) {}
            let found: [UInt64?] = headers.map(\.since) + [headers[0].sinceTime, headers[0].completeUntil]
            let expected: [UInt64?] = [1, nil, nil, 1500, 700]
            #expect(found == expected)
        }

        @Test("a backup vouches only for what a standby knows that it has, and refuses nodes of two clusters")
        func completeness() async throws {
            let rows: [(role: RegionReport.Role, silence: UInt64?, copying: Int, expected: Timestamp?)] = [
                (.primary, 0, 0, nil), (.handingOver, 0, 0, nil), (.standby, nil, 0, nil), (.standby, nil, 1, 700),
                (.fenced, 0, 0, 0),
            ]
            for row in rows {
                var region = RegionReport(role: row.role)
                region.silenceMilliseconds = row.silence
                region.progress.copying = row.copying
                region.progress.partitions = 1
                region.progress.completeUntil = 700
                var found: Timestamp?
                try await withNodes([BackupSample(1)], region: region) { found = $0.completeUntil }
                #expect(found == row.expected, "\(row)")
            }
            let mixed = [BackupSample(1), BackupSample(1).changed { $0.header.clusterID = "other" }]
            await #expect(throws: BackupFailure.self) { try await withNodes(mixed) { _ in } }
        }

        @Test("a file is asked for three times, and a backup gives up after five cuts")
        func givingUp() async throws {
            let folder = try TemporaryDirectory()
            defer { withExtendedLifetime(folder) {} }
            let path = folder.path + "/a.backup"
            var reason = ""
            do {
                try await withNodes([BackupSample(1).changed { $0.groups[1].segment.append(0) }]) { nodes in
                    var run = BackupRun(nodes, BackupInterruption(), .single, last: nil, isStream: true)
                    _ = try await run.run(version: "9") { _, _ in try BackupTarget(path: path) }
                }
            } catch { reason = "\(error)" }
            #expect(reason.hasPrefix("no node can supply p0: n1: ") && reason.hasSuffix("has the wrong size"))
            for (part, expected) in [("&group=1&", 3), ("/backup/cut", 5), ("/backup/close", 5)] {
                let count: Int = requests.value.filter { $0.contains(part) }.count
                #expect(count == expected, "\(part)")
            }
        }
    }
}
