import Placement
import Primitives
import Raft

/// The replica of one group on a surviving node's disk.
package struct SurvivingReplica: Equatable, Sendable {
    package var group: GroupID
    /// Part of the log is damaged, or the replica was removed, so the group cannot continue from this replica.
    package var isFaulty: Bool
    /// The membership at the commit index, and after each later change in the log. A leader could need a majority of
    /// any of them.
    package var memberships: [Membership]
    package var commit: LogIndex
    package var lastIndex: LogIndex
    package var lastTerm: Term
    /// The highest term that the node has seen.
    package var term: Term

    package init(
        group: GroupID,
        isFaulty: Bool = false,
        memberships: [Membership],
        commit: LogIndex,
        lastIndex: LogIndex,
        lastTerm: Term,
        term: Term
    ) {
        self.group = group
        self.isFaulty = isFaulty
        self.memberships = memberships
        self.commit = commit
        self.lastIndex = lastIndex
        self.lastTerm = lastTerm
        self.term = term
    }

    /// The group can continue from this replica.
    var isSound: Bool { !isFaulty && lastIndex > 0 }

    /// Raft's order of logs (5.4.1).
    func isLessComplete(than other: SurvivingReplica) -> Bool {
        (lastTerm, lastIndex) < (other.lastTerm, other.lastIndex)
    }
}

/// Reads one group's log from its snapshot to the end.
package struct ReplicaReader: Sendable {
    package private(set) var copy: SurvivingReplica
    /// The control group's state after the entries that were read.
    package private(set) var control = ControlState()
    /// The next entry to read. It is above `copy.lastIndex` at the end of the log.
    package private(set) var next: LogIndex

    /// - Parameter base: the members before the log's first entry. Ignored if there is a snapshot.
    package init(_ group: GroupID, _ restored: RestoredReplica, base: Membership) throws(DecodeError) {
        let log = RaftLog(restored)
        copy = SurvivingReplica(
            group: group,
            isFaulty: restored.isFaulty,
            memberships: [restored.snapshot?.membership ?? base],
            commit: log.commit,
            lastIndex: log.lastIndex,
            lastTerm: log.lastTerm,
            term: restored.hardState.term
        )
        next = log.applied + 1
        if group == .control, restored.snapshot != nil {
            control = try ControlState(snapshot: restored.snapshotState)
        }
    }

    package var isAtEnd: Bool { next > copy.lastIndex }

    /// Processes the entries from `next` on.
    package mutating func read(_ entries: [Entry]) throws(DecodeError) {
        for entry in entries where entry.index == next {
            next += 1
            switch entry.kind {
            case .noop: break
            case .command:
                if copy.group == .control { _ = control.apply(try ControlCommand(decoding: entry.data)) }
            case .membership:
                guard let last = copy.memberships.last,
                    let changed = try MembershipChange(decoding: entry.data).applied(to: last)
                else { continue }
                if entry.index <= copy.commit { copy.memberships.removeLast() }
                copy.memberships.append(changed)
            }
        }
    }
}

/// The state of one surviving node, from which `RecoveryPlan` is computed. It is carried between nodes as a file.
package struct SurvivorReport: Equatable, Sendable {
    package var cluster: String
    package var node: NodeID
    package var name: String
    /// The control group's state at the end of this node's log.
    package var control: ControlState
    /// Sorted by group.
    package var copies: [SurvivingReplica]
    /// The directory was cloned or restored: it may lack what the node acknowledged last. Then a majority of such
    /// replicas does not prove that a group has everything.
    package var isDoubtful = false

    package init(cluster: String, node: NodeID, name: String, control: ControlState, copies: [SurvivingReplica]) {
        self.cluster = cluster
        self.node = node
        self.name = name
        self.control = control
        self.copies = copies.sorted { $0.group < $1.group }
    }

    private static let magic: [UInt8] = Array("VREC".utf8)
    private static let format: UInt8 = 1
    /// The same layout, for a directory that is in doubt. Older versions reject it.
    private static let doubtfulFormat: UInt8 = 2

    /// The format is a magic number, the format number (one byte), the content, and a CRC32C of everything before it.
    package func encoded() -> [UInt8] {
        var writer = ByteWriter(capacity: 4096)
        writer.writeRaw(SurvivorReport.magic)
        writer.write(isDoubtful ? SurvivorReport.doubtfulFormat : SurvivorReport.format)
        writer.writeString(cluster)
        writer.write(node.rawValue)
        writer.writeString(name)
        writer.writeBytes(control.encodeSnapshot())
        writer.writeVarint(UInt64(copies.count))
        for copy in copies {
            writer.writeVarint(UInt64(copy.group.rawValue))
            writer.write(UInt8(copy.isFaulty ? 1 : 0))
            writer.writeVarint(UInt64(copy.memberships.count))
            for membership in copy.memberships { writer.write(membership) }
            for number in [copy.commit, copy.lastIndex, copy.lastTerm, copy.term] { writer.writeVarint(number) }
        }
        writer.write(CRC32C.checksum(writer.bytes))
        return writer.bytes
    }

    package init(decoding bytes: [UInt8]) throws(DecodeError) {
        guard bytes.count > 9, bytes.starts(with: SurvivorReport.magic) else { throw .malformed("survivor report") }
        let content = Array(bytes.dropLast(4))
        let sum = bytes.suffix(4).reversed().reduce(UInt32(0)) { $0 << 8 | UInt32($1) }
        guard CRC32C.checksum(content) == sum else { throw .malformed("survivor report's checksum") }
        self = try content.decoded { reader throws(DecodeError) in
            _ = try reader.readRaw(count: SurvivorReport.magic.count)
            let format = try reader.readByte()
            guard format == SurvivorReport.format || format == SurvivorReport.doubtfulFormat else {
                throw .unknown(field: "survivor report's format", value: UInt64(format))
            }
            let cluster = try reader.readString(limit: 255, "cluster")
            let node = NodeID(try reader.read(UInt64.self))
            let name = try reader.readString(limit: 255, "node name")
            let control = try ControlState(snapshot: try reader.readBytes(limit: reader.remaining, "control state"))
            var copies: [SurvivingReplica] = []
            for _ in 0..<(try reader.readCount(limit: 1 << 16, "copies")) {
                let number = try reader.readCount(limit: Int(UInt32.max), "group")
                let isFaulty = try reader.readByte() != 0
                var memberships: [Membership] = []
                for _ in 0..<(try reader.readCount(limit: reader.remaining, "memberships")) {
                    memberships.append(try reader.readMembership())
                }
                copies.append(
                    SurvivingReplica(
                        group: GroupID(rawValue: UInt32(number)),
                        isFaulty: isFaulty,
                        memberships: memberships,
                        commit: try reader.readVarint(),
                        lastIndex: try reader.readVarint(),
                        lastTerm: try reader.readVarint(),
                        term: try reader.readVarint()
                    )
                )
            }
            var report = SurvivorReport(cluster: cluster, node: node, name: name, control: control, copies: copies)
            report.isDoubtful = format == SurvivorReport.doubtfulFormat
            return report
        }
    }
}
