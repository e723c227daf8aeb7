import BackupFormat
import LogFormat
import Primitives

/// Verifies every block of one group's files in a backup, and records the time range that they cover.
package struct GroupVerifier {
    private let content: GroupContent
    private var current: (file: LogFile, scan: LogFileScan)?
    /// The entry at the cut, once it was read.
    package private(set) var lastEntry: Entry?
    /// Nil for the control group, whose entries have no time.
    private(set) var timeline: PartitionTimeline?
    /// The entries up to here are in the timeline, the snapshot or the backup before this one.
    private var timelineEnd: LogIndex

    /// - Parameter partitions: the number of partitions of rooms.
    package init(_ content: GroupContent, partitions: Int) {
        self.content = content
        timeline = content.cut.group.partition.map { PartitionTimeline(hasRooms: Int($0.rawValue) < partitions) }
        timelineEnd = content.after?.index ?? 0
    }

    package mutating func begin(_ file: LogFile) throws(BackupDamage) {
        assert(current == nil, "the file before has not ended")
        let (group, incarnation) = (content.cut.group, content.incarnation)
        guard file.first <= file.last else { throw .wrongFile("\(file.name) of \(group)", "it has no entries") }
        let scan =
            file.kind == .snapshot
            ? LogFileScan(snapshot: file.last, group: group, incarnation: incarnation, size: file.bytes)
            : LogFileScan(segment: file.first...file.last, group: group, incarnation: incarnation, size: file.bytes)
        current = (file, scan)
    }

    package mutating func add(_ bytes: [UInt8]) throws(BackupDamage) {
        guard case (let file, var scan)? = current.take() else { preconditionFailure("data without a file") }
        do { try scan.add(bytes) { note($0, of: file) } } catch { throw damage(file, at: scan.offset, error) }
        current = (file, scan)
    }

    package mutating func endFile() throws(BackupDamage) {
        guard let (file, scan) = current.take() else { return }
        do { try scan.end() } catch { throw damage(file, at: scan.offset, error) }
        guard lastEntry.map({ $0.term == content.cut.term }) ?? true else {
            throw .wrongFile("\(file.name) of \(content.cut.group)", "it has a different entry at the backup's cut")
        }
    }

    private func damage(_ file: LogFile, at offset: Int, _ error: DecodeError) -> BackupDamage {
        .wrongFile("\(file.name) of \(content.cut.group)", "damaged at byte \(offset) of this file (\(error))")
    }

    private mutating func note(_ part: LogFileScan.Part, of file: LogFile) {
        switch part {
        case .entries(let entries):
            // Entries after `last` were overwritten by later segments.
            for entry in entries where entry.index <= file.last {
                if entry.index == content.cut.index { lastEntry = entry }
                guard entry.index > timelineEnd, entry.index <= content.cut.index else { continue }
                timeline?.add(entry)
                timelineEnd = entry.index
            }
        case .state(let bytes):
            timeline?.add(snapshot: bytes)
            timelineEnd = file.last
        }
    }
}
