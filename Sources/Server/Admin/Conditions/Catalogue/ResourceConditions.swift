/// The alert conditions about disks, memory, CPU and connections.
///
/// In each `Condition`, `for:` and `window:` are in seconds, and `run:` is the command that shows the cause.
/// `events:` lists the kinds of events that may name the cause, which `vencejo status` then shows.
///
/// `.increase` and `.delta` cover one minute unless they have a `window:` (see `Signal`). That is why
/// `NodeStalling` tests for 12 seconds, which is 20% of a minute. `DiskFilling` multiplies the growth in ten minutes by
/// 24 to predict four hours. Shared signals, such as `freeDisk` and `saturated`, are defined in `ConditionGroup`.
///
/// As in PromQL, a comparison keeps the values for which it holds, so `x.above(a).above(b)` means that `x` exceeds
/// both `a` and `b`.
enum ResourceConditions: ConditionGroup {
    static let all: [Condition] = [
        Condition(
            "DiskSlow",
            .warning,
            "Disk syncs on {node} take more than 100 ms on average",
            when: .increase("log_sync_seconds_sum").over(.increase("log_sync_seconds_count")).above(0.1),
            for: 90,
            run: "vencejo status"
        ),
        Condition(
            "DiskFilling",
            .warning,
            "The disk of {node} is nearly full, or rooms will fill it within four hours",
            when: freeDisk.below(.delta("rooms_bytes", window: 600).times(24))
                .or(freeDisk.below(.metric("log_segment_bytes").times(0.25)))
                .or(freeDisk.below(512 * mebibyte)).unless(diskFull),
            for: 120,
            run: "vencejo rooms --sort size"
        ),
        Condition(
            "DiskFull",
            .critical,
            "The disk of {node} is full",
            when: diskFull,
            for: 30,
            run: "vencejo events --kind disk"
        ),
        Condition(
            "InodesLow",
            .critical,
            "The disk of {node} has almost no inodes left",
            when: .metric("disk_free_inodes").below(Double(ConditionCatalogue.fewInodes)),
            for: 30,
            run: "vencejo status"
        ),
        Condition(
            "FlushFailing",
            .critical,
            "Node {node} cannot flush its log",
            when: .metric("log_flush_failing").above(0),
            for: 30,
            run: "vencejo status"
        ),
        Condition(
            "TelemetryDropped",
            .warning,
            "Node {node} cannot write its output ({kind}), and drops it",
            when: .increase("telemetry_dropped_total").above(0),
            for: 90,
            run: "vencejo status"
        ),
        Condition(
            "MemoryGrowing",
            .warning,
            "Memory on {node} is growing fast, held by {holder}",
            when: .delta("memory_held_bytes", ["holder": alertingHolders], window: 1800).above(32 * mebibyte)
                .above(.metric("process_resident_memory_bytes").times(0.15)),
            for: 120,
            run: "vencejo rooms --sort size"
        ),
        Condition(
            "MemoryHigh",
            .critical,
            "Node {node} is running out of memory",
            when: memoryHigh,
            for: 60,
            run: "vencejo events --kind memory"
        ),
        Condition(
            "OpenFilesHigh",
            .warning,
            "Node {node} uses more than 80% of its open-file limit",
            when: .metric("process_open_fds").over(.metric("process_max_fds")).above(0.8),
            for: 60,
            run: "vencejo status"
        ),
        Condition(
            "ShardSaturated",
            .warning,
            "Shard {shard} of {node} is busy more than 80% of the time",
            when: saturated,
            for: 120,
            run: ConditionCatalogue.busyRoomsCommand,
            events: ["slow_commands", "load"]
        ),
        Condition(
            "NodeStalling",
            .warning,
            "Node {node} stands still more than 20% of the time: it is paused, or lacks CPU time",
            when: .increase("event_loop_stalled_seconds_total").above(12).unless(saturated),
            for: 90,
            run: "vencejo status"
        ),
        Condition(
            "ScaleOutOverdue",
            .warning,
            "Node {node} stays above 80% of limits.max_connections",
            when: occupancy.above(0.8),
            for: 180,
            run: "vencejo status"
        ),
        Condition(
            "ConnectionsUneven",
            .info,
            "Clients are more than 20% out of balance, and {node} is over half full",
            when: .metric("connection_imbalance_ratio").above(0.2).and(occupancy.above(0.5)),
            for: 180,
            run: "vencejo status"
        ),
        Condition(
            "RolesUneven",
            .info,
            "Clients with the role {role} are more than 20% above the average on {node}",
            when: .acrossNodes(
                """
                (role_connections{job="vencejo"} > 50)
                > on (role) group_left () (avg by (role) (role_connections{job="vencejo"}) * 1.2)
                """
            ),
            for: 300,
            run: "vencejo status"
        ),
    ]
}
