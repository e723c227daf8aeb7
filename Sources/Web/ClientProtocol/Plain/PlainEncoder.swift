import JSON
import Primitives

/// Encodes the server's messages on `/ws`.
package enum PlainEncoder {
    /// Appends the payload of a broadcast, which is both stored and sent to clients.
    package static func appendMessage(
        content: ArraySlice<UInt8>,
        user: ArraySlice<UInt8>,
        room: ArraySlice<UInt8>? = nil,
        extras: [PlainMessage.Extra] = [],
        to out: inout some ByteSink
    ) {
        var object = open("message", &out)
        object.value("content", content, &out)
        // `user` and `room` come last, so they win in parsers that ignore letter case.
        for extra in extras {
            object.name(text: extra.name, &out)
            JSONWriter.append(value: extra.value, to: &out)
        }
        object.value("user", user, &out)
        if let room { object.text("room", room, &out) }
        object.end(&out)
    }

    /// Appends a publication for a client. JSON is sent unchanged. Text and bytes, which only publishers with other
    /// protocols can send, become the content of a message without a user (`content` or `b64content`).
    package static func appendDelivery(
        _ payload: ArraySlice<UInt8>,
        _ form: PayloadForm,
        tags: ArraySlice<UInt8> = [],
        to out: inout some ByteSink
    ) {
        switch form {
        case .json: JSONWriter.append(value: payload, to: &out)
        case .text:
            var object = open("message", &out)
            object.text("content", payload, &out)
            object.end(&out)
        case .binary:
            var object = open("message", &out)
            if let type = BinaryType(tags: tags) { object.text("content_type", type.name, &out) }
            object.name("b64content", &out)
            out.write(UInt8(ascii: "\""))
            out.write { Base64.standard.append(payload, to: &$0.bytes) }
            out.write(UInt8(ascii: "\""))
            object.end(&out)
        }
    }

    package static func appendJoined(room: ArraySlice<UInt8>, to out: inout some ByteSink) {
        simple("joined", room, &out)
    }
    package static func appendLeft(room: ArraySlice<UInt8>, to out: inout some ByteSink) { simple("left", room, &out) }

    package static func appendDrain(to out: inout some ByteSink) { open("drain", &out).end(&out) }

    /// Repeats the ping's `id`, if any, so that the client can measure the round trip.
    package static func appendPong(id: ArraySlice<UInt8> = [], to out: inout some ByteSink) {
        var object = open("pong", &out)
        if !id.isEmpty { object.value("id", id, &out) }
        object.end(&out)
    }

    /// `id` is the raw JSON that `PlainMessage.decode` has returned. It must not be empty.
    package static func appendAcknowledge(
        id: ArraySlice<UInt8>,
        epoch: UInt64? = nil,
        offset: UInt64 = 0,
        to out: inout some ByteSink
    ) {
        var object = open("ack", &out)
        object.value("id", id, &out)
        if let epoch {
            object.number("offset", offset, &out)
            out.write { object.epoch("epoch", epoch, &$0.bytes) }
        }
        object.end(&out)
    }

    /// `id` is as above. Omitted if empty.
    package static func appendError(_ error: ClientError, id: ArraySlice<UInt8> = [], to out: inout some ByteSink) {
        var object = open("error", &out)
        if !id.isEmpty { object.value("id", id, &out) }
        object.number("code", UInt64(error.code), &out)
        object.text("message", error.message, &out)
        // The server's own codes say whether they are temporary, and those of applications do not.
        if error.isTemporary, error.code >= 400 { object.value("temporary", Array("true".utf8)[...], &out) }
        object.end(&out)
    }

    private static func open(_ type: StaticString, _ out: inout some ByteSink) -> JSONObjectWriter {
        var object = JSONObjectWriter(&out)
        object.name("type", &out)
        out.write(UInt8(ascii: "\""))
        JSONWriter.append(literal: type, to: &out)
        out.write(UInt8(ascii: "\""))
        return object
    }

    private static func simple(_ type: StaticString, _ room: ArraySlice<UInt8>, _ out: inout some ByteSink) {
        var object = open(type, &out)
        object.text("room", room, &out)
        object.end(&out)
    }
}
