import DequeModule
import Primitives

/// Streams in RDB: nodes, each with a master ID and a listpack, then the stream's own values and its groups. Source:
/// rdb.c (rdbSaveObject, rdbLoadObject) and t_stream.c (streamAppendItem) of Redis 7.0 and 7.2.
private enum StreamFlags {
    static let deleted: Int64 = 1
    /// The entry has the same fields as the node's master entry.
    static let sameFields: Int64 = 2
}

extension RDBWriter {
    mutating func stream(_ stream: StreamValue) {
        length(stream.nodes.count)
        for node in stream.nodes {
            let master = node.id(at: 0)
            string(RDBWriter.bigEndian(master))
            var packed = ListpackWriter()
            // No entry is marked as deleted. No entry shares the master entry's fields, because the master entry has
            // none.
            for number in [Int64(node.count), 0, 0, 0] { packed.integer(number) }
            node.forEach(0..<node.count) { entry in
                let words = entry.words
                packed.integer(0)
                packed.integer(Int64(bitPattern: entry.id.ms &- master.ms))
                packed.integer(Int64(bitPattern: entry.id.seq &- master.seq))
                packed.integer(Int64(words.count / 2))
                for word in words { packed.string(word) }
                packed.integer(Int64(words.count + 4))
                return true
            }
            string(packed.finished())
        }
        length(stream.length)
        for id in [stream.lastID, stream.firstEntryID, stream.maxDeletedID] { lengths(id) }
        length(UInt64(bitPattern: stream.entriesAdded))
        length(stream.groups.count)
        for group in stream.groups {
            string(group.name)
            lengths(group.lastID)
            length(UInt64(bitPattern: group.entriesRead ?? -1))
            length(group.pending.count)
            group.pending.forEach { element in
                bytes += RDBWriter.bigEndian(element.id)
                littleEndian(UInt64(bitPattern: element.row.time), 8)
                length(UInt64(bitPattern: element.row.count))
                return true
            }
            length(group.order.count)
            for place in group.order {
                let consumer = group.consumer(at: place)
                string(consumer.name)
                littleEndian(UInt64(bitPattern: consumer.seenTime), 8)
                length(consumer.pending.count)
                consumer.pending.forEach { element in
                    bytes += RDBWriter.bigEndian(element.id)
                    return true
                }
            }
        }
    }

    private mutating func lengths(_ id: StreamID) {
        length(id.ms)
        length(id.seq)
    }

    private static func bigEndian(_ id: StreamID) -> [UInt8] {
        [id.ms, id.seq].flatMap { number in
            stride(from: UInt64(56), through: 0, by: -8).map { UInt8(truncatingIfNeeded: number >> $0) }
        }
    }
}

extension RDBReader {
    /// `version` is 1 for Redis 5 and 6, 2 for 7.0, 3 for 7.2, 4 for 8.6 and 5 for 8.8. From 4 on, the producers'
    /// deduplication state follows the groups. It is left unread, because nodes do not store it.
    mutating func stream(version: Int, _ configuration: KeyspaceConfiguration, seed: UInt64) -> Value? {
        var stream = StreamValue(seed: seed)
        guard let nodeCount = length() else { return nil }
        for _ in 0..<nodeCount {
            guard let key = string(), let master = RDBReader.id(key[...]), let packed = listpack(),
                RDBReader.append(packed, master, to: &stream, configuration)
            else { return nil }
        }
        guard length() == stream.length, let lastID = lengths(), lastID >= stream.lastID else { return nil }
        stream.lastID = lastID
        stream.entriesAdded = Int64(stream.length)
        if version >= 2 {
            guard lengths() != nil, let maxDeletedID = lengths(), let added = number() else { return nil }
            stream.maxDeletedID = maxDeletedID
            stream.entriesAdded = Int64(bitPattern: added)
        }
        guard let groupCount = length() else { return nil }
        for _ in 0..<groupCount {
            guard let group = group(version: version, stream), stream.add(group) else { return nil }
        }
        return stream.wrapped
    }

    private static func append(
        _ words: [[UInt8]],
        _ master: StreamID,
        to stream: inout StreamValue,
        _ configuration: KeyspaceConfiguration
    ) -> Bool {
        guard let entries = entries(words, master) else { return false }
        for (id, pairs) in entries {
            guard id > stream.lastID, !pairs.isEmpty else { return false }
            Arguments.lend(pairs) { stream.append(id, $0, configuration) }
        }
        return true
    }

    /// Returns the entries of a node, each with its fields and values, from the elements of the node's listpack.
    package static func entries(_ words: [[UInt8]], _ master: StreamID) -> [(id: StreamID, pairs: [[UInt8]])]? {
        var entries: [(id: StreamID, pairs: [[UInt8]])] = []
        var rest = words[...]
        func integer() -> Int64? { rest.popFirst().flatMap { Decimal.integer($0) } }
        func take(_ count: Int64) -> ArraySlice<[UInt8]>? {
            guard count >= 0, count <= rest.count else { return nil }
            defer { rest = rest.dropFirst(Int(count)) }
            return rest.prefix(Int(count))
        }
        guard integer() != nil, integer() != nil, let fieldCount = integer(), let fields = take(fieldCount),
            integer() == 0
        else { return nil }
        while !rest.isEmpty {
            guard let flags = integer(), let ms = integer(), let seq = integer() else { return nil }
            var pairs: [[UInt8]] = []
            if flags & StreamFlags.sameFields != 0 {
                guard let values = take(fieldCount) else { return nil }
                for (field, value) in zip(fields, values) { pairs += [field, value] }
            } else {
                guard let count = integer(), count >= 0, count <= rest.count, let all = take(count * 2) else {
                    return nil
                }
                pairs = Array(all)
            }
            guard integer() != nil else { return nil }
            if flags & StreamFlags.deleted != 0 { continue }
            let id = StreamID(master.ms &+ UInt64(bitPattern: ms), master.seq &+ UInt64(bitPattern: seq))
            entries.append((id, pairs))
        }
        return entries
    }

    private mutating func group(version: Int, _ stream: StreamValue) -> StreamGroup? {
        guard let name = string(), let lastID = lengths() else { return nil }
        var read = stream.entriesBefore(lastID)
        if version >= 2 {
            guard let number = number() else { return nil }
            read = number == .max ? nil : Int64(bitPattern: number)
        }
        var group = StreamGroup(name: name, lastID: lastID, entriesRead: read)
        var deliveries: [StreamID: (time: Int64, count: Int64)] = [:]
        guard let pendingCount = length() else { return nil }
        for _ in 0..<pendingCount {
            guard let id = raw(16).flatMap({ RDBReader.id($0) }), let time = littleEndian(8), let count = number(),
                deliveries.updateValue((Int64(bitPattern: time), Int64(bitPattern: count)), forKey: id) == nil
            else { return nil }
        }
        func assign(_ count: Int, to consumer: StreamGroup.Consumer) -> Bool {
            let place = group.find(consumer: consumer.name) ?? group.add(consumer)
            for _ in 0..<count {
                guard let id = raw(16).flatMap({ RDBReader.id($0) }), let row = deliveries.removeValue(forKey: id)
                else { return false }
                group.assign(id, StreamGroup.Delivery(consumer: place, time: row.time, count: row.count))
            }
            return true
        }
        guard let consumerCount = length() else { return nil }
        for _ in 0..<consumerCount {
            guard let name = string(), group.find(consumer: name) == nil, let seen = littleEndian(8) else { return nil }
            var consumer = StreamGroup.Consumer(name: name, seenTime: Int64(bitPattern: seen))
            // Before Redis 7.2, there was one time for both.
            consumer.activeTime = consumer.seenTime
            if version >= 3 {
                guard let active = littleEndian(8) else { return nil }
                consumer.activeTime = Int64(bitPattern: active)
            }
            guard let count = length(), assign(count, to: consumer) else { return nil }
        }
        if version >= 5 {
            // Entries that XNACK has released have no consumer, which XPENDING shows as an empty name.
            let nobody = StreamGroup.Consumer(name: [], seenTime: 0)
            guard let count = length(), count == 0 || assign(count, to: nobody) else { return nil }
        }
        // Every pending entry must belong to a consumer.
        return deliveries.isEmpty ? group : nil
    }

    private mutating func lengths() -> StreamID? {
        guard let ms = number(), let seq = number() else { return nil }
        return StreamID(ms, seq)
    }

    package static func id(_ bytes: ArraySlice<UInt8>) -> StreamID? {
        guard bytes.count == 16 else { return nil }
        let numbers = [bytes.prefix(8), bytes.suffix(8)].map { $0.reduce(UInt64(0)) { $0 << 8 | UInt64($1) } }
        return StreamID(numbers[0], numbers[1])
    }
}
