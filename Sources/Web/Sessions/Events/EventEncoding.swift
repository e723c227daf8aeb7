import ClientProtocol
import Primitives
import Rooms

/// The events of `/sse`. The data of each is one line of JSON, so no payload or name can end an event or forge one.
/// Publications are unnamed events, which is what `onmessage` gets. `EventStamp` adds the ids.
struct EventEncoding: PushEncoding {
    var format: ClientFormat { .json }
    var name: String { "events" }

    func append(_ publication: borrowing RoomPublication, to out: inout ByteWriter) {
        EventEncoder.appendPublication(publication.outgoing, room: publication.room, to: &out)
    }

    func append(_ push: PrefixPush, under channel: RoomName, to out: inout ByteWriter) {
        EventEncoder.append(push, under: channel.bytes, to: &out)
    }

    func append(_ loss: MessageLoss, to out: inout ByteWriter) {
        switch loss.extent {
        case .gap(_, let first, let last):
            EventEncoder.appendGap(room: loss.room, first: first, last: last, reason: loss.reason, to: &out)
        case .dropped(let count):
            EventEncoder.appendDropped(room: loss.room, count: count, reason: loss.reason, to: &out)
        }
    }
}
