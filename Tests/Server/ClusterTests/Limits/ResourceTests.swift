import Admin
import AdminClient
import Foundation
import Glibc
import Primitives
import TestKit
import Testing
import VencejoClient

@testable import vencejo

extension RealProcesses {
    @Suite struct ResourceTests {
        private static func standalone() -> ProcessCluster.Options {
            var options = ProcessCluster.Options()
            options.nodes = 1
            options.mode = "standalone"
            return options
        }

        private static func start(_ cluster: ProcessCluster, descriptors: Int, log: Lines) throws -> ChildProcess {
            let command = """
                ulimit -n \(descriptors); exec '\(try Executable.vencejo())' serve --node n1 \
                --config '\(cluster.configurationPath)' --stop-with-input
                """
            return try ChildProcess.start("/bin/sh", ["-c", command], environment: Executable.environment()) {
                log.append($0)
            }
        }

        private static func descriptors(_ pid: pid_t) -> Int {
            (try? FileManager.default.contentsOfDirectory(atPath: "/proc/\(pid)/fd").count) ?? -1
        }

        private static func residentBytes(_ pid: pid_t) -> Int {
            let text = (try? String(contentsOfFile: "/proc/\(pid)/statm", encoding: .utf8)) ?? ""
            let pages = text.split(separator: " ").dropFirst().first.flatMap { Int($0) } ?? 0
            return pages * Int(getpagesize())
        }

        @Test(
            "after 10,000 connections have come and gone, descriptors, memory and counts are as before",
            .thorough,
            .timeLimit(.minutes(10))
        )
        func openAndClose() async throws {
            try await ProcessCluster.run(Self.standalone()) { cluster in
                try await cluster.startAndAwaitReady()
                let pid = try #require(cluster.child(0)?.pid)
                func round() async throws {
                    let sockets = try (0..<100).map { _ in
                        try PlainSocket.connect(cluster.nodes[0].gateway, "/ws?room=come:\(Int.random(in: 0..<50))")
                    }
                    #expect(sockets.allSatisfy { $0.status == 101 })
                    for socket in sockets { socket.close() }
                }
                // The first connections allocate long-lived hash tables and pools.
                for _ in 0..<10 { try await round() }
                _ = try await eventually(within: 20) { try await cluster.status(0).connections == 0 }
                let before = Self.descriptors(pid)
                let memory = Self.residentBytes(pid)
                for _ in 0..<90 { try await round() }
                var after = 0
                let isBack = try await eventually(within: 30) {
                    after = Self.descriptors(pid)
                    let status = try await cluster.status(0)
                    return status.connections == 0 && status.sessions <= 1 && after <= before + 2
                }
                #expect(isBack, "\(before) descriptors before, \(after) after")
                let grown = Self.residentBytes(pid) - memory
                print("10,000 connections came and went: resident memory grew by \(grown) bytes")
                #expect(grown < 16 << 20, "1.8 KiB for each of 9000 connections would be a leak")
                let metrics = try await cluster.admin(0).get("/metrics").text
                let closed = metrics.split(separator: "\n").first {
                    $0.contains("connections_closed_total") && !$0.hasPrefix("#")
                }
                #expect(closed != nil)
            }
        }

        @Test(
            "near the descriptor limit new connections are refused, and existing ones stay open",
            .timeLimit(.minutes(3))
        )
        func fewDescriptors() async throws {
            try await ProcessCluster.run(Self.standalone()) { cluster in
                let lines = Lines()
                let child = try Self.start(cluster, descriptors: 128, log: lines)
                defer { child.signal(SIGKILL) }
                _ = try await eventually(within: 30) { await cluster.admin(0).unreadiness() == nil }
                try #require(child.exit == nil, "\(lines.all.suffix(10))")
                let port = cluster.nodes[0].gateway
                let first = try PlainSocket.connect(port, "/ws")
                #expect(first.status == 101)
                var sockets: [PlainSocket] = []
                for _ in 0..<200 { if let socket = try? PlainSocket.connect(port, "/ws") { sockets.append(socket) } }
                let statuses = Dictionary(grouping: sockets, by: \.status).mapValues(\.count)
                print("128 descriptors, 200 connections: \(statuses)")
                #expect((statuses[101] ?? 0) > 10)
                #expect((statuses[503] ?? 0) > 0, "refused with a reason: \(statuses)")
                #expect(child.exit == nil)
                first.send(#"{"type":"ping"}"#)
                _ = try await first.await { $0["type"] as? String == "pong" }
                // The admin port still responds: clients cannot starve it of descriptors.
                #expect(try await cluster.admin(0).get("/health/live").status == 200)
                for socket in sockets { socket.close() }
                sockets = []
                let isOpen = try await eventually(within: 20) {
                    try PlainSocket.connect(port, "/ws").status == 101
                }
                #expect(isOpen, "connections are accepted again")
                #expect(lines.contains("descriptor"), "a warning names the limit: \(lines.all)")
                child.signal(SIGTERM)
                #expect(await child.wait() == .code(0))
            }
        }

        @Test(
            "a surge of Redis clients at the descriptor limit leaves the log's reserve free",
            .enabled(if: ProcessInfo.processInfo.activeProcessorCount == 2, "only two-core nodes hand sockets over"),
            .timeLimit(.minutes(3))
        )
        func redisSurge() async throws {
            var options = Self.standalone()
            options.hasRedisClients = true
            options.clusterKeys = ""
            try await ProcessCluster.run(options) { cluster in
                let (limit, reserve, port) = (256, 32, cluster.nodes[0].resp)
                let child = try Self.start(cluster, descriptors: limit, log: Lines())
                defer { child.signal(SIGKILL) }
                try #require(try await eventually(within: 30) { await cluster.admin(0).unreadiness() == nil })
                let first = try await RedisSocket.connect(port)
                let held = try (0..<limit).map { _ in try RawSocket(port: port) }
                defer { withExtendedLifetime(held) {} }
                // The shards share one core, so the one that accepts runs ahead of the other.
                _ = try await Executable.run("/usr/bin/taskset", ["-a", "-c", "-p", "0", "\(child.pid)"], within: 30)
                var most = 0
                for _ in 0..<10 {
                    child.signal(SIGSTOP)
                    let surge = try (0..<500).map { _ in try RawSocket(port: port) }
                    defer { withExtendedLifetime(surge) {} }
                    child.signal(SIGCONT)
                    var last = pollfd(fd: surge[499].descriptor, events: Int16(POLLIN), revents: 0)
                    repeat {
                        try Task.checkCancellation()
                        most = max(most, Self.descriptors(child.pid))
                    } while poll(&last, 1, 0) == 0
                }
                #expect((limit - 2 * reserve..<limit - reserve / 2).contains(most))
                #expect(try await first.call("SET", "a", "1").text == "OK")
            }
        }

        @Test("the log is flushed while clients hold all the descriptors that they may", .timeLimit(.minutes(3)))
        func flushAtLimit() async throws {
            var options = Self.standalone()
            options.hasRedisClients = true
            options.clusterKeys = "threads = 2"
            options.partitions = 64
            try await ProcessCluster.run(options) { cluster in
                let child = try Self.start(cluster, descriptors: 256, log: Lines())
                defer { child.signal(SIGKILL) }
                try #require(try await eventually(within: 60) { await cluster.admin(0).unreadiness() == nil })
                let client = try await RedisSocket.connect(cluster.nodes[0].resp)
                let held = try (0..<256).map { _ in try RawSocket(port: cluster.nodes[0].resp) }
                defer { withExtendedLifetime(held) {} }
                let message = String(repeating: "x", count: 2000)
                let publishes = (0..<256).map { ["PUBLISH", "room\($0)", message] }
                let isFlushed = try await eventually(within: 60) {
                    _ = try await client.pipeline(publishes)
                    return try await cluster.metric("log_segment_files", of: 0) ?? 0 >= 64
                }
                #expect(isFlushed && child.exit == nil)
            }
        }

        @Test("a failing flush is logged once, and is a warning until its cause is gone", .timeLimit(.minutes(3)))
        func failingFlush() async throws {
            var options = Self.standalone()
            options.hasRedisClients = true
            options.clusterKeys = "threads = 1"
            try await ProcessCluster.run(options) { cluster in
                let lines = Lines()
                let child = try Self.start(cluster, descriptors: 1024, log: lines)
                defer { child.signal(SIGKILL) }
                try #require(try await eventually(within: 60) { await cluster.admin(0).unreadiness() == nil })
                let groups = cluster.directory + "/data/n1/groups"
                try FileManager.default.moveItem(atPath: groups, toPath: groups + ".away")
                let client = try await RedisSocket.connect(cluster.nodes[0].resp)
                let publishes = Array(repeating: ["PUBLISH", "room", String(repeating: "x", count: 2000)], count: 256)
                func complaints() -> [String] { lines.all.filter { $0.contains("cannot flush") } }
                let isLogged = try await eventually(within: 60) {
                    _ = try await client.pipeline(publishes)
                    return !complaints().isEmpty
                }
                try #require(isLogged, "\(lines.all.suffix(10))")
                // Time for two retries.
                try await Task.sleep(for: .milliseconds(2500))
                #expect(complaints().count == 1 && complaints()[0].contains(groups), "\(complaints())")
                func warns() async throws -> Bool {
                    try await cluster.status(0).warnings.contains { $0.contains(groups) }
                }
                #expect(try await warns())
                try FileManager.default.moveItem(atPath: groups + ".away", toPath: groups)
                #expect(
                    try await eventually(within: 30) { try await cluster.metric("log_segment_files", of: 0) ?? 0 > 0 }
                )
                #expect(try await eventually(within: 30) { try await !warns() })
            }
        }

        @Test("the event loops keep up under load", .thorough, .timeLimit(.minutes(3)))
        func lag() async throws {
            try await ProcessCluster.run(Self.standalone()) { cluster in
                try await cluster.startAndAwaitReady()
                var clients: [VencejoClient] = []
                for _ in 0..<20 { clients.append(try await cluster.client(0)) }
                for client in clients {
                    let events = client.subscribe("best:load")
                    Task { for await _ in events {} }
                }
                let payload = Array("\"\(String(repeating: "x", count: 1000))\"".utf8)
                try await withThrowingTaskGroup(of: Void.self) { group in
                    for client in clients {
                        group.addTask {
                            for _ in 0..<100 {
                                _ = try await client.publish("lag:room", payload)
                                _ = try await client.publish("best:load", payload)
                            }
                        }
                    }
                    try await group.waitForAll()
                }
                let metrics = try await cluster.admin(0).get("/metrics").text
                let lines = metrics.split(separator: "\n").filter { $0.hasPrefix("event_loop_lag_seconds_max") }
                let worst = try #require(lines.compactMap { Double($0.split(separator: " ").last ?? "") }.max())
                print("4000 publishes from 20 connections, 20 subscribers: worst loop lag \(worst) s")
                #expect(worst < 2)
                // Buckets are cumulative, so those above the worst lag contain all ticks.
                let buckets = metrics.split(separator: "\n").filter { $0.contains("_lag_seconds_bucket{") }.map {
                    line in
                    (
                        bound: Double(line.split(separator: "\"").dropLast().last ?? "") ?? .infinity,
                        ticks: Double(line.split(separator: " ").last ?? "") ?? 0
                    )
                }
                let ticks = try #require(buckets.last?.ticks)
                #expect(ticks > 0 && buckets.allSatisfy { ($0.ticks == ticks) == ($0.bound >= worst) }, "\(buckets)")
                for client in clients { await client.close() }
            }
        }

        private static let canMount = geteuid() == 0 && FileManager.default.isExecutableFile(atPath: "/usr/bin/mount")

        @Test(
            "on a full disk a node stops acknowledging, serves the rest, says so, and recovers",
            .enabled(if: canMount, "needs root to mount a small tmpfs"),
            .timeLimit(.minutes(5))
        )
        func fullDisk() async throws {
            let folder = FileManager.default.temporaryDirectory.path + "/vencejo-full-\(getpid())"
            try FileManager.default.createDirectory(atPath: folder, withIntermediateDirectories: true)
            let mounted = try await Executable.run("mount", ["-t", "tmpfs", "-o", "size=40m", "tmpfs", folder])
            guard mounted.exit == .code(0) else {
                // An unprivileged container cannot run this test. Make that visible.
                Issue.record("cannot mount a tmpfs here: \(mounted.lines)", severity: .warning)
                return
            }
            var options = Self.standalone()
            options.dataDirectories = [0: folder + "/n1"]
            var failure: (any Error)?
            do {
                try await ProcessCluster.run(options) { try await Self.fill($0, ballast: folder + "/ballast") }
            } catch {
                failure = error
            }
            _ = try await Executable.run("umount", ["-l", folder])
            try? FileManager.default.removeItem(atPath: folder)
            if let failure { throw failure }
        }

        @Test(
            "a node whose disk is unmounted or turns read-only reports it and exits, and the others continue",
            .enabled(if: canMount, "needs root to mount a tmpfs"),
            .timeLimit(.minutes(1)),
            arguments: ["was deleted or unmounted", "is read-only"]
        )
        func lostDisk(reason: String) async throws {
            let cure = reason == "is read-only" ? "mount it writable" : "vencejo restore"
            let folder = FileManager.default.temporaryDirectory.path + "/vencejo-mount-\(getpid())"
            try FileManager.default.createDirectory(atPath: folder, withIntermediateDirectories: true)
            defer { try? FileManager.default.removeItem(atPath: folder) }
            let mounted = try await Executable.run("mount", ["-t", "tmpfs", "tmpfs", folder])
            guard mounted.exit == .code(0) else {
                Issue.record("cannot mount a tmpfs here: \(mounted.lines)", severity: .warning)
                return
            }
            var options = ProcessCluster.Options()
            options.dataDirectories = [2: folder + "/n3"]
            await #expect(throws: Never.self) {
                try await ProcessCluster.run(options) { cluster in
                    try await cluster.startAndAwaitReady()
                    // A file system with open files cannot become read-only, but a read-only mount can cover it.
                    let change =
                        reason == "is read-only"
                        ? try await Executable.run("mount", ["--bind", "-o", "ro", folder, folder])
                        : try await Executable.run("umount", ["-l", folder])
                    try #require(change.exit == .code(0))
                    #expect(await cluster.child(2)?.wait() == .code(70))
                    #expect(cluster.log(2).contains { $0.contains(reason) && $0.contains(cure) })
                    let client = try await cluster.client(0, alone: true) { $0.requestMilliseconds = 20_000 }
                    for room in 0..<6 { _ = try await client.publish("disk:\(room)", Array("1".utf8)) }
                    await client.close()
                }
            }
            while try await Executable.run("umount", ["-l", folder]).exit == .code(0) {}
        }

        private static func fill(_ cluster: ProcessCluster, ballast: String) async throws {
            try Data(count: 16 << 20).write(to: URL(fileURLWithPath: ballast))
            try await cluster.startAndAwaitReady()
            let client = try await cluster.client(0) { $0.requestMilliseconds = 5000 }
            var random = Xoshiro256(seed: 1)
            var acknowledged: [UInt64: [UInt8]] = [:]
            var refusal: ClientFailure?
            for _ in 0..<1000 where refusal == nil {
                // Not compressible.
                let text = (0..<3040).map { _ in String(UInt64.random(in: .min ... .max, using: &random), radix: 36) }
                let payload = Array("\"\(text.joined())\"".utf8)
                do {
                    let receipt = try await client.publish("full:room", payload)
                    acknowledged[receipt.position?.offset ?? 0] = payload
                } catch let failure as ClientFailure {
                    // On a busy machine, a publish may also time out while there is space.
                    if try await !cluster.status(0).diskHealthy { refusal = failure }
                }
            }
            print("full disk after \(acknowledged.count) messages: \(refusal.map { "\($0)" } ?? "never refused")")
            #expect(refusal != nil, "24 MiB do not hold 36 MB")
            #expect(cluster.child(0)?.exit == nil, "the node keeps running")
            let isReported = try await eventually(within: 20) { try await !cluster.status(0).diskHealthy }
            #expect(isReported, "status says that the log cannot be written")
            let health = try await cluster.admin(0).get("/health/cluster")
            #expect(health.status == 503 && health.text.contains("are full"))
            #expect(await cluster.admin(0).unreadiness() == nil, "no other node has more space")

            let received = Shared(0)
            let events = client.subscribe("best:full")
            Task { for await case .message in events { received.change { $0 += 1 } } }
            let isServed = try await eventually(within: 20) {
                _ = try? await client.publish("best:full", Array("1".utf8))
                return received.value > 0
            }
            #expect(isServed, "best-effort delivery continues")

            try FileManager.default.removeItem(atPath: ballast)
            let clock = ContinuousClock()
            let freed = clock.now
            var last: PublishReceipt?
            let isBack = try await eventually(within: 60) {
                last = try? await client.publish("full:room", Array("\"after\"".utf8), idempotencyKey: "after")
                return last != nil
            }
            #expect(isBack, "acknowledges again when there is space")
            print("full disk: acknowledges again \(clock.now - freed) after there is space")
            #expect(try await eventually(within: 30) { try await cluster.status(0).diskHealthy })
            var position = RoomPosition(epoch: last?.position?.epoch ?? 0, offset: 0)
            var kept: [UInt64: [UInt8]] = [:]
            let reader = try await cluster.client(0) { $0.requestMilliseconds = 60_000 }
            while true {
                let page = try await reader.history("full:room", since: position, limit: 100)
                for message in page.messages {
                    kept[message.offset] = message.data
                    position.offset = message.offset
                }
                if page.messages.isEmpty { break }
            }
            for (offset, payload) in acknowledged where kept[offset] != payload {
                Issue.record("acknowledged message at \(offset) is missing")
            }
            await reader.close()
            await client.close()
        }
    }
}
