import ClientProtocol
import JSON
import Rooms

extension OutgoingPublication {
    /// Converts a publication to the form in pushes and replies. It refers to the body, and copies none of it.
    init(_ publication: Publication, isStored: Bool, id: MessageID? = nil) {
        let body = publication.body
        let layout = MessageLayout(of: body)
        let data = body[layout.payload]
        let hasTags = !layout.tags.isEmpty && !Base64JSON.published(tags: body[layout.tags]).isEmpty
        let sender = PublicationHeader.Sender(
            user: layout.user,
            client: layout.client,
            connectionInfo: layout.info,
            channelInfo: layout.roomInfo
        )
        self.init(
            data: data,
            form: layout.isJSON ? .json : PayloadForm.classifyOpaque(data, tags: body[layout.tags]),
            offset: isStored ? publication.offset : 0,
            time: publication.timestamp,
            id: id,
            header: PublicationHeader(
                in: body,
                tags: hasTags ? layout.tags : 0..<0,
                sender: layout.user.isEmpty ? nil : sender
            )
        )
        isRemoval = layout.isRemoval
        if let range = layout.key { key = Array(body[range]) }
        if let change = layout.change { self.change = OutgoingChange(change, at: publication.offset) }
    }

    /// The same for a history, given the room's current epoch. Histories include expired messages.
    @inline(__always) init(_ publication: Publication, epoch: UInt64) {
        let id = MessageID.stored(epoch: publication.originalEpoch(in: epoch), offset: publication.offset)
        self.init(publication, isStored: true, id: id)
    }
}
