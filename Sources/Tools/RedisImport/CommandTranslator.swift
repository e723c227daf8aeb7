import Keys
import Primitives

/// Translates commands from a Redis replication stream or AOF file into equivalent commands for a Vencejo node.
package struct CommandTranslator {
    package enum Outcome: Equatable {
        /// Commands for the current database.
        case apply([[[UInt8]]])
        /// The command affects no keys.
        case ignored
        /// The source requests an acknowledgement of the replication offset.
        case acknowledge
        case refused(String)
    }

    /// The database of the next command.
    package var database = 0
    /// True between MULTI and EXEC.
    package private(set) var isInTransaction = false
    /// Whether expiries are held back.
    package var holdsExpiries: Bool
    /// Commands that nodes do not know.
    package var unknown: Set<String> = []
    /// True if fields of hashes may have deadlines.
    package var hasFieldDeadlines = false
    let limit: Int

    /// - Parameter limit: the largest argument that commands may have.
    package init(holdsExpiries: Bool, limit: Int) {
        self.holdsExpiries = holdsExpiries
        self.limit = limit
    }

    /// - Parameter now: in milliseconds since 1970. Relative expiry times count from now, as on a replica.
    package mutating func translate(_ words: [[UInt8]], now: Int64) -> Outcome {
        let name = CommandTranslator.upper(words[0])
        switch name {
        case "SELECT":
            guard words.count == 2, let number = Decimal.integer(words[1]) else { return .refused(name) }
            database = Int(number)
            return .ignored
        case "MULTI":
            isInTransaction = true
            return .ignored
        case "EXEC":
            isInTransaction = false
            return .ignored
        // Pub/Sub messages are not stored, and the source has already delivered them to its subscribers.
        case "PING", "PUBLISH", "SPUBLISH": return .ignored
        // Nodes do not store the deduplication state of a stream's producers.
        case "XCFGSET", "XIDMPRECORD": return .ignored
        case "REPLCONF":
            return words.count > 1 && CommandTranslator.upper(words[1]) == "GETACK" ? .acknowledge : .ignored
        case _ where unknown.contains(name): return .refused(name)
        default: break
        }
        var words = words
        switch name {
        // The reply would contain the popped elements, which may be large.
        case "LPOP", "RPOP":
            guard words.count > 1 else { return .refused(name) }
            let count = words.count > 2 ? Decimal.integer(words[2]) ?? 1 : 1
            let range = name == "LPOP" ? (count, -1) : (0, -1 - count)
            words = [Array("LTRIM".utf8), words[1], Decimal.bytes(of: range.0), Decimal.bytes(of: range.1)]
        // The progress key must not move with a swapped database. It is written again afterwards.
        case "SWAPDB": return .apply([[Array("DEL".utf8), ImportProgress.key], words])
        // The keys may belong to different key partitions.
        case "MSET" where words.count > 3: return .apply(setCommands(words[1...], options: [], now))
        case "MSETEX" where words.count > 3:
            guard let count = Decimal.integer(words[1]), count > 0, count < words.count / 2 else { break }
            let end = 2 + 2 * Int(count)
            // The source has checked the condition, which a key that is named twice would fail here.
            let options = words[end...].filter { !["NX", "XX"].contains(CommandTranslator.upper($0)) }
            return .apply(setCommands(words[2..<end], options: Array(options), now))
        case "SET": words = withAbsoluteExpiry(name, withoutComparisons(words), now)
        // As with LPOP, the reply may be large.
        case "HGETDEL" where words.count > 4: words.replaceSubrange(0..<4, with: [Array("HDEL".utf8), words[1]])
        case "DEL", "UNLINK": return .apply(words.dropFirst().map { [words[0], $0] })
        case "XADD":
            guard let known = withoutNewerOptions(words) else { return .ignored }
            words = known
        case "HEXPIRE", "HPEXPIRE", "HEXPIREAT", "HPEXPIREAT", "HSETEX", "HGETEX":
            if let commands = fieldCommands(name, words, now) { return .apply(commands) }
        case "RESTORE", "RESTORE-ASKING":
            words[0] = Array("RESTORE".utf8)
            if words.count > 3 { words[3] = RestorePayload.portable(words[3]) }
            if let commands = restoringCommands(words, now) { return .apply(commands) }
            words = withAbsoluteExpiry("RESTORE", words, now)
        default: words = withAbsoluteExpiry(name, words, now)
        }
        guard words.contains(where: { $0.count > limit }) else { return .apply([words]) }
        guard name == "SET", words[1].count <= limit else {
            return .refused("\(name) with an argument of more than \(limit) bytes")
        }
        return .apply(pieces(words))
    }

    /// Returns a SET for each key and value.
    private func setCommands(_ pairs: ArraySlice<[UInt8]>, options: [[UInt8]], _ now: Int64) -> [[[UInt8]]] {
        stride(from: pairs.startIndex, to: pairs.endIndex - 1, by: 2).flatMap { index in
            pieces(withAbsoluteExpiry("SET", [Array("SET".utf8), pairs[index], pairs[index + 1]] + options, now))
        }
    }

    /// Strips IFEQ and its relatives from a SET. A source only propagates the command if the comparison has held.
    private func withoutComparisons(_ words: [[UInt8]]) -> [[UInt8]] {
        var words = words
        while let index = words.dropFirst(3).dropLast().firstIndex(where: {
            ["IFEQ", "IFNE", "IFDEQ", "IFDNE"].contains(CommandTranslator.upper($0))
        }) {
            words.removeSubrange(index...(index + 1))
        }
        return words
    }

    /// Strips the XADD options for producer idempotency, and KEEPREF, which is the default.
    /// Returns nil for a duplicate, which adds nothing. Only duplicates are replicated without an assigned ID.
    private func withoutNewerOptions(_ words: [[UInt8]]) -> [[UInt8]]? {
        // A number or an ID follows them.
        let options = ["MAXLEN", "MINID", "=", "~", "LIMIT"]
        var (kept, index) = (Array(words.prefix(2)), 2)
        var namesProducer = false
        while index < words.count {
            switch CommandTranslator.upper(words[index]) {
            case "KEEPREF": index += 1
            case let word where word == "IDMPAUTO" || word == "IDMP":
                namesProducer = true
                index += word == "IDMP" ? 3 : 2
            case let word where ["NOMKSTREAM", "DELREF", "ACKED"].contains(word) || options.contains(word):
                kept.append(words[index])
                index += 1
            case "*" where namesProducer: return nil
            case _ where kept.count > 2 && options.contains(CommandTranslator.upper(kept[kept.count - 1])):
                kept.append(words[index])
                index += 1
            default: return kept + words[index...]
            }
        }
        return words
    }

    /// Splits a SET into commands that fit the size limit.
    private func pieces(_ words: [[UInt8]]) -> [[[UInt8]]] {
        let value = words[2]
        guard value.count > limit else { return [words] }
        var first = words
        first[2] = Array(value.prefix(limit / 4))
        var commands = [first]
        for start in stride(from: limit / 4, to: value.count, by: limit / 4) {
            commands.append([Array("APPEND".utf8), words[1], Array(value[start..<min(start + limit / 4, value.count)])])
        }
        return commands
    }

    // MARK: Expiries

    /// Writes the expiry of a command as a time in milliseconds, and holds it back if necessary.
    func withAbsoluteExpiry(_ name: String, _ words: [[UInt8]], _ now: Int64) -> [[UInt8]] {
        var words = words
        switch name {
        case "EXPIRE", "PEXPIRE", "EXPIREAT", "PEXPIREAT":
            guard words.count > 2, let deadline = milliseconds(words[2], name.hasPrefix("P"), name.hasSuffix("AT"), now)
            else {
                return words
            }
            // A condition is left out: the source has checked it, and the key may have a time that is held back.
            words = [Array("PEXPIREAT".utf8), words[1], deadline]
        case "SETEX", "PSETEX":
            guard words.count == 4, let deadline = milliseconds(words[2], name.hasPrefix("P"), false, now) else {
                return words
            }
            words = [Array("SET".utf8), words[1], words[3], Array("PXAT".utf8), deadline]
        case "SET", "GETEX":
            for index in words.indices.dropFirst(name == "SET" ? 3 : 2).dropLast() {
                let option = CommandTranslator.upper(words[index])
                guard ["EX", "PX", "EXAT", "PXAT"].contains(option),
                    let deadline = milliseconds(words[index + 1], option.hasPrefix("P"), option.hasSuffix("AT"), now)
                else { continue }
                words[index] = Array("PXAT".utf8)
                words[index + 1] = deadline
                break
            }
        case "RESTORE":
            let isAbsolute = words.dropFirst(4).contains { CommandTranslator.upper($0) == "ABSTTL" }
            guard words.count > 3, words[2] != [48], let deadline = milliseconds(words[2], true, isAbsolute, now) else {
                return words
            }
            words[2] = deadline
            if !isAbsolute { words.append(Array("ABSTTL".utf8)) }
        default: break
        }
        return words
    }

    func milliseconds(
        _ text: [UInt8],
        _ isMilliseconds: Bool,
        _ isAbsolute: Bool,
        _ now: Int64,
        _ held: HeldExpiry = .keys
    ) -> [UInt8]? {
        guard let number = Decimal.integer(text) else { return nil }
        let (scaled, overflow) = number.multipliedReportingOverflow(by: isMilliseconds ? 1 : 1000)
        let (time, overflows) = scaled.addingReportingOverflow(isAbsolute ? 0 : now)
        guard !overflow, !overflows else { return nil }
        let deadline = min(time, held.latest)
        return Decimal.bytes(of: holdsExpiries ? held.hold(deadline) : deadline)
    }

    /// True for commands that a source also sends when a key or a field has expired, which continues after all clients
    /// have stopped writing.
    package static func mayBeExpiry(_ words: [[UInt8]]) -> Bool {
        ["DEL", "UNLINK", "HDEL"].contains(upper(words[0]))
    }

    static func upper(_ word: [UInt8]) -> String {
        String(decoding: word.map { $0 >= 97 && $0 <= 122 ? $0 - 32 : $0 }, as: UTF8.self)
    }
}
