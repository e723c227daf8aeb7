import Primitives
import RESP

/// Streams. Sources: https://redis.io/docs/latest/commands/?group=stream and the behaviour of redis-server 7.0.15.
package enum StreamCommands {
    static var commands: [Command] {
        [
            Command(
                "xack",
                group: .stream,
                since: "5.0.0",
                arity: -4,
                flags: [.write, .fast],
                keys: [.key([.rw, .update])],
                summary: "Acknowledges entries of a consumer group."
            ) { (keys, call, reply) throws(CommandError) in try keys.xack(call, &reply) },
            Command(
                "xadd",
                group: .stream,
                since: "5.0.0",
                arity: -5,
                flags: [.write, .denyoom, .fast],
                tips: "nondeterministic_output",
                keys: [
                    .key([.rw, .update], notes: "UPDATE instead of INSERT because of the optional trimming feature")
                ],
                summary: "Appends an entry to a stream, making it if needed."
            ) { (keys, call, reply) throws(CommandError) in try keys.xadd(call, &reply) },
            Command(
                "xautoclaim",
                group: .stream,
                since: "6.2.0",
                arity: -6,
                flags: [.write, .fast],
                tips: "nondeterministic_output",
                keys: [.key([.rw, .delete])],
                summary: "Takes pending entries over, as if delivered to the consumer."
            ) { (keys, call, reply) throws(CommandError) in try keys.xautoclaim(call, &reply) },
            Command(
                "xclaim",
                group: .stream,
                since: "5.0.0",
                arity: -6,
                flags: [.write, .fast],
                tips: "nondeterministic_output",
                keys: [.key([.rw, .update])],
                summary: "Takes the given pending entries over, as if delivered to the consumer."
            ) { (keys, call, reply) throws(CommandError) in try keys.xclaim(call, &reply) },
            Command(
                "xdel",
                group: .stream,
                since: "5.0.0",
                arity: -3,
                flags: [.write, .fast],
                keys: [.key([.rw, .delete])],
                summary: "Removes entries by their IDs; returns how many."
            ) { (keys, call, reply) throws(CommandError) in try keys.xdel(call, &reply) },
            Command(
                "xgroup",
                group: .stream,
                since: "5.0.0",
                arity: -2,
                summary: "A container for consumer group commands.",
                subcommands: [
                    Command(
                        "xgroup|create",
                        since: "5.0.0",
                        arity: -5,
                        flags: [.write, .denyoom],
                        keys: [.key([.rw, .insert], at: 2)],
                        summary: "Create a consumer group."
                    ) { (keys, call, reply) throws(CommandError) in try keys.createGroup(call, &reply) },
                    Command(
                        "xgroup|createconsumer",
                        since: "6.2.0",
                        arity: 5,
                        flags: [.write, .denyoom],
                        keys: [.key([.rw, .insert], at: 2)],
                        summary: "Create a consumer in a consumer group."
                    ) { (keys, call, reply) throws(CommandError) in try keys.createConsumer(call, &reply) },
                    Command(
                        "xgroup|delconsumer",
                        since: "5.0.0",
                        arity: 5,
                        flags: [.write],
                        keys: [.key([.rw, .delete], at: 2)],
                        summary: "Delete a consumer from a consumer group."
                    ) { (keys, call, reply) throws(CommandError) in try keys.deleteConsumer(call, &reply) },
                    Command(
                        "xgroup|destroy",
                        since: "5.0.0",
                        arity: 4,
                        flags: [.write],
                        keys: [.key([.rw, .delete], at: 2)],
                        summary: "Destroy a consumer group."
                    ) { (keys, call, reply) throws(CommandError) in try keys.destroyGroup(call, &reply) },
                    .help("xgroup", since: "5.0.0") { (keys, call, reply) throws(CommandError) in
                        reply.help("XGROUP", StreamCommands.groupHelp)
                    },
                    Command(
                        "xgroup|setid",
                        since: "5.0.0",
                        arity: -5,
                        flags: [.write],
                        keys: [.key([.rw, .update], at: 2)],
                        summary: "Set a consumer group to an arbitrary last delivered ID value."
                    ) { (keys, call, reply) throws(CommandError) in try keys.setGroupID(call, &reply) },
                ]
            ),
            Command(
                "xinfo",
                group: .stream,
                since: "5.0.0",
                arity: -2,
                summary: "A container for commands that describe streams.",
                subcommands: [
                    Command(
                        "xinfo|consumers",
                        since: "5.0.0",
                        arity: 4,
                        flags: [.readonly],
                        tips: "nondeterministic_output",
                        keys: [.key([.ro, .access], at: 2)],
                        summary: "List the consumers in a consumer group"
                    ) { (keys, call, reply) throws(CommandError) in try keys.writeConsumers(call, &reply) },
                    Command(
                        "xinfo|groups",
                        since: "5.0.0",
                        arity: 3,
                        flags: [.readonly],
                        keys: [.key([.ro, .access], at: 2)],
                        summary: "List the consumer groups of a stream"
                    ) { (keys, call, reply) throws(CommandError) in try keys.writeGroups(call, &reply) },
                    .help("xinfo", since: "5.0.0") { (keys, call, reply) throws(CommandError) in
                        reply.help("XINFO", StreamCommands.infoHelp)
                    },
                    Command(
                        "xinfo|stream",
                        since: "5.0.0",
                        arity: -3,
                        flags: [.readonly],
                        keys: [.key([.ro, .access], at: 2)],
                        summary: "Get information about a stream"
                    ) { (keys, call, reply) throws(CommandError) in try keys.writeStream(call, &reply) },
                ]
            ),
            Command(
                "xlen",
                group: .stream,
                since: "5.0.0",
                arity: 2,
                flags: [.readonly, .fast],
                keys: [.key([.ro])],
                summary: "Returns the number of entries of a stream."
            ) { (keys, call, reply) throws(CommandError) in
                reply.integer(try keys.lookUp(StreamValue.self, call.database, call[1])?.length ?? 0)
            },
            Command(
                "xpending",
                group: .stream,
                since: "5.0.0",
                arity: -3,
                flags: [.readonly],
                tips: "nondeterministic_output",
                keys: [.key([.ro, .access])],
                summary: "Lists what a group's consumers have not acknowledged."
            ) { (keys, call, reply) throws(CommandError) in try keys.xpending(call, &reply) },
            Command(
                "xrange",
                group: .stream,
                since: "5.0.0",
                arity: -4,
                flags: [.readonly],
                keys: [.key([.ro, .access])],
                summary: "Returns the entries between two IDs."
            ) { (keys, call, reply) throws(CommandError) in try keys.xrange(call, reversed: false, &reply) },
            Command(
                "xread",
                group: .stream,
                since: "5.0.0",
                arity: -4,
                flags: [.readonly, .blocking],
                keys: [.streams([.ro, .access], from: 1)],
                summary: "Returns what is new in streams, or waits for it."
            ) { (keys, call, reply) throws(CommandError) in try keys.xread(call, &reply) },
            Command(
                "xreadgroup",
                group: .stream,
                since: "5.0.0",
                arity: -7,
                flags: [.write, .blocking],
                keys: [.streams([.ro, .access], from: 4)],
                summary: "Returns what is new or pending for a consumer."
            ) { (keys, call, reply) throws(CommandError) in try keys.xreadgroup(call, &reply) },
            Command(
                "xrevrange",
                group: .stream,
                since: "5.0.0",
                arity: -4,
                flags: [.readonly],
                keys: [.key([.ro, .access])],
                summary: "Returns the entries between two IDs, the greatest first."
            ) { (keys, call, reply) throws(CommandError) in try keys.xrange(call, reversed: true, &reply) },
            Command(
                "xsetid",
                group: .stream,
                since: "5.0.0",
                arity: -3,
                flags: [.write, .denyoom, .fast],
                keys: [.key([.rw, .update])],
                summary: "Sets a stream's last ID; for replication."
            ) { (keys, call, reply) throws(CommandError) in try keys.xsetid(call, &reply) },
            Command(
                "xtrim",
                group: .stream,
                since: "5.0.0",
                arity: -4,
                flags: [.write],
                tips: "nondeterministic_output",
                keys: [.key([.rw, .delete])],
                summary: "Removes entries from the beginning of a stream."
            ) { (keys, call, reply) throws(CommandError) in try keys.xtrim(call, &reply) },
        ]
    }

    static func wrongArguments(_ call: Call) -> CommandError {
        let name = String(decoding: call[0], as: UTF8.self).uppercased()
        let word = String(decoding: call[1].prefix(128), as: UTF8.self)
        return .message("ERR unknown subcommand or wrong number of arguments for '\(word)'. Try \(name) HELP.")
    }

    /// The maximum size of an entry's fields and values in bytes. It is the same in Redis, where the lengths in a node
    /// have 32 bits.
    static let entryBytesMax = 1 << 30
}

// MARK: Arguments

extension Call {
    private static let invalidID = CommandError.message("ERR Invalid stream ID specified as stream command argument")

    /// Returns true if the argument is this single byte.
    func isByte(_ index: Int, _ byte: Unicode.Scalar) -> Bool {
        arguments[index].count == 1 && arguments[index][0] == UInt8(ascii: byte)
    }

    /// Parses an ID. `-` and `+` are not allowed.
    func streamID(_ index: Int) throws(CommandError) -> StreamID {
        guard let id = StreamID(arguments[index]) else { throw Call.invalidID }
        return id
    }

    /// Parses an ID, or `-` and `+` for the smallest and the greatest one.
    func streamBound(_ index: Int, missingSequence: UInt64 = 0) throws(CommandError) -> StreamID {
        if isByte(index, "-") { return .zero }
        if isByte(index, "+") { return .max }
        guard let id = StreamID(arguments[index], missingSequence: missingSequence) else { throw Call.invalidID }
        return id
    }

    /// Parses the start of an interval. With a `(` in front, the interval begins after the ID.
    func intervalStart(_ index: Int) throws(CommandError) -> StreamID {
        guard let id = try exclusiveID(index, missingSequence: 0) else { return try streamBound(index) }
        guard let next = id.next else { throw .message("ERR invalid start ID for the interval") }
        return next
    }

    /// Parses the end of an interval. With a `(` in front, the interval ends before the ID.
    func intervalEnd(_ index: Int) throws(CommandError) -> StreamID {
        guard let id = try exclusiveID(index, missingSequence: .max) else {
            return try streamBound(index, missingSequence: .max)
        }
        guard let previous = id.previous else { throw .message("ERR invalid end ID for the interval") }
        return previous
    }

    private func exclusiveID(_ index: Int, missingSequence: UInt64) throws(CommandError) -> StreamID? {
        guard arguments[index].count > 1, arguments[index][0] == UInt8(ascii: "(") else { return nil }
        guard let id = StreamID(arguments[index].dropFirst(), missingSequence: missingSequence) else {
            throw Call.invalidID
        }
        return id
    }

    func text(_ index: Int) -> String { String(decoding: arguments[index], as: UTF8.self) }
}

/// The ID that XADD asks for.
private enum NewID {
    case automatic
    case milliseconds(UInt64)
    case given(StreamID)

    /// Returns an ID that is greater than `last`, or nil if that is not possible.
    func after(_ last: StreamID, now: Int64) -> StreamID? {
        switch self {
        case .automatic:
            let ms = UInt64(max(now, 0))
            return ms > last.ms ? StreamID(ms, 0) : last.next
        case .milliseconds(let ms):
            if ms == last.ms { return last.seq < .max ? StreamID(ms, last.seq + 1) : nil }
            return ms > last.ms ? StreamID(ms, 0) : nil
        case .given(let id): return id > last ? id : nil
        }
    }
}

/// The options of XADD and XTRIM.
private struct StreamOptions {
    var trim: StreamValue.Trim?
    var createsStream = true
    var id = NewID.automatic
    /// The index of the first argument that is not an option.
    var end = 2

    init(_ call: Call, isAdd: Bool, _ configuration: KeyspaceConfiguration, level: UInt16) throws(CommandError) {
        var limit: Int64?
        var policy: ReferencePolicy?
        loop: while end < call.count {
            let isLast = end + 1 == call.count
            switch call {
            case _ where isAdd && call.isByte(end, "*"):
                break loop
            case _ where !isLast && (call.isWord(end, "maxlen") || call.isWord(end, "minid")):
                try readTrim(call)
            case _ where !isLast && call.isWord(end, "limit"):
                let given = try call.integer(end + 1)
                if given < 0 { throw .message("ERR The LIMIT argument must be >= 0.") }
                limit = given
                end += 2
            case _ where isAdd && call.isWord(end, "nomkstream"):
                createsStream = false
                end += 1
            case _ where level >= FeatureLevel.redis8Commands && policy == nil && ReferencePolicy(call[end]) != nil:
                policy = ReferencePolicy(call[end])
                end += 1
            case _ where isAdd:
                try readID(call)
                break loop
            default: throw .syntax
            }
        }
        guard trim != nil else {
            if limit ?? 0 != 0 {
                throw .message("ERR syntax error, LIMIT cannot be used without specifying a trimming strategy")
            }
            if isAdd { return }
            throw .message("ERR syntax error, XTRIM must be called with a trimming strategy")
        }
        trim?.policy = policy ?? .keep
        let isApproximate = trim?.isApproximate ?? false
        if let limit {
            guard isApproximate else {
                throw .message("ERR syntax error, LIMIT cannot be used without the special ~ option")
            }
            trim?.limit = limit
        } else if isApproximate {
            // At most a hundred nodes are removed at once.
            let entries = min(configuration.streamNodeMaxEntries, 10_000) * 100
            trim?.limit = entries > 0 ? min(entries, 1_000_000) : 10_000
        }
    }

    private mutating func readTrim(_ call: Call) throws(CommandError) {
        if trim != nil {
            throw .message("ERR syntax error, MAXLEN and MINID options at the same time are not compatible")
        }
        let isLength = call.isWord(end, "maxlen")
        var isApproximate = false
        if end + 2 < call.count, call.isByte(end + 1, "~") || call.isByte(end + 1, "=") {
            isApproximate = call.isByte(end + 1, "~")
            end += 1
        }
        if isLength {
            let length = try call.integer(end + 1)
            if length < 0 { throw .message("ERR The MAXLEN argument must be >= 0.") }
            trim = StreamValue.Trim(bound: .length(length), isApproximate: isApproximate)
        } else {
            trim = StreamValue.Trim(bound: .id(try call.streamID(end + 1)), isApproximate: isApproximate)
        }
        end += 2
    }

    private mutating func readID(_ call: Call) throws(CommandError) {
        if call[end].count < 128, call[end].last == UInt8(ascii: "*"),
            call[end].dropLast().last == UInt8(ascii: "-"), let ms = StreamID.number(call[end].dropLast(2))
        {
            id = .milliseconds(ms)
        } else {
            id = .given(try call.streamID(end))
        }
    }
}

// MARK: Entries

extension Keyspace {
    mutating func xadd(_ call: Call, _ reply: inout RESPWriter) throws(CommandError) {
        let options = try StreamOptions(call, isAdd: true, configuration, level: level)
        let fields = options.end + 1
        guard call.count - fields >= 2, (call.count - fields) % 2 == 0 else {
            throw .message("ERR wrong number of arguments for 'xadd' command")
        }
        if case .given(.zero) = options.id {
            throw .message("ERR The ID specified in XADD must be greater than 0-0")
        }
        let words = call.arguments.part(fields...)
        let size = words.reduce(0) { $0 + $1.count }
        let added = try modify(StreamValue.self, call, call[1], creating: options.createsStream) {
            (stream, keys) throws(CommandError) -> (id: StreamID, trimmed: Int) in
            if stream.lastID == .max {
                throw .message("ERR The stream has exhausted the last possible ID, unable to add more items")
            }
            guard let id = options.id.after(stream.lastID, now: keys.now) else {
                throw .message("ERR The ID specified in XADD is equal or smaller than the target stream top item")
            }
            guard size <= StreamCommands.entryBytesMax else {
                throw .message("ERR Elements are too large to be stored")
            }
            stream.append(id, words, keys.streamConfiguration)
            return (id, options.trim.map { stream.trim($0) } ?? 0)
        }
        guard let added else { return reply.null() }
        touch(call.database, call[1])
        notify(.stream, "xadd", call.database, call[1])
        if added.trimmed > 0 { notify(.stream, "xtrim", call.database, call[1]) }
        reply.bulk(added.id)
    }

    mutating func xtrim(_ call: Call, _ reply: inout RESPWriter) throws(CommandError) {
        let options = try StreamOptions(call, isAdd: false, configuration, level: level)
        let trimmed = try modify(StreamValue.self, call, call[1], creating: false) {
            (stream, _) throws(CommandError) -> Int in options.trim.map { stream.trim($0) } ?? 0
        }
        if let trimmed, trimmed > 0 {
            touch(call.database, call[1])
            notify(.stream, "xtrim", call.database, call[1])
        }
        reply.integer(trimmed ?? 0)
    }

    mutating func xdel(_ call: Call, _ reply: inout RESPWriter) throws(CommandError) {
        let removed = try modify(StreamValue.self, call, call[1], creating: false) {
            (stream, _) throws(CommandError) -> Int in
            // All or nothing: if one ID is invalid, the stream does not change.
            var ids: [StreamID] = []
            for index in 2..<call.count { ids.append(try call.streamID(index)) }
            return ids.reduce(0) { $0 + (stream.remove($1) ? 1 : 0) }
        }
        if let removed, removed > 0 {
            touch(call.database, call[1])
            notify(.stream, "xdel", call.database, call[1])
        }
        reply.integer(removed ?? 0)
    }

    mutating func xsetid(_ call: Call, _ reply: inout RESPWriter) throws(CommandError) {
        let id = try call.streamID(2)
        var added: Int64?
        var deleted = StreamID.zero
        var index = 3
        while index < call.count {
            guard index + 1 < call.count else { throw .syntax }
            if call.isWord(index, "entriesadded") {
                let given = try call.integer(index + 1)
                if given < 0 { throw .message("ERR entries_added must be positive") }
                added = given
            } else if call.isWord(index, "maxdeletedid") {
                deleted = try call.streamID(index + 1)
                if id < deleted {
                    throw .message("ERR The ID specified in XSETID is smaller than the provided max_deleted_entry_id")
                }
            } else {
                throw .syntax
            }
            index += 2
        }
        let found = try modify(StreamValue.self, call, call[1], creating: false) {
            (stream, keys) throws(CommandError) -> Bool in
            // Otherwise XADD could use the ID of a deleted entry again.
            if keys.hasRedis8Commands, id < stream.maxDeletedID {
                throw .message("ERR The ID specified in XSETID is smaller than current max_deleted_entry_id")
            }
            if let last = stream.lastEntryID {
                if id < last {
                    throw .message("ERR The ID specified in XSETID is smaller than the target stream top item")
                }
                if let added, added < stream.length {
                    throw .message(
                        "ERR The entries_added specified in XSETID is smaller than the target stream length"
                    )
                }
            }
            stream.lastID = id
            if let added { stream.entriesAdded = added }
            if deleted != .zero { stream.maxDeletedID = deleted }
            return true
        }
        guard found != nil else { throw .noSuchKey }
        notify(.stream, "xsetid", call.database, call[1])
        reply.ok()
    }

    mutating func xrange(_ call: Call, reversed: Bool, _ reply: inout RESPWriter) throws(CommandError) {
        let start = try call.intervalStart(reversed ? 3 : 2)
        let end = try call.intervalEnd(reversed ? 2 : 3)
        var count = Int64.max
        var index = 4
        while index < call.count {
            guard call.isWord(index, "count"), index + 1 < call.count else { throw .syntax }
            count = max(0, try call.integer(index + 1))
            index += 2
        }
        guard let stream = try lookUp(StreamValue.self, call.database, call[1]) else { return reply.array(0) }
        if count == 0 { return reply.nullArray() }
        stream.writeEntries(from: start, to: end, limit: count, reversed: reversed, &reply)
    }
}

extension StreamValue {
    /// Writes an entry: its ID and the array of its fields and values.
    static func write(_ id: StreamID, _ entry: [UInt8], _ reply: inout RESPWriter) {
        reply.array(2)
        reply.bulk(id)
        reply.raw(entry)
    }

    static func write(_ entry: StreamNode.Entry, _ reply: inout RESPWriter) {
        reply.array(2)
        reply.bulk(entry.id)
        entry.appendReply(to: &reply)
    }

    /// Writes an array of the entries between two IDs, both included, but at most `limit` entries.
    ///
    /// - Parameter size: no further entry is written once the reply has this many bytes.
    @discardableResult
    func writeEntries(
        from start: StreamID,
        to end: StreamID = .max,
        limit: Int64,
        size: Int = .max,
        reversed: Bool = false,
        _ reply: inout RESPWriter
    ) -> Int {
        let mark = reply.count
        var written = 0
        if limit > 0 {
            forEach(from: start, to: end, reversed: reversed) { entry in
                StreamValue.write(entry, &reply)
                written += 1
                return written < limit && reply.count < size && !reply.isOverflowed
            }
        }
        reply.insertArray(written, at: mark)
        return written
    }
}
