import Admin
import RESPServer

/// The built-in Redis server, under the names that Redis operators know from INFO.
package struct RedisInfoMetrics {
    let shards: [RESPMetrics]
    let server: RESPNode
    let memory: Int

    package init(shards: [RESPMetrics], server: RESPNode, memory: Int) {
        self.shards = shards
        self.server = server
        self.memory = memory
    }

    package static var all: [Metric<RedisInfoMetrics>] {
        [
            Metric("connected_clients", .gauge, "Same as resp_clients.") { $0.shards.sum(\.connections) },
            Metric("blocked_clients", .gauge, "Same as resp_blocked_clients.") { $0.shards.sum(\.blocked) },
            Metric("pubsub_channels", .gauge, "Channels with a Redis subscriber here.") { $0.server.channelCount },
            Metric("pubsub_patterns", .gauge, "Patterns with a Redis subscriber here.") { $0.server.patternCount },
            Metric("memory_used", .gauge, "Same as keys_memory_bytes.") { $0.memory },
            Metric("slowlog_len", .gauge, "Entries in SLOWLOG.") { $0.server.slowlogLength },
            Metric("total_commands_processed", .counter, "Redis commands of all uses.") {
                $0.shards.sum(\.commandsTotal)
            },
            Metric(
                "resp_command_calls_total",
                .counter,
                "Calls of each Redis command that has been used.",
                by: "command"
            ) { node -> [(String, UInt64)] in
                RESPMetrics.commandNames.enumerated().map { row, name in
                    (name, node.shards.sum { $0.commands.indices.contains(row) ? $0.commands[row].calls : 0 })
                }.filter { $0.1 > 0 }
            },
            Metric("resp_errors_total", .counter, "Error replies to Redis clients, by their first word.", by: "error") {
                node -> [(String, UInt64)] in
                node.shards.reduce(into: [String: UInt64]()) { $0.merge($1.errors, uniquingKeysWith: +) }
                    .sorted { $0.key < $1.key }.map { ($0.key, $0.value) }
            },
            Metric("resp_big_key_replies_total", .counter, "Replies that indicate a big key. MEMORY DOCTOR names them.")
            {
                $0.shards.sum(\.bigReplies)
            },
        ]
    }
}
