import ClusterConfiguration
import EventLoops
import JSON
import Primitives
import Rooms

/// The rooms that get dead letters, and those in which Pusher client events wait for a webhook.
package struct DeadLetterRooms: Sendable {
    private static let webhookPrefix = "$webhook:"

    private let configured: Set<RoomName>
    /// By the room of a Pusher app's webhook: the app's `roomPrefix`.
    private let prefixes: [RoomName: [UInt8]]
    /// The rooms of both kinds that the configuration has written to.
    let written: Set<RoomName>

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
        prefixes = found
        written = all
    }

    /// Also true for the rooms of former webhooks.
    package func contains(_ room: RoomName) -> Bool {
        configured.contains(room) || room.bytes.starts(with: DeadLetterRooms.webhookPrefix.utf8)
    }

    fileprivate func mayHaveCopies(_ room: RoomName) -> Bool { contains(room) || prefixes[room] != nil }

    /// Nil unless the publication has a copy of a message.
    func letter(_ publication: Publication, in room: RoomName) -> ErasureAnswer.Letter? {
        guard let body = try? MessageBody(decoding: publication.body),
            let members = try? JSONMembers(Array(body.payload))
        else { return nil }
        if let prefix = prefixes[room] {
            let (sender, time) = (body.sender.map { Array($0.user) }, publication.timestamp)
            guard let event = ErasureAnswer.ClientEvent(members, from: sender, prefix: prefix, at: time) else {
                return nil
            }
            return ErasureAnswer.Letter(offset: publication.offset, timestamp: time, outline: "{}", event: event)
        }
        guard var letter = ErasureAnswer.Letter(publication, isInLetterRoom: contains(room)) else { return nil }
        if let origin = members.text("channel"), let prefix = prefixes[RoomName(origin)],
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

/// Searches a copy of a partition's state and its log for what an erasure's command cannot name.
struct ErasureSearch: Sendable {
    enum Goal: Sendable {
        /// Those of a user.
        case messages(ErasureFilter)
        /// All of them, because the erasures that they may belong to are in other partitions.
        case letters(DeadLetterRooms)
    }

    /// Where a search goes on. Folded messages and rows can outlive their publications in the log.
    private struct Place {
        enum Part: Int { case log, folded, rows, end }

        let room: RoomName
        var part = Part.log
        var offset: UInt64 = 0
        var key: [UInt8] = []

        init(_ room: RoomName) { self.room = room }

        init(cursor: String) {
            let words: [Substring] = cursor.split(separator: "-", omittingEmptySubsequences: false)
            room = RoomName(Hex.decode(Array(words[0].utf8)) ?? [UInt8]())
            guard words.count == 4 else { return }
            part = Part(rawValue: Int(words[1]) ?? 0) ?? Part.log
            offset = UInt64(words[2]) ?? 0
            key = Hex.decode(Array(words[3].utf8)) ?? []
        }

        /// A whole key may not fit into a request. After its beginning, some rows are found again.
        var cursor: String {
            "\(Hex.text(Array(room.bytes)))-\(part.rawValue)-\(offset)-\(Hex.text(Array(key.prefix(256))))"
        }
    }

    /// A page ends after about this time, or with about this many bytes.
    private static let pageTime = Interval.milliseconds(500)
    private static let pageBytes = 64 << 10
    /// How many of a room's oldest messages tell whether it has been a `dead_letter_room`.
    private static let sample = 16

    let goal: Goal
    /// Returns the first of these entries of the log, or none if it cannot be read.
    let entries: @Sendable ([LogIndex]) async -> [Entry]

    /// Returns nil if the log cannot be read.
    ///
    /// - Parameter cursor: `next` of the page before, or empty.
    func page(of state: inout PartitionState, after cursor: String) async -> ErasureAnswer? {
        let first = Place(cursor: cursor)
        let rooms = state.roomNames.filter { !RoomName.precedes($0, first.room) }.sorted(by: RoomName.precedes)
        let deadline = MonotonicClock.now() + ErasureSearch.pageTime
        var (answer, bytes) = (ErasureAnswer(), 0)
        for room in rooms {
            var place = room == first.room ? first : Place(room)
            while place.part != .end {
                if bytes >= ErasureSearch.pageBytes || MonotonicClock.now() >= deadline, place.cursor != cursor {
                    answer.next = place.cursor
                    return answer
                }
                guard let batch = await read(&place, in: &state) else { return nil }
                let found = finding(among: batch, of: room, in: state)
                guard !found.offsets.isEmpty || !found.letters.isEmpty else { continue }
                answer.findings.append(found)
                bytes += found.room.utf8.count + 16 * found.offsets.count
                for letter in found.letters { bytes += letter.outline.utf8.count }
            }
        }
        return answer
    }

    private func finding(among batch: [Publication], of room: RoomName, in state: PartitionState)
        -> ErasureAnswer.Finding
    {
        var found = ErasureAnswer.Finding(room: Hex.text(Array(room.bytes)))
        switch goal {
        case .messages(let filter):
            let erased = filter.messages(of: room, in: state)
            for publication in batch where erased.covers(publication) {
                found.offsets.append(publication.messageOffset)
            }
        case .letters(let rooms):
            found.letters = batch.compactMap { rooms.letter($0, in: room) }
        }
        return found
    }

    // MARK: Reading

    /// Returns the publications at a place, and moves it behind them.
    private func read(_ place: inout Place, in state: inout PartitionState) async -> [Publication]? {
        let (room, limit, bytes) = (place.room, 1024, 1 << 20)
        if place.part == .rows {
            let page = state.table(of: room).page(after: place.key[...], limit: limit, bytes: bytes, at: 0)
            if let next = page.next { place.key = next } else { place.part = .end }
            return page.publications
        }
        if place.part == .folded {
            let page = state.readFolded(room, .offsets, from: place.offset, limit: limit, maxBytes: bytes, at: 0)
            if let last = page.publications.last { place.offset = last.offset + 1 } else { place.part = .rows }
            return page.publications
        }
        if place.offset == 0, case .letters(let rooms) = goal, !rooms.mayHaveCopies(room) {
            guard let oldest = await read(room, from: 1, limit: ErasureSearch.sample, in: state) else { return nil }
            guard oldest.contains(where: ErasureSearch.mayHaveBeenLetter) else {
                place.part = .end
                return []
            }
        }
        guard let page = await read(room, from: place.offset, limit: limit, in: state) else { return nil }
        place.offset = page.last.map { $0.offset + 1 } ?? UInt64.max
        if place.offset >= state.head(of: room).next {
            place.part = .folded
            place.offset = 0
        }
        return page
    }

    /// Also true for a marker, because a room's oldest dead letters may be erased already.
    private static func mayHaveBeenLetter(_ publication: Publication) -> Bool {
        if MessageBody.isChange(publication.body), publication.mayBeMarker { return true }
        return ErasureAnswer.Letter(publication, isInLetterRoom: false) != nil
    }

    /// Returns the next retained messages, including those that have expired and are held for a consumer.
    private func read(_ room: RoomName, from: UInt64, limit: Int, in state: PartitionState) async -> [Publication]? {
        var scan: LogScan
        switch state.read(room, from: max(1, from), limit: limit, maxBytes: 1 << 20) {
        case .publications(let publications): return publications
        case .log(let begun): scan = begun
        }
        while !scan.isComplete {
            let found = await entries(scan.wanted(upTo: state.applied))
            guard !found.isEmpty else { return nil }
            for entry in found {
                while !scan.isComplete, entry.index == scan.index {
                    do { try scan.consume(entry) } catch { return nil }
                }
            }
        }
        return scan.publications
    }
}

extension ErasureAnswer.ClientEvent {
    /// Nil for the other events of a Pusher webhook.
    fileprivate init?(_ event: JSONMembers, from sender: [UInt8]?, prefix: [UInt8], at time: Timestamp) {
        guard event.string("name") == "client_event", let channel = event.text("channel") else { return nil }
        var name: [UInt8] = sender ?? []
        if name.isEmpty, let member = event.text("user_id") { name = prefix + member }
        self.init(room: String(decoding: prefix + channel, as: UTF8.self), user: name, timestamp: time)
    }
}

extension ErasureAnswer.Letter {
    /// Nil unless it is a dead letter with something to erase.
    ///
    /// - Parameter isInLetterRoom: if not, only the full form of a consumer's dead letter counts.
    init?(_ publication: Publication, isInLetterRoom: Bool) {
        guard let body = try? MessageBody(decoding: publication.body),
            let letter = try? JSONMembers(Array(body.payload)), letter.has("channel")
        else { return nil }
        let hasForm: Bool = ["attempts", "cause", "pub"].allSatisfy { (name: String) -> Bool in letter.has(name) }
        guard isInLetterRoom || hasForm && body.sender == nil else { return nil }
        // A receiver has yet to learn of this removal, which may be the marker of an erasure.
        let copy: JSONMembers = letter.object("pub") ?? letter
        let isRemoval: Bool = copy.isTrue("removed") || copy.object("change")?.string("kind") == "remove"
        let hasContent: Bool = ["data", "b64data", "info"].contains { (name: String) -> Bool in copy.has(name) }
        guard hasContent || !isRemoval else { return nil }
        let outline = ErasureAnswer.Letter.outline(of: letter, depth: 8)
        self.init(offset: publication.messageOffset, timestamp: publication.timestamp, outline: outline)
    }

    /// Keeps what `ErasureRecord.covers(letter:)` reads. A whole dead letter may be too large for an answer.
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
