import Primitives
import RESP

/// How the work of a command grows with the data. Commands that are not listed take time in proportion to their
/// arguments.
enum CommandEffort: Equatable {
    /// It visits all keys.
    case allKeys
    /// It also frees their values.
    case flush
    /// It visits all keys if a category has no index.
    case invalidation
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
    /// It moves as many elements as an option says.
    case move
    /// It compares each byte of a string with each of another.
    case product
    /// It returns as many elements as the argument after its key says. With a negative count, they may be repeated.
    case sample
    /// It visits the whole value of its first key, and again for each pattern.
    case sort
    case script
    /// It copies the strings at all its keys. These are so frequent that their keys are only looked up if there are
    /// long strings.
    case strings
    /// A wrapper. The inner command follows a counted list of arguments, a single argument, or the name, respectively.
    case counted, sized, told
    /// Its arguments came in parts, because they are so long.
    case always

    private static let kinds: [Substring: CommandEffort] = [
        ("keys swapdb .slotcount .slotkeys", .allKeys), ("flushall flushdb", .flush), (".invalidate", .invalidation),
        ("hgetall hkeys hvals smembers copy dump lrem linsert lpos bitcount digest", .value),
        ("sunion sunionstore sunioncard sdiff sdiffstore sdiffcard", .union),
        ("zunion zunionstore zdiff zdiffstore bitop", .union),
        ("sinter sintercard zinter zintercard", .intersection(from: 1)),
        ("sinterstore zinterstore", .intersection(from: 2)),
        ("lrange zrange zrevrange zremrangebyrank", .ranks(key: 1)), ("zrangestore", .ranks(key: 2)),
        ("zrangebyscore zrevrangebyscore zrangebylex zrevrangebylex zremrangebyscore zremrangebylex", .bounds),
        ("xrange xrevrange", .bounds), ("ltrim", .trim), ("lmovem blmovem", .move), ("lcs", .product),
        ("srandmember hrandfield zrandmember", .sample), ("sort sort_ro", .sort),
        ("eval evalsha eval_ro evalsha_ro fcall fcall_ro", .script),
        (".as", .counted), (".sizes", .sized), (".tell", .told), (".run", .always), ("get mget getex", .strings),
    ].reduce(into: [:]) { (kinds, row: (names: String, effort: CommandEffort)) in
        for name in row.names.split(separator: " ") { kinds[name] = row.effort }
    }

    init?(of name: String) {
        guard let effort = CommandEffort.kinds[name[...]] else { return nil }
        self = effort
    }

    /// True for a script or a function, and for what wraps one.
    var isScript: Bool {
        switch self {
        case .script, .counted, .sized, .told: true
        default: false
        }
    }
}

extension KeyBatch {
    /// True if a command of the encoded batch is a script or a function, or may wrap one.
    package static func mayRunScript(_ batch: UnsafeRawBufferPointer) -> Bool {
        !isBrief(batch)
            && RawCall.any(in: batch) { call in
                let effort = call.next().flatMap(KeyCommands.all.effort)
                return effort?.isScript == true || effort == .always
            }
    }

    /// True if the work of the command with this name can grow with the data, other than with a long string.
    package static func mayBeSlow(command name: String) -> Bool { CommandEffort(of: name) ?? .strings != .strings }
}

extension KeyCommands {
    fileprivate func effort(of name: BorrowedBytes) -> CommandEffort? { find(name).flatMap { rows[$0].effort } }
}

/// Predicts whether commands are slow, so that they can be kept off the event loop. The estimate is local to this
/// replica, and no result depends on it. Decoding errors are left to the code that runs the commands.
///
/// These methods change nothing. They are `mutating` so that they copy no tables.
extension KeyPartition {
    /// Returns how many elements the commands of the entry visit, up to `limit`, at which it is slow. A command with as
    /// many arguments is slow too.
    package mutating func effort(ofEntry data: [UInt8], limit: Int) -> Int {
        data.withUnsafeBytes { bytes in
            var sum = 0
            try? KeyEntryWriter.forEachBatch(in: bytes) { batch, _ in
                if sum < limit { sum += effort(ofBatch: batch, limit: limit) }
            }
            return min(sum, limit)
        }
    }

    /// Returns the length and the effort of the first part of an entry whose batches can share one timestamp. A slow
    /// batch is a part by itself, and a part ends when its batches have become slow together.
    package mutating func firstPart(ofEntry data: [UInt8], limit: Int) -> (length: Int, effort: Int) {
        data.withUnsafeBytes { bytes in
            var (length, sum, isClosed) = (0, 0, false)
            try? KeyEntryWriter.forEachBatch(in: bytes) { batch, end in
                guard !isClosed else { return }
                let own = effort(ofBatch: batch, limit: limit)
                isClosed = sum >= limit || own >= limit && length > 0
                if !isClosed { (length, sum) = (end, sum + own) }
            }
            return (isClosed ? length : bytes.count, min(sum, limit))
        }
    }

    @inline(__always)
    package mutating func effort(ofBatch batch: UnsafeRawBufferPointer, limit: Int) -> Int {
        // A batch has fewer arguments than bytes.
        KeyBatch.isBrief(batch) && batch.count < limit && !keyspace.hasLongStrings ? 0 : estimate(batch, limit: limit)
    }

    private mutating func estimate(_ batch: UnsafeRawBufferPointer, limit: Int) -> Int {
        var left = limit
        let isSlow = RawCall.any(in: batch) { call in
            if call.count >= limit || call.transactionSize >= limit { return true }
            guard let name = call.next(), let effort = keyspace.commands.effort(of: name) else { return false }
            let database = call.database
            left -= keyspace.visits(effort, &call, database)
            return left <= 0
        }
        return isSlow ? limit : limit - left
    }

    /// The work of all scripts that this replica has run, in visits of elements.
    package var scriptEffort: Int { keyspace.engine?.totalEffort ?? 0 }
}

extension Keyspace {
    /// Returns about how many elements a command visits, besides its arguments.
    mutating func visits(of call: Call, _ effort: CommandEffort) -> Int {
        guard effort != .strings else { return 0 }
        var arguments = call.arguments.part(1...).makeIterator()
        return visits(effort, &arguments, call.database)
    }

    /// `call` is positioned after the command's name.
    fileprivate mutating func visits(
        _ effort: CommandEffort,
        _ call: inout some IteratorProtocol<BorrowedBytes>,
        _ database: Int
    ) -> Int {
        func nextSize() -> Int? { call.next().map { databases[database].elementCount(of: $0, at: now) } }
        func skip(_ count: Int64) { for _ in 0..<max(0, count) where call.next() == nil { break } }
        switch effort {
        case .allKeys: return databases.indices.reduce(0) { $0 + keyCount($1) }
        case .flush: return max(visits(.allKeys, &call, database), keyBytes / Value.bytesPerElement)
        case .invalidation: return InvalidationStep.scannedNames(call.next()?.owned ?? [], in: self)
        case .value: return nextSize() ?? 0
        case .strings where !hasLongStrings: return 0
        case .union, .strings:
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
        case .move:
            let size = nextSize() ?? 0
            while let word = call.next() {
                guard Call.equals(word, "count") || Call.equals(word, "exactly") else { continue }
                return min(size, Int(max(0, call.next().flatMap { Decimal.integer($0) } ?? 0)))
            }
            return 0
        case .product: return (nextSize() ?? 0) * (nextSize() ?? 0) * Value.bytesPerElement
        case .sample:
            let size = nextSize() ?? 0
            let count = call.next().flatMap { Decimal.integer($0) } ?? 0
            return count < 0 && size > 0 ? Int(min(count.magnitude, 1 << 32)) : min(size, Int(max(0, count)))
        case .sort:
            let size = nextSize() ?? 0
            var sum = size
            while let word = call.next() { if Call.equals(word, "get") { sum += size } }
            return sum
        case .script:
            guard let script = call.next() else { return 0 }
            let input = scriptInput(&call, database)
            return engine?.isSlow(script, input) ?? ScriptHistory().isSlow(script, input) ? .max : 0
        case .always: return .max
        case .counted: skip(call.next().flatMap { Decimal.integer($0) } ?? 0)
        case .sized: skip(1)
        case .told: break
        }
        // Only the server itself wraps commands, each of them once.
        guard let name = call.next(), let inner = commands.effort(of: name) else { return 0 }
        return visits(inner, &call, database)
    }

    mutating func scriptInput(of call: Call) -> ScriptHistory.Input {
        var arguments = call.arguments.part(2...).makeIterator()
        return scriptInput(&arguments, call.database)
    }

    /// `call` is positioned after the script. Only its first four keys and arguments are looked at, because this runs
    /// for every call.
    private mutating func scriptInput(_ call: inout some IteratorProtocol<BorrowedBytes>, _ database: Int)
        -> ScriptHistory.Input
    {
        var input = ScriptHistory.Input()
        for place in 0..<max(0, call.next().flatMap { Decimal.integer($0) } ?? 0) {
            guard let key = call.next() else { return input }
            if place < 4 { input.elements = max(input.elements, databases[database].elementCount(of: key, at: now)) }
        }
        for _ in 0..<4 {
            // Longer numbers are times or ids, not counts.
            guard let argument = call.next(), argument.count < 10 else { continue }
            input.number = max(input.number, Int(Decimal.integer(argument) ?? 0))
        }
        return input
    }

    /// Returns how many elements are between two bounds. Scores, names and ids count as few, unless both ends are open:
    /// to know more would take as long as most such commands do.
    private static func span(_ call: inout some IteratorProtocol<BorrowedBytes>, of size: Int, areRanks: Bool) -> Int {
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
        func isOpen(_ bound: BorrowedBytes) -> Bool {
            let rest = BorrowedBytes(rebasing: bound.drop { $0 == UInt8(ascii: "-") || $0 == UInt8(ascii: "+") })
            return rest.isEmpty || Call.equals(rest, "inf")
        }
        return isOpen(first) && isOpen(last) ? most : 0
    }
}

extension Value {
    /// Scanning this many bytes of a string takes about as long as visiting an element.
    fileprivate static let bytesPerElement = 256

    /// The reply with a string of this length takes long to build.
    static var longString: Int { 1 << 20 }

    @inline(__always)
    var isLongString: Bool { if case .string(let bytes) = self { bytes.count >= Value.longString } else { false } }

    var elementCount: Int {
        switch self {
        case .string(let bytes): bytes.count / Value.bytesPerElement
        case .integer, .taken: 0
        case .packed(let packed): packed.read(PackedBytes.elementCount)
        case .list(let held): held.content.count
        case .hash(let held): held.content.count
        case .set(let held): held.content.count
        case .sortedSet(let held): held.content.count
        case .stream(let held): held.content.length
        }
    }
}
