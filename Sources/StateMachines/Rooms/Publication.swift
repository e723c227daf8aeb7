import Primitives

/// A position in a room's history. The epoch identifies the history and does not change in a failover. Offsets are 1,
/// 2, 3 … without holes; offset 0 is the position before the first message.
package struct Position: Equatable, Sendable {
    package var epoch: UInt64
    package var offset: UInt64

    package init(epoch: UInt64, offset: UInt64) {
        self.epoch = epoch
        self.offset = offset
    }

    /// The offset, clamped so that arithmetic cannot overflow. Clients may send any number, and all numbers beyond the
    /// end of every room are equivalent.
    package var boundedOffset: UInt64 { min(offset, 1 << 62) }
}

/// A message with its position in a room.
package struct Publication: Equatable, Sendable {
    package var offset: UInt64
    /// Wall-clock milliseconds at which the owner accepted the message.
    package var timestamp: Timestamp
    /// An encoded `MessageBody`. Only client connections decode it.
    package var body: ArraySlice<UInt8>
    /// The epoch in which the message was published, or 0 if that is the room's current one. A hub sets it on messages
    /// that it has read (`EpochLineage`). It is neither stored nor transmitted.
    package var formerEpoch: UInt64 = 0

    @inlinable package init(offset: UInt64, timestamp: Timestamp, body: ArraySlice<UInt8>) {
        self.offset = offset
        self.timestamp = timestamp
        self.body = body
    }
}

/// The content of a message: the payload and the publisher's options.
///
/// Format: flags u8, then if flagged the time to live as a varint, and the length-prefixed key, tags and parts of the
/// sender, and the `MessageChange`, then the payload up to the end. Both flags of a sender together announce a
/// `MessageOrigin`. It precedes the sender, and is followed by a byte with the sender's true flags.
package struct MessageBody: Equatable, Sendable {
    /// The payload is one JSON value, which is sent unchanged. Otherwise it is opaque bytes.
    package var isJSON: Bool
    /// Milliseconds after `Publication.timestamp` after which the message is no longer delivered, or 0 for no limit.
    package var timeToLive: UInt64
    /// A JSON object, or empty.
    package var tags: ArraySlice<UInt8>
    package var payload: ArraySlice<UInt8>
    /// The client that sent the message, if it was authenticated. Since feature level 2.
    package var sender: Sender?
    /// The row of a keyed room that the message sets or removes. Since feature level 3.
    package var key: [UInt8]?
    package var isRemoval = false
    /// Nil unless the publication changes an earlier message, or is a message that was changed.
    package var change: MessageChange?
    package var origin: MessageOrigin?

    package struct Sender: Equatable, Sendable {
        package var user: ArraySlice<UInt8>
        /// The id of the connection.
        package var client: ArraySlice<UInt8>
        /// The connection info from the client's token: JSON, or empty.
        package var info: ArraySlice<UInt8>
        /// The token's info for this room: JSON, or empty. Since feature level 3.
        package var roomInfo: ArraySlice<UInt8>

        package init(
            user: ArraySlice<UInt8>,
            client: ArraySlice<UInt8>,
            info: ArraySlice<UInt8>,
            roomInfo: ArraySlice<UInt8> = []
        ) {
            self.user = user
            self.client = client
            self.info = info
            self.roomInfo = roomInfo
        }
    }

    @inline(__always) package init(
        payload: ArraySlice<UInt8>,
        isJSON: Bool = true,
        timeToLive: UInt64 = 0,
        tags: ArraySlice<UInt8> = [],
        sender: Sender? = nil,
        key: [UInt8]? = nil
    ) {
        self.key = key
        self.sender = sender
        self.payload = payload
        self.isJSON = isJSON
        self.timeToLive = timeToLive
        self.tags = tags
    }

    /// Removes a row of a keyed room.
    package init(removing key: [UInt8], payload: ArraySlice<UInt8> = Array("null".utf8)[...], sender: Sender? = nil) {
        self.init(payload: payload, sender: sender, key: key)
        isRemoval = true
    }

    static let json: UInt8 = 1
    static let ttl: UInt8 = 2
    static let tagged: UInt8 = 4
    static let signed: UInt8 = 8
    static let signedForRoom: UInt8 = 16
    static let originated: UInt8 = signed | signedForRoom
    static let keyed: UInt8 = 32
    static let removal: UInt8 = 64
    static let changing: UInt8 = 128

    package func encode(into writer: inout ByteWriter) {
        BorrowedSender.lend(sender) { sender in
            MessageBody.encode(
                payload: payload,
                isJSON: isJSON,
                timeToLive: timeToLive,
                tags: tags,
                sender: sender,
                key: key,
                isRemoval: isRemoval,
                change: change,
                origin: origin,
                into: &writer
            )
        }
    }

    /// Encodes a body from its parts. Making and releasing a `MessageBody` would cost more than this does.
    @inline(never) package static func encode(
        payload: ArraySlice<UInt8>,
        isJSON: Bool,
        timeToLive: UInt64,
        tags: ArraySlice<UInt8>,
        sender: BorrowedSender?,
        key: [UInt8]? = nil,
        isRemoval: Bool = false,
        change: MessageChange? = nil,
        origin: MessageOrigin?,
        into writer: inout ByteWriter
    ) {
        var flags: UInt8 = sender?.flag ?? 0
        if isJSON { flags |= json }
        if timeToLive > 0 { flags |= ttl }
        if !tags.isEmpty { flags |= tagged }
        if key != nil { flags |= isRemoval ? keyed | removal : keyed }
        if change != nil { flags |= changing }
        writer.write(origin == nil ? flags : flags | originated)
        if timeToLive > 0 { writer.writeVarint(timeToLive) }
        if let key { writer.writeBytes(key) }
        if !tags.isEmpty { writer.writeBytes(tags) }
        if let origin {
            origin.encode(into: &writer)
            writer.write(flags & originated)
        }
        sender?.encode(into: &writer)
        if flags & changing != 0 { change?.encode(into: &writer) }
        payload.withUnsafeBytes { writer.writeRaw($0) }
    }

    @inline(never) package func encoded() -> [UInt8] {
        var writer = ByteWriter()
        encode(into: &writer)
        return writer.take()
    }

    /// Encodes a body without options, directly from the payload's buffer.
    static func encode(payload: UnsafeRawBufferPointer, isJSON: Bool, into writer: inout ByteWriter) {
        writer.write(isJSON ? json : 0)
        writer.writeRaw(payload)
    }

    package init(decoding body: ArraySlice<UInt8>) throws(DecodeError) {
        let layout = try MessageLayout(decoding: body)
        (payload, isJSON, isRemoval) = (body[layout.payload], layout.isJSON, layout.isRemoval)
        (timeToLive, change) = (layout.timeToLive, layout.change)
        tags = layout.tags.isEmpty ? [] : body[layout.tags]
        if let range = layout.key { key = Array(body[range]) }
        if !layout.origin.isEmpty { origin = try Array(body[layout.origin]).decoded(MessageOrigin.init(from:)) }
        guard layout.hasSender else { return }
        sender = Sender(
            user: body[layout.user],
            client: body[layout.client],
            info: body[layout.info],
            roomInfo: body[layout.roomInfo]
        )
    }

    /// The range of the key within an encoded body, or nil if it has none.
    @inline(__always)
    static func keyRange(in body: UnsafeRawBufferPointer) -> Range<Int>? {
        var reader = ByteReader(body)
        guard let flags = try? reader.readByte(), flags & keyed != 0 else { return nil }
        if flags & ttl != 0 { _ = try? reader.readVarint() }
        guard let count = try? reader.readCount(limit: .max, "key"), count <= reader.remaining else { return nil }
        return reader.position..<(reader.position + count)
    }

    /// The key of an encoded body. Does not decode the rest.
    package static func key(of body: ArraySlice<UInt8>) -> ArraySlice<UInt8>? {
        body.withUnsafeBytes(keyRange).map { body.dropFirst($0.lowerBound).prefix($0.count) }
    }

    /// The payload of an encoded body that is JSON and has no options, which is the common case. Nil for all others.
    package static func plainJSON(in body: ArraySlice<UInt8>) -> ArraySlice<UInt8>? {
        body.first == json ? body.dropFirst() : nil
    }

    package static func origin(of body: ArraySlice<UInt8>) -> MessageOrigin? {
        hasOrigin(body) ? (try? MessageBody(decoding: body))?.origin : nil
    }

    @inline(__always)
    static func hasOrigin(_ body: ArraySlice<UInt8>) -> Bool { (body.first ?? 0) & originated == originated }
    package static func isChange(_ body: ArraySlice<UInt8>) -> Bool { (body.first ?? 0) & changing != 0 }
    static func isJSON(_ body: ArraySlice<UInt8>) -> Bool { (body.first ?? 0) & json != 0 }
    static func isKeyed(_ body: ArraySlice<UInt8>) -> Bool { (body.first ?? 0) & keyed != 0 }
    @inline(__always) package static func hasTags(_ body: ArraySlice<UInt8>) -> Bool { (body.first ?? 0) & tagged != 0 }

    package static func isRemoval(_ body: some Collection<UInt8>) -> Bool { (body.first ?? 0) & removal != 0 }

    /// The time to live of an encoded body, or 0. Does not decode the rest.
    package static func timeToLive(of body: ArraySlice<UInt8>) -> UInt64 {
        guard let flags = body.first, flags & ttl != 0 else { return 0 }
        return body.dropFirst().withUnsafeBytes { raw in
            var reader = ByteReader(raw)
            return (try? reader.readVarint()) ?? 0
        }
    }
}

extension Publication {
    /// The epoch in the message's id, given the room's current one.
    package func originalEpoch(in epoch: UInt64) -> UInt64 { formerEpoch == 0 ? epoch : formerEpoch }

    /// Whether the message's own time to live has passed.
    package func isStale(at now: Timestamp) -> Bool {
        let ttl = MessageBody.timeToLive(of: body)
        return ttl > 0 && now > timestamp && now - timestamp > ttl
    }
}
