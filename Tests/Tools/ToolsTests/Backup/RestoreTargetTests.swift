import AdminClient
import Backup
import ClusterConfiguration
import EventLoops
import Foundation
import Primitives
import ServerKit
import TestKit
import Testing

@testable import BackupEngine
@testable import Restore
@testable import Rooms

/// What a restore beside a running cluster sends to it, and what it makes of the answers.
@Suite(.ownThread, .timeLimit(.minutes(5))) struct RestoreTargetTests {
    private static let hour: UInt64 = 3_600_000

    /// A backup from an hour ago. Each message is one letter.
    private func backup() -> BackupSample {
        let (hour, time) = (Self.hour, WallClock.now() - Self.hour)
        func body(_ text: String, ttl: UInt64 = 0, key: [UInt8]? = nil) -> ArraySlice<UInt8> {
            MessageBody(payload: Array(text.utf8)[...], isJSON: false, timeToLive: ttl, key: key).encoded()[...]
        }
        func publish(_ room: String, _ body: ArraySlice<UInt8>, _ terms: TableTerms? = nil) -> [UInt8] {
            Rooms.PublishCommand(room: RoomName(room), body: body, terms: terms).encoded()
        }
        func schedule(_ text: String, due: Timestamp) -> [UInt8] {
            let message = ScheduledMessage(id: Array(text.utf8), due: due, body: Array(body(text)))
            return RoomOperation.schedule(RoomName("plain"), message, delay: 0).encoded()
        }
        func stream(_ room: String, _ messages: [ArraySlice<UInt8>], until: Timestamp? = nil) -> [UInt8] {
            var command = StreamCommand(.create, by: Author(.backend))
            command.messages = messages
            command.closes = room == "closed"
            if let until { command.options.lifetime = .until(until) }
            return RoomOperation.stream(RoomName(room), command).encoded()
        }
        let commands = [
            publish("plain", body("a")), publish("plain", body("b", ttl: 1000)),
            publish("plain", body("c", ttl: 3 * hour)), schedule("d", due: time + 1000),
            schedule("e", due: time + 2 * hour), stream("closed", [body("f")]), stream("empty", []),
            stream("over", [body("g")], until: time + 1000), publish("board:keyless", body("h")),
            publish("board", body("i", key: [1]), TableTerms(timeToLive: 3 * hour)),
            publish("unkeyed", body("j", key: [1]), TableTerms()),
        ]
        let many: [[UInt8]] = (0..<20).map { publish("many\($0)", body("k")) }
        return BackupSample(1, at: time, commands: commands + many)
    }

    /// What a call writes: payloads with their producer's generation and sequence, or their terms, and TTLs in hours.
    private static func describe(_ call: RestoreCall?) -> [String] {
        func hours(_ ttl: UInt64) -> String { ttl == 0 ? "" : " \((ttl + hour / 2) / hour)h" }
        if case .publish(let commands) = call {
            return commands.map { command in
                let text = String(decoding: command.body.suffix(1), as: UTF8.self)
                if let terms = command.terms {
                    return "\(text) \(terms.conditions.count)/\(terms.keysMax)\(hours(terms.timeToLive))"
                }
                let stamp = command.producer.map { "\($0.epoch).\($0.sequence)" } ?? ""
                return "\(text) \(stamp)\(hours(MessageBody.timeToLive(of: command.body)))"
            }
        }
        guard case .operation(let operations) = call else { return [] }
        return operations.map {
            if case .stream(_, let one) = $0 { one.closes ? "close" : "create" } else { "schedule" }
        }
    }

    @Test("rooms get what has not expired, for the rest of its time, and whatever they cannot take is counted")
    func rooms() async throws {
        let folder = try TemporaryDirectory()
        defer { withExtendedLifetime(folder) {} }
        let restore = try BackupSample.restore([backup()], in: folder).restore
        var (configuration, keyed) = (ClusterConfiguration(), ClusterConfiguration.Namespace())
        keyed.prefix = "board"
        keyed.isKeyed = true
        keyed.maxKeys = 9
        configuration.namespaces.insert(keyed, at: 0)
        let tail = Position(epoch: 1, offset: 7)
        let opened = StreamReceipt(tail: tail, producerNumber: 0, verdict: .applied, isClosed: false)
        let many = [String](repeating: "k 8.0", count: 20).joined(separator: ", ")
        // With these patterns, the live room has messages, up to offset 7 and one on each page.
        let present = ["plain*": Array("xa".utf8), "closed*": Array("x".utf8)]
        // The counts are those of restored, refused and expired items.
        let rows: [(room: String, retention: UInt64, refusal: PublishOutcome?, writes: String, counts: [Int])] = [
            ("plain", 0, nil, "a 8.0, c 8.1 2h, d 8.2, schedule", [4, 0, 1]),
            ("plain", 2, nil, "c 8.0 2h, d 8.1, schedule", [3, 1, 1]),
            ("plain", 0, .fenced(currentGeneration: 9), "a 8.0, c 8.1 2h, schedule", [0, 4, 1]),
            ("closed", 0, nil, "create, f 8.0, close", [1, 0, 0]), ("empty", 0, nil, "create", [0, 0, 0]),
            ("over", 0, nil, "", [0, 0, 1]), ("board:keyless", 0, nil, "", [0, 1, 0]),
            ("board", 0, nil, "i 1/9 2h", [1, 0, 0]), ("board", 0, .tableFull, "i 1/9 2h", [0, 1, 0]),
            ("unkeyed", 0, nil, "j 8.0", [1, 1, 0]), ("many*", 0, nil, many, [20, 0, 0]),
            ("plain", 0, .duplicate(tail), "a 8.0, c 8.1 2h, d 8.2, schedule", [3, 0, 1]),
            ("many0", 0, .limitReached, "k 8.0", [0, 1, 0]), ("many0", 0, .unknownProducer, "k 8.0", [0, 1, 0]),
            ("plain*", 0, nil, "c 8.0 2h, d 8.1, schedule", [3, 0, 1]),
            ("many0", 0, .scheduleFull, "k 8.0", [0, 1, 0]),
            ("closed*", 0, nil, "create, f 8.0", [1, 0, 0]),
        ]
        for row in rows {
            let writes = Shared<[String]>([])
            let live: [UInt8] = present[row.room] ?? []
            let node = try RawSocket.serveHTTP { _, body in
                let parts = Self.describe(try? RestoreCall(decoding: body))
                writes.change { $0 += parts }
                var answer = RestoreAnswer()
                answer.top = tail.offset
                answer.retentionCount = row.retention
                answer.outcomes = parts.map {
                    ["create", "close"].contains($0) ? .stream(opened) : row.refusal ?? .appended(tail)
                }
                if case .history(_, let after, _)? = try? RestoreCall(decoding: body), !live.isEmpty {
                    let offset: UInt64 = max(after + 1, UInt64(8 - live.count))
                    let letter: UInt8 = live[live.count + Int(offset) - 8]
                    let message = MessageBody(payload: [letter], isJSON: false).encoded()
                    answer.publications = [Publication(offset: offset, timestamp: 1, body: message[...])]
                }
                return (200, answer.encoded())
            }
            defer { node.shutDown() }
            let target = AdminRooms([AdminClient(host: "127.0.0.1", port: node.localPort)])
            let job = RoomRestore.Job(configuration: configuration, target: target, backup: 1, replaces: false)
            let outcome = try await RoomRestore.run(job, Glob(Array(row.room.utf8)), from: restore)
            var total = outcome.messages
            for counts in [outcome.scheduled, outcome.tableKeys] { total.add(counts) }
            #expect(writes.value.joined(separator: ", ") == row.writes)
            #expect([total.copied, total.failures, outcome.expired] == row.counts, "\(row)")
            let kept: Int = row.room == "plain*" || row.refusal == PublishOutcome.duplicate(tail) ? 1 : 0
            let keyedRooms: Int = row.room.hasPrefix("board") ? 1 : 0
            let plainRooms: Int = row.room == "many*" ? 20 : 1 - keyedRooms
            let found: [Int] = [total.kept, outcome.keyedRooms, outcome.rooms]
            #expect(found == [kept, keyedRooms, plainRooms], "\(row)")
        }
        configuration.lifecycle.room = "$lifecycle"
        configuration.namespaces[0].clientKey = .clientID
        for room in ["$lifecycle", "board"] { #expect(!configuration.restoresTable(of: room), "its writers are gone") }
    }

    @Test("a drill reports each way in which its node differs from the backup")
    func failedDrill() async throws {
        let folder = try TemporaryDirectory()
        defer { withExtendedLifetime(folder) {} }
        let sample = BackupSample(1, commands: [Rooms.PublishCommand(room: RoomName("a"), body: [1, 49]).encoded()])
        var contents = try BackupSample.restore([sample], in: folder).report.contents
        contents.incomplete = [GroupID(rawValue: 1)]
        let admin = try RawSocket.serveHTTP { _, body in
            (200, body.isEmpty ? StateInventory(horizon: 0).encoded() : RestoreAnswer().encoded())
        }
        let redis = try RawSocket(listeningOn: 0)
        defer { for listener in [admin, redis] { listener.shutDown() } }
        Thread.detachNewThread {
            guard let client = redis.accept() else { return }
            while client.receive()?.isEmpty == false { client.send(":1\r\n") }
        }
        var (configuration, own) = (ClusterConfiguration(), ClusterConfiguration.Node())
        own.adminPort = admin.localPort
        own.respPort = redis.localPort
        configuration.nodes = [own]
        let node = RestoredNode(configuration: configuration, startTime: .zero)
        let found = try await RestoreDrill(node: node, contents: contents).run().differences
        for difference in [
            "0 rooms, the backup has 1", "the log of p0 lacks messages that its rooms retain",
            "clients find 16 keys, the backup has 0", "a does not end with message 1, as in the backup",
        ] {
            #expect(found.contains(difference), "\(found)")
        }
    }

    @Test("a busy node is asked again, a conflict concerns one room, and other errors end the restore")
    func statuses() async throws {
        let statuses = Shared([503, 200, 409, 404])
        let node = try RawSocket.serveHTTP { _, _ in
            (statuses.change { $0.isEmpty ? 500 : $0.removeFirst() }, RestoreAnswer().encoded())
        }
        defer { node.shutDown() }
        let rooms = AdminRooms([AdminClient(host: "127.0.0.1", port: node.localPort)])
        _ = try await rooms.call(.publish([]))
        await #expect(throws: RoomRefusal.self) { try await rooms.call(.publish([])) }
        await #expect(throws: BackupFailure.self) { try await rooms.call(.publish([])) }
    }

    @Test("the node of a drill keeps the settings of the data, but has its own secrets and calls no backend")
    func isolation() throws {
        var live = ClusterConfiguration()
        live.cluster.id = "live"
        live.cluster.partitions = 5
        live.lifecycle.stream = "events"
        live.webhooks = [.init()]
        live.pusherApps = [.init()]
        live.pusherApps[0].webhookURL = "http://backend.example"
        live.region.peers = ["west.example"]
        live.admin.host = "0.0.0.0"
        live.tls.isRequired = true
        let (own, other) = (try RestoredNode.standalone(live, "a"), try RestoredNode.standalone(live, "b"))
        #expect([own.cluster.id, own.lifecycle.stream, own.pusherApps[0].webhookURL] == ["", "", ""])
        #expect(own.webhooks.isEmpty && own.mode == .standalone && own.cluster.partitions == 5)
        #expect(!own.region.isEnabled && !own.tls.isRequired)
        #expect(own.admin.host == "127.0.0.1" && own.log.minFreeDisk == 0)
        for secret in [\ClusterConfiguration.auth.tokenSecret, \.resp.password, \.admin.password] {
            #expect(own[keyPath: secret].text != other[keyPath: secret].text)
        }
        let reads = RestoreDrill.Reads(times: [.milliseconds(9), .microseconds(1250), .milliseconds(1)])
        #expect("\(reads)" == "3, median 1.25 ms, longest 9.0 ms")
    }

    @Test("a new work directory removes none that is in use, has other files, or is not private")
    func workDirectories() throws {
        let folder = try TemporaryDirectory()
        defer { withExtendedLifetime(folder) {} }
        let used = try WorkDirectory(in: folder.path)
        let names = ["vencejo-restore-a/data/x", "vencejo-restore-b/notes", "vencejo-restore-c/data/x", "other/data/x"]
        let files = try names.map { try folder.write("", to: $0) }
        for name in names { chmod("\(folder.path)/\(name.prefix { $0 != "/" })", name == names[2] ? 0o755 : 0o700) }
        _ = try WorkDirectory(in: folder.path)
        #expect((files + [used.data]).map { access($0, F_OK) == 0 } == [false, true, true, true, true])
    }

    @Test("the report has each count under its own name")
    func figures() throws {
        let folder = try TemporaryDirectory()
        defer { withExtendedLifetime(folder) {} }
        var (part, total) = (RoomRestore.Outcome(), RoomRestore.Outcome())
        part.rooms = 1
        part.expired = 2
        part.erased = 3
        part.withheld = 4
        part.messages.copied = 5
        part.messages.kept = 6
        part.scheduled.copied = 7
        part.scheduled.kept = 8
        part.messages.noteFailure("a", count: 9)
        part.scheduled.noteFailure("b", count: 10)
        for _ in 0..<2 { total.add(part) }
        #expect(total.messages.done == 22)
        var report = RestoreReport(try BackupSample.restore([BackupSample(1)], in: folder).report, isJSON: true)
        report.add(total, took: .milliseconds(30))
        let expected: [String: Int] = [
            "backups": 1, "groups": 2, "rooms_back": 2, "messages_expired": 4, "messages_erased": 6,
            "messages_withheld": 8, "messages_back": 10, "messages_back_already": 12, "scheduled_back": 14,
            "scheduled_left": 16, "messages_refused": 18, "scheduled_refused": 20, "rooms_ms": 30,
        ]
        for (name, count) in expected { #expect(report.members.contains("\"\(name)\":\(count)")) }
    }
}
