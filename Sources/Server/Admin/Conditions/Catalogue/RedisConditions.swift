/// The alert conditions about Redis clients and keys, and about Redis mode.
///
/// In each `Condition`, `for:` and `window:` are in seconds, and `run:` is the command that shows the cause.
/// `.increase` and `.delta` cover one minute unless they have a `window:` (see `Signal`). Shared signals, such as
/// `degraded` and `failing`, are defined in `ConditionGroup`.
///
/// As in PromQL, a comparison keeps the values for which it holds, so `x.above(a).above(b)` means that `x` exceeds
/// both `a` and `b`.
enum RedisConditions: ConditionGroup {
    static let all: [Condition] = [
        Condition(
            "RedisUnavailable",
            .critical,
            "Node {node} cannot use its Redis server",
            when: redisDown.or(.metric("backplane_breaker", ["state": ["open"]]).summed(over: "state").above(0)),
            for: 30,
            run: "vencejo events --kind redis"
        ),
        Condition(
            "RedisServersDiffer",
            .warning,
            "Other nodes do not use the Redis server of {node}, so their messages do not reach it",
            when: .metric("backplane_foreign_peers").above(0),
            for: 60,
            run: "vencejo events --kind redis"
        ),
        Condition(
            "RedisLostRooms",
            .warning,
            "The Redis server of {node} may have lost stored messages",
            when: .increase("backplane_resets_total", window: 300).above(0),
            for: 0,
            run: "vencejo events --kind redis"
        ),
        Condition(
            "RedisCommandsDenied",
            .warning,
            "Node {node} denies more than 5% of Redis commands for lack of permission",
            when: .increase("resp_clients_refused_total", ["reason": ["permission"]]).summed(over: "reason").above(5)
                .above(.increase("total_commands_processed").times(0.05)),
            for: 90,
            run: "vencejo events --kind refusals"
        ),
        Condition(
            "RedisCommandsFailing",
            .warning,
            "More than 5% of the Redis commands at {node} get an error",
            when: .increase("resp_commands_failed_total").above(5).above(
                .increase("total_commands_processed").times(0.05)
            ).unless(degraded.or(failing).or(diskFull).or(keysFull)),
            for: 90,
            run: "vencejo events --kind redis_errors"
        ),
        Condition(
            "RedisCommandsSlow",
            .warning,
            "Redis commands at {node} keep taking over 100 ms",
            when: .increase("resp_commands_slow_total").above(2).unless(degraded.or(failing)),
            for: 120,
            run: "vencejo events --kind slow_commands"
        ),
        Condition(
            "KeysMemoryHigh",
            .warning,
            "The Redis keys on {node} use more than 80% of the memory that they may have",
            when: keysUsage.above(ConditionCatalogue.keysNearLimit).below(1),
            for: 30,
            run: "vencejo status"
        ),
        Condition(
            "KeysMemoryFull",
            .critical,
            "Node {node} refuses writes, because the Redis keys have no memory left",
            when: keysFull.unless(memoryHigh),
            for: 20,
            run: "vencejo status"
        ),
        Condition(
            "KeysEvicted",
            .warning,
            "Node {node} evicts more than 5% of its keys per minute",
            when: .increase("keys_evicted_total").above(100).above(.metric("keys").times(0.05)),
            for: 90,
            run: "redis-cli INFO memory"
        ),
        Condition(
            "KeysFlushed",
            .info,
            "A Redis client of {node} has sent FLUSHALL or FLUSHDB",
            when: .increase("resp_flushes_total", window: 300).above(0),
            for: 0,
            run: "vencejo events --kind flushes"
        ),
        Condition(
            "RedisClientsGrowing",
            .info,
            "The number of Redis clients of {node} keeps growing",
            when: growth(of: "connected_clients", above: 20),
            for: 180,
            run: "redis-cli CLIENT LIST"
        ),
        Condition(
            "ChannelsGrowing",
            .info,
            "Pub/Sub channels on {node} keep growing faster than their clients",
            when: growth(of: "pubsub_channels", above: 100).above(.delta("connected_clients").times(10)),
            for: 180,
            run: "redis-cli PUBSUB CHANNELS"
        ),
        Condition(
            "RedisClientsBlocked",
            .info,
            "Redis clients of {node} stay blocked, and it gets almost no commands",
            when: .metric("blocked_clients").above(0).and(.increase("total_commands_processed").below(10)),
            for: 180,
            run: "redis-cli CLIENT LIST"
        ),
    ]
}
