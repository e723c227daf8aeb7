import DiskSimulation
import EventLoops
import Foundation
import JSON
import Primitives
import TestKit
import Testing

@testable import vencejo

extension RealProcesses {
    @Suite struct EraseCommandTests {
        private static let secret = "4111-1111-card"

        private static var options: ProcessCluster.Options {
            var options = ProcessCluster.Options()
            options.partitions = 2
            options.environment = ["VENCEJO_AUTH_API_KEY": "backend"]
            return options
        }

        private static func run(_ cluster: ProcessCluster, _ arguments: String...) async throws
            -> (exit: ChildProcess.Exit, text: String)
        {
            let result = try await Executable.run(arguments + ["--config", cluster.configurationPath], within: 200)
            return (result.exit, result.lines.joined(separator: "\n"))
        }

        /// Repeats the call until it has a result.
        @discardableResult
        private static func call(
            _ cluster: ProcessCluster,
            _ method: String,
            _ fields: String,
            in room: String = "desk"
        ) async throws -> String {
            var text = ""
            for _ in 0..<100 where !text.contains("\"result\"") {
                if !text.isEmpty { try await Task.sleep(for: .milliseconds(100)) }
                let body = "{\"channel\":\"\(room)\"" + (fields.isEmpty ? "" : ",") + fields + "}"
                text = try await cluster.post(0, "/api/\(method)", body, headers: [("X-API-Key", "backend")]).text
            }
            #expect(text.contains("\"result\""), "\(text)")
            return text
        }

        /// The secret is at offset 2, in a message that is large enough to be compressed.
        private static func fill(_ cluster: ProcessCluster) async throws {
            try await cluster.startAndAwaitReady()
            for (number, text) in ["first", String(repeating: secret, count: 400), "last"].enumerated() {
                try await call(cluster, "publish", "\"data\":\"\(text)\",\"idempotency_key\":\"k\(number)\"")
            }
        }

        /// The files of a node that have the secret in any form.
        private static func traces(_ cluster: ProcessCluster, _ index: Int) throws -> [String] {
            let root = cluster.nodes[index].data
            var found: [String] = []
            for name in try FileManager.default.subpathsOfDirectory(atPath: root) {
                guard let data = FileManager.default.contents(atPath: "\(root)/\(name)") else { continue }
                if FileContents([UInt8](data), path: "\(root)/\(name)").contains(secret) { found.append(name) }
            }
            return found
        }

        private static func isComplete(_ cluster: ProcessCluster) async throws -> Bool {
            try await call(cluster, "message_erase", "\"offset\":2").contains("\"complete\":true")
        }

        private static func checkHistory(_ cluster: ProcessCluster) async throws {
            let history = try await call(cluster, "history", "\"limit\":10")
            #expect(history.contains("first") && history.contains("last") && !history.contains(secret))
        }

        @Test(
            "no file of any node has an erased message, and a node that was down is waited for",
            .timeLimit(.minutes(5))
        )
        func everyFile() async throws {
            try await ProcessCluster.run(Self.options) { cluster in
                try await Self.fill(cluster)
                let isStored = try await eventually(within: 30) { try !Self.traces(cluster, 2).isEmpty }
                #expect(isStored)
                await cluster.kill(2)
                let preview = try await Self.run(cluster, "erase", "--room", "desk", "--offset", "2", "--dry-run")
                #expect(preview.exit == .code(0) && preview.text.contains("Would erase 1 message and"), "\(preview)")
                let unknown = try await Self.run(cluster, "erase", "--room", "desk", "--offset", "9")
                #expect(unknown.exit == .code(1) && unknown.text.contains("unknown message"), "\(unknown)")

                try await Self.call(cluster, "message_erase", "\"offset\":2")
                try await Self.checkHistory(cluster)
                let early = try await Self.run(cluster, "erase", "--status", "--timeout", "0")
                #expect(early.exit == .code(1) && early.text.contains("n3 does not answer"), "\(early)")
                let isErased = try await eventually(within: 60) {
                    try Self.traces(cluster, 0).isEmpty && Self.traces(cluster, 1).isEmpty
                }
                #expect(isErased)

                #expect(try await !Self.isComplete(cluster))

                // The owner and the node that finishes the erasure may change too.
                await cluster.kill(1)
                for index in 1...2 { try cluster.start(index) }
                #expect(try await eventually(within: 180) { try await Self.isComplete(cluster) })
                for index in 0..<3 { #expect(try Self.traces(cluster, index).isEmpty) }
                let done = try await Self.run(cluster, "erase", "--status", "--json", "--timeout", "120")
                #expect(done.exit == .code(0) && done.text.contains("\"complete\":true"), "\(done)")
                try await Self.checkHistory(cluster)
            }
        }

        @Test(
            "the cluster erases dead letters, also those that have expired or are in a former room",
            .timeLimit(.minutes(5))
        )
        func expiredLetter() async throws {
            var options = Self.options
            options.nodes = 1
            options.sections = """
                [[namespace]]
                prefix = "jobs:"
                ack_timeout = "1s"
                max_attempts = 1
                dead_letter_room = "lost"
                """
            try await ProcessCluster.run(options) { cluster in
                #expect(cluster.partition(of: "lost") != cluster.partition(of: "desk"))
                // Erasing in it must not be what rewrites the log of `lost`.
                var former = "former"
                while cluster.partition(of: former) == cluster.partition(of: "lost") { former += "1" }
                try await Self.fill(cluster)
                try await Self.call(cluster, "publish", "\"data\":\"\(Self.secret)\"", in: "lost")
                try await Self.call(cluster, "history_remove", "", in: "lost")
                let history = try await Self.call(cluster, "history", "")
                let answer = try JSONMembers(Array(history.utf8))
                let epoch: String = try #require(answer.object("result")?.string("epoch"))
                for (offset, text) in [(1, "first"), (2, Self.secret)] {
                    let copy = #"{"data":"\#(text)","offset":\#(offset),"id":"\#(epoch)-\#(offset)"}"#
                    let letter = #""data":{"channel":"desk","attempts":1,"cause":"nack","pub":\#(copy)}"#
                    try await Self.call(cluster, "publish", letter, in: former)
                }
                try await Self.call(cluster, "message_erase", "\"offset\":2")
                #expect(try await eventually(within: 120) { try await Self.isComplete(cluster) })
                #expect(try Self.traces(cluster, 0).isEmpty)
                let left = try await Self.call(cluster, "history", "\"limit\":10", in: former)
                #expect(left.contains("first"))
                let again = try await Self.run(cluster, "erase", "--status", "--timeout", "0")
                #expect(again.exit == .code(0), "\(again)")

                let longest = "0&all&room=" + String(repeating: "r", count: 1024)
                for query in [
                    longest, longest + "r", "2&user=a", "0&user=", "0&all", "0&room=a", "0&room=a&all&offsets=1",
                    "0&room=a&offsets=1,x",
                ] {
                    let reply = try await cluster.admin(0).get(
                        "/erasure/search?partition=" + query,
                        timeout: .seconds(60)
                    )
                    let isRefused: Bool = reply.status == 400
                    #expect(isRefused == (query != longest), "\(query)")
                }
            }
        }

        @Test("the script and the transaction that published a message leave the log of keys", .timeLimit(.minutes(5)))
        func keyLog() async throws {
            var options = Self.options
            options.hasRedisClients = true
            try await ProcessCluster.run(options) { cluster in
                try await cluster.startAndAwaitReady()
                let client = try await RedisSocket.connect(cluster.nodes[0].resp)
                defer { client.close() }
                try #require(try await eventually(within: 60) { try await cluster.status(0).featureLevel ?? 0 >= 5 })
                try #require(try await eventually(within: 60) { try await client.call("INCR", "kept").number == 1 })
                let script = "return redis.call('publish', 'desk', ARGV[1])"
                let commands: [[String]] = [
                    ["EVAL", script, "0", Self.secret], ["MULTI"], ["INCR", "kept"], ["PUBLISH", "desk", Self.secret],
                    ["EXEC"],
                ]
                _ = try await client.pipeline(commands)
                let isStored = try await eventually(within: 60) {
                    try await Self.call(cluster, "history", "\"limit\":0").contains("\"offset\":2")
                }
                #expect(isStored)
                await cluster.kill(2)
                let early = try await Self.run(cluster, "erase", "--room", "desk", "--all", "--timeout", "0")
                #expect(early.exit == .code(1) && early.text.contains("n3 does not answer"), "\(early)")
                try cluster.start(2)
                let done = try await Self.run(cluster, "erase", "--status", "--timeout", "180")
                #expect(done.exit == .code(0), "\(done)")
                for index in 0..<3 { #expect(try Self.traces(cluster, index).isEmpty) }
                let count = try await client.call("INCR", "kept")
                #expect(count.number == 3)
            }
        }

        @Test("no restore brings back what was erased after a backup", .thorough, .timeLimit(.minutes(5)))
        func backups() async throws {
            var options = Self.options
            options.nodes = 1
            try await ProcessCluster.run(options) { cluster in
                try await Self.fill(cluster)
                let folder = cluster.directory + "/backups"
                try FileManager.default.createDirectory(atPath: folder, withIntermediateDirectories: true)
                // Times and the names of backups have a resolution of one second.
                try await Task.sleep(for: .milliseconds(1100))
                let moment = UTCText.of(UInt64(Date().timeIntervalSince1970 * 1000))
                let full = try await Self.run(cluster, "backup", "--to", folder, "--since", "last")
                #expect(full.exit == .code(0), "\(full)")
                let first = try #require(try FileManager.default.contentsOfDirectory(atPath: folder).first)
                try await Task.sleep(for: .milliseconds(1100))
                let gap = UTCText.of(UInt64(Date().timeIntervalSince1970 * 1000))
                let erased = try await Self.run(cluster, "erase", "--room", "desk", "--offset", "2")
                #expect(erased.exit == .code(0), "\(erased)")
                #expect(try Self.traces(cluster, 0).isEmpty)
                let next = try await Self.run(cluster, "backup", "--to", folder, "--since", "last")
                #expect(next.exit == .code(0), "\(next)")

                // Without the marker, only the partition's record of erasures knows.
                try await Self.call(cluster, "history_remove", "")
                let rooms = try await Self.run(cluster, "restore", "\(folder)/\(first)", "--rooms", "desk")
                #expect(rooms.exit == .code(0), "\(rooms)")
                try await Self.checkHistory(cluster)

                await cluster.kill(0)
                try FileManager.default.removeItem(atPath: cluster.nodes[0].data)
                let refused = try await Self.run(cluster, "restore", folder, "--data", folder + "-new", "--until", gap)
                #expect(refused.exit == .code(1) && refused.text.contains(", or up to "), "\(refused)")
                let restored = try await Self.run(cluster, "restore", folder, "--node", "n1", "--until", moment)
                #expect(restored.exit == .code(0), "\(restored)")
                try await cluster.startAndAwaitReady()
                try await Self.checkHistory(cluster)
                let done = try await Self.run(cluster, "erase", "--status")
                #expect(done.exit == .code(0), "\(done)")
                #expect(try Self.traces(cluster, 0).isEmpty)
            }
        }
    }
}
