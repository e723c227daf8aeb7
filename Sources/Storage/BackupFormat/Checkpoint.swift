import Primitives

/// A file of a group's log on a node's disk: a snapshot of the state machine, or a segment of the log. Both are
/// immutable, compressed, and have checksums of their own.
package struct LogFile: Equatable, Sendable {
    package enum Kind: UInt8, Sendable {
        case snapshot = 0
        case segment = 1
    }

    package var kind: Kind
    package var name: String
    package var bytes: Int
    /// The first and last entry of a segment. Both are the snapshot's index for a snapshot.
    package var first: LogIndex
    package var last: LogIndex

    package init(kind: Kind, name: String, bytes: Int, first: LogIndex, last: LogIndex) {
        self.kind = kind
        self.name = name
        self.bytes = bytes
        self.first = first
        self.last = last
    }
}

/// What a node keeps for a backup: hard links to the files of its groups' logs, as they were at one moment. The node
/// goes on writing, merging and deleting its own files.
package struct Checkpoint: Equatable, Sendable {
    package struct Group: Equatable, Sendable {
        package var group: GroupID
        package var incarnation: UInt64
        /// The last entry that the node knew to be committed before the checkpoint was made.
        package var commit: LogIndex
        /// The first and last entry of the log in these files. If there is none, `last` is `first - 1`.
        package var first: LogIndex
        package var last: LogIndex
        /// Covers `first - 1 ... last`.
        package var termStarts: [TermStart]
        /// In the order in which they have to be restored: snapshots first, then segments by their entries.
        package var files: [LogFile]

        package init(
            group: GroupID,
            incarnation: UInt64,
            commit: LogIndex = 0,
            first: LogIndex,
            last: LogIndex,
            termStarts: [TermStart],
            files: [LogFile]
        ) {
            self.group = group
            self.incarnation = incarnation
            self.commit = commit
            self.first = first
            self.last = last
            self.termStarts = termStarts
            self.files = files
        }

        func term(at index: LogIndex) -> Term? {
            guard index + 1 >= first, index <= last else { return nil }
            return termStarts.last { $0.index <= index }?.term
        }
    }

    /// Sorted by group.
    package var groups: [Group]

    package init(groups: [Group]) { self.groups = groups }

    package func encoded() -> [UInt8] {
        var writer = ByteWriter(capacity: 4096)
        writer.writeVarint(UInt64(groups.count))
        for group in groups {
            writer.writeVarint(UInt64(group.group.rawValue))
            for number in [group.incarnation, group.commit, group.first, group.last] { writer.writeVarint(number) }
            writer.writeVarint(UInt64(group.termStarts.count))
            for start in group.termStarts {
                writer.writeVarint(start.index)
                writer.writeVarint(start.term)
            }
            writer.writeVarint(UInt64(group.files.count))
            for file in group.files { writer.write(file) }
        }
        return writer.bytes
    }

    package init(decoding bytes: [UInt8]) throws(DecodeError) {
        self = try bytes.decoded { (reader) throws(DecodeError) in
            var groups: [Group] = []
            for _ in 0..<(try reader.readCount(limit: BackupLimits.groups, "groups")) {
                var group = Group(
                    group: try reader.readGroup(),
                    incarnation: try reader.readVarint(),
                    commit: try reader.readVarint(),
                    first: try reader.readVarint(),
                    last: try reader.readVarint(),
                    termStarts: [],
                    files: []
                )
                for _ in 0..<(try reader.readCount(limit: reader.remaining, "terms")) {
                    group.termStarts.append(TermStart(index: try reader.readVarint(), term: try reader.readVarint()))
                }
                for _ in 0..<(try reader.readCount(limit: reader.remaining, "files")) {
                    group.files.append(try reader.readLogFile())
                }
                groups.append(group)
            }
            return Checkpoint(groups: groups)
        }
    }
}

extension ByteWriter {
    mutating func write(_ file: LogFile) {
        write(file.kind.rawValue)
        writeString(file.name)
        writeVarint(UInt64(file.bytes))
        writeVarint(file.first)
        writeVarint(file.last)
    }
}

extension ByteReader {
    mutating func readLogFile() throws(DecodeError) -> LogFile {
        let tag = try readByte()
        guard let kind = LogFile.Kind(rawValue: tag) else { throw .unknown(field: "file kind", value: UInt64(tag)) }
        let name = try readString(limit: 128, "file name")
        // The name becomes a path when the backup is restored.
        guard LogFile.isName(name) else { throw .malformed("file name") }
        return LogFile(
            kind: kind,
            name: name,
            bytes: try readCount(limit: 1 << 40, "file size"),
            first: try readVarint(),
            last: try readVarint()
        )
    }
}

extension LogFile {
    /// Whether `name` has only hexadecimal digits, letters, `-` and `.`, and does not begin with a dot.
    package static func isName(_ name: String) -> Bool {
        guard let first = name.utf8.first, first != UInt8(ascii: "."), name.utf8.count <= 128 else { return false }
        return name.utf8.allSatisfy { byte in
            switch byte {
            case UInt8(ascii: "a")...UInt8(ascii: "z"), UInt8(ascii: "0")...UInt8(ascii: "9"), UInt8(ascii: "-"),
                UInt8(ascii: "."):
                true
            default: false
            }
        }
    }
}
