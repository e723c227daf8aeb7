import Primitives
import RESP

/// The arguments of XREAD and XREADGROUP.
private struct ReadOptions {
    var count: Int64 = 0
    /// MAXCOUNT: how many entries the reply may have, over all streams.
    var maxCount = Int64.max
    /// MAXSIZE: no entry is added to a reply that has this many bytes, except for the first.
    var maxSize = Int.max
    /// Milliseconds since 1970; 0: waits for ever; nil: does not wait.
    var deadline: Int64?
    /// The index of the argument of BLOCK.
    var timeoutIndex = 0
    /// CLAIM: pending entries that have been idle for this many milliseconds are delivered before new ones.
    var minimumIdle: Int64?
    var isNoAck = false
    var group: BorrowedBytes?
    var consumer = BorrowedBytes.nothing
    /// The indices of the keys. The ID for a key is `keys.count` arguments later.
    var keys = 0..<0

    /// The number of entries for a reader that had to wait and gave no count.
    static let countAfterWait: Int64 = 1000
    /// The least number of milliseconds before a waiting reader looks for idle entries again. That takes a log entry.
    static let claimInterval: Int64 = 100

    init(_ call: Call, isGroup: Bool, now: Int64, level: UInt16) throws(CommandError) {
        var index = 1
        loop: while index < call.count {
            let more = call.count - index - 1
            switch call {
            case _ where call.isWord(index, "block") && more > 0:
                deadline = try ReadOptions.deadline(call[index + 1], now)
                timeoutIndex = index + 1
                index += 2
            case _ where call.isWord(index, "count") && more > 0:
                count = max(0, try call.integer(index + 1))
                index += 2
            case _ where call.isWord(index, "maxcount") && more > 0 && level >= FeatureLevel.redis810Commands:
                maxCount = try call.integer(index + 1, in: 1...Int64.max, else: "MAXCOUNT must be a positive integer")
                index += 2
            case _ where call.isWord(index, "maxsize") && more > 0 && level >= FeatureLevel.redis810Commands:
                maxSize = Int(
                    try call.integer(index + 1, in: 1...Int64.max, else: "MAXSIZE must be a positive integer")
                )
                index += 2
            case _ where call.isWord(index, "streams") && more > 0:
                guard more % 2 == 0 else {
                    var name = "XREAD"
                    var id = "$"
                    if level >= FeatureLevel.redis8Commands {
                        (name, id) = isGroup ? ("'xreadgroup'", ">") : ("'xread'", "$")
                    }
                    throw .message(
                        "ERR Unbalanced \(name) list of streams: for each stream key an ID or '\(id)' "
                            + "must be specified."
                    )
                }
                keys = (index + 1)..<(index + 1 + more / 2)
                break loop
            case _ where call.isWord(index, "group") && more > 1:
                guard isGroup else { throw ReadOptions.onlyGroups("GROUP") }
                group = call[index + 1]
                consumer = call[index + 2]
                index += 3
            case _ where call.isWord(index, "claim") && more > 0 && level >= FeatureLevel.redis8Commands:
                guard isGroup else { throw ReadOptions.onlyGroups("CLAIM") }
                minimumIdle = try call.integer(
                    index + 1,
                    in: 0...Int64.max,
                    else: "min-idle-time must be a positive integer"
                )
                index += 2
            case _ where call.isWord(index, "noack"):
                guard isGroup else { throw ReadOptions.onlyGroups("NOACK") }
                isNoAck = true
                index += 1
            default: throw .syntax
            }
        }
        if keys.isEmpty { throw .syntax }
        if maxCount < count { throw .message("ERR MAXCOUNT must be greater than or equal to COUNT") }
        if isGroup, group == nil { throw .message("ERR Missing GROUP option for XREADGROUP") }
        if call.isRetry, count == 0 { count = ReadOptions.countAfterWait }
    }

    private static func onlyGroups(_ option: String) -> CommandError {
        .message("ERR The \(option) option is only supported by XREADGROUP. You called XREAD instead.")
    }

    private static func deadline(_ text: BorrowedBytes, _ now: Int64) throws(CommandError) -> Int64 {
        guard let milliseconds = Decimal.integer(text) else {
            throw .message("ERR timeout is not an integer or out of range")
        }
        if milliseconds < 0 { throw .message("ERR timeout is negative") }
        if milliseconds == 0 { return 0 }
        let (deadline, overflow) = now.addingReportingOverflow(milliseconds)
        if overflow { throw .message("ERR timeout is out of range") }
        return deadline
    }

    /// How many entries the next stream may add to a reply that has `entries` so far.
    func limit(after entries: Int, _ reply: RESPWriter) -> Int64 {
        entries > 0 && reply.count >= maxSize ? 0 : min(count == 0 ? .max : count, maxCount - Int64(entries))
    }
}

extension StreamCommands {
    /// Returns the indices of the keys of XREAD or XREADGROUP, or nil if there are none.
    package static func readKeys(_ arguments: [[UInt8]]) -> Range<Int>? {
        var index = 1
        while index < arguments.count {
            let word = arguments[index]
            if Call.equals(word, "block") || Call.equals(word, "count") || Call.equals(word, "claim") {
                index += 2
            } else if Call.equals(word, "maxcount") || Call.equals(word, "maxsize") {
                index += 2
            } else if Call.equals(word, "group") {
                index += 3
            } else if Call.equals(word, "noack") {
                index += 1
            } else if Call.equals(word, "streams") {
                let count = arguments.count - index - 1
                return count > 0 && count % 2 == 0 ? (index + 1)..<(index + 1 + count / 2) : nil
            } else {
                return nil
            }
        }
        return nil
    }
}

extension Keyspace {
    mutating func xread(_ call: Call, _ reply: inout RESPWriter) throws(CommandError) {
        let options = try ReadOptions(call, isGroup: false, now: now, level: level)
        // If the command has to wait, `$` is replaced by the current last ID.
        var replaced: [Int: [UInt8]] = [:]
        var body = reply.makePart()
        var served = 0
        var entries = 0
        var places: [(stream: StreamValue?, after: StreamID)] = []
        for index in options.keys {
            // As in Redis 7.2. This also applies if the command had to wait, and another of its keys got another type
            // meanwhile.
            let stream = try lookUp(StreamValue.self, call.database, call[index])
            let place = index + options.keys.count
            if hasRedis8Commands, call.isByte(place, "+") {
                places.append((stream, stream?.lastEntryID?.previous ?? .zero))
            } else if call.isByte(place, "$") {
                let last = stream?.lastID ?? .zero
                replaced[place] = Array(last.text.utf8)
                places.append((stream, last))
            } else if call.isByte(place, ">") {
                throw .message(
                    "ERR The > ID can be specified only when calling XREADGROUP using the GROUP <group> <consumer> "
                        + "option."
                )
            } else {
                places.append((stream, try call.streamID(place)))
            }
        }
        for (index, place) in zip(options.keys, places) {
            let limit = options.limit(after: entries, body)
            guard limit > 0, let stream = place.stream, let last = stream.lastEntryID, last > place.after,
                let start = place.after.next
            else { continue }
            served += 1
            if !body.isRESP3 { body.array(2) }
            body.bulk(call[index])
            entries += stream.writeEntries(from: start, limit: limit, size: options.maxSize, &body)
        }
        if served > 0 { return writeRead(served, body, &reply) }
        guard let deadline = options.deadline else { return reply.nullArray() }
        try block(
            call,
            replacing: replaced,
            at: call.arguments.part(options.keys),
            for: "stream",
            until: deadline,
            onTimeout: .nullArray,
            &reply
        )
    }

    private func writeRead(_ served: Int, _ body: RESPWriter, _ reply: inout RESPWriter) {
        if reply.isRESP3 { reply.map(served) } else { reply.array(served) }
        reply.append(body)
    }

    mutating func xreadgroup(_ call: Call, _ reply: inout RESPWriter) throws(CommandError) {
        var options = try ReadOptions(call, isGroup: true, now: now, level: level)
        // What would not fit into the reply stays undelivered.
        options.maxSize = min(options.maxSize, (reply.limit - reply.count) / 2)
        let group = options.group ?? .nothing
        // Nil means new entries (`>`).
        var places: [StreamID?] = []
        for index in options.keys {
            places.append(try checkGroupRead(call, index, index + options.keys.count, group))
        }
        var body = reply.makePart()
        var served = 0
        var entries = 0
        var oldestDelivery = now
        for (index, after) in zip(options.keys, places) {
            let limit = options.limit(after: entries, body)
            guard limit > 0 else { break }
            let isServed = try modify(StreamValue.self, call, call[index], creating: false) {
                (stream, keys) throws(CommandError) -> Bool in
                guard let place = stream.find(group: group) else { return false }
                // As in Redis 7.2, the consumer exists from its first attempt on. In Redis 7.0, it only exists once
                // there is something to read.
                let consumer = keys.streamConsumer(options.consumer, &stream, place, call.database, call[index])
                var idle: [StreamValue.Pending] = []
                if after == nil, let minimum = options.minimumIdle {
                    idle = stream.pending(
                        in: place,
                        deliveredBy: keys.now - minimum,
                        limit: Int(limit),
                        oldest: &oldestDelivery
                    )
                }
                guard
                    after != nil || !idle.isEmpty
                        || stream.lastEntryID.map({ $0 > stream[group: place].lastID }) == true
                else {
                    return false
                }
                if !body.isRESP3 { body.array(2) }
                body.bulk(call[index])
                if let after {
                    entries += stream.deliverAgain(
                        place,
                        consumer,
                        after: after,
                        limit,
                        size: options.maxSize,
                        now: keys.now,
                        level: keys.level,
                        &body
                    )
                } else {
                    let mark = body.count
                    let claimed = stream.claim(idle, place, consumer, size: options.maxSize, now: keys.now, &body)
                    let left = claimed > 0 && body.count >= options.maxSize ? 0 : limit - Int64(claimed)
                    let new = stream.deliver(place, consumer, left, options, now: keys.now, level: keys.level, &body)
                    body.insertArray(claimed + new, at: mark)
                    entries += claimed + new
                    stream[group: place].noteActive(consumer, keys.now)
                }
                return true
            }
            if isServed == true { served += 1 }
        }
        if served > 0 { return writeRead(served, body, &reply) }
        guard let deadline = options.deadline else { return reply.nullArray() }
        var replaced: [Int: [UInt8]] = [:]
        var wake = deadline
        if let minimum = options.minimumIdle {
            // Looks again when an entry may have become idle, and then waits for the rest of the time.
            let due = max(oldestDelivery + min(minimum, 1 << 60), now + ReadOptions.claimInterval)
            if deadline == 0 || due < deadline {
                wake = due
                replaced[options.timeoutIndex] = Decimal.bytes(of: max(0, deadline - due))
            }
        }
        try block(
            call,
            replacing: replaced,
            at: call.arguments.part(options.keys),
            until: wake,
            onTimeout: wake == deadline ? .nullArray : .retry,
            wakesOnRemoval: true,
            &reply
        )
    }

    /// Checks that a key of XREADGROUP has the group. Returns the ID after which to read, or nil for `>`.
    private mutating func checkGroupRead(
        _ call: Call,
        _ index: Int,
        _ place: Int,
        _ group: BorrowedBytes
    ) throws(CommandError) -> StreamID? {
        let stream: StreamValue?
        do throws(CommandError) {
            stream = try lookUp(StreamValue.self, call.database, call[index])
            if stream == nil, call.isRetry, level < FeatureLevel.keyspaceV2 { throw .wrongType }
        } catch {
            // A client that had to wait gets the same error as one that asks now, as in Redis 7.2. Version 0.1.0 had
            // the text of Redis 7.0.
            throw call.isRetry && level < FeatureLevel.keyspaceV2
                ? .message("UNBLOCKED the stream key no longer exists") : error
        }
        guard let stream, stream.find(group: group) != nil else {
            let name = String(decoding: group, as: UTF8.self)
            throw .message(
                "NOGROUP No such key '\(call.text(index))' or consumer group '\(name)' in XREADGROUP with GROUP "
                    + "option"
            )
        }
        if call.isByte(place, "$") || hasRedis8Commands && call.isByte(place, "+") {
            let id = call.text(place)
            throw .message(
                "ERR The \(id) ID is meaningless in the context of XREADGROUP: you want to read the history of this "
                    + "consumer by specifying a proper ID, or use the > ID to get new messages. The \(id) ID would "
                    + "just return an empty result set."
            )
        }
        if call.isByte(place, ">") { return nil }
        // Redis treats the greatest ID like `>`.
        let id = try call.streamID(place)
        return id == .max ? nil : id
    }

    /// Returns the consumer with this name, and notes that it was seen. Creates the consumer if it does not exist.
    mutating func streamConsumer(
        _ name: BorrowedBytes,
        _ stream: inout StreamValue,
        _ group: Int,
        _ database: Int,
        _ key: some ByteString
    ) -> Int {
        if let known = stream[group: group].find(consumer: name) {
            stream[group: group].noteSeen(known, now)
            return known
        }
        notify(.stream, "xgroup-createconsumer", database, key)
        return stream[group: group].add(StreamGroup.Consumer(name: name.owned, seenTime: now))
    }
}

extension StreamValue {
    fileprivate typealias Pending = PendingTable<StreamGroup.Delivery>.Element

    /// Returns up to `limit` existing entries whose last delivery is no later than `time`, the oldest first. Lowers
    /// `oldest` to the earliest of the later deliveries.
    fileprivate func pending(in group: Int, deliveredBy time: Int64, limit: Int, oldest: inout Int64) -> [Pending] {
        var found: [Pending] = []
        func keepOldest() {
            found.sort { ($0.row.time, $0.id) < ($1.row.time, $1.id) }
            found.removeLast(max(0, found.count - limit))
        }
        // Entries from this time on cannot be among the oldest, so most pending ones are neither looked up nor sorted.
        var cutoff = Int64.max
        self[group: group].pending.forEach { element in
            if element.row.time > time {
                oldest = min(oldest, element.row.time)
            } else if element.row.time < cutoff, contains(element.id) {
                found.append(element)
                if found.count / 2 == limit {
                    keepOldest()
                    cutoff = found[limit - 1].row.time
                }
            }
            return true
        }
        keepOldest()
        return found
    }

    /// Moves entries to the consumer, and writes each with its idle time and its earlier deliveries, until the reply
    /// has `size` bytes. Returns how many.
    fileprivate mutating func claim(
        _ entries: [Pending],
        _ group: Int,
        _ consumer: Int,
        size: Int,
        now: Int64,
        _ reply: inout RESPWriter
    ) -> Int {
        for (number, element) in entries.enumerated() {
            if number > 0, reply.count >= size { return number }
            guard let fields = entry(element.id) else { preconditionFailure("only existing entries are claimed") }
            reply.array(4)
            reply.bulk(element.id)
            reply.raw(fields)
            reply.integer(now &- element.row.time)
            reply.integer(element.row.count)
            let count = StreamGroup.Delivery.count(after: element.row.count, level: FeatureLevel.redis8Commands)
            self[group: group].assign(element.id, StreamGroup.Delivery(consumer: consumer, time: now, count: count))
        }
        return entries.count
    }

    /// Delivers and writes entries that the group has not seen yet. Returns how many.
    fileprivate mutating func deliver(
        _ group: Int,
        _ consumer: Int,
        _ limit: Int64,
        _ options: ReadOptions,
        now: Int64,
        level: UInt16,
        _ reply: inout RESPWriter
    ) -> Int {
        guard limit > 0, let start = self[group: group].lastID.next else { return 0 }
        var ids: [StreamID] = []
        forEach(from: start, to: .max) { entry in
            ids.append(entry.id)
            reply.array(options.minimumIdle == nil ? 2 : 4)
            reply.bulk(entry.id)
            entry.appendReply(to: &reply)
            if options.minimumIdle != nil { for _ in 0..<2 { reply.integer(0) } }
            return ids.count < limit && reply.count < options.maxSize
        }
        for id in ids {
            advance(group, to: id, level: level)
            if options.isNoAck { continue }
            // After XGROUP SETID, another consumer may have the entry already.
            self[group: group].assign(id, StreamGroup.Delivery(consumer: consumer, time: now, count: 1))
        }
        return ids.count
    }

    /// Delivers the consumer's pending entries again, and writes them as an array. An entry that is no longer in the
    /// stream has nil instead of its fields. Returns how many.
    fileprivate mutating func deliverAgain(
        _ group: Int,
        _ consumer: Int,
        after: StreamID,
        _ limit: Int64,
        size: Int,
        now: Int64,
        level: UInt16,
        _ reply: inout RESPWriter
    ) -> Int {
        let mark = reply.count
        var written = 0
        defer { reply.insertArray(written, at: mark) }
        guard let start = after.next else { return 0 }
        var ids: [StreamID] = []
        self[group: group].consumer(at: consumer).pending.forEach(from: start) { element in
            ids.append(element.id)
            return ids.count < limit
        }
        for id in ids where written == 0 || reply.count < size {
            written += 1
            guard let entry = entry(id) else {
                reply.array(2)
                reply.bulk(id)
                reply.nullArray()
                continue
            }
            StreamValue.write(id, entry, &reply)
            if let place = self[group: group].pending.find(id) {
                let count = self[group: group].pending[place].row.count
                self[group: group].setDelivery(
                    place,
                    time: now,
                    count: StreamGroup.Delivery.count(after: count, level: level)
                )
            }
        }
        return written
    }
}
