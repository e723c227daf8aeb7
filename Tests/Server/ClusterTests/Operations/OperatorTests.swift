import Admin
import AdminClient
import Broker
import ClusterConfiguration
import CommandKit
import Foundation
import Glibc
import Locks
import Primitives
import ServerKit
import TestKit
import Testing
import Tracing

@testable import Node
@testable import NodeData
@testable import NodeMonitoring
@testable import NodeSettings
@testable import vencejo

extension RealProcesses {
    /// Commands that an operator runs on one of the cluster's machines.
    @Suite struct OperatorTests {
        /// The file as n1's machine sees it: every admin address leads to n1, and the secret is absent.
        private static func seenFromFirst(_ cluster: ProcessCluster) throws -> String {
            var text = cluster.toml(secret: "change-me-before-leaving-loopback")
            for (index, node) in cluster.nodes.enumerated() {
                text = text.replacing("admin_port = \(node.admin)", with: "admin_port = \(cluster.nodes[0].admin)")
                text = text.replacing(
                    "id = \"\(node.id)\"\nhost = \"127.0.0.1\"",
                    with: "id = \"\(node.id)\"\nhost = \"192.0.2.\(index + 1)\""
                )
            }
            let path = cluster.directory + "/from-n1.toml"
            try text.write(toFile: path, atomically: true, encoding: .utf8)
            return path
        }

        @Test(
            "commands reach the node that they name, even if only one admin port is reachable",
            .timeLimit(.minutes(5))
        )
        func throughAnother() async throws {
            try await ProcessCluster.run { cluster in
                try await cluster.startAndAwaitReady()
                let config = ["--config", try Self.seenFromFirst(cluster)]
                // Each node must first learn through gossip that the others support forwarded requests.
                var whole = try await Executable.run(["status"] + config)
                _ = try await eventually(within: 30) {
                    whole = try await Executable.run(["status"] + config)
                    return whole.exit == .code(0)
                }
                #expect(whole.exit == .code(0), "\(whole.lines)")

                let drained = try await Executable.run(["drain", "n3"] + config)
                #expect(drained.exit == .code(0), "\(drained.lines)")
                #expect(drained.lines.last?.hasPrefix("n3 is empty") == true)
                #expect(try await cluster.status(2).drain?.state == "empty")
                #expect(try await cluster.status(0).drain == nil)
                #expect(try await Executable.run(["undrain", "n3"] + config).exit == .code(0))
                #expect(try await cluster.status(2).drain == nil)

                let installed = try await Executable.run(["gossip-keys", "install"] + config)
                #expect(installed.exit == .code(0), "\(installed.lines)")
                for index in cluster.nodes.indices {
                    let keys = try await cluster.admin(index).get("/gossip/keys")
                    #expect(try GossipKeysReport(json: keys.body).keys.count == 2)
                }
                let events = try await Executable.run(["events", "--json"] + config)
                for node in cluster.nodes {
                    #expect(events.lines.contains { $0.contains("\"node\":\"\(node.id)\"") })
                }

                await cluster.kill(1)
                let status = try await Executable.run(["status"] + config)
                #expect(status.exit == .code(1))
                #expect(status.lines.contains { $0.hasPrefix("n2 does not answer: n1 has no link to n2") })
                #expect(status.lines.contains { $0.hasPrefix("n2 ") && $0.contains("no answer") })
                #expect(status.lines.contains { $0.hasPrefix("n3 ") && $0.contains("ready") }, "\(status.lines)")
                let dead = try await Executable.run(["drain", "n2"] + config)
                #expect(dead.exit == .code(1))
                #expect(dead.lines == ["vencejo: n2 is unreachable: n1 has no link to n2"])
                let nobody = try await Executable.run(["drain", "n9"] + config)
                #expect(nobody.exit == .code(64) && nobody.lines[0].contains("which has n1, n2, n3"))
                for index in [0, 2] { #expect(try await cluster.status(index).drain == nil) }
            }
        }

        @Test("the audit log records who uses retained rooms, over every protocol", .timeLimit(.minutes(3)))
        func audit() async throws {
            let log = FileManager.default.temporaryDirectory.path + "/audit-\(UUID()).log"
            defer { for name in [log, log + ".rooms"] { try? FileManager.default.removeItem(atPath: name) } }
            var options = redisClients(sections: "[admin]\naudit_log = \"\(log)\"")
            options.nodes = 1
            try await ProcessCluster.run(options) { cluster in
                try await cluster.startAndAwaitReady()
                let redis = try await RedisSocket.connect(cluster.nodes[0].resp)
                for room in ["kept:orders", "news"] {
                    _ = try await cluster.post(0, "/api/publish", #"{"channel":"\#(room)","data":1}"#)
                    _ = try await redis.call("PUBLISH", room, "2")
                }
                let page = try PlainSocket.connect(cluster.nodes[0].gateway, "/ws?room=kept:orders&user=ann")
                page.read()
                _ = try await page.await { $0["type"] as? String == "joined" }
                redis.send([["SUBSCRIBE", "kept:orders", "news"]])
                var lines: [Substring] = []
                let isWritten = try await eventually(within: 10) {
                    lines = try String(contentsOfFile: log + ".rooms", encoding: .utf8).split(separator: "\n")
                    return lines.count == 4
                }
                #expect(isWritten && lines.allSatisfy { $0.contains("\"what\":\"kept:orders\"") }, "\(lines)")
                #expect(lines.map { $0.contains("\"event\":\"publish\"") } == [true, true, false, false])
                #expect(lines.map { $0.contains("\"user\":\"default\"") } == [false, true, false, true])
                #expect(lines[2].contains("\"unproven_user\":\"ann\""))
                #expect(try await Executable.run(["audit", log + ".rooms"]).exit == .code(0))
            }
        }

        @Test(
            "a node that has left does not fail vencejo status, whatever the file says",
            .timeLimit(.minutes(5))
        )
        func left() async throws {
            var options = ProcessCluster.Options()
            options.nodes = 4
            options.clusterKeys = "threads = 1\nparallel_syncs = 8"
            try await ProcessCluster.run(options) { cluster in
                try await cluster.startAndAwaitReady()
                let config = ["--config", cluster.configurationPath]
                #expect(try await Executable.run(["leave", "n4"] + config).exit == .code(0))
                #expect(try await eventually(within: 90) { cluster.child(3)?.exit == .code(0) })
                var status = try await Executable.run(["status"] + config)
                _ = try await eventually(within: 30) {
                    status = try await Executable.run(["status"] + config)
                    return status.exit == .code(0)
                }
                #expect(status.exit == .code(0), "\(status.lines)")
                #expect(status.lines.contains { $0.hasPrefix("n4 is in ") && $0.hasSuffix("not in the cluster") })
                await cluster.kill(2)
                #expect(try await Executable.run(["status"] + config).exit == .code(1))
            }
        }

        @Test(
            "an old version that cannot forward requests is never mistaken for the target node",
            .timeLimit(.minutes(1))
        )
        func olderProgram() async throws {
            let old = try OldAdminPort(node: "n1")
            defer { old.stop() }
            let path = FileManager.default.temporaryDirectory.path + "/vencejo-old-\(UUID().uuidString).toml"
            defer { try? FileManager.default.removeItem(atPath: path) }
            try (1...2).map {
                "[[node]]\nid = \"n\($0)\"\nhost = \"192.0.2.\($0)\"\nadmin_port = \(old.port)\ndata_dir = \"d\($0)\"\n"
            }.joined().write(toFile: path, atomically: true, encoding: .utf8)
            let other = try await Executable.run(["drain", "n2", "--config", path])
            #expect(other.exit == .code(1))
            #expect(other.lines.joined().contains("run the command on the machine of n2"), "\(other.lines)")
            #expect(!old.requests.contains { $0.hasPrefix("POST") }, "\(old.requests)")
            let own = try await Executable.run(["undrain", "n1", "--config", path])
            #expect(own.exit == .code(0), "\(own.lines)")
            #expect(old.requests.last?.hasPrefix("POST /undrain ") == true)
        }

        @Test(
            "SIGHUP applies reloadable settings, ignores an invalid file, and leaves the node running",
            .timeLimit(.minutes(3))
        )
        func reload() async throws {
            var options = ProcessCluster.Options()
            options.nodes = 1
            options.mode = "standalone"
            try await ProcessCluster.run(options) { cluster in
                let path = cluster.configurationPath
                let arguments = ["serve", "--node", "n1", "--config", path]
                let text = try String(contentsOfFile: path, encoding: .utf8)
                try cluster.start(0, arguments: arguments)
                try await cluster.awaitReady()
                func hangUp(_ text: String, _ wanted: String) async throws -> String? {
                    try text.write(toFile: path, atomically: true, encoding: .utf8)
                    let start = cluster.log(0).count
                    cluster.child(0)?.signal(SIGHUP)
                    var line: String?
                    _ = try await eventually(within: 20) {
                        line = cluster.log(0).dropFirst(start).first { $0.contains(wanted) }
                        return line != nil
                    }
                    return line
                }
                let more =
                    "\n[admin]\nlog_level = \"debug\"\n[drain]\nbudget = \"7s\"\n[limits]\nmax_connections = 99\n"
                let changed = try await hangUp(text + more, "its certificates were reloaded")
                #expect(changed?.contains("changed=admin.log_level, drain.budget") == true, "\(changed ?? "nothing")")
                #expect(changed?.contains("at.next.start=limits.max_connections") == true)
                let wrong = try await hangUp(text + "\n[drain]\nbudget = \"soon\"\n", "keeping the old one")
                #expect(wrong?.contains("drain.budget = \"soon\": must be") == true, "\(wrong ?? "nothing")")
                let typo = try await hangUp(text + "\n[[[drain]\n", "keeping the old one")
                #expect(typo?.contains(":3: not TOML: too many brackets") == true, "\(typo ?? "nothing")")
                _ = try await cluster.admin(0).post("/drain")
                #expect(try await cluster.status(0).drain?.budgetMilliseconds == 7000)
                #expect(await cluster.stop(0) == .code(0))
            }
        }

        @Test("SIGHUP does not stop a node that is waiting for the rest of a new cluster", .timeLimit(.minutes(3)))
        func reloadEarly() async throws {
            try await ProcessCluster.run { cluster in
                try cluster.start(0)
                #expect(try await eventually(within: 30) { cluster.log(0).contains { $0.contains("have met") } })
                cluster.child(0)?.signal(SIGHUP)
                #expect(
                    try await eventually(within: 20) {
                        cluster.log(0).contains { $0.contains("its certificates were reloaded") }
                    }
                )
                try cluster.start(1)
                try cluster.start(2)
                try await cluster.awaitReady()
            }
        }
    }
}

/// An admin port at feature level 1. It answers for itself whichever node is addressed, and does not identify itself.
private final class OldAdminPort: Sendable {
    let port = freePort()
    private let listener: RawSocket
    private let seen = Lock<[String]>([])

    /// The first lines of all requests.
    var requests: [String] { seen.withLock { $0 } }

    init(node: String) throws {
        listener = try RawSocket(listeningOn: port)
        let body = StatusReport.former(node).json()
        BackgroundThread.detach { [self] in
            while let client = listener.accept() {
                let request = String(decoding: client.receive() ?? [], as: UTF8.self).prefix { !$0.isNewline }
                seen.withLock { $0.append(String(request)) }
                let isKnown = ["/status ", "/drain ", "/undrain "].contains { request.contains(" " + $0) }
                let text = isKnown ? body : "{\"error\":\"no such path\"}"
                let status = isKnown ? "200 OK" : "404 Not Found"
                client.send("HTTP/1.1 \(status)\r\nContent-Length: \(text.utf8.count)\r\n\r\n\(text)")
            }
        }
    }

    func stop() { listener.shutDown() }
}

@Suite struct CommandValueTests {
    @Test("vencejo status fails while replicas differ, although none is missing")
    func differingStatus() {
        var report = StatusReport.former("n1")
        func isWhole() -> Bool { ClusterSurvey.isWhole([.init(node: ClusterConfiguration.Node(), report: report)]) }
        report.health = StatusReport.Health([], missingCopies: 0)
        #expect(isWhole())
        report.health = StatusReport.Health(["the replicas of p1 differ"], missingCopies: 0, hasConflict: true)
        #expect(!isWhole())
    }

    @Test("vencejo events accepts every kind that nodes record, and lists them for an unknown kind")
    func kinds() async throws {
        let folder = Checkout.root + "/Sources/Server"
        let files = try FileManager.default.subpathsOfDirectory(atPath: folder).filter { $0.hasSuffix(".swift") }
        var written = Set(ClientIncidents.Kind.allCases.map(\.rawValue))
        for file in files {
            let text = try String(contentsOfFile: "\(folder)/\(file)", encoding: .utf8)
            for match in text.matches(of: #/kind: "([a-z]+)"/#) { written.insert(String(match.output.1)) }
        }
        #expect(written.sorted() == StatusReport.Event.kinds)
        for (arguments, reason) in [
            (["events", "--kind", "foo"], "unknown event kind \"foo\"; choose from backup, breaker, clock, "),
            (["events", "--last", "0"], "--last must be at least 1"), (["weight", "n1", "300"], "must be 1 to 100"),
            (["serve", "--log-level", "loud"], "- critical"),
        ] {
            let refused = try await Executable.run(arguments)
            #expect(refused.exit == .code(64) && refused.lines.contains { $0.contains(reason) }, "\(refused.lines)")
        }
    }

    @Test("an unusable directory is reported with its path, the reason and the remedy")
    func directories() throws {
        let base = FileManager.default.temporaryDirectory.path + "/vencejo-tree-\(UUID().uuidString)"
        defer { try? FileManager.default.removeItem(atPath: base) }
        try DirectoryTree.make(base + "/a/b")
        try DirectoryTree.make(base + "/a/b")
        try Data().write(to: URL(fileURLWithPath: base + "/file"))
        func reason(_ path: String) -> String {
            do {
                try DirectoryTree.make(path)
                return "made"
            } catch {
                return error.description
            }
        }
        let wanted = "the directory \(base)/file/n1 cannot be used: \(base)/file is a file: name another directory"
        #expect(reason(base + "/file/n1") == wanted)
        #expect(reason("/proc/vencejo/n1").hasPrefix("the directory /proc/vencejo/n1 cannot be used: /proc/"))
    }
}

@Suite struct AdminRelayTests {
    @Test("a request is forwarded only to a connected member")
    func find() {
        var list = MemberList(nodes: (1...4).map { ClusterNode(id: NodeID(UInt64($0)), name: "n\($0)") })
        func find(_ name: String) -> String {
            let found = AdminRelay.find(name, in: list, isLinked: { $0 != NodeID(4) })
            switch found {
            case .success(let node): return "\(node.rawValue)"
            case .failure(let obstacle): return "\(obstacle.status) \(obstacle.reason)"
            }
        }
        #expect(find("n1") == "1")
        #expect(find("n4") == "502 has no link to n4")
        #expect(find("n5") == "404 knows no node n5, only n1, n2, n3, n4")
        list = MemberList(nodes: [])
        #expect(find("n1") == "404 has not joined a cluster yet")
    }
}

@Suite struct LiveSettingsTests {
    @Test("a component that rejects the new settings leaves all others unchanged")
    func allOrNothing() throws {
        var start = ClusterConfiguration()
        start.drain.budget = .seconds(1)
        let live = LiveSettings(start)
        let budgets = Lines()
        live.add(["drain.budget"]) { new in { budgets.append("\(new.drain.budget.milliseconds)") } }
        live.add([]) { new in
            guard new.drain.spread < 0.9 else { throw ClusterFailure("no") }
            return {}
        }
        var new = start
        new.drain.budget = .seconds(2)
        new.limits.maxConnections = 7
        #expect(try live.apply(new) == .init(taken: ["drain.budget"], waiting: ["limits.max_connections"]))
        #expect(try live.apply(new) == .init(taken: [], waiting: ["limits.max_connections"]), "it is still pending")
        new.drain.budget = .seconds(3)
        new.drain.spread = 0.95
        #expect(throws: ClusterFailure.self) { try live.apply(new) }
        #expect(budgets.all == ["2000", "2000"])
        live.add([]) { new in { budgets.append("late \(new.drain.budget.milliseconds)") } }
        #expect(budgets.all.last == "late 2000", "a component that starts later gets the last accepted settings")
    }

    @Test("the descriptors that clients may need are checked against the process's limit")
    func descriptors() throws {
        var configuration = ClusterConfiguration()
        configuration.nodes = [ClusterConfiguration.Node()]
        let warning = NodeWarnings.descriptors(configuration, limit: 1024)
        #expect(warning?.contains("60256 open files, and this process may have 1024") == true)
        #expect(warning?.contains("LimitNOFILE=") == true)
        #expect(NodeWarnings.descriptors(configuration, limit: 60_256) == nil)
        #expect(NodeWarnings.descriptors(configuration, limit: 60_255) != nil)
        configuration.cluster.backplane = .redis
        #expect(NodeWarnings.descriptors(configuration, limit: 50_256) == nil, "Redis mode has no Redis clients")
    }
}
