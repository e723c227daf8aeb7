import JSON
import Rooms

/// Finds the rooms that an outbox row with an invalid API call was meant for. The outbox publishes a report with the
/// content of each failed row, and erasing one of these rooms must erase that report too (`MessageOrigin`).
///
/// The call cannot be parsed: it may be cut off, nested too deeply or not JSON at all. This type therefore searches the
/// text for members named `channel` or `channels`, at any depth and in any letter case. It cannot mistake the inside of
/// a string for such a member, because quotes are escaped there.
enum NamedRooms {
    /// The most rooms to return. Their names are stored with the report, which has to fit into a log entry.
    private static let countMax = 16_384
    private static let nameBytesMax = 255
    private static let members: [[UInt8]] = [Array(#""channel""#.utf8), Array(#""channels""#.utf8)]

    /// Returns each room that the texts name once, in order of appearance. The texts are the parts of a row's payload
    /// that were read (`OutboxRow.payload` and `tail`).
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

    /// Reads the value of the JSON member whose name ends at `position`. Returns the value if it is a string. If it is
    /// an array, returns its strings up to the first error or nested value.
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
