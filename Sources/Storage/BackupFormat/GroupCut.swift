import Primitives

/// Where a backup cuts the log of a group: the last entry that belongs to the backup.
package struct GroupCut: Equatable, Sendable {
    package var group: GroupID
    package var index: LogIndex
    package var term: Term

    package init(group: GroupID, index: LogIndex, term: Term) {
        self.group = group
        self.index = index
        self.term = term
    }
}

/// A causally consistent cut through all groups: if it includes a write, it also includes everything that was
/// acknowledged before that write was sent.
package struct ClusterCut: Equatable, Sendable {
    package var cluster: String
    /// When the cut was made, by the clock of the node that made it.
    package var time: Timestamp
    package var featureLevel: UInt16
    package var partitions: Int
    package var keyPartitions: Int
    /// Sorted by group. The control group comes first.
    package var groups: [GroupCut]
    /// The nodes that lead the groups, in the same order.
    package var leaders: [String]

    package init(
        cluster: String,
        time: Timestamp,
        featureLevel: UInt16,
        partitions: Int,
        keyPartitions: Int,
        groups: [GroupCut],
        leaders: [String]
    ) {
        self.cluster = cluster
        self.time = time
        self.featureLevel = featureLevel
        self.partitions = partitions
        self.keyPartitions = keyPartitions
        self.groups = groups
        self.leaders = leaders
    }

    package subscript(group: GroupID) -> GroupCut? { groups.first { $0.group == group } }

    /// Sets `groups` and `leaders` from the barriers that nodes have appended. Returns the groups that have none.
    package mutating func fill(from marks: [(node: String, cuts: [GroupCut])]) -> [GroupID] {
        var found: [GroupID: (cut: GroupCut, leader: String)] = [:]
        for (name, cuts) in marks {
            // A deposed leader may not know it yet and report a cut too. The highest term wins.
            for cut in cuts where found[cut.group].map({ $0.cut.term < cut.term }) ?? true {
                found[cut.group] = (cut, name)
            }
        }
        let all = (0...UInt32(partitions + keyPartitions)).map(GroupID.init(rawValue:))
        groups = all.compactMap { found[$0]?.cut }
        leaders = all.compactMap { found[$0]?.leader }
        return all.filter { found[$0] == nil }
    }
}

extension ByteWriter {
    package mutating func write(_ cuts: [GroupCut]) {
        writeVarint(UInt64(cuts.count))
        for cut in cuts {
            writeVarint(UInt64(cut.group.rawValue))
            writeVarint(cut.index)
            writeVarint(cut.term)
        }
    }

    mutating func write(_ cut: ClusterCut) {
        writeString(cut.cluster)
        writeVarint(cut.time)
        write(cut.featureLevel)
        writeVarint(UInt64(cut.partitions))
        writeVarint(UInt64(cut.keyPartitions))
        write(cut.groups)
        for leader in cut.leaders { writeString(leader) }
    }
}

extension ByteReader {
    package mutating func readCuts() throws(DecodeError) -> [GroupCut] {
        var cuts: [GroupCut] = []
        for _ in 0..<(try readCount(limit: BackupLimits.groups, "groups")) {
            let group = try readGroup()
            cuts.append(GroupCut(group: group, index: try readVarint(), term: try readVarint()))
        }
        return cuts
    }

    mutating func readGroup() throws(DecodeError) -> GroupID {
        GroupID(rawValue: UInt32(try readCount(limit: BackupLimits.groups, "group")))
    }

    mutating func readClusterCut() throws(DecodeError) -> ClusterCut {
        let cluster = try readString(limit: 255, "cluster")
        let time = try readVarint()
        let level = try read(UInt16.self)
        let partitions = try readCount(limit: BackupLimits.groups, "partitions")
        let keyPartitions = try readCount(limit: BackupLimits.groups, "key partitions")
        let groups = try readCuts()
        var leaders: [String] = []
        for _ in groups { leaders.append(try readString(limit: 255, "node name")) }
        return ClusterCut(
            cluster: cluster,
            time: time,
            featureLevel: level,
            partitions: partitions,
            keyPartitions: keyPartitions,
            groups: groups,
            leaders: leaders
        )
    }
}

extension ClusterCut {
    package func encoded() -> [UInt8] {
        var writer = ByteWriter(capacity: 1024)
        writer.write(self)
        return writer.bytes
    }

    package init(decoding bytes: [UInt8]) throws(DecodeError) {
        self = try bytes.decoded { (reader) throws(DecodeError) in try reader.readClusterCut() }
    }
}

/// Limits of the backup's format. Decoders check them before they allocate memory.
package enum BackupLimits {
    /// The control group, and 16,384 partitions each of rooms and of keys.
    package static let groups = 32_769
    /// Maximum bytes of a piece.
    package static let piece = 8 << 20
    /// The bytes of a file per piece, and per request to a node. Kept small, because clients wait while the node reads
    /// and sends them.
    package static let chunk = 256 << 10
    /// Maximum number of files in a backup, and in a node's checkpoint.
    static let files = 1 << 22
}
