import Primitives

extension ClusterConfiguration {
    /// `[log]`: the replicated log on disk.
    package struct Log: Sendable, Equatable {
        package var walFileSize = 64 << 20
        package var segmentSize = 64 << 20
        package var sync = Sync.always
        package var commitDelay = Interval.milliseconds(1)
        package var retention = Retention()
        package var snapshotEveryEntries = 10_000
        package var tailRingBytes = 4 << 20
        package var foldedCacheSize = 16 << 20
        package var cacheSize = 0
        package var minFreeDisk = 256 << 20
        package var scrubInterval = Interval.seconds(24 * 3600)
        package var backupHoldSize = 1 << 30
        package var backupHoldTime = Interval.seconds(25 * 3600)

        package init() {}
    }

    /// When written data are synced to disk.
    package enum Sync: String, CaseIterable, Sendable {
        /// Before anything is acknowledged.
        case always
        /// Once a second. If all replicas crash, the last second may be lost.
        case everysec
        /// Whenever the kernel decides to.
        case never
    }

    /// `[raft]`: timers and limits of the Raft groups.
    package struct Raft: Sendable, Equatable {
        package var tick = Interval.milliseconds(50)
        package var heartbeat = Interval.milliseconds(100)
        package var election = Interval.milliseconds(600)
        package var controlElection = Interval.milliseconds(1000)
        package var maxInflightMessages = 256
        package var maxInflightBytes = 4 << 20
        package var maxMessageBytes = 256 << 10
        package var maxUncommittedBytes = 16 << 20

        package init() {}
    }

    /// `[liveness]`: how quickly nodes detect that another one has failed.
    package struct Liveness: Sendable, Equatable {
        package var keepalive = Interval.milliseconds(100)
        package var suspect = Interval.milliseconds(400)
        package var rankDelay = Interval.milliseconds(60)

        package init() {}
    }
}

extension ClusterConfiguration.Log {
    static let settings: [Setting<Self>] = [
        .size(
            "wal_file_size",
            \.walFileSize,
            (1 << 20)...(4 << 30),
            "Size of each preallocated write-ahead file, which all partitions of a node share."
        ),
        .size(
            "segment_size",
            \.segmentSize,
            (64 << 10)...(4 << 30),
            "A partition's segment files are merged until they reach this size."
        ),
        .choice(
            "sync",
            \.sync,
            """
            When the log is synced to disk. `always`: before a message is acknowledged. `everysec`: once a second. \
            `never`: when the kernel decides. With the last two, guaranteed and retained rooms can lose acknowledged \
            messages if a majority of replicas loses power, and nodes warn at startup.
            """
        ),
        .duration(
            "commit_delay",
            \.commitDelay,
            .microseconds(1)...(.seconds(1)),
            zero: "none",
            """
            Minimum time between fsyncs while many publishes are waiting, so that they share one (group commit). A \
            lone publish never waits.
            """
        ),
        .duration(
            "retention_time",
            \.retention.time,
            ClusterConfiguration.Retention.timeRange,
            zero: "unlimited",
            "Maximum age of a room's messages, unless its namespace sets one."
        ).reloading,
        .integer(
            "retention_count",
            \.retention.count,
            0...1_000_000_000,
            "Maximum messages per room, unless its namespace sets a number. 0: unlimited."
        ).reloading,
        .size(
            "retention_bytes",
            \.retention.bytes,
            1024...(1 << 44),
            zero: "unlimited",
            "Maximum payload bytes per room, unless its namespace sets a size."
        ).reloading,
        .integer(
            "snapshot_every_entries",
            \.snapshotEveryEntries,
            16...100_000_000,
            """
            Log entries between snapshots of a partition. Fewer means faster startup and more disk writes. For Redis \
            keys, the log must also have grown by their size at the last snapshot, and by at least 64 MiB. For rooms, \
            it must have grown by 16 times the size of the index that locates the rooms' messages in the log.
            """
        ),
        .size(
            "tail_ring_bytes",
            \.tailRingBytes,
            (64 << 10)...(1 << 30),
            """
            Newest messages of each partition that its owner keeps in memory for resuming clients, in rooms with \
            subscribers or recent readers. At least `limits.max_size`.
            """
        ),
        .size(
            "cache_size",
            \.cacheSize,
            (8 << 20)...(1 << 40),
            zero: "a quarter of the node's memory",
            """
            Memory limit for all cached logs of a node. Lowers `tail_ring_bytes` if necessary. In a container, the \
            node's memory is the container's limit.
            """
        ),
        .size(
            "folded_cache_size",
            \.foldedCacheSize,
            (64 << 10)...(1 << 40),
            """
            Memory for the folded messages of editable rooms on a node, in equal shares for all partitions. The least \
            recently changed messages beyond it are read from the log.
            """
        ),
        .size(
            "min_free_disk",
            \.minFreeDisk,
            (1 << 20)...(1 << 44),
            zero: "not checked",
            """
            Free disk space below which a node reports a full disk and hands its partitions to nodes with more. If no \
            replica has space, messages that must be stored are rejected.
            """
        ),
        .duration(
            "scrub_interval",
            \.scrubInterval,
            .seconds(60)...(.seconds(365 * 24 * 3600)),
            """
            How often the replicas of a partition read and compare their entire logs, to detect corruption in old \
            entries. New entries are always compared within minutes.
            """
        ),
        .size(
            "backup_hold_size",
            \.backupHoldSize,
            (1 << 20)...(1 << 44),
            zero: "no log is held",
            """
            How much log each node holds for the next incremental backup, which allows point-in-time restores between \
            backups. Expired and deleted data stays on disk while it is held.
            """
        ),
        .duration(
            "backup_hold_time",
            \.backupHoldTime,
            ClusterConfiguration.Retention.timeRange,
            zero: "no log is held",
            "How long after a backup the log is held for the next one."
        ),
    ]
}

extension ClusterConfiguration.Raft {
    static let settings: [Setting<Self>] = [
        .milliseconds("tick_ms", \.tick, 1...1000, "Timer resolution."),
        .milliseconds(
            "heartbeat_ms",
            \.heartbeat,
            1...10_000,
            "Time between a leader's heartbeats. At least `tick_ms`."
        ),
        .milliseconds(
            "election_ms",
            \.election,
            10...60_000,
            """
            Election timeout: a follower starts an election when the leader has been silent for one to two times this \
            long. At least 3 × `heartbeat_ms`.
            """
        ),
        .milliseconds(
            "control_election_ms",
            \.controlElection,
            10...60_000,
            """
            Election timeout of the control group, which decides membership and placement and should rarely change \
            leaders. At least `election_ms`.
            """
        ),
        .integer(
            "max_inflight_messages",
            \.maxInflightMessages,
            1...65536,
            "Maximum append messages in flight per follower."
        ),
        .size(
            "max_inflight_bytes",
            \.maxInflightBytes,
            (64 << 10)...(1 << 30),
            "Maximum bytes of append messages in flight per follower. At least `max_message_bytes`."
        ),
        .size(
            "max_message_bytes",
            \.maxMessageBytes,
            (4 << 10)...(64 << 20),
            "Maximum bytes of entries per append message. A larger entry is sent on its own."
        ),
        .size(
            "max_uncommitted_bytes",
            \.maxUncommittedBytes,
            (64 << 10)...(1 << 30),
            """
            Maximum bytes of entries per partition that have not reached a majority. Beyond that, publishes get a \
            temporary error.
            """
        ),
    ]
}

extension ClusterConfiguration.Liveness {
    static let settings: [Setting<Self>] = [
        .milliseconds(
            "keepalive_ms",
            \.keepalive,
            1...10_000,
            "Time between keep-alive messages for each pair of nodes. A node that has had no clients and no work "
                + "for 5 s stretches it by up to 80 %, but not beyond 180 ms or 45 % of `suspect_ms`."
        ),
        .milliseconds(
            "suspect_ms",
            \.suspect,
            10...60_000,
            """
            Silence after which a node is suspected and its partitions elect new owners. At least 2 × `keepalive_ms`. \
            Longer means fewer needless elections on an unstable network, but slower failover.
            """
        ),
        .milliseconds(
            "rank_delay_ms",
            \.rankDelay,
            1...10_000,
            "Head start that each follower has over the next in rank when starting an election."
        ),
    ]
}
