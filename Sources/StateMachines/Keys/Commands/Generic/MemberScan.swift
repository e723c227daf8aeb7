import Primitives
import RESP

/// The arguments of HSCAN, SSCAN and ZSCAN: `key cursor [MATCH pattern] [COUNT count] [NOVALUES|NOSCORES]`.
struct MemberScan {
    var cursor: UInt64
    var wanted = 10
    private(set) var isNamesOnly = false
    private var glob: Glob?

    /// Reads the options, which begin at argument 3. Redis looks up the key before it reads them: see `cursor(of:)`.
    init(_ call: Call, cursor: UInt64, level: UInt16) throws(CommandError) {
        self.cursor = cursor
        var index = 3
        while index < call.count {
            let omitsValues = call.isWord(index, "novalues")
            if level >= FeatureLevel.redis8Commands, omitsValues || call.isWord(index, "noscores") {
                guard call.isWord(0, omitsValues ? "hscan" : "zscan") else {
                    let (option, command) = omitsValues ? ("NOVALUES", "HSCAN") : ("NOSCORES", "ZSCAN")
                    throw .message("ERR \(option) option can only be used in \(command)")
                }
                isNamesOnly = true
                index += 1
                continue
            }
            guard index + 1 < call.count else { throw .syntax }
            if call.isWord(index, "count") {
                let count = try call.integer(index + 1)
                if count < 1 { throw .syntax }
                wanted = Int(clamping: min(count, 1 << 32))
            } else if call.isWord(index, "match") {
                let pattern = Glob(call[index + 1].owned)
                glob = pattern.matchesAll ? nil : pattern
            } else {
                throw .syntax
            }
            index += 2
        }
    }

    /// Returns the position that a cursor means. Every 64-bit number is valid, as with strtoul.
    static func cursor(of text: BorrowedBytes) throws(CommandError) -> UInt64 {
        guard let value = Decimal.unsigned(text) else { throw .message("ERR invalid cursor") }
        return ScanCursor.place(of: value)
    }

    func matches(_ member: [UInt8]) -> Bool { glob?.matches(member) ?? true }

    static func writeNothing(_ reply: inout RESPWriter) {
        reply.array(2)
        reply.bulk("0")
        reply.array(0)
    }
}

extension Call {
    /// The number of random members. If it is negative, members may be repeated.
    func randomCount(_ index: Int) throws(CommandError) -> Int64 {
        let value = try integer(index)
        if value == .min {
            throw .message(
                "ERR value is out of range, value must between -9223372036854775807 and 9223372036854775807"
            )
        }
        return value
    }

    static let positive = "value is out of range, must be positive"
}

extension Keyspace {
    /// The seed for the hash tables of a new container.
    var containerSeed: UInt64 { SplitMix64.mix(seed ^ version &+ 1) }

    /// Returns the container of type `V` at a live key, for commands that write. Does not count a hit or a miss.
    func peek<V: ContainerValue>(_: V.Type, _ database: Int, _ key: some ByteString) throws(CommandError) -> V? {
        guard let value = peek(database, key) else { return nil }
        guard let container = V.unwrap(value) else { throw .wrongType }
        return container
    }

    /// Stores the result of a command that ends in STORE. An empty result removes the key.
    mutating func storeResult(
        _ call: Call,
        _ key: some ByteString,
        _ result: some ContainerValue,
        _ kind: KeyNotification.Kind,
        _ event: String
    ) {
        if result.isEmpty {
            expireIfDue(call.database, key)
            if remove(call.database, key) { notify(.generic, "del", call.database, key) }
        } else {
            let value = result.wrapped
            store(call.database, key, value.packed(within: packing) ?? value)
            notify(kind, event, call.database, key)
        }
    }

    /// Returns `wanted` different numbers below `count` in random order: the beginning of a shuffle.
    mutating func distinct(_ wanted: Int, below count: Int) -> [Int] {
        var moved: [Int: Int] = [:]
        return (0..<min(wanted, count)).map { place in
            let other = place + Int(random.below(UInt64(count - place)))
            let picked = moved[other] ?? other
            moved[other] = moved[place] ?? place
            return picked
        }
    }

    /// Limits the reply if members may be repeated, because the client then chooses their number.
    func checkLength(_ reply: RESPWriter, from mark: Int) throws(CommandError) {
        if reply.isOverflowed || reply.count - mark > configuration.protoMaxBulkLength {
            throw .message("ERR reply is longer than proto-max-bulk-len")
        }
    }
}
