import JSON
import Primitives
import Rooms

/// Finds the rooms and messages that an invalid API call in an outbox row was meant for. Erasure needs them: the outbox
/// publishes a record of the failed row, with an excerpt of its payload. Erasing one of these rooms or messages also
/// erases that record.
///
/// The API's own decoder has rejected the call, which may be cut off, nested too deeply or have unknown members. This
/// type reads only `channel`, `channels`, `offset` and the `commands` of a batch, and keeps what it has found before an
/// error.
struct NamedRooms {
    /// The names are stored with the record, which has to fit into a log entry.
    private static let countMax = 16_384
    private static let nameBytesMax = 255

    /// What was found, in the order of the payload. Each room appears once, with the position `notStored`. A call with
    /// an `offset`, such as an edit, also adds the message at that offset, with 0 for the unknown epoch.
    private(set) var sources: [MessageOrigin.Source] = []
    /// The room that the current call has named last. The call's `offset` is taken to be in this room.
    private var lastRoom: RoomName?
    /// The current call's `offset`, until its room is known too.
    private var pendingOffset: UInt64?
    private var known: Set<RoomName> = []
    /// The number of names that were read, including repeated ones.
    private var nameCount = 0
    /// How many `channel`, `channels` and `commands` members are only partly read. If an error ends the reading while
    /// this is above 0, the unread part may name more rooms.
    private var partlyReadMembers = 0
    private var hasMissedName = false
    /// Where the parameters of a batch's command begin, if the payload is cut off or invalid within them. Nil for a
    /// `publish` or a `broadcast`, which cannot change an earlier message.
    private(set) var startOfCutChange: Int?

    /// False if the call may have been meant for other rooms too. That includes a call that names no room, because its
    /// `channel` may be misspelled.
    var isComplete: Bool { nameCount > 0 && partlyReadMembers == 0 && !hasMissedName }

    init(in row: OutboxRow) {
        // Only the start (`payload`) and the end (`tail`) of an oversized row are fetched, and either may have the room
        // or the offset. Reading the start always ends in an error, which does not count as a missed name.
        if !read(row.payload), !row.isTruncated { hasMissedName = true }
        if row.isTruncated { _ = read(NamedRooms.lastMembers(in: row.tail)) }
    }

    /// Returns false unless the text is one whole JSON value.
    private mutating func read(_ text: [UInt8]) -> Bool {
        text.withUnsafeBytes { raw in
            var scanner = JSONScanner(raw, depthLimit: .max)
            return (try? readCall(&scanner, isInBatch: false)) != nil && (try? scanner.expectEnd()) != nil
        }
    }

    private mutating func readCall(_ scanner: inout JSONScanner, isInBatch: Bool) throws(JSONError) {
        guard try NamedRooms.enter("{", &scanner) else { return }
        if isInBatch {
            lastRoom = nil
            pendingOffset = nil
        }
        defer {
            if let lastRoom, let offset = pendingOffset, sources.count < NamedRooms.countMax {
                pendingOffset = nil
                sources.append(MessageOrigin.Source(room: lastRoom, position: Position(epoch: 0, offset: offset)))
            }
        }
        while let name = try scanner.nextMember() {
            switch String(decoding: scanner.text(name), as: UTF8.self).lowercased() {
            case "channel", "channels":
                partlyReadMembers += 1
                if try scanner.peek() == UInt8(ascii: "[") {
                    try scanner.enterArray()
                    while try scanner.nextElement() { try readRoom(&scanner) }
                } else {
                    try readRoom(&scanner)
                }
                partlyReadMembers -= 1
            case "commands" where !isInBatch:
                guard try NamedRooms.enter("[", &scanner) else { continue }
                partlyReadMembers += 1
                while try scanner.nextElement() { try readCommand(&scanner) }
                partlyReadMembers -= 1
            case "offset":
                let value = try scanner.value()
                pendingOffset =
                    value.kind == .string
                    ? UInt64(String(decoding: scanner.text(value), as: UTF8.self)) : scanner.unsigned(value)
            default: _ = try scanner.value()
            }
        }
    }

    /// Reads one command of a batch, which is an object that maps a method's name to its call.
    private mutating func readCommand(_ scanner: inout JSONScanner) throws(JSONError) {
        let earlierCount = nameCount
        if try NamedRooms.enter("{", &scanner) {
            while let method = try scanner.nextMember() {
                let name = String(decoding: scanner.text(method), as: UTF8.self)
                if name != "publish", name != "broadcast" { startOfCutChange = scanner.position }
                try readCall(&scanner, isInBatch: true)
                startOfCutChange = nil
            }
        }
        if nameCount == earlierCount { hasMissedName = true }
    }

    private mutating func readRoom(_ scanner: inout JSONScanner) throws(JSONError) {
        let value = try scanner.value()
        guard value.kind == .string, sources.count < NamedRooms.countMax else {
            hasMissedName = true
            return
        }
        nameCount += 1
        let room = RoomName(Array(scanner.text(value)))
        guard (1...NamedRooms.nameBytesMax).contains(room.count) else { return }
        lastRoom = room
        guard known.insert(room).inserted else { return }
        sources.append(MessageOrigin.Source(room: room, position: MessageOrigin.Source.notStored))
    }

    /// Enters the next value if it begins with the bracket. Otherwise skips it, and returns false.
    private static func enter(_ bracket: Unicode.Scalar, _ scanner: inout JSONScanner) throws(JSONError) -> Bool {
        guard try scanner.peek() == UInt8(ascii: bracket) else {
            _ = try scanner.value()
            return false
        }
        if bracket == "{" { try scanner.enterObject() } else { try scanner.enterArray() }
        return true
    }

    /// Takes the last bytes of a JSON object, and returns an object of the members that lie wholly within them.
    ///
    /// The bytes may begin inside a string, so they are scanned from the end.
    private static func lastMembers(in tail: [UInt8]) -> [UInt8] {
        var start = tail.endIndex
        var depth = 0
        var isInString = false
        for index in tail.indices.reversed() {
            switch Unicode.Scalar(tail[index]) {
            case "\"":
                let backslashes = tail[..<index].reversed().prefix { $0 == UInt8(ascii: "\\") }
                if backslashes.count.isMultiple(of: 2) { isInString.toggle() }
            case _ where isInString: break
            case "}", "]": depth += 1
            case "{", "[": depth -= 1
            case "," where depth == 1: start = index + 1
            default: break
            }
        }
        return [UInt8(ascii: "{")] + tail[start...]
    }
}
