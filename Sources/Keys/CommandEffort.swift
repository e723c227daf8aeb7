import Primitives
import RESP

/// How the work of a command grows with the data. Commands that are not listed take time in proportion to their
/// arguments.
enum CommandEffort {
    /// It visits all keys.
    case allKeys
    /// It also frees their values.
    case flush
    /// It visits the whole value of its first key.
    case value
    /// It visits the values of all its keys.
    case union
    /// It visits the smallest value of the keys from this argument on.
    case intersection(from: Int)
    /// It visits a range of ranks, unless an option says otherwise. The bounds follow the key at this argument.
    case ranks(key: Int)
    /// It visits a range of scores, names or ids.
    case bounds
    /// It removes what is outside of a range.
    case trim
    /// It compares each byte of a string with each of another.
    case product
    case script
    /// Another command follows, after one argument that counts further ones, after one argument, or at once.
    case counted, sized, told
    /// Its arguments came in parts, because they are so long.
    case always

    private static let rows: [(name: [UInt8], effort: CommandEffort)] = [
        ("keys swapdb .slotcount .slotkeys", .allKeys), ("flushall flushdb", .flush),
        ("hgetall hkeys hvals smembers sort sort_ro copy dump lrem linsert lpos bitcount", .value),
        ("sunion sunionstore sdiff sdiffstore zunion zunionstore zdiff zdiffstore bitop", .union),
        ("sinter sintercard zinter zintercard", .intersection(from: 1)),
        ("sinterstore zinterstore", .intersection(from: 2)),
        ("lrange zrange zrevrange zremrangebyrank", .ranks(key: 1)), ("zrangestore", .ranks(key: 2)),
        ("zrangebyscore zrevrangebyscore zrangebylex zrevrangebylex zremrangebyscore zremrangebylex", .bounds),
        ("xrange xrevrange", .bounds), ("ltrim", .trim), ("lcs", .product),
        ("eval evalsha eval_ro evalsha_ro fcall fcall_ro", .script),
        (".as", .counted), (".sizes", .sized), (".tell", .told), (".run", .always),
    ].flatMap { (names: String, effort: CommandEffort) in
        names.utf8.split(separator: 32).map { (Array($0), effort) }
    }

    /// Rows by `bucket`. Most commands meet an empty one, so a GET pays a few instructions.
    private static let buckets = rows.reduce(
        into: [[(name: [UInt8], effort: CommandEffort)]](repeating: [], count: 512)
    ) {
        buckets,
        row in buckets[row.name.withUnsafeBytes(bucket)].append(row)
    }

    private static func bucket(of name: UnsafeRawBufferPointer) -> Int {
        guard name.count >= 3 else { return 0 }
        return (Int(name[0] & 31) * 131 + Int(name[2] & 31) * 37 + Int(name[name.count - 1] & 31) * 11 + name.count)
            & 511
    }

    init?(of name: UnsafeRawBufferPointer) {
        for row in CommandEffort.buckets[CommandEffort.bucket(of: name)]
        where row.name.count == name.count && zip(row.name, name).allSatisfy({ $0 == KeyCommands.lower($1) }) {
            self = row.effort
            return
        }
        return nil
    }
}

/// The arguments of a command, where they lie in a unit.
private struct RawCall: IteratorProtocol {
    private var reader: ByteReader
    private(set) var count: Int

    /// Leaves the reader behind the command.
    init(from reader: inout ByteReader) throws(DecodeError) {
        count = try reader.readCount(limit: KeyUnit.argumentsMax, "arguments")
        self.reader = reader
        for _ in 0..<count { _ = try reader.readRaw(count: try reader.readCount(limit: .max, "argument")) }
    }

    mutating func nextInPlace() -> UnsafeRawBufferPointer? {
        guard count > 0, let length = try? reader.readCount(limit: .max, "argument") else { return nil }
        count -= 1
        return try? reader.readRaw(count: length)
    }

    mutating func next() -> [UInt8]? { nextInPlace().map { [UInt8]($0) } }
}

/// Says beforehand whether commands are slow, so that they can be kept off the event loop. It is an estimate of this
/// replica, on which no result depends. Whoever runs the commands handles what cannot be decoded.
extension KeyPartition {
    /// True if the commands of the entry visit `limit` elements or more, or one of them has as many arguments.
    package func isSlow(entry data: [UInt8], limit: Int) -> Bool {
        data.withUnsafeBytes { bytes in
            var left = limit
            try? KeyBatchWriter.forEachUnit(in: bytes) { if left > 0 { spend(&left, on: $0, limit: limit) } }
            return left <= 0
        }
    }

    package func isSlow(unit: UnsafeRawBufferPointer, limit: Int) -> Bool {
        var left = limit
        spend(&left, on: unit, limit: limit)
        return left <= 0
    }

    private func spend(_ left: inout Int, on unit: UnsafeRawBufferPointer, limit: Int) {
        guard unit.first == KeyUnit.Kind.commands.rawValue else { return }
        var reader = ByteReader(unit)
        do throws(DecodeError) {
            _ = try reader.readByte()
            _ = try KeyUnit.readHead(&reader)
            while !reader.isAtEnd, left > 0 {
                var commands = 1
                if try KeyUnit.readTag(&reader) == .transaction {
                    for _ in 0..<(try reader.readCount(limit: KeyUnit.argumentsMax, "watches")) {
                        _ = try KeyUnit.readDatabase(&reader)
                        _ = try reader.readRaw(count: try reader.readCount(limit: .max, "key"))
                        _ = try reader.readVarint()
                    }
                    commands = try reader.readCount(limit: .max, "commands")
                    if commands >= limit { left = 0 }
                }
                while commands > 0, left > 0 {
                    commands -= 1
                    let database = try KeyUnit.readDatabase(&reader)
                    var call = try RawCall(from: &reader)
                    if call.count >= limit {
                        left = 0
                    } else if let effort = call.nextInPlace().flatMap(CommandEffort.init) {
                        left -= keyspace.visits(effort, &call, database)
                    }
                }
            }
        } catch {}
    }
}

extension Keyspace {
    /// Returns about how many elements a command visits, besides its arguments.
    func visits(of call: Call) -> Int {
        guard let effort = call[0].withUnsafeBytes(CommandEffort.init) else { return 0 }
        var arguments = call.arguments.dropFirst().makeIterator()
        return visits(effort, &arguments, call.database)
    }

    /// `call` is behind the command's name.
    fileprivate func visits(_ effort: CommandEffort, _ call: inout some IteratorProtocol<[UInt8]>, _ database: Int)
        -> Int
    {
        func nextSize() -> Int? { call.next().map { peek(database, $0)?.elementCount ?? 0 } }
        func skip(_ count: Int64) { for _ in 0..<max(0, count) where call.next() == nil { break } }
        switch effort {
        case .allKeys: return databases.indices.reduce(0) { $0 + keyCount($1) }
        case .flush: return max(visits(.allKeys, &call, database), keyBytes / Value.bytesPerElement)
        case .value: return nextSize() ?? 0
        case .union:
            var sum = 0
            while let size = nextSize() { sum += size }
            return sum
        case .intersection(let first):
            // Numbers and options look like keys that do not exist.
            skip(Int64(first - 1))
            var smallest: Int?
            while let size = nextSize() { if size > 0 { smallest = min(smallest ?? size, size) } }
            return smallest ?? 0
        case .ranks(let key):
            skip(Int64(key - 1))
            let size = nextSize() ?? 0
            return Keyspace.span(&call, of: size, areRanks: true)
        case .bounds:
            let size = nextSize() ?? 0
            return Keyspace.span(&call, of: size, areRanks: false)
        case .trim:
            let size = nextSize() ?? 0
            return size - Keyspace.span(&call, of: size, areRanks: true)
        case .product: return (nextSize() ?? 0) * (nextSize() ?? 0) * Value.bytesPerElement
        case .script: return call.next().map { (engine?.history ?? ScriptHistory()).isSlow($0) } == true ? .max : 0
        case .always: return .max
        case .counted: skip(call.next().flatMap { Decimal.integer($0) } ?? 0)
        case .sized: skip(1)
        case .told: break
        }
        // Only the server itself wraps commands, each of them once.
        guard let inner = call.next()?.withUnsafeBytes(CommandEffort.init) else { return 0 }
        return visits(inner, &call, database)
    }

    /// Returns how many elements are between two bounds. Scores, names and ids count as few, unless both ends are open:
    /// to know more would take as long as most such commands do.
    private static func span(_ call: inout some IteratorProtocol<[UInt8]>, of size: Int, areRanks: Bool) -> Int {
        guard size > 0, let first = call.next(), let last = call.next() else { return 0 }
        var (areRanks, most) = (areRanks, size)
        while let option = call.next() {
            if Call.equals(option, "byscore") || Call.equals(option, "bylex") { areRanks = false }
            guard Call.equals(option, "count") || Call.equals(option, "limit") && call.next() != nil else { continue }
            if let count = call.next().flatMap({ Decimal.integer($0) }), count >= 0 { most = min(size, Int(count)) }
        }
        if areRanks, let start = Decimal.integer(first), let end = Decimal.integer(last) {
            func rank(_ index: Int64) -> Int { Int(index < 0 ? max(0, index + Int64(size)) : min(index, Int64(size))) }
            return max(0, min(size, rank(end) + 1) - rank(start))
        }
        let isOpen = [first, last].allSatisfy { bound in
            let rest = Array(bound.drop { $0 == UInt8(ascii: "-") || $0 == UInt8(ascii: "+") })
            return rest.isEmpty || Call.equals(rest, "inf")
        }
        return isOpen ? most : 0
    }
}

extension Value {
    /// Going through so many bytes of a string takes about as long as visiting an element.
    fileprivate static let bytesPerElement = 256

    var elementCount: Int {
        switch self {
        case .string(let bytes): bytes.count / Value.bytesPerElement
        case .integer, .taken: 0
        case .packed(let packed):
            ListValue(packed)?.count ?? HashValue(packed)?.count ?? SetValue(packed)?.count
                ?? SortedSetValue(packed)?.count ?? 0
        case .list(let held): held.content.count
        case .hash(let held): held.content.count
        case .set(let held): held.content.count
        case .sortedSet(let held): held.content.count
        case .stream(let held): held.content.length
        }
    }
}
