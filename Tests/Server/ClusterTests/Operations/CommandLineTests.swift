import Admin
import AdminClient
import ClusterConfiguration
import Foundation
import Glibc
import TestKit
import Testing
import VencejoClient

@testable import vencejo

extension RealProcesses {
    @Suite struct CommandLineTests {
        @Test("publish, subscribe, history and status work from the command line", .timeLimit(.minutes(3)))
        func everyday() async throws {
            try await ProcessCluster.run { cluster in
                let config = ["--config", cluster.configurationPath]
                let alone = try await Executable.run(["publish", "cli:room", "hello"] + config)
                #expect(alone.exit == .code(1))
                #expect(alone.lines.joined().contains("vencejo cluster"), "\(alone.lines)")
                let silent = try await Executable.run(["status"] + config)
                #expect(silent.exit == .code(1))
                #expect(silent.lines.contains { $0.contains("n2 does not answer: connection refused") })

                try await cluster.startAndAwaitReady()
                let lines = Lines()
                let reader = try cluster.launch(["subscribe", "cli:room", "--from-start", "--count", "4"] + config) {
                    lines.append($0)
                }
                let first = try await Executable.run(
                    ["publish", "cli:room", "hello", "--idempotency-key", "k"] + config
                )
                #expect(first.exit == .code(0))
                #expect(first.lines.joined().contains("offset 1"), "\(first.lines)")
                let again = try await Executable.run(
                    ["publish", "cli:room", "hello", "--idempotency-key", "k", "--json"] + config
                )
                #expect(again.lines.joined().contains(#""duplicate":true"#), "\(again.lines)")
                for text in ["{\"a\":1}", "say \"x\"", "7"] {
                    let url = "ws://127.0.0.1:\(cluster.nodes[2].gateway)"
                    #expect(try await Executable.run(["publish", "cli:room", text, "--url", url]).exit == .code(0))
                }
                #expect(await reader.wait() == .code(0))
                let wanted = ["1\t\"hello\"", "2\t{\"a\":1}", "3\t\"say \\\"x\\\"\"", "4\t7"]
                #expect(lines.all.filter { !$0.hasPrefix("--") } == wanted)

                let large = String(repeating: "x", count: 66_000)
                let refused = try await Executable.run(["publish", "cli:room", large] + config)
                #expect(refused.exit == .code(1))
                #expect(refused.lines.joined().contains("message too large, the limit is 65536 bytes"))
                #expect(refused.lines.joined().contains("nothing was done"), "\(refused.lines)")
                let marked = try await Executable.run(["publish", "cli:marked", "\u{FEFF}{\"a\":1}"] + config)
                #expect(marked.exit == .code(0))
                let unmarked = try await Executable.run(["history", "cli:marked"] + config)
                #expect(unmarked.lines.contains("1\t{\"a\":1}"), "\(unmarked.lines)")

                let history = try await Executable.run(["history", "cli:room", "--limit", "2"] + config)
                #expect(history.lines.filter { !$0.hasPrefix("--") } == Array(wanted.suffix(2)))
                let json = try await Executable.run(["history", "cli:room", "--json"] + config)
                #expect(json.lines.count == 4)
                for line in json.lines {
                    let object = try JSONSerialization.jsonObject(with: Data(line.utf8)) as? [String: Any]
                    #expect(object?["room"] as? String == "cli:room" && object?["offset"] is Int)
                }
                let resumed = try await Executable.run(
                    ["subscribe", "cli:room", "--from", "2", "--count", "2", "--json"] + config
                )
                #expect(resumed.lines.count == 2 && resumed.lines[0].contains(#""offset":3"#), "\(resumed.lines)")
                let foreign = ["subscribe", "cli:room", "--from", "2", "--epoch", "dead", "--count", "1"]
                let restarted = try await Executable.run(foreign + config).lines
                #expect(restarted.contains(wanted[0]), "\(restarted)")
                #expect(restarted.contains("-- some earlier messages are no longer retained"), "\(restarted)")
                let warnings = try await Executable.run(foreign + ["--json"] + config).lines.filter {
                    $0.hasPrefix("--")
                }
                #expect(warnings.count == 2 && warnings.contains("-- some messages may be lost here: epoch"))

                var status = try await Executable.run(["status", "--events"] + config)
                // The cluster is unhealthy for a moment whenever a partition moves to its preferred owner.
                _ = try await eventually(within: 60) {
                    if status.exit == .code(0) { return true }
                    status = try await Executable.run(["status", "--events"] + config)
                    return false
                }
                #expect(status.exit == .code(0), "\(status.lines)")
                #expect(status.lines.contains { $0.contains("9 of 9 partitions") })
                for node in cluster.nodes {
                    #expect(status.lines.contains { $0.hasPrefix(node.id) && $0.contains("ready") })
                }
                let report = try await Executable.run(["status", "--json"] + config)
                let object = try JSONSerialization.jsonObject(with: Data(report.lines.joined().utf8)) as? [String: Any]
                #expect(Set(object.map(\.keys).map(Array.init) ?? []) == ["n1", "n2", "n3"])
            }
        }

        @Test(
            "a command acts as its token's user, and an expired token does not fall back to a guest",
            arguments: ["connect", "upgrade"]
        )
        func token(stage: String) async throws {
            var options = ProcessCluster.Options()
            options.nodes = 1
            options.mode = "standalone"
            options.sections = """
                [auth]
                token_secret = "0123456789abcdef0123456789abcdef"
                stage = "\(stage)"
                """
            try await ProcessCluster.run(options) { cluster in
                try await cluster.startAndAwaitReady()
                let config = ["--config", cluster.configurationPath]
                func token(_ seconds: Int) async throws -> String {
                    let made = try await Executable.run(["token", "--user", "ann", "--ttl", "\(seconds)"] + config)
                    return try #require(made.lines.first)
                }
                let old = try await token(1)
                // Nobody else may read a personal room.
                let room = try await Executable.run(["history", "#ann", "--token", try await token(600)] + config)
                #expect(room.exit == .code(0), "\(room.lines)")
                try await Task.sleep(for: .seconds(2))
                let late = try await Executable.run(["publish", "lobby", "1", "--token", old] + config)
                #expect(late.exit == .code(1), "\(late.lines)")
            }
        }

        @Test(
            "publish, subscribe and history sign their own token, but not for a URL of another configuration",
            .timeLimit(.minutes(3))
        )
        func ownToken() async throws {
            var options = ProcessCluster.Options()
            options.nodes = 1
            options.mode = "standalone"
            options.sections = """
                [auth]
                token_secret = "0123456789abcdef0123456789abcdef"
                token_audience = "chat"
                token_issuer = "shop"
                stage = "upgrade"
                """
            try await ProcessCluster.run(options) { cluster in
                try await cluster.startAndAwaitReady()
                for room in ["$private[*]", "inbox#ann"] {
                    _ = try await cluster.succeed(["publish", room, "7"])
                    #expect(try await cluster.succeed(["history", room]).contains("1\t7"))
                    let read = try await cluster.succeed(["subscribe", room, "--from-start", "--count", "1"])
                    #expect(read.contains("1\t7"))
                }
                let url = "ws://127.0.0.1:\(cluster.nodes[0].gateway)"
                let stranger = try await Executable.run(["history", "inbox#ann", "--url", url])
                #expect(stranger.exit == .code(1) && stranger.lines.joined().contains("--token"), "\(stranger.lines)")
            }
        }

        @Test("without a token secret, publish and history use an API key for the room", .timeLimit(.minutes(3)))
        func ownKey() async throws {
            var options = ProcessCluster.Options()
            options.nodes = 1
            options.mode = "standalone"
            options.sections = """
                [[api_key]]
                name = "shop"
                key = "0123456789abcdef0123456789abcdef-shop"
                prefixes = ["shop:"]
                [[api_key]]
                name = "inboxes"
                key = "0123456789abcdef0123456789abcdef-inboxes"
                prefixes = ["#"]
                """
            try await ProcessCluster.run(options) { cluster in
                try await cluster.startAndAwaitReady()
                // No guest may read a personal room.
                let publish = ["publish", "#ann", "7", "--idempotency-key", "k"]
                #expect(try await cluster.succeed(publish).contains("offset 1"))
                #expect(try await cluster.succeed(publish).contains("published before"))
                #expect(try await cluster.succeed(["history", "#ann"]).contains("1\t7"))
            }
        }

        @Test(
            "log check tells a good log from a damaged one, and refuses a log in use or a directory without one",
            .timeLimit(.minutes(3))
        )
        func logCheck() async throws {
            var options = ProcessCluster.Options()
            options.nodes = 1
            options.mode = "standalone"
            options.sections = "[limits]\nhistory_page = 20"
            try await ProcessCluster.run(options) { cluster in
                try await cluster.startAndAwaitReady()
                let client = try await cluster.client(0)
                for number in 1...50 { _ = try await client.publish("check:room", Array("\(number)".utf8)) }
                await client.close()
                let paged = try await cluster.succeed(["history", "check:room", "--limit", "45"])
                let newest = (6...50).map { "\($0)\t\($0)\n" }.joined()
                #expect(paged.hasPrefix(newest), "history reads as many pages as it needs")
                let data = cluster.nodes[0].data
                #expect(try await Executable.run(["log", "check", data]).exit == .code(2), "in use")
                await cluster.kill(0)
                let good = try await Executable.run(["log", "check", data, "--repair"])
                #expect(good.exit == .code(0), "\(good.lines)")

                let folder = data + "/wal"
                let files = try FileManager.default.contentsOfDirectory(atPath: folder).filter { $0.hasSuffix(".wal") }
                let path = folder + "/" + (try #require(files.sorted().last))
                var bytes = try [UInt8](Data(contentsOf: URL(fileURLWithPath: path)))
                let used = try #require(bytes.lastIndex { $0 != 0 })
                // A single byte could be padding between two records.
                for place in used / 3..<used / 3 + 24 { bytes[place] ^= 0x40 }
                try Data(bytes).write(to: URL(fileURLWithPath: path))
                let damaged = try await Executable.run(["log", "check", data])
                #expect(damaged.exit == .code(1), "\(damaged.lines)")
                #expect(damaged.lines.contains { $0.contains("damaged") && $0.contains("at byte") }, "\(damaged.lines)")
                let json = try await Executable.run(["log", "check", data, "--json"])
                #expect(json.exit == .code(1) && json.lines.joined().contains(#""clean":false"#))
                #expect(try await Executable.run(["log", "check", cluster.directory]).exit == .code(2))
            }
        }

        @Test("vencejo cluster runs all nodes, restarts one that dies, and Ctrl-C stops them", .timeLimit(.minutes(3)))
        func clusterCommand() async throws {
            try await ProcessCluster.run { cluster in
                let lines = Lines()
                let command = try cluster.launch(
                    [
                        "cluster", "--config", cluster.configurationPath, "--no-table", "--data",
                        cluster.directory + "/d",
                    ]
                ) { lines.append($0) }
                defer { command.signal(SIGKILL) }
                #expect(try await eventually(within: 60) { lines.contains("ready after") }, "\(lines.all.suffix(9))")
                #expect(try await eventually(within: 10) { lines.contains(cluster.nodes[1].url) })
                #expect(FileManager.default.fileExists(atPath: cluster.directory + "/d/n1/wal"))

                let victim = try #require(Self.childProcesses(of: command.pid).first)
                Glibc.kill(victim, SIGKILL)
                #expect(try await eventually(within: 20) { lines.contains("stopped with signal 9") })
                let isBack = try await eventually(within: 60) {
                    let children = Self.childProcesses(of: command.pid)
                    guard children.count == 3, !children.contains(victim) else { return false }
                    for index in cluster.nodes.indices {
                        if await cluster.admin(index).unreadiness() != nil { return false }
                    }
                    return true
                }
                #expect(isBack)
                let children = Self.childProcesses(of: command.pid)
                command.signal(SIGINT)
                #expect(await command.wait() == .code(0), "\(lines.all.suffix(9))")
                for child in children { #expect(Glibc.kill(child, 0) != 0, "no child is left") }
            }
        }

        @Test("the nodes of vencejo cluster exit with it, even when it is killed", .timeLimit(.minutes(3)))
        func orphans() async throws {
            try await ProcessCluster.run { cluster in
                let lines = Lines()
                let command = try cluster.launch(
                    ["cluster", "--config", cluster.configurationPath, "--no-table"]
                ) { lines.append($0) }
                #expect(try await eventually(within: 60) { lines.contains("ready after") })
                let children = Self.childProcesses(of: command.pid)
                #expect(children.count == 3)
                command.signal(SIGKILL)
                let areGone = try await eventually(within: 60) { children.allSatisfy { Glibc.kill($0, 0) != 0 } }
                #expect(areGone)
                for child in children { Glibc.kill(child, SIGKILL) }
            }
        }

        @Test(
            "vencejo cluster --kill-demo shows a failover in which nothing is lost",
            .thorough,
            .timeLimit(.minutes(3))
        )
        func killDemo() async throws {
            try await ProcessCluster.run { cluster in
                let config = cluster.configurationPath
                let result = try await Executable.run(
                    ["cluster", "--config", config, "--kill-demo", "--fresh"],
                    within: 150
                )
                for line in result.lines where line.contains("demo |") { print(line) }
                #expect(result.exit == .code(0), "\(result.lines.suffix(15))")
                #expect(result.lines.contains { $0.contains("demo | Held:") })
            }
        }

        @Test("nodes added to a file follow its pattern of ports, zones and directories")
        func widerCluster() throws {
            let path = Checkout.root + "/cluster.toml"
            let three = try ClusterConfiguration.load(path: path, environment: [:])
            let text = WiderCluster.text(try ClusterConfiguration.readFile(path), three.nodes, count: 5)
            let five = try ClusterConfiguration.load(text: text, path: "five", environment: [:])
            #expect(Array(five.nodes.prefix(3)) == three.nodes)
            let last = try #require(five.nodes.last)
            #expect(five.nodes.map(\.id) == ["n1", "n2", "n3", "n4", "n5"])
            #expect(five.nodes.map(\.zone) == ["a", "b", "c", "d", "e"])
            #expect(last.gatewayPort == 8040 && last.respPort == 6383 && last.sentinelPort == 26383)
            #expect(last.meshPort == 7986 && last.gossipPort == 7987 && last.adminPort == 9040)
            #expect(last.clusterPort == 0 && last.dataDirectory == "./data/n5")
        }

        /// Processes whose parent is `pid`.
        private static func childProcesses(of pid: pid_t) -> [pid_t] {
            let names = (try? FileManager.default.contentsOfDirectory(atPath: "/proc")) ?? []
            return names.compactMap { pid_t($0) }.filter { candidate in
                guard let stat = try? String(contentsOfFile: "/proc/\(candidate)/stat", encoding: .utf8),
                    let close = stat.lastIndex(of: ")")
                else { return false }
                let fields = stat[close...].split(separator: " ")
                return fields.count > 2 && fields[1] != "Z" && pid_t(fields[2]) == pid
            }.sorted()
        }
    }
}
