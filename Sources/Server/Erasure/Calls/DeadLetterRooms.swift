import ClusterConfiguration
import JSON
import Primitives
import Rooms

/// The rooms that get dead letters, and those in which Pusher client events wait for a webhook.
///
/// Erasure has to find the copies of messages in these rooms. A copy normally has an *origin* (`MessageOrigin`), whose
/// `sources` give the room and position of each message that it contains. A copy that was made below feature level 6
/// has no origin, so this type recognizes it by its room and its content.
package struct DeadLetterRooms: Sendable {
    private static let webhookPrefix = "$webhook:"

    /// The dead-letter rooms of the configured namespaces and webhooks.
    private let configured: Set<RoomName>
    /// Maps each Pusher app's `webhookRoom`, where its client events wait, to the app's `roomPrefix`.
    private let pusherRoomPrefixes: [RoomName: [UInt8]]
    /// All rooms that get copies under this configuration. Each PostgreSQL outbox adds two: one for rows that can never
    /// be published, and one for rows that it skips as repeats after a schema migration.
    let roomsWithCopies: Set<RoomName>

    package init(_ configuration: ClusterConfiguration) {
        var names: [String] = configuration.namespaces.map { $0.deadLetterRoom }.filter { !$0.isEmpty }
        for webhook in configuration.allWebhooks { names.append(DeadLetterRooms.webhookPrefix + webhook.name) }
        configured = Set(names.map { (name: String) -> RoomName in RoomName(name) })
        var found: [RoomName: [UInt8]] = [:]
        var all: Set<RoomName> = configured
        for app in configuration.pusherApps {
            found[RoomName(app.webhookRoom)] = Array(app.roomPrefix.utf8)
            if !app.webhookURL.isEmpty { all.insert(RoomName(app.webhookRoom)) }
        }
        all.formUnion(configuration.postgresOutboxes.flatMap { [RoomName($0.failedRoom), RoomName($0.migratedRoom)] })
        pusherRoomPrefixes = found
        roomsWithCopies = all
    }

    /// Whether this is a dead-letter room. That includes the rooms of webhooks that are no longer configured.
    package func contains(_ room: RoomName) -> Bool {
        configured.contains(room) || room.bytes.starts(with: DeadLetterRooms.webhookPrefix.utf8)
    }

    /// Whether the room may hold copies that can be recognized by their content. The rooms of PostgreSQL outboxes do
    /// not count, because their records are recognized only by their origins.
    func mayHaveCopies(_ room: RoomName) -> Bool { contains(room) || pusherRoomPrefixes[room] != nil }

    /// Describes the copy of a message that the publication holds. Nil if it holds none.
    func letter(_ publication: Publication, in room: RoomName) -> ErasureAnswer.Letter? {
        let recognized = letterByContent(publication, in: room)
        // A client's own message can have an origin too, which names only its user. That message is not a copy.
        guard let origin = MessageBody.origin(of: publication.body), origin.isOfCopy else { return recognized }
        // Keep what the content shows too, because an origin can be incomplete. Suppose that message A became dead
        // letter B below feature level 6, so B has no origin, and that B later became dead letter C. C's origin then
        // names only B, but C's content still names A.
        var letter =
            recognized
            ?? ErasureAnswer.Letter(offset: publication.messageOffset, timestamp: publication.timestamp, outline: "{}")
        letter.origin = origin
        // `letter.event` identifies a Pusher client event only roughly, by room, user and time, so erasing another
        // message could erase this copy too. Drop it if the origin names that room: the origin is more precise.
        if let event = letter.event, origin.sources.contains(where: { $0.room == RoomName(event.room) }) {
            letter.event = nil
        }
        return letter
    }

    private func letterByContent(_ publication: Publication, in room: RoomName) -> ErasureAnswer.Letter? {
        guard let body = try? MessageBody(decoding: publication.body),
            let members = try? JSONMembers(Array(body.payload))
        else { return nil }
        if let prefix = pusherRoomPrefixes[room] {
            let sender = body.sender.map { Array($0.user) }
            let time = publication.timestamp
            guard let event = ErasureAnswer.ClientEvent(members, from: sender, prefix: prefix, at: time) else {
                return nil
            }
            return ErasureAnswer.Letter(offset: publication.offset, timestamp: time, outline: "{}", event: event)
        }
        guard var letter = ErasureAnswer.Letter(publication, isInLetterRoom: contains(room)) else { return nil }
        if let sourceRoom = members.text("channel"), let prefix = pusherRoomPrefixes[RoomName(sourceRoom)],
            let data = members.object("data")
        {
            // The row key of a webhook's dead letter begins with the time of its message.
            let digits: [UInt8] = Array((body.key ?? []).prefix(while: { $0 != UInt8(ascii: "-") }))
            let time: Timestamp = Timestamp(String(decoding: digits, as: UTF8.self)) ?? publication.timestamp
            let sender: [UInt8]? = members.object("info")?.text("user")
            letter.event = ErasureAnswer.ClientEvent(data, from: sender, prefix: prefix, at: time)
        }
        return letter
    }
}

extension ErasureAnswer.ClientEvent {
    /// Reads an event that was stored for a Pusher webhook. Nil unless it is a client event.
    fileprivate init?(_ event: JSONMembers, from sender: [UInt8]?, prefix: [UInt8], at time: Timestamp) {
        guard event.string("name") == "client_event", let channel = event.text("channel") else { return nil }
        var name: [UInt8] = sender ?? []
        if name.isEmpty, let member = event.text("user_id") { name = prefix + member }
        self.init(room: String(decoding: prefix + channel, as: UTF8.self), user: name, timestamp: time)
    }
}

extension ErasureAnswer.Letter {
    /// Nil unless the publication is a dead letter with something to erase.
    ///
    /// - Parameter isInLetterRoom: whether the room is known to get dead letters. In other rooms, a message counts only
    ///   if it has no sender, and has the fields of a consumer's dead letter: `attempts`, `cause` and `pub`.
    init?(_ publication: Publication, isInLetterRoom: Bool) {
        guard let body = try? MessageBody(decoding: publication.body),
            let letter = try? JSONMembers(Array(body.payload)), letter.has("channel")
        else { return nil }
        let hasForm: Bool = ["attempts", "cause", "pub"].allSatisfy { (name: String) -> Bool in letter.has(name) }
        guard isInLetterRoom || hasForm && body.sender == nil else { return nil }
        // Erasure must keep a dead letter that only reports a removal. The letter has no content to erase, and its
        // reader still has to learn that the message is gone.
        let copy: JSONMembers = letter.object("pub") ?? letter
        let isRemoval: Bool = copy.isTrue("removed") || copy.object("change")?.string("kind") == "remove"
        let hasContent: Bool = ["data", "b64data", "info"].contains { (name: String) -> Bool in copy.has(name) }
        guard hasContent || !isRemoval else { return nil }
        let outline = ErasureAnswer.Letter.outline(of: letter, depth: 8)
        self.init(offset: publication.messageOffset, timestamp: publication.timestamp, outline: outline)
    }

    /// Returns the JSON of a dead letter with only the members that `ErasureRecord.covers(letter:)` reads, because the
    /// whole letter may be too large for an `ErasureAnswer`. `depth` limits how many nested copies are followed.
    private static func outline(of object: JSONMembers, depth: Int) -> String {
        var members: [String] = []
        for name in ["channel", "id", "offset", "message", "type", "user"] {
            guard let value = object.valueText(name), value.count <= 8192 else { continue }
            members.append("\"\(name)\":" + String(decoding: value, as: UTF8.self))
        }
        let nested: String = object.object("pub") == nil ? "data" : "pub"
        for name in ["change", "info", nested] where depth > 0 {
            guard let inner = object.object(name) else { continue }
            members.append("\"\(name)\":" + outline(of: inner, depth: name == nested ? depth - 1 : 0))
        }
        return "{" + members.joined(separator: ",") + "}"
    }
}
