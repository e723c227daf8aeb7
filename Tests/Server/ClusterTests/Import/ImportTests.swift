import Foundation
import Glibc
import RESP
import RedisImport
import ServerKit
import TestKit
import Testing

@testable import Import
@testable import vencejo

extension RealProcesses {
    /// `vencejo import` from a real redis-server into real nodes.
    @Suite(.enabled(if: RedisProcess.isInstalled, "needs redis-server")) struct ImportTests {
        /// Commands that create a function, and keys of all types in three databases, some of which expire. Every round
        /// changes the same ones.
        private static func writes(_ round: Int, _ count: Int) -> [[String]] {
            let library = "#!lua name=lib\nredis.register_function('round', function() return \(round) end)"
            var commands = [["FUNCTION", "LOAD", "REPLACE", library]]
            for index in 0..<count {
                let word = "\(round)-\(index)-" + String(repeating: "x", count: index * 7 % 90)
                if index % 20 == 0 { commands.append(["SELECT", String([0, 3, 15][index / 20 % 3])]) }
                let key = "k\(index)"
                switch index % 8 {
                case 0: commands.append(["SET", key, word])
                case 1: commands.append(["INCRBY", key, String(round + index)])
                case 2: commands += [["RPUSH", key, word, String(index)], ["LPOP", key]]
                case 3: commands.append(["HSET", key, "f\(round % 5)", word, "g", String(round)])
                case 4: commands.append(["SADD", key, word, String(index)])
                case 5: commands.append(["ZADD", key, "\(Double(round) / 3)", word])
                case 6: commands += [["XADD", key, "*", "f", word], ["XTRIM", key, "MAXLEN", "5"]]
                default: commands += [["MULTI"], ["APPEND", key, word], ["EXPIRE", key, "5000"], ["EXEC"]]
                }
                if index % 16 == 6, round == 0 {
                    commands += [["XGROUP", "CREATE", key, "grp", "0"]]
                    commands += [["XREADGROUP", "GROUP", "grp", "ann", "STREAMS", key, ">"]]
                }
            }
            return commands
        }

        /// Everything in a server, as text.
        private static func content(_ port: Int) async throws -> [String: String] {
            let socket = try await RedisSocket.connect(port)
            var all: [String: String] = [:]
            for database in ["0", "3", "15"] {
                try await socket.call("SELECT", database)
                let keys = (try await socket.call("KEYS", "*").elements ?? []).compactMap(\.text)
                let types = try await socket.pipeline(keys.map { ["TYPE", $0] })
                var questions: [[String]] = []
                for (key, type) in zip(keys, types) {
                    switch type.text {
                    case "string": questions.append(["GETRANGE", key, "0", "200"])
                    case "list": questions.append(["LRANGE", key, "0", "-1"])
                    case "hash": questions.append(["HGETALL", key])
                    case "set": questions.append(["SORT", key, "ALPHA"])
                    case "zset": questions.append(["ZRANGE", key, "0", "-1", "WITHSCORES"])
                    default: questions.append(["XRANGE", key, "-", "+"])
                    }
                    questions.append(["PEXPIRETIME", key])
                    switch type.text {
                    case "stream": questions.append(["XPENDING", key, "grp"])
                    case "string": questions.append(["STRLEN", key])
                    default: questions.append(["TYPE", key])
                    }
                }
                let answers = try await socket.pipeline(questions)
                for (index, key) in keys.enumerated() {
                    var value = answers[index * 3]
                    if types[index].text == "hash", case .map(let pairs) = value {
                        let fields = stride(from: 0, to: pairs.count, by: 2).map { "\(pairs[$0]) \(pairs[$0 + 1])" }
                        value = .simple(fields.sorted().joined(separator: ","))
                    }
                    all["\(database) \(key)"] = "\(value) \(answers[index * 3 + 1]) \(answers[index * 3 + 2])"
                }
            }
            all["function"] = "\(try await socket.call("FCALL", "round", "0"))"
            socket.close()
            return all
        }

        private static func expectEqual(_ source: Int, _ target: Int) async throws {
            let (old, new) = (try await content(source), try await content(target))
            #expect(old.count == new.count && !old.isEmpty)
            for (key, value) in old where new[key] != value {
                Issue.record("\(key): \(value.suffix(300)) became \(new[key]?.suffix(300) ?? "nothing")")
                return
            }
        }

        private func withSource(
            _ options: ProcessCluster.Options,
            _ arguments: [String] = [],
            _ body: (ProcessCluster, RedisProcess) async throws -> Void
        ) async throws {
            try await ProcessCluster.run(options) { cluster in
                let source = try RedisProcess(port: freePort(), arguments)
                defer { source.stop() }
                try source.start()
                try await cluster.startAndAwaitReady()
                try await body(cluster, source)
            }
        }

        private static func importing(_ port: Int, _ cluster: ProcessCluster, _ more: [String] = []) -> [String] {
            ["import", "redis://127.0.0.1:\(port)", "--config", cluster.configurationPath, "--json"] + more
        }

        @Test(
            "an import copies all keys during writes, and finishes when the source is idle",
            .timeLimit(.minutes(3)),
            arguments: Effort.of([4], thorough: [1, 4])
        )
        func live(_ keyPartitions: Int) async throws {
            try await withSource(redisClients(keyPartitions: keyPartitions)) { cluster, source in
                let writer = try await RedisSocket.connect(source.port)
                _ = try await writer.pipeline(Self.writes(0, 2000))
                try await writer.call("ACL", "SETUSER", "shop", "on", ">word", "~k*", "+get", "(~x +set)")
                // More than a RESTORE may carry.
                try await writer.call("SETRANGE", "large", "6000000", "end")
                let lines = Lines()
                let running = try cluster.launch(
                    Self.importing(source.port, cluster, ["--until-idle", "2", "--users"]),
                    onLine: lines.append
                )
                for round in 1..<Effort.of(4, thorough: 20) { _ = try await writer.pipeline(Self.writes(round, 2000)) }
                #expect(await running.wait() == .code(0), "\(lines.all.suffix(5))")
                #expect(lines.all.last?.contains("\"complete\":true") == true, "\(lines.all.suffix(2))")
                try await Self.expectEqual(source.port, cluster.nodes[0].resp)

                let shop = try await RedisSocket.connect(cluster.nodes[0].resp)
                #expect(try await shop.call("AUTH", "shop", "word").text == "OK")
                #expect(try await shop.call("SET", "k0", "1").errorText?.hasPrefix("NOPERM") == true)
                shop.close()

                // Existing data is not overwritten by accident.
                let again = try await Executable.run(Self.importing(source.port, cluster))
                #expect(again.exit == .code(1) && again.lines.last?.contains("--replace") == true, "\(again.lines)")
            }
        }

        @Test(
            "an import that was killed resumes, and keeps no key that the source has deleted",
            .timeLimit(.minutes(5))
        )
        func interrupted() async throws {
            try await withSource(redisClients()) { cluster, source in
                let writer = try await RedisSocket.connect(source.port)
                _ = try await writer.pipeline(Self.writes(0, 2000))
                for isFollowing in [false, true] {
                    let lines = Lines()
                    let running = try cluster.launch(Self.importing(source.port, cluster), onLine: lines.append)
                    if isFollowing {
                        let timeout = 30 * Executable.slowdown
                        #expect(try await eventually(within: timeout) { lines.contains("\"ready\":true") })
                    } else {
                        #expect(try await eventually(within: 30) { lines.all.count > 0 })
                    }
                    running.signal(SIGKILL)
                    _ = await running.wait()
                    try await writer.call("SELECT", "0")
                    _ = try await writer.pipeline((0..<300).map { ["DEL", "k\(isFollowing ? $0 : $0 + 300)"] })
                    _ = try await writer.pipeline(Self.writes(isFollowing ? 1 : 2, 100))
                }
                let last = try await Executable.run(Self.importing(source.port, cluster, ["--until-idle", "1"]))
                #expect(last.exit == .code(0), "\(last.lines.suffix(5))")
                try await Self.expectEqual(source.port, cluster.nodes[0].resp)
            }
        }

        @Test("a source that dies while sending its snapshot leaves nothing half done", .timeLimit(.minutes(3)))
        func deadSource() async throws {
            try await withSource(redisClients(), ["--repl-diskless-sync-delay", "0"]) { cluster, source in
                let writer = try await RedisSocket.connect(source.port)
                _ = try await writer.pipeline(Self.writes(0, 2000))
                // The snapshot takes so long that the source dies while sending it.
                try await writer.call("CONFIG", "SET", "rdb-key-save-delay", "2000")
                let lines = Lines()
                let running = try cluster.launch(Self.importing(source.port, cluster), onLine: lines.append)
                #expect(try await eventually(within: 30) { lines.all.count > 1 })
                source.kill()
                running.signal(SIGINT)
                #expect(await running.wait() == .code(1), "\(lines.all.suffix(5))")
                let target = try await RedisSocket.connect(cluster.nodes[0].resp)
                #expect(try await target.call("DBSIZE") == .integer(0))
                #expect(try await target.call("FUNCTION", "LIST").elements?.isEmpty == true)
            }
        }

        @Test("hash fields get their real deadlines at the end of the import", .timeLimit(.minutes(3)))
        func expiringFields() async throws {
            try await ProcessCluster.run(redisClients()) { cluster in
                try await cluster.startAndAwaitReady()
                let now = Int(Date().timeIntervalSince1970 * 1000)
                let names = (0..<600).map { "f\($0)" }
                // A file from Redis 7.4. Fields that have since expired survive while their deadlines are extended.
                let commands = [
                    ["SELECT", "3"], ["HSET", "small", "a", "1", "b", "2", "c", "3"],
                    ["HPEXPIREAT", "small", "\(now - 5000)", "FIELDS", "2", "a", "b"],
                    ["HPEXPIREAT", "small", "\(now + 900_000)", "FIELDS", "1", "a"],
                    ["HSET", "large"] + names.flatMap { [$0, "v"] },
                    ["HPEXPIREAT", "large", "\(now + 800_000)", "FIELDS", "600"] + names,
                ]
                let file = commands.map { words in
                    "*\(words.count)\r\n" + words.map { "$\($0.utf8.count)\r\n\($0)\r\n" }.joined()
                }
                let path = cluster.configurationPath + ".aof"
                try file.joined().write(toFile: path, atomically: true, encoding: .utf8)
                let result = try await Executable.run(["import", path, "--config", cluster.configurationPath])
                #expect(result.exit == .code(0), "\(result.lines.suffix(5))")

                let target = try await RedisSocket.connect(cluster.nodes[0].resp)
                try await target.call("SELECT", "3")
                let small = try await target.call("HPEXPIRETIME", "small", "FIELDS", "3", "a", "b", "c")
                #expect(small.elements?.compactMap(\.number) == [Int64(now) + 900_000, -2, -1])
                let question = ["HPEXPIRETIME", "large", "FIELDS", "600"] + names
                let large = try await target.pipeline([question])[0].elements?.compactMap(\.number) ?? []
                #expect(large == Array(repeating: Int64(now) + 800_000, count: 600))
            }
        }

        @Test("the files of a server are imported: an RDB file, and a multi-part AOF", .timeLimit(.minutes(3)))
        func files() async throws {
            try await withSource(redisClients(), ["--appendonly", "yes"]) { cluster, source in
                let count = Effort.of(240, thorough: 1000)
                let writer = try await RedisSocket.connect(source.port)
                _ = try await writer.pipeline(Self.writes(0, count))
                try await writer.call("BGREWRITEAOF")
                for round in 1..<5 { _ = try await writer.pipeline(Self.writes(round, count)) }
                try await writer.call("SAVE")
                for name in ["dump.rdb", "appendonlydir"] {
                    let result = try await Executable.run([
                        "import", "\(source.directory)/\(name)", "--config", cluster.configurationPath, "--replace",
                    ])
                    #expect(result.exit == .code(0), "\(result.lines.suffix(5))")
                    try await Self.expectEqual(source.port, cluster.nodes[0].resp)
                }
            }
        }

        @Test("the import of an AOF starts over on another node when its own dies", .thorough, .timeLimit(.minutes(5)))
        func nodeLostDuringFile() async throws {
            try await ProcessCluster.run(redisClients()) { cluster in
                try await cluster.startAndAwaitReady()
                let (path, count) = (cluster.configurationPath + ".aof", 200_000)
                try String(repeating: "*2\r\n$4\r\nINCR\r\n$1\r\nn\r\n", count: count)
                    .write(toFile: path, atomically: true, encoding: .utf8)
                let (lines, other) = (Lines(), try await RedisSocket.connect(cluster.nodes[1].resp))
                defer { other.close() }
                let arguments = ["import", path, "--config", cluster.configurationPath]
                let running = try cluster.launch(arguments, onLine: lines.append)
                try #require(try await eventually(within: 60) { try await other.call("EXISTS", "n") == .integer(1) })
                await cluster.kill(0)
                #expect(await running.wait() == .code(0), "\(lines.all.suffix(5))")
                #expect(try await other.call("GET", "n").text == String(count))
            }
        }

        @Test("no key is deleted for a file that is truncated or in another format", .timeLimit(.minutes(3)))
        func damagedFiles() async throws {
            try await withSource(redisClients(), ["--appendonly", "yes"]) { cluster, source in
                let writer = try await RedisSocket.connect(source.port)
                _ = try await writer.pipeline(Self.writes(0, Effort.of(240, thorough: 1000)))
                try await writer.call("SAVE")
                let target = try await RedisSocket.connect(cluster.nodes[0].resp)
                try await target.call("SET", "precious", "1")
                let snapshot = try Data(contentsOf: URL(filePath: "\(source.directory)/dump.rdb"))
                let command = "*3\r\n$3\r\nSET\r\n$1\r\na\r\n$1\r\n1\r\n"
                let packed: [UInt8] = [0x1f, 0x8b, 8, 0, 1, 2, 3, 4]
                let files: [(name: String, content: Data, reason: String)] = [
                    ("cut.rdb", snapshot.prefix(snapshot.count / 2), "is truncated"),
                    ("dump.rdb.gz", Data(packed), "unpack it first, with gunzip"),
                    ("keys.csv", Data("key,value\nprecious,2\n".utf8), "neither an RDB file nor an AOF file"),
                    ("cut.aof", Data("\(command)\(command.dropLast(5))".utf8), "redis-check-aof --fix"),
                    ("open.aof", Data("\(command)*1\r\n$5\r\nMULTI\r\n\(command)".utf8), "is truncated"),
                ]
                for (name, content, reason) in files {
                    let path = "\(source.directory)/\(name)"
                    try content.write(to: URL(filePath: path))
                    let arguments = ["import", path, "--config", cluster.configurationPath, "--replace"]
                    let result = try await Executable.run(arguments)
                    #expect(result.exit == .code(1) && result.lines.last?.contains(reason) == true, "\(result.lines)")
                    #expect(try await target.call("GET", "precious").text == "1", "\(name)")
                }
                // What precedes a part that cannot be read stays, with its real expiry.
                let expiring = "*4\r\n$5\r\nSETEX\r\n$1\r\na\r\n$3\r\n600\r\n$1\r\n1\r\n"
                let list = "\(source.directory)/unreadable.manifest"
                try Data(expiring.utf8).write(to: URL(filePath: "\(source.directory)/first.aof"))
                try Data("file first.aof seq 1 type i\nfile appendonlydir seq 2 type i\n".utf8)
                    .write(to: URL(filePath: list))
                try await target.call("DEL", "precious")
                let partial = try await Executable.run(["import", list, "--config", cluster.configurationPath])
                #expect(partial.exit == .code(1) && partial.lines.last?.contains("cannot read") == true)
                #expect(try await target.call("EXPIRE", "a", "700", "GT") == .integer(1), "\(partial.lines)")
                try await target.call("SET", "precious", "1")
                // An AOF's manifest can be named instead of its parts.
                let parts = try FileManager.default.contentsOfDirectory(atPath: "\(source.directory)/appendonlydir")
                let manifest = try #require(parts.first { $0.hasSuffix(".manifest") })
                let result = try await Executable.run([
                    "import", "\(source.directory)/appendonlydir/\(manifest)", "--config", cluster.configurationPath,
                    "--replace",
                ])
                #expect(result.exit == .code(0), "\(result.lines.suffix(5))")
                #expect(try await target.call("GET", "precious") == .null)
                try await Self.expectEqual(source.port, cluster.nodes[0].resp)

                try await target.call("ACL", "SETUSER", "ann", "on", ">own", "~*", "+@all", "-sync")
                try await target.call("ACL", "SETUSER", "default", "resetpass", ">word")
                let node = "redis://ann:own@127.0.0.1:\(cluster.nodes[0].resp)"
                try await checkIncomplete(cluster, in: source.directory, as: node, target)
                try await checkLostSource(RedisEndpoint(RedisURL(node)), target)
                let old = RedisEndpoint(try RedisURL("redis://127.0.0.1:\(source.port)"))
                #expect(try ImportUsers.copy(from: old, to: RedisEndpoint(RedisURL(node))).count == 0, "only default")
                try await writer.call("ACL", "SETUSER", "bob", "on", ">new")
                try await target.call("ACL", "SETUSER", "bob", "on", ">old")
                #expect(try ImportUsers.copy(from: old, to: RedisEndpoint(RedisURL(node))).count == 1)
                #expect(try await target.call("AUTH", "bob", "old").errorText != nil, "the user was replaced")
                let powerless = RedisEndpoint(try RedisURL("redis://bob:new@127.0.0.1:\(source.port)"))
                #expect(try ImportUsers.copy(from: powerless, to: RedisEndpoint(RedisURL(node))).refusals.count == 1)

                let probe = ImportProbe(old)
                probe.readOffset()
                let offset = try #require(probe.offset)
                #expect(probe.bytesBehind(ReplicationPosition(id: "", offset: offset - 100)) == 100)
            }
        }

        /// Imports into an empty cluster that leave something out fail, and so does an export that is refused.
        private func checkIncomplete(
            _ cluster: ProcessCluster,
            in folder: String,
            as node: String,
            _ target: RedisSocket
        ) async throws {
            try Data("*2\r\n$4\r\nNOPE\r\n$1\r\nk\r\n".utf8).write(to: URL(filePath: folder + "/odd.aof"))
            let rows: [(name: String, reason: String, keys: Int64)] = [
                ("cut.aof", "ends within a command", 1), ("open.aof", "ends within a command", 1),
                ("odd.aof", "not imported: NOPE, 1 times, for example k", 0), ("cut.rdb", "ends too early", 0),
            ]
            for (name, reason, keys) in rows {
                try await target.call("FLUSHALL")
                try await cluster.fail(["import", "\(folder)/\(name)", "--to", node], saying: reason)
                #expect(try await target.call("DBSIZE") == .integer(keys), "\(name)")
            }
            #expect(try await target.call("FUNCTION", "LIST").elements?.isEmpty == true)
            let wrong = node.replacingOccurrences(of: ":own@", with: ":wrong@")
            for (path, from, reason) in [
                ("/odd.aof", node, "NOPERM"), ("", node, "not a regular file"), ("/a", wrong, "WRONGPASS"),
            ] {
                try await cluster.fail(["export", folder + path, "--from", from], saying: reason)
            }
            #expect(!BackupFiles.list(folder).contains { $0.contains(".partial") })
        }

        /// What a source has sent before it disappears stays usable.
        private func checkLostSource(_ node: RedisEndpoint, _ target: RedisSocket) async throws {
            let source = try RawSocket(listeningOn: 0)
            let snapshot = Array("+PONG\r\n+OK\r\n+OK\r\n+FULLRESYNC id 0\r\n$10\r\nREDIS0004".utf8) + [0xff]
            let command = "*5\r\n$3\r\nSET\r\n$1\r\nk\r\n$1\r\nv\r\n$4\r\nPXAT\r\n$13\r\n4102444800000\r\n"
            Thread.detachNewThread {
                // The first connection asks whether this is a Redis Cluster.
                let asker = source.accept()
                asker?.send("-ERR no\r\n-ERR no\r\n-ERR no\r\n")
                let replica = source.accept()
                source.shutDown()
                replica?.send(snapshot + command.utf8)
                replica?.finish()
                _ = replica?.receiveAll()
                asker?.finish()
            }
            let address = "127.0.0.1:\(source.localPort)"
            var settings = ImportRun.Settings(source: try ImportSource("redis://" + address), endpoints: [node])
            settings.timeout = 0
            let run = try ImportRun(settings, stop: ImportStop(), report: ImportReport(json: true))
            #expect(throws: ImportFailure.self) { try run.run() }
            #expect(try await target.call("PEXPIRETIME", "k") == .integer(4_102_444_800_000))
            let progress = try await target.call("GET", "vencejo:import").text
            #expect(progress == "id \(command.utf8.count) 0 exact \(address)")
            settings.source = .files([], name: "another")
            #expect(throws: ImportFailure.self, "another source does not resume it") {
                _ = try ImportRun(settings, stop: ImportStop(), report: ImportReport(json: true))
            }
        }
    }
}
