import JSON
import Primitives

/// Encodes the server-sent events of `/sse`. Source: https://html.spec.whatwg.org/multipage/server-sent-events.html
package enum EventEncoder {
    package static func appendPublication(
        _ publication: OutgoingPublication,
        room: ArraySlice<UInt8>,
        to out: inout some ByteSink
    ) {
        event(name(of: publication), room, &out) { publication.write(&$0, &$1) }
    }

    /// - Parameter channel: the subscription's name, which ends in `*`.
    package static func append(_ push: PrefixPush, under channel: ArraySlice<UInt8>, to out: inout some ByteSink) {
        switch push {
        case .publication(let publication, let room, let epoch):
            event(name(of: publication), room, &out) { fields, out in
                if let epoch { fields.epoch("epoch", 0, epoch, &out) }
                publication.write(&fields, &out)
            }
        case .read(let row, let room): event("read", room, &out) { row.write(of: room, &$0, &$1) }
        case .missed: event("missed", channel, &out) { _, _ in }
        }
    }

    private static func name(of publication: borrowing OutgoingPublication) -> StaticString? {
        publication.isChange && publication.change?.isFolded == false ? "change" : nil
    }

    /// `epoch` is nil if the room has no positions.
    package static func appendJoined(
        room: ArraySlice<UInt8>,
        client: [UInt8],
        epoch: UInt64?,
        offset: UInt64,
        to out: inout some ByteSink
    ) {
        event("joined", room, &out) { fields, out in
            fields.text("client", 0, client[...], &out)
            guard let epoch else { return }
            fields.epoch("epoch", 0, epoch, &out)
            fields.number("offset", 0, offset, &out)
        }
    }

    /// The client has all messages up to `offset` that pass its filter.
    package static func appendPosition(room: ArraySlice<UInt8>, offset: UInt64, to out: inout some ByteSink) {
        event("position", room, &out) { fields, out in fields.number("offset", 0, offset, &out) }
    }

    package static func appendLeft(room: ArraySlice<UInt8>, to out: inout some ByteSink) {
        event("left", room, &out) { _, _ in }
    }

    package static func appendGap(
        room: ArraySlice<UInt8>,
        first: UInt64,
        last: UInt64,
        reason: String,
        to out: inout some ByteSink
    ) {
        event("gap", room, &out) { fields, out in
            fields.number("from", 0, first, &out)
            fields.number("to", 0, last, &out)
            fields.text("reason", 0, reason, &out)
        }
    }

    package static func appendDropped(
        room: ArraySlice<UInt8>,
        count: UInt64,
        reason: String,
        to out: inout some ByteSink
    ) {
        event("dropped", room, &out) { fields, out in
            fields.number("count", 0, count, &out)
            fields.text("reason", 0, reason, &out)
        }
    }

    package static func appendDisconnect(_ disconnect: Disconnect, to out: inout some ByteSink) {
        event("disconnect", [], &out) { fields, out in
            fields.number("code", 0, UInt64(disconnect.code), &out)
            fields.text("reason", 0, disconnect.reason, &out)
            fields.boolean("reconnect", 0, disconnect.reconnects, &out)
        }
    }

    /// Sets how long the client waits before it reconnects. The line becomes part of the next event.
    package static func appendRetry(milliseconds: UInt64, to out: inout some ByteSink) {
        out.write { $0.writeText("retry: \(milliseconds)\n") }
    }

    /// No event can keep an `EventSource` from reconnecting, but this makes it wait for a day.
    package static func appendStayAway(to out: inout some ByteSink) { appendRetry(milliseconds: 86_400_000, to: &out) }

    /// A comment, which keeps proxies from closing an idle stream. No blank line follows, because some libraries would
    /// report an empty event.
    package static func appendPing(to out: inout some ByteSink) { out.write { $0.writeLiteral(": ping\n") } }

    private static func event(
        _ name: StaticString?,
        _ room: ArraySlice<UInt8>,
        _ out: inout some ByteSink,
        _ body: MessageWriter.Body
    ) {
        out.write { out in
            if let name {
                out.writeLiteral("event: ")
                out.writeLiteral(name)
                out.writeLiteral("\n")
            }
            out.writeLiteral("data: ")
            MessageWriter.write(.json, to: &out) { fields, out in
                if !room.isEmpty { fields.text("room", 0, room, &out) }
                body(&fields, &out)
            }
            out.writeLiteral("\n\n")
        }
    }
}
