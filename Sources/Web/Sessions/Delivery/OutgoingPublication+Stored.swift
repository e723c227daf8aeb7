import ClientProtocol
import JSON
import Primitives
import Rooms

extension OutgoingPublication {
    /// Converts a publication to the form in pushes and replies. It refers to the body, and copies none of it.
    ///
    /// Inlined, so that the result is built in its place.
    @inline(__always) init(_ publication: borrowing Publication, isStored: Bool, id: MessageID? = nil) {
        let (body, offset) = (publication.body, publication.offset)
        let layout = MessageLayout(of: body)
        let hasTags = !layout.tags.isEmpty && OutgoingPublication.hasOwnTags(body, at: layout.tags)
        var parts = Parts(data: layout.payload, tags: hasTags ? layout.tags : .empty, key: layout.key)
        if !layout.user.isEmpty { parts.sender = (layout.user, layout.client, layout.info, layout.roomInfo) }
        self.init(
            body,
            parts,
            form: layout.isJSON ? .json : OutgoingPublication.form(of: body, data: layout.payload, tags: layout.tags),
            offset: isStored ? offset : 0,
            time: publication.timestamp,
            id: id,
            isRemoval: layout.isRemoval,
            change: layout.change.map { BoxedChange(OutgoingChange($0, at: offset)) }
        )
    }

    /// The same for a history, given the room's current epoch. Histories include expired messages.
    @inline(__always) init(_ publication: borrowing Publication, epoch: UInt64) {
        let id = MessageID.stored(epoch: publication.originalEpoch(in: epoch), offset: publication.offset)
        self.init(publication, isStored: true, id: id)
    }

    @inline(never) private static func hasOwnTags(_ body: ArraySlice<UInt8>, at tags: ByteRange) -> Bool {
        !Base64JSON.published(tags: body[tags]).isEmpty
    }

    @inline(never) private static func form(of body: ArraySlice<UInt8>, data: ByteRange, tags: ByteRange) -> PayloadForm
    {
        PayloadForm.classifyOpaque(body[data], tags: body[tags])
    }
}
