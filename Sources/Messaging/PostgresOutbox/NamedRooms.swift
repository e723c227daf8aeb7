import JSON
import Rooms

/// Finds the rooms that an invalid API call was meant for, so that erasing such a room also erases the record of the
/// failed row.
///
/// The API's own decoder has rejected the call, which may be cut off, nested too deeply or have unknown members. This
/// type reads only `channel`, `channels` and the `commands` of a batch, and keeps what it has found before an error.
struct NamedRooms {
    /// The names are stored with the record, which has to fit into a log entry.
    private static let countMax = 16_384
    private static let nameBytesMax = 255

    /// Each room once, in the order of the payload.
    private(set) var rooms: [RoomName] = []
    private var known: Set<RoomName> = []

    init(in row: OutboxRow) {
        for text in [row.payload, NamedRooms.lastMembers(in: row.tail)] where rooms.isEmpty {
            text.withUnsafeBytes { raw in
                var scanner = JSONScanner(raw, depthLimit: .max)
                try? readCall(&scanner, isInBatch: false)
            }
        }
    }

    private mutating func readCall(_ scanner: inout JSONScanner, isInBatch: Bool) throws(JSONError) {
        guard try NamedRooms.enter("{", &scanner) else { return }
        while let name = try scanner.nextMember() {
            switch String(decoding: scanner.text(name), as: UTF8.self).lowercased() {
            case "channel", "channels":
                if try scanner.peek() == UInt8(ascii: "[") {
                    try scanner.enterArray()
                    while try scanner.nextElement() { try readRoom(&scanner) }
                } else {
                    try readRoom(&scanner)
                }
            case "commands" where !isInBatch:
                guard try NamedRooms.enter("[", &scanner) else { continue }
                // Each command is an object that maps a method's name to its call.
                while try scanner.nextElement() {
                    guard try NamedRooms.enter("{", &scanner) else { continue }
                    while try scanner.nextMember() != nil { try readCall(&scanner, isInBatch: true) }
                }
            default: _ = try scanner.value()
            }
        }
    }

    private mutating func readRoom(_ scanner: inout JSONScanner) throws(JSONError) {
        let value = try scanner.value()
        guard value.kind == .string, rooms.count < NamedRooms.countMax else { return }
        let room = RoomName(Array(scanner.text(value)))
        if room.count <= NamedRooms.nameBytesMax, known.insert(room).inserted { rooms.append(room) }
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
