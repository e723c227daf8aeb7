import Primitives

/// A change to the whole log of a group.
package enum GroupChange: UInt8, Sendable {
    /// The snapshot and the segments in the directory of `StoredItem.incarnation` have replaced the log.
    case newIncarnation = 1
    /// The leader has replaced the damaged data.
    case repaired = 2
    /// The replica was removed from this node. Its term and vote are kept, because the node may become a member again
    /// in the same term.
    case discarded = 3
}

/// What precedes the entries of a stored `LogItem`, with additional data of the storage itself.
package struct ItemHead: Equatable, Sendable {
    package var group: GroupID
    /// Increased each time the group's log is replaced. Recovery ignores entries of earlier incarnations.
    package var incarnation: UInt64
    package var hardState: HardState?
    /// Retention has dropped all entries below this index.
    package var floor: LogIndex?
    package var change: GroupChange?

    package init(
        group: GroupID,
        incarnation: UInt64,
        hardState: HardState? = nil,
        floor: LogIndex? = nil,
        change: GroupChange? = nil
    ) {
        self.group = group
        self.incarnation = incarnation
        self.hardState = hardState
        self.floor = floor
        self.change = change
    }
}

/// An item that was read from a record.
package struct StoredItem: Equatable, Sendable {
    package var head: ItemHead
    package var entries: [Entry]

    package init(_ head: ItemHead, entries: [Entry] = []) {
        self.head = head
        self.entries = entries
    }
}

/// A group's state at the start of a write-ahead file. Older files are not needed for it any more.
package struct GroupCheckpoint: Equatable, Sendable {
    package var group: GroupID
    package var incarnation: UInt64
    package var hardState: HardState
    package var floor: LogIndex
    /// The last index of the log at that time. Recovery must find all entries up to it in older files and segments.
    package var lastIndex: LogIndex
    package var isFaulty: Bool
    package var isDiscarded: Bool

    package init(
        group: GroupID,
        incarnation: UInt64,
        hardState: HardState,
        floor: LogIndex,
        lastIndex: LogIndex,
        isFaulty: Bool,
        isDiscarded: Bool
    ) {
        self.group = group
        self.incarnation = incarnation
        self.hardState = hardState
        self.floor = floor
        self.lastIndex = lastIndex
        self.isFaulty = isFaulty
        self.isDiscarded = isDiscarded
    }
}

extension ByteWriter {
    /// A varint that usually takes one byte, which saves the call.
    @inline(__always)
    mutating func writeSmall(_ value: UInt64) {
        if value < 0x80 { write(UInt8(truncatingIfNeeded: value)) } else { writeVarint(value) }
    }

    @inline(__always)
    mutating func write(_ state: HardState) {
        writeSmall(state.term)
        write(UInt8(state.vote == nil ? 0 : 1))
        if let vote = state.vote { write(vote.rawValue) }
        writeVarint(state.commit)
    }

    /// Writes term, kind and data. The index is known from the position.
    @inline(__always)
    mutating func writeBody(of entry: Entry) {
        writeSmall(entry.term)
        write(entry.kind.rawValue)
        entry.data.withUnsafeBytes { data in
            writeVarint(UInt64(truncatingIfNeeded: data.count))
            writeRaw(data)
        }
    }

    mutating func write(_ item: ItemHead, entries: Span<Entry>) {
        writeSmall(UInt64(item.group.rawValue))
        writeSmall(item.incarnation)
        var flags: UInt8 = 0
        if item.hardState != nil { flags |= 1 }
        if item.floor != nil { flags |= 2 }
        if item.change != nil { flags |= 4 }
        if !entries.isEmpty { flags |= 8 }
        write(flags)
        if let state = item.hardState { write(state) }
        if let floor = item.floor { writeVarint(floor) }
        if let change = item.change { write(change.rawValue) }
        guard !entries.isEmpty else { return }
        writeSmall(UInt64(entries.count))
        writeVarint(entries[0].index)
        for row in entries.indices { writeBody(of: entries[row]) }
    }

    mutating func write(_ checkpoint: GroupCheckpoint) {
        writeVarint(UInt64(checkpoint.group.rawValue))
        writeVarint(checkpoint.incarnation)
        write(UInt8((checkpoint.isFaulty ? 1 : 0) | (checkpoint.isDiscarded ? 2 : 0)))
        write(checkpoint.hardState)
        writeVarint(checkpoint.floor)
        writeVarint(checkpoint.lastIndex)
    }
}

extension ByteReader {
    mutating func readGroup() throws(DecodeError) -> GroupID {
        let value = try readVarint()
        guard let raw = UInt32(exactly: value) else { throw .malformed("group") }
        return GroupID(rawValue: raw)
    }

    mutating func readHardState() throws(DecodeError) -> HardState {
        let term = try readVarint()
        let tag = try readByte()
        guard tag <= 1 else { throw .malformed("vote") }
        let vote = tag == 1 ? NodeID(try read(UInt64.self)) : nil
        return HardState(term: term, vote: vote, commit: try readVarint())
    }

    /// Reads `count` entries, beginning with index `first`. An entry has at least three bytes, which limits the memory
    /// that a wrong count can use.
    ///
    /// - Parameter isWanted: gets the index of each entry and the size of its data. Only wanted entries are copied.
    mutating func readEntryBodies(
        count: Int,
        first: LogIndex,
        where isWanted: (LogIndex, Int) -> Bool = { _, _ in true }
    ) throws(DecodeError) -> [Entry] {
        guard count <= remaining / 3 else { throw .truncated }
        guard first <= LogIndex.max - LogIndex(count) else { throw .malformed("first index") }
        var entries: [Entry] = []
        for index in first..<(first + LogIndex(count)) {
            let term = try readVarint()
            let tag = try readByte()
            guard let kind = EntryKind(rawValue: tag) else { throw .unknown(field: "entry kind", value: UInt64(tag)) }
            let data = try readRaw(count: try readCount(limit: LogLimits.entryData, "entry data"))
            guard isWanted(index, data.count) else { continue }
            if index == first { entries.reserveCapacity(count) }
            entries.append(Entry(term: term, index: index, kind: kind, data: [UInt8](data)))
        }
        return entries
    }

    mutating func readStoredItem() throws(DecodeError) -> StoredItem {
        var item = ItemHead(group: try readGroup(), incarnation: try readVarint())
        let flags = try readByte()
        guard flags & 0xf0 == 0 else { throw .unknown(field: "item flags", value: UInt64(flags)) }
        if flags & 1 != 0 { item.hardState = try readHardState() }
        if flags & 2 != 0 { item.floor = try readVarint() }
        if flags & 4 != 0 {
            let tag = try readByte()
            guard let change = GroupChange(rawValue: tag) else { throw .unknown(field: "change", value: UInt64(tag)) }
            item.change = change
        }
        guard flags & 8 != 0 else { return StoredItem(item) }
        let count = try readCount(limit: LogLimits.recordBody, "entries")
        return StoredItem(item, entries: try readEntryBodies(count: count, first: try readVarint()))
    }

    mutating func readGroupCheckpoint() throws(DecodeError) -> GroupCheckpoint {
        let group = try readGroup()
        let incarnation = try readVarint()
        let flags = try readByte()
        guard flags & 0xfc == 0 else { throw .unknown(field: "checkpoint flags", value: UInt64(flags)) }
        return GroupCheckpoint(
            group: group,
            incarnation: incarnation,
            hardState: try readHardState(),
            floor: try readVarint(),
            lastIndex: try readVarint(),
            isFaulty: flags & 1 != 0,
            isDiscarded: flags & 2 != 0
        )
    }
}
