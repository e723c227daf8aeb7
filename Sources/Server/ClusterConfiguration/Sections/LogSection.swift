import Primitives

extension ClusterConfiguration {
    /// `[log]`: the replicated log on disk.
    package struct Log: Sendable, Equatable {
        /// Size of a write-ahead file in bytes.
        package var walFileSize = 64 << 20
        /// Segments are merged up to this size in bytes.
        package var segmentSize = 64 << 20
        package var sync = Sync.always
        /// Minimum time between two fsyncs while many publishes are waiting. Zero turns the delay off.
        package var commitDelay = Interval.milliseconds(1)
        /// The retention of namespaces that do not specify one.
        package var retention = Retention()
        /// Number of applied entries between two snapshots of a partition.
        package var snapshotEveryEntries = 10_000
        /// Bytes of the newest messages of a partition that are kept in memory.
        package var tailRingBytes = 4 << 20
        /// Bytes of the logs of all partitions that are kept in memory. 0 follows the node's memory.
        package var cacheSize = 0
        /// Stored publishes are refused if the volume has fewer free bytes than this.
        package var minFreeDisk = 256 << 20
        /// How often the replicas read and compare their whole logs.
        package var scrubInterval = Interval.seconds(24 * 3600)
        /// Bytes of log that a node keeps only for the next incremental backup, and for how long after a backup.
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
        /// Minimum time without a leader before a follower campaigns. The maximum is twice as long.
        package var election = Interval.milliseconds(600)
        /// The same for the control group.
        package var controlElection = Interval.milliseconds(1000)
        /// Maximum number of unanswered append messages per follower.
        package var maxInflightMessages = 256
        /// Maximum bytes of unanswered append messages per follower.
        package var maxInflightBytes = 4 << 20
        /// Maximum bytes of one append message.
        package var maxMessageBytes = 256 << 10
        /// Maximum bytes of a group's uncommitted entries.
        package var maxUncommittedBytes = 16 << 20

        package init() {}
    }

    /// `[liveness]`: how quickly nodes detect that another one has failed.
    package struct Liveness: Sendable, Equatable {
        package var keepalive = Interval.milliseconds(100)
        package var suspect = Interval.milliseconds(400)
        /// Delay between the campaigns of the first follower and the next one.
        package var rankDelay = Interval.milliseconds(60)

        package init() {}
    }
}

extension ClusterConfiguration.Log {
    static let settings: [Setting<Self>] = [
        .size("wal_file_size", \.walFileSize, (1 << 20)...(4 << 30), "One write-ahead file, preallocated."),
        .size(
            "segment_size",
            \.segmentSize,
            (64 << 10)...(4 << 30),
            "Segments of a partition are merged until they have this size."
        ),
        .choice(
            "sync",
            \.sync,
            "always: fsync before anything is acknowledged. everysec: once a second. never: when the kernel likes. "
                + "Anything but always breaks the promise of guaranteed and retained rooms."
        ),
        .duration(
            "commit_delay",
            \.commitDelay,
            .microseconds(1)...(.seconds(1)),
            zero: "none",
            "Least time between two fsyncs while many publishes wait, so that they share one; a lone publish never "
                + "waits."
        ),
        .duration(
            "retention_time",
            \.retention.time,
            ClusterConfiguration.Retention.timeRange,
            zero: "unlimited",
            "Default age of the oldest publication of a room."
        ),
        .integer(
            "retention_count",
            \.retention.count,
            0...1_000_000_000,
            "Default publications per room; 0: unlimited."
        ),
        .size(
            "retention_bytes",
            \.retention.bytes,
            1024...(1 << 44),
            zero: "unlimited",
            "Default payload bytes per room."
        ),
        .integer(
            "snapshot_every_entries",
            \.snapshotEveryEntries,
            16...100_000_000,
            "Applied entries between two snapshots of a partition: less replay at start against more writing. "
                + "Keys also wait until the log has grown by as much as they took the last time, and by 64 MiB."
        ),
        .size(
            "tail_ring_bytes",
            \.tailRingBytes,
            (64 << 10)...(1 << 30),
            "Newest entries of each partition kept in memory for fan-out and resumes; at least max_size."
        ),
        .size(
            "cache_size",
            \.cacheSize,
            (8 << 20)...(1 << 40),
            zero: "a quarter of the node's memory",
            "Most that a node keeps in memory of the logs of all partitions; it lowers tail_ring_bytes if necessary."
        ),
        .size(
            "min_free_disk",
            \.minFreeDisk,
            (1 << 20)...(1 << 44),
            zero: "not watched",
            "Below this the node refuses guaranteed publishes and reports it, rather than filling the disk."
        ),
        .duration(
            "scrub_interval",
            \.scrubInterval,
            .seconds(60)...(.seconds(365 * 24 * 3600)),
            "How often the replicas read and compare their whole logs. New entries are compared within minutes."
        ),
        .size(
            "backup_hold_size",
            \.backupHoldSize,
            (1 << 20)...(1 << 44),
            zero: "no log is held",
            "Disk space per node for the log since the last backup, so that every moment in between can be restored."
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
        .milliseconds("tick_ms", \.tick, 1...1000, "Resolution of the timers."),
        .milliseconds("heartbeat_ms", \.heartbeat, 1...10_000, "Between two heartbeats of a leader; at least tick_ms."),
        .milliseconds(
            "election_ms",
            \.election,
            10...60_000,
            "Shortest silence after which a follower campaigns; at least 3 x heartbeat_ms. The longest is twice that."
        ),
        .milliseconds(
            "control_election_ms",
            \.controlElection,
            10...60_000,
            "The same for the control group, where calm matters more; at least election_ms."
        ),
        .integer("max_inflight_messages", \.maxInflightMessages, 1...65536, "Unanswered append messages per follower."),
        .size(
            "max_inflight_bytes",
            \.maxInflightBytes,
            (64 << 10)...(1 << 30),
            "Bytes of them; at least max_message_bytes."
        ),
        .size(
            "max_message_bytes",
            \.maxMessageBytes,
            (4 << 10)...(64 << 20),
            "Entries of one append message; a single larger entry travels alone."
        ),
        .size(
            "max_uncommitted_bytes",
            \.maxUncommittedBytes,
            (64 << 10)...(1 << 30),
            "Entries of a group without a majority yet; beyond it publishes are refused for now."
        ),
    ]
}

extension ClusterConfiguration.Liveness {
    static let settings: [Setting<Self>] = [
        .milliseconds("keepalive_ms", \.keepalive, 1...10_000, "Between two keep-alives of a node pair."),
        .milliseconds(
            "suspect_ms",
            \.suspect,
            10...60_000,
            "Silence after which a node's followers campaign; at least 2 x keepalive_ms. Longer: fewer needless "
                + "campaigns on a shaky network, slower failover."
        ),
        .milliseconds("rank_delay_ms", \.rankDelay, 1...10_000, "Head start of each follower over the next in rank."),
    ]
}
