import Primitives
import RESP

/// Bitmaps: strings as arrays of bits. Source: https://redis.io/docs/latest/commands/?group=bitmap
enum BitmapCommands {
    static var commands: [Command] {
        [
            Command(
                "getbit",
                group: .bitmap,
                since: "2.2.0",
                arity: 3,
                flags: [.readonly, .fast],
                keys: [.key([.ro, .access])],
                summary: "Returns a bit of a string."
            ) { (keys, call, reply) throws(CommandError) in try keys.getBit(call, &reply) },
            Command(
                "setbit",
                group: .bitmap,
                since: "2.2.0",
                arity: 4,
                flags: [.write, .denyoom],
                keys: [.key([.rw, .access, .update])],
                summary: "Sets or clears a bit of a string."
            ) { (keys, call, reply) throws(CommandError) in try keys.setBit(call, &reply) },
            Command(
                "bitcount",
                group: .bitmap,
                since: "2.6.0",
                arity: -2,
                flags: [.readonly],
                keys: [.key([.ro, .access])],
                summary: "Counts the bits that are set."
            ) { (keys, call, reply) throws(CommandError) in try keys.bitCount(call, &reply) },
            Command(
                "bitpos",
                group: .bitmap,
                since: "2.8.7",
                arity: -3,
                flags: [.readonly],
                keys: [.key([.ro, .access])],
                summary: "Finds the first bit that is set or clear."
            ) { (keys, call, reply) throws(CommandError) in try keys.bitPosition(call, &reply) },
            Command(
                "bitop",
                group: .bitmap,
                since: "2.6.0",
                arity: -4,
                flags: [.write, .denyoom],
                keys: [.key([.ow, .update], at: 2), .keys([.ro, .access], at: 3)],
                summary: "Combines strings bit by bit."
            ) { (keys, call, reply) throws(CommandError) in try keys.bitOperation(call, &reply) },
            Command(
                "bitfield",
                group: .bitmap,
                since: "3.2.0",
                arity: -2,
                flags: [.write, .denyoom],
                keys: [
                    .key(
                        [.rw, .access, .update, .variableFlags],
                        notes: "This command allows both access and modification of the key"
                    )
                ],
                adjustsKeys: BitmapCommands.setFieldFlags,
                summary: "Reads and changes integers of any width in a string."
            ) { (keys, call, reply) throws(CommandError) in try keys.bitField(call, isReadOnly: false, &reply) },
            Command(
                "bitfield_ro",
                group: .bitmap,
                since: "6.0.0",
                arity: -2,
                flags: [.readonly, .fast],
                keys: [.key([.ro, .access])],
                summary: "Reads integers of any width in a string."
            ) { (keys, call, reply) throws(CommandError) in
                try keys.bitField(call, isReadOnly: true, &reply)
            },
        ]
    }
}

extension Keyspace {
    /// Parses the offset of a bit, which must be within the longest string that may exist. With `width`, `#3` means the
    /// field with index 3 of that width.
    func bitOffset(_ text: BorrowedBytes, width: Int64 = 0) throws(CommandError) -> Int64 {
        let isField = width > 0 && text.first == UInt8(ascii: "#")
        let factor = isField ? width : 1
        guard let number = Decimal.integer(text.part((isField ? 1 : 0)..<text.count)), number >= 0,
            case let (offset, overflow) = number.multipliedReportingOverflow(by: factor), !overflow,
            offset >> 3 < configuration.protoMaxBulkLength
        else { throw .message("ERR bit offset is not an integer or out of range") }
        return offset
    }

    fileprivate mutating func getBit(_ call: Call, _ reply: inout RESPWriter) throws(CommandError) {
        let offset = try bitOffset(call[2])
        let bytes = try lookUpString(call.database, call[1]) ?? []
        reply.integer(Bits.isSet(bytes, offset) ? 1 : 0)
    }

    fileprivate mutating func setBit(_ call: Call, _ reply: inout RESPWriter) throws(CommandError) {
        let offset = try bitOffset(call[2])
        guard let bit = Decimal.integer(call[3]), bit == 0 || bit == 1 else {
            throw .message("ERR bit is not an integer or out of range")
        }
        let place = Int(offset >> 3)
        let mask = UInt8(128) >> UInt8(offset & 7)
        let length = try stringLength(call.database, call[1])
        try checkGrowth(ofString: length, to: place + 1)
        let (wasSet, isChanged) = editString(call.database, call[1], touching: false) { bytes in
            bytes.pad(to: place + 1)
            let wasSet = bytes[place] & mask != 0
            if bit == 1 { bytes[place] |= mask } else { bytes[place] &= ~mask }
            return (wasSet, wasSet != (bit == 1) || length != bytes.count)
        }
        if isChanged {
            touch(call.database, call[1])
            notify(.string, "setbit", call.database, call[1])
        }
        reply.integer(wasSet ? 1 : 0)
    }

    /// Returns the bits that START END [BIT|BYTE] selects, or nil if there are none.
    private static func bitRange(
        start: Int64,
        end: Int64,
        inBits: Bool,
        of bytes: [UInt8]
    ) -> Range<Int64>? {
        let total = Int64(bytes.count) * (inBits ? 8 : 1)
        let low = start < 0 ? max(0, total &+ start) : start
        let high = min(end < 0 ? max(0, total &+ end) : end, total - 1)
        guard low <= high else { return nil }
        return inBits ? low..<(high + 1) : (low * 8)..<(high * 8 + 8)
    }

    fileprivate mutating func bitCount(_ call: Call, _ reply: inout RESPWriter) throws(CommandError) {
        guard let bytes = try lookUpString(call.database, call[1]) else { return reply.integer(0) }
        if call.count == 2 { return reply.integer(Bits.count(bytes, 0..<(Int64(bytes.count) * 8))) }
        guard call.count <= 5, call.count > 3 || hasRedis8Commands else { throw .syntax }
        let (start, end) = (try call.integer(2), call.count > 3 ? try call.integer(3) : -1)
        if start < 0, end < 0, start > end { return reply.integer(0) }
        let inBits = call.isWord(4, "bit")
        if call.count == 5, !inBits, !call.isWord(4, "byte") { throw .syntax }
        guard let range = Keyspace.bitRange(start: start, end: end, inBits: inBits, of: bytes) else {
            return reply.integer(0)
        }
        reply.integer(Bits.count(bytes, range))
    }

    fileprivate mutating func bitPosition(_ call: Call, _ reply: inout RESPWriter) throws(CommandError) {
        let wanted = try call.integer(2)
        guard wanted == 0 || wanted == 1 else { throw .message("ERR The bit argument must be 1 or 0.") }
        guard let bytes = try lookUpString(call.database, call[1]) else {
            return reply.integer(wanted == 1 ? -1 : 0)
        }
        guard call.count <= 6 else { throw .syntax }
        let start = call.count > 3 ? try call.integer(3) : 0
        let inBits = call.isWord(5, "bit")
        if call.count == 6, !inBits, !call.isWord(5, "byte") { throw .syntax }
        let end = call.count > 4 ? try call.integer(4) : Int64(bytes.count) - 1
        guard let range = Keyspace.bitRange(start: start, end: end, inBits: inBits, of: bytes) else {
            return reply.integer(-1)
        }
        if let position = Bits.first(bytes, isSet: wanted == 1, range) { return reply.integer(position) }
        // If no end is given, zeros are assumed to follow a string of ones.
        reply.integer(wanted == 0 && call.count <= 4 ? range.upperBound : -1)
    }

    fileprivate mutating func bitOperation(_ call: Call, _ reply: inout RESPWriter) throws(CommandError) {
        guard let operation = BitOperation(call[1].owned, level: level) else { throw .syntax }
        if operation.singlesOutFirst, call.count < 5 {
            throw .message("ERR BITOP \(operation.rawValue.uppercased()) must be called with at least two source keys.")
        }
        if operation == .not, call.count != 4 {
            throw .message("ERR BITOP NOT must be called with a single source key.")
        }
        var sources: [[UInt8]] = []
        for key in call.arguments[3...] { sources.append(try lookUpString(call.database, key) ?? []) }
        let result = operation.apply(to: sources[...], length: sources.map(\.count).max() ?? 0)
        if !result.isEmpty {
            store(call.database, call[2], .string(result))
            notify(.string, "set", call.database, call[2])
        } else {
            deleteIfLive(call.database, call[2])
        }
        reply.integer(result.count)
    }
}

/// The operators of BITOP.
private enum BitOperation: String {
    case and, or, xor, not, diff, diff1, andor, one

    init?(_ word: [UInt8], level: UInt16) {
        self.init(rawValue: String(decoding: word.prefix(6).map(KeyCommands.lower), as: UTF8.self))
        if level < FeatureLevel.redis8Commands, singlesOutFirst || self == .one { return nil }
    }

    /// True if it combines the first source with the union of the others.
    var singlesOutFirst: Bool { self == .diff || self == .diff1 || self == .andor }

    /// Sources are padded with zeros up to `length`.
    func apply(to sources: ArraySlice<[UInt8]>, length: Int) -> [UInt8] {
        var result = sources[sources.startIndex]
        result.pad(to: length)
        let others = sources.dropFirst()
        func merge(_ source: [UInt8], _ combine: (UInt8, UInt8) -> UInt8) {
            for index in source.indices { result[index] = combine(result[index], source[index]) }
        }
        switch self {
        case .not: for index in result.indices { result[index] = ~result[index] }
        case .and:
            for source in others {
                merge(source, &)
                for index in source.count..<length { result[index] = 0 }
            }
        case .or: for source in others { merge(source, |) }
        case .xor: for source in others { merge(source, ^) }
        case .diff: for source in others { merge(source) { $0 & ~$1 } }
        case .diff1: merge(BitOperation.or.apply(to: others, length: length)) { ~$0 & $1 }
        case .andor: merge(BitOperation.or.apply(to: others, length: length), &)
        case .one:
            var repeated = [UInt8](repeating: 0, count: length)
            for source in others {
                for index in source.indices { repeated[index] |= result[index] & source[index] }
                merge(source, |)
            }
            merge(repeated, ^)
        }
        return result
    }
}

/// Operations on the bits of a string. Bit 0 is the most significant bit of the first byte.
enum Bits {
    static func isSet(_ bytes: [UInt8], _ offset: Int64) -> Bool {
        offset >> 3 < Int64(bytes.count) && bytes[Int(offset >> 3)] & (UInt8(128) >> UInt8(offset & 7)) != 0
    }

    /// Counts the bits that are set in a range within the string.
    static func count(_ bytes: [UInt8], _ range: Range<Int64>) -> Int {
        var count = 0
        walk(
            range,
            whole: { middle in
                bytes.withUnsafeBytes { raw in
                    var position = middle.lowerBound
                    while position + 8 <= middle.upperBound {
                        count += raw.loadUnaligned(fromByteOffset: position, as: UInt64.self).nonzeroBitCount
                        position += 8
                    }
                    while position < middle.upperBound {
                        count += raw[position].nonzeroBitCount
                        position += 1
                    }
                }
                return true
            },
            part: { byte, mask in
                count += (bytes[byte] & mask).nonzeroBitCount
                return true
            }
        )
        return count
    }

    /// Returns the first bit in a range within the string that is set, or clear if `isSet` is false.
    static func first(_ bytes: [UInt8], isSet: Bool, _ range: Range<Int64>) -> Int64? {
        var found: Int64?
        let flip: UInt8 = isSet ? 0 : 0xff
        walk(
            range,
            whole: { middle in
                let other = bytes.withUnsafeBytes { raw in
                    var position = middle.lowerBound
                    let wide: UInt64 = isSet ? 0 : .max
                    while position + 8 <= middle.upperBound,
                        raw.loadUnaligned(fromByteOffset: position, as: UInt64.self) == wide
                    { position += 8 }
                    while position < middle.upperBound, raw[position] == flip { position += 1 }
                    return position
                }
                guard other < middle.upperBound else { return true }
                found = Int64(other) * 8 + Int64((bytes[other] ^ flip).leadingZeroBitCount)
                return false
            },
            part: { byte, mask in
                let bits = (bytes[byte] ^ flip) & mask
                if bits != 0 { found = Int64(byte) * 8 + Int64(bits.leadingZeroBitCount) }
                return bits == 0
            }
        )
        return found
    }

    /// Visits the bits of a range: those in its first byte, then whole bytes, then those in its last byte. Stops when a
    /// closure returns false.
    private static func walk(_ range: Range<Int64>, whole: (Range<Int>) -> Bool, part: (Int, UInt8) -> Bool) {
        guard !range.isEmpty else { return }
        let first = Int(range.lowerBound >> 3)
        let last = Int((range.upperBound - 1) >> 3)
        let head = UInt8(0xff) >> UInt8(range.lowerBound & 7)
        let tail = UInt8(truncatingIfNeeded: 0xff00 >> (((range.upperBound - 1) & 7) + 1))
        if first == last {
            _ = part(first, head & tail)
        } else if part(first, head), whole((first + 1)..<last) {
            _ = part(last, tail)
        }
    }
}
