import DequeModule
import Primitives

/// Keeps the tables of keyed rooms. They are in memory and in snapshots, so a key outlives the room's retention.
///
/// Every change to a table is a publication, including the removal of an expired key. A client that has the table as of
/// some offset can therefore keep it up to date by applying the later publications.
extension PartitionState {
    /// Returns why a publish with a key is not appended, or nil if it is.
    mutating func refusal(of body: ArraySlice<UInt8>, terms: TableTerms, in slot: Int) -> PublishOutcome? {
        if !terms.conditions.isEmpty, let unmet = firstUnmet(terms.conditions, in: slot) {
            return .unmet(condition: UInt64(unmet))
        }
        return MessageBody.isRemoval(body) || tables.fits(body, in: slot, keysMax: terms.keysMax) ? nil : .tableFull
    }

    private mutating func firstUnmet(_ conditions: [TableTerms.Condition], in slot: Int) -> Int? {
        let table = tables.table(in: slot) ?? KeyedTable()
        return conditions.firstIndex { [now, epoch = rooms[slot].epoch] condition in
            switch condition {
            case .absent(let key): table.publication(of: key[...], at: now) != nil
            case .present(let key): table.publication(of: key[...], at: now) == nil
            case .unchanged(let key, let offset): table.stored(key[...])?.offset != offset
            case .noKeyBegins(let prefix): table.hasKey(beginningWith: prefix[...])
            case .epoch(let expected): epoch != expected
            }
        }
    }

    /// Updates the room's table with a publication that has just been appended.
    mutating func updateTable(with publication: Publication, terms: TableTerms, in slot: Int) {
        guard MessageBody.isKeyed(publication.body) else { return }
        let hasRows = tables.apply(publication, timeToLive: terms.timeToLive, in: slot)
        noteTable(in: slot, isEmpty: !hasRows)
        guard terms.timeToLive > 0, hasRows else { return }
        let deadline = TableRow.deadline(now, timeToLive: terms.timeToLive)
        if deadline < keyExpiries.key(of: slot) ?? .max { keyExpiries.set(slot, to: deadline) }
    }

    /// True if changes have been decided, but not flushed to their tables yet.
    package var hasUnflushedRows: Bool { tables.hasUnflushedRows }

    /// Flushes some of these changes. This has no visible effect, but saves a later reader the time.
    package mutating func flushSomeRows() { tables.flushSome() }

    /// The size of the messages in all tables, or a little more while there are unflushed rows.
    package var tableBytes: Int { tables.byteCount }

    private mutating func noteTable(in slot: Int, isEmpty: Bool) {
        rooms[slot].hasTable = !isEmpty
        if isEmpty { keyExpiries.remove(slot) } else { vacancies.remove(slot) }
    }

    /// Returns the number of keys that the room had.
    mutating func clearTable(of room: RoomName) -> Int {
        guard let slot = roomIndex[room], let count = tables.clear(slot, upTo: rooms[slot].next - 1) else { return 0 }
        keyExpiries.set(slot, to: 0)
        return count
    }

    /// Applies a change to a table that the owner itself has proposed.
    ///
    /// - Parameter ordinal: its position among the entry's publishes.
    mutating func applyChange(
        _ command: PublishCommand,
        index: LogIndex,
        ordinal: UInt32,
        into effects: inout [Effect]
    ) {
        guard let terms = command.terms, let slot = room(command.room),
            refusal(of: command.body, terms: terms, in: slot) == nil
        else {
            rejected.append(Rejected(index: index, ordinal: ordinal))
            return effects.append(.changed(command.room, epoch: 0, nil))
        }
        let publication = append(command, to: slot, index: index, ordinal: ordinal)
        updateTable(with: publication, terms: terms, in: slot)
        effects.append(.changed(command.room, epoch: rooms[slot].epoch, publication))
    }

    // MARK: For the owner

    package mutating func table(of room: RoomName) -> KeyedTable {
        guard let slot = roomIndex[room] else { return KeyedTable() }
        return tables.table(in: slot) ?? KeyedTable()
    }

    package mutating func page(_ query: TableQuery, at time: Timestamp) -> TablePage {
        let head = head(of: query.room)
        return TablePage(query, of: table(of: query.room), Position(epoch: head.epoch, offset: head.next - 1), at: time)
    }

    /// No key expires before this.
    package var nextKeyExpiry: Timestamp? { keyExpiries.first?.key }

    /// Returns the removals of about `limit` expired keys. A removal has no effect if its key is set again first.
    package mutating func expiredKeys(at time: Timestamp, limit: Int) -> [PublishCommand] {
        var commands: [PublishCommand] = []
        for slot in keyExpiries.slots(upTo: time, limit: limit).sorted() where commands.count < limit {
            guard let (rows, due) = tables.expired(in: slot, at: time, limit: limit - commands.count) else { continue }
            if due < .max { keyExpiries.set(slot, to: due) } else { keyExpiries.remove(slot) }
            for (key, offset) in rows {
                let terms = TableTerms([.unchanged(key, offset: offset)])
                commands.append(PublishCommand(roomIndex.name(of: slot), MessageBody(removing: key), terms))
            }
        }
        return commands
    }

    // MARK: Snapshots

    func encodeTables(into writer: inout ByteWriter) {
        let all = tables.all
        writer.writeVarint(UInt64(all.count))
        for (slot, table) in all {
            writer.writeBytes(roomIndex.name(of: slot).bytes)
            table.encode(into: &writer)
        }
    }

    mutating func restoreTables(from reader: inout ByteReader) throws(DecodeError) {
        for _ in 0..<(try reader.readCount(limit: rooms.count, "tables")) {
            let room = RoomName(try reader.readBytes(limit: 1024, "room"))
            let table = try KeyedTable(from: &reader)
            guard let slot = roomIndex[room], tables.restore(table, in: slot) else { throw .malformed("table's room") }
            keyExpiries.set(slot, to: 0)
            noteTable(in: slot, isEmpty: table.isEmpty)
        }
    }
}
