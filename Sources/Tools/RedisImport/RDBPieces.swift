import Keys
import Primitives

/// Turns a value of an RDB file that RESTORE cannot write as it is into ordinary commands, a part at a time. It keeps
/// nothing of the value except what a stream has after its last node.
struct RDBPieces {
    enum Outcome {
        /// Commands, and the number of bytes that they replace.
        case commands([[[UInt8]]], consumed: Int)
        case incomplete
        /// An element has more bytes than an argument may have.
        case tooLarge
        case end
    }

    private enum Stage {
        case count
        case rows(UInt64)
        case streamEnd
        case plainText(UInt64)
        case packedText(packed: UInt64)
        case end
    }

    /// The size in bytes at which a new command is started.
    private static let commandSize = 256 << 10

    private let key: [UInt8]
    private let type: UInt8
    private let limit: Int
    private var stage: Stage
    private var unpacker = LZFUnpacker()
    /// The earliest deadline of a field. Those of the fields are relative to it, plus one.
    private var firstDeadline: UInt64 = 0
    /// The state of the search for the end of the current part.
    private var search: (walker: RDBWalker, position: Int)?

    init(key: [UInt8], type: UInt8, limit: Int) {
        self.key = key
        self.type = type
        self.limit = limit
        stage = .count
    }

    /// Reads from `bytes`, which begin where the last call has ended.
    mutating func take(_ bytes: ArraySlice<UInt8>) throws(RDBFileError) -> Outcome {
        switch stage {
        case .count: return type == RDBLayout.string ? try beginText(bytes) : try beginRows(bytes)
        case .rows(0):
            stage = isStream ? .streamEnd : .end
            return .commands([], consumed: 0)
        case .rows(let left): return try rows(bytes, left)
        case .streamEnd:
            guard let size = try size(of: RDBLayout.streamEnd(version: streamVersion), bytes) else {
                return .incomplete
            }
            stage = .end
            return .commands(try StreamEnd.commands(key, bytes.prefix(size), version: streamVersion), consumed: size)
        case .plainText(0), .packedText(packed: 0):
            stage = .end
            return .end
        case .plainText(let left):
            let piece = bytes.prefix(Int(min(left, UInt64(RDBPieces.commandSize))))
            guard !piece.isEmpty else { return .incomplete }
            stage = .plainText(left - UInt64(piece.count))
            return .commands([words("APPEND") + [Array(piece)]], consumed: piece.count)
        case .packedText(let packed):
            let input = bytes.prefix(Int(min(packed, UInt64(Int.max))))
            guard let (text, consumed) = unpacker.unpack(input, atLeast: RDBPieces.commandSize) else {
                throw .damaged
            }
            guard consumed > 0 else { return .incomplete }
            stage = .packedText(packed: packed - UInt64(consumed))
            return .commands([words("APPEND") + [text]], consumed: consumed)
        case .end: return .end
        }
    }

    private var isStream: Bool { streamVersion > 0 }

    private var streamVersion: Int {
        switch type {
        case 15: 1
        case 19: 2
        case 21: 3
        case 27: 5
        default: 0
        }
    }

    private func words(_ name: String) -> [[UInt8]] { [Array(name.utf8), key] }

    /// Returns the size of the part with which `bytes` begin, or nil if it is incomplete.
    private mutating func size(of items: [RDBItem], _ bytes: ArraySlice<UInt8>) throws(RDBFileError) -> Int? {
        var (walker, position) = search ?? (RDBWalker(items), 0)
        do {
            let isComplete = try bytes.withUnsafeBytes { raw in try walker.advance(raw, &position) }
            search = isComplete ? nil : (walker, position)
            return isComplete ? position : nil
        } catch {
            throw .damaged
        }
    }

    // MARK: Strings

    private mutating func beginText(_ bytes: ArraySlice<UInt8>) throws(RDBFileError) -> Outcome {
        var reader = RDBReader(bytes, limit: .max)
        guard let first = bytes.first else { return .incomplete }
        var consumed = bytes.count
        if first >> 6 == 3 {
            guard reader.byte() != nil, let packed = reader.number(), reader.number() != nil else { throw .damaged }
            stage = .packedText(packed: packed)
        } else {
            guard let count = reader.number() else { throw .damaged }
            stage = .plainText(count)
        }
        consumed -= reader.count
        return .commands([], consumed: consumed)
    }

    // MARK: Collections

    private mutating func beginRows(_ bytes: ArraySlice<UInt8>) throws(RDBFileError) -> Outcome {
        var reader = RDBReader(bytes, limit: .max)
        if type == RDBLayout.expiringHash || type == RDBLayout.expiringHashListpack {
            guard let time = reader.littleEndian(8) else { throw .damaged }
            firstDeadline = time
        }
        if RDBPieces.row(of: type) == nil {
            // The whole value is one string with all elements.
            stage = .rows(1)
            return .commands([], consumed: bytes.count - reader.count)
        }
        guard let count = reader.number() else { throw .damaged }
        stage = .rows(count)
        return .commands([], consumed: bytes.count - reader.count)
    }

    /// The items of a row, or nil if the value has no count of rows.
    private static func row(of type: UInt8) -> [RDBItem]? {
        switch type {
        case 15, 19, 21, 27: RDBLayout.streamNode
        default: if case .rows(let items)? = RDBLayout.items(of: type)?.last { items } else { nil }
        }
    }

    /// Reads rows until they fill a command.
    private mutating func rows(_ bytes: ArraySlice<UInt8>, _ left: UInt64) throws(RDBFileError) -> Outcome {
        var left = left
        var rest = bytes
        var elements: [[UInt8]] = []
        var commands: [[[UInt8]]] = []
        var taken = 0
        let items = RDBPieces.row(of: type) ?? [.string]
        // Small elements may be packed together, in a string that is larger than each of them.
        let rowLimit = 16 * limit
        while left > 0, taken < RDBPieces.commandSize {
            guard let size = try size(of: items, rest) else { break }
            var reader = RDBReader(rest.prefix(size), limit: rowLimit)
            guard let words = isStream ? streamNode(&reader, &commands) : row(&reader),
                words.allSatisfy({ $0.count <= limit })
            else { return .tooLarge }
            elements += words
            taken += words.reduce(size) { $0 + $1.count }
            rest = rest.dropFirst(size)
            left -= 1
        }
        let consumed = bytes.count - rest.count
        guard consumed > 0 else { return bytes.count > rowLimit ? .tooLarge : .incomplete }
        stage = .rows(left)
        guard !elements.isEmpty else { return .commands(commands, consumed: consumed) }
        if RDBLayout.hasDeadlines(type) {
            guard elements.count % 3 == 0 else { throw .damaged }
            commands = expiringFields(elements)
        } else {
            commands.append(words(commandName) + elements)
        }
        return .commands(commands, consumed: consumed)
    }

    /// Returns the commands for fields that are each followed by a value and a deadline, which is 0 for none.
    private func expiringFields(_ elements: [[UInt8]]) -> [[[UInt8]]] {
        var pairs: [[UInt8]] = []
        var fields: [[UInt8]: [[UInt8]]] = [:]
        for place in stride(from: 0, to: elements.count, by: 3) {
            pairs += elements[place...(place + 1)]
            if elements[place + 2] != [48] { fields[elements[place + 2], default: []].append(elements[place]) }
        }
        let expiries = fields.sorted { $0.key.lexicographicallyPrecedes($1.key) }.map { deadline, fields in
            words("HPEXPIREAT") + [deadline, Array("FIELDS".utf8), Decimal.bytes(of: Int64(fields.count))] + fields
        }
        return [words("HSET") + pairs] + expiries
    }

    private var commandName: String {
        switch type {
        case 1, 10, 14, 18: "RPUSH"
        case 2, 11, 20: "SADD"
        case 3, 5, 12, 17: "ZADD"
        default: "HSET"
        }
    }

    /// Returns a row as it follows the key in a command, or nil if it is too large.
    private func row(_ reader: inout RDBReader) -> [[UInt8]]? {
        switch type {
        case 1, 2: return reader.string().map { [$0] }
        case 4: return reader.string().flatMap { field in reader.string().map { [field, $0] } }
        case 3: return reader.string().flatMap { member in scored(member, reader.textScore()) }
        case 5:
            return reader.string().flatMap { member in
                scored(member, reader.littleEndian(8).map { Double(bitPattern: $0) })
            }
        case RDBLayout.expiringHash:
            guard let time = reader.number(), let field = reader.string(), let value = reader.string() else {
                return nil
            }
            let deadline = time == 0 ? 0 : Int64(truncatingIfNeeded: firstDeadline &+ time &- 1)
            return [field, value, Decimal.bytes(of: deadline)]
        case RDBLayout.valkeyHash:
            return reader.valkeyField().map { [$0.name, $0.value, Decimal.bytes(of: $0.deadline)] }
        case 18:
            guard let form = reader.number() else { return nil }
            return form == 1 ? reader.string().map { [$0] } : reader.listpack()
        case 10, 13, 14: return reader.ziplist()
        case 11: return reader.intset()
        case 12: return reader.ziplist().map(RDBPieces.swapped)
        case 17: return reader.listpack().map(RDBPieces.swapped)
        default: return reader.listpack()
        }
    }

    private func scored(_ member: [UInt8], _ score: Double?) -> [[UInt8]]? {
        score.map { [Array(Decimal.text(of: $0).utf8), member] }
    }

    /// ZADD has the score in front of the member.
    private static func swapped(_ pairs: [[UInt8]]) -> [[UInt8]] {
        var all = pairs
        for index in stride(from: 1, to: all.count, by: 2) { all.swapAt(index - 1, index) }
        return all
    }

    /// Adds a command for each entry.
    private func streamNode(_ reader: inout RDBReader, _ commands: inout [[[UInt8]]]) -> [[UInt8]]? {
        guard let name = reader.string(), let master = RDBReader.id(name[...]), let packed = reader.listpack(),
            let entries = RDBReader.entries(packed, master)
        else { return nil }
        for (id, pairs) in entries {
            guard pairs.allSatisfy({ $0.count <= limit }) else { return nil }
            commands.append(words("XADD") + [Array(id.text.utf8)] + pairs)
        }
        return []
    }
}

/// What a stream has after its nodes, as commands.
private enum StreamEnd {
    static func commands(
        _ key: [UInt8],
        _ bytes: ArraySlice<UInt8>,
        version: Int
    ) throws(RDBFileError) -> [[[UInt8]]] {
        var reader = RDBReader(bytes, limit: .max)
        guard let commands = read(key, &reader, version: version) else { throw .damaged }
        return commands
    }

    private static func read(_ key: [UInt8], _ reader: inout RDBReader, version: Int) -> [[[UInt8]]]? {
        func words(_ texts: String...) -> [[UInt8]] { texts.map { Array($0.utf8) } }
        func id() -> StreamID? {
            guard let ms = reader.number(), let sequence = reader.number() else { return nil }
            return StreamID(ms, sequence)
        }
        guard let length = reader.number(), let last = id() else { return nil }
        var settings = words("ENTRIESADDED", String(length), "MAXDELETEDID", "0-0")
        if version >= 2 {
            guard id() != nil, let deleted = id(), let added = reader.number() else { return nil }
            settings = words("ENTRIESADDED", String(added), "MAXDELETEDID", deleted.text)
        }
        var commands = [words("XSETID") + [key] + words(last.text) + settings]
        guard let groups = reader.number() else { return nil }
        for _ in 0..<groups {
            guard let group = reader.string(), let last = id() else { return nil }
            var creation = words("XGROUP", "CREATE") + [key, group] + words(last.text)
            if version >= 2 {
                guard let read = reader.number() else { return nil }
                creation += words("ENTRIESREAD", String(Int64(bitPattern: read)))
            }
            commands.append(creation)
            guard let deliveries = deliveries(&reader), let consumers = reader.number() else { return nil }
            func readClaims(of consumer: [UInt8]) -> Bool {
                guard let count = reader.number() else { return false }
                for _ in 0..<count {
                    guard let id = reader.raw(16).flatMap({ RDBReader.id($0) }), let row = deliveries[id] else {
                        return false
                    }
                    commands.append(
                        words("XCLAIM") + [key, group, consumer]
                            + words("0", id.text, "TIME", String(row.time), "RETRYCOUNT", String(row.count))
                            + words("FORCE", "JUSTID")
                    )
                }
                return true
            }
            for _ in 0..<consumers {
                guard let consumer = reader.string(), reader.raw(version >= 3 ? 16 : 8) != nil else { return nil }
                commands.append(words("XGROUP", "CREATECONSUMER") + [key, group, consumer])
                guard readClaims(of: consumer) else { return nil }
            }
            // The entries that XNACK has released.
            if version >= 5, !readClaims(of: []) { return nil }
        }
        return commands
    }

    private static func deliveries(_ reader: inout RDBReader) -> [StreamID: (time: UInt64, count: UInt64)]? {
        guard let count = reader.number() else { return nil }
        var rows: [StreamID: (time: UInt64, count: UInt64)] = [:]
        for _ in 0..<count {
            guard let id = reader.raw(16).flatMap({ RDBReader.id($0) }), let time = reader.littleEndian(8),
                let deliveries = reader.number()
            else { return nil }
            rows[id] = (time, deliveries)
        }
        return rows
    }
}

/// Decompresses an LZF string incrementally. Back-references only reach the last 8 KiB of output. Source:
/// http://oldhome.schmorp.de/marc/liblzf.html
struct LZFUnpacker {
    private static let reach = 8192
    private var window: [UInt8] = []

    /// Returns at least `count` decompressed bytes, if the input has them, and the number of bytes that were read. Nil
    /// if the input is damaged.
    mutating func unpack(_ input: ArraySlice<UInt8>, atLeast count: Int) -> (text: [UInt8], consumed: Int)? {
        var output = window
        var rest = input
        while output.count - window.count < count, let control = rest.first {
            if control < 32 {
                let run = Int(control) + 1
                guard run < rest.count else { break }
                output += rest.dropFirst().prefix(run)
                rest = rest.dropFirst(run + 1)
            } else {
                let isLong = control >> 5 == 7
                let size = isLong ? 3 : 2
                guard rest.count >= size else { break }
                let run = Int(control >> 5) + 2 + (isLong ? Int(rest[rest.startIndex + 1]) : 0)
                let distance = (Int(control & 31) << 8 | Int(rest[rest.startIndex + size - 1])) + 1
                guard distance <= output.count else { return nil }
                for _ in 0..<run { output.append(output[output.count - distance]) }
                rest = rest.dropFirst(size)
            }
        }
        let text = Array(output.dropFirst(window.count))
        window = Array(output.suffix(LZFUnpacker.reach))
        return (text, input.count - rest.count)
    }
}
