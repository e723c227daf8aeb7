/// Replication between regions, as in `/status`. A node reports on the partitions that it owns, and `merging` gives the
/// figures of the whole cluster.
package struct RegionReport: Codable, Equatable, Sendable {
    package enum Role: String, Codable, CaseIterable, Sendable {
        case primary, standby, promoting, fenced
        case handingOver = "handing_over"
    }

    /// How far the standby has copied some partitions.
    package struct Progress: Codable, Equatable, Sendable {
        package var partitions = 0
        /// Partitions that accept writes in this cluster.
        package var writable = 0
        /// Partitions of which the standby has no copy yet, or is receiving a snapshot.
        package var copying = 0
        package var lagMilliseconds: UInt64 = 0
        package var lagBytes: UInt64 = 0
        /// The standby has all that was committed until then, in milliseconds since 1970. 0 if that is unknown.
        package var completeUntil: UInt64 = 0

        package init() {}

        package mutating func add(_ other: Progress) {
            guard other.partitions > 0 else { return }
            completeUntil = partitions == 0 ? other.completeUntil : min(completeUntil, other.completeUntil)
            partitions += other.partitions
            writable += other.writable
            copying += other.copying
            lagMilliseconds = max(lagMilliseconds, other.lagMilliseconds)
            lagBytes += other.lagBytes
        }
    }

    package var role: Role
    /// Raised by every promotion.
    package var generation: UInt64 = 1
    /// Raised by every change of the role.
    package var revision: UInt64 = 0
    /// Nil unless the cluster is paired with another one.
    package var peerID: String?
    package var peerAddress = ""
    /// Since the other cluster was last heard. Nil if it was not heard since the node started.
    package var silenceMilliseconds: UInt64?
    package var progress = Progress()
    /// Otherwise, a promotion would change what rooms retain.
    package var hasSameNamespaces = true
    package var problems: [String] = []
    /// The directories with writes that a forced promotion has left behind, as `node:path`.
    package var diverged: [String] = []

    package init(role: Role) { self.role = role }

    /// Returns nil if there are no reports. The progress leaves out nodes that have not learned of the latest role.
    package init?(merging reports: [RegionReport]) {
        guard let newest = reports.max(by: { $0.revision < $1.revision }) else { return nil }
        self = newest
        progress = reports.filter { $0.revision == newest.revision }.reduce(into: Progress()) { $0.add($1.progress) }
        silenceMilliseconds = reports.compactMap(\.silenceMilliseconds).min()
        hasSameNamespaces = reports.allSatisfy(\.hasSameNamespaces)
        problems = Set(reports.flatMap(\.problems)).sorted()
        diverged = reports.flatMap(\.diverged).sorted()
    }

    /// Whether the other cluster was heard in the last three seconds.
    package var isInContact: Bool { silenceMilliseconds ?? .max <= 3000 }
}
