import Keys
import Primitives
import RESP

/// A command that the connection's own shard executes.
struct ServerCommand: Sendable {
    typealias Handler = @Sendable (RESPConnection, [[UInt8]]) -> Void

    let command: Command
    let traits: CommandRegistry.Traits
    let run: Handler

    /// The parameters are those of `Command`.
    init(
        _ name: String,
        group: Command.Group,
        since: String,
        arity: Int,
        flags: Command.Flags = [],
        categories: Command.Categories? = nil,
        tips: String = "",
        keys: [KeySpecification] = [],
        summary: String,
        level: UInt16 = FeatureLevel.initial,
        subcommands: [Command] = [],
        traits: CommandRegistry.Traits = [],
        run: @escaping Handler
    ) {
        command = Command(
            name,
            group: group,
            since: since,
            arity: arity,
            flags: flags,
            categories: categories,
            tips: tips,
            keys: keys,
            summary: summary,
            level: level,
            subcommands: subcommands
        )
        self.traits = traits
        self.run = run
    }
}

enum ServerCommands {
    /// Commands without subcommands.
    static var single: [ServerCommand] {
        [
            ServerCommand(
                "asking",
                group: .cluster,
                since: "3.0.0",
                arity: 1,
                flags: [.fast],
                categories: [.fast, .connection],
                summary: "Sent by cluster clients after an -ASK redirect."
            ) { connection, _ in connection.asking() },
            ServerCommand(
                "auth",
                group: .connection,
                since: "1.0.0",
                arity: -2,
                flags: [.noscript, .loading, .stale, .fast, .noAuth, .allowBusy],
                summary: "Authenticate to the server.",
                traits: [.onSentinel, .neverPaused]
            ) { $0.auth($1) },
            ServerCommand(
                "bgrewriteaof",
                group: .server,
                since: "1.0.0",
                arity: 1,
                flags: [.admin, .noscript, .noAsyncLoading],
                summary: "Asynchronously rewrite the append-only file."
            ) { connection, _ in connection.context.backgroundRewrite() },
            ServerCommand(
                "bgsave",
                group: .server,
                since: "1.0.0",
                arity: -1,
                flags: [.admin, .noscript, .noAsyncLoading],
                summary: "Asynchronously save the dataset to disk."
            ) { $0.context.backgroundSave($1) },
            ServerCommand(
                "discard",
                group: .transactions,
                since: "2.0.0",
                arity: 1,
                flags: [.noscript, .loading, .stale, .fast, .allowBusy],
                summary: "Discard all commands issued after MULTI.",
                traits: [.immediate]
            ) { connection, _ in connection.discard() },
            ServerCommand(
                "echo",
                group: .connection,
                since: "1.0.0",
                arity: 2,
                flags: [.loading, .stale, .fast],
                summary: "Echo the given string.",
                traits: [.onSentinel]
            ) { $0.reply.bulk($1[1]) },
            ServerCommand(
                "exec",
                group: .transactions,
                since: "1.2.0",
                arity: 1,
                flags: [.noscript, .loading, .stale, .skipSlowlog],
                summary: "Execute all commands issued after MULTI.",
                traits: [.immediate]
            ) { connection, _ in connection.execute() },
            ServerCommand(
                "hello",
                group: .connection,
                since: "6.0.0",
                arity: -1,
                flags: [.noscript, .loading, .stale, .fast, .noAuth, .allowBusy],
                summary: "Handshake with Redis.",
                traits: [.onSentinel, .neverPaused]
            ) { $0.hello($1) },
            ServerCommand(
                "info",
                group: .server,
                since: "1.0.0",
                arity: -1,
                flags: [.loading, .stale],
                categories: [.slow, .dangerous],
                tips: "nondeterministic_output request_policy:all_shards response_policy:special",
                summary: "Get information and statistics about the server.",
                traits: [.onSentinel]
            ) { $0.context.info($1) },
            InvalidateCommand.record,
            ServerCommand(
                "lastsave",
                group: .server,
                since: "1.0.0",
                arity: 1,
                flags: [.loading, .stale, .fast],
                categories: [.admin, .fast, .dangerous],
                tips: "nondeterministic_output",
                summary: "Get the UNIX time stamp of the last successful save to disk."
            ) { connection, _ in connection.context.lastSave() },
            ServerCommand(
                "lolwut",
                group: .server,
                since: "5.0.0",
                arity: -1,
                flags: [.readonly, .fast],
                summary: "Display some computer art and the Redis version."
            ) { connection, _ in connection.lolwut() },
            ServerCommand(
                "monitor",
                group: .server,
                since: "1.0.0",
                arity: 1,
                flags: [.admin, .noscript, .loading, .stale],
                summary: "Listen for all requests received by the server."
            ) { connection, _ in connection.monitor() },
            ServerCommand(
                "multi",
                group: .transactions,
                since: "1.2.0",
                arity: 1,
                flags: [.noscript, .loading, .stale, .fast, .allowBusy],
                summary: "Mark the start of a transaction block.",
                traits: [.immediate]
            ) { connection, _ in connection.multi() },
            ServerCommand(
                "ping",
                group: .connection,
                since: "1.0.0",
                arity: -1,
                flags: [.fast],
                tips: "request_policy:all_shards response_policy:all_succeeded",
                summary: "Ping the server.",
                traits: [.onSentinel, .subscriber]
            ) { $0.ping($1) },
            ServerCommand(
                "psubscribe",
                group: .pubsub,
                since: "2.0.0",
                arity: -2,
                flags: [.pubsub, .noscript, .loading, .stale],
                summary: "Listen for messages published to channels matching the given patterns.",
                traits: [.onSentinel, .subscriber]
            ) { $0.subscribe($1, .pattern) },
            ServerCommand(
                "publish",
                group: .pubsub,
                since: "2.0.0",
                arity: 3,
                flags: [.pubsub, .loading, .stale, .fast],
                summary: "Post a message to a channel.",
                traits: [.onSentinel, .publish]
            ) { $0.publishInTransaction($1, .channel) },
            ServerCommand(
                "punsubscribe",
                group: .pubsub,
                since: "2.0.0",
                arity: -1,
                flags: [.pubsub, .noscript, .loading, .stale],
                summary: "Stop listening for messages posted to channels matching the given patterns.",
                traits: [.onSentinel, .subscriber]
            ) { $0.unsubscribe($1, .pattern) },
            ServerCommand(
                "quit",
                group: .connection,
                since: "1.0.0",
                arity: -1,
                flags: [.noscript, .loading, .stale, .fast, .noAuth, .allowBusy],
                summary: "Close the connection.",
                traits: [.onSentinel, .immediate, .subscriber]
            ) { connection, _ in connection.quit() },
            ServerCommand(
                "readonly",
                group: .cluster,
                since: "3.0.0",
                arity: 1,
                flags: [.loading, .stale, .fast],
                categories: [.fast, .connection],
                summary: "Enables read queries for a connection to a cluster replica node."
            ) { connection, _ in connection.setReadsReplicas(true) },
            ServerCommand(
                "readwrite",
                group: .cluster,
                since: "3.0.0",
                arity: 1,
                flags: [.loading, .stale, .fast],
                categories: [.fast, .connection],
                summary: "Disables read queries for a connection to a cluster replica node."
            ) { connection, _ in connection.setReadsReplicas(false) },
            ServerCommand(
                "reset",
                group: .connection,
                since: "6.2.0",
                arity: 1,
                flags: [.noscript, .loading, .stale, .fast, .noAuth, .allowBusy],
                summary: "Reset the connection.",
                traits: [.onSentinel, .immediate, .subscriber]
            ) { connection, _ in connection.reset() },
            ServerCommand(
                "replconf",
                group: .server,
                since: "3.0.0",
                arity: -1,
                flags: [.admin, .noscript, .loading, .stale, .allowBusy],
                summary: "An internal command for configuring the replication stream."
            ) { $0.replicaOptions($1) },
            ServerCommand(
                "role",
                group: .server,
                since: "2.8.12",
                arity: 1,
                flags: [.noscript, .loading, .stale, .fast],
                categories: [.admin, .fast, .dangerous],
                summary: "Return the role of the instance in the context of replication.",
                traits: [.onSentinel]
            ) { connection, _ in connection.context.role() },
            ServerCommand(
                "save",
                group: .server,
                since: "1.0.0",
                arity: 1,
                flags: [.admin, .noscript, .noAsyncLoading, .noMulti],
                summary: "Synchronously save the dataset to disk."
            ) { connection, _ in connection.context.save() },
            ServerCommand(
                "sync",
                group: .server,
                since: "1.0.0",
                arity: 1,
                flags: [.admin, .noscript, .noAsyncLoading, .noMulti],
                summary: "An internal command used in replication."
            ) { connection, _ in connection.sync() },
            ServerCommand(
                "select",
                group: .connection,
                since: "1.0.0",
                arity: 2,
                flags: [.loading, .stale, .fast],
                summary: "Change the selected database for the current connection.",
                traits: [.neverPaused]
            ) { $0.select($1) },
            ServerCommand(
                "spublish",
                group: .pubsub,
                since: "7.0.0",
                arity: 3,
                flags: [.pubsub, .loading, .stale, .fast],
                keys: [.key([.notKey])],
                summary: "Post a message to a shard channel.",
                traits: [.onSentinel, .publish, .sharded]
            ) { $0.publishInTransaction($1, .shard) },
            ServerCommand(
                "ssubscribe",
                group: .pubsub,
                since: "7.0.0",
                arity: -2,
                flags: [.pubsub, .noscript, .loading, .stale],
                keys: [.keys([.notKey])],
                summary: "Listen for messages published to the given shard channels.",
                traits: [.onSentinel, .subscriber]
            ) { $0.subscribe($1, .shard) },
            ServerCommand(
                "subscribe",
                group: .pubsub,
                since: "2.0.0",
                arity: -2,
                flags: [.pubsub, .noscript, .loading, .stale],
                summary: "Listen for messages published to the given channels.",
                traits: [.onSentinel, .subscriber]
            ) { $0.subscribe($1, .channel) },
            ServerCommand(
                "sunsubscribe",
                group: .pubsub,
                since: "7.0.0",
                arity: -1,
                flags: [.pubsub, .noscript, .loading, .stale],
                keys: [.keys([.notKey])],
                summary: "Stop listening for messages posted to the given shard channels.",
                traits: [.onSentinel, .subscriber]
            ) { $0.unsubscribe($1, .shard) },
            ServerCommand(
                "time",
                group: .server,
                since: "2.6.0",
                arity: 1,
                flags: [.loading, .stale, .fast],
                tips: "nondeterministic_output",
                summary: "Return the current server time."
            ) { connection, _ in connection.time() },
            ServerCommand(
                "unsubscribe",
                group: .pubsub,
                since: "2.0.0",
                arity: -1,
                flags: [.pubsub, .noscript, .loading, .stale],
                summary: "Stop listening for messages posted to the given channels.",
                traits: [.onSentinel, .subscriber]
            ) { $0.unsubscribe($1, .channel) },
            ServerCommand(
                "unwatch",
                group: .transactions,
                since: "2.2.0",
                arity: 1,
                flags: [.noscript, .loading, .stale, .fast, .allowBusy],
                summary: "Forget about all watched keys."
            ) { connection, _ in connection.unwatch() },
            ServerCommand(
                "wait",
                group: .generic,
                since: "3.0.0",
                arity: 3,
                flags: [.noscript],
                categories: [.slow, .connection],
                tips: "request_policy:all_shards response_policy:agg_min",
                summary: "Wait for the synchronous replication of all the write commands sent in the context "
                    + "of the current connection."
            ) { $0.wait($1) },
            ServerCommand(
                "waitaof",
                group: .generic,
                since: "7.2.0",
                arity: 4,
                categories: [.slow, .blocking, .connection],
                tips: "request_policy:all_shards response_policy:agg_min",
                summary: "Wait until the writes of the current connection are on disk.",
                level: FeatureLevel.redis8Commands
            ) { $0.waitForDisks($1) },
            ServerCommand(
                "watch",
                group: .transactions,
                since: "2.2.0",
                arity: -2,
                flags: [.noscript, .loading, .stale, .fast, .allowBusy],
                keys: [.keys([.ro])],
                summary: "Watch the given keys to determine execution of the MULTI/EXEC block.",
                traits: [.immediate]
            ) { $0.watch($1) },
        ]
    }

    /// Why a Redis command is not supported.
    struct Refusal: Sendable {
        let reason: String
        /// True if Redis would queue the command in a transaction.
        let mayQueue: Bool

        init(_ reason: String, mayQueue: Bool = true) {
            self.reason = reason
            self.mayQueue = mayQueue
        }

        fileprivate static let replica = Refusal("the cluster places its replicas itself")
        fileprivate static let debugging = Refusal("not for clients")
    }

    /// By name. The reason is added to the error for an unknown command.
    static let refused: [String: Refusal] = [
        "debug": .debugging,
        "failover": Refusal("use CLUSTER FAILOVER on the cluster port or SENTINEL FAILOVER on the Sentinel port"),
        "migrate": Refusal("keys do not move between instances one by one"),
        "pfdebug": .debugging, "pfselftest": .debugging,
        "psync": Refusal("the log is replicated by Raft, not by Redis's protocol", mayQueue: false),
        "replicaof": .replica,
        "shutdown": Refusal("a client cannot stop a node; stop its process", mayQueue: false), "slaveof": .replica,
    ]
}
