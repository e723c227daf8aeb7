import JSON
import Primitives

/// Which messages of one room are erased. A message includes its changes.
package struct ErasedMessages: Equatable, Sendable {
    var offsets: Set<UInt64> = []
    /// All messages with a lower offset.
    var below: UInt64 = 0
    /// All messages with an earlier timestamp.
    var before: Timestamp = 0
    /// The same for the messages of these users.
    var senders: [UserKey: Timestamp] = [:]
    /// For an older copy: messages that it lacks were erased up to this time. It may have them in its schedule.
    package internal(set) var unknownBefore: Timestamp = 0

    package init(offsets: Set<UInt64> = []) { self.offsets = offsets }

    package func covers(_ publication: Publication) -> Bool { covers(publication, readsPayload: true) }

    private func covers(_ publication: Publication, readsPayload: Bool) -> Bool {
        if publication.offset < below || publication.timestamp < before { return true }
        if offsets.contains(publication.offset) { return true }
        guard !senders.isEmpty || !offsets.isEmpty && MessageBody.isChange(publication.body),
            let message = try? MessageBody(decoding: publication.body)
        else { return false }
        if let change = message.change, offsets.contains(change.message) { return true }
        // A copy is found by its origin.
        guard !senders.isEmpty, message.origin?.isOfCopy != true else { return false }
        if let user = message.senderFromOrigin, publication.timestamp < senders[user] ?? 0 { return true }
        let name = readsPayload ? message.senderName : message.sender.map { Array($0.user) }
        guard let user = name, let end = senders[UserKey(user: user)] else { return false }
        return publication.timestamp < end
    }

    /// - Parameter time: a moment at which the message was in the schedule.
    package func covers(_ scheduled: ScheduledMessage, at time: Timestamp) -> Bool {
        // Clients of `/ws` cannot schedule messages.
        covers(Publication(offset: .max, timestamp: time, body: scheduled.body[...]), readsPayload: false)
    }
}

extension MessageBody {
    /// The user who sent it, if only its origin knows that.
    var senderFromOrigin: UserKey? { origin?.isOfCopy == false ? origin?.users.first : nil }

    /// The user who sent it, according to its sender or else to its payload.
    var senderName: [UInt8]? {
        if let sender { return Array(sender.user) }
        guard isJSON, key == nil, change == nil else { return nil }
        return (try? JSONMembers(Array(payload)))?.userOfPlainMessage
    }
}

extension JSONMembers {
    /// The user in a payload of `/ws`. Broadcasts, and some messages that a hook has rewritten, have no other sender.
    var userOfPlainMessage: [UInt8]? { string("type") == "message" ? text("user") : nil }
}

/// In the log, an erased message becomes a *tombstone*: a body of the same length, so that the room's byte counts and
/// its retention stay as they were. Readers never see one.
///
/// Format: the flag of a removal without that of a key, which no message has; the length-prefixed row key; the offset
/// of the message that it changes as a varint; zeros. Trailing zeros are left out if the body is too short for them.
extension MessageBody {
    static let tombstoneFlags: UInt8 = 64

    static func isTombstone(_ body: ArraySlice<UInt8>) -> Bool { body.first == tombstoneFlags }

    static func tombstone(for body: ArraySlice<UInt8>) -> ArraySlice<UInt8> {
        let (key, message) = remains(of: body)
        var writer = ByteWriter()
        writer.write(tombstoneFlags)
        writer.writeBytes(key)
        writer.writeVarint(message)
        let padded: [UInt8] = writer.bytes + [UInt8](repeating: 0, count: max(0, body.count - writer.count))
        return padded[..<body.count]
    }

    /// What erasure leaves of a body or a tombstone. Empty and 0 if it has neither a key nor a change.
    fileprivate static func remains(of body: ArraySlice<UInt8>) -> (key: [UInt8], message: UInt64) {
        guard isTombstone(body) else {
            let message = try? MessageBody(decoding: body)
            return (message?.key ?? [], message?.change?.message ?? 0)
        }
        return body.dropFirst().withUnsafeBytes { (raw: UnsafeRawBufferPointer) -> (key: [UInt8], message: UInt64) in
            var reader = ByteReader(raw)
            let key: [UInt8] = (try? reader.readBytes(limit: raw.count, "key")) ?? []
            let message: UInt64 = (try? reader.readVarint()) ?? 0
            return (key, message)
        }
    }

    /// The change that removes the message at `offset`.
    package init(removingMessage offset: UInt64) {
        self.init(payload: ArraySlice("null".utf8))
        change = MessageChange(.remove, of: offset)
    }
}

extension Publication {
    /// The offset of the message that it is, or that it changes.
    package var messageOffset: UInt64 {
        let changed = MessageBody.remains(of: body).message
        return changed == 0 ? offset : changed
    }

    /// What readers get in its place once it is erased: the removal of its row, or else of its message.
    package var marker: Publication {
        let key = MessageBody.remains(of: body).key
        let removal = key.isEmpty ? MessageBody(removingMessage: messageOffset) : MessageBody(removing: key)
        var result = self
        result.body = removal.encoded()[...]
        return result
    }

    /// Whether this may be the `marker` of an erased message. Readers from before the erasure got the message itself.
    package var mayBeMarker: Bool {
        if MessageBody.isRemoval(body) { return true }
        return MessageBody.isChange(body) && (try? MessageBody(decoding: body))?.change?.kind == .remove
    }

    func shown(hiding erased: ErasedMessages?) -> Publication {
        MessageBody.isTombstone(body) || erased?.covers(self) == true ? marker : self
    }
}
