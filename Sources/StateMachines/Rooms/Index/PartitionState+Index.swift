import DequeModule
import Primitives

/// The index by room, with which a read of a history skips the entries of other rooms.
///
/// It is derived from the log and not replicated. Replicas may have more or less of it, and their digests leave it out.
extension PartitionState {
    /// The part of the index that does not belong to one room.
    struct Indexing: Sendable {
        /// The log's time at those entries whose own timestamp is earlier. A scan that skips entries cannot derive it.
        var clocks: [LogIndex: Timestamp] = [:]
        var isComplete = true
        var rebuild: IndexRebuild?
        var isSaved = false
    }

    /// Whether all retained messages are in the index.
    package var hasIndex: Bool { indexing.isComplete }

    /// Set on a copy of the state that is saved with its index.
    package var savesIndex: Bool {
        get { indexing.isSaved }
        set { indexing.isSaved = newValue }
    }

    /// The approximate size of the index in a snapshot. Visits all rooms.
    package var indexBytes: Int { rooms.indices.reduce(0) { $0 + rooms[$1].index.encodedBytes } }

    // MARK: Rebuilding

    /// The entries that `addToIndex` needs, or nil if there are none.
    package mutating func entriesToIndex() -> ClosedRange<LogIndex>? {
        guard !hasIndex else { return nil }
        // The log below the floor may be gone, and so is the list of its rejected publishes.
        if indexing.rebuild?.next ?? 0 < max(1, logFloor) { continueRebuild(with: IndexRebuild(self)) }
        return indexing.rebuild.flatMap { $0.next <= $0.last ? $0.next...$0.last : nil }
    }

    /// Ignores any entry but the first of `entriesToIndex`. Returns the number of messages in it.
    package mutating func addToIndex(_ entry: Entry) throws(DecodeError) -> Int {
        guard entry.index == indexing.rebuild?.next, entry.index >= logFloor, var rebuild = indexing.rebuild.take()
        else { return 0 }
        let visits = try rebuild.consume(entry, &self)
        continueRebuild(with: rebuild)
        return visits
    }

    private mutating func continueRebuild(with rebuild: IndexRebuild) {
        indexing.isComplete = rebuild.isComplete
        indexing.rebuild = rebuild.isComplete ? nil : rebuild
    }

    /// Forgets an index that does not match the log.
    package mutating func discardIndex() {
        for slot in rooms.occupied { rooms[slot].index = MessageIndex() }
        indexing = Indexing(isComplete: rooms.allSatisfy(\.isIndexed))
    }

    mutating func trimClocks(below floor: LogIndex) {
        if !indexing.clocks.isEmpty { indexing.clocks = indexing.clocks.filter { $0.key >= floor } }
    }

    // MARK: Snapshots

    private static var indexFormat: UInt8 { 1 }

    func encodeIndex(into writer: inout ByteWriter, wrote: (inout ByteWriter) -> Void) {
        writer.write(PartitionState.indexFormat)
        writer.writeVarint(UInt64(indexing.clocks.count))
        for (entry, clock) in indexing.clocks.sorted(by: { $0.key < $1.key }) {
            writer.writeVarint(entry)
            writer.writeVarint(clock)
        }
        for slot in rooms.occupied {
            rooms[slot].index.encode(into: &writer)
            wrote(&writer)
        }
    }

    /// Reads the rest of a snapshot. An index that is missing or cannot be decoded has to be rebuilt.
    mutating func restoreIndex(from reader: inout ByteReader) {
        do throws(DecodeError) {
            guard !reader.isAtEnd, try reader.readByte() == PartitionState.indexFormat else { return discardIndex() }
            for _ in 0..<(try reader.readCount(limit: reader.remaining, "clocks")) {
                let entry = try reader.readVarint()
                indexing.clocks[entry] = try reader.readVarint()
            }
            for slot in rooms.occupied {
                rooms[slot].index = try MessageIndex(from: &reader)
                guard rooms[slot].index.count < rooms[slot].next else { throw .malformed("indexed messages") }
            }
            try reader.expectEnd()
            indexing.isComplete = rooms.allSatisfy(\.isIndexed)
        } catch {
            discardIndex()
        }
    }
}
