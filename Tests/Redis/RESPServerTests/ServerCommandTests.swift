import Hubs
import LocalRESP
import Locks
import Primitives
import RESP
import RESPGateway
import Rooms
import TestKit
import Testing
import Tracing

@testable import RESPServer

/// Plays exchanges of the form `COMMAND → reply`, separated by line breaks or `|`. The prefix `b>` changes to client b,
/// which connects when it is first used. `…` matches any text, and line breaks in replies count as spaces.
private final class Dialogue {
    private let port: Int
    private var clients: [Character: RESPClient] = [:]

    init(_ port: Int) { self.port = port }

    func client(_ name: Character) throws -> RESPClient {
        if clients[name] == nil { clients[name] = try RESPClient(port) }
        return clients[name]!
    }

    func play(_ script: String, at location: SourceLocation = #_sourceLocation) throws {
        var name: Character = "a"
        for exchange in script.replacing(" | ", with: "\n").split(separator: "\n") {
            var parts = exchange.split(separator: "→ ", omittingEmptySubsequences: false)
            if parts[0].dropFirst().hasPrefix("> ") { (name, parts[0]) = (parts[0].first!, parts[0].dropFirst(3)) }
            if !parts[0].isEmpty { try client(name).raw(parts[0] + "\r\n") }
            let reply = try client(name).reply().split(whereSeparator: \.isNewline).joined(separator: " ")
            let pattern = parts[1].map { $0 == "…" ? "*" : #"\[*"#.contains($0) ? "\\\($0)" : "\($0)" }.joined()
            if Glob(Array(pattern.utf8)).matches(Array(reply.utf8)) { continue }
            Issue.record("\(exchange), but got \(reply)", sourceLocation: location)
        }
    }
}

@Suite("What the server reports and refuses", .ownThread) struct ServerCommandTests {
    @Test("CLIENT LIST describes clients, filters select them, and an invalid filter kills nobody")
    func clients() async throws {
        let server = try await LocalRESPServer.start()
        let dialogue = Dialogue(server.port)
        let script = """
            CLIENT SETNAME one → OK | CLIENT SETINFO lib-name py → OK | CLIENT SETINFO LIB-VER 1.2 → OK
            CLIENT SETINFO color red → -ERR… | CLIENT SETINFO lib-ver "a b" → -ERR… | HELLO 3 SETNAME "a b" → -ERR…
            CLIENT SETNAME \(String(repeating: "x", count: 4097)) → -ERR client name too long
            CLIENT NO-EVICT ON → OK | CLIENT NO-TOUCH ON → OK | CLIENT INFO → … flags=eT … | CLIENT NO-EVICT OFF → OK
            CLIENT PAUSE 1 READ → -ERR… | CLIENT PAUSE -1 → -ERR… | CLIENT PAUSE 20 ALL → OK | PING back → back
            SELECT 3 → OK | WATCH x y → OK | MULTI → OK | SET x 1 → QUEUED
            b> SUBSCRIBE c → … | PSUBSCRIBE p → … | PSUBSCRIBE q → …
            c> CLIENT LIST ID 1 → … flags=xT db=3 sub=0 psub=0 ssub=0 multi=1 … lib-name=py lib-ver=1.2 watch=2
            CLIENT LIST ID 2 → … flags=P db=0 sub=1 psub=2 ssub=0 multi=-1 … cmd=psubscribe user=default …
            CLIENT KILL ID 0 → -ERR… | CLIENT KILL TYPE x → -ERR… | CLIENT KILL USER x → -ERR No such user 'x'
            CLIENT KILL DB 16 → -ERR… | CLIENT KILL SKIPME x → -ERR… | CLIENT KILL NOT-COLOR red → -ERR syntax error
            """
        try dialogue.play(script)
        for (filter, ids) in [
            ("ID 1 2", "12"), ("NOT-ID 1", "23"), ("TYPE pubsub", "2"), ("DB 0 TYPE normal", "3"), ("NAME one", "1"),
            ("LIB-NAME py", "1"), ("LIB-VER 1.2", "1"), ("FLAGS T", "1"), ("FLAGS xP", ""), ("IP 127.0.0.1", "123"),
            ("IP 127.0.0", ""), ("ADDR 127.0.0.1:0", ""), ("LADDR 127.0.0.1:0", "123"), ("IDLE 9999", ""),
        ] {
            let lines = try dialogue.client("c")("CLIENT LIST \(filter)").split(separator: "\n")
            #expect(lines.map { $0.prefix(4).suffix(1) }.joined() == ids, "\(filter)")
        }
        try dialogue.play("c> CLIENT KILL ID 3 SKIPME no → :1 | → end")
        await server.stop()
    }

    @Test("CLIENT KILL refuses times below a second, unknown flags and databases out of range")
    func filterRanges() async throws {
        let server = try await LocalRESPServer.start()
        let script = """
            b> PING back → back
            a> CLIENT KILL IDLE 0 → -ERR idle should be greater than 0 | CLIENT KILL IDLE 1 NAME nobody → :0
            CLIENT KILL MAXAGE -1 → -ERR maxage should be… | CLIENT KILL IDLE x → -ERR idle is not an integer…
            CLIENT KILL FLAGS PZ → -ERR Unknown flags… | CLIENT KILL FLAGS P → :0
            CLIENT KILL DB -1 → -ERR DB number… | CLIENT KILL DB 15 → :0
            b> PING back → back
            """
        try Dialogue(server.port).play(script)
        await server.stop()
    }

    @Test("CONFIG SET checks and applies values, and SLOWLOG and MONITOR show commands faithfully")
    func configuration() async throws {
        let server = try await LocalRESPServer.start()
        let script = #"""
            CONFIG SET maxclients 0 → …between… | CONFIG SET timeout x → …integer | CONFIG SET big-key-bytes x → -…
            CONFIG SET timeout 0 timeout 0 → …duplicate parameter | CONFIG SET timeout 0 hz → -ERR wrong number…
            CONFIG SET lazyfree-lazy-expire 1 → -ERR… | CONFIG SET lazyfree-lazy-expire YES → OK
            CONFIG GET LAZYFREE-LAZY-EXPIRE → [lazyfree-lazy-expire yes] | CONFIG SET proto-max-bulk-len 2mb → OK
            CONFIG SET client-query-buffer-limit 1 → OK | CONFIG GET client-query-* → [… 1048576]
            CONFIG SET client-output-buffer-limit "normal 3mb 2mb 10 replica 6 5 4" → OK
            CONFIG GET client-output-* → [… normal 3145728 2097152 10 slave 6 5 4 pubsub 33554432 8388608 60]
            CLIENT SETNAME me → OK | CONFIG SET slowlog-log-slower-than 0 → OK
            DEL\#(String(repeating: " k", count: 32)) → :0 | SLOWLOG GET -2 → -ERR…
            SLOWLOG GET -1 → [[… [DEL\#(String(repeating: " k", count: 30)) ... (2 more arguments)] 127.0.0.1:… me] […
            CONFIG SET slowlog-max-len 1 → OK | SLOWLOG LEN → :1 | MULTI → OK | MONITOR → QUEUED | EXEC → [-ERR…
            SELECT 2 → OK | CONFIG SET maxclients 2 → OK | b> MONITOR → OK | a> SAVE → OK | ECHO "\"\\\r\n\x01" → …
            b> → … [2 127.0.0.1:…] "ECHO" "\"\\\r\n\x01" | c> → -ERR max number of clients reached
            """#
        try Dialogue(server.port).play(script)
        #expect(server.node.settings.request.bulk == 2 << 20)
        await server.stop()
    }

    @Test("SLOWLOG lists the commands of a transaction, but not EXEC")
    func slowTransaction() async throws {
        let server = try await LocalRESPServer.start()
        let script = """
            CONFIG SET slowlog-log-slower-than 0 → OK | MULTI → OK | SET a 1 → QUEUED | PUBLISH c x → QUEUED
            EXEC → [OK :0] | SLOWLOG GET 2 → [[…[PUBLISH c x]…] […[SET a 1]…]]
            """
        try Dialogue(server.port).play(script)
        await server.stop()
    }

    @Test("the cluster and Sentinel listeners report failed nodes, epochs, offsets and this node's subscribers")
    func topology() async throws {
        let server = try await LocalRESPServer.start(keyPartitions: 4, roles: [.cluster, .sentinel])
        var topology = ListenerRoleTests.topology(owners: [0, 0, 1, nil])
        for index in 0..<3 { topology.nodes[index].id = "n\(index)" }
        topology.nodes[2].isAlive = false
        topology.partitions[1].epoch = 8
        server.node.setTopology(topology)
        server.node.setReplication(RESPReplication(offset: 78, replicas: [.init(id: "n2", offset: 70, lag: 3)]))
        let cluster = """
            CLUSTER NODES → n0 … 8 connected 0-8191 n1 … 7 connected 8192-12287 n2 … slave,fail n0 0 0 9 disconnected
            CLUSTER SHARDS → … master replication-offset :78 health online] [id n2 … replica …:70 health failed]]] […
            CLUSTER INFO → …_ok:12288 …_fail:4096 cluster_known_nodes:3 cluster_size:2 cluster_current_epoch:9 …
            CLUSTER REPLICAS n0 → [n2 … disconnected] | CLUSTER REPLICAS n1 → [] | CLUSTER REPLICAS n9 → -ERR Unknown…
            INFO replication → … connected_slaves:1 …state=wait_bgsave,…007 master_replid2:… master_repl_offset:78 …
            SET b 1 → OK | CLUSTER GETKEYSINSLOT 3300 5 → [b] | CLUSTER COUNTKEYSINSLOT 16384 → -ERR Invalid or out…
            WATCH b f → -CROSSSLOT… | WATCH d → -MOVED 11298 10.0.0.2:6479 | ASKING → OK | INFO cluster → …enabled:1
            b> SUBSCRIBE one → … | SSUBSCRIBE two → … | c> SUBSCRIBE one → …
            a> PUBSUB CHANNELS → [one] | PUBSUB CHANNELS t* → [] | PUBSUB SHARDCHANNELS → [two]
            PUBSUB NUMSUB one two → [one :2 two :0] | c> UNSUBSCRIBE → … | a> PUBSUB NUMSUB one → [one :1]
            """
        try Dialogue(server.port).play(cluster)
        let sentinel = """
            SENTINEL MASTER mymaster → … runid n0 flags master … config-epoch 7 num-slaves 2 …-sentinels 2 quorum 2 …
            SENTINEL REPLICAS mymaster → … flags slave …-status ok master-host 10.0.0.1 … slave,s_down …-offset 70 …
            SENTINEL SENTINELS mymaster → [[name n1 …] [name n2 … | SENTINEL CKQUORUM mymaster → OK 2 usable…
            SENTINEL MASTER → -ERR wrong number… | INFO sentinel → …,address=10.0.0.1:6379,slaves=2,sentinels=3
            ACL SETUSER ann on nopass +sentinel → OK | AUTH ann x → OK | SENTINEL FAILOVER mymaster → -NOPERM…
            """
        try Dialogue(server.port(1)).play(sentinel)
        topology.nodes[1].isAlive = false
        server.node.setTopology(topology)
        try Dialogue(server.port(1)).play("SENTINEL CKQUORUM mymaster → -NOQUORUM 1 usable…")
        topology.nodes.append(topology.nodes[0])
        topology.nodes[3].sentinelPort = 0
        server.node.setTopology(topology)
        let half = "SENTINEL CKQUORUM mymaster → -NOQUORUM 2… | SENTINEL MASTERS → …-sentinels 2 quorum 3 …"
        try Dialogue(server.port(1)).play(half)
        server.node.setTopology(ListenerRoleTests.topology(owners: [nil]))
        try Dialogue(server.port(1)).play("SENTINEL CKQUORUM mymaster → -NOQUORUM 3… | INFO sentinel → …=odown,…")
        await server.stop()
    }

    @Test("INFO adds up its figures over the key partitions, and no transaction spans two of them")
    func figures() async throws {
        var actions = LocalRESPServer.actions()
        actions.persistence = { RESPPersistence(lastSave: 0, lastDuration: 4000, saves: 6) }
        actions.process = {
            var process = ProcessStatistics()
            process.residentBytes = 1536
            process.peakBytes = 3 << 20
            process.totalMemory = 5 << 30
            process.userSeconds = 1.5
            process.systemSeconds = 0.025
            return process
        }
        let server = try await LocalRESPServer.start(keyPartitions: 2, actions: actions)
        let echo = try #require(RESPMetrics.commandNames.firstIndex(of: "echo"))
        try await server.onLoop { _, edge in
            for time in [UInt64](repeating: 3, count: 98) + [100, 1000] {
                edge.metrics.count(echo, microseconds: time, reply: [UInt8]())
            }
        }
        let script = """
            SET a 1 EX 1000 → OK | SET b 1 → OK | GET a → 1 | GET b → 1 | GET c → nil | GET → -ERR… | LPOP a → -WRONG…
            INFO stats → …received:1 total_commands_processed:8 …input_bytes:67 total_net_output_bytes:147 \
            … keyspace_hits:2 keyspace_misses:1 … total_error_replies:2 … commands_cache:6 commands_pubsub:0 …
            INFO errorstats → … errorstat_ERR:count=1 errorstat_WRONGTYPE:count=1 | INFO keyspace → …keys=2,expires=1,…
            INFO commandstats → …rejected_calls=1,… | INFO all → …echo:calls=100,usec=1394,usec_per_call=13.94,…
            INFO latencystats → …_echo:p50=4.000,p99=128.000,p99.9=1024.000…
            LATENCY HISTOGRAM echo → [echo [calls :100 histogram_usec [:4 :98 :128 :99 :1024 :100]]]
            INFO cpu → …_sys:0.025000 used_cpu_user:1.500000 … | MEMORY STATS → […:3145728 total.allocated :1536 …
            INFO persistence → …rdb_last_bgsave_time_sec:4 rdb_current_bgsave_time_sec:-1 rdb_saves:6 …
            EVAL return(1) 1 b → :1 | SCRIPT EXISTS 930269f31393d0be681588b6ab08dccee7d6bb67 → [:0]
            SCRIPT LOAD return(1) → … | SCRIPT EXISTS 930269f31393d0be681588b6ab08dccee7d6bb67 x → [:1 :0]
            INFO memory → …_rss:1536 …_rss_human:1.50K …_peak_human:3.00M …_memory_human:5.00G …_cached_scripts:1
            MSET a 2 b 2 → -CROSSSLOT… | MULTI → OK | SET a 2 → QUEUED | SET b 2 → QUEUED | EXEC → -CROSSSLOT…
            WATCH a → OK | MULTI → OK | SET b 2 → QUEUED | EXEC → -CROSSSLOT… | MULTI → OK | DBSIZE → … | EXEC → -ERR…
            SCAN x → -ERR invalid cursor | SCAN 9 → [0 []] | DEL b → :1 | RANDOMKEY → a | CONFIG RESETSTAT → OK
            INFO stats → …received:0 total_commands_processed:1 … total_error_replies:0 … | LATENCY HISTOGRAM echo → []
            """
        try Dialogue(server.port).play(script)
        await server.stop()
    }

    @Test("the sum of two shards' metrics has every counter, and the larger of their maximums")
    func sums() {
        let gauges: [WritableKeyPath<RESPMetrics, Int>] = [
            \.connections, \.subscribers, \.blocked, \.trackers, \.trackedKeys, \.trackedItems, \.trackedPrefixes,
        ]
        let counters: [WritableKeyPath<RESPMetrics, UInt64>] = [
            \.connectionsTotal, \.rejectedConnections, \.refusals[4], \.moved, \.cut, \.commandsTotal, \.publishes,
            \.commandsByUse[2], \.deliveries, \.batches, \.batchesReadOnly, \.bigReplies, \.unknownOutcomes,
            \.slowNormal, \.slowSubscribers, \.queryBufferOverflows, \.protocolErrors, \.patternsRefused, \.bytesIn,
            \.bytesOut, \.flushes, \.commandsPerSecond, \.commands[0].calls, \.commands[0].microseconds,
            \.commands[0].rejected, \.commands[0].failed,
        ]
        func metrics(times factor: Int) -> RESPMetrics {
            var metrics = RESPMetrics()
            metrics.commands = [RESPMetrics.CommandCount()]
            metrics.errors = ["ERR": UInt64(factor)]
            metrics.commands[0].durations[31] = UInt32(factor)
            for (row, path) in gauges.enumerated() { metrics[keyPath: path] = (row + 1) * factor }
            for (row, path) in counters.enumerated() { metrics[keyPath: path] = UInt64((row + 1) * factor) }
            metrics.largestInput = min(factor, 2)
            metrics.largestOutput = min(factor, 2)
            return metrics
        }
        var sum = metrics(times: 1)
        sum.add(metrics(times: 2))
        #expect("\(sum)" == "\(metrics(times: 3))")
        let process = ProcessStatistics.read()
        #expect((1 << 20..<process.totalMemory).contains(process.residentBytes))
        #expect(process.peakBytes > process.residentBytes / 2)
    }

    @Test("administrative commands and the use of channels are audited, without values or password hashes")
    func audit() async throws {
        let trail = Lock<[String]>([])
        var actions = LocalRESPServer.actions()
        actions.audit = { command, _, _ in trail.withLock { $0.append(command) } }
        actions.commandAudit = CommandAudit(keyPrefixes: []) { record in trail.withLock { $0.append(record.what) } }
        actions.auditChannel = { use in trail.withLock { $0.append("\(use.isPublish) \(use.isPattern)") } }
        let server = try await LocalRESPServer.start(actions: actions)
        let client = try RESPClient(server)
        let verbatim = [
            "CLIENT KILL ID 99", "CLIENT PAUSE 0", "CLIENT UNPAUSE", "SLOWLOG RESET", "SCRIPT FLUSH", "FLUSHDB",
            "FUNCTION DELETE x", "FUNCTION FLUSH", "CONFIG RESETSTAT", "SAVE", "BGSAVE", "SYNC", "CLUSTER FAILOVER",
            "SWAPDB 0 1", "INVALIDATE x",
        ]
        let others = ["CLIENT LIST", "CONFIG SET timeout 0 hz 100", "ACL SETUSER ann on >secret", "ACL DELUSER ann"]
        for line in verbatim + others + ["PUBLISH c x", "SUBSCRIBE c", "PSUBSCRIBE c"] { _ = client(line) }
        let changes = ["CONFIG SET timeout hz", "ACL SETUSER ann on resetchannels -@all", "ACL DELUSER ann"]
        let wanted = verbatim + changes + ["true false", "false false", "false true"]
        #expect(trail.withLock { $0 } == wanted)
        await server.stop()
    }

    @Test("failures of the cluster become the errors that clients act on, and no unknown outcome is acknowledged")
    func failures() async throws {
        let outcomes = Lock<[RESPUserOutcome]>([.failed("no quorum"), .outdated])
        var actions = LocalRESPServer.actions()
        actions.changeUsers = { _, _, done in done(outcomes.withLock { $0.popLast() } ?? .done) }
        let server = try await LocalRESPServer.start(keyPartitions: 2, actions: actions)
        let scripts: [(RequestError, String)] = [
            (.diskFull, "SET a 1 → -MISCONF… | PUBLISH c x → -MISCONF… | WAITAOF 1 0 1 → [:0 :0]"),
            (.busy, "SET a 1 → -LOADING too much… | PUBLISH c x → -LOADING too much… | PUBSUB NUMPAT → -LOADING…"),
            (.noMemory(.keys), "SET a 1 → -OOM…"), (.tooLong, "SET a 1 → -ERR too long…"), (.timeout, "FLUSHALL → end"),
            (.standby(primary: "p"), "SET a 1 → -READONLY… at p | PUBLISH c x → -READONLY… at p"),
            (.noQuorum, "SUBSCRIBE c → -LOADING… | WATCH a → -LOADING… | ACL SETUSER ann on → -ERR no quorum"),
        ]
        for (failure, script) in scripts {
            try await server.onLoop { broker, _ in broker.failure = failure }
            try Dialogue(server.port).play(script)
        }
        let long = [Array("SET".utf8), [97], [UInt8](repeating: 120, count: 5 << 20)]
        #expect(try RESPClient(server).call(long) == "-LOADING no quorum for these keys, nothing was done")
        await server.stop()
    }

    @Test("a staged script does not run with permissions that its user has lost since")
    func stagedScript() async throws {
        let server = try await LocalRESPServer.start()
        let dialogue = Dialogue(server.port)
        try dialogue.play("ACL SETUSER ann on nopass ~* +@all → OK | AUTH ann x → OK | MULTI → OK")
        try dialogue.client("a").send([Array("EVAL".utf8), [UInt8](repeating: 32, count: 2 << 20), [48]])
        try dialogue.play("→ QUEUED | b> ACL SETUSER ann -set → OK | a> EXEC → -EXECABORT…permissions have changed…")
        await server.stop()
    }

    @Test("a subscriber gets the messages that it has missed unless they have expired, and a trace says which")
    func missedMessages() async throws {
        let server = try await LocalRESPServer.start()
        let dialogue = Dialogue(server.port)
        try dialogue.play("SUBSCRIBE news → [subscribe news :1]")
        let steps = try await server.onLoop { _, edge -> [TraceStep]? in
            let recorder = TraceRecorder(node: "n1", capacity: 10) { 1000 }
            _ = recorder.poll("trace", TraceFilter(room: "news"), at: .zero)
            edge.tracer = ChannelTracer(edge, recorder)
            for (text, ttl, isWritable) in [("old", UInt64(1), true), ("first", 0, false), ("second", 0, true)] {
                let body = MessageBody(payload: Array(text.utf8)[...], isJSON: false, timeToLive: ttl).encoded()
                edge.session(at: 0)?.output.setWritable(isWritable)
                let publication = Publication(offset: 1, timestamp: 900, body: body[...])
                edge.handle([.publications(SessionID(slot: 0, generation: 0), 0, [publication])])
            }
            edge.session(at: 0)?.noteOverflow()
            return recorder.poll("trace", TraceFilter(), at: .zero)?.records.map(\.step)
        }
        #expect(steps == [.dropped, .queued, .sent, .refused])
        try dialogue.play("→ [message news first] | → [message news second]")
        try dialogue.play("b> INFO stats → …query_buffer_limit_disconnections:1 … pubsub_messages_delivered:2 …")
        await server.stop()
    }

    @Test("ACL LOG merges only a user's refusals within a minute, and a second pause never weakens the first")
    func merging() {
        var log = AccessLog()
        for (user, time) in [(UInt8(1), Timestamp(0)), (2, 1), (1, 59_999), (2, 60_001)] {
            log.add(.init(reason: .key, context: .multi, object: [], user: [user], client: "", time: time), limit: 9)
        }
        #expect(log.entries.map(\.count) == [1, 2, 1])
        let node = RESPNode(settings: RESPSettings(), actions: LocalRESPServer.actions(), now: .zero)
        let pauses = [(UInt64(0), UInt64(9), true), (1, 5, false), (9, 12, false)].map { now, end, isAll in
            node.pause(RESPNode.Pause(until: Instant(nanoseconds: end), isAll: isAll), at: Instant(nanoseconds: now))
            return node.pause.map { "\($0.until.nanoseconds) \($0.isAll)" }
        }
        #expect(pauses == ["9 true", "9 true", "12 false"])
    }

    @Test("passwords, selectors and patterns stop working when they are taken away, and invalid users are refused")
    func withdrawnAccess() async throws {
        let server = try await LocalRESPServer.start()
        let name = String(repeating: "x", count: 256)
        let script = """
            AUTH x → -ERR AUTH <password> called… | ACL SETUSER ann on >one >two ~a:* +@all (~* +get) → OK
            b> AUTH ann one → OK | AUTH ann two → OK | AUTH ann x two → -ERR syntax error | GET b → nil
            SET b 1 → -NOPERM…keys… | SORT a:l BY w* → -ERR…denied… | SORT_RO a:l GET w* → -ERR…denied…
            MULTI → OK | SET y 1 → -NOPERM… | SET z 1 → -NOPERM… | DISCARD → OK
            a> ACL LOG 1 → [[count :1 reason key context multi object z … | ACL SETUSER ann <one clearselectors → OK
            b> GET b → -NOPERM… | AUTH ann one → -WRONGPASS… | a> ACL SETUSER ann off → OK
            b> AUTH ann two → -WRONGPASS… | HELLO 3 AUTH ann two → -WRONGPASS… | a> ACL SETUSER ann on nopass → OK
            ACL GETUSER ann → [flags [on nopass] passwords [] … | ACL SETUSER ann resetpass → OK
            b> AUTH ann two → -WRONGPASS… | a> ACL SETUSER ann reset → OK | ACL GETUSER ann → [flags [off] …-@all…
            ACL SETUSER ann #abc → -ERR…64… | ACL SETUSER ann #\(String(repeating: "A", count: 64)) → -ERR…64…
            ACL SETUSER "a b" → -ERR…spaces… | ACL SETUSER "" → -ERR a username… | ACL GENPASS 4097 → -ERR…
            ACL SETUSER \(name)x → -ERR a username… | ACL SETUSER \(name) → OK | ACL USERS → [ann default \(name)]
            ACL SETUSER ann\(String(repeating: " on", count: 10_001)) → -ERR too many rules…
            ACL SETUSER pat on nopass &m &n* +@all → OK | c> AUTH pat x → OK | PSUBSCRIBE m → [psubscribe m :1]
            PSUBSCRIBE n* → [psubscribe n* :2] | a> ACL SETUSER pat resetchannels &m &n? → OK | c> → end
            a> ACL SETUSER default >p → OK | d> PING → -NOAUTH… | a> ACL SETUSER default >q → OK | d> PING → -NOAUTH…
            """
        try Dialogue(server.port).play(script)
        await server.stop()
    }

    @Test("a stale list of users is ignored, and every kind of secret is redacted")
    func nodeState() {
        let node = RESPNode(settings: RESPSettings(), actions: LocalRESPServer.actions(), now: .zero)
        for rules in ["off", "on nopass"] {
            node.setUsers([RESPUserChange(name: RedisUser.defaultName, rules: Array(rules.utf8))], revision: 2)
        }
        #expect(!node.users.defaultUser.isOpen)
        for line in ["MIGRATE x", "SENTINEL SET m auth-user x", "CONFIG SET a-secret x", "CONFIG SET masteruser x"] {
            let words = line.split(separator: " ").map { Array($0.utf8) }
            #expect(CommandSecrets.redacted(words).last == Array("(redacted)".utf8), "\(line)")
        }
    }

    @Test("limits have their defaults and hold exactly, and what a client gives up is free again")
    func limits() async throws {
        var settings = RESPSettings()
        settings.channelBytes = 3
        settings.transactionBytes = 40
        settings.syncsOnDemand = false
        settings.patternsPerNode = 2
        settings.patternsPerConnection = 1
        let server = try await LocalRESPServer.start(settings: settings)
        let dialogue = Dialogue(server.port)
        let script = """
            CONFIG GET client-*-limit → [… normal 268435456 0 0 … 67108864] | CONFIG GET slowlog-* → [… 10000 … 128]
            CONFIG GET acllog-* tcp-keepalive tracking-* → [… 128 … 300 … 1000000] | SELECT 15 → OK
            SELECT 16 → -ERR DB index… | SELECT -1 → -ERR DB index… | CLIENT KILL DB -1 → -ERR… | WAIT 0 -1 → -ERR…
            WAITAOF 0 -1 1 → -ERR…positive | WAITAOF 1 0 1 → -ERR…log.sync… | PUBLISH abc x → :0
            CLIENT SETNAME \(String(repeating: "x", count: 4096)) → OK | SUBSCRIBE "" → -ERR invalid channel…
            CLIENT SETINFO lib-name \(String(repeating: "x", count: 257)) → -ERR… | PSUBSCRIBE abcd → -ERR pattern too…
            MULTI → OK | PING → QUEUED | PING → QUEUED | PING → -ERR transaction too large… | DISCARD → OK
            CONFIG SET slowlog-log-slower-than 0 slowlog-max-len 0 → OK | SLOWLOG LEN → :0
            CONFIG SET slowlog-max-len 9 → OK | RPUSH q 1 → :1 | BLPOP q 0 → [q 1] | SLOWLOG GET 1 → …[RPUSH q 1]…
            b> PSUBSCRIBE abc → [psubscribe abc :1] | PSUBSCRIBE q → -ERR…max_patterns,… | c> PSUBSCRIBE r → [p…
            d> PSUBSCRIBE s → -ERR…per_node | PSUBSCRIBE r → [p… | c> PUNSUBSCRIBE → [p… | PSUBSCRIBE s → -ERR…per_node
            d> PUNSUBSCRIBE → [p… | c> PSUBSCRIBE s → [psubscribe s :1]
            """
        try dialogue.play(script)
        #expect(try await server.onLoop { _, edge in edge.metrics.patternsRefused } == 3)
        server.node.adopt(MessageLimits(other: 1), restrictsDefaultUser: false)
        // The loop adopts the limits before it runs this.
        try await server.onLoop { _, _ in }
        try dialogue.play("PUBLISH c xy → …too large… | EVAL return(redis.call(unpack(ARGV))) 0 PUBLISH c xy → …large…")
        try await server.onLoop { broker, _ in broker.featureLevel = 1 }
        try dialogue.play("REPLCONF rdb-only 1 → OK | SYNC → -TRYAGAIN…")
        await server.stop()
    }

    @Test("a refused connection frees its place, overlong input ends one, and a drain moves only as many as it is told")
    func admission() async throws {
        var settings = RESPSettings()
        settings.maxClients = 2
        settings.queryBuffer = 1000
        let server = try await LocalRESPServer.start(settings: settings)
        let dialogue = Dialogue(server.port)
        try await server.onLoop { broker, _ in broker.bound(sessions: 1) }
        try dialogue.play("PING → PONG | b> → -ERR max number of clients reached")
        try await server.onLoop { broker, _ in broker.bound(sessions: 9) }
        try dialogue.play("c> INFO stats → … rejected_connections:1 …")
        let moved = try await server.onLoop { _, edge -> [Int] in
            edge.retire()
            let first = edge.move(1, within: .seconds(2))
            edge.serve()
            return [first, edge.move(9, within: .seconds(2))]
        }
        #expect(moved == [1, 0])
        try dialogue.play("→ end | c> PING → PONG")
        try dialogue.client("c").raw("*1\r\n$5000\r\n" + String(repeating: "x", count: 2000))
        try dialogue.play("c> → end")
        await server.stop()
    }

    @Test("each mode of CLIENT PAUSE holds back its commands, and the idle timeout counts from the last command")
    func pausesAndTimeout() async throws {
        let server = try await LocalRESPServer.start()
        let client = try RESPClient(server)
        #expect(client("CONFIG SET timeout 1000") == "OK")
        let unpausing = ["auth", "hello", "select", "client"]
        let rows = (["get", "set", "publish"] + unpausing).compactMap { RESPMetrics.commandNames.firstIndex(of: $0) }
        for (mode, wanted) in [("WRITE", [false, true, true]), ("", [true, true, true])] {
            #expect(client("CLIENT PAUSE 9000000 \(mode)") == "OK")
            let held = try await server.onLoop { _, edge in rows.map { edge.isPaused(edge.registry.rows[$0].traits) } }
            #expect(held == wanted + unpausing.map { _ in false })
        }
        let counts = try await server.onLoop { _, edge -> [Int] in
            guard let state = edge.session(at: 0)?.client, state.lastActivity > state.created else { return [] }
            return [UInt64(1000), 1001].map { seconds in
                edge.tick(now: state.lastActivity + .seconds(seconds), wall: edge.wall)
                return edge.metrics.connections
            }
        }
        #expect(counts == [1, 0])
        #expect(client.reply() == "end")
        await server.stop()
    }

    @Test("arguments are accepted up to their limits, and refused beyond them")
    func argumentLimits() async throws {
        let server = try await LocalRESPServer.start(roles: [.cluster])
        server.node.setTopology(ListenerRoleTests.topology(owners: [0]))
        let client = try RESPClient(server)
        let long = String(repeating: "x", count: 1024)
        for (name, most) in [("acllog-max-len", 100_000), ("slowlog-max-len", 1_000_000), ("tcp-keepalive", 32767)] {
            #expect(client("CONFIG SET \(name) \(most)") == "OK")
            #expect(client("CONFIG SET \(name) -1").hasSuffix("between 0 and \(most) inclusive"))
        }
        #expect(client("ACL GENPASS 4096").count == 1024)
        #expect(client("ACL GENPASS 1").count == 1)
        let script = """
            ACL SETUSER ann\(String(repeating: " on", count: 10_000)) → OK | ACL GENPASS 0 → -ERR… | ACL LOG -1 → []
            ACL SETUSER ann #\(String(repeating: "a", count: 65)) → -ERR…64… | ACL CAT x → -ERR Unknown category…
            CLIENT SETINFO lib-ver \(long.prefix(256)) → OK | CLIENT SETNAME !~ → OK | PING a b → -ERR wrong number…
            CLIENT PAUSE 0 → OK | CLIENT PAUSE 0 ALL x → -ERR… | CLIENT UNBLOCK 9 x → -ERR… | HELLO 1 → -NOPROTO…
            CLIENT UNBLOCK 9 ERROR x → -ERR… | REPLCONF ack → -ERR syntax… | REPLCONF rdb-format x → -ERR rdb-format…
            CONFIG SET maxclients 1 → OK | CONFIG SET slowlog-log-slower-than -2 → -ERR… | SELECT 0 → OK
            CONFIG SET client-output-buffer-limit "x 0 0 0" → -ERR… | BGSAVE SCHEDULE x → -ERR…
            CONFIG SET client-output-buffer-limit "normal 0 0 -1" → -ERR… | BGSAVE SCHEDULE → Background…
            CONFIG SET client-output-buffer-limit "normal 0 0 0" → OK | CLUSTER FAILOVER FORCE x → -ERR syntax…
            CLUSTER COUNTKEYSINSLOT 0 → :0 | CLUSTER COUNTKEYSINSLOT 16383 → :0 | CLUSTER GETKEYSINSLOT 0 0 → []
            CLUSTER COUNTKEYSINSLOT -1 → -ERR Invalid or… | CLUSTER GETKEYSINSLOT 0 -1 → -ERR Invalid number…
            INVALIDATE c MATCH \(long) → -ERR no …has this name… | INVALIDATE c MATCH \(long)x → -ERR…longer than 1024…
            INVALIDATE c MATCH a? → -ERR the only wildcard… | INVALIDATE c MATCH a MATCH b → -ERR syntax…
            """
        try Dialogue(server.port).play(script)
        await server.stop()
    }

    @Test("INFO counts buffers, writes, disconnections, awaited keys, and each command of a refused batch")
    func clientFigures() async throws {
        let server = try await LocalRESPServer.start(roles: [.cluster])
        let dialogue = Dialogue(server.port)
        try await server.onLoop { _, edge in
            edge.metrics.slowNormal = 1
            edge.metrics.slowSubscribers = 2
            edge.metrics.unknownOutcomes = 5
        }
        let script = """
            ECHO 0123456789 → 0123456789 | PING → PONG
            INFO clients → … maxclients:10000 client_recent_max_input_buffer:18 client_recent_max_output_buffer:17 …
            INFO stats → …writes_processed:3 …output_buffer_limit_disconnections:3 …outcome_disconnections:5 …
            b> SSUBSCRIBE s → … | PSUBSCRIBE p → … | PSUBSCRIBE q → … | c> *x → -ERR Protocol error…
            a> INFO → … pubsub_clients:1 … pubsub_channels:0 pubsub_patterns:2 pubsubshard_channels:1 …
            PUBSUB NUMPAT → :2 | XGROUP CREATE s g 0 MKSTREAM → OK
            """
        try dialogue.play(script)
        #expect(try await server.onLoop { _, edge in edge.metrics.protocolErrors } == 1)
        try dialogue.client("d").send("BLPOP {q}1 {q}2 0")
        try dialogue.client("e").send("XREADGROUP GROUP g c BLOCK 0 STREAMS s >")
        let client = try dialogue.client("a")
        _ = (0..<20_000).contains { _ in field(client("INFO clients"), "total_blocking_keys") == "3" }
        try dialogue.play("INFO clients → … total_blocking_keys:3 …_on_nokey:1 | CLIENT LIST FLAGS b → …cmd=blpop…")
        try await server.onLoop { broker, _ in broker.failure = .noQuorum }
        client.raw("SET a 1\r\nSET a 2\r\n")
        try dialogue.play("→ -CLUSTERDOWN… | → -CLUSTERDOWN… | INFO commandstats → …_set:calls=0,…rejected_calls=2,…")
        #expect(field(client("INFO errorstats"), "errorstat_CLUSTERDOWN") == "count=2")
        await server.stop()
    }

    @Test("SLOWLOG begins at its threshold, it and ACL LOG show ten entries, and ages and pauses follow the clock")
    func logsAndTimes() async throws {
        var settings = RESPSettings()
        settings.slowerThan = 900_000_000
        let server = try await LocalRESPServer.start(settings: settings)
        let client = try RESPClient(server)
        for number in 0...10 { _ = client("AUTH u\(number) x") }
        #expect(client("CLIENT PAUSE 9000000 WRITE") == "OK")
        let seen = try await server.onLoop { _, edge -> String in
            guard let connection = edge.session(at: 0) else { return "" }
            let start = connection.client.lastActivity
            var text = ""
            for time: UInt64 in [8_999_999, 9_000_000] {
                edge.tick(now: start + Interval.milliseconds(time), wall: 7000)
                text += edge.pause == nil ? "free " : "paused "
            }
            // The end of the pause has read the real clocks.
            edge.tick(now: start, wall: 7000)
            for _ in 0...10 { connection.noteSlow(900_000_000, [[97]]) }
            connection.noteSlow(899_999_999, [[98]])
            for name in ["AUTH", "HELLO"] { connection.noteSlow(900_000_000, [Array(name.utf8)]) }
            connection.client.recordActivity(at: connection.client.created + Interval.seconds(30))
            edge.tick(now: connection.client.created + Interval.seconds(90), wall: 7000)
            return text + connection.description
        }
        #expect(seen.hasPrefix("paused free "))
        #expect(seen.contains(" age=90 idle=60 "))
        let slow = client("SLOWLOG GET")
        let refused = client("ACL LOG")
        #expect(slow.hasPrefix("[[:10 :7 :900000000 [a] "))
        #expect(slow.contains("[:1 :7 "))
        #expect(!slow.contains("[:0 "))
        #expect(refused.contains("username u1 "))
        #expect(!refused.contains("username u0 "))
        let longest = [[UInt8]](repeating: [UInt8](repeating: 97, count: 128), count: 32)
        #expect(RESPConnection.shortened(longest) == longest)
        await server.stop()
    }
}
