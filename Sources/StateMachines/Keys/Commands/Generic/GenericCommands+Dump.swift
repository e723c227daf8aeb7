import Primitives
import RESP

extension Keyspace {
    mutating func dumpKey(_ call: Call, _ reply: inout RESPWriter) {
        guard let value = lookUp(call.database, call[1]) else { return reply.null() }
        reply.bulk(RedisDump.encode(value.live(at: now)))
    }

    /// RESTORE key ttl payload [REPLACE] [ABSTTL] [IDLETIME seconds] [FREQ frequency]
    mutating func restoreKey(_ call: Call, _ reply: inout RESPWriter) throws(CommandError) {
        var replaces = false
        var isAbsolute = false
        var idle: Int64?
        var frequency: Int64?
        var index = 4
        while index < call.count {
            if call.isWord(index, "replace") {
                replaces = true
            } else if call.isWord(index, "absttl") {
                isAbsolute = true
            } else if call.isWord(index, "idletime"), index + 1 < call.count, frequency == nil {
                idle = try call.integer(index + 1)
                if let idle, idle < 0 { throw .message("ERR Invalid IDLETIME value, must be >= 0") }
                index += 1
            } else if call.isWord(index, "freq"), index + 1 < call.count, idle == nil {
                let count = try call.integer(index + 1)
                guard (0...255).contains(count) else {
                    throw .message("ERR Invalid FREQ value, must be >= 0 and <= 255")
                }
                frequency = count
                index += 1
            } else {
                throw .syntax
            }
            index += 1
        }
        let database = call.database
        let key = call[1]
        expireIfDue(database, key)
        if !replaces, exists(database, key) { throw .message("BUSYKEY Target key name already exists.") }
        let time = try call.integer(2)
        guard time >= 0 else { throw .message("ERR Invalid TTL value, must be >= 0") }
        guard RedisDump.isIntact(call[3].owned, level: level) else {
            throw .message("ERR DUMP payload version or checksum are wrong")
        }
        let value = try RedisDump.decode(call[3].owned, streamConfiguration, seed: containerSeed, level: level)
        let isRemoved = remove(database, key)
        let (deadline, overflow) = time.addingReportingOverflow(isAbsolute || time == 0 ? 0 : now)
        if deadline != 0, overflow || deadline <= now {
            if isRemoved { notify(.generic, "del", database, key) }
            return reply.ok()
        }
        store(database, key, value.packed(within: packing) ?? value, expiresAt: deadline)
        if let slot = slot(database, key) {
            switch usedNow {
            case .time(let now):
                if let idle { databases[database].objects[slot].note(UInt32(clamping: Int64(now) &- idle)) }
            case .firstOf:
                guard let frequency else { break }
                let field = UseFrequency(count: UInt8(frequency), now: now).field
                databases[database].objects[slot].note(field)
            }
        }
        notify(.generic, "restore", database, key)
        reply.ok()
    }
}
