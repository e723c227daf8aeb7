import Broker
import Primitives

/// The owners of the key partitions as reported to Redis clients.
///
/// Redis keeps reporting a dead master until it has a successor. Clients rely on that: redis-py treats a gap in the
/// slot map as a broken cluster, and sleeps for longer than a failover takes.
struct NamedOwners {
    /// After this time without an owner, there is no failover under way, and clients are told so.
    private static let timeout = Interval.seconds(2)

    private(set) var partitions: [KeyOwnership]
    private var seenAt: [Instant]

    init(count: Int) {
        partitions = (0..<count).map { KeyOwnership(partition: $0, owner: nil, term: 0, replicas: []) }
        seenAt = Array(repeating: .zero, count: count)
    }

    mutating func observe(_ rows: [KeyOwnership], at now: Instant) {
        for row in rows where row.partition < partitions.count {
            if row.owner != nil {
                seenAt[row.partition] = now
            } else if partitions[row.partition].owner != nil, now - seenAt[row.partition] < NamedOwners.timeout {
                continue
            }
            partitions[row.partition] = row
        }
    }
}
