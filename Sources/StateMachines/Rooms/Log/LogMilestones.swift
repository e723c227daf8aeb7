import DequeModule
import Primitives

/// Measures a partition's log without reading it. About every 256 KiB, a milestone records how many bytes were written
/// before an entry.
///
/// A milestone also records the partition's clock. A `LogSweep` needs that clock at the entry where it starts reading,
/// to recompute the timestamps of the messages that follow. It normally takes the timestamp of its first message. That
/// fails if old messages were *moved* into the entry, by an earlier sweep or from Redis mode, because they keep their
/// original timestamps. Such an entry therefore always gets a milestone.
///
/// The log's *floor* is the oldest entry that may contain a retained message (`PartitionState.logFloor`).
///
/// The milestones are part of the replicated state.
struct LogMilestones: Sendable {
    private struct Milestone: Sendable {
        var index: LogIndex
        /// Bytes of all entries before this one.
        var written: UInt64
        /// The partition's clock (`PartitionState.now`) at this entry. It follows the entries' timestamps, but never
        /// goes back.
        var clock: Timestamp
    }

    /// The bytes of log after which the next milestone is due.
    private static let spacing: UInt64 = 256 << 10

    /// Oldest first. See `drop(below:)` for which ones are kept.
    private var milestones: Deque<Milestone> = []
    /// Bytes of all entries so far.
    private var written: UInt64 = 0

    init() {}

    /// Approximate size of the log from its floor on.
    var retainedBytes: Int { Int(clamping: written - (milestones.first?.written ?? written)) }

    /// Approximate size of all entries so far that are below `floor`.
    func bytes(below floor: LogIndex) -> Int {
        Int(clamping: milestones.prefix { $0.index <= floor }.last?.written ?? 0)
    }

    /// The partition's clock at an entry to which messages were moved.
    func clock(ofMove index: LogIndex) -> Timestamp { milestones.last { $0.index <= index }?.clock ?? 0 }

    mutating func noteEntry(bytes count: Int, at index: LogIndex, clock: Timestamp) {
        let isDue = milestones.last.map { written - $0.written >= LogMilestones.spacing } ?? true
        if isDue { add(at: index, clock: clock) }
        written += UInt64(count)
    }

    /// Adds a milestone for an entry to which messages were moved.
    mutating func noteMove(at index: LogIndex, clock: Timestamp) { add(at: index, clock: clock) }

    private mutating func add(at index: LogIndex, clock: Timestamp) {
        if milestones.last?.index != index {
            milestones.append(Milestone(index: index, written: written, clock: clock))
        }
    }

    /// Drops the milestones below `floor`, except the last one at or below it, from which `retainedBytes` counts.
    mutating func drop(below floor: LogIndex) {
        while milestones.count > 1, milestones[1].index <= floor { milestones.removeFirst() }
    }

    /// Translates the indexes of the primary's log into those of a standby's, which installs the primary's snapshot.
    mutating func renumberEntries(_ newIndex: (LogIndex) -> LogIndex) {
        for row in milestones.indices { milestones[row].index = newIndex(milestones[row].index) }
    }

    // MARK: Snapshots

    func encode(into writer: inout ByteWriter) {
        writer.writeVarint(written)
        writer.writeVarint(UInt64(milestones.count))
        for milestone in milestones {
            writer.writeVarint(milestone.index)
            writer.writeVarint(milestone.written)
            writer.writeVarint(milestone.clock)
        }
    }

    init(from reader: inout ByteReader) throws(DecodeError) {
        written = try reader.readVarint()
        for _ in 0..<(try reader.readCount(limit: reader.remaining, "milestones")) {
            let index = try reader.readVarint()
            let before = try reader.readVarint()
            guard before <= written else { throw .malformed("milestone") }
            milestones.append(Milestone(index: index, written: before, clock: try reader.readVarint()))
        }
    }
}
