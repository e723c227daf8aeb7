import Primitives

/// Counters since the start. The shell reads them once a second.
package struct BrokerCounters: Sendable {
    package var publishesAccepted: UInt64 = 0
    package var publishesRefused: UInt64 = 0
    package var duplicates: UInt64 = 0
    package var bestEffortPublishes: UInt64 = 0
    package var scheduledPublishes: UInt64 = 0
    /// How long after their time they were proposed.
    package var scheduledLateness = Histogram.latency
    /// Connections and joins that the lifecycle room has not been told of.
    package var visitsDropped: UInt64 = 0
    package var fannedOut: UInt64 = 0
    /// Messages of rooms that relays have passed to this node's hubs, however many of these wanted them.
    package var broadcasts: UInt64 = 0
    /// Messages for other nodes that were shed because their links were saturated.
    package var messagesShed: UInt64 = 0
    package var entriesProposed: UInt64 = 0
    /// See `CommitTimer`.
    package var commits = Histogram.latency
    package var fetches: UInt64 = 0
    package var gapsRepaired: UInt64 = 0
    package var ownershipsWon: UInt64 = 0
    /// For partitions taken over from an unreachable owner, the time without one.
    package var failovers = Histogram(milliseconds: [50, 100, 250, 500, 1000, 2000, 5000, 10_000, 30_000, 60_000])
    package var snapshotsSent: UInt64 = 0
    package var snapshotsInstalled: UInt64 = 0
    package var streamsRestarted: UInt64 = 0
    /// Key entries that were answered here, but were not known to be on a majority when the ownership was lost.
    package var keyEntriesUnconfirmed: UInt64 = 0
    /// Entries and reads of keys that another thread has run.
    package var slowCommands: UInt64 = 0
    /// Batches that `ReplicaReads` has answered.
    package var replicaReads: UInt64 = 0
    /// Batches that a follower has applied without their reads and scripts.
    package var keyShortcuts: UInt64 = 0

    package init() {}
}
