import Keys
import Primitives
import RESP

/// A CONFIG parameter that belongs to the node, not to the keyspace.
struct ConfigParameter: Sendable {
    enum Kind: Sendable {
        case memory
        case boolean
        case integer(ClosedRange<Int64>)
        case outputLimits
        /// CONFIG SET cannot change it: the node's configuration determines the value, or there is no such choice here.
        case fixed
    }

    var name: String
    var kind: Kind
    /// The value to show if no setting provides one.
    var standard = ""

    /// First the parameters that can be set, then the fixed ones, whose values describe this server. Many
    /// applications set a fixed parameter at startup (`save ""`, `appendonly yes`). That succeeds if the value does not
    /// change.
    static let all: [ConfigParameter] =
        [
            ConfigParameter(name: "acllog-max-len", kind: .integer(0...100_000)),
            ConfigParameter(name: "big-key-bytes", kind: .memory),
            ConfigParameter(name: "big-key-elements", kind: .integer(0...Int64(Int32.max))),
            ConfigParameter(name: "client-output-buffer-limit", kind: .outputLimits),
            ConfigParameter(name: "client-query-buffer-limit", kind: .memory),
            ConfigParameter(name: "maxclients", kind: .integer(1...Int64(UInt32.max))),
            ConfigParameter(name: "slowlog-log-slower-than", kind: .integer(-1...Int64.max)),
            ConfigParameter(name: "slowlog-max-len", kind: .integer(0...1_000_000)),
            ConfigParameter(name: "tcp-keepalive", kind: .integer(0...Int64(Int16.max))),
            ConfigParameter(name: "timeout", kind: .integer(0...Int64(Int32.max))),
            ConfigParameter(name: "tracking-table-max-keys", kind: .integer(0...Int64.max)),
        ]
        + inert
        + fixed.split(separator: "\n").map { line in
            let parts = line.split(separator: " ", maxSplits: 1)
            return ConfigParameter(
                name: String(parts[0]),
                kind: .fixed,
                standard: parts.count > 1 ? String(parts[1]) : ""
            )
        }

    /// These tune mechanisms of Redis that have no counterpart here, and promise nothing about data. They accept any
    /// valid value.
    private static let inert: [ConfigParameter] =
        [
            ConfigParameter(name: "busy-reply-threshold", kind: .integer(0...Int64.max), standard: "5000"),
            ConfigParameter(name: "list-compress-depth", kind: .integer(0...Int64(Int32.max)), standard: "0"),
            ConfigParameter(name: "lua-time-limit", kind: .integer(0...Int64.max), standard: "5000"),
            ConfigParameter(name: "min-string-size-avoid-copy-reply", kind: .memory, standard: "0"),
            ConfigParameter(name: "min-string-size-avoid-copy-reply-threaded", kind: .memory, standard: "0"),
        ]
        + ["eviction", "expire", "server-del", "user-del", "user-flush"].map {
            ConfigParameter(name: "lazyfree-lazy-\($0)", kind: .boolean, standard: "no")
        }

    private static let fixed = """
        acl-pubsub-default resetchannels
        active-expire-effort 1
        activedefrag no
        activerehashing yes
        aof-use-rdb-preamble yes
        appenddirname appendonlydir
        appendfilename appendonly.aof
        appendfsync
        appendonly yes
        auto-aof-rewrite-min-size 67108864
        auto-aof-rewrite-percentage 100
        bind
        cluster-allow-pubsubshard-when-down yes
        cluster-enabled
        cluster-node-timeout 15000
        cluster-require-full-coverage no
        crash-log-enabled no
        daemonize no
        databases 16
        dbfilename dump.rdb
        dir .
        dynamic-hz no
        enable-debug-command no
        hz 100
        io-threads 1
        latency-monitor-threshold 0
        latency-tracking yes
        logfile
        loglevel notice
        masterauth
        maxmemory-clients 0
        maxmemory-eviction-tenacity 10
        min-replicas-max-lag 10
        min-replicas-to-write 0
        no-appendfsync-on-rewrite no
        pidfile
        port
        protected-mode no
        rdb-key-save-delay 0
        rdbchecksum yes
        rdbcompression no
        repl-backlog-size 1048576
        repl-diskless-sync-delay 5
        repl-timeout 60
        replica-priority 100
        replica-read-only yes
        replica-serve-stale-data no
        replicaof
        requirepass
        sanitize-dump-payload yes
        save
        slave-read-only yes
        slaveof
        stop-writes-on-bgsave-error no
        supervised no
        tcp-backlog 4096
        tls-port 0
        unixsocket
        """

    static func find(_ name: String) -> ConfigParameter? { byName[name] }

    private static let byName: [String: ConfigParameter] =
        Dictionary(uniqueKeysWithValues: all.map { ($0.name, $0) })

    // MARK: Reading and writing values

    func value(_ settings: RESPSettings, _ listener: RESPListenerSettings) -> String {
        read(settings, listener) ?? standard
    }

    private func read(_ settings: RESPSettings, _ listener: RESPListenerSettings) -> String? {
        switch name {
        case "acllog-max-len": String(settings.accessLogLength)
        case "big-key-bytes": String(settings.bigKeys.bytes)
        case "big-key-elements": String(settings.bigKeys.elements)
        case "maxclients": String(settings.maxClients)
        case "timeout": String(settings.idleTimeout)
        case "tcp-keepalive": String(settings.keepAlive)
        case "client-query-buffer-limit": String(settings.queryBuffer)
        case "client-output-buffer-limit":
            ConfigParameter.text(of: [
                ("normal", settings.normalOutput), ("slave", settings.replicaOutput), ("pubsub", settings.pubsubOutput),
            ])
        case "slowlog-log-slower-than": String(settings.slowerThan)
        case "slowlog-max-len": String(settings.slowlogLength)
        case "tracking-table-max-keys": String(settings.trackedKeys)
        case "cluster-enabled": listener.kind == .cluster ? "yes" : "no"
        case "port": String(listener.port)
        case "bind": listener.address
        case "appendfsync": settings.appendfsync
        default: settings.inertParameters[name]
        }
    }

    private static func text(of limits: [(String, RESPSettings.OutputLimit)]) -> String {
        limits.map { "\($0.0) \($0.1.hard) \($0.1.soft) \($0.1.seconds)" }.joined(separator: " ")
    }

    /// Returns the value in its canonical spelling, or why it is refused.
    func checked(_ text: String) -> Result<String, ConfigRefusal> {
        switch kind {
        case .fixed where name == "requirepass":
            return .failure(ConfigRefusal("can't set immutable config: use ACL SETUSER default, or resp.password"))
        case .fixed: return .failure(ConfigRefusal("can't set immutable config"))
        case .integer(let bounds):
            guard let number = Decimal.integer(Array(text.utf8)) else {
                return .failure(ConfigRefusal("argument couldn't be parsed into an integer"))
            }
            guard bounds.contains(number) else {
                return .failure(
                    ConfigRefusal(
                        "argument must be between \(bounds.lowerBound) and \(bounds.upperBound) inclusive"
                    )
                )
            }
            return .success(String(number))
        case .boolean:
            let word = text.lowercased()
            return word == "yes" || word == "no"
                ? .success(word) : .failure(ConfigRefusal("argument must be 'yes' or 'no'"))
        case .memory:
            guard let number = Decimal.memory(Array(text.utf8)), number >= 0 else {
                return .failure(ConfigRefusal("argument must be a memory value"))
            }
            return .success(String(number))
        case .outputLimits:
            guard ConfigParameter.limits(text) != nil else {
                return .failure(ConfigRefusal("Wrong number of arguments in buffer limit configuration."))
            }
            return .success(text)
        }
    }

    /// Returns true if both strings mean the same value, such as `YES` and `yes`, or `64mb` and `67108864`.
    static func isSame(_ text: String, _ value: String) -> Bool {
        if text.lowercased() == value.lowercased() { return true }
        guard let number = Decimal.memory(Array(text.utf8)) else { return false }
        return number == Decimal.memory(Array(value.utf8))
    }

    /// Stores a checked value in the settings.
    func write(_ text: String, to settings: inout RESPSettings) {
        let number = Decimal.integer(Array(text.utf8)) ?? 0
        switch name {
        case "acllog-max-len": settings.accessLogLength = Int(clamping: number)
        case "big-key-bytes": settings.bigKeys.bytes = Int(clamping: number)
        case "big-key-elements": settings.bigKeys.elements = Int(clamping: number)
        case "maxclients": settings.maxClients = Int(clamping: number)
        case "timeout": settings.idleTimeout = UInt64(clamping: number)
        case "client-query-buffer-limit": settings.queryBuffer = Int(clamping: max(1 << 20, number))
        case "slowlog-log-slower-than": settings.slowerThan = number
        case "slowlog-max-len": settings.slowlogLength = Int(clamping: number)
        case "tracking-table-max-keys": settings.trackedKeys = Int(clamping: number)
        case "tcp-keepalive": settings.keepAlive = Int(clamping: number)
        case "client-output-buffer-limit":
            for (name, limit) in ConfigParameter.limits(text) ?? [] {
                switch name {
                case "normal": settings.normalOutput = limit
                case "pubsub": settings.pubsubOutput = limit
                default: settings.replicaOutput = limit
                }
            }
        default: settings.inertParameters[name] = text
        }
    }

    private static func limits(_ text: String) -> [(String, RESPSettings.OutputLimit)]? {
        let words = text.split(separator: " ").map(String.init)
        guard !words.isEmpty, words.count.isMultiple(of: 4) else { return nil }
        var limits: [(String, RESPSettings.OutputLimit)] = []
        for index in stride(from: 0, to: words.count, by: 4) {
            guard ["normal", "slave", "replica", "pubsub"].contains(words[index]),
                let hard = Decimal.memory(Array(words[index + 1].utf8)), hard >= 0,
                let soft = Decimal.memory(Array(words[index + 2].utf8)), soft >= 0,
                let seconds = Decimal.integer(Array(words[index + 3].utf8)), seconds >= 0
            else { return nil }
            let limit = RESPSettings.OutputLimit(hard: UInt64(hard), soft: UInt64(soft), seconds: UInt64(seconds))
            limits.append((words[index], limit))
        }
        return limits
    }
}

/// Why CONFIG SET refuses a value.
struct ConfigRefusal: Error {
    var text: String
    init(_ text: String) { self.text = text }
}

/// The subcommands of CONFIG.
extension CommandContext {
    func config(_ arguments: [[UInt8]]) {
        switch subcommand {
        case "get": configGet(Array(arguments.dropFirst(2)))
        case "set": configSet(arguments)
        case "resetstat": resetStatistics()
        case "rewrite": fail("ERR The server is running without a config file")
        default:
            help(
                "CONFIG",
                [
                    "GET <pattern>", "    Return parameters matching the glob-like <pattern> and their values.",
                    "SET <directive> <value>", "    Set the configuration <directive> to <value>.", "RESETSTAT",
                    "    Reset statistics reported by the INFO command.", "REWRITE",
                    "    Rewrite the configuration file.",
                ]
            )
        }
    }

    // MARK: GET

    private func configGet(_ patterns: [[UInt8]]) {
        let globs = patterns.map { Glob($0.map { $0 >= 65 && $0 <= 90 ? $0 | 32 : $0 }) }
        let matches: (String) -> Bool = { name in globs.contains { $0.matches(Array(name.utf8)) } }
        var rows: [(String, String)] = []
        for parameter in ConfigParameter.all where matches(parameter.name) {
            rows.append((parameter.name, parameter.value(settings, listenerRole.listener)))
        }
        guard listenerRole.kind != .sentinel, KeyspaceConfiguration.names.contains(where: matches) else {
            return write(parameters: rows)
        }
        ask([0], batch([Array(".configuration".utf8)]), isReadOnly: true) { replies in
            let words = (ReplyScanner.elements(replies[0]) ?? []).map { range in
                String(decoding: ReplyScanner.bulk(replies[0][range]) ?? [], as: UTF8.self)
            }
            for index in stride(from: 0, to: words.count - 1, by: 2) where matches(words[index]) {
                rows.append((words[index], words[index + 1]))
            }
            self.write(parameters: rows)
            self.completeCommand()
        }
    }

    private func write(parameters: [(String, String)]) {
        reply.map(parameters.count)
        for (name, value) in parameters {
            reply.bulk(name)
            reply.bulk(value)
        }
    }

    // MARK: SET

    /// Sets all parameters or none. First all values are checked, then the keyspace's parameters are set through its
    /// log, and then this node's.
    private func configSet(_ arguments: [[UInt8]]) {
        guard arguments.count.isMultiple(of: 2) else {
            return fail("ERR wrong number of arguments for 'config|set' command")
        }
        var own: [(ConfigParameter, String)] = []
        var keyspace: [[UInt8]] = []
        var seen: Set<String> = []
        for index in stride(from: 2, to: arguments.count, by: 2) {
            let name = String(decoding: arguments[index], as: UTF8.self).lowercased()
            let value = String(decoding: arguments[index + 1], as: UTF8.self)
            guard seen.insert(name).inserted else { return refuse(name, "duplicate parameter") }
            if KeyspaceConfiguration.names.contains(name) {
                keyspace += [Array(name.utf8), Array(value.utf8)]
            } else if let parameter = ConfigParameter.find(name) {
                // A fixed parameter may be set to the value that it already has.
                if case .fixed = parameter.kind,
                    ConfigParameter.isSame(value, parameter.value(settings, listenerRole.listener))
                {
                    continue
                }
                switch parameter.checked(value) {
                case .success(let text): own.append((parameter, text))
                case .failure(let refusal): return refuse(name, refusal.text)
                }
            } else {
                let shown = String(decoding: arguments[index].prefix(128), as: UTF8.self)
                return fail("ERR Unknown option or number of arguments for CONFIG SET - '\(shown)'")
            }
        }
        guard !keyspace.isEmpty else {
            apply(own)
            return acknowledgeOncePropagated()
        }
        let batch = batch([Array(".configure".utf8)] + keyspace)
        ask(Array(0..<listenerRole.keyPartitions), batch, isReadOnly: false) { replies in
            if let error = replies.first(where: { $0.first == UInt8(ascii: "-") }) {
                self.reply.raw(error)
                return self.completeCommand()
            }
            self.apply(own)
            self.applyToParser(keyspace)
            self.acknowledgeOncePropagated()
        }
    }

    private func refuse(_ name: String, _ why: String) {
        fail("ERR CONFIG SET failed (possibly related to argument '\(name)') - \(why)")
    }

    private func apply(_ parameters: [(ConfigParameter, String)]) {
        guard !parameters.isEmpty else { return }
        shard.node.change(from: shard) { settings in
            for (parameter, text) in parameters { parameter.write(text, to: &settings) }
        }
    }

    /// `proto-max-bulk-len` applies to the keyspace and to this node's request parsers.
    private func applyToParser(_ pairs: [[UInt8]]) {
        for index in stride(from: 0, to: pairs.count, by: 2) where pairs[index].elementsEqual("proto-max-bulk-len".utf8)
        {
            guard let bytes = Decimal.memory(pairs[index + 1]) else { continue }
            let bulk = Int(clamping: bytes)
            shard.node.change(from: shard) { settings in settings.request.bulk = bulk }
        }
    }

    private func resetStatistics() {
        askShards { shard in
            shard.metrics.reset()
        } then: { _ in
            self.shard.node.resetStatistics()
            self.ask(
                Array(0..<self.listenerRole.keyPartitions),
                self.batch([Array(".resetstat".utf8)]),
                isReadOnly: true,
                isLenient: true
            ) { _ in
                self.reply.ok()
                self.completeCommand()
            }
        }
    }
}
