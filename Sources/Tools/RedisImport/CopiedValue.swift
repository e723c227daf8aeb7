import Keys
import Primitives

/// A digest of a key's value and expiry, by which `CopiedKeys` recognizes what an export has written. It does not
/// depend on Redis's encoding of the value, or on the order of the members of a set, sorted set or hash.
struct CopiedValue {
    /// The digest of the value, without the hash fields that have an expiry of their own.
    private var digest: UInt64 = 0
    /// When the key expires, in milliseconds since 1970. `.max` if it never does.
    private let deadline: Int64
    /// For each deadline, the digest of the hash fields that expire then.
    private var expiring: [Int64: UInt64] = [:]

    /// - Parameters:
    ///   - dump: the value in the format of Redis's `DUMP`.
    ///   - deadline: when the key expires, in milliseconds since 1970, or nil if it never does.
    init(dump: [UInt8], deadline: Int64?) {
        self.deadline = deadline ?? .max
        var rest = dump.dropFirst().dropLast(RedisDump.footer)
        guard let type = dump.first, type != RDBLayout.string else {
            var reader = RDBReader(rest, limit: .max)
            digest = CopiedValue.hash([reader.string() ?? dump])
            return
        }
        var pieces = RDBPieces(key: [], type: type, limit: 1 << 32)
        var outcome = try? pieces.take(rest)
        while case .commands(let commands, let consumed)? = outcome {
            add(commands)
            rest = rest.dropFirst(consumed)
            outcome = try? pieces.take(rest)
        }
        // A dump that cannot be read only matches the same bytes.
        if case .end? = outcome {} else { digest = CopiedValue.hash([dump]) }
    }

    /// Hashes the words in order. To continue an earlier hash, pass it as `start`.
    static func hash(_ words: some Sequence<[UInt8]>, after start: UInt64 = 0) -> UInt64 {
        words.reduce(start) { hash, word in
            word.reduce(SplitMix64.mix(hash &+ UInt64(word.count) &+ 1)) { SplitMix64.mix($0 &+ UInt64($1)) }
        }
    }

    /// Adds a part of the value to the digests, given as the commands that would write it (`RDBPieces`).
    private mutating func add(_ commands: [[[UInt8]]]) {
        var fields: [[UInt8]: UInt64] = [:]
        for words in commands {
            let name = words[0]
            let pairs = stride(from: 2, to: words.count - 1, by: 2).lazy.map { (words[$0], words[$0 + 1]) }
            switch String(decoding: name, as: UTF8.self) {
            case "RPUSH": digest = CopiedValue.hash(words[2...], after: digest)
            case "SADD": for member in words[2...] { digest &+= CopiedValue.hash([name, member]) }
            case "HSET": for (field, value) in pairs { fields[field] = CopiedValue.hash([name, field, value]) }
            case "HPEXPIREAT":
                let deadline = Int64(String(decoding: words[2], as: UTF8.self)) ?? .max
                for field in words[5...] { expiring[deadline, default: 0] &+= fields.removeValue(forKey: field) ?? 0 }
            case "ZADD":
                for (score, member) in pairs {
                    // Redis stores -0 as 0.
                    let number = Double(String(decoding: score, as: UTF8.self)).map { $0 == 0 ? 0 : $0 }
                    digest &+= CopiedValue.hash([name, member, number.map { Array($0.description.utf8) } ?? score])
                }
            default: digest &+= CopiedValue.hash(words)
            }
        }
        for field in fields.values { digest &+= field }
    }

    /// Whether both have the same value and expiry, apart from the hash fields that have expired by `time`.
    func matches(_ other: CopiedValue, at time: Int64) -> Bool {
        digest == other.digest && deadline == other.deadline
            && expiring.filter { $0.key > time } == other.expiring.filter { $0.key > time }
    }

    /// Whether the key is gone by `time`: it has expired itself, or it is a hash whose fields have all expired.
    /// `digest` is 0 for a hash in which every field has an expiry of its own.
    func hasExpired(at time: Int64) -> Bool {
        deadline <= time || digest == 0 && expiring.keys.allSatisfy { $0 <= time }
    }
}
