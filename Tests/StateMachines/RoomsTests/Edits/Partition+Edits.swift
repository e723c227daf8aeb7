import Primitives
import Rooms
import Testing

/// In all texts, `'` stands for `"`.
extension Partition {
    static let editable = RoomName("a")

    /// All its rooms are editable.
    static func editing(count: UInt64 = 0, bytes: UInt64 = 0, age: UInt64 = 0, rules: EditRules? = nil) throws
        -> Partition
    {
        let policy = NamespacePolicy(
            retentionCount: count,
            retentionBytes: bytes,
            retentionMilliseconds: age,
            edits: rules ?? EditRules(allowsSenders: true)
        )
        return try Partition(namespaces: [policy])
    }

    static func quoted(_ text: String) -> ArraySlice<UInt8> {
        ArraySlice(text.utf8.map { (byte: UInt8) -> UInt8 in byte == 0x27 ? 0x22 : byte })
    }

    /// Without a user, it is a backend's.
    static func message(_ text: String, from user: String? = nil, isJSON: Bool = true) -> MessageBody {
        let sender = user.map { MessageBody.Sender(user: ArraySlice($0.utf8), client: [], info: []) }
        return MessageBody(payload: quoted(text), isJSON: isJSON, sender: sender)
    }

    @discardableResult
    mutating func post(_ message: MessageBody, in room: RoomName = Partition.editable) throws -> PublishOutcome? {
        try send(PublishCommand(room: room, body: message.encoded()[...]).encoded())
    }

    @discardableResult
    mutating func change(
        _ kind: MessageChange.Kind,
        _ offset: UInt64,
        _ text: String = "null",
        from user: String? = nil,
        isJSON: Bool = true,
        terms: ChangeTerms = ChangeTerms(),
        key: String = "",
        isOfLevel6: Bool = false,
        newTags: String? = nil
    ) throws -> PublishOutcome? {
        var message = Partition.message(text, from: user, isJSON: isJSON)
        message.change = MessageChange(kind, of: offset)
        if isOfLevel6 { message.change?.editor = user == nil ? .backend : .sender }
        if let newTags {
            message.change?.replacesTags = true
            message.tags = Partition.quoted(newTags)
        }
        let author = Author(user == nil ? UserKey.backend : UserKey.anonymous)
        var command = PublishCommand(Partition.editable, changing: message, terms, by: author)
        command.idempotencyKey = ArraySlice(key.utf8)
        return try send(command.encoded())
    }

    func page(_ order: FoldOrder = .offsets, from: UInt64 = 1, limit: Int = .max, bytes: Int = .max) -> FoldedPage {
        var page = state.readFolded(Partition.editable, order, from: from, limit: limit, maxBytes: bytes, at: now)
        for index in page.wanted { #expect(throws: Never.self) { try page.consume(retained(index)) } }
        return page
    }

    mutating func setEditable(_ isEditable: Bool, count: UInt64 = 0) throws {
        let policy = NamespacePolicy(retentionCount: count, edits: isEditable ? EditRules() : nil)
        try entry { $0.configure(NamespaceTable([policy]), epochSeed: 1) }
    }

    mutating func adoptSpilling() throws { try entry { $0.adopt(format: PartitionFormat.spill) } }

    mutating func spill(bytes: Int = .max) throws {
        let records = state.evictions(bytes: bytes, at: now)
        try entry { for record in records { $0.spill(record) } }
    }

    /// Folds what the room lacks, with pages of this size. Stops early after this many records.
    mutating func replay(pageSize: Int = 3, records limit: Int = .max) throws {
        guard var replay = FoldReplay(Partition.editable, in: &state) else { return }
        var written = 0
        while written < limit, replay.isCurrent(in: &state) {
            for record in replay.consume(try history(from: replay.next, limit: pageSize), in: &state) {
                try entry { $0.spill(record) }
                written += 1
            }
        }
    }

    func history(from offset: UInt64 = 1, limit: Int = 1000) throws -> [Publication] {
        switch state.read(Partition.editable, from: offset, limit: limit, maxBytes: .max) {
        case .publications(let publications): return publications
        case .log(var scan):
            while !scan.isComplete { try scan.consume(retained(scan.index)) }
            return scan.publications
        }
    }

    func folded(_ order: FoldOrder = .offsets, from: UInt64 = 1, limit: Int = .max) throws -> [String] {
        try page(order, from: from, limit: limit).publications.map(Partition.describe)
    }

    /// The offset and the payload, and for a changed message its kind, its own offset and its version.
    static func describe(_ publication: Publication) throws -> String {
        let message = try MessageBody(decoding: publication.body)
        let bytes: [UInt8] = message.payload.map { $0 == 0x22 ? 0x27 : $0 }
        let text = "\(publication.offset) \(String(decoding: bytes, as: UTF8.self))"
        guard let change = message.change else { return text }
        return "\(text) \(change.kind.name) \(change.message) v\(change.version(at: publication.offset))"
    }

}
