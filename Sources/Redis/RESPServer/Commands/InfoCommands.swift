import Keys
import Primitives
import RESP

/// The statistics of key partitions (`.statistics`), summed.
struct KeyspaceTotals {
    var hits: Int64 = 0
    var misses: Int64 = 0
    var expired: Int64 = 0
    var evicted: Int64 = 0
    var changes: Int64 = 0
    var waiters: Int64 = 0
    var maxMemory: Int64 = 0
    var policy = "noeviction"
    /// The estimated memory of the keys.
    var memory: Int64 = 0
    /// Keys, and keys that expire, by database.
    var databases: [(keys: Int64, expires: Int64)] = Array(repeating: (0, 0), count: 16)
    /// Hashes with expiring fields, by database.
    var volatileHashes = [Int64](repeating: 0, count: 16)
    var expiredFields: Int64 = 0
    var scripts: Int64 = 0

    mutating func add(_ reply: [UInt8]) {
        let elements = ReplyScanner.elements(reply) ?? []
        let numbers = elements.map { ReplyScanner.integer(Array(reply[$0])) ?? 0 }
        guard numbers.count >= 9 else { return }
        hits &+= numbers[0]
        misses &+= numbers[1]
        expired &+= numbers[2]
        evicted &+= numbers[3]
        changes &+= numbers[4]
        waiters &+= numbers[5]
        maxMemory = numbers[6]
        policy = String(decoding: ReplyScanner.bulk(reply[elements[7]]) ?? [], as: UTF8.self)
        memory &+= numbers[8]
        for (database, index) in stride(from: 9, to: numbers.count - 1, by: 2).enumerated() where database < 16 {
            databases[database].keys &+= numbers[index]
            databases[database].expires &+= numbers[index + 1]
        }
        // Owners before version 0.4.0 send no more.
        let rest = Array(numbers.dropFirst(9 + 2 * databases.count))
        guard rest.count >= 2 + databases.count else { return }
        expiredFields &+= rest[0]
        // SCRIPT LOAD reaches every partition.
        scripts = max(scripts, rest[1])
        for database in databases.indices { volatileHashes[database] &+= rest[2 + database] }
    }
}

/// The keys that blocked clients wait for, each with its database as the first byte.
private struct AwaitedKeys: Sendable {
    private(set) var all: Set<[UInt8]> = []
    /// Those whose removal ends a wait.
    private(set) var ofGroups: Set<[UInt8]> = []

    mutating func add(_ connection: RESPConnection) {
        guard let batch = connection.pipeline.blockedBatch, let call = batch.calls.first else { return }
        let command = connection.registry.commands[batch.rows[0]]
        for position in command.keyPositions(call) ?? [] where position.flags.contains(.access) {
            let key = [UInt8(connection.client.database)] + call[position.index]
            all.insert(key)
            if command.name == "xreadgroup" { ofGroups.insert(key) }
        }
    }
}

/// What the operating system reports about this process.
package struct ProcessStatistics: Sendable {
    package var residentBytes: UInt64 = 0
    package var peakBytes: UInt64 = 0
    package var totalMemory: UInt64 = 0
    package var userSeconds = 0.0
    package var systemSeconds = 0.0

    package init() {}
}

/// The INFO command.
extension CommandContext {
    private static let sections = [
        "server", "clients", "memory", "persistence", "stats", "replication", "cpu", "modules", "errorstats", "cluster",
        "keyspace",
    ]
    private static let moreSections = ["commandstats", "latencystats"]

    func info(_ arguments: [[UInt8]]) {
        var wanted: [String] = []
        for argument in arguments.dropFirst() {
            switch String(decoding: argument, as: UTF8.self).lowercased() {
            case "default": wanted += CommandContext.sections
            case "all", "everything": wanted += CommandContext.sections + CommandContext.moreSections
            case let name: wanted.append(name)
            }
        }
        if arguments.count == 1 { wanted = CommandContext.sections }
        if listenerRole.kind == .sentinel, arguments.count == 1 || wanted.count > 2 { wanted.append("sentinel") }
        let order =
            CommandContext.sections + CommandContext.moreSections + (listenerRole.kind == .sentinel ? ["sentinel"] : [])
        let chosen = order.filter { wanted.contains($0) }
        askShards { shard in
            var metrics = shard.metrics
            metrics.trackers = shard.tracking.clientCount
            metrics.trackedKeys = shard.tracking.keyCount
            metrics.trackedItems = shard.tracking.itemCount
            metrics.trackedPrefixes = shard.tracking.prefixCount
            var awaited = AwaitedKeys()
            if metrics.blocked > 0, chosen.contains("clients") {
                for client in shard.clients.values { awaited.add(client) }
            }
            return (metrics: metrics, awaited: awaited)
        } then: { all in
            var sum = all[0].metrics
            for other in all.dropFirst() { sum.add(other.metrics) }
            sum.awaitedKeys = (Set(all.flatMap(\.awaited.all)).count, Set(all.flatMap(\.awaited.ofGroups)).count)
            self.infoFromKeys(chosen, sum)
        }
    }

    private func infoFromKeys(_ sections: [String], _ metrics: RESPMetrics) {
        let needsKeys = !Set(sections).isDisjoint(with: ["keyspace", "memory", "stats"])
        guard needsKeys, listenerRole.kind != .sentinel else {
            return writeInfo(sections, metrics, KeyspaceTotals())
        }
        ask(listenerRole.partitions, batch([Array(".statistics".utf8)]), isReadOnly: true, isLenient: true) { replies in
            var figures = KeyspaceTotals()
            for reply in replies { figures.add(reply) }
            self.writeInfo(sections, metrics, figures)
        }
    }

    private func writeInfo(_ sections: [String], _ metrics: RESPMetrics, _ keys: KeyspaceTotals) {
        var text = ""
        for name in sections {
            if !text.isEmpty { text += "\r\n" }
            text += section(name, metrics, keys)
        }
        reply.verbatim(text)
        completeCommand()
    }

    private func section(_ name: String, _ metrics: RESPMetrics, _ keys: KeyspaceTotals) -> String {
        var rows: [(String, String)]
        switch name {
        case "server": rows = serverRows
        case "clients": rows = clientRows(metrics)
        case "memory": rows = memoryRows(keys)
        case "persistence": rows = persistenceRows
        case "stats": rows = statsRows(metrics, keys)
        case "replication": rows = replicationRows
        case "cpu": rows = cpuRows
        case "errorstats":
            rows = metrics.errors.sorted { $0.key < $1.key }.map { ("errorstat_\($0.key)", "count=\($0.value)") }
        case "cluster": rows = [("cluster_enabled", listenerRole.kind == .cluster ? "1" : "0")]
        case "keyspace": rows = keyspaceRows(keys)
        case "commandstats": rows = commandRows(metrics)
        case "latencystats": rows = latencyRows(metrics)
        case "sentinel": rows = sentinelRows
        default: rows = []
        }
        let title = name == "cpu" ? "CPU" : name.prefix(1).uppercased() + name.dropFirst()
        return "# \(title)\r\n" + rows.map { "\($0.0):\($0.1)\r\n" }.joined()
    }

    private var serverRows: [(String, String)] {
        let up = (shard.now - shard.node.started).milliseconds / 1000
        return [
            ("redis_version", RedisVersion.text), ("server_name", "vencejo"),
            ("vencejo_version", settings.version), ("vencejo_cluster_id", shard.node.topology?.cluster ?? ""),
            ("vencejo_standby", shard.node.topology?.isStandby == true ? "1" : "0"),
            ("redis_git_sha1", "00000000"), ("redis_git_dirty", "0"),
            ("redis_build_id", String(settings.runID.prefix(16))), ("redis_mode", listenerRole.mode), ("os", "Linux"),
            ("arch_bits", "64"), ("multiplexing_api", "epoll"),
            ("process_id", String(settings.processID)),
            ("process_supervised", "no"), ("run_id", settings.runID), ("tcp_port", String(listenerRole.listener.port)),
            ("server_time_usec", String(shard.wall * 1000)), ("uptime_in_seconds", String(up)),
            ("uptime_in_days", String(up / 86400)), ("hz", "100"), ("configured_hz", "100"),
            ("lru_clock", String(shard.wall / 1000 & 0xFFFFFF)), ("executable", "vencejo"), ("config_file", ""),
            ("io_threads_active", "0"), ("node_name", settings.nodeName),
        ]
    }

    private func clientRows(_ metrics: RESPMetrics) -> [(String, String)] {
        [
            ("connected_clients", String(metrics.connections)), ("cluster_connections", "0"),
            ("maxclients", String(settings.maxClients)),
            ("client_recent_max_input_buffer", String(metrics.largestInput)),
            ("client_recent_max_output_buffer", String(metrics.largestOutput)),
            ("blocked_clients", String(metrics.blocked)), ("tracking_clients", String(metrics.trackers)),
            ("pubsub_clients", String(metrics.subscribers)), ("total_blocking_keys", String(metrics.awaitedKeys.all)),
            ("total_blocking_keys_on_nokey", String(metrics.awaitedKeys.ofGroups)),
        ]
    }

    private func memoryRows(_ keys: KeyspaceTotals) -> [(String, String)] {
        let process = shard.node.actions.process()
        return [
            ("used_memory", String(keys.memory)),
            ("used_memory_human", CommandContext.human(UInt64(clamping: keys.memory))),
            ("used_memory_rss", String(process.residentBytes)),
            ("used_memory_rss_human", CommandContext.human(process.residentBytes)),
            ("used_memory_peak", String(process.peakBytes)),
            ("used_memory_peak_human", CommandContext.human(process.peakBytes)),
            ("total_system_memory", String(process.totalMemory)),
            ("total_system_memory_human", CommandContext.human(process.totalMemory)), ("used_memory_lua", "0"),
            ("used_memory_scripts", "0"), ("maxmemory", String(keys.maxMemory)),
            ("maxmemory_human", CommandContext.human(UInt64(clamping: keys.maxMemory))),
            ("maxmemory_policy", keys.policy), ("mem_not_counted_for_evict", "0"), ("mem_allocator", "libc"),
            ("active_defrag_running", "0"),
            ("lazyfree_pending_objects", "0"), ("lazyfreed_objects", "0"),
            ("number_of_cached_scripts", String(keys.scripts)),
        ]
    }

    static func human(_ bytes: UInt64) -> String {
        let units: [(UInt64, String)] = [(1 << 40, "T"), (1 << 30, "G"), (1 << 20, "M"), (1 << 10, "K")]
        for (size, letter) in units where bytes >= size {
            let hundredths = (Double(bytes) / Double(size) * 100).rounded()
            return fixed(hundredths / 100, places: 2) + letter
        }
        return "\(bytes)B"
    }

    /// Formats a number with the given number of decimals.
    static func fixed(_ value: Double, places: Int) -> String {
        var scale = 1.0
        for _ in 0..<places { scale *= 10 }
        let scaled = (value * scale).rounded()
        guard scaled.isFinite, scaled.magnitude < 9e15 else { return "0" }
        let digits = String(Int64(scaled.magnitude))
        let padded = String(repeating: "0", count: max(0, places + 1 - digits.utf8.count)) + digits
        let sign = scaled < 0 ? "-" : ""
        return places == 0 ? sign + padded : "\(sign)\(padded.dropLast(places)).\(padded.suffix(places))"
    }

    private func statsRows(_ metrics: RESPMetrics, _ keys: KeyspaceTotals) -> [(String, String)] {
        let (channels, patterns) = (shard.node.nameCount(.channel), shard.node.nameCount(.pattern))
        return [
            ("total_connections_received", String(metrics.connectionsTotal)),
            ("total_commands_processed", String(metrics.commandsTotal)),
            ("instantaneous_ops_per_sec", String(metrics.commandsPerSecond)),
            ("total_net_input_bytes", String(metrics.bytesIn)), ("total_net_output_bytes", String(metrics.bytesOut)),
            ("rejected_connections", String(metrics.rejectedConnections)), ("sync_full", "0"), ("sync_partial_ok", "0"),
            ("sync_partial_err", "0"), ("expired_keys", String(keys.expired)), ("evicted_keys", String(keys.evicted)),
            ("expired_subkeys", String(keys.expiredFields)), ("expired_fields", String(keys.expiredFields)),
            ("evicted_clients", "0"), ("keyspace_hits", String(keys.hits)), ("keyspace_misses", String(keys.misses)),
            ("pubsub_channels", String(channels)), ("pubsub_patterns", String(patterns)),
            ("pubsubshard_channels", String(shard.node.nameCount(.shard))), ("latest_fork_usec", "0"),
            ("total_forks", "0"),
            ("migrate_cached_sockets", "0"), ("tracking_total_keys", String(metrics.trackedKeys)),
            ("tracking_total_items", String(metrics.trackedItems)),
            ("tracking_total_prefixes", String(metrics.trackedPrefixes)), ("unexpected_error_replies", "0"),
            ("total_error_replies", String(metrics.errorsTotal)),
            ("total_writes_processed", String(metrics.flushes)),
            ("client_query_buffer_limit_disconnections", String(metrics.queryBufferOverflows)),
            ("client_output_buffer_limit_disconnections", String(metrics.slowNormal + metrics.slowSubscribers)),
            ("commands_cache", String(metrics.commandsByUse[RESPMetrics.Use.cache.rawValue])),
            ("commands_pubsub", String(metrics.commandsByUse[RESPMetrics.Use.pubsub.rawValue])),
            ("pubsub_messages_delivered", String(metrics.deliveries)),
            ("unknown_outcome_disconnections", String(metrics.unknownOutcomes)),
            ("big_key_replies", String(metrics.bigReplies)),
        ]
    }

    private var cpuRows: [(String, String)] {
        let process = shard.node.actions.process()
        return [
            ("used_cpu_sys", CommandContext.fixed(process.systemSeconds, places: 6)),
            ("used_cpu_user", CommandContext.fixed(process.userSeconds, places: 6)),
            ("used_cpu_sys_children", "0.000000"), ("used_cpu_user_children", "0.000000"),
        ]
    }

    private func keyspaceRows(_ keys: KeyspaceTotals) -> [(String, String)] {
        keys.databases.enumerated().filter { $0.element.keys > 0 }.map { number, figures in
            // Older exporters expect exactly three values, so the fourth only appears where fields expire.
            let hashes = keys.volatileHashes[number]
            let volatile = hashes > 0 ? ",keys_with_volatile_items=\(hashes)" : ""
            return ("db\(number)", "keys=\(figures.keys),expires=\(figures.expires),avg_ttl=0\(volatile)")
        }
    }

    private func commandRows(_ metrics: RESPMetrics) -> [(String, String)] {
        var rows: [(String, String)] = []
        for (row, count) in metrics.commands.enumerated() where count.calls + count.rejected > 0 {
            let each = count.calls == 0 ? 0 : Double(count.microseconds) / Double(count.calls)
            rows.append(
                (
                    "cmdstat_\(registry.commands[row].name)",
                    "calls=\(count.calls),usec=\(count.microseconds),"
                        + "usec_per_call=\(CommandContext.fixed(each, places: 2)),"
                        + "rejected_calls=\(count.rejected),failed_calls=\(count.failed)"
                )
            )
        }
        return rows
    }

    /// Percentiles are upper bounds, because calls are counted in buckets that are powers of two.
    private func latencyRows(_ metrics: RESPMetrics) -> [(String, String)] {
        var rows: [(String, String)] = []
        for (row, count) in metrics.commands.enumerated() where count.calls > 0 {
            let total = count.durations.reduce(UInt64(0)) { $0 + UInt64($1) }
            let parts = [("p50", 0.5), ("p99", 0.99), ("p99.9", 0.999)].map { name, share in
                var sum: UInt64 = 0
                var bucket = 0
                while bucket < 31 {
                    sum += UInt64(count.durations[bucket])
                    if Double(sum) >= Double(total) * share { break }
                    bucket += 1
                }
                return "\(name)=\(UInt64(1) << UInt64(bucket)).000"
            }
            rows.append(
                ("latency_percentiles_usec_\(registry.commands[row].name)", parts.joined(separator: ","))
            )
        }
        return rows
    }

    private var sentinelRows: [(String, String)] {
        let topology = shard.node.topology
        let replicas = topology?.partitions.first?.replicas.count ?? 0
        let master = topology?.master.map { "\($0.host):\($0.port)" } ?? ":0"
        return [
            ("sentinel_masters", "1"), ("sentinel_tilt", "0"), ("sentinel_running_scripts", "0"),
            ("sentinel_scripts_queue_length", "0"), ("sentinel_simulate_failure_flags", "0"),
            (
                "master0",
                "name=\(settings.masterName),status=\(topology?.master == nil ? "odown" : "ok"),address=\(master),"
                    + "slaves=\(replicas),sentinels=\(topology?.nodes.count ?? 1)"
            ),
        ]
    }
}
