import Keys
import Primitives

/// A digest of a key's value and expiry, by which `CopiedKeys` recognizes what an export has written, and a
/// `Comparison` compares two servers. It does not depend on Redis's encoding of the value, or on the order of the
/// members of a set, sorted set or hash.
struct CopiedValue {
    /// The digest of the value, without the hash fields that have an expiry of their own.
    private var digest: UInt64 = 0
    /// The digest of what servers keep differently although they have run the same commands: a stream's counters,
    /// idle consumers and delivery times, and the encoding of a HyperLogLog.
    private var details: UInt64 = 0
    /// When the key expires, in milliseconds since 1970. `.max` if it never does.
    private var deadline = Int64.max
    /// For each deadline, the digest of the hash fields that expire then.
    private var expiring: [Int64: UInt64] = [:]

    /// An empty value, to which `add` adds the parts.
    init() {}

    /// - Parameters:
    ///   - dump: the value in the format of Redis's `DUMP`.
    ///   - deadline: when the key expires, in milliseconds since 1970, or nil if it never does.
    init(dump: [UInt8], deadline: Int64?) {
        self.deadline = deadline ?? .max
        // A dump that cannot be read only matches the same bytes.
        if !read(dump) { digest = CopiedValue.hash([dump]) }
    }

    /// Returns nil if the dump cannot be read.
    init?(comparing dump: [UInt8]) {
        guard RestorePayload.hasKnownMeaning(dump), read(RestorePayload.portable(dump)) else { return nil }
    }

    private mutating func read(_ dump: [UInt8]) -> Bool {
        var rest = dump.dropFirst().dropLast(RedisDump.footer)
        guard let type = dump.first, RDBLayout.items(of: type) != nil,
            ![RDBLayout.module, RDBLayout.array].contains(type)
        else { return false }
        if type == RDBLayout.string {
            var reader = RDBReader(rest, limit: .max)
            guard let text = reader.string() else { return false }
            details = CopiedValue.hash([Array("SET".utf8), text])
            digest = CopiedValue.registers(ofHyperLogLog: text).map { CopiedValue.hash([$0], after: 1) } ?? details
            return true
        }
        var pieces = RDBPieces(key: [], type: type, limit: 1 << 32)
        var outcome = try? pieces.take(rest)
        while case .commands(let commands, let consumed)? = outcome {
            add(commands)
            rest = rest.dropFirst(consumed)
            outcome = try? pieces.take(rest)
        }
        if case .end? = outcome { return true }
        return false
    }

    /// Returns a byte for each register, or nil for another kind of string. Source: hyperloglog.c of Redis 7.0.
    private static func registers(ofHyperLogLog text: [UInt8]) -> [UInt8]? {
        let count = 16384
        guard text.count > 16, text.starts(with: "HYLL".utf8) else { return nil }
        var rest = text[16...]
        var registers: [UInt8] = []
        while registers.count < count, let first = rest.popFirst() {
            if text[4] == 0 {
                // Dense: four registers of six bits in three bytes.
                guard let second = rest.popFirst(), let third = rest.popFirst() else { return nil }
                registers += [first & 63, first >> 6 | (second & 15) << 2, second >> 4 | (third & 3) << 4, third >> 2]
            } else if first >= 128 {
                registers += repeatElement((first >> 2 & 31) + 1, count: Int(first & 3) + 1)
            } else {
                let zeros = first < 64 ? Int(first) : Int(first & 63) << 8 | Int(rest.popFirst() ?? 0)
                registers += repeatElement(0, count: zeros + 1)
            }
        }
        return registers.count == count && rest.isEmpty ? registers : nil
    }

    /// Hashes the words in order. To continue an earlier hash, pass it as `start`.
    static func hash(_ words: some Sequence<[UInt8]>, after start: UInt64 = 0) -> UInt64 {
        words.reduce(start) { former, word in
            word.withUnsafeBytes { bytes in
                var (hash, index) = (SplitMix64.mix(former &+ UInt64(bytes.count) &+ 1), 0)
                while index < bytes.count {
                    let isWhole = index + 8 <= bytes.count
                    let part =
                        isWhole ? bytes.loadUnaligned(fromByteOffset: index, as: UInt64.self) : UInt64(bytes[index])
                    hash = SplitMix64.mix(hash &+ part)
                    index += isWhole ? 8 : 1
                }
                return hash
            }
        }
    }

    /// Adds a part of the value to the digests, given as the commands that would write it (`RDBPieces`).
    mutating func add(_ commands: [[[UInt8]]]) {
        var fields: [[UInt8]: UInt64] = [:]
        for words in commands {
            let name = words[0]
            let pairs = stride(from: 2, to: words.count - 1, by: 2).lazy.map { (words[$0], words[$0 + 1]) }
            switch String(decoding: name, as: UTF8.self) {
            case "RPUSH": digest = CopiedValue.hash(words[2...], after: digest)
            case "SADD": for member in words[2...] { digest &+= CopiedValue.hash([name, member]) }
            case "HSET": for (field, value) in pairs { fields[field] = CopiedValue.hash([name, field, value]) }
            case "HPEXPIREAT":
                // `HeldExpiry` may shorten deadlines that are centuries away.
                let deadline = min(Decimal.integer(words[2]) ?? .max, HeldExpiry.fields.reach)
                for field in words[5...] { expiring[deadline, default: 0] &+= fields.removeValue(forKey: field) ?? 0 }
            case "ZADD":
                for (score, member) in pairs {
                    // Redis stores -0 as 0.
                    let number = Double(String(decoding: score, as: UTF8.self)).map { $0 == 0 ? 0 : $0 }
                    digest &+= CopiedValue.hash([name, member, number.map { Array($0.description.utf8) } ?? score])
                }
            case "XADD": digest &+= CopiedValue.hash([name] + words[2...])
            default:
                details &+= CopiedValue.hash(words)
                digest &+= CopiedValue.hash(CopiedValue.essentials(ofStream: words))
            }
        }
        for field in fields.values { digest &+= field }
    }

    /// Picks a stream's last ID, a group's name and position, or a pending entry with its group and consumer.
    private static func essentials(ofStream words: [[UInt8]]) -> [[UInt8]] {
        switch String(decoding: words[0], as: UTF8.self) {
        case "XSETID": [words[0], words[2]]
        case "XGROUP" where words[1].elementsEqual("CREATE".utf8): [words[0], words[3], words[4]]
        case "XCLAIM": [words[0], words[2], words[3], words[5]]
        default: []
        }
    }

    /// Whether both have the same value for a reader, apart from the hash fields that have expired by `time`.
    func hasSameContent(as other: CopiedValue, at time: Int64) -> Bool {
        digest == other.digest && expiring.filter { $0.key > time } == other.expiring.filter { $0.key > time }
    }

    /// Whether both have the same value and expiry, apart from the hash fields that have expired by `time`.
    func matches(_ other: CopiedValue, at time: Int64) -> Bool {
        hasSameContent(as: other, at: time) && details == other.details && deadline == other.deadline
    }

    /// Whether the key is gone by `time`: it has expired itself, or it is a hash whose fields have all expired.
    /// `digest` is 0 for a hash in which every field has an expiry of its own.
    func hasExpired(at time: Int64) -> Bool {
        deadline <= time || digest == 0 && expiring.keys.allSatisfy { $0 <= time }
    }
}
