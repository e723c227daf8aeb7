import Primitives

/// Records which messages and users a message's content comes from, so that erasure finds the message without reading
/// its payload. Clients never see an origin. Messages have origins from feature level 6.
///
/// A *copy* is a message that the cluster has made from another, such as a dead letter. Its origin has `sources`.
///
/// A client's message normally needs no origin, because it is stored with its sender. Some `/ws` messages are stored
/// without a sender, so erasure goes by the field `user` of their JSON payload. A publish hook may rewrite that field.
/// If such a message may have passed a hook, it therefore gets an origin with the authenticated user, and no `sources`.
package struct MessageOrigin: Equatable, Sendable {
    /// A message whose content a copy contains.
    package struct Source: Equatable, Sendable {
        /// The `position` of content that was meant for `room`, but is not stored there, such as an outbox row or a
        /// Pusher client event that the room refused.
        package static let notStored = Position(epoch: 0, offset: 0)
        /// The `position` of content that may be stored in `room` at an unknown offset, such as a scheduled message, or
        /// one whose publish had no definite outcome.
        package static let unknown = Position(epoch: 0, offset: .max)
        /// Content that is not stored, and whose room is not known, such as an outbox row with a syntax error. The
        /// erasure of any whole room includes it.
        package static let anyRoom = Source(room: RoomName([UInt8]()), position: notStored)

        package let room: RoomName
        /// The position of the original message. The epoch is 0 if it is not known. A copy of a change, such as an
        /// edit, has two sources: the changed message, and the change itself.
        package let position: Position
        /// When the content was published. Nil stands for the time of the copy itself.
        var time: Timestamp?

        package init(room: RoomName, position: Position, time: Timestamp? = nil) {
            self.room = room
            self.position = position
            self.time = time
        }
    }

    package private(set) var sources: [Source]
    /// The users who sent the content. Erasing one of them erases this message too.
    private(set) var users: [UserKey]

    package init(sources: [Source] = [], users: [UserKey] = []) {
        self.sources = sources
        self.users = users
    }

    /// Creates the origin for a copy of `publication`. The publication may be a copy itself, so its own sources and
    /// users are included.
    ///
    /// Returns nil for a removal that has neither content nor a sender, such as the marker of an erased message. Its
    /// copy must survive the erasure, so that readers still learn that the message is gone.
    ///
    /// - Parameter epoch: the room's current epoch.
    package init?(copying publication: Publication, of room: RoomName, epoch: UInt64) {
        guard let body = try? MessageBody(decoding: publication.body) else { return nil }
        if publication.mayBeMarker, body.sender == nil, body.payload.elementsEqual("null".utf8) { return nil }
        self = body.origin ?? MessageOrigin()
        for row in sources.indices where sources[row].time == nil { sources[row].time = publication.timestamp }
        let position = Position(epoch: publication.originalEpoch(in: epoch), offset: publication.messageOffset)
        sources.append(Source(room: room, position: position, time: publication.timestamp))
        // For a change, record its own offset too. Once the change has expired, an erasure may name that offset, and
        // must still reach this copy.
        if publication.offset != position.offset {
            let own = Position(epoch: position.epoch, offset: publication.offset)
            sources.append(Source(room: room, position: own, time: publication.timestamp))
        }
        if let user = body.senderName.map({ UserKey(user: $0) }), !users.contains(user) { users.append(user) }
    }

    package var isOfCopy: Bool { !sources.isEmpty }

    // MARK: Encoding

    package func encode(into writer: inout ByteWriter) {
        writer.writeVarint(UInt64(sources.count))
        for source in sources {
            writer.writeBytes(source.room.bytes)
            writer.writeVarints(source.position.epoch, source.position.offset, source.time ?? 0)
        }
        writer.writeVarint(UInt64(users.count))
        for user in users { writer.write(user.rawValue) }
    }

    package init(from reader: inout ByteReader) throws(DecodeError) {
        self.init()
        for _ in 0..<(try reader.readCount(limit: reader.remaining, "sources of a copy")) {
            let room = RoomName(try reader.readBytes(limit: reader.remaining, "room"))
            let position = try Position(epoch: reader.readVarint(), offset: reader.readVarint())
            let time = try reader.readVarint()
            sources.append(Source(room: room, position: position, time: time == 0 ? nil : time))
        }
        for _ in 0..<(try reader.readCount(limit: reader.remaining, "users of a copy")) {
            users.append(UserKey(rawValue: try reader.read()))
        }
    }
}
