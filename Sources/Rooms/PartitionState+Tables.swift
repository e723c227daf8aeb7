import DequeModule
import Primitives

/// Keeps the tables of keyed rooms. They are in memory and in snapshots, so a key outlives the room's retention.
///
/// Every change of a table is a publication, the removal of an expired key too. Whoever has the table as of some offset
/// and applies the later publications therefore has the table.
extension PartitionState {
    /// Returns why a publish with a key is not appended, or nil if it is.
    func refusal(of body: ArraySlice<UInt8>, _ terms: TableTerms, in slot: Int) -> PublishOutcome? {
        let isCrowded = terms.keysMax > 0 && tables[slot]?.count ?? 0 >= terms.keysMax
        let isTight = isCrowded || tableBytes + body.count > KeyedTable.bytesMax
        guard isTight || !terms.conditions.isEmpty else { return nil }
        let table = tables[slot] ?? KeyedTable()
        let unmet = terms.conditions.firstIndex { condition in
            switch condition {
            case .absent(let key): table.publication(of: key[...], at: now) != nil
            case .present(let key): table.publication(of: key[...], at: now) == nil
            case .unchanged(let key, let offset): table.stored(key[...])?.offset != offset
            case .noKeyBegins(let prefix): table.hasKey(beginningWith: prefix[...])
            }
        }
        if let unmet { return .unmet(condition: UInt64(unmet)) }
        guard isTight, !MessageBody.isRemoval(body), let key = MessageBody.key(of: body) else { return nil }
        let former = table.stored(key)
        let fits = tableBytes - (former?.bytes ?? 0) + body.count <= KeyedTable.bytesMax
        return fits && (!isCrowded || former?.isCounted == true) ? nil : .tableFull
    }

    /// The publication has been appended.
    mutating func enter(_ publication: Publication, _ terms: TableTerms, in slot: Int) {
        guard MessageBody.isKeyed(publication.body) else { return }
        let (growth, isEmpty) = tables[slot, default: KeyedTable()].apply(publication, timeToLive: terms.timeToLive)
        tableBytes += growth
        noteTable(in: slot, isEmpty: isEmpty)
        guard terms.timeToLive > 0, !isEmpty else { return }
        let deadline = now + min(terms.timeToLive, .max - now)
        if deadline < keyExpiries.key(of: slot) ?? .max { keyExpiries.set(slot, to: deadline) }
    }

    /// Prefetches the rows that the next publishes of an entry change in this room. Returns the position up to which
    /// another call would be of no use. Whoever applies the publishes handles what cannot be decoded.
    mutating func prefetchRows(of room: RoomName, from place: ByteReader) -> Int {
        guard !place.isAtEnd, let slot = roomIndex[room], tables[slot]?.isWorthPrefetching == true else {
            return place.position + 4096
        }
        // More rows would push each other out of the nearest cache.
        let limit = 32
        var reader = place
        var fences: [UInt128] = []
        fences.reserveCapacity(limit)
        do throws(DecodeError) {
            for _ in 0..<limit {
                guard try reader.readByte() == CommandBatchWriter.Tag.publish.rawValue else { break }
                _ = (try reader.read(UInt64.self), try reader.readVarint(), try reader.readVarint())
                let command = try reader.readRaw(count: try reader.readCount(limit: .max, "publish command"))
                if let key = try PublishCommand.key(in: command, for: room) { fences.append(KeyedTable.fence(of: key)) }
            }
        } catch {}
        tables[slot]?.prefetch(fences)
        return reader.position
    }

    private mutating func noteTable(in slot: Int, isEmpty: Bool) {
        rooms[slot].hasTable = !isEmpty
        guard isEmpty else { return vacancies.remove(slot) }
        tables[slot] = nil
        keyExpiries.remove(slot)
    }

    /// Returns the number of keys that the room had.
    mutating func clearTable(of room: RoomName) -> Int {
        guard let slot = roomIndex[room], let count = tables[slot]?.count else { return 0 }
        tables[slot]?.clear(upTo: rooms[slot].next - 1)
        keyExpiries.set(slot, to: 0)
        return count
    }

    /// Applies a publish of the owner itself.
    ///
    /// - Parameter ordinal: its position among the entry's publishes.
    mutating func applyChange(
        _ command: PublishCommand,
        _ index: LogIndex,
        _ ordinal: UInt32,
        _ effects: inout [Effect]
    ) {
        guard let terms = command.terms, let slot = room(command.room),
            refusal(of: command.body, terms, in: slot) == nil
        else {
            rejected.append(Rejected(index: index, ordinal: ordinal))
            return effects.append(.changed(command.room, epoch: 0, nil))
        }
        let publication = append(command, to: slot, index: index, ordinal: ordinal)
        enter(publication, terms, in: slot)
        effects.append(.changed(command.room, epoch: rooms[slot].epoch, publication))
    }

    // MARK: For the owner

    package func table(of room: RoomName) -> KeyedTable { roomIndex[room].flatMap { tables[$0] } ?? KeyedTable() }

    package func page(_ query: TableQuery, at time: Timestamp) -> TablePage {
        let head = head(of: query.room)
        return TablePage(query, of: table(of: query.room), Position(epoch: head.epoch, offset: head.next - 1), at: time)
    }

    /// No key expires before this.
    package var nextKeyExpiry: Timestamp? { keyExpiries.first?.key }

    /// Returns the removals of about `limit` expired keys. Each takes no effect if its key is set again first.
    package mutating func expiredKeys(at time: Timestamp, limit: Int) -> [PublishCommand] {
        var commands: [PublishCommand] = []
        for slot in keyExpiries.slots(upTo: time, limit: limit).sorted() where commands.count < limit {
            guard let (rows, due) = tables[slot]?.expired(at: time, limit: limit - commands.count) else { continue }
            if due < .max { keyExpiries.set(slot, to: due) } else { keyExpiries.remove(slot) }
            for (key, offset) in rows {
                let terms = TableTerms([.unchanged(key, offset: offset)])
                commands.append(PublishCommand(rooms[slot].name, MessageBody(removing: key), terms))
            }
        }
        return commands
    }

    // MARK: Snapshots

    func encodeTables(into writer: inout ByteWriter) {
        writer.writeVarint(UInt64(tables.count))
        for slot in tables.keys.sorted() {
            writer.writeBytes(rooms[slot].name.bytes)
            tables[slot]?.encode(into: &writer)
        }
    }

    mutating func restoreTables(from reader: inout ByteReader) throws(DecodeError) {
        for _ in 0..<(try reader.readCount(limit: rooms.count, "tables")) {
            let room = RoomName(try reader.readBytes(limit: 1024, "room"))
            guard let slot = roomIndex[room], tables[slot] == nil else { throw .malformed("table's room") }
            keyExpiries.set(slot, to: 0)
            let table = try KeyedTable(from: &reader)
            tables[slot] = table
            tableBytes += table.byteCount
            noteTable(in: slot, isEmpty: table.isEmpty)
        }
    }
}
