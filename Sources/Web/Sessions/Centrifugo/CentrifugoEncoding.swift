import ClientProtocol
import HTTP
import Primitives
import Rooms

/// The pushes of the Centrifugo client protocol.
struct CentrifugoEncoding: PushEncoding {
    let format: ClientFormat
    /// The client reads `b64data` itself, so it has declined the copy in the tag `vencejo.b64data`.
    var omitsByteTag = false
    var name: String { format == .json ? "json" : "protobuf" }
    var batchesMessages: Bool { true }

    func append(_ publication: borrowing RoomPublication, to out: inout ByteWriter) {
        let outgoing = tagged(publication.outgoing, withAttempt: publication.tagsAttempt)
        PushEncoder.appendPublication(channel: publication.room, outgoing, as: format, to: &out)
    }

    func append(_ push: PrefixPush, under channel: RoomName, to out: inout ByteWriter) {
        PushEncoder.appendPublication(channel: channel.bytes, tagged(push.asPublication), as: format, to: &out)
    }

    func append(_ loss: MessageLoss, to out: inout ByteWriter) {
        switch loss.extent {
        case .gap(let epoch, let first, let last):
            PushEncoder.appendGap(
                channel: loss.room,
                epoch: epoch,
                first: first,
                last: last,
                reason: loss.reason,
                as: format,
                to: &out
            )
        case .dropped(let count):
            PushEncoder.appendDropped(channel: loss.room, count: count, reason: loss.reason, as: format, to: &out)
        }
    }
}

extension CentrifugoEncoding {
    /// The encoding that the request which opens a connection asks for.
    init(_ format: ClientFormat, for head: HTTPRequestHead) {
        self.init(format: format, omitsByteTag: (try? head.queryFlag("omit_b64data_tag")) == true)
    }

    /// Adds the tags through which an SDK shows our fields to the application.
    @inline(__always)
    func tagged(_ publication: consuming OutgoingPublication, withAttempt: Bool = false) -> OutgoingPublication {
        publication.omitsByteTag = omitsByteTag
        publication.addTags(withAttempt: withAttempt)
        return publication
    }
}
