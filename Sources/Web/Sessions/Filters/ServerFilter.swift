import ClientProtocol
import Hubs
import Primitives
import Rooms

/// What a publication means to a reader from whom the server hides messages.
///
/// A client's own filter lets changes pass, but the server's must not: an edit has the content of its message. Every
/// way of reading asks here.
enum Visibility {
    case shown, hidden
    /// The message is removed, or has got tags that hide it. A reader who may have it gets a bare removal.
    case gone(message: UInt64)
    /// The reader may be allowed the message, but a change alone is of no use to her.
    case needsWholeMessage

    /// - Parameter tags: those of the publication, which many filters share.
    init(of publication: Publication, tags: MessageTags, through filter: TagFilter) {
        let (body, layout) = (publication.body, MessageLayout(of: publication.body))
        var passes: Bool { filter.matches(tags) }
        guard let change = layout.change, change.kind != .folded else {
            let retagged = layout.change.flatMap { $0.replacesTags ? $0.message : nil }
            self = passes ? .shown : retagged.map { .gone(message: $0) } ?? .hidden
            return
        }
        // Only a live change says which tags its message had.
        guard let formerTags = layout.formerTags else {
            self = change.kind == .remove ? .gone(message: change.message) : .needsWholeMessage
            return
        }
        let passed = filter.matches(MessageTags(body[formerTags]))
        switch (passed, change.replacesTags ? passes : passed) {
        case (true, true): self = .shown
        case (true, false): self = .gone(message: change.message)
        case (false, true): self = .needsWholeMessage
        case (false, false): self = .hidden
        }
    }

    var isShown: Bool { if case .shown = self { true } else { false } }
}

extension Publication {
    /// Takes the place of a publication that a filter hides, and removes its message or its row from the reader's copy.
    var retraction: Publication {
        var retraction = self
        let key = MessageBody.key(of: body)
        let body =
            key.map { MessageBody(removing: Array($0)) } ?? MessageBody(removingMessage: change?.message ?? offset)
        retraction.body = body.encoded()[...]
        return retraction
    }
}

extension ClientSession {
    /// Prepares a new subscription for the server's filter.
    @inline(never)
    final func restrict(_ room: RoomName, by filter: TagFilter, _ options: inout SubscribeOptions) {
        guard let row = row(of: room) else { return }
        (memberships[row].serverFilter, memberships[row].wantsDeltas) = (filter, false)
        // Only the rows that she has been sent are removed for her, and the node forgets them with her subscription.
        if memberships[row].map == .none, edge.policy.isKeyed(room) {
            options.recover?.epoch = EpochField.foreign.expected
        }
        guard edge.hasChanges(in: room) else { return }
        memberships[row].isFolded = true
        options.catchUpFolded()
    }
}

extension ClientEdge {
    /// A reader with the server's filter gets such a room's history folded. The log's changes do not say which tags
    /// their messages have, and its messages may have been hidden since.
    func hasChanges(in room: RoomName) -> Bool { broker.acceptsEdits && broker.policy(for: room).edits != nil }
}
