import Primitives

/// The settings of replication between two clusters.
package struct RegionSettings: Sendable {
    package static let addressLimit = 1024
    /// A standby names its position by index and term. A primary that starts on older disks would write other entries
    /// under the same names, so the first election after a start skips a random number of terms from this range.
    package static let skippedTerms: Range<Term> = 1000..<66_000_000

    /// Counts only when the cluster is founded, so that no setting can make a cluster give up its data.
    package var startsAsStandby = false
    /// Where clients reach this cluster.
    package var address = ""
    /// If set, all other clusters are refused. Otherwise the first one is remembered.
    package var expectedPeer: ClusterID?
    /// How much log a node keeps only because the standby has not copied it.
    package var retainedBytes = 1 << 30
    /// A planned promotion is cancelled after this time, and the primary accepts writes again.
    package var switchOverTimeout = Interval.seconds(8)

    /// Entries are gathered for this long, so that a busy primary sends few messages.
    package var batchInterval = Interval.milliseconds(100)
    package var batchBytes = 256 << 10
    /// Unacknowledged bytes per shard. Beyond that, each partition may have one batch in flight.
    package var windowBytes = 8 << 20
    /// How often each side repeats its state when nothing changes.
    package var heartbeat = Interval.milliseconds(400)
    /// A leader of the other cluster that has been silent for this long counts as gone.
    package var silenceLimit = Interval.seconds(3)
    /// A stream, including a snapshot under way, survives an outage of this length.
    package var streamTimeout = Interval.seconds(30)

    package init() {}

    var isConfigured: Bool { !address.isEmpty }
}
