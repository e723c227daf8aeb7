import JSON
import Primitives

/// What the subscriber of a prefix receives.
package enum PrefixPush: Sendable {
    /// `epoch` is nil for a best-effort message.
    case publication(OutgoingPublication, room: ArraySlice<UInt8>, epoch: UInt64?)
    /// Her read marker has moved, on any device.
    case read(UnreadRow, room: ArraySlice<UInt8>)
    case missed

    /// SDKs only pass publications to the application, and of these only the data and the tags.
    package var asPublication: OutgoingPublication {
        switch self {
        case .publication(var publication, let room, let epoch):
            publication.tags = PrefixPush.tags(publication.tags, room: room, epoch: epoch)
            return publication
        case .read(let row, let room):
            let data = MessageWriter.encode(.json) { row.write(of: room, &$0, &$1) }
            return OutgoingPublication(data: data[...], tags: PrefixPush.tags([], event: "read", room: room))
        case .missed:
            return OutgoingPublication(data: ArraySlice("{}".utf8), tags: PrefixPush.tags([], event: "missed"))
        }
    }

    /// A publisher's own tags of these names are dropped, so that nobody can speak for another room.
    private static func tags(
        _ published: ArraySlice<UInt8>,
        event: String? = nil,
        room: ArraySlice<UInt8>? = nil,
        epoch: UInt64? = nil
    ) -> ArraySlice<UInt8> {
        MessageTags.setting(in: published) { set in
            set("vencejo.event", event.map { ArraySlice($0.utf8) })
            set("vencejo.channel", room)
            set(
                "vencejo.epoch",
                epoch.map { epoch in
                    var text: [UInt8] = []
                    EpochText.append(epoch, to: &text)
                    return text[...]
                }
            )
        }
    }
}
