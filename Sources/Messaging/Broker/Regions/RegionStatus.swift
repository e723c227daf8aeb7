import Primitives

/// What one shard knows about replication to or from the other region.
package struct RegionStatus: Equatable, Sendable {
    package struct Partition: Equatable, Sendable {
        package var id: PartitionID
        /// The standby has everything that the primary had committed at this time of its clock. 0 if unknown.
        package var completeUntil: Timestamp
        package var lag: Interval
        /// An estimate. A standby only knows what its primary last reported.
        package var lagBytes: UInt64
        /// The standby has no copy yet, or is receiving a snapshot.
        package var isCopying: Bool
        package var acceptsWrites: Bool
    }

    package var state: RegionState?
    /// Why the clusters refuse each other.
    package var problem: String?
    /// Why the feature level waits for the other cluster.
    package var levelHold: String?
    /// The time since the other cluster was last heard, or nil if this process has never heard it.
    package var silence: Interval?
    package var hasSameNamespaces = true
    /// The standby has the primary's users and revocations up to this time, or 0 if that is unknown. Nil if no change
    /// is known to be missing.
    package var recordsCompleteUntil: Timestamp?
    /// The partitions that this shard leads.
    package var partitions: [Partition] = []

    package init() {}
}
