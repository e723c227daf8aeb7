import DequeModule
import Primitives

/// A room's *spilled* messages: the folded messages (messages with their changes applied) whose bodies were moved from
/// memory to the log. Their metadata is kept here, in `SpillBlock`s. Since feature level 6.
///
/// Messages are looked up by *version*, the offset of their latest change. An unchanged message's version is its
/// offset, so only changed messages need an index from offset to version.
struct SpilledMessages: Sendable {
    private struct Changed: Sendable {
        let offset: UInt64
        let version: UInt64
    }

    /// About how many bytes a `SpillRecord` needs for a message besides its body.
    private static let logOverhead = 16

    /// Sorted by version. None is empty.
    private var blocks: Deque<SpillBlock> = []
    /// The index from offset to version, sorted by offset.
    private var changed: Deque<Changed> = []
    /// By version: the bodies that are too large to spill (`FoldedMessage.spilledBytesMax`), and stay in memory.
    private var oversized: [UInt64: [UInt8]] = [:]
    /// The bytes of memory that `blocks` and `oversized` take.
    private var blockMemory = 0
    private(set) var count = 0
    private(set) var bodyBytes = 0
    /// About how many bytes the messages take in the log.
    private(set) var logBytes = 0

    init() {}

    var memory: Int { blockMemory + changed.count * MemoryLayout<Changed>.stride }
    /// The message with the lowest version.
    var oldest: FoldedMessage? { blocks.first?.first }
    var lowestChangedOffset: UInt64? { changed.first?.offset }

    /// The index in `blocks` of the only block that may have this version.
    private func block(of version: UInt64) -> Int? {
        let after = blocks.firstSorted { $0.base.version > version }
        return after > 0 ? after - 1 : nil
    }

    private func withOversizedBody(_ message: FoldedMessage) -> FoldedMessage {
        guard message.isOversized, let body = oversized[message.version] else { return message }
        var whole = message
        whole.content = .resident(body)
        return whole
    }

    private func message(version: UInt64) -> FoldedMessage? {
        guard let row = block(of: version), let message = blocks[row][version] else { return nil }
        return withOversizedBody(message)
    }

    subscript(offset: UInt64) -> FoldedMessage? {
        let row = changed.firstSorted { $0.offset >= offset }
        let version = row < changed.count && changed[row].offset == offset ? changed[row].version : offset
        return message(version: version).flatMap { $0.offset == offset ? $0 : nil }
    }

    /// The highest version whose time is before `horizon`. Its message may since have been changed or removed.
    func lastVersion(before horizon: Timestamp) -> UInt64? {
        let after = blocks.firstSorted { $0.base.time >= horizon }
        guard after > 0 else { return nil }
        return blocks[after - 1].messages.last { $0.time < horizon }?.version ?? blocks[after - 1].base.version
    }

    // MARK: Changing

    /// Adds a message to the totals if `sign` is 1, or subtracts it if `sign` is -1.
    private mutating func tally(_ message: FoldedMessage, _ sign: Int) {
        count += sign
        bodyBytes += sign * message.size
        if message.place != nil { logBytes += sign * (message.size + SpilledMessages.logOverhead) }
    }

    /// Runs `body` on a block, updates `blockMemory`, and removes the block if it has become empty.
    private mutating func change(block row: Int, _ body: (inout SpillBlock) -> Void) {
        blockMemory -= blocks[row].memory
        body(&blocks[row])
        if blocks[row].isEmpty { blocks.remove(at: row) } else { blockMemory += blocks[row].memory }
    }

    private mutating func dropOversizedBody(_ version: UInt64) {
        if !oversized.isEmpty { blockMemory -= oversized.removeValue(forKey: version)?.count ?? 0 }
    }

    /// Adds `messages` as one block. No other block may have a version between those of the first and the last message.
    ///
    /// - Parameter messages: their bodies are in `entry`, unless they are oversized and still in memory.
    mutating func insert(_ messages: [FoldedMessage], in entry: LogIndex) {
        guard !messages.isEmpty else { return }
        for message in messages {
            guard let body = message.body else { continue }
            oversized[message.version] = body
            blockMemory += body.count
        }
        // `spilledForm` replaces an oversized body with its size, so that only `oversized` holds the body.
        let block = SpillBlock(messages.map(\.spilledForm), in: entry)
        blocks.insert(block, at: blocks.firstSorted { $0.base.version > block.base.version })
        blockMemory += block.memory
        for message in block.messages {
            tally(message, 1)
            guard message.isChanged else { continue }
            let row = changed.firstSorted { $0.offset > message.offset }
            changed.insert(Changed(offset: message.offset, version: message.version), at: row)
        }
    }

    /// - Parameter message: the stored message, as a lookup has returned it.
    mutating func remove(_ message: FoldedMessage) {
        guard let row = block(of: message.version) else { preconditionFailure("the message is here") }
        change(block: row) { $0.remove(message.version) }
        dropOversizedBody(message.version)
        tally(message, -1)
        if message.isChanged { changed.remove(at: changed.firstSorted { $0.offset >= message.offset }) }
        // Frees the deques, which keep their capacity when they are emptied.
        if count == 0 { self = SpilledMessages() }
    }

    /// Drops the body of the message at `offset`, and keeps the message as `.erased`.
    mutating func erase(_ offset: UInt64) {
        guard var message = self[offset], let row = block(of: message.version) else { return }
        tally(message, -1)
        dropOversizedBody(message.version)
        message.content = .erased
        tally(message, 1)
        change(block: row) { $0.update(message) }
    }

    /// Returns those messages of a `SpillRecord` whose bodies are still read from that record.
    ///
    /// - Parameter listed: all messages of the record.
    func current(among listed: [FoldedMessage]) -> [FoldedMessage] {
        guard let last = listed.last, let row = block(of: last.version) else { return [] }
        var places: Set<SpillPlace> = []
        for message in listed { if let place = message.place { places.insert(place) } }
        var current: [FoldedMessage] = []
        for message in blocks[row].messages {
            if let place = message.place, places.contains(place) { current.append(message) }
        }
        return current
    }

    /// Records that a block's bodies have been copied to the log entry `entry`. Does nothing unless `copies` includes
    /// all of the block's spilled bodies.
    mutating func relocate(_ copies: [FoldedMessage], to entry: LogIndex) {
        guard let last = copies.last, let row = block(of: last.version) else { return }
        var messages = blocks[row].messages
        for index in messages.indices where messages[index].place != nil {
            guard let copy = copies.first(where: { $0.version == messages[index].version }) else { return }
            messages[index].content = copy.content
        }
        change(block: row) { $0 = SpillBlock(messages, in: entry) }
    }

    /// Converts the blocks' log indexes from the primary's to a standby's (see `SpillBlock.renumberEntry`).
    mutating func renumberEntries(_ local: (LogIndex) -> LogIndex) {
        for row in blocks.indices { blocks[row].renumberEntry(local) }
    }

    // MARK: Reading

    /// Iterates over the messages of the blocks that pass `isWanted`: upwards from the version `from`, or, if
    /// `isReversed`, downwards from below `from`.
    private func byVersion(from: UInt64, isReversed: Bool, in isWanted: @escaping (SpillBlock) -> Bool)
        -> AnyIterator<FoldedMessage>
    {
        var row = block(of: from) ?? (isReversed ? -1 : 0)
        var rest: ArraySlice<FoldedMessage> = []
        return AnyIterator {
            while rest.isEmpty, blocks.indices.contains(row) {
                if isWanted(blocks[row]) {
                    rest = blocks[row].messages.filter { ($0.version < from) == isReversed }[...]
                }
                row += isReversed ? -1 : 1
            }
            guard let message = isReversed ? rest.popLast() : rest.popFirst() else { return nil }
            return withOversizedBody(message)
        }
    }

    /// Returns all messages from `from` on, or those below `from` if `order` is `.reversed`. They are split over
    /// iterators that are each sorted by `order`. The caller merges the iterators.
    ///
    /// For `.versions`, `from` is a version, and there is one iterator. Otherwise `from` is an offset, and there are
    /// two: one for unchanged messages, and one for changed messages, which the blocks do not keep in offset order.
    func messages(in order: FoldOrder, from: UInt64) -> [AnyIterator<FoldedMessage>] {
        guard count > 0 else { return [] }
        guard order != .versions else { return [byVersion(from: from, isReversed: false) { _ in true }] }
        let isReversed = order == .reversed
        let mixed = byVersion(from: from, isReversed: isReversed) { $0.unchanged > 0 }
        var row = changed.firstSorted { $0.offset >= from } - (isReversed ? 1 : 0)
        let others = AnyIterator<FoldedMessage> {
            guard changed.indices.contains(row) else { return nil }
            defer { row += isReversed ? -1 : 1 }
            return message(version: changed[row].version)
        }
        return [AnyIterator { mixed.first { !$0.isChanged } }, others]
    }

    // MARK: Snapshots

    func encode(into writer: inout ByteWriter) {
        writer.writeVarint(UInt64(blocks.count))
        for block in blocks { block.encode(into: &writer) }
        for version in oversized.keys.sorted() { writer.writeBytes(oversized[version] ?? []) }
    }

    /// - Parameter versions: the range in which the versions of the decoded messages must lie.
    init(from reader: inout ByteReader, versions: Range<UInt64>) throws(DecodeError) {
        var lowest = versions.lowerBound
        var unsorted: [Changed] = []
        var large: [FoldedMessage] = []
        for _ in 0..<(try reader.readCount(limit: reader.remaining, "spilled blocks")) {
            let block = try SpillBlock(from: &reader)
            guard blocks.isEmpty || block.base.version >= lowest else { throw .malformed("spilled block") }
            for message in block.messages {
                guard message.version >= lowest, versions.contains(message.version) else {
                    throw .malformed("spilled message")
                }
                lowest = message.version + 1
                tally(message, 1)
                if message.isOversized { large.append(message) }
                if message.isChanged { unsorted.append(Changed(offset: message.offset, version: message.version)) }
            }
            blocks.append(block)
            blockMemory += block.memory
        }
        for message in large {
            oversized[message.version] = try reader.readBytes(limit: message.size, "oversized message")
            blockMemory += message.size
        }
        changed = Deque(unsorted.sorted { $0.offset < $1.offset })
    }
}
