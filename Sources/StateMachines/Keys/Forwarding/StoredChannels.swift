import Primitives

/// Says which channels are stored rooms. The keys know nothing of namespaces, so their owner puts this into the log.
package struct StoredChannels: Equatable, Sendable {
    package struct Row: Equatable, Sendable {
        var name: [UInt8]
        /// True if the row is for all channels that begin with `name`.
        var isPrefix: Bool
        var isStored: Bool

        package init(_ name: [UInt8], isPrefix: Bool, isStored: Bool) {
            self.name = name
            self.isPrefix = isPrefix
            self.isStored = isStored
        }
    }

    private let rows: [Row]
    /// Only the rows that name channels of key events apply to these. Otherwise a default namespace that is stored
    /// would give every key a room.
    private let eventRows: [Row]
    let hasEvents: Bool

    /// The first row that matches a channel applies. Without one, the channel is not stored.
    package init(_ rows: [Row] = []) {
        self.rows = rows
        eventRows = rows.filter { $0.name.starts(with: "__key".utf8) }
        hasEvents = eventRows.contains { $0.isStored }
    }

    package func contains(_ channel: [UInt8]) -> Bool { StoredChannels.isStored(channel, by: rows) }
    func contains(eventChannel channel: [UInt8]) -> Bool { StoredChannels.isStored(channel, by: eventRows) }

    private static func isStored(_ channel: [UInt8], by rows: [Row]) -> Bool {
        rows.first { $0.isPrefix ? channel.starts(with: $0.name) : channel == $0.name }?.isStored ?? false
    }

    func encode(into writer: inout ByteWriter) {
        writer.writeVarint(UInt64(rows.count))
        for row in rows {
            writer.writeBytes(row.name)
            writer.write(UInt8(row.isPrefix ? 1 : 0) | UInt8(row.isStored ? 2 : 0))
        }
    }

    init(from reader: inout ByteReader) throws(DecodeError) {
        var rows: [Row] = []
        for _ in 0..<(try reader.readCount(limit: reader.remaining, "stored channels")) {
            let name = try reader.readBytes(limit: reader.remaining, "channel")
            let flags = try reader.readByte()
            rows.append(Row(name, isPrefix: flags & 1 != 0, isStored: flags & 2 != 0))
        }
        self.init(rows)
    }
}
