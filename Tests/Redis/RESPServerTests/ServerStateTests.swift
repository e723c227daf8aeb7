import Hubs
import LocalRESP
import Locks
import Primitives
import RESPServer
import Rooms
import TestKit
import Testing

@Suite("What the RESP server says of itself, and its settings", .ownThread)
struct ServerStateTests {
    @Test("INFO has the fields that clients and the exporter parse, by section")
    func info() async throws {
        let server = try await LocalRESPServer.start()
        let client = try RESPClient(server)
        _ = client("SET a 1")
        _ = client("GET a")
        _ = client("GET b")
        _ = client("LPUSH a 1")
        let all = client("INFO all")
        for name in [
            "redis_version", "vencejo_version", "redis_mode", "run_id", "arch_bits", "tcp_port", "uptime_in_seconds",
            "process_id", "connected_clients", "blocked_clients", "maxclients", "used_memory", "used_memory_human",
            "used_memory_rss", "used_memory_peak", "maxmemory", "maxmemory_policy", "loading",
            "rdb_last_save_time", "rdb_last_bgsave_status", "aof_enabled", "aof_last_write_status",
            "total_connections_received", "total_commands_processed", "instantaneous_ops_per_sec",
            "total_net_input_bytes", "total_net_output_bytes", "rejected_connections", "expired_keys", "evicted_keys",
            "keyspace_hits", "keyspace_misses", "pubsub_channels", "pubsub_patterns", "pubsubshard_channels",
            "latest_fork_usec", "total_error_replies", "role", "connected_slaves", "master_repl_offset",
            "repl_backlog_size", "used_cpu_sys", "used_cpu_user", "cluster_enabled", "cmdstat_get",
            "latency_percentiles_usec_get", "errorstat_WRONGTYPE", "db0",
        ] { #expect(field(all, name) != nil, "\(name)") }
        #expect(field(all, "keyspace_hits") == "1")
        #expect(field(all, "keyspace_misses") == "1")
        #expect(field(all, "db0") == "keys=1,expires=0,avg_ttl=0")
        #expect(field(all, "cmdstat_lpush")?.contains("failed_calls=1") == true)
        #expect(field(client("INFO"), "cmdstat_get") == nil)
        #expect(client("INFO CPU").hasPrefix("# CPU"))
        #expect(client("CONFIG RESETSTAT") == "OK")
        #expect(field(client("INFO stats"), "keyspace_hits") == "0")
        await server.stop()
    }

    @Test("CONFIG SET maxmemory and maxmemory-policy take effect and show in INFO memory")
    func memory() async throws {
        let server = try await LocalRESPServer.start()
        let client = try RESPClient(server)
        let info = client("INFO memory")
        #expect(field(info, "maxmemory_policy") == "noeviction")
        #expect(field(info, "maxmemory") == "0")
        // Set the limit slightly above the current usage, as applications do.
        let used = try #require(field(info, "used_memory").flatMap { Int($0) })
        #expect(client("CONFIG SET maxmemory \(used + 100 * 1024)") == "OK")
        var count = 0
        while count < 10_000, client("SET key\(count) value") == "OK" { count += 1 }
        #expect(count > 100)
        #expect(count < 10_000)
        #expect(client("SET one more") == "-OOM command not allowed when used memory > 'maxmemory'.")
        let full = try #require(field(client("INFO memory"), "used_memory").flatMap { Int($0) })
        #expect(full > used + 100 * 1024)
        #expect(full < used + 101 * 1024)
        #expect(client("GET key0") == "value")
        #expect(client("MULTI") == "OK")
        #expect(client("SET one more") == "QUEUED")
        #expect(client("EXEC").hasPrefix("-EXECABORT Transaction discarded because of: OOM"))
        #expect(client("CONFIG SET maxmemory-policy allkeys-lru") == "OK")
        for number in 0..<count { #expect(client("SET other\(number) value") == "OK") }
        let after = try #require(field(client("INFO memory"), "used_memory").flatMap { Int($0) })
        #expect(after < used + 101 * 1024)
        var size = ""
        var evicted = 0
        // Eviction is gradual, and continues between two commands.
        while client("DBSIZE") != size {
            size = client("DBSIZE")
            evicted = try #require(field(client("INFO stats"), "evicted_keys").flatMap { Int($0) })
        }
        #expect(evicted >= count)
        #expect(size == ":\(2 * count - evicted)")
        await server.stop()
    }

    @Test("CONFIG SET refuses changes that would have no effect, but accepts the current value")
    func configWithoutEffect() async throws {
        var settings = RESPSettings()
        settings.appendfsync = "everysec"
        let server = try await LocalRESPServer.start(settings: settings)
        let client = try RESPClient(server)
        func set(_ name: String, _ value: String) -> String {
            client.call(["CONFIG", "SET", name, value].map { Array($0.utf8) })
        }
        // What frameworks and test suites set at startup.
        for (name, value) in [
            ("save", ""), ("appendonly", "YES"), ("appendfsync", "everysec"), ("stop-writes-on-bgsave-error", "no"),
            ("notify-keyspace-events", "Ex"), ("protected-mode", "no"), ("auto-aof-rewrite-min-size", "64mb"),
            ("list-compress-depth", "1"),
        ] { #expect(set(name, value) == "OK", "\(name)") }
        for (name, value) in [
            ("save", "60 1"), ("appendonly", "no"), ("appendfsync", "always"), ("hz", "50"), ("loglevel", "debug"),
            ("min-replicas-to-write", "1"),
        ] {
            #expect(
                set(name, value)
                    == "-ERR CONFIG SET failed (possibly related to argument '\(name)') - can't set immutable config"
            )
        }
        #expect(set("requirepass", "x").contains("use ACL SETUSER default"))
        #expect(client("CONFIG GET append*").contains("appendfsync everysec appendonly yes"))
        await server.stop()
    }

    /// A fake disk that the test controls.
    private final class Disk: Sendable {
        struct State {
            var outcome = RESPSaveOutcome.done
            var report = RESPPersistence(lastSave: 1_700_000_000_000)
            var held: [@Sendable (RESPSaveOutcome) -> Void] = []
        }

        let state = Lock(State())

        var actions: RESPActions {
            RESPActions(
                save: { waitsForEnd, done in
                    let outcome = self.state.withLock { state -> RESPSaveOutcome? in
                        guard waitsForEnd, state.outcome == .done else { return state.outcome }
                        state.held.append(done)
                        return nil
                    }
                    if let outcome { done(outcome) }
                },
                process: { ProcessStatistics() },
                persistence: { self.state.withLock { $0.report } },
                digest: { $0 }
            )
        }
    }

    @Test("SAVE replies when the keys are on disk, BGSAVE when saving has started; both report failures")
    func saving() async throws {
        let disk = Disk()
        let server = try await LocalRESPServer.start(actions: disk.actions)
        let client = try RESPClient(server)
        #expect(client("LASTSAVE") == ":1700000000")
        #expect(client("BGSAVE") == "Background saving started")
        #expect(client("BGSAVE nope") == "-ERR syntax error")
        client.send("SAVE")
        while disk.state.withLock({ $0.held.isEmpty }) { try await Task.sleep(for: .milliseconds(1)) }
        #expect(client.isSilent)
        disk.state.withLock { $0.held.removeFirst() }(.done)
        #expect(client.reply() == "OK")
        disk.state.withLock { $0.outcome = .nothingHere }
        for command in ["SAVE", "BGSAVE", "BGREWRITEAOF"] {
            #expect(client(command) == "-ERR this node has no replica of the keys to save: use a node that has one")
        }
        disk.state.withLock { $0.outcome = .failed }
        #expect(client("SAVE").hasPrefix("-ERR the keys could not be saved"))
        disk.state.withLock {
            $0.report = RESPPersistence(
                savingFor: 3000,
                lastSave: 1_700_000_000_000,
                isLastSaveGood: false,
                changes: 12,
                isLogWritten: false
            )
        }
        #expect(client("BGSAVE") == "-ERR Background save already in progress")
        let info = client("INFO persistence")
        for (name, value) in [
            ("rdb_bgsave_in_progress", "1"), ("rdb_current_bgsave_time_sec", "3"), ("rdb_last_bgsave_status", "err"),
            ("rdb_last_save_time", "1700000000"), ("rdb_changes_since_last_save", "12"),
            ("aof_last_write_status", "err"),
        ] { #expect(field(info, name) == value, "\(name)") }
        await server.stop()
    }

    @Test("a command that not all members of the cluster can apply is refused with the level that it needs")
    func levels() async throws {
        let server = try await LocalRESPServer.start()
        let client = try RESPClient(server)
        // A hash as Redis 6.2 dumps it.
        let words =
            [Array("RESTORE".utf8), [107], [48]] + [
                [
                    0x0d, 0x18, 0x18, 0, 0, 0, 0x13, 0, 0, 0, 4, 0, 0, 1, 0x66, 3, 1, 0x76, 3, 1, 0x6e, 3, 0xc0, 0x2c,
                    1,
                    0xff, 9, 0, 0x68, 9, 0x2a, 0xd1, 0xe5, 0xc5, 0x87, 0x0b,
                ]
            ]
        try await server.onLoop { broker, _ in broker.featureLevel = 1 }
        let refusal = "-TRYAGAIN 'restore' with this value needs feature level 2, and the cluster has agreed on 1"
        #expect(client.call(words).hasPrefix(refusal))
        #expect(client("SET a 1") == "OK")
        #expect(client("MULTI") == "OK")
        #expect(client.call(words).hasPrefix(refusal))
        #expect(client("EXEC").hasPrefix("-EXECABORT"))
        try await server.onLoop { broker, _ in broker.featureLevel = 2 }
        #expect(client.call(words) == "OK")
        #expect(client("HGET k n") == "300")
        await server.stop()
    }

    @Test("CONFIG supports patterns, atomic updates and size units, and changes take effect")
    func config() async throws {
        let server = try await LocalRESPServer.start()
        let client = try RESPClient(server)
        #expect(client("CONFIG SET maxmemory 1gb maxmemory-policy allkeys-lru") == "OK")
        #expect(
            client("CONFIG GET maxmemory maxmemory-policy") == "[maxmemory-policy allkeys-lru maxmemory 1073741824]"
        )
        #expect(client("CONFIG SET maxmemory-policy allkeys-mru").contains("must be one of the following"))
        #expect(client("CONFIG SET maxclients 77 hash-max-listpack-entries nope").hasPrefix("-ERR CONFIG SET failed"))
        #expect(client("CONFIG GET maxclients") == "[maxclients 10000]")
        #expect(client("CONFIG SET nope 1") == "-ERR Unknown option or number of arguments for CONFIG SET - 'nope'")
        #expect(client("CONFIG SET port 1").contains("can't set immutable config"))
        #expect(client("CONFIG GET nothing-such") == "[]")
        for pair in ["slowlog-log-slower-than 5", "timeout 100", "tcp-keepalive 60"] {
            #expect(client("CONFIG SET \(pair)") == "OK")
            #expect(client("CONFIG GET \(pair.split(separator: " ")[0])") == "[\(pair)]")
        }
        #expect(client("CONFIG SET client-output-buffer-limit pubsub").hasPrefix("-ERR"))
        #expect(
            client.call([
                Array("config".utf8), Array("set".utf8), Array("client-output-buffer-limit".utf8),
                Array("pubsub 1mb 0 0".utf8),
            ]) == "OK"
        )
        #expect(client("CONFIG GET client-output-buffer-limit").contains("pubsub 1048576 0 0"))
        #expect(client("CONFIG SET list-max-ziplist-size 5") == "OK")
        #expect(client("CONFIG GET list-max-listpack-size") == "[list-max-listpack-size 5]")
        await server.stop()
    }

    @Test("SLOWLOG lists slow commands up to its maximum length")
    func slowlog() async throws {
        var settings = RESPSettings()
        settings.slowerThan = 0
        settings.slowlogLength = 3
        let server = try await LocalRESPServer.start(settings: settings)
        let client = try RESPClient(server)
        for number in 0..<5 { _ = client("SET k\(number) v") }
        #expect(client("SLOWLOG LEN") == ":3")
        let listed = client("SLOWLOG GET 10")
        #expect(listed.contains("[SET k4 v]"))
        #expect(!listed.contains("[SET k0 v]"))
        #expect(client("CONFIG SET slowlog-log-slower-than -1") == "OK")
        #expect(client("SLOWLOG RESET") == "OK")
        #expect(client("SLOWLOG LEN") == ":0")
        await server.stop()
    }
}
