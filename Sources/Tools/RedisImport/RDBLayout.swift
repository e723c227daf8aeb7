/// One part of what an RDB file has after an opcode or a type. Source: rdb.c of Redis 7.0 and 7.4.
enum RDBItem: Sendable {
    case string
    /// A number that is encoded like a length.
    case number
    case raw(Int)
    /// The text of a score with its length in front, where 253 to 255 are not lengths.
    case textScore
    /// A count, and that many times the same items.
    case rows([RDBItem])
    /// Module data: items prefixed by a type number, terminated by 0.
    case module
    /// A Redis array: a count, a flag for whether an insert position follows, and that many indexes with elements.
    case array
    /// A tag, followed by a string or by the eight bytes of a number.
    case arrayElement
}

/// What follows each opcode and each type of value. Source: rdb.c of Redis 8.6 and Valkey 9.0, and files written by
/// Redis 8.8 and Valkey 9.1.
enum RDBLayout {
    /// The opcodes that are not types of values.
    enum Opcode: UInt8 {
        case hashTemplate = 0xf2
        /// Metadata that modules have for the next key. In files of Valkey, `slotImport`.
        case keyMetadata = 0xf3
        case slotInfo = 0xf4
        case function = 0xf5
        case moduleData = 0xf7
        case idle = 0xf8
        case frequency = 0xf9
        case auxiliary = 0xfa
        case sizes = 0xfb
        case expiryMilliseconds = 0xfc
        case expirySeconds = 0xfd
        case database = 0xfe
        case end = 0xff

        var items: [RDBItem] {
            switch self {
            case .hashTemplate: [.number, .rows([.string])]
            case .keyMetadata: [.rows([.raw(4), .module])]
            case .slotInfo: [.number, .number, .number]
            case .function: [.string]
            case .moduleData: [.number, .number, .number, .module]
            case .idle, .database: [.number]
            case .frequency: [.raw(1)]
            case .auxiliary: [.string, .string]
            case .sizes: [.number, .number]
            case .expiryMilliseconds: [.raw(8)]
            case .expirySeconds: [.raw(4)]
            case .end: []
            }
        }
    }

    /// Slots that are moving to the server: the name of the migration, and the first and last slot of each range.
    static let slotImport: [RDBItem] = [.string, .rows([.number, .number])]

    static let string: UInt8 = 0
    static let module: UInt8 = 7
    static let stream: UInt8 = 21
    /// Hashes with fields that expire, in Valkey since 9.0.
    static let valkeyHash: UInt8 = 22
    /// Hashes with fields that expire, since Redis 7.4. They begin with the earliest deadline.
    static let expiringHash: UInt8 = 24
    static let expiringHashListpack: UInt8 = 25
    /// Streams since Redis 8.6: `stream`, followed by `producers`.
    static let streamWithProducers: UInt8 = 26
    /// Since Redis 8.8.
    static let array: UInt8 = 28

    /// A stream's deduplication state: two settings, each producer's message IDs with their entry IDs, and two
    /// counters.
    static let producers: [RDBItem] = [
        .number, .number, .rows([.string, .rows([.string, .number, .number])]), .number, .number,
    ]

    static func hasDeadlines(_ type: UInt8) -> Bool {
        [valkeyHash, expiringHash, expiringHashListpack].contains(type)
    }

    /// Returns what a value of this type consists of, or nil if this version does not know the type.
    static func items(of type: UInt8) -> [RDBItem]? { Int(type) < values.count ? values[Int(type)] : nil }

    private static let values: [[RDBItem]?] = (0...32).map { type in
        switch type {
        case 0, 10...13, 16, 17, 20, 30: [.string]
        case 1, 2, 14: [.rows([.string])]
        case 3: [.rows([.string, .textScore])]
        case 4: [.rows([.string, .string])]
        case 5: [.rows([.string, .raw(8)])]
        case 7: [.number, .module]
        case 15: stream(version: 1)
        case 18: [.rows([.number, .string])]
        case 19: stream(version: 2)
        case 21: stream(version: 3)
        case 22: [.rows([.string, .string, .raw(8)])]
        case 24: [.raw(8), .rows([.number, .string, .string])]
        case 25: [.raw(8), .string]
        case 27: stream(version: 5)
        case 28: [.array]
        // The values follow the ID of their template, which says how many they are.
        case 32: [.number]
        default: nil
        }
    }

    /// A node of a stream: the ID of its first entry, and a listpack.
    static let streamNode: [RDBItem] = [.string, .string]

    private static func stream(version: Int) -> [RDBItem] { [.rows(streamNode)] + streamEnd(version: version) }

    /// What follows the nodes of a stream: its length and IDs, and its groups with their pending entries and consumers.
    static func streamEnd(version: Int) -> [RDBItem] {
        let numbers = [RDBItem](repeating: .number, count: version >= 2 ? 8 : 3)
        let group: [RDBItem] = [.string, .number, .number] + (version >= 2 ? [.number] : [])
        let pending = RDBItem.rows([.raw(16), .raw(8), .number])
        let consumer: [RDBItem] = [.string, .raw(version >= 3 ? 16 : 8), .rows([.raw(16)])]
        // The entries that XNACK has released.
        let released: [RDBItem] = version >= 5 ? [.rows([.raw(16)])] : []
        let groups = RDBItem.rows(group + [pending, .rows(consumer)] + released)
        return numbers + [groups] + (version >= 4 ? producers : [])
    }
}

/// Finds the end of a part of an RDB file without reading its content, however the bytes are divided.
struct RDBWalker {
    private struct Frame {
        let items: [RDBItem]
        var next = 0
        var rounds: UInt64
    }

    private var frames: [Frame]
    /// The number of bytes to skip before the next item.
    private var ahead: UInt64 = 0

    init(_ items: [RDBItem]) { frames = [Frame(items: items, rounds: 1)] }

    /// Moves `position` as far as the bytes go. Returns true at the end of the part. The bytes before `position` are
    /// not needed again.
    mutating func advance(_ bytes: UnsafeRawBufferPointer, _ position: inout Int) throws(RDBFileError) -> Bool {
        while true {
            let step = min(ahead, UInt64(bytes.count - position))
            position += Int(step)
            ahead -= step
            guard ahead == 0 else { return false }
            guard let top = frames.indices.last else { return true }
            if frames[top].next == frames[top].items.count {
                frames[top].next = 0
                frames[top].rounds -= 1
            }
            if frames[top].rounds == 0 || frames[top].items.isEmpty {
                frames.removeLast()
                continue
            }
            guard try enter(frames[top].items[frames[top].next], top, bytes, &position) else { return false }
        }
    }

    /// Reads the head of an item. Returns false if it is incomplete.
    private mutating func enter(
        _ item: RDBItem,
        _ top: Int,
        _ bytes: UnsafeRawBufferPointer,
        _ position: inout Int
    ) throws(RDBFileError) -> Bool {
        var place = position
        switch item {
        case .raw(let count): ahead = UInt64(count)
        case .number: guard try RDBWalker.number(bytes, &place) != nil else { return false }
        case .textScore:
            guard place < bytes.count else { return false }
            ahead = bytes[place] < 253 ? UInt64(bytes[place]) : 0
            place += 1
        case .string:
            guard let length = try RDBWalker.length(bytes, &place) else { return false }
            switch length {
            case .plain(let count): ahead = count
            case .encoded(let form) where form < 3: ahead = 1 << UInt64(form)
            case .encoded(3):
                guard let packed = try RDBWalker.number(bytes, &place),
                    try RDBWalker.number(bytes, &place) != nil
                else { return false }
                ahead = packed
            case .encoded: throw .damaged
            }
        case .rows(let items):
            guard let count = try RDBWalker.number(bytes, &place) else { return false }
            frames.append(Frame(items: items, rounds: count))
        case .array:
            guard let count = try RDBWalker.number(bytes, &place), let flag = try RDBWalker.number(bytes, &place)
            else { return false }
            guard flag <= 1 else { throw .damaged }
            frames += [Frame(items: [.number, .arrayElement], rounds: count), Frame(items: [.number], rounds: flag)]
        case .arrayElement:
            guard let tag = try RDBWalker.number(bytes, &place) else { return false }
            guard tag <= 3 else { throw .damaged }
            frames.append(Frame(items: [tag == 1 || tag == 2 ? .raw(8) : .string], rounds: 1))
        case .module:
            guard let kind = try RDBWalker.number(bytes, &place) else { return false }
            guard kind > 0 else { break }
            let content: RDBItem
            switch kind {
            case 1, 2: content = .number
            case 3: content = .raw(4)
            case 4: content = .raw(8)
            case 5: content = .string
            default: throw .damaged
            }
            // The module's next item follows, so this frame stays where it is.
            frames.append(Frame(items: [content], rounds: 1))
            position = place
            return true
        }
        frames[top].next += 1
        position = place
        return true
    }

    enum Length {
        case plain(UInt64)
        case encoded(UInt8)
    }

    /// Reads a length, or returns nil if it is incomplete.
    static func length(_ bytes: UnsafeRawBufferPointer, _ position: inout Int) throws(RDBFileError) -> Length? {
        guard position < bytes.count else { return nil }
        let first = bytes[position]
        let size =
            switch first >> 6 {
            case 0, 3: 1
            case 1: 2
            default: first == 0x80 ? 5 : 9
            }
        guard position + size <= bytes.count else { return nil }
        let rest = bytes[(position + 1)..<(position + size)]
        position += size
        switch first >> 6 {
        case 0: return .plain(UInt64(first))
        case 1: return .plain(rest.reduce(UInt64(first & 0x3f)) { $0 << 8 | UInt64($1) })
        case 3: return .encoded(first & 0x3f)
        default:
            guard first <= 0x81 else { throw .damaged }
            return .plain(rest.reduce(0) { $0 << 8 | UInt64($1) })
        }
    }

    private static func number(
        _ bytes: UnsafeRawBufferPointer,
        _ position: inout Int
    ) throws(RDBFileError) -> UInt64? {
        switch try length(bytes, &position) {
        case nil: return nil
        case .plain(let number): return number
        case .encoded: throw .damaged
        }
    }
}
