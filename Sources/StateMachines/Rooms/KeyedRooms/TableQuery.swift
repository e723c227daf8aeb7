import Primitives

/// Asks a room's owner for a page of the room's table. Since feature level 3.
package struct TableQuery: Hashable, Sendable {
    /// The maximum number of rows and bytes in one page.
    package static let limitMax = 1000
    package static let bytesMax = 512 << 10
    /// The approximate size of a row in a reply to a client, without its body.
    package static let rowOverhead = 56

    package let room: RoomName
    /// The page begins after this key. With `isSingle`, it contains at most this key.
    package let key: [UInt8]
    package let isSingle: Bool
    /// The maximum number of rows. 0 requests only the count.
    package let limit: Int
    /// The maximum size of the page. Its first row may exceed this.
    package let bytes: Int

    package init(room: RoomName, after key: [UInt8] = [], limit: Int, bytes: Int = TableQuery.bytesMax) {
        self.room = room.compacted()
        self.key = key
        isSingle = false
        self.limit = min(limit, TableQuery.limitMax)
        self.bytes = min(bytes, TableQuery.bytesMax)
    }

    package init(room: RoomName, only key: [UInt8]) {
        self.room = room.compacted()
        self.key = key
        isSingle = true
        limit = 1
        bytes = 0
    }

    package func encode(into writer: inout ByteWriter) {
        writer.writeBytes(room.bytes)
        writer.writeBytes(key)
        for number in [isSingle ? 1 : 0, limit, bytes] { writer.writeVarint(UInt64(number)) }
    }

    package init(from reader: inout ByteReader) throws(DecodeError) {
        room = RoomName(try reader.readBytes(limit: 1024, "room"))
        key = try reader.readBytes(limit: reader.remaining, "key")
        isSingle = try reader.readCount(limit: 1, "kind of query") == 1
        limit = try reader.readCount(limit: TableQuery.limitMax, "rows of a page")
        bytes = try reader.readCount(limit: TableQuery.bytesMax, "bytes of a page")
    }
}

/// The answer to a `TableQuery`.
package struct TablePage: Equatable, Sendable {
    /// The room's last publication. The page has all changes up to it.
    package var position: Position
    /// The number of keys in the whole table.
    package var count: UInt64
    /// Sorted by key.
    package var publications: [Publication] = []
    /// The key after which the next page begins. Nil on the last page.
    package var next: [UInt8]?

    package init(position: Position, count: UInt64) {
        self.position = position
        self.count = count
    }

    /// Answers a query from a table.
    package init(_ query: TableQuery, of table: KeyedTable, _ position: Position, at time: Timestamp) {
        self.init(position: position, count: UInt64(table.count - Bookkeeping.count(in: table, at: time)))
        if query.isSingle {
            publications = table.publication(of: query.key[...], at: time).map { [$0] } ?? []
        } else if query.limit > 0 {
            (publications, next) = table.page(after: query.key[...], limit: query.limit, bytes: query.bytes, at: time)
        }
        publications.removeAll { $0.isBookkeeping }
    }

    package func encode(into writer: inout ByteWriter) {
        writer.write(position.epoch)
        for number in [position.offset, count, UInt64(publications.count)] { writer.writeVarint(number) }
        for publication in publications {
            writer.writeVarint(publication.offset)
            writer.writeVarint(publication.timestamp)
            writer.writeBytes(publication.body)
        }
        writer.writeBytes(next ?? [])
    }

    package init(from reader: inout ByteReader) throws(DecodeError) {
        position = Position(epoch: try reader.read(), offset: try reader.readVarint())
        count = try reader.readVarint()
        for _ in 0..<(try reader.readCount(limit: TableQuery.limitMax, "rows")) {
            let (offset, timestamp) = (try reader.readVarint(), try reader.readVarint())
            let body = try reader.readBytes(limit: reader.remaining, "row")
            publications.append(Publication(offset: offset, timestamp: timestamp, body: body[...]))
        }
        let key = try reader.readBytes(limit: reader.remaining, "key")
        next = key.isEmpty ? nil : key
    }
}
