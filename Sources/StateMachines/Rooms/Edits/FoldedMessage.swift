import JSON
import Primitives

/// A message of an editable room with its *changes* (edits, appends and a removal) applied.
///
/// To free memory, the owner *spills* messages: it writes them to the log in a `SpillRecord`, and replicas keep only
/// their metadata, in a `SpillBlock`. A message whose body is in memory is *resident*.
struct FoldedMessage: Sendable {
    enum Content: Sendable {
        /// An encoded `MessageBody`, whose payload is at its end and so can grow in place.
        case resident([UInt8])
        /// The body is in the log, at this place.
        case spilled(SpillPlace)
        /// A placeholder for a body that is too large to spill (`spilledBytesMax`). `SpilledMessages` keeps the body
        /// itself in memory.
        case oversized(size: Int)
        /// A change has removed the message. `sender` is the user who published the original. Erasing that user must
        /// also erase the message's changes, which may still be in the log and need not name the user.
        case removed(sender: UserKey)
        case erased
        /// The message cannot be rebuilt: by the time `FoldReplay` read the history, the original had expired, and only
        /// changes to it were left.
        case lost
    }

    /// The layout of a message's flags byte in snapshots and spill records. Its lowest two bits hold `editor`.
    private enum Flag {
        static let retagged: UInt8 = 4
        static let earlierChanges: UInt8 = 8
        static let contentShift: UInt8 = 4
    }

    /// The largest body that is spilled. A change to a spilled message must fit into one log entry together with a copy
    /// of the body.
    static let spilledBytesMax = 4 << 20
    private static let quote = UInt8(ascii: "\"")

    let offset: UInt64
    /// When the original message was published.
    let timestamp: Timestamp
    /// The offset and the time of the latest change, or of the message itself if it was never changed.
    private(set) var version: UInt64
    private(set) var time: Timestamp
    var content: Content
    /// Who made the latest change. Nil if the message is unchanged, or if that change was made below feature level 6.
    private(set) var editor: MessageChange.Editor?
    /// Whether any change has replaced the message's tags.
    private(set) var wasRetagged = false
    /// Whether the data or the tags may still have content from a change before the latest one. False if the latest
    /// change was made below feature level 6.
    private var hasEarlierChanges = false
    /// Whether the latest change was an append. The owner avoids spilling a large message that is still growing. Not
    /// replicated, because only the owner chooses what to spill.
    private(set) var isGrowing = false

    /// - Parameter publication: a message, or the marker of an erased one.
    init(_ publication: Publication) {
        offset = publication.offset
        timestamp = publication.timestamp
        version = offset
        time = timestamp
        // The marker of an erased message has the form of a change that removes it. Any other body is copied, because a
        // slice would keep its whole log entry in memory.
        content = MessageBody.isChange(publication.body) ? .erased : .resident(Array(publication.body))
    }

    /// Stands in for a message of which only changes are left.
    init(lostAt offset: UInt64) {
        self.offset = offset
        timestamp = 0
        version = offset
        time = 0
        content = .lost
    }

    var isChanged: Bool { version != offset }
    var isLost: Bool { if case .lost = content { true } else { false } }
    var isOversized: Bool { if case .oversized = content { true } else { false } }
    var body: [UInt8]? { if case .resident(let body) = content { body } else { nil } }
    var place: SpillPlace? { if case .spilled(let place) = content { place } else { nil } }

    /// The bytes that the message counts towards the room's retention.
    var size: Int {
        switch content {
        case .resident(let body): body.count
        case .spilled(let place): place.size
        case .oversized(let size): size
        case .erased: 1
        case .removed, .lost: 0
        }
    }

    /// The message as a `SpillRecord` or a `SpillBlock` stores it: a body above `spilledBytesMax` is replaced by its
    /// size.
    var spilledForm: FoldedMessage {
        var message = self
        if size > FoldedMessage.spilledBytesMax { message.content = .oversized(size: size) }
        return message
    }

    /// Whether this message may still contain data or tags from a change at `offset`. If so, erasing only that change
    /// would leave its content here.
    ///
    /// Only the latest change's offset is known. For lower offsets, the answer is `hasEarlierChanges`.
    ///
    /// - Parameter offset: greater than the message's own offset.
    func mayHave(changeAt offset: UInt64) -> Bool {
        switch content {
        case .resident, .spilled, .oversized: version == offset || version > offset && hasEarlierChanges
        case .removed, .erased, .lost: false
        }
    }

    // MARK: Changing

    /// Returns why a change cannot be applied to this message, or nil if it can.
    ///
    /// - Parameter changeBody: the body of the change, which is an edit, an append or a removal.
    /// - Parameter expected: the version that the message must have, or 0 to accept any.
    func refusal(of changeBody: MessageBody, expected: UInt64, isFromBackend: Bool, maxBytes: Int, now: Timestamp)
        -> PublishOutcome?
    {
        let body: ArraySlice<UInt8>
        switch content {
        case .resident(let bytes): body = bytes[...]
        case .spilled, .oversized: return .changeRefused(.loading)
        case .removed: return .changeRefused(.removed)
        case .erased: return .changeRefused(.erased)
        case .lost: return .changeRefused(.expired)
        }
        // Only changes from feature level 6 on name their editor. Older ones keep the rules they were logged under.
        let followsLevel6 = changeBody.change?.editor != nil
        // A message whose time to live has passed can still be read from the history, so removing it stays allowed.
        let isStale = Publication(offset: offset, timestamp: timestamp, body: body).isStale(at: now)
        if isStale, !(followsLevel6 && changeBody.change?.kind == .remove) { return .changeRefused(.expired) }
        guard let message = try? MessageBody(decoding: body) else { return .changeRefused(.removed) }
        let user: ArraySlice<UInt8> = changeBody.sender?.user ?? []
        guard isFromBackend || !user.isEmpty && user == message.sender?.user else { return .changeRefused(.notOwn) }
        if followsLevel6, !isFromBackend, message.isLocked { return .changeRefused(.locked) }
        guard expected == 0 || expected == version else { return .changeRefused(.wrongVersion, number: version) }
        var size = changeBody.change?.kind == .remove ? 0 : changeBody.payload.count
        if changeBody.change?.kind == .append, followsLevel6, !changeBody.isJSON,
            let bytes = FoldedMessage.binaryPayload(of: message)
        {
            size += bytes.count
        } else if changeBody.change?.kind == .append {
            guard changeBody.isJSON == message.isJSON, FoldedMessage.appendable(in: message) != nil,
                let added = FoldedMessage.appendable(in: changeBody)
            else { return .changeRefused(.notAppendable) }
            size = message.payload.count + added.count
        }
        return size > maxBytes ? .changeRefused(.tooLarge, number: UInt64(maxBytes)) : nil
    }

    /// The part of a payload that takes part in an append: all of a binary payload, or a JSON string without its
    /// quotes. Nil for other JSON.
    private static func appendable(in message: MessageBody) -> ArraySlice<UInt8>? {
        guard message.isJSON else { return message.payload }
        let value = message.payload.drop { $0 <= UInt8(ascii: " ") }
        guard value.first == quote, let end = value.dropFirst().lastIndex(of: quote) else { return nil }
        return value[(value.startIndex + 1)..<end]
    }

    /// Returns the bytes of `message` that a binary append extends, or nil if the message is text.
    ///
    /// The first part of binary data can happen to be valid JSON, and is then stored as JSON. So the payload decides:
    /// - A JSON string such as `"abc"` is text.
    /// - The empty string `""` is zero bytes, so that it can begin either a text or a binary message.
    /// - Data that was published as `b64data` is bytes, even if it looks like `"abc"`. The quotes are then part of the
    ///   bytes. Such a message has a `ScalarMark` in its tags.
    /// - Any other payload is bytes, even JSON such as `123`.
    private static func binaryPayload(of message: MessageBody) -> ArraySlice<UInt8>? {
        guard message.isJSON, !message.tags.starts(with: ScalarMark.emptyTags.dropLast()),
            let text = appendable(in: message)
        else { return message.payload }
        return text.isEmpty ? [] : nil
    }

    /// Applies a change to this message, which must not be spilled.
    ///
    /// - Parameter changeBody: the decoded body of `publication`, which is the change.
    mutating func apply(_ changeBody: MessageBody, of publication: Publication) {
        assert(place == nil, "a change needs the body in memory")
        editor = changeBody.change?.editor
        let keepsData = isChanged && changeBody.change?.kind == .append
        let keepsTags = wasRetagged && changeBody.change?.replacesTags != true
        hasEarlierChanges = editor != nil && (keepsData || keepsTags)
        version = publication.offset
        time = publication.timestamp
        isGrowing = changeBody.change?.kind == .append
        if changeBody.change?.replacesTags == true { wasRetagged = true }
        guard var body else { return }
        // Clearing `content` leaves `body` as the only reference to its bytes, so an append does not copy them.
        content = .removed(sender: .unknown)
        if changeBody.change?.kind != .remove {
            FoldedMessage.apply(changeBody, to: &body)
            content = .resident(body)
        } else if editor != nil, let message = try? MessageBody(decoding: body[...]) {
            // Remember the sender for erasure. A `/ws` message may name its user only in the payload, which a publish
            // hook can rewrite. Such a message has the true user in its `MessageOrigin`, so look there first.
            let user = message.senderFromOrigin ?? message.senderName.map { UserKey(user: $0) }
            content = .removed(sender: user ?? .unknown)
        }
    }

    private static func apply(_ changeBody: MessageBody, to body: inout [UInt8]) {
        if changeBody.change?.kind == .append, !changeBody.isJSON, MessageBody.isJSON(body[...]),
            var message = try? MessageBody(decoding: body[...])
        {
            message.payload = binaryPayload(of: message) ?? []
            message.isJSON = false
            if message.tags.elementsEqual(ScalarMark.emptyTags) { message.tags = [] }
            body = message.encoded()
        }
        if changeBody.change?.replacesTags == true, var message = try? MessageBody(decoding: body[...]) {
            message.tags = changeBody.tags
            body = message.encoded()
        }
        if changeBody.change?.kind != .append {
            guard var message = try? MessageBody(decoding: body[...]) else { return }
            message.payload = changeBody.payload
            message.isJSON = changeBody.isJSON
            body = message.encoded()
        } else if !changeBody.isJSON {
            body.append(contentsOf: changeBody.payload)
        } else if let added = appendable(in: changeBody), let end = body.lastIndex(of: quote) {
            body.removeLast(body.count - end)
            body.append(contentsOf: added)
            body.append(quote)
        }
    }

    // MARK: Reading

    /// Returns the message as a reader gets it. An unchanged message is returned as it was published. A changed one
    /// carries a `MessageChange` with its version. A removed, erased or lost one carries a change of kind `.remove`.
    ///
    /// - Parameter order: with `.versions`, the result's offset is the message's version, from which a subscription can
    ///   resume.
    func publication(in order: FoldOrder) -> Publication {
        precondition(place == nil && !isOversized, "the body has been loaded")
        var result = Publication(offset: order == .versions ? version : offset, timestamp: timestamp, body: [])
        if let body, !isChanged {
            result.body = body[...]
            return result
        }
        let kept = body.flatMap { try? MessageBody(decoding: $0[...]) }
        var change = MessageChange(kept == nil ? .remove : .folded, of: offset)
        change.foldedVersion = version
        change.editor = editor
        if editor != nil {
            change.time = time
            change.replacesTags = wasRetagged && kept != nil
        }
        var message = kept ?? MessageBody(payload: ArraySlice("null".utf8))
        message.change = change
        result.body = message.encoded()[...]
        return result
    }

    // MARK: Encoding

    private var flags: UInt8 {
        get {
            let retagged: UInt8 = wasRetagged ? Flag.retagged : 0
            return (editor?.rawValue ?? 0) | retagged | (hasEarlierChanges ? Flag.earlierChanges : 0)
        }
        set {
            editor = MessageChange.Editor(rawValue: newValue & 3)
            wasRetagged = newValue & Flag.retagged != 0
            hasEarlierChanges = newValue & Flag.earlierChanges != 0
        }
    }

    /// Encodes the message for a snapshot. Messages in a `SpillBlock` use `pack` instead.
    func encode(into writer: inout ByteWriter, format: UInt8) {
        writer.writeVarints(version, offset, time, timestamp)
        var sender = UserKey.unknown
        switch content {
        case .resident(let body): writer.writeBytes(body)
        case .erased: writer.writeBytes([MessageBody.tombstoneFlags])
        case .removed(let user):
            writer.writeVarint(0)
            sender = user
        case .spilled, .oversized, .lost: preconditionFailure("these are in blocks")
        }
        guard format >= PartitionFormat.editor else { return }
        writer.write(flags)
        writer.writeVarint(sender.rawValue)
    }

    init(from reader: inout ByteReader, format: UInt8) throws(DecodeError) {
        version = try reader.readVarint()
        offset = try reader.readVarint()
        time = try reader.readVarint()
        timestamp = try reader.readVarint()
        let body = try reader.readBytes(limit: reader.remaining, "folded message")
        var sender = UserKey.unknown
        var flags: UInt8 = 0
        if format >= PartitionFormat.editor {
            flags = try reader.readByte()
            sender = UserKey(rawValue: try reader.readVarint())
        }
        content =
            body.isEmpty ? .removed(sender: sender) : MessageBody.isTombstone(body[...]) ? .erased : .resident(body)
        self.flags = flags
    }

    /// The reference values of a `SpillBlock` or a `SpillRecord`. To save space, each message stores its version and
    /// time as differences from these. `entry` is the log entry that holds the bodies.
    struct Base: Sendable {
        var version: UInt64 = 0
        var time: Timestamp = 0
        var entry: LogIndex = 0
    }

    /// Encodes the message compactly for a `SpillBlock` or a `SpillRecord`. A record includes the body; a block has
    /// only the body's place in the log.
    func pack(into writer: inout ByteWriter, from base: Base) {
        writer.writeVarints(version - base.version, version - offset, time &- base.time, time &- timestamp)
        func begin(_ kind: UInt8) { writer.write(flags | kind << Flag.contentShift) }
        switch content {
        case .resident(let body):
            begin(0)
            writer.writeBytes(body)
        case .spilled(let place):
            begin(1)
            writer.writeVarints(UInt64(place.size), UInt64(place.position))
        case .removed(let sender):
            begin(2)
            writer.writeVarint(sender.rawValue)
        case .erased: begin(3)
        case .lost: begin(4)
        case .oversized(let size):
            begin(5)
            writer.writeVarint(UInt64(size))
        }
    }

    /// Decodes what `pack` has written. A body is not copied: the message becomes `.spilled`, with the body's position
    /// in `reader`. When decoding a record, `reader` must therefore span the whole log entry.
    init(unpacking reader: inout ByteReader, from base: Base) throws(DecodeError) {
        version = base.version &+ (try reader.readVarint())
        let changes = try reader.readVarint()
        guard changes < version, version >= base.version else { throw .malformed("spilled message") }
        offset = version - changes
        time = base.time &+ (try reader.readVarint())
        timestamp = time &- (try reader.readVarint())
        let flags = try reader.readByte()
        switch flags >> Flag.contentShift {
        case 0:
            let size = try reader.readCount(limit: reader.remaining, "spilled message")
            content = .spilled(SpillPlace(entry: base.entry, position: reader.position, size: size))
            _ = try reader.readRaw(count: size)
        case 1:
            let size = try reader.readCount(limit: Int(Int32.max), "spilled message")
            let position = try reader.readCount(limit: Int(Int32.max), "place of a message")
            content = .spilled(SpillPlace(entry: base.entry, position: position, size: size))
        case 2: content = .removed(sender: UserKey(rawValue: try reader.readVarint()))
        case 3: content = .erased
        case 4: content = .lost
        case 5: content = .oversized(size: try reader.readCount(limit: Int(Int32.max), "oversized message"))
        default: throw .unknown(field: "content of a spilled message", value: UInt64(flags))
        }
        self.flags = flags
    }
}

/// The bytes of a log entry that are the body of a spilled message.
package struct SpillPlace: Hashable, Sendable {
    package let entry: LogIndex
    let position: Int
    let size: Int

    package func body(in data: [UInt8]) throws(DecodeError) -> [UInt8] {
        guard position + size <= data.count else { throw .malformed("a spilled message is not where it should be") }
        return Array(data[position..<(position + size)])
    }
}
