import Primitives

/// The guarantees that differ between runs.
package struct CheckOptions: Sendable {
    /// Which announced gaps are allowed.
    package enum GapPolicy: Sendable {
        /// Every announced gap is allowed, whatever its reason.
        case declared
        /// A gap may only contain messages that retention has trimmed, at or below the floor of the final logs.
        case belowFloor
    }

    /// The maximum number of violations to list for each name. All of them are counted.
    package var maximumViolationsPerName = 100
    /// Rooms whose messages are not stored. Lost, skipped and unseen messages are only counted there.
    package var bestEffortRooms: Set<UInt32> = []
    /// The history contains all publishes, so an unknown message is a phantom.
    package var publishersAreRecorded = true
    package var gapPolicy = GapPolicy.declared
    /// A room may begin a new epoch, and the messages of the old one may then be lost.
    package var epochMayChange = false
    /// All replicas had time to catch up before they were read.
    package var replicasReachHead = true
    /// Every session stayed until it could have received all messages.
    package var sessionsReadToEnd = false
    /// The longest allowed time without an acknowledged publish. Nil for no limit.
    package var maximumSilence: Interval?
    /// The partition of each room, by room number, for silences. If it is empty, each room has its own.
    package var partitions: [UInt32] = []

    package init() {}
}
