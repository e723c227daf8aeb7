import LogFormat
import Primitives

/// Stored data that cannot be read back as it was written: where it is, which groups it affects, and what is lost.
package struct Damage: Equatable, Sendable, CustomStringConvertible {
    package enum Kind: String, Sendable {
        /// The end of the write-ahead log is incomplete. It was never acknowledged as durable, so it is cut off.
        case tornTail = "torn tail"
        /// A write-ahead record at or below the durable position.
        case record = "damaged record"
        /// A write-ahead file without a readable header, or with fewer records than it must have.
        case file = "damaged file"
        /// A write-ahead file is not there.
        case missingFile = "missing file"
        /// The log has a hole, or is shorter than it must be.
        case missingEntries = "missing entries"
        case segment = "damaged segment"
        case block = "damaged block"
        case snapshot = "damaged snapshot"
        case meta = "damaged meta file"
    }

    package var kind: Kind
    /// Relative to the data directory.
    package var file: String
    package var offset: Int?
    package var lsns: ClosedRange<UInt64>?
    /// Sorted. Empty if no group has lost anything, nil if the groups are unknown: then every group is suspect.
    package var groups: [GroupID]?
    package var indices: ClosedRange<LogIndex>?

    package init(
        _ kind: Kind,
        file: String,
        offset: Int? = nil,
        lsns: ClosedRange<UInt64>? = nil,
        groups: [GroupID]? = nil,
        indices: ClosedRange<LogIndex>? = nil
    ) {
        self.kind = kind
        self.file = file
        self.offset = offset
        self.lsns = lsns
        self.groups = groups
        self.indices = indices
    }

    package var description: String {
        var text = "\(kind.rawValue): \(file)"
        if let offset { text += " at byte \(offset)" }
        if let lsns { text += ", records \(lsns.lowerBound)...\(lsns.upperBound)" }
        if let groups {
            text += (groups.isEmpty ? "" : ", groups ") + groups.map(\.description).joined(separator: " ")
        } else if kind != .tornTail && kind != .meta {
            text += ", all groups"
        }
        if let indices { text += ", entries \(indices.lowerBound)...\(indices.upperBound)" }
        return text
    }
}

/// What was found when the log was opened.
package struct RecoveryReport: Equatable, Sendable {
    /// Write-ahead files read.
    package var files = 0
    /// Write-ahead records that were applied, and bytes that were read for them.
    package var records = 0
    package var bytes = 0
    package var segments = 0
    package var snapshots = 0
    /// Records at the end of the log that could not be read completely. They were never acknowledged as durable, and
    /// are cut off.
    package var tornTail: Damage?
    /// Damage to acknowledged data. Nothing of it is cut off, and the affected replicas are faulty.
    package var damages: [Damage] = []
    /// Some lost records may belong to any group. A group without a log on this disk may have had one, and its replica
    /// may have voted and acknowledged entries.
    package var isIncomplete = false
    /// Directories under `groups/` that the log does not mention. They are left alone.
    package var unreferenced: [String] = []
    /// The disk was too full for the next write-ahead file. The first append tries again.
    package var isFull = false

    package init() {}
}

/// The state of all replicas after opening the log.
package struct Recovery: Sendable {
    /// Sorted by group.
    package var replicas: [(group: GroupID, replica: RestoredReplica)] = []
    package var report = RecoveryReport()

    /// The log is missing, or has lost records other than a torn tail.
    package var hasHoles: Bool { report.isIncomplete || report.files == 0 || replicas.contains { $1.isFaulty } }

    /// Hands over the control group's replica, and gives up those of the wanted partitions, so that their snapshots can
    /// be freed one by one.
    package mutating func takeReplicas(where isWanted: (GroupID) -> Bool) -> [(GroupID, RestoredReplica)] {
        defer { replicas.removeAll { isWanted($0.group) } }
        return replicas.filter { $0.group == .control || isWanted($0.group) }.map { ($0.group, $0.replica) }
    }
}
