import DequeModule
import Primitives

/// A partition's erasures, numbered from 1.
///
/// An erasure is *pending* until the owner has rewritten the log without its messages. Until then, reads hide them.
/// Afterwards, its record serves restores and the search for copies. It is *searched* once the cluster has erased those
/// copies, and *finished* once every member has also confirmed that its files are clean.
///
/// Old records make way for new ones, unless they are pending. From feature level 6, they also stay until they are
/// searched, because nothing else would lead to their copies.
package struct ErasureLedger: Sendable {
    /// What makes an erasure of messages the same as another. Those of a room or a user are never the same, because
    /// they also reach what was written in between.
    private struct Subject: Hashable, Sendable {
        let room: RoomName
        let epoch: UInt64
        let offsets: [UInt64]

        init?(_ record: ErasureRecord) {
            guard let current = record.epochs.first, !record.offsets.isEmpty else { return nil }
            room = record.room
            epoch = current
            offsets = record.offsets
        }
    }

    /// Names an erasure. Its number alone does not, because numbers are used again after a loss of writes.
    package struct Mark: Equatable, Sendable {
        package let number: UInt64
        package let time: Timestamp

        package init(number: UInt64, time: Timestamp) {
            self.number = number
            self.time = time
        }
    }

    /// How far the cluster has got with an erasure. Since feature level 6.
    package enum Stage: UInt8, Sendable { case searched, finished }

    /// The limit for the weight of all records. It decides outcomes, so it may only change with a feature level.
    static let bytesMax = 2 << 20

    /// The number of the newest erasure.
    package private(set) var count: UInt64 = 0
    /// Erasures up to this one are not pending.
    package private(set) var rewritten: UInt64 = 0
    /// Erasures up to this one are searched. Nil below feature level 6, where only a command searches.
    private var searched: UInt64?
    /// Erasures up to this one are finished. Since feature level 6.
    package private(set) var finished: UInt64 = 0
    /// The index of the entry that last raised `rewritten`, or 0. The erased messages are only in entries below
    /// `floor`, and in older snapshots.
    package private(set) var rewrittenAt: LogIndex = 0
    package private(set) var floor: LogIndex = 0
    /// Records of erasures before this time have made way.
    package private(set) var forgottenBefore: Timestamp = 0
    /// The newest ones, oldest first.
    private var records: Deque<ErasureRecord> = []

    // The following is derived from the records.
    private(set) var hidden: [RoomName: ErasedMessages] = [:]
    /// The numbers of the erasures of messages.
    private var subjects: [Subject: UInt64] = [:]
    private var bytes = 0
    private var pendingBytes = 0

    init() {}

    private var firstPending: Int { records.count - Int(count - rewritten) }

    /// Whether the oldest record may make way.
    private var mayForget: Bool { firstPending > 0 && count - UInt64(records.count) < searched ?? .max }

    /// - Parameter isFromSearch: the search erases what it has found. If it had to wait for itself, it would never end.
    func hasSpace(for record: ErasureRecord, isFromSearch: Bool) -> Bool {
        guard pendingBytes + record.weight <= ErasureLedger.bytesMax else { return false }
        return isFromSearch || bytes <= ErasureLedger.bytesMax || mayForget
    }

    /// From now on, a record stays until it is searched.
    mutating func awaitSearches() { searched = searched ?? 0 }

    /// The number of the erasure that it repeats, if that is still on record.
    func number(of record: ErasureRecord) -> UInt64? { Subject(record).flatMap { subjects[$0] } }

    func has(_ record: ErasureRecord) -> Bool { number(of: record) != nil }

    private mutating func keep(_ record: ErasureRecord, as number: UInt64) {
        records.append(record)
        bytes += record.weight
        if let subject = Subject(record) { subjects[subject] = number }
    }

    /// Names the newest erasure. Nil if there is none.
    package var newest: Mark? { records.last.map { Mark(number: count, time: $0.before) } }

    /// Returns false if the mark is from another history, or if its record has made way.
    mutating func advance(to stage: Stage, upTo mark: Mark) -> Bool {
        guard mark.number <= count, count - mark.number < records.count,
            records[records.count - 1 - Int(count - mark.number)].before == mark.time
        else { return false }
        searched = max(searched ?? 0, mark.number)
        if stage == .finished { finished = max(finished, mark.number) }
        return true
    }

    mutating func add(_ record: ErasureRecord) {
        count += 1
        keep(record, as: count)
        notePending(record)
        while bytes > ErasureLedger.bytesMax, mayForget, let oldest = records.popFirst() {
            bytes -= oldest.weight
            if let subject = Subject(oldest) { subjects[subject] = nil }
            forgottenBefore = oldest.before
        }
    }

    private mutating func notePending(_ record: ErasureRecord) {
        pendingBytes += record.weight
        guard record.hidesBelow > 0 else { return }
        var erased = hidden.removeValue(forKey: record.room) ?? ErasedMessages()
        if record.scope == .room { erased.below = record.hidesBelow }
        erased.offsets.formUnion(record.offsets)
        hidden[record.room] = erased
    }

    private mutating func derivePending() {
        hidden = [:]
        pendingBytes = 0
        for row in firstPending..<records.count {
            let record = records[row]
            notePending(record)
        }
    }

    /// The log from `floor` on has nothing of the erasures up to `number`.
    mutating func noteRewritten(_ number: UInt64, at index: LogIndex, floor: LogIndex) {
        guard number > rewritten, number <= count else { return }
        let first = firstPending
        for row in first..<(first + Int(number - rewritten)) { records[row].hidesBelow = 0 }
        rewritten = number
        relocate(to: index, floor: floor)
        derivePending()
    }

    /// The state has come into another log, at `index`.
    mutating func relocate(to index: LogIndex, floor: LogIndex) {
        guard rewritten > 0 else { return }
        rewrittenAt = index
        self.floor = min(floor, index)
    }

    /// A room that is created again will use the same offsets for other messages.
    mutating func roomWasDeleted(_ room: RoomName) {
        guard !hidden.isEmpty, hidden.removeValue(forKey: room) != nil else { return }
        for row in firstPending..<records.count where records[row].room == room { records[row].hidesBelow = 0 }
    }

    /// Whether one of the erasures after this number may have reached messages of the room.
    package func mayConcern(_ room: RoomName, after number: UInt64) -> Bool {
        guard number <= count, count - number <= records.count else { return true }
        return records.suffix(Int(count - number)).contains { $0.room == room }
    }

    /// All erasures that have not made way.
    package var remembered: [ErasureRecord] { Array(records) }

    /// The erasures that an older state of the partition may lack.
    package func records(after state: PartitionState) -> [ErasureRecord] {
        let first = count - UInt64(records.count) + 1
        let known = state.erasures.count
        let time = state.now
        // After a loss of writes, numbers are used again.
        let rows = records.indices.filter { first + UInt64($0) > known || records[$0].before > time + 1 }
        return rows.map { records[$0] }
    }

    /// Whether some of those have made way.
    package func lacksRecords(after state: PartitionState) -> Bool {
        count - UInt64(records.count) > state.erasures.count || forgottenBefore > state.now + 1
    }

    // MARK: Encoding

    func encode(into writer: inout ByteWriter) {
        writer.writeVarints(count, rewritten, rewrittenAt, floor, forgottenBefore, UInt64(records.count))
        for record in records { record.encode(into: &writer) }
    }

    /// What feature level 6 adds to a snapshot.
    func encodeStages(into writer: inout ByteWriter) { writer.writeVarints(searched ?? 0, finished) }

    mutating func restoreStages(from reader: inout ByteReader) throws(DecodeError) {
        searched = try reader.readVarint()
        finished = try reader.readVarint()
    }

    package func encoded() -> [UInt8] {
        var writer = ByteWriter()
        encode(into: &writer)
        return writer.bytes
    }

    package init(from reader: inout ByteReader) throws(DecodeError) {
        count = try reader.readVarint()
        rewritten = try reader.readVarint()
        rewrittenAt = try reader.readVarint()
        floor = try reader.readVarint()
        forgottenBefore = try reader.readVarint()
        let kept = UInt64(try reader.readCount(limit: reader.remaining, "erasures"))
        guard count < 1 << 62, rewritten <= count, count - rewritten <= kept, kept <= count else {
            throw .malformed("erasures")
        }
        for row in 0..<kept { keep(try ErasureRecord(from: &reader), as: count - kept + row + 1) }
        derivePending()
    }
}
