import JSON
import Primitives

/// Encodes the replies `{"id":n,"<method>":{…}}` of the Centrifugo client protocol v2.
///
/// Members that are false, 0 or empty are omitted, as the reference server does. No line feed is written, so the caller
/// must put one between two JSON messages in the same frame. Payloads and `data` must be validated JSON.
package enum ReplyEncoder {
    private static func reply(
        _ id: UInt32,
        _ method: StaticString,
        _ number: UInt64,
        _ format: ClientFormat,
        _ out: inout some ByteSink,
        _ body: MessageWriter.Body = { _, _ in }
    ) {
        MessageWriter.write(format, to: &out) { reply, out in
            reply.number("id", 1, UInt64(id), &out)
            reply.message(method, number, &out, body)
        }
    }

    private static func reply(
        _ id: UInt32,
        _ method: StaticString,
        _ number: UInt64,
        _ format: ClientFormat,
        encoded: [UInt8],
        _ out: inout some ByteSink
    ) {
        MessageWriter.write(format, to: &out) { reply, out in
            reply.number("id", 1, UInt64(id), &out)
            reply.message(method, number, encoded: encoded, &out)
        }
    }

    package static func appendError(
        id: UInt32,
        _ error: ClientError,
        as format: ClientFormat = .json,
        to out: inout some ByteSink
    ) {
        reply(id, "error", 2, format, &out, error.write)
    }

    package static func appendConnect(
        id: UInt32,
        _ result: ConnectResult,
        as format: ClientFormat = .json,
        to out: inout some ByteSink
    ) {
        reply(id, "connect", 5, format, &out) { fields, out in
            fields.text("client", 1, result.client, &out)
            fields.text("version", 2, result.version, &out)
            if result.expires {
                fields.boolean("expires", 3, true, &out)
                fields.number("ttl", 4, UInt64(result.timeToLive), &out)
            }
            if !result.data.isEmpty { fields.value("data", 5, result.data, &out) }
            if !result.subscriptions.isEmpty {
                fields.map("subs", 6, result.subscriptions, key: \.channel, &out) { subscription, fields, out in
                    write(subscription.result, &fields, &out)
                }
            }
            if result.pingInterval > 0 {
                fields.number("ping", 7, UInt64(result.pingInterval), &out)
                if result.expectsPong { fields.boolean("pong", 8, true, &out) }
            }
            if !result.session.isEmpty { fields.text("session", 9, result.session, &out) }
            if !result.node.isEmpty { fields.text("node", 10, result.node, &out) }
        }
    }

    package static func appendSubscribe(
        id: UInt32,
        _ result: SubscribeResult,
        as format: ClientFormat = .json,
        to out: inout some ByteSink
    ) {
        reply(id, "subscribe", 6, format, &out) { fields, out in write(result, &fields, &out) }
    }

    /// Encodes a result that many clients get, each in a reply with its own id.
    package static func encode(_ result: SubscribeResult, as format: ClientFormat) -> [UInt8] {
        MessageWriter.encode(format) { fields, out in write(result, &fields, &out) }
    }

    package static func appendSubscribe(
        id: UInt32,
        encoded: [UInt8],
        as format: ClientFormat,
        to out: inout some ByteSink
    ) {
        reply(id, "subscribe", 6, format, encoded: encoded, &out)
    }

    private static func write(_ result: SubscribeResult, _ fields: inout MessageWriter, _ out: inout ByteWriter) {
        if result.expires {
            fields.boolean("expires", 1, true, &out)
            fields.number("ttl", 2, UInt64(result.timeToLive), &out)
        }
        if result.recoverable { fields.boolean("recoverable", 3, true, &out) }
        if result.positioned { fields.boolean("positioned", 10, true, &out) }
        if let epoch = result.epoch {
            fields.epoch("epoch", 6, epoch, &out)
            fields.number("offset", 9, result.offset, &out)
        }
        if !result.publications.isEmpty { write(result.publications, 7, &fields, &out) }
        if result.recovered { fields.boolean("recovered", 8, true, &out) }
        if result.wasRecovering { fields.boolean("was_recovering", 12, true, &out) }
        if !result.data.isEmpty { fields.value("data", 11, result.data, &out) }
        if result.hasDeltas { fields.boolean("delta", 13, true, &out) }
        result.map?.write(&fields, &out)
        if let grant = result.acknowledgement {
            fields.message("ack", 1001, &out) { fields, out in
                if !grant.cursor.isEmpty { fields.text("cursor", 1, grant.cursor, &out) }
                fields.number("window", 2, UInt64(grant.window), &out)
                fields.number("offset", 3, grant.offset, &out)
            }
        }
    }

    private static func write(
        _ publications: [OutgoingPublication],
        _ number: UInt64,
        _ fields: inout MessageWriter,
        _ out: inout ByteWriter
    ) {
        out.reserveCapacity(for: publications)
        fields.list("publications", number, publications, &out) { publication, fields, out in
            publication.write(&fields, &out)
        }
    }

    package static func appendUnsubscribe(id: UInt32, as format: ClientFormat = .json, to out: inout some ByteSink) {
        reply(id, "unsubscribe", 7, format, &out)
    }

    /// Answers a publish. As our extension, the answer contains the message's position, and whether it repeats an
    /// earlier one. For best-effort messages, `epoch` is nil and the result is empty.
    package static func appendPublish(
        id: UInt32,
        epoch: UInt64? = nil,
        offset: UInt64 = 0,
        isDuplicate: Bool = false,
        as format: ClientFormat = .json,
        to out: inout some ByteSink
    ) {
        reply(id, "publish", 8, format, &out) { fields, out in
            writeOutcome(epoch: epoch, offset: offset, isDuplicate: isDuplicate, &fields, &out)
        }
    }

    static func writeOutcome(
        epoch: UInt64?,
        offset: UInt64,
        isDuplicate: Bool,
        _ fields: inout MessageWriter,
        _ out: inout ByteWriter
    ) {
        if let epoch {
            fields.number("offset", 1001, offset, &out)
            fields.epoch("epoch", 1002, epoch, &out)
        }
        if isDuplicate { fields.boolean("duplicate", 1003, true, &out) }
    }

    /// `publications` are in the requested order. `epoch` and `offset` are the room's last position. As our
    /// extension, `next` says where a filtered history continues.
    package static func appendHistory(
        id: UInt32,
        _ publications: [OutgoingPublication],
        epoch: UInt64,
        offset: UInt64,
        next: UInt64? = nil,
        as format: ClientFormat = .json,
        to out: inout some ByteSink
    ) {
        reply(id, "history", 11, format, &out) { fields, out in
            writeHistory(publications, epoch: epoch, offset: offset, &fields, &out)
            if let next { fields.number("next", 1001, next, &out) }
        }
    }

    static func writeHistory(
        _ publications: [OutgoingPublication],
        epoch: UInt64,
        offset: UInt64,
        _ fields: inout MessageWriter,
        _ out: inout ByteWriter
    ) {
        write(publications, 1, &fields, &out)
        fields.epoch("epoch", 2, epoch, &out)
        fields.number("offset", 3, offset, &out)
    }

    /// Each `client` id may occur only once. As our extension, `cursor` points to the next page.
    package static func encode(_ clients: [ClientInfo], cursor: UInt64?, as format: ClientFormat) -> [UInt8] {
        MessageWriter.encode(format) { fields, out in writePresence(clients, cursor: cursor, &fields, &out) }
    }

    package static func appendPresence(
        id: UInt32,
        encoded: [UInt8],
        as format: ClientFormat,
        to out: inout some ByteSink
    ) {
        reply(id, "presence", 9, format, encoded: encoded, &out)
    }

    static func writePresence(
        _ clients: [ClientInfo],
        cursor: UInt64?,
        _ fields: inout MessageWriter,
        _ out: inout ByteWriter
    ) {
        fields.map("presence", 1, clients, key: \.client, &out) { info, fields, out in info.write(&fields, &out) }
        if let cursor { fields.epoch("cursor", 1001, cursor, &out) }
    }

    package static func appendPresenceStats(
        id: UInt32,
        clients: UInt64,
        users: UInt64,
        as format: ClientFormat = .json,
        to out: inout some ByteSink
    ) {
        reply(id, "presence_stats", 10, format, &out) { fields, out in
            writePresenceStats(clients: clients, users: users, &fields, &out)
        }
    }

    static func writePresenceStats(
        clients: UInt64,
        users: UInt64,
        _ fields: inout MessageWriter,
        _ out: inout ByteWriter
    ) {
        fields.number("num_clients", 1, clients, &out)
        fields.number("num_users", 2, users, &out)
    }

    /// `data` is JSON. Omitted if empty.
    package static func appendRPC(
        id: UInt32,
        data: ArraySlice<UInt8>,
        as format: ClientFormat = .json,
        to out: inout some ByteSink
    ) {
        reply(id, "rpc", 13, format, &out) { fields, out in
            if !data.isEmpty { fields.value("data", 1, data, &out) }
        }
    }

    /// `timeToLive` is in seconds. 0 means that the new token does not expire.
    package static func appendRefresh(
        id: UInt32,
        client: ArraySlice<UInt8>,
        version: ArraySlice<UInt8>,
        timeToLive: UInt32,
        as format: ClientFormat = .json,
        to out: inout some ByteSink
    ) {
        reply(id, "refresh", 14, format, &out) { fields, out in
            if !client.isEmpty { fields.text("client", 1, client, &out) }
            fields.text("version", 2, version, &out)
            if timeToLive > 0 {
                fields.boolean("expires", 3, true, &out)
                fields.number("ttl", 4, UInt64(timeToLive), &out)
            }
        }
    }

    /// `timeToLive` is in seconds. 0 means that the new token does not expire.
    package static func appendSubRefresh(
        id: UInt32,
        timeToLive: UInt32,
        as format: ClientFormat = .json,
        to out: inout some ByteSink
    ) {
        reply(id, "sub_refresh", 15, format, &out) { fields, out in
            if timeToLive > 0 {
                fields.boolean("expires", 1, true, &out)
                fields.number("ttl", 2, UInt64(timeToLive), &out)
            }
        }
    }

    package static func appendPing(id: UInt32, as format: ClientFormat = .json, to out: inout some ByteSink) {
        reply(id, "ping", 12, format, &out)
    }

    /// Answers our `ack` command with the cursor's current value, which may be above the acknowledged one.
    package static func appendAcknowledge(
        id: UInt32,
        offset: UInt64,
        as format: ClientFormat = .json,
        to out: inout some ByteSink
    ) {
        reply(id, "ack", 1001, format, &out) { fields, out in fields.number("offset", 1, offset, &out) }
    }

    /// Answers our `nack` command.
    package static func appendRefusal(id: UInt32, as format: ClientFormat = .json, to out: inout some ByteSink) {
        reply(id, "nack", 1002, format, &out) { _, _ in }
    }

    /// Answers a publish that was sent as an `rpc` command. The data is the result of the server API.
    package static func appendRPC(
        id: UInt32,
        _ result: ServerResult,
        as format: ClientFormat,
        to out: inout some ByteSink
    ) {
        guard format == .protobuf else {
            return reply(id, "rpc", 13, format, &out) { $0.message("data", 1, &$1, result.write) }
        }
        appendRPC(id: id, data: MessageWriter.encode(.json, result.write)[...], as: format, to: &out)
    }
}

extension ClientError {
    func write(_ fields: inout MessageWriter, _ out: inout ByteWriter) {
        fields.number("code", 1, UInt64(code), &out)
        fields.text("message", 2, message, &out)
        if isTemporary { fields.boolean("temporary", 3, true, &out) }
        if !reason.isEmpty { fields.text("reason", 1001, reason, &out) }
    }
}
