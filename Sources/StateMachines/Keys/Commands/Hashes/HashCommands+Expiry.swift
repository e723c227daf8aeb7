import Primitives
import RESP

/// Deadlines of fields. Source: https://redis.io/docs/latest/commands/hexpire/ and the tests of Redis 7.4.
extension HashCommands {
    static var expiryCommands: [Command] {
        [
            expire("hexpire", .seconds, isAbsolute: false, "Sets the times to live of fields in seconds."),
            expire("hpexpire", .milliseconds, isAbsolute: false, "Sets the times to live of fields in milliseconds."),
            expire("hexpireat", .seconds, isAbsolute: true, "Sets when fields expire, in Unix seconds."),
            expire("hpexpireat", .milliseconds, isAbsolute: true, "Sets when fields expire, in Unix milliseconds."),
            time("httl", .seconds, isAbsolute: false, "Returns the times to live of fields in seconds."),
            time("hpttl", .milliseconds, isAbsolute: false, "Returns the times to live of fields in milliseconds."),
            time("hexpiretime", .seconds, isAbsolute: true, "Tells when fields expire, in Unix seconds."),
            time("hpexpiretime", .milliseconds, isAbsolute: true, "Tells when fields expire, in Unix milliseconds."),
            Command(
                "hpersist",
                group: .hash,
                since: "7.4.0",
                arity: -5,
                flags: [.write, .fast],
                keys: [.key([.rw, .update])],
                summary: "Lets fields stay that would expire.",
                level: FeatureLevel.fieldExpiry
            ) { (keys, call, reply) throws(CommandError) in try keys.persistFields(call, &reply) },
        ]
    }

    private static func expire(_ name: String, _ unit: TimeUnit, isAbsolute: Bool, _ summary: String) -> Command {
        Command(
            name,
            group: .hash,
            since: "7.4.0",
            arity: -6,
            flags: [.write, .denyoom, .fast],
            keys: [.key([.rw, .update])],
            summary: summary,
            level: FeatureLevel.fieldExpiry
        ) { (keys, call, reply) throws(CommandError) in
            try keys.setFieldDeadlines(call, unit, isAbsolute: isAbsolute, name, &reply)
        }
    }

    private static func time(_ name: String, _ unit: TimeUnit, isAbsolute: Bool, _ summary: String) -> Command {
        Command(
            name,
            group: .hash,
            since: "7.4.0",
            arity: -5,
            flags: [.readonly, .fast],
            keys: [.key([.ro, .access])],
            summary: summary,
            level: FeatureLevel.fieldExpiry
        ) { (keys, call, reply) throws(CommandError) in
            try keys.fieldDeadlines(call, unit, isAbsolute: isAbsolute, &reply)
        }
    }
}

extension Keyspace {
    /// `key time [NX|XX|GT|LT] FIELDS count field …`. A time in the past deletes the fields.
    fileprivate mutating func setFieldDeadlines(
        _ call: Call,
        _ unit: TimeUnit,
        isAbsolute: Bool,
        _ name: String,
        _ reply: inout RESPWriter
    ) throws(CommandError) {
        _ = try peek(HashValue.self, call.database, call[1])
        if !hasRedis8Commands, try call.integer(2) < 0 { throw .message("ERR invalid expire time, must be >= 0") }
        let time = ExpiryTime(text: call[2], unit: unit, isAbsolute: isAbsolute)
        let deadline = try time.fieldDeadline(now, name, level: level)
        let (conditions, fields) = try conditionsAndFields(call)
        let outcomes = try modify(HashValue.self, call, call[1], creating: false) { hash, keys in
            let isPast = deadline <= keys.now
            let outcomes = fields.map { field -> FieldOutcome in
                guard hash[field] != nil else { return .missing }
                if let conditions, !conditions.allow(deadline, instead: hash.deadline(of: field)) { return .refused }
                if isPast { _ = hash.remove(field) } else { hash.setDeadline(of: field, deadline) }
                return isPast ? .deleted : .done
            }
            if outcomes.contains(isPast ? .deleted : .done) {
                keys.touch(call.database, call[1])
                keys.notify(.hash, isPast ? "hdel" : "hexpire", call.database, call[1])
            }
            return outcomes
        }
        reply.outcomes(outcomes, fields.count)
    }

    private func conditionsAndFields(_ call: Call) throws(CommandError) -> (ExpiryConditions?, Arguments) {
        guard hasRedis8Commands else {
            let conditions = ExpiryConditions(word: call[3])
            let countError = "ERR Parameter `numFields` should be greater than 0"
            return (conditions, try call.trailingFields(from: conditions == nil ? 3 : 4, countError: countError))
        }
        var words: [BorrowedBytes] = []
        let fields = try call.fields(from: 3) { (index) throws(CommandError) in
            guard ExpiryConditions(word: call[index]) != nil else { throw ExpiryConditions.unsupported(call[index]) }
            words.append(call[index])
        }
        return (try ExpiryConditions(words), fields)
    }

    private func fieldsAfterKey(_ call: Call) throws(CommandError) -> Arguments {
        if hasRedis8Commands { try call.fields(from: 2) } else { try call.trailingFields(from: 2) }
    }

    /// HPERSIST key FIELDS count field …
    fileprivate mutating func persistFields(_ call: Call, _ reply: inout RESPWriter) throws(CommandError) {
        _ = try peek(HashValue.self, call.database, call[1])
        let fields = try fieldsAfterKey(call)
        let outcomes = try modify(HashValue.self, call, call[1], creating: false) { hash, keys in
            let outcomes = fields.map { field -> FieldOutcome in
                guard hash[field] != nil else { return .missing }
                guard hash.deadline(of: field) != 0 else { return .permanent }
                hash.setDeadline(of: field, 0)
                return .done
            }
            if outcomes.contains(.done) {
                keys.touch(call.database, call[1])
                keys.notify(.hash, "hpersist", call.database, call[1])
            }
            return outcomes
        }
        reply.outcomes(outcomes, fields.count)
    }

    /// `key FIELDS count field …`
    fileprivate mutating func fieldDeadlines(
        _ call: Call,
        _ unit: TimeUnit,
        isAbsolute: Bool,
        _ reply: inout RESPWriter
    ) throws(CommandError) {
        let hash = try hash(call)
        let fields = try fieldsAfterKey(call)
        reply.array(fields.count)
        for field in fields {
            guard let hash, hash[field] != nil else {
                reply.integer(FieldOutcome.missing.rawValue)
                continue
            }
            let deadline = hash.deadline(of: field)
            guard deadline != 0 else {
                reply.integer(FieldOutcome.permanent.rawValue)
                continue
            }
            let time = isAbsolute ? deadline : deadline - now
            reply.integer(unit == .milliseconds ? time : (time + 999) / 1000)
        }
    }
}

/// What these commands reply for each field.
private enum FieldOutcome: Int {
    case missing = -2
    /// The field has no deadline.
    case permanent = -1
    /// A condition (NX, XX, GT, LT) is not met.
    case refused = 0
    case done = 1
    /// The field is deleted, because the deadline is in the past.
    case deleted = 2
}

extension RESPWriter {
    /// Writes an outcome for each field. Nil means that there is no such hash.
    fileprivate mutating func outcomes(_ outcomes: [FieldOutcome]?, _ count: Int) {
        array(count)
        for outcome in outcomes ?? Array(repeating: .missing, count: count) { integer(outcome.rawValue) }
    }
}

extension Call {
    /// Reads `FIELDS count field …`, with which the call ends, by the rules of Redis 7.4.
    fileprivate func trailingFields(
        from index: Int,
        countError: String = "ERR Number of fields must be a positive integer"
    ) throws(CommandError) -> Arguments {
        guard isWord(index, "fields") else {
            throw .message("ERR Mandatory argument FIELDS is missing or not at the right position")
        }
        guard index + 1 < count, let number = Decimal.integer(arguments[index + 1]), number > 0 else {
            throw .message(countError)
        }
        guard number == count - index - 2 else {
            throw .message("ERR The `numfields` parameter must match the number of arguments")
        }
        return arguments.part((index + 2)...)
    }
}
