import ClientProtocol
import JSON
import Primitives
import Rooms

/// The pushes of `/ws`: payloads without an envelope, and notices about lost messages.
struct PlainEncoding: PushEncoding {
    /// Each message is in an envelope with its room and its offset.
    var showsOffsets = false

    var format: ClientFormat { .json }
    var name: String { "plain" }

    func append(_ publication: borrowing RoomPublication, to out: inout ByteWriter) {
        var body = publication.body
        if let sender = body.sender, body.isJSON, !PusherApp.isOwn(user: sender.user, room: publication.room) {
            body.payload = PlainAttribution.correct(body.payload, user: sender.user, room: publication.room)
        }
        if let notice = body.notice(at: publication.publication.offset, in: publication.room) {
            return PlainEncoder.appendDelivery(notice, .json, to: &out)
        }
        let isValue = body.isJSON && !Base64JSON.isScalar(tags: body.tags)
        let form = isValue ? PayloadForm.json : PayloadForm.classifyOpaque(body.payload, tags: body.tags)
        guard showsOffsets else { return PlainEncoder.appendDelivery(body.payload, form, tags: body.tags, to: &out) }
        var envelope = JSONObjectWriter(&out)
        envelope.text("type", "publication", &out)
        envelope.text("room", publication.room, &out)
        if publication.isStored { envelope.number("offset", publication.publication.offset, &out) }
        envelope.name("data", &out)
        PlainEncoder.appendDelivery(body.payload, form, tags: body.tags, to: &out)
        envelope.end(&out)
    }

    func append(_ loss: MessageLoss, to out: inout ByteWriter) {
        switch loss.extent {
        case .gap(_, let first, let last): out.writeText(#"{"type":"gap","from":\#(first),"to":\#(last)"#)
        case .dropped(let count): out.writeText(#"{"type":"dropped","count":\#(count)"#)
        }
        if !loss.room.isEmpty {
            out.writeText(#","room":"#)
            JSONWriter.append(text: loss.room, to: &out)
        }
        if case .dropped = loss.extent { out.writeText(#","reason":"\#(loss.reason)""#) }
        out.write(UInt8(ascii: "}"))
    }
}
