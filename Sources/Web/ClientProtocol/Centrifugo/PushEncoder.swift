import JSON
import Primitives

/// Encodes messages that are not replies: `{"push":{"channel":…,"<kind>":{…}}}` and the ping `{}`.
///
/// `gap`, `dropped` and `given_up` are our extensions. Standard SDKs ignore pushes of an unknown kind.
package enum PushEncoder {
    private static func push(
        _ channel: ArraySlice<UInt8>,
        _ kind: StaticString,
        _ number: UInt64,
        _ format: ClientFormat,
        _ out: inout some ByteSink,
        _ body: MessageWriter.Body
    ) {
        MessageWriter.write(format, to: &out) { reply, out in
            reply.message("push", 4, &out) { push, out in
                if !channel.isEmpty { push.text("channel", 2, channel, &out) }
                push.message(kind, number, &out, body)
            }
        }
    }

    /// The ping, which the client answers with an empty command.
    package static func appendPing(as format: ClientFormat = .json, to out: inout some ByteSink) {
        MessageWriter.write(format, to: &out) { _, _ in }
    }

    package static func appendPublication(
        channel: ArraySlice<UInt8>,
        _ publication: borrowing OutgoingPublication,
        as format: ClientFormat = .json,
        to out: inout some ByteSink
    ) {
        push(channel, "pub", 4, format, &out) { publication.write(&$0, &$1) }
    }

    package static func appendJoin(
        channel: ArraySlice<UInt8>,
        _ info: ClientInfo,
        as format: ClientFormat = .json,
        to out: inout some ByteSink
    ) {
        push(channel, "join", 5, format, &out) { fields, out in fields.message("info", 1, &out, info.write) }
    }

    package static func appendLeave(
        channel: ArraySlice<UInt8>,
        _ info: ClientInfo,
        as format: ClientFormat = .json,
        to out: inout some ByteSink
    ) {
        push(channel, "leave", 6, format, &out) { fields, out in fields.message("info", 1, &out, info.write) }
    }

    /// Announces a new server-side subscription. `epoch` is nil if the room has no positions.
    package static func appendSubscribe(
        channel: ArraySlice<UInt8>,
        recoverable: Bool,
        positioned: Bool,
        epoch: UInt64?,
        offset: UInt64,
        data: ArraySlice<UInt8> = [],
        as format: ClientFormat = .json,
        to out: inout some ByteSink
    ) {
        push(channel, "subscribe", 9, format, &out) { fields, out in
            if recoverable { fields.boolean("recoverable", 1, true, &out) }
            if let epoch {
                fields.epoch("epoch", 4, epoch, &out)
                fields.number("offset", 5, offset, &out)
            }
            if positioned { fields.boolean("positioned", 6, true, &out) }
            if !data.isEmpty { fields.value("data", 7, data, &out) }
        }
    }

    package static func appendUnsubscribe(
        channel: ArraySlice<UInt8>,
        _ code: UnsubscribeCode,
        as format: ClientFormat = .json,
        to out: inout some ByteSink
    ) {
        push(channel, "unsubscribe", 7, format, &out) { fields, out in
            fields.number("code", 2, UInt64(code.code), &out)
            fields.text("reason", 3, code.reason, &out)
        }
    }

    /// For transports without close frames (SSE, HTTP streaming).
    package static func appendDisconnect(
        _ disconnect: Disconnect,
        as format: ClientFormat = .json,
        to out: inout some ByteSink
    ) {
        push([], "disconnect", 11, format, &out) { fields, out in
            fields.number("code", 1, UInt64(disconnect.code), &out)
            fields.text("reason", 2, disconnect.reason, &out)
            fields.boolean("reconnect", 3, disconnect.reconnects, &out)
        }
    }

    /// Our extension: the publications `first...last` are lost for this client. `reason` is `"trimmed"`, `"epoch"`, or
    /// similar.
    package static func appendGap(
        channel: ArraySlice<UInt8>,
        epoch: UInt64,
        first: UInt64,
        last: UInt64,
        reason: String,
        as format: ClientFormat = .json,
        to out: inout some ByteSink
    ) {
        push(channel, "gap", 1001, format, &out) { fields, out in
            fields.epoch("epoch", 1, epoch, &out)
            fields.number("from", 2, first, &out)
            fields.number("to", 3, last, &out)
            fields.text("reason", 4, reason, &out)
        }
    }

    /// Our extension: the server has acknowledged everything up to `offset` on the consumer's behalf.
    package static func appendGivenUp(
        channel: ArraySlice<UInt8>,
        offset: UInt64,
        as format: ClientFormat = .json,
        to out: inout some ByteSink
    ) {
        push(channel, "given_up", 1003, format, &out) { fields, out in fields.number("offset", 1, offset, &out) }
    }

    /// Our extension: the client was refused because too much was in flight, and may publish again.
    package static func appendDrain(as format: ClientFormat = .json, to out: inout some ByteSink) {
        push([], "drain", 1004, format, &out) { _, _ in }
    }

    /// Our extension: `count` best-effort publications were not sent to this client, because it reads too slowly or
    /// they had expired.
    package static func appendDropped(
        channel: ArraySlice<UInt8>,
        count: UInt64,
        reason: String,
        as format: ClientFormat = .json,
        to out: inout some ByteSink
    ) {
        push(channel, "dropped", 1002, format, &out) { fields, out in
            fields.number("count", 1, count, &out)
            fields.text("reason", 2, reason, &out)
        }
    }
}

extension OutgoingPublication {
    /// Used in pushes, histories and recoveries.
    func write(_ fields: inout MessageWriter, _ out: inout ByteWriter) {
        bytes.withUnsafeBytes { write(from: $0, &fields, &out) }
    }

    @inline(__always)
    private func write(from raw: UnsafeRawBufferPointer, _ fields: inout MessageWriter, _ out: inout ByteWriter) {
        fields.payload(4, raw[parts.data], form, &out)
        if isDelta { fields.boolean("delta", 8, true, &out) }
        if let key = parts.key { fields.text("key", 11, raw[key], &out) }
        if isRemoval { fields.boolean("removed", 12, true, &out) }
        if offset > 0 { fields.number("offset", 6, offset, &out) }
        if time > 0 { fields.number("time", 9, time, &out) }
        if let id { fields.plainText("id", 1001, &out) { id.write(to: &$0) } }
        if attempt > 0 { fields.number("attempt", 1002, attempt, &out) }
        if omittedBytes > 0 { fields.number("omitted_bytes", 0, UInt64(omittedBytes), &out) }
        if let boxedChange { fields.message("change", 1003, &out) { boxedChange.value.write(&$0, &$1) } }
        // SDKs hide `b64data`, so a piece that ends inside a character would be missing from its text.
        let needsByteTag = form == .binary ? isTagged && (isChange || repeatsBytes) : repeatsBytes
        if needsByteTag, !omitsByteTag, fields.format == .json {
            fields.strings("tags", 7, tagsWithBytes[...], &out)
        } else if !parts.tags.isEmpty {
            fields.strings("tags", 7, tags, &out)
        }
        guard let (user, client, connection, channel) = parts.sender else { return }
        fields.message("info", 5, &out) {
            ClientInfo.write(raw[user], raw[client], raw[connection], raw[channel], &$0, &$1)
        }
    }

    /// An SDK also parses `data`, which drops the quotes of a string and the white space around a value. White space
    /// inside an object or array does not cause the tag, so a publisher who needs it has to append the bytes.
    private var tagsWithBytes: [UInt8] {
        let hasMembers = tags.contains(UInt8(ascii: "\""))
        let start: [UInt8] = hasMembers ? Array(tags.dropLast()) + [UInt8(ascii: ",")] : [UInt8(ascii: "{")]
        let member = Array(#""vencejo.b64data":""#.utf8) + Base64.standard.encode(Array(data))
        return start + member + Array(#""}"#.utf8)
    }
}

extension ByteWriter {
    /// Grows once for a page, rather than several times while it is written.
    mutating func reserveCapacity(for page: [OutgoingPublication]) {
        guard page.count > 1 else { return }
        reserve(page.indices.reduce(128) { $0 + page[$1].parts.data.count + 192 })
    }
}

extension ClientInfo {
    func write(_ fields: inout MessageWriter, _ out: inout ByteWriter) {
        user.withUnsafeBytes { user in
            client.withUnsafeBytes { client in
                connectionInfo.withUnsafeBytes { connection in
                    channelInfo.withUnsafeBytes { ClientInfo.write(user, client, connection, $0, &fields, &out) }
                }
            }
        }
        if let data { fields.value("data", 1001, data[...], &out) }
    }

    fileprivate static func write(
        _ user: UnsafeRawBufferPointer,
        _ client: UnsafeRawBufferPointer,
        _ connectionInfo: UnsafeRawBufferPointer,
        _ channelInfo: UnsafeRawBufferPointer,
        _ fields: inout MessageWriter,
        _ out: inout ByteWriter
    ) {
        fields.text("user", 1, user, &out)
        fields.text("client", 2, client, &out)
        if !connectionInfo.isEmpty { fields.info("conn_info", 3, connectionInfo, &out) }
        if !channelInfo.isEmpty { fields.info("chan_info", 4, channelInfo, &out) }
    }
}
