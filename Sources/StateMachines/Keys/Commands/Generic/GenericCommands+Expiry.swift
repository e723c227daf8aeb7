import Primitives
import RESP

extension Keyspace {
    /// EXPIRE and related commands: `key time [NX|XX|GT|LT]`. A time in the past deletes the key.
    mutating func expire(
        _ call: Call,
        _ unit: TimeUnit,
        isAbsolute: Bool,
        _ name: String,
        _ reply: inout RESPWriter
    ) throws(CommandError) {
        let conditions = try ExpiryConditions(call.arguments.part(3...))
        let value = try call.integer(2)
        let (time, overflow) = value.multipliedReportingOverflow(by: unit == .seconds ? 1000 : 1)
        let (deadline, carry) = time.addingReportingOverflow(isAbsolute ? 0 : now)
        guard !overflow, !carry else { throw .message("ERR invalid expire time in '\(name)' command") }

        let database = call.database
        let key = call[1]
        guard let slot = expireIfDue(database, key),
            call.count == 3 || conditions.allow(deadline, instead: databases[database].object(at: slot).expiresAt)
        else { return reply.integer(0) }
        if deadline <= now {
            deleteIfLive(database, key)
        } else {
            setDeadline(database, key, slot, deadline)
            touch(database, key, at: slot)
            notify(.generic, "expire", database, key)
        }
        reply.integer(1)
    }

    mutating func timeToLive(_ call: Call, _ unit: TimeUnit, isAbsolute: Bool, _ reply: inout RESPWriter) {
        guard let slot = lookUpSlot(call.database, call[1], touches: false) else { return reply.integer(-2) }
        let deadline = databases[call.database].object(at: slot).expiresAt
        if deadline == 0 { return reply.integer(-1) }
        let time = isAbsolute ? deadline : max(0, deadline - now)
        reply.integer(unit == .milliseconds ? time : time / 1000 + (time % 1000 >= 500 ? 1 : 0))
    }

    mutating func persist(_ call: Call, _ reply: inout RESPWriter) {
        expireIfDue(call.database, call[1])
        guard let slot = slot(call.database, call[1]), databases[call.database].objects[slot].expiresAt != 0 else {
            return reply.integer(0)
        }
        setDeadline(call.database, call[1], slot, 0)
        touch(call.database, call[1])
        notify(.generic, "persist", call.database, call[1])
        reply.integer(1)
    }
}

/// The conditions NX, XX, GT and LT of EXPIRE and HEXPIRE.
struct ExpiryConditions {
    private var ifNone = false
    private var ifSome = false
    private var ifGreater = false
    private var ifLess = false

    init(_ words: some Sequence<BorrowedBytes>) throws(CommandError) {
        for word in words where !add(word) { throw ExpiryConditions.unsupported(word) }
        if ifNone, ifSome || ifGreater || ifLess {
            throw .message("ERR NX and XX, GT or LT options at the same time are not compatible")
        }
        if ifGreater, ifLess { throw .message("ERR GT and LT options at the same time are not compatible") }
    }

    static func unsupported(_ word: BorrowedBytes) -> CommandError {
        .message("ERR Unsupported option \(String(decoding: word, as: UTF8.self))")
    }

    /// Returns nil if the word is not a condition.
    init?(word: BorrowedBytes) {
        guard add(word) else { return nil }
    }

    /// Returns false if the word is not a condition.
    private mutating func add(_ word: BorrowedBytes) -> Bool {
        switch word {
        case _ where Call.equals(word, "nx"): ifNone = true
        case _ where Call.equals(word, "xx"): ifSome = true
        case _ where Call.equals(word, "gt"): ifGreater = true
        case _ where Call.equals(word, "lt"): ifLess = true
        default: return false
        }
        return true
    }

    /// `old` is 0 if the key never expires, which counts as later than any time.
    func allow(_ new: Int64, instead old: Int64) -> Bool {
        if ifNone, old != 0 { return false }
        if ifSome, old == 0 { return false }
        if ifGreater, old == 0 || new <= old { return false }
        if ifLess, old != 0, new >= old { return false }
        return true
    }
}
