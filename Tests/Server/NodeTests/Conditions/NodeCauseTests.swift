import Access
import Admin
import Cluster
import ClusterConfiguration
import Hubs
import LogStorage
import Logging
import PeerProtocol
import Primitives
import TestKit
import Testing

@testable import BackupEngine
@testable import Broker
@testable import Node
@testable import NodeData
@testable import NodeKit
@testable import NodeLimits
@testable import NodeMonitoring
@testable import NodeSettings
@testable import SWIM

/// What a node finds out about its own troubles, and how it words them.
@Suite(.ownThread) struct NodeCauseTests {
    private struct Unreadable: Error {}

    private let causes = NodeCauses(node: "n3")

    /// Each cause with its severity, up to its cure.
    private func heads(_ found: [Cause]) -> [String] {
        found.map { "\($0.severity) \($0.text.split(separator: ". ")[0])" }
    }

    @Test func `a cause names the runbook of its condition`() {
        var found: [Cause] = causes.descriptors(areExhausted: true, limit: 9)
        found += causes.failures(Outcomes([.failed(.timeout): 9]), isFailing: false)
        found += causes.restarts(9)
        found += causes.secrets(differing: ["auth.api_key"])
        let names: [String] = found.compactMap { cause in
            ConditionCatalogue.all.first { $0.runbook == cause.runbook }?.name
        }
        #expect(names == ["NodeFailing", "RequestsFailing", "RestartLoop", "SecretsDiffer"])
    }

    @Test func `failures and wrong credentials are given as shares, unless they are few`() {
        let quarter = Outcomes([.served: 30, .failed(.noQuorum): 9, .failed(.timeout): 1])
        let line = "n3 fails 25 % of publishes and commands: it reaches no owner of their partitions"
        #expect(heads(causes.failures(quarter, isFailing: false)) == ["warning " + line])
        #expect(heads(causes.failures(quarter, isFailing: true)) == ["critical " + line])
        #expect(causes.failures(Outcomes([.failed(.timeout): 4]), isFailing: false).isEmpty)
        #expect(causes.failures(Outcomes(), isFailing: true).map(\.isCritical) == [true])
        let keys = Outcomes([.refused(.apiKey): 5, .refused(.token): 50, .accepted(.token): 50])
        #expect(heads(causes.credentials(keys)) == ["warning n3 refuses 100 % of API calls: wrong API key"])

        let rare = Outcomes([.failed(.diskFull): 5, .served: 496])
        #expect(causes.failures(Outcomes([.failed(.diskFull): 5, .served: 495]), isFailing: false).count == 1)
        #expect(causes.failures(rare, isFailing: false).isEmpty)
        #expect(heads(causes.failures(rare, isFailing: true)).joined().contains("fails 1 %"))
        let tokens = Outcomes([.refused(.apiKey): 4, .refused(.token): 6, .accepted(.token): 2])
        #expect(
            heads(causes.credentials(tokens)) == ["warning n3 refuses 75 % of tokens: wrong signature or unknown key"]
        )
    }

    @Test func `both ends of links that keep breaking blame the node that has no good one`() {
        func link(_ name: String, isFlapping: Bool) -> LinkStatistics {
            var link = LinkStatistics(name: name)
            link.node = NodeID(1)
            link.isFlapping = isFlapping
            return link
        }
        let atFirst = [link("n2", isFlapping: false), link("n3", isFlapping: true)]
        let atThird = [link("n1", isFlapping: true), link("n2", isFlapping: true)]
        #expect(
            heads(NodeCauses(node: "n1").links(atFirst)) == ["warning n3's link to n1 loses packets or keeps breaking"]
        )
        #expect(heads(causes.links(atThird)) == ["warning n3's links to all other nodes lose packets or keep breaking"])
        let figures = NodeScene.figures(NodeMetrics.links, of: NodeMetrics.Mesh(links: atFirst, failedHandshakes: 0))
        #expect(figures["mesh_link_up n2"] == 1 && figures["mesh_link_up n3"] == 0)
    }

    @Test func `a hook is failing if most of its own calls fail`() {
        var recent = Outcomes([.hookCalled(.connect): 10, .hookFailed(.connect): 6, .hookCalled(.rpc): 1000])
        recent.hookFailures[.connect] = "auth.connect_url: status 500"
        #expect(causes.hooks(recent).map(\.text) == ["60 % of n3's calls fail at auth.connect_url: status 500"])
        #expect(causes.hooks(Outcomes([.hookCalled(.connect): 10, .hookFailed(.connect): 5])).isEmpty)
    }

    @Test func `a link is slow if two round trips miss the objective`() {
        var link = LinkStatistics(name: "n1")
        link.roundTrip = .milliseconds(251)
        #expect(causes.slowLinks([link], objective: .milliseconds(502)).isEmpty)
        let slow = heads(causes.slowLinks([link], objective: .milliseconds(500)))
        #expect(slow == ["warning The link between n3 and n1 has a round trip of 251 ms"])
    }

    @Test func `a shortage of memory names what is refused, and counts rooms as well as keys`() {
        #expect(causes.memory(.normal, MemoryUse()).isEmpty)
        let text = heads(causes.memory(.high, MemoryUse())).joined()
        #expect(text.contains("new rooms") && text.contains("0 rooms take") && !text.contains("new connections"))
    }

    @Test func `keys are measured against the nearer of their two limits`() {
        #expect(causes.keys(KeyMemory(shareOfMaxmemory: 0.8, shareOfNode: 0.1)).isEmpty)
        let near = heads(causes.keys(KeyMemory(shareOfMaxmemory: 0.2, shareOfNode: 0.9)))
        #expect(near == ["warning The Redis keys on n3 use 90 % of what its memory can hold; at 100 %, writes fail"])
        let full = heads(causes.keys(KeyMemory(shareOfMaxmemory: 1, shareOfNode: 0.9)))
        #expect(full == ["warning n3 refuses writes to Redis keys with OOM: they have reached maxmemory"])
    }

    @Test func `an address is lost only if the machine once had it, and UDP is blocked only while TCP keeps helping`() {
        var faults = GossipFaults()
        let lost: [String?] = [false, true, false, true].map { (isLocal: Bool) in
            faults.note(announced: "10.0.0.3", isLocal: isLocal)
            return faults.lostAddress
        }
        #expect(lost == [nil, nil, "10.0.0.3", nil])
        let blocked: [Bool] = [(1, 1), (2, 2), (3, 3), (4, 4), (4, 32)].map { (count: UInt64, second: UInt64) in
            faults.note(streamAcks: count, datagramAcks: 0, at: .zero + .seconds(second))
            return faults.isUDPBlocked
        }
        #expect(blocked == [false, false, false, true, false])
        for count in 5...20 as ClosedRange<UInt64> {
            faults.note(streamAcks: count, datagramAcks: count, at: .zero + .seconds(30 + count))
        }
        #expect(!faults.isUDPBlocked, "datagrams that are late are not blocked")
    }

    @Test func `a silent other region is critical only for a primary that has stopped writing`() {
        let isCritical: [Bool] = [RegionReport(role: .standby), RegionReport(role: .handingOver)].flatMap { report in
            var report = report
            report.peerID = "peer"
            return causes.region(report).map(\.isCritical)
        }
        #expect(isCritical == [false, true])
    }

    @Test func `only a paired region that is not the primary misses the other one`() {
        var report = RegionReport(role: .standby)
        var counts = [causes.region(report).count]
        report.peerID = "peer"
        counts.append(causes.region(report).count)
        report.silenceMilliseconds = 400
        counts.append(causes.region(report).count)
        report.role = .primary
        report.silenceMilliseconds = nil
        counts.append(causes.region(report).count)
        #expect(counts == [0, 1, 0, 0])
    }

    @Test func `the folder of the segments counts if it has less space or fewer inodes`() throws {
        let disks: [String: DiskSpace] = [
            "d": DiskSpace(path: "d", freeBytes: 90, totalBytes: 100, freeInodes: (count: 3, path: "d")),
            "d/groups": DiskSpace(path: "d/groups", freeBytes: 0, totalBytes: 10),
        ]
        let measured = DiskSpace.measure("d") { disks[$0] }
        let space = try #require(measured)
        #expect(space.path == "d/groups")
        #expect(space.freeBytes == 0)
        let found = heads(causes.disk(space, flushError: .stopped))
        #expect(found.count == 2 && found[0].hasPrefix("warning n3 has 3 inodes left in d,"))
        #expect(found.last?.hasPrefix("warning n3 cannot flush") == true)
        #expect(DiskSpace.measure("/")?.totalBytes != nil)
        for (inodes, warnings) in [(255, 1), (256, 0)] {
            let fewest = DiskSpace.measure("d") { (path: String) -> DiskSpace? in
                DiskSpace(path: path, freeBytes: 1, totalBytes: 1, freeInodes: (path == "d" ? 999 : inodes, path))
            }
            #expect(causes.disk(fewest, flushError: nil).count == warnings)
        }
    }

    @Test func `a node is out of descriptors when the next one would be in the reserve`() {
        #expect(DescriptorReserve.isExhausted(limit: 1))
        #expect(!DescriptorReserve.isExhausted(limit: 1 << 30))
    }

    @Test func `three unclean restarts are a loop for ten minutes`() throws {
        let scene = try NodeScene()
        let setup = try scene.setup()
        var counts: [Int] = []
        for _ in 0..<4 {
            let log = EventLog(setup)
            log.flush()
            counts.append(log.uncleanRestarts())
            let started = try #require(log.latest(1).first).time
            #expect(log.uncleanRestarts(at: started + 600_000) == 0)
        }
        withExtendedLifetime(scene) { #expect(counts == [0, 1, 2, 3]) }
        #expect(counts.map { causes.restarts($0).count } == [0, 0, 0, 1])
        let earlier = EventLog(setup)
        earlier.append(kind: "node", "started, after an unclean exit", at: 0)
        earlier.flush()
        let later = withExtendedLifetime(scene) { EventLog(setup) }
        #expect(later.uncleanRestarts(at: 599_999) == 1)
        #expect(later.uncleanRestarts(at: 600_000) == 0)
    }

    @Test func `a file that failed to reload is tried again without a change, and reported until it works`() throws {
        let scene = try NodeScene()
        let setup = try scene.setup()
        let paths = [try scene.directory.write("old", to: "key.pem")]
        var changes = FileChanges(paths)
        try scene.directory.write("renewed", to: "key.pem")
        var attempts = 0
        var reported = [Int]()
        for isReadable in [false, false, true, true] {
            changes.check(.clientCertificates, setup.live, setup.logger, paths: paths) {
                attempts += 1
                if !isReadable { throw Unreadable() }
            }
            reported.append(causes.reloads(setup.live.failures).count)
        }
        #expect(attempts == 3)
        #expect(reported == [1, 1, 0, 0])
        #expect(scene.logged.value.filter { $0.hasPrefix("keeping the previous certificates") }.count == 1)
    }

    @Test func `a secret that differs from the cluster's is named, and other settings are not`() async throws {
        let scene = try NodeScene()
        let others = "auth.api_key = 'the-new-key-0123456789'\nlimits.history_page = 7"
        let agreed = AgreedSettings(revision: 1, settings: SharedSettings(try scene.configuration(others)))
        try await scene.run("auth.api_key = 'the-old-key-0123456789'") { node in
            node.agreement.adopt(agreed)
            #expect(node.agreement.differingSecrets == ["auth.api_key"])
        }
    }

    @Test func `the reason of a failed backup is kept in the cluster's records`() throws {
        for (reason, shown) in [("no space", "no space"), ("", "the output of vencejo backup says why")] {
            let run = BackupHistory.Run(finished: 9000, milliseconds: 0, bytes: 0, reason: reason)
            let rows = BackupHistory.rows(for: run, .failure)
            let records = try #require(ClusterRecords().changed(by: .init(revision: 0, rows: rows)))
            #expect(causes.backups(BackupHistory(records)).first?.text.hasSuffix(": " + shown) == true)
        }
    }

    @Test func `a new cluster is no longer pointed out once the file has its id`() async throws {
        let scene = try NodeScene()
        let id = ClusterID(high: 1, low: 2)
        try await scene.run { node in
            node.execute(.cluster(id), controlVersion: 1)
            var file = node.configuration
            var warns: [Bool] = []
            for line in ["# id = \"\(id)\"", "id = \"\(id)\""] {
                file.path = try scene.directory.write("[cluster]\n\(line)\n", to: "cluster.toml")
                let all = NodeWarnings.now(file, members: node.members.list.nodes, directory: node.storage.directory)
                warns.append(all.contains { $0.hasPrefix("this cluster is new") })
            }
            #expect(warns == [true, false])
        }
    }

    @Test func `one survivor counts the clients of a node that is down or has restarted`() throws {
        var before = try [1, 2, 3].map { (number: UInt64) in try NodeScene.member(number) }
        before[0].metadata.connections = 40
        var down = before
        var left = before
        var restarted = before
        down[0].state = .down
        left[0].state = .left
        restarted[0].incarnation = 1 << 24
        var alone = down
        alone[2].state = .suspect
        func counts(_ old: [Member], _ new: [Member]) -> [Int] {
            ["n2", "n3"].map { LostClients.count(from: old, to: new, members: 3, at: $0) }
        }
        let found: [[Int]] = [down, restarted, left, alone].map { counts(before, $0) }
        #expect(found == [[40, 0], [40, 0], [0, 0], [0, 0]])
        #expect(counts(down, down) == [0, 0])
        #expect(LostClients.count(from: before, to: down, members: 4, at: "n2") == 40)
        before[2].metadata.connections = 2
        restarted[2].state = .down
        #expect(counts(before, restarted) == [42, 0])
        before[0].metadata.isDraining = true
        #expect(counts(before, down) == [0, 0])
    }

    @Test func `a costly ranking of rooms is reused for a while, unless the partitions have moved`() {
        func survey(_ order: RoomList.Order, limit: Int = 5) -> RoomSurvey {
            RoomSurvey(node: "n1", partitions: 4, order: order, limit: limit, pattern: nil)
        }
        var surveys = RecentSurveys()
        var list = RoomList()
        list.partitions = [1, 2]
        surveys.keep(list, of: survey(.size), visited: 20_000, at: .zero)
        surveys.keep(list, of: survey(.rate), visited: 20_000, at: .zero)
        surveys.keep(list, of: survey(.subscribers), visited: 4999, at: .zero)
        let cases: [(order: RoomList.Order, owned: [Int], seconds: UInt64)] = [
            (.size, [1, 2], 19), (.size, [1, 2], 20), (.size, [1], 0), (.rate, [1, 2], 0), (.subscribers, [1, 2], 0),
        ]
        let reused: [Bool] = cases.map { asked in
            surveys.answer(to: survey(asked.order), partitions: asked.owned, at: .zero + .seconds(asked.seconds)) != nil
        }
        #expect(reused == [true, false, false, false, false])
        surveys.keep(list, of: survey(.size, limit: 20), visited: 20_000, at: .zero)
        #expect(surveys.answer(to: survey(.size, limit: 20), partitions: [1, 2], at: .zero) == nil)
        for (rooms, seconds) in [(5000, 5), (900_000, 300)] as [(Int, UInt64)] {
            surveys.keep(list, of: survey(.size), visited: rooms, at: .zero)
            let last = Instant.zero + Interval.seconds(seconds - 1)
            let end = Instant.zero + Interval.seconds(seconds)
            #expect(surveys.answer(to: survey(.size), partitions: [1, 2], at: last) != nil)
            #expect(surveys.answer(to: survey(.size), partitions: [1, 2], at: end) == nil)
        }
        var nine: [RoomSurvey] = (1...5).map { survey(.size, limit: $0) }
        for limit in 1...4 { nine.append(survey(.subscribers, limit: limit)) }
        for one in nine { surveys.keep(list, of: one, visited: 5000, at: .zero) }
        let forgotten: [RoomSurvey] = nine.filter { surveys.answer(to: $0, partitions: [1, 2], at: .zero) == nil }
        #expect(forgotten == [nine[0]])
    }
}
