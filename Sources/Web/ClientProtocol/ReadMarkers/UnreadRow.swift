import Primitives

/// The figures of one room in the result of `unread`.
package struct UnreadRow: Sendable {
    package var epoch: UInt64 = 0
    /// That of the room's last publication.
    package var offset: UInt64 = 0
    package var marker: UInt64 = 0
    package var unread = 0
    package var isCapped = false
    /// Nil unless the room has presence.
    package var members: (clients: UInt64, users: UInt64)?

    package init() {}

    @inline(__always) func write(of channel: ArraySlice<UInt8>, _ fields: inout MessageWriter, _ out: inout ByteWriter)
    {
        channel.withUnsafeBytes { fields.text("channel", 0, $0, &out) }
        fields.plainText("epoch", 0, &out) { EpochText.write(epoch, to: &$0) }
        fields.number("offset", 0, offset, &out)
        fields.number("marker", 0, marker, &out)
        fields.number("unread", 0, UInt64(unread), &out)
        if isCapped { fields.boolean("capped", 0, true, &out) }
        guard let members else { return }
        fields.number("num_clients", 0, members.clients, &out)
        fields.number("num_users", 0, members.users, &out)
    }
}

/// Makes the result of `unread`, room by room.
package struct UnreadList {
    private var out: ByteWriter
    package private(set) var count = 0

    package init(expecting rooms: Int) {
        out = ByteWriter(capacity: 160 * rooms + 2)
        out.write(UInt8(ascii: "["))
    }

    @inline(__always) private mutating func append(_ body: MessageWriter.Body) {
        if count > 0 { out.write(UInt8(ascii: ",")) }
        count += 1
        MessageWriter.write(.json, to: &out, body)
    }

    package mutating func append(_ row: UnreadRow, of channel: ArraySlice<UInt8>) {
        append { row.write(of: channel, &$0, &$1) }
    }

    package mutating func append(_ error: ClientError, of channel: ArraySlice<UInt8>) {
        append { fields, out in
            fields.text("channel", 0, channel, &out)
            fields.message("error", 0, &out, error.write)
        }
    }

    package mutating func finish(cursor: ArraySlice<UInt8>?) -> ServerResult {
        out.write(UInt8(ascii: "]"))
        return .unread(rows: out.take(), cursor: cursor)
    }
}
