import Keys
import Primitives
import RESP

/// A batch of commands for the *target*, the Redis server that `vencejo export --follow` writes to. The commands only
/// run if nobody else has written there.
///
/// A Lua script runs the batch. It first adds up the calls of all writing commands in `INFO commandstats`, and compares
/// the sum with the one that it stored last time in its *record*, a key on the target. Redis runs a script atomically,
/// so no write can come between the check and the commands.
package struct GuardedWrites {
    /// A state of the target in which the caller allows the script to write. Whichever state the caller passes, the
    /// script also accepts `unchanged`, in which the target has neither restarted nor taken a write since the script
    /// stored its record.
    package enum ExpectedState: Equatable, Sendable {
        case unchanged
        /// The same state, but the script stores its record even if the batch is empty.
        case renumbered
        /// A server that has no record.
        case unused
        /// A server that has restarted with keys or taken over from another, and has taken no write since it gave this
        /// answer to `markCommand`. The caller has then checked that it holds only what the export wrote.
        case checked(mark: String)
        /// A server that has lost all its keys, and taken no write since.
        case emptied

        fileprivate var word: String {
            switch self {
            case .unchanged: "unchanged"
            case .renumbered: "renumbered"
            case .unused: "unused"
            case .checked(let mark): mark
            case .emptied: "emptied"
            }
        }
    }

    /// The key of the record, in database 0. Its value holds the target's `run_id`, the sum of writing calls, and the
    /// number of the last batch.
    package static let record = "vencejo:export"
    /// The prefix of the error that the script returns if somebody else has written to the target.
    package static let conflict = "WRITTEN"
    /// The prefix of the error that the script returns if another process stored the record, and the caller has not
    /// checked the keys since.
    package static let otherRun = "OTHERRUN"

    /// The digests of this batch's writes. `CopiedKeys` collects them, to check the target's keys after a restart.
    package private(set) var changes: [CopiedKeys.KeyDigest] = []
    /// The commands as the script reads them: each is its number of words, followed by the words.
    private var arguments: [[UInt8]] = []
    /// The database that the commands so far leave selected.
    private var database = 0
    /// The dumps that differ if the target has short back lengths (`BackLength`), by their place in `arguments`.
    private var shortDumps: [Int: [UInt8]] = [:]

    package init() {}

    /// A batch whose result is the dump of a stream, which shows the form of the target's back lengths. It borrows the
    /// key of the record, which the script then stores again.
    package static var backLengthProbe: GuardedWrites {
        let (key, value) = (Array(record.utf8), [UInt8](repeating: 120, count: BackLength.shortestAmbiguousString))
        var writes = GuardedWrites()
        writes.add("UNLINK", [key])
        writes.add("XADD", [key, Array("1-1".utf8), Array("f".utf8), value])
        writes.add("DUMP", [key])
        return writes
    }

    /// Whether the target's result of `backLengthProbe` has short back lengths. Nil if it cannot be read.
    package static func hasShortBackLengths(probe dump: [UInt8]) -> Bool? {
        RedisDump.withShortBackLengths(dump).map { $0 == dump }
    }

    package var dependsOnBackLengths: Bool { !shortDumps.isEmpty }

    /// Makes the batch fit for a target with short back lengths.
    package mutating func shortenBackLengths() {
        for (place, dump) in exchange(&shortDumps, with: [:]) { arguments[place] = dump }
    }

    /// Adds the commands that replace a key with `dump`, a result of `DUMP`. Without a dump, they remove the key.
    ///
    /// - Parameter deadline: when the key expires, in milliseconds since 1970, or nil for never.
    package mutating func set(_ key: [UInt8], in database: Int, to dump: [UInt8]?, deadline: Int64?) {
        changes.append(CopiedKeys.KeyDigest(key, in: database, dump: dump, deadline: deadline))
        if exchange(&self.database, with: database) != database { add("SELECT", [Decimal.bytes(of: Int64(database))]) }
        guard let dump else { return add("UNLINK", [key]) }
        guard dump.first == RDBLayout.expiringHash else {
            add("RESTORE", [key, Decimal.bytes(of: deadline ?? 0), dump, Array("REPLACE".utf8), Array("ABSTTL".utf8)])
            if let short = RedisDump.withShortBackLengths(dump), short != dump {
                shortDumps[arguments.count - 3] = short
            }
            return
        }
        // Redis and Valkey refuse each other's dumps of hashes with expiring fields, so rebuild the hash with commands.
        add("UNLINK", [key])
        var pieces = RDBPieces(key: key, type: RDBLayout.expiringHash, limit: dump.count)
        var rest = dump.dropFirst().dropLast(RedisDump.footer)
        while case .commands(let commands, let consumed)? = try? pieces.take(rest) {
            for words in commands { addInParts(words) }
            rest = rest.dropFirst(consumed)
        }
        precondition(rest.isEmpty, "a node's dump can be read")
        if let deadline { add("PEXPIREAT", [key, Decimal.bytes(of: deadline)]) }
    }

    /// Adds an `HSET` or `HPEXPIREAT` as several commands, because Lua passes only a few thousand arguments to one.
    ///
    /// - Parameter words: `HSET key field value …` or `HPEXPIREAT key time FIELDS count field …`.
    private mutating func addInParts(_ words: [[UInt8]]) {
        let isExpiry = words[0] != Array("HSET".utf8)
        for start in stride(from: isExpiry ? 5 : 2, to: words.count, by: 1000) {
            let part = Array(words[start...].prefix(1000))
            let head = isExpiry ? Array(words[1...3]) + [Decimal.bytes(of: Int64(part.count))] : [words[1]]
            add(isExpiry ? "HPEXPIREAT" : "HSET", head + part)
        }
    }

    private mutating func add(_ name: String, _ words: [[UInt8]]) {
        arguments += [Decimal.bytes(of: Int64(words.count + 1)), Array(name.utf8)] + words
    }

    /// Returns the `EVAL` command that runs this batch.
    ///
    /// - Parameters:
    ///   - script: the result of `script(writing:)`.
    ///   - number: the batch's number. The script stores it in the record, unless there is nothing to write and
    ///     `expected` is `unchanged`.
    package func command(_ script: [UInt8], _ expected: ExpectedState, number: Int) -> [[UInt8]] {
        [Array("EVAL".utf8), script] + ["0", expected.word, String(number)].map { Array($0.utf8) } + arguments
    }

    /// Returns the `EVAL` command that only asks for the target's *mark*: its `run_id` and its sum of writing calls. A
    /// promoted replica's sum includes the commands that it has replicated.
    package static func markCommand(_ script: [UInt8]) -> [[UInt8]] {
        [Array("EVAL".utf8), script] + ["0", "mark"].map { Array($0.utf8) }
    }

    /// Returns the `run_id` that Redis had when the record was stored, and the `number` that was passed to `command`.
    package static func parse(record: String) -> (run: String, number: Int)? {
        let words = record.split(separator: " ")
        guard words.count == 3, let number = Int(words[2]) else { return nil }
        return (String(words[0]), number)
    }

    /// Returns the source of the Lua script. The script returns the reply to the last command. If a command fails, the
    /// error ends in its name, in parentheses.
    ///
    /// - Parameter commands: the names of the target's commands that write. The `FUNCTION` commands are left out of the
    ///   sum. A script cannot call them, so the export sends them directly, and would take its own calls for a conflict
    ///   if they counted.
    package static func script(writing commands: [String]) -> [UInt8] {
        let names = commands.filter { name in
            !name.hasPrefix("function") && name.utf8.allSatisfy { $0 > 32 && $0 != UInt8(ascii: "]") }
        }
        let text = """
            local writing = [[ \(names.joined(separator: " ").lowercased()) ]]
            local function writes()
                local sum = 0
                for name, calls in redis.call('INFO', 'commandstats'):gmatch('cmdstat_([^:]+):calls=(%d+)') do
                    if writing:find(' ' .. name:lower() .. ' ', 1, true) then sum = sum + tonumber(calls) end
                end
                return sum
            end
            local run = redis.call('INFO', 'server'):match('run_id:(%w+)')
            local count = writes()
            local mark = string.format('%s %d', run, count)
            if ARGV[1] == 'mark' then return mark end
            local record = redis.call('GET', '\(record)')
            local function isAccepted(start)
                if start == 'unused' then return not record end
                if start == 'emptied' then return count == 0 and not redis.call('INFO', 'keyspace'):find('db%d') end
                return start == mark
            end
            local isUnchanged = record and record:match('^%S+ %d+') == mark
            if not isUnchanged and not isAccepted(ARGV[1]) then
                if record and record:sub(1, #run) ~= run and ARGV[1]:sub(1, #run) ~= run then
                    return redis.error_reply('\(otherRun) stored the record')
                end
                return redis.error_reply('\(conflict) by somebody else')
            end
            local at, failure, reply = 3, nil, 1
            while at <= #ARGV and not failure do
                reply = redis.pcall(unpack(ARGV, at + 1, at + ARGV[at]))
                if type(reply) == 'table' and reply.err then
                    failure = {err = reply.err .. ' (' .. ARGV[at + 1] .. ')'}
                end
                at = at + ARGV[at] + 1
            end
            redis.call('SELECT', 0)
            if at > 3 or ARGV[1] ~= 'unchanged' then
                redis.call('SET', '\(record)', string.format('%s %d %s', run, writes() + 1, ARGV[2]))
            end
            return failure or reply
            """
        return Array(text.utf8)
    }
}
