import Broker
import Cluster
import Foundation
import Keys
import Primitives
import Rooms
import TestKit
import Testing

@testable import Node
@testable import NodeData

/// What a node keeps in its data directory, and what it concludes from it.
@Suite(.ownThread) struct NodeDirectoryTests {
    private let other = ClusterNode(id: NodeID(2), name: "n2")

    private func hello(_ name: String, _ node: NodeID) -> Hello {
        let bits = Introduction(standing: .member).bits
        return Hello(protocolVersion: 1, cluster: "", name: name, node: node, incarnation: 1, features: bits, nonce: [])
    }

    @Test func `a node does not start on a directory that contradicts its program or its configuration`() async throws {
        let cases: [(String, text: String, join: [String], (inout MemberList) -> Void)] = [
            ("Start a newer version", "", [], { $0.featureLevel = FeatureLevel.newest + 1 }),
            ("belongs to n7, not to n1", "", [], { $0.nodes[0].name = "n7" }),
            ("belongs to a cluster with n2", "cluster.mode = 'standalone'", [], { $0.nodes.append(other) }),
            ("cannot merge", "", ["127.0.0.1:1"], { $0.former = [FormerNode(id: other.id, name: "n2")] }),
        ]
        for (reason, text, join, change) in cases {
            let scene = try NodeScene()
            try await scene.run { node in
                var list = node.members.list
                change(&list)
                node.writer.writeMeta(MemberList.file, list.encoded) { _ in }
            }
            let failure = await NodeScene.failure { try await scene.run(text, join: join) { _ in } }
            #expect(failure.contains(reason))
        }
    }

    @Test(arguments: [
        "identity", "incarnation", "formation", "members", "records", "settings", "starts",
    ])
    func `a damaged file stops the start, instead of counting as empty`(file: String) async throws {
        let scene = try NodeScene()
        try await scene.run { node in node.writer.writeMeta(file, [0xff]) { _ in } }
        let failure = await NodeScene.failure { try await scene.run { _ in } }
        #expect(failure.hasPrefix("meta/\(file) in the data directory is damaged"))
    }

    @Test func `no node starts on an unfinished restore, and an abandoned one leaves nothing behind`() async throws {
        let scene = try NodeScene()
        try scene.directory.write("", to: "lost+found/file")
        let new = try NewDirectory(scene.directory.path)
        let failure = await NodeScene.failure { try await scene.run { _ in } }
        #expect(failure.contains("has part of a backup") && (try? NewDirectory(new.path)) == nil)
        new.abandon()
        #expect(try FileManager.default.contentsOfDirectory(atPath: new.path) == ["lost+found"])
    }

    @Test func `a clone of a running node is only adopted after a crash, and never if it is outdated`() async throws {
        let scene = try NodeScene()
        try await scene.run { node in
            func declare(afterCrash: Bool) async throws -> String {
                let clone = try TemporaryDirectory()
                try clone.write("", to: "LOCK")
                let record = try Data(contentsOf: URL(filePath: scene.directory.path + "/meta/directory"))
                try record.write(to: URL(filePath: clone.write("", to: "meta/directory")))
                let move = DeclaredMove(clone.path)
                let failure = await NodeScene.failure { _ = try move.declare(afterCrash: afterCrash) }
                let fault = DirectoryFault.find(in: clone.path, lock: node.storage.directory.record.lock)
                return withExtendedLifetime(clone) { "\(fault == .replaced) \(move.isPresent) \(failure.suffix(13))" }
            }
            // Without birth times, a clone passes for the original.
            guard node.storage.directory.warning == nil else { return }
            #expect(try !DeclaredMove(scene.directory.path).declare(afterCrash: true))
            var verdicts = [try await declare(afterCrash: false), try await declare(afterCrash: true)]
            try await node.storage.distrust()
            verdicts.append(try await declare(afterCrash: true))
            #expect(verdicts == ["true false --after-crash", "true true ", "true false it catches up"])
        }
    }

    @Test func `a restarted node knows its members and their disks, and hears that its own went back`() async throws {
        let scene = try NodeScene()
        let mark = DiskWatermark(incarnation: 9 << 32, record: 1)
        try await scene.run { node in
            let nodes = node.members.list.nodes + [other]
            let former = [FormerNode(id: NodeID(3), name: "n3")]
            node.members.adopt(MemberList(nodes: nodes, former: former), version: 5)
            // A replica that replays its log reports old lists.
            node.members.adopt(MemberList(nodes: [nodes[0]]), version: 4)
            node.members.adopt(MemberList(nodes: nodes), version: 4)
            node.members.see([try NodeScene.member(2), try NodeScene.member(4)])
            node.storage.watermarks.hear(mark, from: other.id)
            let events = ["member: n2 belongs to the cluster (2)"]
            #expect(NodeScene.events(of: node) == events)
        }
        try await scene.run { node in
            #expect(node.members.list.gossip.values.map(\.host) == ["192.0.2.2"])
            #expect(node.storage.incarnation == 2)
            let search = ClusterSearch(node.setup, node.storage, now: .zero)
            let bootstrap = Bootstrap(search: search, node.storage, name: "n1", gossips: true, node.logger)
            for (id, reason) in [2: "admitted", 5: "replaced", 3: "given up", 4: "(yet)"] as [UInt64: String] {
                #expect((bootstrap.refusal(hello(id == 4 ? "n4" : "n2", NodeID(id))) ?? "admitted").contains(reason))
            }
            #expect(bootstrap.mark(of: other.id) == mark.encoded)
            _ = bootstrap.objection(toOwn: mark.encoded, knownBy: "n2")
            #expect(bootstrap.step(isMoved: false).1.loss?.hasSuffix("no record of its start 9") == true)
        }
    }

    @Test(arguments: [false, true])
    func `a removed node erases its data only if it has handed them over`(isLeaving: Bool) async throws {
        let scene = try NodeScene()
        try await scene.run { node in
            var list = node.members.list
            list.nodes[0].isLeaving = isLeaving
            node.members.adopt(list, version: 1)
            node.members.leave()
        }
        for text in ["", "gossip.discovery = 'localhost'"] {
            let failure = await NodeScene.failure { try await scene.run(text) { _ in } }
            #expect(isLeaving && !text.isEmpty ? failure.isEmpty : failure.contains("does not belong to its cluster"))
        }
    }

    @Test func `all shards share the worst condition of the disk, which is reported once`() async throws {
        let scene = try NodeScene()
        try await scene.run { node in
            let seen: [(DiskCondition, shard: Int)] = [(.slow, 0), (.well, 1), (.full, 1), (.well, 1), (.well, 0)]
            let shared = seen.map { "\(node.disk.note($0.0, of: $0.shard, at: .zero)) \(node.disk.hasSpace)" }
            #expect(shared == ["slow true", "slow true", "full false", "slow true", "well true"])
            unlink(scene.directory.path + "/LOCK")
            #expect(node.disk.note(.well, of: 0, at: .zero + .seconds(1)) == .full)
            #expect(node.disk.isGone)
            let events = NodeScene.events(of: node).map { $0.dropFirst(6).prefix(13) }
            #expect(events == ["the disk is s", "no disk space", "there is spac", "the data dire"])
        }
    }

    @Test("an unreadable directory is given up at the fifth failed check in a row, with one check a second")
    func failedChecksInARow() async throws {
        let scene = try NodeScene()
        defer { withExtendedLifetime(scene) {} }
        // The node stops first, so that its log does not see the faults.
        var watch: DiskWatch?
        try await scene.run { node in watch = node.disk }
        let disk: DiskWatch = try #require(watch)
        let path: String = scene.directory.path
        let aside: String = path + ".aside"
        let failures: [Bool] = [true, true, true, true, false, true, true, true, true, true]
        var lastCheck: Int?
        for (second, fails) in failures.enumerated() {
            if fails {
                // Nothing below a link to itself can be examined, even by root.
                try #require(rename(path, aside) == 0)
                try #require(symlink(path, path) == 0)
            }
            let now: Instant = Instant.zero + Interval.seconds(UInt64(second))
            _ = disk.note(.well, of: 0, at: now)
            _ = disk.note(.well, of: 1, at: now + Interval.milliseconds(999))
            if fails {
                try #require(unlink(path) == 0)
                try #require(rename(aside, path) == 0)
            }
            guard disk.isGone else { continue }
            // Going on beyond the handover time would end this process.
            lastCheck = second
            break
        }
        #expect(lastCheck == 9)
    }

    @Test("a disk that keeps turning slow is reported at most once a minute")
    func slowDiskWarnings() async throws {
        let scene = try NodeScene()
        defer { withExtendedLifetime(scene) {} }
        try await scene.run { node in
            var counts: [Int] = []
            for second in [0, 59, 60, 119, 120] as [UInt64] {
                let now: Instant = Instant.zero + Interval.seconds(second)
                _ = node.disk.note(.slow, of: 0, at: now)
                _ = node.disk.note(.well, of: 0, at: now)
                let warnings: [String] = NodeScene.events(of: node).filter { $0.hasPrefix("disk: the disk is slow") }
                counts.append(warnings.count)
            }
            #expect(counts == [1, 1, 2, 2, 3])
        }
    }

    @Test func `what a former primary alone has is saved readably, and in full`() async throws {
        let scene = try NodeScene()
        let body = MessageBody(payload: [0xff], isJSON: false, key: Array("k".utf8)).encoded()
        let publish = PublishCommand(room: RoomName("a"), idempotencyKey: ArraySlice("i".utf8), body: body[...])
        var rooms = RoomEntryWriter(timestamp: 500)
        rooms.publish(relay: RelayID(rawValue: 1), sequence: 1, acknowledgedBelow: 0, command: publish.encoded()[...])
        var keys = KeyEntryWriter(timestamp: 600, randomSeed: 1)
        keys.begin(seed: 1)
        let message = #""messages":[{"data":{"base64":"/w=="},"idempotencyKey":"i","key":"k","room":"a"}]"#
        let cases: [(UInt32, [UInt8], String)] = [
            (0, rooms.bytes, #"{"entry":"*","index":42,\#(message),"time":500}"#),
            (1, keys.bytes, #"{"truncated":true}\#n{"commands":[],"entry":"*","index":42,"time":600}"#),
        ]
        let archive = TailArchive(in: scene.directory.path, roomPartitions: 1, logger: try scene.setup().logger)
        for (number, data, expected) in cases {
            let id = PartitionID(number)
            let entries = [Entry(term: 1, index: 42, data: data)]
            let isSaved = Shared(false)
            let tail = DivergedTail(partition: id, generation: 3, entries: entries, isTruncated: number == 1)
            archive.save(tail) { isSaved.change { $0 = true } }
            try #require(try await eventually(within: 30) { isSaved.value })
            let text = try String(contentsOfFile: "\(archive.path)/g3-p\(number)-000000000042.jsonl", encoding: .utf8)
            #expect(text == expected.replacing("*", with: Data(data).base64EncodedString()) + "\n")
        }
    }
}
