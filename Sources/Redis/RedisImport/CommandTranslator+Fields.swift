import Keys
import Primitives

/// Hash field expiry commands. Source: t_hash.c of Redis 7.4 and 8.
extension CommandTranslator {
    /// Sets fields but keeps their expiry times, which HSET would clear.
    private static let keepingWriter = """
        for i = 1, #ARGV, 2 do
          local time = redis.call('HPEXPIRETIME', KEYS[1], 'FIELDS', 1, ARGV[i])[1]
          redis.call('HSET', KEYS[1], ARGV[i], ARGV[i + 1])
          if time > 0 then redis.call('HPEXPIREAT', KEYS[1], time, 'FIELDS', 1, ARGV[i]) end
        end
        """

    private static let units = ["HEXPIRE": "EX", "HPEXPIRE": "PX", "HEXPIREAT": "EXAT", "HPEXPIREAT": "PXAT"]

    /// Returns a command of the HEXPIRE family, HSETEX or HGETEX as commands that nodes know, or nil if it is malformed
    /// or too large.
    ///
    /// Conditions are left out: the source has checked them, and names only the fields that have met them. Here they
    /// could compare a real time with one that is held back.
    mutating func fieldCommands(_ name: String, _ words: [[UInt8]], _ now: Int64) -> [[[UInt8]]]? {
        let options = words.dropFirst(2).prefix { CommandTranslator.upper($0) != "FIELDS" }
        let content = words.dropFirst(options.endIndex + 2)
        guard !content.isEmpty, words.allSatisfy({ $0.count <= limit }) else { return nil }
        let key = words[1]
        let optionNames = options.map(CommandTranslator.upper)
        var commands: [[[UInt8]]] = []
        var fields = Array(content)
        if name == "HSETEX" {
            guard fields.count % 2 == 0 else { return nil }
            let keeps = optionNames.contains("KEEPTTL")
            let head = keeps ? ["EVAL", CommandTranslator.keepingWriter, "1"] : ["HSET"]
            commands.append(head.map { Array($0.utf8) } + [key] + fields)
            fields = stride(from: 0, to: fields.count, by: 2).map { fields[$0] }
        }
        let tail = [Array("FIELDS".utf8), Decimal.bytes(of: Int64(fields.count))] + fields
        if name == "HGETEX", optionNames.contains("PERSIST") { commands.append([Array("HPERSIST".utf8), key] + tail) }

        var time = CommandTranslator.units[name].flatMap { unit in options.first.map { (unit, $0) } }
        if time == nil, let place = optionNames.firstIndex(where: CommandTranslator.units.values.contains),
            place + 1 < options.count
        {
            time = (optionNames[place], options[options.startIndex + place + 1])
        }
        if let (unit, text) = time {
            guard let deadline = milliseconds(text, unit.hasPrefix("P"), unit.hasSuffix("AT"), now, .fields) else {
                return nil
            }
            hasFieldDeadlines = true
            commands.append([Array("HPEXPIREAT".utf8), key, deadline] + tail)
        }
        return commands
    }

    /// Splits a RESTORE of a hash with expiring fields into commands whose expiry times can be held back. Returns nil
    /// for other values.
    mutating func restoringCommands(_ words: [[UInt8]], _ now: Int64) -> [[[UInt8]]]? {
        guard words.count > 3, let type = words[3].first, RDBLayout.hasDeadlines(type) else { return nil }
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
