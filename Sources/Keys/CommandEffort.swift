import Primitives
import RESP

/// How the work of a command grows with the data. Commands that are not listed take time in proportion to their
/// arguments.
enum CommandEffort {
    /// It visits all keys.
    case allKeys
    /// It visits the whole value of its first key.
    case value
    /// It visits the values of all its keys.
    case union
    /// It visits the smallest value of the keys from this argument on.
    case intersection(from: Int)
    /// It visits a range of ranks, scores, names or ids. The bounds follow the key at this argument.
    case range(key: Int)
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
        ("keys flushall flushdb swapdb .slotcount .slotkeys", .allKeys),
        ("hgetall hkeys hvals smembers sort sort_ro copy dump lrem linsert lpos bitcount", .value),
        ("sunion sunionstore sdiff sdiffstore zunion zunionstore zdiff zdiffstore bitop", .union),
        ("sinter sintercard zinter zintercard", .intersection(from: 1)),
        ("sinterstore zinterstore", .intersection(from: 2)),
        ("lrange zrange zrevrange zrangebyscore zrevrangebyscore zrangebylex zrevrangebylex", .range(key: 1)),
        ("zremrangebyrank zremrangebyscore zremrangebylex xrange xrevrange", .range(key: 1)),
        ("zrangestore", .range(key: 2)), ("ltrim", .trim), ("lcs", .product),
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
private struct RawCall {
    private var reader: ByteReader
    private(set) var count: Int

    /// Leaves the reader behind the command.
    init(from reader: inout ByteReader) throws(DecodeError) {
        count = try reader.readCount(limit: KeyUnit.argumentsMax, "arguments")
        self.reader = reader
        for _ in 0..<count { _ = try reader.readRaw(count: try reader.readCount(limit: .max, "argument")) }
    }

    mutating func next() -> UnsafeRawBufferPointer? {
        guard count > 0, let length = try? reader.readCount(limit: .max, "argument") else { return nil }
        count -= 1
        return try? reader.readRaw(count: length)
    }

    mutating func skip(_ arguments: Int) { for _ in 0..<min(arguments, count) { _ = next() } }
    mutating func nextInteger() -> Int? { next().flatMap { Decimal.integer($0) }.map { Int(clamping: $0) } }
}

/// Says beforehand whether commands are slow, so that they can be kept off the event loop. It is an estimate of this
/// replica, on which no result depends. Whoever runs the commands handles what cannot be decoded.
extension KeyPartition {
    /// True if a command of the entry visits `limit` elements or more.
    package func isSlow(entry data: [UInt8], limit: Int) -> Bool {
        data.withUnsafeBytes { bytes in
            var isSlow = false
            try? KeyBatchWriter.forEachUnit(in: bytes) { isSlow = isSlow || self.isSlow(unit: $0, limit: limit) }
            return isSlow
        }
    }

    package func isSlow(unit: UnsafeRawBufferPointer, limit: Int) -> Bool {
        guard unit.first == KeyUnit.Kind.commands.rawValue else { return false }
        var reader = ByteReader(unit)
        do throws(DecodeError) {
            _ = try reader.readByte()
            _ = try KeyUnit.readHead(&reader)
            while !reader.isAtEnd {
                var commands = 1
                if try KeyUnit.readTag(&reader) == .transaction {
                    for _ in 0..<(try reader.readCount(limit: KeyUnit.argumentsMax, "watches")) {
                        _ = try KeyUnit.readDatabase(&reader)
                        _ = try reader.readRaw(count: try reader.readCount(limit: .max, "key"))
                        _ = try reader.readVarint()
                    }
                    commands = try reader.readCount(limit: .max, "commands")
                    if commands >= limit { return true }
                }
                for _ in 0..<commands {
                    let database = try KeyUnit.readDatabase(&reader)
                    var call = try RawCall(from: &reader)
                    if call.count >= limit { return true }
                    guard let effort = call.next().flatMap(CommandEffort.init) else { continue }
                    if keyspace.visits(effort, &call, database) >= limit { return true }
                }
            }
        } catch {}
        return false
    }
}

extension Keyspace {
    /// Returns about how many elements a command visits. `call` is behind its name.
    fileprivate func visits(_ effort: CommandEffort, _ call: inout RawCall, _ database: Int) -> Int {
        func nextSize() -> Int? { call.next().map { peek(database, [UInt8]($0))?.elementCount ?? 0 } }
        switch effort {
        case .allKeys: return databases.indices.reduce(0) { $0 + keyCount($1) }
        case .value: return nextSize() ?? 0
        case .union:
            var sum = 0
            while let size = nextSize() { sum += size }
            return sum
        case .intersection(let first):
            // Numbers and options look like keys that do not exist.
            call.skip(first - 1)
            var smallest: Int?
            while let size = nextSize() { if size > 0 { smallest = min(smallest ?? size, size) } }
            return smallest ?? 0
        case .range(let key):
            call.skip(key - 1)
            return Keyspace.span(&call, of: nextSize() ?? 0)
        case .trim:
            let size = nextSize() ?? 0
            return size - Keyspace.span(&call, of: size)
        case .product: return (nextSize() ?? 0) * (nextSize() ?? 0) * Value.bytesPerElement
        case .script: return call.next().map { (engine?.history ?? ScriptHistory()).isSlow($0) } == true ? .max : 0
        case .always: return .max
        case .counted: call.skip(max(0, call.nextInteger() ?? 0))
        case .sized: call.skip(1)
        case .told: break
        }
        // Only the server itself wraps commands, each of them once.
        guard let inner = call.next().flatMap(CommandEffort.init) else { return 0 }
        return visits(inner, &call, database)
    }

    /// Returns how many elements are between two bounds. Scores, names and ids count as few, unless both ends are open
    /// and there is no limit: to know more would take as long as most such commands do.
    private static func span(_ call: inout RawCall, of size: Int) -> Int {
        guard size > 0, let first = call.next().map([UInt8].init), let last = call.next().map([UInt8].init) else {
            return 0
        }
        while let option = call.next().map([UInt8].init) {
            if Call.equals(option, "limit") || Call.equals(option, "count") { return 0 }
        }
        if let start = Decimal.integer(first), let end = Decimal.integer(last) {
            func rank(_ index: Int64) -> Int { Int(index < 0 ? max(0, index + Int64(size)) : min(index, Int64(size))) }
            return max(0, min(size, rank(end) + 1) - rank(start))
        }
        let isOpen = [first, last].allSatisfy { bound in
            let rest = Array(bound.drop { $0 == UInt8(ascii: "-") || $0 == UInt8(ascii: "+") })
            return rest.isEmpty || Call.equals(rest, "inf")
        }
        return isOpen ? size : 0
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
