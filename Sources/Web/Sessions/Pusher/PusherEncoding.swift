import ClientProtocol
import JSON
import Primitives
import Rooms

/// The events that all Pusher subscribers of a room get.
struct PusherEncoding: PushEncoding {
    /// The data of each event is in an envelope with its message's offset.
    var showsOffsets = false

    var format: ClientFormat { .json }
    var name: String { "pusher" }

    func append(_ publication: borrowing RoomPublication, to out: inout ByteWriter) {
        let body = publication.body
        let sender = body.sender.map { (user: $0.user, client: $0.client) }
        var outgoing = publication.outgoing
        if body.change?.kind != .folded, let notice = body.notice(at: publication.publication.offset) {
            outgoing = OutgoingPublication(data: notice, tags: ArraySlice(#"{"event":"vencejo.change"}"#.utf8))
        } else if showsOffsets {
            PusherMessage.addOffset(body.change?.message ?? outgoing.offset, to: &outgoing, in: publication.room)
        }
        PusherMessage.append(outgoing, from: sender, room: publication.room, to: &out.bytes)
    }

    func append(_ loss: MessageLoss, to out: inout ByteWriter) {
        switch loss.extent {
        case .gap(_, let first, let last): out.writeRaw(PusherMessage.missed(last + 1 - max(first, 1), room: loss.room))
        case .dropped(let count): out.writeRaw(PusherMessage.missed(count, room: loss.room))
        }
    }
}
