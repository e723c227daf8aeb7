import Admin
import AdminClient
import Foundation
import Glibc
import Primitives
import TestKit
import Testing

@testable import vencejo

extension RealProcesses {
    @Suite(.timeLimit(.minutes(3))) struct FailingNodeTests {
        private func standalone() -> ProcessCluster.Options {
            var options = ProcessCluster.Options()
            options.nodes = 1
            options.mode = "standalone"
            options.partitions = 1
            options.clusterKeys = "threads = 1"
            return options
        }

        /// Waits until the first line after the table of one node begins with `start`.
        private func expectStatus(
            of cluster: ProcessCluster,
            begins start: String,
            code: Int32,
            repeating provoke: () -> Void = {}
        ) async throws {
            var lines: [String] = []
            let isShown = try await eventually(within: 60) {
                provoke()
                let result = try await Executable.run(["status", "--config", cluster.configurationPath])
                lines = result.lines.filter { !$0.isEmpty }
                return result.exit == .code(code) && lines.count > 3 && lines[3].hasPrefix(start)
            }
            #expect(isShown, "\(lines)")
        }

        @Test("a node without descriptors is not ready, and status says why, until its clients have gone")
        func descriptors() async throws {
            try await ProcessCluster.run(standalone()) { cluster in
                let script = "ulimit -n 128 && exec \"$0\" serve --stop-with-input --config \"$1\""
                let arguments = ["-c", script, try Executable.vencejo(), cluster.configurationPath]
                try cluster.start(0, arguments: arguments, program: "/bin/sh")
                try await cluster.awaitReady()
                var sockets: [PlainSocket] = []
                // Repeated, because the node closes files of its own now and then.
                let fill = {
                    for _ in 0..<128 {
                        guard let socket = try? PlainSocket.connect(cluster.nodes[0].gateway, "/ws") else { break }
                        guard socket.status == 101 else {
                            socket.close()
                            break
                        }
                        sockets.append(socket)
                    }
                }
                let isFull = try await eventually(within: 60) {
                    fill()
                    return await cluster.admin(0).unreadiness()?.contains("file descriptors") == true
                }
                #expect(isFull)
                try await expectStatus(of: cluster, begins: "n1 refuses all new clients", code: 1, repeating: fill)
                for socket in sockets { socket.close() }
                try await cluster.awaitReady()
            }
        }

        @Test("a read of the log waits for a descriptor, instead of failing as if the disk were damaged")
        func starvedRead() async throws {
            var options = standalone()
            options.environment = ["VENCEJO_LOG_WAL_FILE_SIZE": "1MiB", "VENCEJO_LOG_TAIL_RING_BYTES": "64KiB"]
            try await ProcessCluster.run(options) { cluster in
                try await cluster.startAndAwaitReady()
                let message = #"{"channel":"lobby","data":"\#(String(repeating: "x", count: 30_000))"}"#
                // Enough to move the first message from memory to a segment.
                for _ in 0..<150 { _ = try await cluster.post(0, "/api/publish", message) }
                let socket = try RawSocket(port: cluster.nodes[0].gateway, readTimeout: 60)
                // Connections are accepted in order, so the node then has the first one.
                _ = try await cluster.post(0, "/api/publish", message)
                let pid = try #require(cluster.child(0)).pid
                let limit = ["prlimit", "--pid", "\(pid)"]
                let starved = try await Executable.run("/usr/bin/env", limit + ["--nofile=3:"])
                try #require(starved.exit == .code(0))
                let query = #"{"channel":"lobby","limit":1}"#
                let head = "POST /api/history HTTP/1.1\r\nHost: x\r\nContent-Type: application/json\r\n"
                _ = socket.send("\(head)Content-Length: \(query.utf8.count)\r\n\r\n\(query)")
                try await Task.sleep(for: .milliseconds(500))
                _ = try await Executable.run("/usr/bin/env", limit + ["--nofile=1024:"])
                let answer = String(decoding: socket.receiveExactly(12), as: UTF8.self)
                #expect(answer == "HTTP/1.1 200")
            }
        }

        @Test("a node notices that most of its requests go unanswered, and that they are answered again")
        func unanswered() async throws {
            try await ProcessCluster.run { cluster in
                try await cluster.startAndAwaitReady()
                for index in 1...2 { await cluster.kill(index) }
                let isFailing = try await eventually {
                    _ = try? await cluster.post(0, "/api/publish", #"{"channel":"lobby","data":1}"#)
                    return cluster.log(0).contains { $0.contains("most requests go unanswered") }
                }
                try #require(isFailing)
                for index in 1...2 { try cluster.start(index) }
                let isWell = try await eventually { cluster.log(0).contains { $0.contains("are answered again") } }
                #expect(isWell)
                try await cluster.awaitReady()
            }
        }

        @Test("a node that refuses the backend's key says so, stays ready, and does not fail status")
        func wrongKey() async throws {
            var options = standalone()
            options.sections = "[auth]\napi_key = 'the-key-of-last-year-0123456789'"
            try await ProcessCluster.run(options) { cluster in
                try await cluster.startAndAwaitReady()
                let backend = Task {
                    while !Task.isCancelled {
                        _ = try? await cluster.post(0, "/api/publish", "{}", headers: [("X-API-Key", "another")])
                        try? await Task.sleep(for: .milliseconds(20))
                    }
                }
                defer { backend.cancel() }
                try await expectStatus(of: cluster, begins: "n1 refuses 100 % of API calls: wrong API key", code: 0)
                #expect(await cluster.admin(0).unreadiness() == nil)
                #expect(try await cluster.metric("credentials_refused_total", of: 0) ?? 0 >= 5)
            }
        }

        private func reload(_ cluster: ProcessCluster, with text: String) throws {
            try text.write(toFile: cluster.configurationPath, atomically: true, encoding: .utf8)
            cluster.child(0)?.signal(SIGHUP)
        }

        private func awaitCause(_ words: String, isGone: Bool = false, in cluster: ProcessCluster) async throws {
            let follows = try await eventually(within: 30) {
                let causes = try await cluster.status(0).causes ?? []
                return causes.contains { $0.text.contains(words) } != isGone
            }
            #expect(follows, "\(words)")
        }

        @Test("status says why the last reload and the last backup failed, and shows the disk's free space")
        func reloadAndBackup() async throws {
            try await ProcessCluster.run(standalone()) { cluster in
                try await cluster.startAtNewestLevel()
                _ = try await Executable.run(["backup", "--to-command", "false", "--config", cluster.configurationPath])
                try await awaitCause(": the command", in: cluster)
                try reload(cluster, with: "[cluster")
                try await awaitCause("cannot reload its configuration", in: cluster)
                try reload(cluster, with: cluster.toml())
                try await awaitCause("cannot reload its configuration", isGone: true, in: cluster)
                #expect(try await cluster.status(0).disk?.freeBytes ?? 0 > 0)
            }
        }

        @Test("a survivor counts the clients of a killed node as reconnects", .thorough)
        func killedNode() async throws {
            try await ProcessCluster.run { cluster in
                try await cluster.startAndAwaitReady()
                let socket = try PlainSocket.connect(cluster.nodes[2].gateway, "/ws")
                defer { socket.close() }
                let isAnnounced = try await eventually(within: 60) {
                    try await cluster.metric("connection_imbalance_ratio", of: 0) != nil
                }
                try #require(isAnnounced)
                await cluster.kill(2)
                let isCounted = try await eventually(within: 90) {
                    try await cluster.metric("reconnects_total", of: 0, label: "broker") == 1
                }
                #expect(isCounted)
            }
        }
    }
}
