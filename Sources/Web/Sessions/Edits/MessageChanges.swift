import ClientProtocol
import Hubs
import JSON
import Primitives
import Rooms

extension PublishRequest {
    /// Converts a change to a message for the broker. It has no time to live that could tear a hole into the message.
    func command(changing target: ChangeTarget, from sender: MessageBody.Sender?, by author: Author) -> PublishCommand {
        var body = MessageBody(payload: data, isJSON: !isBinary, sender: sender)
        switch target.kind {
        case .edit: body.change = MessageChange(.edit, of: target.offset)
        case .append: body.change = MessageChange(.append, of: target.offset)
        case .remove:
            body.change = MessageChange(.remove, of: target.offset)
            body.payload = ArraySlice("null".utf8)
            body.isJSON = true
        }
        body.change?.editor = author.user == .backend ? .backend : .sender
        if target.replacesTags {
            body.change?.replacesTags = true
            body.tags = tags
        }
        let version = min(target.version, ChangeTerms.versionOfErasure - 1)
        let terms = ChangeTerms(epoch: target.epoch.expected, version: version)
        var command = PublishCommand(RoomName(channel), changing: body, terms, by: author)
        guard !idempotencyKey.isEmpty else { return command }
        // The key of the message, or of another kind of change, must not make this a duplicate. A digest always fits.
        let scope: [UInt8] = Array("\(target.kind.rawValue) \(target.offset) ".utf8)
        command.idempotencyKey = ArraySlice(scope + SHA1(Array(idempotencyKey)).hexadecimal)
        return command
    }
}

extension OutgoingChange {
    /// - Parameter offset: that of the publication that carries the change.
    init(_ change: MessageChange, at offset: UInt64) {
        self.init(kind: change.kind.name, message: change.message, version: change.version(at: offset))
        replacesTags = change.replacesTags
        if change.time > 0, let editor = change.editor { last = Last(time: change.time, editor: editor.name) }
    }
}

extension OutgoingPublication {
    /// For an editable room, where an append can continue a message's bytes. Readers of JSON get those bytes in a tag
    /// if they are not text, or if parsing loses some of them: the quotes of a string that arrived in base64, for
    /// example, or the newline after an object.
    mutating func keepBytesExact(of publication: Publication) {
        guard form == .json else { return repeatsBytes = form == .binary }
        let hasWhiteSpace = [data.first, data.last].contains { $0 ?? .max <= UInt8(ascii: " ") }
        repeatsBytes = hasWhiteSpace || Base64JSON.isScalar(tags: EncodedPublication.decode(publication).tags)
    }
}

extension EpochField {
    /// The epoch that a command demands of its room.
    package var expected: UInt64 {
        switch self {
        case .none: 0
        // No room has the epoch 0, which would accept any.
        case .epoch(0), .foreign: UInt64.max
        case .epoch(let epoch): epoch
        }
    }
}

extension TagFilter {
    /// Changes all pass, so that nobody misses one to a message that has passed.
    func passes(_ publication: Publication) -> Bool {
        publication.changesEarlierMessage || matches(publication.filterTags)
    }
}

extension Publication {
    var change: MessageChange? { MessageBody.isChange(body) ? EncodedPublication.decode(self).change : nil }
    var changesEarlierMessage: Bool { change.map { $0.kind != .folded } ?? false }
}

extension ChangeRefusal {
    /// - Parameter number: that of the outcome.
    package func clientError(_ number: UInt64 = 0) -> ClientError {
        func error(_ code: UInt32, _ reason: String, _ message: String) -> ClientError {
            let isTemporary = self == .tooManyErasures || self == .loading
            return ClientError(code: code, message: message, isTemporary: isTemporary, reason: reason)
        }
        func denied(_ reason: String, _ cause: String) -> ClientError {
            error(103, reason, "permission denied: " + cause)
        }
        switch self {
        case .notEditable:
            return error(
                108,
                "not_editable",
                "not editable: the room's namespace needs editable = true, which takes effect once most nodes have "
                    + "agreed on it, and which Redis mode lacks"
            )
        case .backendsOnly: return denied("backends_only", "the room's namespace needs client_edits = true")
        case .notOwn: return denied("not_own", "only the signed-in user who sent a message may change it")
        case .locked: return denied("locked", "the message is locked, so only backends may change it")
        case .tagsFromClient: return denied("backends_only", "only backends and the publish hook may set new_tags")
        case .wrongEpoch: return error(112, "wrong_epoch", "wrong epoch: the room has started a new history")
        case .unknown: return error(107, "unknown_message", "unknown message: the room has not reached this offset")
        case .expired: return error(107, "expired", "message expired: it is no longer retained")
        case .loading: return error(111, "loading", "try again: the room's earlier messages are still being loaded")
        case .notAMessage:
            return error(107, "not_a_message", "not a message: this is the offset of a change; use that of its message")
        case .mayBeChange:
            return error(
                107,
                "may_be_change",
                "may be a change: this offset has expired, and message \(number) may still have its content. Erase "
                    + "that message, or replace its data and tags with message_edit, and then repeat this call"
            )
        case .removed: return error(107, "removed", "message removed: it cannot be changed any more")
        case .erased: return error(107, "erased", "message erased: it cannot be changed any more")
        case .tooManyErasures:
            let message = "too many erasures: the room's partition has yet to remove the earlier ones from its log"
            return error(111, "too_many_erasures", message)
        case .wrongVersion: return error(107, "version_conflict", "version conflict: the message has version \(number)")
        case .notAppendable:
            let message = "cannot append: add a string in data to a JSON string, or b64data to any other message"
            return error(107, "cannot_append", message)
        case .tooLarge: return error(107, "too_large", "folded message too large: max_folded_size is \(number) bytes")
        case .imitation:
            return error(
                107,
                "reserved",
                "reserved for changes: the type vencejo.change, and the tags vencejo.change, vencejo.message and "
                    + "vencejo.version"
            )
        }
    }
}
