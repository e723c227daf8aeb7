import Keys
import Primitives

/// Hash field expiry commands. Source: t_hash.c of Redis 7.4 and 8.
extension CommandTranslator {
    private static let units = ["HEXPIRE": "EX", "HPEXPIRE": "PX", "HEXPIREAT": "EXAT", "HPEXPIREAT": "PXAT"]

    /// Returns a command of the HEXPIRE family, HSETEX or HGETEX as commands that nodes know, or nil if it is malformed
    /// or too large.
    ///
    /// The conditions of HSETEX are left out, because they hold for all fields or for none. Those of the HEXPIRE family
    /// are checked again: Valkey also names the fields that have not met them.
    mutating func fieldCommands(_ name: String, _ words: [[UInt8]], _ now: Int64) -> [[[UInt8]]]? {
        guard let start = words.dropFirst(2).dropLast().firstIndex(where: { CommandTranslator.upper($0) == "FIELDS" }),
            let count = Decimal.integer(words[start + 1]), count > 0, count < words.count
        else { return nil }
        let end = start + 2 + Int(count) * (name == "HSETEX" ? 2 : 1)
        guard end <= words.count, words.allSatisfy({ $0.count <= limit }) else { return nil }
        // Redis 8 also accepts options after the fields.
        let options = Array(words[2..<start] + words[end...])
        let key = words[1]
        let optionNames = options.map(CommandTranslator.upper)
        var commands: [[[UInt8]]] = []
        var fields = Array(words[(start + 2)..<end])
        if name == "HSETEX" {
            commands.append(
                optionNames.contains("KEEPTTL")
                    ? TranslationScript.setFieldsKeepingExpiry.command(key, fields)
                    : [Array("HSET".utf8), key] + fields
            )
            fields = stride(from: 0, to: fields.count, by: 2).map { fields[$0] }
        }
        let tail = [Array("FIELDS".utf8), Decimal.bytes(of: Int64(fields.count))] + fields
        if name == "HGETEX", optionNames.contains("PERSIST") { commands.append([Array("HPERSIST".utf8), key] + tail) }

        var time = CommandTranslator.units[name].flatMap { unit in options.first.map { (unit, $0) } }
        if time == nil, let place = optionNames.firstIndex(where: CommandTranslator.units.values.contains),
            place + 1 < options.count
        {
            time = (optionNames[place], options[place + 1])
        }
        if let (unit, text) = time {
            guard let deadline = milliseconds(text, unit.hasPrefix("P"), unit.hasSuffix("AT"), now, .fields) else {
                return nil
            }
            hasFieldDeadlines = true
            let conditions = CommandTranslator.units[name] == nil ? [] : Array(optionNames.dropFirst())
            if let comparison = conditions.first(where: { $0 == "GT" || $0 == "LT" }) {
                let rule = comparison == "LT" && conditions.contains("XX") ? "XX LT" : comparison
                return [TranslationScript.expireFieldsComparing.command(key, [deadline, Array(rule.utf8)] + fields)]
            }
            let head = [Array("HPEXPIREAT".utf8), key, deadline] + conditions.prefix(1).map { Array($0.utf8) }
            commands.append(head + tail)
        }
        return commands
    }

    /// Splits a RESTORE of a hash with expiring fields into commands whose expiry times can be held back. Returns nil
    /// for other values.
    mutating func restoringCommands(_ words: [[UInt8]], _ now: Int64) -> [[[UInt8]]]? {
        guard words.count > 3, let type = words[3].first, RDBLayout.hasDeadlines(type),
            RestorePayload.hasKnownMeaning(words[3])
        else { return nil }
        var rest = words[3].dropFirst().dropLast(RedisDump.footer)
        var pieces = RDBPieces(key: words[1], type: type, limit: limit)
        var commands = [[Array("DEL".utf8), words[1]]]
        while let outcome = try? pieces.take(rest) {
            switch outcome {
            case .commands(let more, let consumed):
                commands += holdsExpiries ? more.map(HeldExpiry.holdingFields) : more
                rest = rest.dropFirst(consumed)
            case .end:
                hasFieldDeadlines = true
                let expiry = withAbsoluteExpiry("RESTORE", words, now)[2]
                return commands + (expiry == [48] ? [] : [[Array("PEXPIREAT".utf8), words[1], expiry]])
            case .incomplete, .tooLarge: return nil
            }
        }
        return nil
    }
}
