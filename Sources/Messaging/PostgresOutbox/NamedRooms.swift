import JSON
import Rooms

/// Finds the rooms that an invalid API call was meant for, so that erasing such a room erases the call's record too.
///
/// The call cannot be parsed: it may be cut off, nested too deeply or not JSON at all. So this searches the text for
/// members named `channel` or `channels`, at any depth and in any letter case. It cannot mistake the inside of a string
/// for such a member, because quotes are escaped there.
enum NamedRooms {
    /// The names are stored with the record, which has to fit into a log entry.
    private static let countMax = 16_384
    private static let nameBytesMax = 255
    private static let members: [[UInt8]] = [Array(#""channel""#.utf8), Array(#""channels""#.utf8)]

    /// Returns each room once, in the order of the texts.
    static func find(in texts: [[UInt8]]) -> [RoomName] {
        var rooms: [RoomName] = []
        var known: Set<RoomName> = []
        for text in texts {
            for start in text.indices where text[start] == UInt8(ascii: "\"") && rooms.count < countMax {
                guard let member = members.first(where: { text[start...].starts(with: $0, by: matches) }) else {
                    continue
                }
                let names = text.withUnsafeBytes { strings(afterNameEndingAt: start + member.count, in: $0) }
                rooms += names.filter { $0.count <= nameBytesMax && known.insert($0).inserted }
            }
        }
        return Array(rooms.prefix(countMax))
    }

    private static func matches(_ byte: UInt8, _ lowercase: UInt8) -> Bool {
        (UInt8(ascii: "A")...UInt8(ascii: "Z")).contains(byte) ? byte | 0x20 == lowercase : byte == lowercase
    }

    /// The member's value if it is a string, or the strings of its list, up to the first error or nested value.
    private static func strings(afterNameEndingAt position: Int, in raw: UnsafeRawBufferPointer) -> [RoomName] {
        var scanner = JSONScanner(raw, from: position)
        guard (try? scanner.peek()) == UInt8(ascii: ":") else { return [] }
        scanner = JSONScanner(raw, from: scanner.position + 1)
        let isList = (try? scanner.enterArray()) != nil
        var names: [RoomName] = []
        repeat {
            guard !isList || (try? scanner.nextElement()) == true, let first = try? scanner.peek(),
                !"[{".utf8.contains(first), let value = try? scanner.value()
            else { break }
            if value.kind == .string { names.append(RoomName(Array(scanner.text(value)))) }
        } while isList
        return names
    }
}
