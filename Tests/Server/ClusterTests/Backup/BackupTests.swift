import Admin
import Foundation
import Glibc
import Primitives
import RESP
import TestKit
import Testing
import VencejoClient

@testable import vencejo

/// Writes consecutive numbers to rooms and keys of all partitions, waiting for each acknowledgement. A backup that
/// contains one number must therefore contain all earlier ones.
struct Chain: Sendable {
    static let rooms = (0..<12).map { $0 % 3 == 0 ? "kept:chain-\($0)" : "chain-\($0)" }
    let acknowledged = Shared(0)
    private let isStopped = Shared(false)

    func run(_ cluster: ProcessCluster) async throws {
        let client = try await cluster.client(1, alone: true) { $0.requestMilliseconds = 20_000 }
        let keys = try await RedisSocket.connect(cluster.nodes[2].resp)
        var number = 0
        while !isStopped.value {
            number += 1
            if number % 4 == 0 {
                #expect(try await keys.call("SET", "chain:\(number)", "\(number)").text == "OK")
            } else {
                _ = try await client.publish(Chain.rooms[number % Chain.rooms.count], Array("\(number)".utf8))
            }
            acknowledged.change { $0 = number }
        }
        keys.close()
        await client.close()
    }

    func stop() { isStopped.change { $0 = true } }

    /// The numbers that a node has.
    static func numbers(_ cluster: ProcessCluster, _ index: Int) async throws -> [Int] {
        let client = try await cluster.client(index, alone: true)
        var numbers: [Int] = []
        for room in rooms {
            var position = RoomPosition(epoch: try await client.history(room, limit: 0).top.epoch, offset: 0)
            while case let page = try await client.history(room, since: position), !page.messages.isEmpty {
                for message in page.messages {
                    numbers.append(Int(String(decoding: message.data, as: UTF8.self)) ?? -1)
                    position.offset = message.offset
                }
            }
        }
        await client.close()
        let keys = try await RedisSocket.connect(cluster.nodes[index].resp)
        let names = try await keys.call("KEYS", "chain:*").elements ?? []
        numbers += names.compactMap { $0.text.flatMap { Int($0.dropFirst(6)) } }
        keys.close()
        return numbers.sorted()
    }
}

extension RealProcesses {
    @Suite struct BackupTests {
        private static func run(_ cluster: ProcessCluster, _ arguments: String...) async throws
            -> (exit: ChildProcess.Exit, text: String)
        {
            let result = try await Executable.run(arguments + ["--config", cluster.configurationPath], within: 120)
            return (result.exit, result.lines.joined(separator: "\n"))
        }

        private static func options() -> ProcessCluster.Options {
            var options = redisClients(keyPartitions: 2)
            options.clusterKeys = "threads = 2\nparallel_syncs = 8"
            return options
        }

        /// Leftover backup checkpoints. Only those nodes that were asked for one have the directory.
        private static func checkpoints(_ cluster: ProcessCluster) -> [String] {
            cluster.nodes.flatMap { node in
                (try? FileManager.default.contentsOfDirectory(atPath: node.data + "/backup")) ?? []
            }
        }

        private static func cursor(_ name: String) -> SubscriptionOptions {
            SubscriptionOptions(acknowledgement: .init(cursor: name))
        }

        /// The gaps that a named consumer receives before its first message, and that message's offset.
        private static func resume(_ name: String, _ cluster: ProcessCluster) async throws -> [String] {
            let client = try await cluster.client(0, alone: true)
            var seen: [String] = []
            events: for await event in client.subscribe("kept:orders", cursor(name)) {
                switch event {
                // An unknown cursor starts at the end of the room, and waits for this.
                case .subscribed: _ = try await client.publish("kept:orders", Array("0".utf8))
                case .gap(_, _, let reason): seen.append(reason)
                case .message(let message):
                    seen.append("\(message.offset)")
                    break events
                default: break
                }
            }
            await client.close()
            return seen
        }

        /// The offset at which a named consumer's stored cursor resumes. Publishes and acknowledges nothing.
        private static func nextOffset(of name: String, _ cluster: ProcessCluster) async throws -> UInt64? {
            let client = try await cluster.client(0, alone: true)
            var offset: UInt64?
            for await event in client.subscribe("kept:orders", cursor(name)) {
                guard case .message(let message) = event else { continue }
                offset = message.offset
                break
            }
            await client.close()
            return offset
        }

        /// Kills all nodes and deletes their disks.
        private static func destroy(_ cluster: ProcessCluster) async throws {
            for index in cluster.nodes.indices { cluster.child(index)?.signal(SIGKILL) }
            for index in cluster.nodes.indices { await cluster.kill(index) }
            for node in cluster.nodes { try FileManager.default.removeItem(atPath: node.data) }
        }

        @Test(
            """
            all disks are lost: a backup taken under load brings back rooms, keys, streams, users and cursors, \
            as of one point in time, and the other nodes join
            """,
            .timeLimit(.minutes(5))
        )
        func whole() async throws {
            try await ProcessCluster.run(Self.options()) { cluster in
                try await cluster.startAndAwaitReady()
                let redis = try await RedisSocket.connect(cluster.nodes[0].resp)
                for command in [
                    ["SET", "stays", "1"], ["SET", "expires", "1", "EX", "5000"], ["RPUSH", "list", "a", "b"],
                    ["XADD", "stream", "1-1", "f", "v"], ["XGROUP", "CREATE", "stream", "group", "0"],
                    ["ACL", "SETUSER", "ann", "on", ">word", "~*", "+@all"],
                ] { #expect(try await redis.pipeline([command])[0].errorText == nil, "\(command)") }
                let client = try await cluster.client(0)
                var worker = client.subscribe("kept:orders", Self.cursor("worker")).makeAsyncIterator()
                _ = await worker.next()
                for number in 1...5 { _ = try await client.publish("kept:orders", Array("\(number)".utf8)) }
                while let event = await worker.next() {
                    guard case .message(let message) = event, message.offset == 3 else { continue }
                    try await client.acknowledge("kept:orders", RoomPosition(epoch: message.epoch, offset: 3))
                    break
                }
                // Relays flush acknowledgements only once a second, and the backup must contain this one.
                let isStored = try await eventually(within: 30) {
                    try await Self.nextOffset(of: "worker", cluster) == 4
                }
                #expect(isStored, "the cursor is stored")
                let chain = Chain()
                let running = Task { try await chain.run(cluster) }
                #expect(try await eventually(within: 60) { chain.acknowledged.value >= 100 })

                let before = chain.acknowledged.value
                let file = cluster.directory + "/one.backup"
                let made = try await Self.run(cluster, "backup", "--to", file)
                #expect(made.exit == .code(0) && made.text.contains("11 groups"), "\(made)")
                let goal = chain.acknowledged.value + 100
                #expect(try await eventually(within: 60) { chain.acknowledged.value >= goal })
                chain.stop()
                try await running.value
                redis.close()
                await client.close()

                let checked = try await Executable.run(["backup", "check", file])
                #expect(checked.exit == .code(0) && checked.lines.first?.contains("is good") == true, "\(checked)")
                var bytes = try Data(contentsOf: URL(fileURLWithPath: file))
                bytes[bytes.count / 2] ^= 4
                try bytes.write(to: URL(fileURLWithPath: file + ".flipped"))
                let damaged = try await Executable.run(["backup", "check", file + ".flipped"])
                #expect(
                    damaged.exit == .code(1) && damaged.lines.last?.contains("damaged at byte") == true,
                    "\(damaged)"
                )
                let isClean = try await eventually(within: 10) { Self.checkpoints(cluster) == [] }
                #expect(isClean, "the checkpoints are removed")

                let refused = try await Self.run(cluster, "restore", file, "--node", "n1")
                #expect(refused.exit == .code(1) && refused.text.contains("is not empty"), "\(refused)")
                try await Self.destroy(cluster)
                let half = try await Self.run(cluster, "restore", file + ".flipped", "--node", "n1")
                #expect(half.exit == .code(1) && half.text.contains("nothing was restored"), "\(half)")
                let restored = try await Self.run(cluster, "restore", file, "--node", "n1")
                #expect(restored.exit == .code(0) && restored.text.contains("--join"), "\(restored)")
                #expect(restored.text.contains("1 users") && restored.text.contains("Missing: "), "\(restored)")

                try cluster.start(0)
                try await cluster.awaitReady([0])
                let numbers = try await Chain.numbers(cluster, 0)
                #expect(numbers == Array(1...max(1, numbers.count)), "every earlier write is restored too")
                #expect(numbers.count >= before, "\(numbers.count) of \(before)")
                let keys = try await RedisSocket.connect(cluster.nodes[0].resp)
                #expect(try await keys.call("AUTH", "ann", "word").text == "OK")
                #expect(try await keys.call("GET", "stays").text == "1")
                #expect(try await keys.call("TTL", "expires").number.map { 4000...5000 ~= $0 } == true)
                #expect(try await keys.call("XLEN", "stream").number == 1)
                #expect(try await keys.call("XINFO", "GROUPS", "stream").elements?.count == 1)
                #expect(try await keys.call("SET", "after", "1").text == "OK")
                keys.close()
                let reader = try await cluster.client(0, alone: true)
                #expect(try await reader.history("kept:orders").messages.map(\.offset) == Array(1...5))
                #expect(try await reader.publish("kept:orders", Array("6".utf8)).position?.offset == 6)
                await reader.close()
                #expect(try await Self.resume("worker", cluster) == ["epoch", "4"], "it resumes at its cursor")
                #expect(try await Self.resume("stranger", cluster) == ["8"])

                try cluster.start(1, join: 0)
                try cluster.start(2, join: 0)
                let isWhole = try await eventually(within: 90) {
                    for index in cluster.nodes.indices {
                        guard let report = try? await cluster.status(index), report.ready, report.nodes.count == 3,
                            report.partitions.allSatisfy({ $0.replicas.count == 3 && $0.role != "none" && !$0.faulty })
                        else { return false }
                    }
                    return true
                }
                #expect(isWhole, "there are three replicas of everything again")
                #expect(try await Chain.numbers(cluster, 2) == numbers)
            }
        }
    }
}
