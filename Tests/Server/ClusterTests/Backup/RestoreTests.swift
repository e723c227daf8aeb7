import AdminClient
import ClusterConfiguration
import EventLoops
import Foundation
import Glibc
import Primitives
import RESP
import TestKit
import Testing
import VencejoClient

@testable import vencejo

extension RealProcesses {
    @Suite struct RestoreTests {
        private static let key = ["VENCEJO_BACKUP_KEY": "MDEyMzQ1Njc4OTAxMjM0NTY3ODkwMTIzNDU2Nzg5MDE="]

        private static func run(
            _ cluster: ProcessCluster,
            _ arguments: [String],
            _ environment: [String: String] = [:]
        ) async throws -> (exit: ChildProcess.Exit, text: String) {
            let named = arguments + ["--config", cluster.configurationPath]
            let result = try await Executable.run(named, environment: environment, within: 120)
            return (result.exit, result.lines.joined(separator: "\n"))
        }

        /// The paths of a directory's files, sorted by name.
        private static func files(_ folder: String) throws -> [String] {
            try FileManager.default.contentsOfDirectory(atPath: folder).sorted().map { "\(folder)/\($0)" }
        }

        private static func report(_ text: String) throws -> [String: Any] {
            try #require(try JSONSerialization.jsonObject(with: Data(text.utf8)) as? [String: Any])
        }

        @Test(
            """
            encrypted backups of the log continue a full one: all of them together restore the last moment, or any \
            before it
            """,
            .timeLimit(.minutes(5))
        )
        func chain() async throws {
            try await ProcessCluster.run(redisClients()) { cluster in
                try await cluster.startAndAwaitReady()
                let folder = cluster.directory + "/backups"
                try FileManager.default.createDirectory(atPath: folder, withIntermediateDirectories: true)
                let chain = Chain()
                let running = Task { try await chain.run(cluster) }
                var before: [Int] = []
                var moment = ""
                for round in 0..<3 {
                    let goal = chain.acknowledged.value + 60
                    #expect(try await eventually(within: 60) { chain.acknowledged.value >= goal })
                    before.append(chain.acknowledged.value)
                    if round == 2 {
                        // Between the second backup and the last. Names and times have a resolution of one second.
                        try await Task.sleep(for: .milliseconds(1100))
                        moment = UTCText.of(UInt64(Date().timeIntervalSince1970 * 1000))
                        before[2] = chain.acknowledged.value
                        try await Task.sleep(for: .milliseconds(1100))
                    }
                    let made = try await Self.run(cluster, ["backup", "--to", folder, "--since", "last"], Self.key)
                    #expect(made.exit == .code(0), "\(made)")
                    try await Task.sleep(for: .milliseconds(1100))
                }
                chain.stop()
                try await running.value
                let files = try Self.files(folder)
                #expect(files.map { $0.hasSuffix("-log.backup") } == [false, true, true])
                #expect(try Data(contentsOf: URL(fileURLWithPath: files[0])).starts(with: Data("VNCJSEAL".utf8)))
                for index in cluster.nodes.indices { cluster.child(index)?.signal(SIGKILL) }
                for index in cluster.nodes.indices { await cluster.kill(index) }

                func restored(_ arguments: [String]) async throws -> [Int] {
                    try? FileManager.default.removeItem(atPath: cluster.nodes[0].data)
                    let done = try await Self.run(cluster, ["restore", "--node", "n1"] + arguments, Self.key)
                    #expect(done.exit == .code(0), "\(done)")
                    try cluster.start(0)
                    try await cluster.awaitReady([0])
                    defer { cluster.child(0)?.signal(SIGKILL) }
                    let numbers = try await Chain.numbers(cluster, 0)
                    await cluster.kill(0)
                    return numbers
                }
                let all = try await restored(files)
                #expect(all == Array(1...max(1, all.count)) && all.count >= before[2])
                let some = try await restored(files + ["--until", moment])
                #expect(some == Array(1...max(1, some.count)))
                // One write was in flight, and may have begun before the moment.
                #expect(some.count > before[1] && some.count <= before[2] + 1, "\(before) \(some.count)")

                try FileManager.default.removeItem(atPath: cluster.nodes[0].data)
                let hole = try await Self.run(cluster, ["restore", "--node", "n1", files[0], files[2]], Self.key)
                #expect(hole.exit == .code(1) && hole.text.contains("list them in order"), "\(hole)")
                let locked = try await Self.run(cluster, ["restore", "--node", "n1", files[0]])
                #expect(locked.exit == .code(1) && locked.text.contains("it is encrypted"), "\(locked)")
                let early = ["restore", "--node", "n1", files[0], "--until", "2020-01-01T00:00:00Z"]
                let empty = try await Self.run(cluster, early, Self.key)
                #expect(
                    empty.exit == .code(1) && empty.text.contains("nothing in this backup is from before"),
                    "\(empty)"
                )
            }
        }

        @Test(
            """
            after an accidental FLUSHALL, the keys come back into the running cluster, and messages into rooms; a \
            repeated run does no harm; a drill leaves nothing behind
            """,
            .timeLimit(.minutes(5))
        )
        func beside() async throws {
            var options = redisClients(keyPartitions: 2)
            options.environment = ["VENCEJO_AUTH_API_KEY": "backend"]
            try await ProcessCluster.run(options) { cluster in
                try await cluster.startAndAwaitReady()
                let redis = try await RedisSocket.connect(cluster.nodes[0].resp)
                for number in 0..<200 { try await redis.call("SET", "cart:\(number)", "\(number)", "EX", "5000") }
                try await redis.call("RPUSH", "list", "a", "b")
                try await redis.call("SELECT", "3")
                try await redis.call("HSET", "hash", "f", "v")
                try await redis.call("SELECT", "0")
                let client = try await cluster.client(0)
                for number in 1...20 { _ = try await client.publish("kept:orders", Array("\(number)".utf8)) }
                let file = cluster.directory + "/one.backup"
                let made = try await Self.run(cluster, ["backup", "--to", file])
                #expect(made.exit == .code(0), "\(made)")

                let work = cluster.directory + "/work"
                try FileManager.default.createDirectory(atPath: work, withIntermediateDirectories: true)
                let drill = try await Self.run(cluster, ["restore", file, "--drill", "--work", work])
                #expect(drill.exit == .code(0) && drill.text.contains("202 keys"), "\(drill)")
                #expect(drill.text.contains("The restored node matches the backup"), "\(drill)")
                let metrics = cluster.directory + "/drill.prom"
                let watched = ["--drill", "--json", "--work", work, "--metrics-file", metrics]
                let facts = try Self.report(try await Self.run(cluster, ["restore", file] + watched).text)
                let counts = ["rooms", "messages", "keys", "expiring_keys", "room_reads", "key_reads"]
                #expect(counts.map { facts[$0] as? Int } == [1, 20, 202, 200, 1, 100], "\(facts)")
                #expect(facts["differences"] as? [String] == [] && facts["key_read_longest_ms"] as? Double != 0)
                let failed = #"vencejo_drill_last_run_failed{cluster="test"} "#
                #expect(try String(contentsOfFile: metrics, encoding: .utf8).contains(failed + "0"))
                #expect(try await Self.run(cluster, ["restore", file + ".gone"] + watched).exit == .code(1))
                #expect(try String(contentsOfFile: metrics, encoding: .utf8).contains(failed + "1"))
                #expect(try Self.files(work).isEmpty)

                let fresh = ["restore", file, "--node", "n1", "--data", cluster.directory + "/fresh", "--json"]
                let audit = try Self.report(try await Self.run(cluster, fresh).text)
                #expect(audit["keys"] as? Int == 202 && audit["restore_ms"] is Int, "\(audit)")
                #expect(audit["missing_after"] as? String == facts["as_of"] as? String, "\(audit)")

                #expect(try await redis.call("FLUSHALL").text == "OK")
                #expect(
                    cluster.nodes.indices.contains { cluster.log($0).contains { $0.contains("FLUSHALL removes keys") } }
                )
                try await redis.call("SET", "cart:7", "new")
                let keys = ["restore", file, "--keys", "*", "--work", work]
                let back = try await Self.run(cluster, keys)
                #expect(back.exit == .code(0) && back.text.contains("201 keys restored, 1 already exist"), "\(back)")
                #expect(try await redis.call("GET", "cart:7").text == "new")
                #expect(try await redis.call("GET", "cart:8").text == "8")
                #expect(try await redis.call("TTL", "cart:8").number.map { 4000...5000 ~= $0 } == true)
                let over = try await Self.run(cluster, ["restore", file, "--keys", "c*", "--work", work, "--replace"])
                #expect(over.exit == .code(0) && over.text.contains("200 keys restored"), "\(over)")
                #expect(try await redis.call("GET", "cart:7").text == "7")
                redis.close()

                let rooms = ["restore", file, "--rooms", "kept:*", "--work", work]
                #expect(try await Self.run(cluster, rooms).text.contains("0 messages restored in 1 rooms, 20 were"))
                _ = try await cluster.post(
                    0,
                    "/api/history_remove",
                    #"{"channel":"kept:orders"}"#,
                    headers: [("X-API-Key", "backend")]
                )
                let published = try await Self.run(cluster, rooms)
                #expect(published.exit == .code(0) && published.text.contains("20 messages restored in 1 rooms"))
                let again = try await Self.run(cluster, rooms)
                #expect(again.exit == .code(0) && again.text.contains("20 were already present"), "\(again)")
                let texts = try await client.history("kept:orders").messages.map {
                    String(decoding: $0.data, as: UTF8.self)
                }
                let once: [String] = (1...20).map { "\($0)" }
                #expect(texts == once)
                await client.close()
                #expect(try Self.files(work).isEmpty)
            }
        }

        @Test(
            "after an accidental map_clear, a keyed room gets its keys back, and newer ones stay",
            .timeLimit(.minutes(5))
        )
        func keyedRoom() async throws {
            let sections =
                "[limits]\nhttp_body = \"16KiB\"\n[[namespace]]\nprefix = \"board\"\nkeyed = true\npublish_rate = 50\n"
            var options = redisClients(keyPartitions: 1, sections: sections)
            let environment = ["VENCEJO_AUTH_API_KEY": "backend"]
            options.environment = environment
            try await ProcessCluster.run(options) { cluster in
                try await cluster.startAndAwaitReady()
                try await cluster.awaitNewestLevel()
                @discardableResult func call(_ method: String, _ body: String) async throws -> String {
                    try await cluster.post(1, "/api/\(method)", body, headers: [("X-API-Key", "backend")]).text
                }
                func row(_ key: String) async throws -> String {
                    try await call("map_read_state", #"{"channel":"board","key":"\#(key)"}"#)
                }
                let deepest = String(repeating: "[", count: 64) + String(repeating: "]", count: 64)
                let special = [
                    #"é\"x"#: #""data":{"z":1.10,"a":12345678901234567890123}"#, "bytes": #""b64data":"/wA=""#,
                    "deep": #""data":\#(deepest)"#,
                ]
                let rows =
                    (0..<600).map { #""key":"k\#($0)","data":\#($0)"# }
                    + special.map { #""key":"\#($0)",\#($1),"tags":{"t":"1"}"# }
                for row in rows.suffix(3) { try await call("map_publish", #"{"channel":"board",\#(row)}"#) }
                for start in stride(from: 0, to: 600, by: 100) {
                    let commands = rows[start..<(start + 100)].map { #"{"map_publish":{"channel":"board",\#($0)}}"# }
                    try await call("batch", #"{"parallel":true,"commands":[\#(commands.joined(separator: ","))]}"#)
                }
                try await call("history_remove", #"{"channel":"board"}"#)
                let file = cluster.directory + "/one.backup"
                #expect(try await Self.run(cluster, ["backup", "--to", file]).exit == .code(0))

                #expect(try await call("map_clear", #"{"channel":"board"}"#).contains(#""num_keys":603"#))
                try await call("map_publish", #"{"channel":"board","key":"k7","data":"new"}"#)
                let restore = ["restore", file, "--rooms", "board*", "--work", cluster.directory]
                let back = try await cluster.command(restore)
                #expect(back.exit == .code(0), "\(back)")
                #expect(back.text.contains("602 keys of 1 keyed rooms restored, 1 already exist"), "\(back)")
                #expect(try await row("k7").contains(#""data":"new""#))
                #expect(try await row("k599").contains(#""data":599"#))
                for (key, value) in special {
                    let text = try await row(key)
                    #expect(text.contains(value) && text.contains(#""tags":{"t":"1"}"#), "\(text)")
                }
                let over = try await Self.run(cluster, restore + ["--replace", "--json"], environment)
                let facts = try Self.report(over.text)
                #expect(facts["table_keys_back"] as? Int == 603, "\(facts)")
                #expect(try await row("k7").contains(#""data":7"#))
            }
        }
    }
}
