import DequeModule
import Primitives

/// The snapshot's format. Equal streams have equal bytes, because consumers are numbered in the order of their names.
extension StreamValue {
    package func encode(into writer: inout ByteWriter) {
        writer.write(lastID)
        writer.write(maxDeletedID)
        writer.write(entriesAdded)
        writer.writeVarint(UInt64(nodes.count))
        for node in nodes {
            writer.writeVarint(UInt64(node.count))
            writer.writeVarint(UInt64(node.deletedCount))
            writer.write(node.lastID)
            node.forEach(0..<node.count) { entry in
                writer.write(entry.id)
                writer.writeVarint(UInt64(entry.replyBytes))
                entry.lendReply { writer.writeRaw($0) }
                return true
            }
        }
        writer.writeVarint(UInt64(groups.count))
        for group in groups { group.encode(into: &writer) }
    }

    package init(from reader: inout ByteReader) throws(DecodeError) {
        let lastID = try reader.readStreamID()
        let maxDeletedID = try reader.readStreamID()
        let entriesAdded = Int64(bitPattern: try reader.read(UInt64.self))
        var nodes: Deque<StreamNode> = []
        var previous: StreamID?
        // Each node and each group takes more than one byte.
        for _ in 0..<(try reader.readCount(limit: reader.remaining, "stream nodes")) {
            let node = try StreamNode(from: &reader, after: previous)
            previous = node.newestID
            nodes.append(node)
        }
        if let last = nodes.last?.newestID, last > lastID { throw .malformed("stream ID") }
        var groups: [StreamGroup] = []
        for _ in 0..<(try reader.readCount(limit: reader.remaining, "stream groups")) {
            let group = try StreamGroup(from: &reader)
            if let before = groups.last, !before.name.lexicographicallyPrecedes(group.name) {
                throw .malformed("stream groups")
            }
            groups.append(group)
        }
        self.init(nodes: nodes, groups: groups)
        self.lastID = lastID
        self.maxDeletedID = maxDeletedID
        self.entriesAdded = entriesAdded
    }
}

extension StreamNode {
    fileprivate init(from reader: inout ByteReader, after previous: StreamID?) throws(DecodeError) {
        let count = try reader.readCount(limit: reader.remaining / 17, "stream entries")
        let deleted = try reader.readCount(limit: Int(Int32.max), "stream entries")
        let lastID = try reader.readStreamID()
        self.init()
        var before = previous
        for _ in 0..<count {
            let id = try reader.readStreamID()
            if let before, id <= before { throw .malformed("stream ID") }
            before = id
            let length = try reader.readCount(limit: reader.remaining, "stream entry")
            guard let words = StreamNode.words(try reader.readRaw(count: length)) else {
                throw .malformed("stream entry")
            }
            Arguments.lend(words) { append(id, $0) }
        }
        guard count > 0, newestID <= lastID else { throw .malformed("stream ID") }
        noteDeleted(deleted, lastID: lastID)
        trim()
    }

    /// Returns the fields and values of an entry, or nil unless it is a RESP array of pairs of bulk strings.
    private static func words(_ bytes: UnsafeRawBufferPointer) -> [[UInt8]]? {
        var position = 0
        /// Reads `kind`, a number and the end of the line.
        func header(_ kind: UInt8) -> Int? {
            guard position < bytes.count, bytes[position] == kind else { return nil }
            let start = position + 1
            guard let end = bytes[start...].firstIndex(of: 13), end + 1 < bytes.count, bytes[end + 1] == 10 else {
                return nil
            }
            position = end + 2
            return Decimal.integer(bytes[start..<end]).map(Int.init)
        }
        guard let count = header(UInt8(ascii: "*")), count > 0, count % 2 == 0 else { return nil }
        var words: [[UInt8]] = []
        for _ in 0..<count {
            guard let length = header(UInt8(ascii: "$")), length >= 0, length <= bytes.count - position - 2,
                bytes[position + length] == 13, bytes[position + length + 1] == 10
            else { return nil }
            words.append([UInt8](UnsafeRawBufferPointer(rebasing: bytes[position..<position + length])))
            position += length + 2
        }
        return position == bytes.count ? words : nil
    }
}

extension StreamGroup {
    fileprivate func encode(into writer: inout ByteWriter) {
        writer.writeBytes(name)
        writer.write(lastID)
        writer.write(UInt8(entriesRead == nil ? 0 : 1))
        writer.write(entriesRead ?? 0)
        writer.writeVarint(UInt64(order.count))
        var numbers = [UInt64](repeating: 0, count: consumers.count)
        for (number, place) in order.enumerated() {
            let consumer = consumer(at: place)
            writer.writeBytes(consumer.name)
            writer.write(consumer.seenTime)
            writer.write(consumer.activeTime)
            numbers[place] = UInt64(number)
        }
        writer.writeVarint(UInt64(pending.count))
        pending.forEach { element in
            writer.write(element.id)
            writer.writeVarint(numbers[element.row.consumer])
            writer.write(element.row.time)
            writer.write(element.row.count)
            return true
        }
    }

    fileprivate init(from reader: inout ByteReader) throws(DecodeError) {
        let name = try reader.readBytes(limit: reader.remaining, "stream group")
        let lastID = try reader.readStreamID()
        let isReadKnown = try reader.readByte() != 0
        let read = Int64(bitPattern: try reader.read(UInt64.self))
        self.init(name: name, lastID: lastID, entriesRead: isReadKnown ? read : nil)
        let count = try reader.readCount(limit: reader.remaining / 17, "stream consumers")
        var before: [UInt8]?
        for _ in 0..<count {
            let name = try reader.readBytes(limit: reader.remaining, "stream consumer")
            if let before, !before.lexicographicallyPrecedes(name) { throw .malformed("stream consumers") }
            before = name
            let seen = Int64(bitPattern: try reader.read(UInt64.self))
            let active = Int64(bitPattern: try reader.read(UInt64.self))
            _ = add(Consumer(name: name, seenTime: seen, activeTime: active))
        }
        var last: StreamID?
        for _ in 0..<(try reader.readCount(limit: reader.remaining / 33, "stream deliveries")) {
            let id = try reader.readStreamID()
            if let last, id <= last { throw .malformed("stream ID") }
            last = id
            let consumer = try reader.readVarint()
            guard consumer < UInt64(count) else { throw .malformed("stream consumer") }
            let time = Int64(bitPattern: try reader.read(UInt64.self))
            let deliveries = Int64(bitPattern: try reader.read(UInt64.self))
            assign(id, Delivery(consumer: Int(consumer), time: time, count: deliveries))
        }
    }
}

extension ByteWriter {
    fileprivate mutating func write(_ id: StreamID) {
        write(id.ms)
        write(id.seq)
    }
}

extension ByteReader {
    fileprivate mutating func readStreamID() throws(DecodeError) -> StreamID {
        StreamID(try read(UInt64.self), try read(UInt64.self))
    }
}
