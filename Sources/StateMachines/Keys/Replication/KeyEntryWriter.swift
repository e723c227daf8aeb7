import Primitives

/// Writes the data of a key partition's log entries. One entry contains everything that the owner gathered in a turn,
/// with the time and the random seed that the owner chose for it. Therefore all replicas that apply it get the same
/// state and the same replies.
///
/// Bytes: version u8 = 1, time varint (ms since 1970), random seed u64, then the commands, each with a tag u8 and a
/// body.
package struct KeyEntryWriter {
    package static let version: UInt8 = 1
    private var buffer = OutputBuffer()
    package private(set) var count = 0

    enum Tag: UInt8 {
        /// A batch of a relay.
        case batch = 1
        /// The partition's first command, with the seed of its hash tables.
        case begin = 2
        /// Removes keys past their deadlines, and ends waits that have timed out.
        case expire = 3
        /// Forgets relays whose node is gone. Their waits end without an answer.
        case forget = 4
        /// Reports keys that clients have read at the owner.
        case uses = 5
        /// Forgets the streams of relays that have been idle for long.
        case housekeeping = 6
        /// Sets `maxmemory` and its policy as in cluster.toml.
        case memoryLimit = 7
        /// A new owner begins. Its predecessor may have sent replies to commands that are lost.
        case takeOver = 8
        /// All replicas have reached a feature level. Its commands and rules apply from here on.
        case level = 9
        /// Sets the key categories as in cluster.toml. Since feature level 2.
        case categories = 10
        /// A key partition has confirmed pending invalidations. Since feature level 4.
        case invalidated = 11
        /// Begins a stream of the forwarding queue, and says which channels use it. Since feature level 5.
        case stream = 12
        /// Rooms have decided messages of the forwarding queue. Since feature level 5.
        case forwarded = 13
        /// Suspends or resumes the blocked commands of a relay. Since feature level 6.
        case suspension = 14
        /// Sets the limit for scripts as in cluster.toml. Since feature level 7.
        case scriptInstructions = 15
        /// The `EntryLimits` for the rest of this entry. Since feature level 7.
        case limits = 16
    }

    /// `capacity` is the expected size of the commands in bytes.
    package init(timestamp: Timestamp, randomSeed: UInt64, limits: EntryLimits = .none, capacity: Int = 0) {
        buffer.append(atMost: 5 * StagedFields.fieldBytes + capacity) { fields in
            fields.write(KeyEntryWriter.version)
            fields.writeVarint(timestamp)
            fields.write(randomSeed)
            guard limits != .none else { return }
            fields.write(Tag.limits.rawValue)
            limits.encode(into: &fields)
        }
    }

    package var isEmpty: Bool { count == 0 }
    package var byteCount: Int { buffer.count }
    /// A copy of the entry.
    package var bytes: [UInt8] { buffer.array }

    /// Returns the entry without a copy. The writer must not be used afterwards.
    package mutating func take() -> [UInt8] { buffer.take() }

    /// What `batch` adds at most, besides the batch itself.
    package static var batchOverhead: Int { 4 * StagedFields.fieldBytes }

    /// Adds the batch with number `sequence` of the relay's stream. The relay has seen the results of all batches below
    /// `acknowledgedBelow`.
    package mutating func batch(
        relay: RelayID,
        sequence: UInt64,
        acknowledgedBelow: UInt64,
        _ batch: ArraySlice<UInt8>
    ) {
        count += 1
        batch.withUnsafeBytes { batch in
            buffer.append(atMost: KeyEntryWriter.batchOverhead + batch.count) { fields in
                fields.write(Tag.batch.rawValue)
                fields.write(relay.rawValue)
                fields.writeVarint(sequence)
                fields.writeVarint(acknowledgedBelow)
                fields.writeBytes(batch)
            }
        }
    }

    package mutating func begin(seed: UInt64) {
        add(.begin) { writer in
            writer.write(seed)
        }
    }

    package mutating func expire() { add(.expire) }
    package mutating func housekeeping() { add(.housekeeping) }
    package mutating func takeOver() { add(.takeOver) }

    package mutating func forget(_ relays: [RelayID]) {
        add(.forget) { writer in
            writer.writeVarint(UInt64(relays.count))
            for relay in relays { writer.write(relay.rawValue) }
        }
    }

    package mutating func setSuspended(_ isSuspended: Bool, relay: RelayID) {
        add(.suspension) { writer in
            writer.write(relay.rawValue)
            writer.write(UInt8(isSuspended ? 1 : 0))
        }
    }

    package mutating func uses(_ keys: [(database: Int, key: [UInt8])]) {
        add(.uses) { writer in
            writer.writeVarint(UInt64(keys.count))
            for (database, key) in keys {
                writer.writeVarint(UInt64(database))
                writer.writeBytes(key)
            }
        }
    }

    package mutating func memoryLimit(_ limit: MemoryLimit) {
        add(.memoryLimit) { writer in
            limit.encode(into: &writer)
        }
    }

    package mutating func scriptInstructions(_ count: Int) {
        add(.scriptInstructions) { writer in
            writer.writeVarint(UInt64(count))
        }
    }

    package mutating func categories(_ categories: KeyCategories) {
        add(.categories) { writer in
            categories.encode(into: &writer)
        }
    }

    package mutating func invalidated(upTo number: UInt64, by partition: Int) {
        add(.invalidated) { writer in
            writer.writeVarint(number)
            writer.writeVarint(UInt64(partition))
        }
    }

    package mutating func stream(_ id: UInt64, _ channels: StoredChannels) {
        add(.stream) { writer in
            writer.write(id)
            channels.encode(into: &writer)
        }
    }

    package mutating func forwarded(_ numbers: [UInt64]) {
        add(.forwarded) { writer in
            writer.writeVarint(UInt64(numbers.count))
            for number in numbers { writer.writeVarint(number) }
        }
    }

    static func readForwarded(_ reader: inout ByteReader) throws(DecodeError) -> [UInt64] {
        var numbers: [UInt64] = []
        for _ in 0..<(try reader.readCount(limit: reader.remaining, "messages")) {
            numbers.append(try reader.readVarint())
        }
        return numbers
    }

    package mutating func level(_ level: UInt16) {
        add(.level) { writer in
            writer.writeVarint(UInt64(level))
        }
    }

    @inline(__always)
    private mutating func add(_ tag: Tag, _ fields: (inout ByteWriter) -> Void = { _ in }) {
        count += 1
        var writer = ByteWriter()
        writer.write(tag.rawValue)
        fields(&writer)
        writer.withUnsafeBytes { buffer.append($0) }
    }
}

extension KeyEntryWriter {
    /// Replaces the time of an entry that is not in the log yet.
    package static func setTime(_ time: Timestamp, of entry: inout [UInt8]) {
        let (former, end) = entry.withUnsafeBytes { bytes in
            var reader = ByteReader(bytes)
            _ = try? reader.readByte()
            return (try? reader.readVarint(), reader.position)
        }
        guard former != time else { return }
        var writer = ByteWriter()
        writer.writeVarint(time)
        entry.replaceSubrange(1..<end, with: writer.bytes)
    }

    /// Cuts an entry at the end of a batch. Returns the rest as an entry whose time is still to be set.
    package static func split(_ entry: inout [UInt8], at length: Int, randomSeed: UInt64, limits: EntryLimits = .none)
        -> [UInt8]
    {
        defer { entry = Array(entry[..<length]) }
        return KeyEntryWriter(timestamp: 0, randomSeed: randomSeed, limits: limits).bytes + entry[length...]
    }

    /// Visits the batches of an entry, each with the position of its end.
    @inline(__always)
    static func forEachBatch(
        in entry: UnsafeRawBufferPointer,
        _ visit: (UnsafeRawBufferPointer, _ end: Int) -> Void
    ) throws(DecodeError) {
        guard entry.first != CopyCommand.marker else { return }
        var reader = ByteReader(entry)
        _ = (try reader.readByte(), try reader.readVarint(), try reader.read(UInt64.self))
        while !reader.isAtEnd {
            let tag = try reader.readByte()
            guard tag == Tag.batch.rawValue else { if try skip(tag, &reader) { continue } else { return } }
            _ = try KeyPartition.readBatchHead(&reader)
            visit(try reader.readBytesInPlace(), reader.position)
        }
    }

    /// Reads past a command that is not a batch. Returns false if it is unknown.
    private static func skip(_ tag: UInt8, _ reader: inout ByteReader) throws(DecodeError) -> Bool {
        switch Tag(rawValue: tag) {
        case .begin: _ = try reader.read(UInt64.self)
        case .expire, .housekeeping, .takeOver: break
        case .forget: _ = try reader.readRaw(count: 8 * (try reader.readCount(limit: 1 << 20, "relays")))
        case .suspension: _ = try reader.readRaw(count: 9)
        case .uses:
            for _ in 0..<(try reader.readCount(limit: 1 << 20, "keys")) {
                _ = (try reader.readVarint(), try reader.readBytesInPlace())
            }
        case .limits: _ = try EntryLimits(from: &reader)
        case .memoryLimit: _ = try MemoryLimit(from: &reader)
        case .level, .scriptInstructions: _ = try reader.readVarint()
        case .categories: _ = try KeyCategories(from: &reader)
        case .invalidated: _ = (try reader.readVarint(), try reader.readVarint())
        case .stream: _ = (try reader.read(UInt64.self), try StoredChannels(from: &reader))
        case .forwarded: _ = try readForwarded(&reader)
        case .batch, nil: return false
        }
        return true
    }
}
