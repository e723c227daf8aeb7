import DequeModule
import Primitives

/// The log entry of each of a room's newest messages. Messages are numbered from 0, oldest first.
struct MessageIndex: Sendable {
    /// The entry of the only message, which needs no allocation. Otherwise 0.
    private var only: LogIndex = 0
    @Sparse private var several: EntrySteps

    init() {}

    var count: Int { only == 0 ? $several?.count ?? 0 : 1 }

    mutating func append(_ entry: LogIndex) {
        if only != 0 {
            several.append(exchange(&only, with: 0))
        } else if _several.isBlank, entry != 0 {
            return only = entry
        }
        _several.change { $0.append(entry) }
    }

    /// Forgets older messages, as far as they fill whole chunks.
    mutating func keepLast(_ number: Int) {
        if number == 0 { self = MessageIndex() } else if count > number { several.keepLast(number) }
    }

    func entries(of messages: Range<Int>) -> [LogIndex] {
        precondition(messages.lowerBound >= 0 && messages.upperBound <= count, "the messages are in the index")
        return only == 0 ? several.entries(of: messages) : messages.map { _ in only }
    }

    // MARK: Snapshots

    /// The approximate size of the encoding.
    var encodedBytes: Int { $several?.encodedBytes ?? 5 }

    func encode(into writer: inout ByteWriter) {
        var all = several
        if only != 0 { all.append(only) }
        all.encode(into: &writer)
    }

    init(from reader: inout ByteReader) throws(DecodeError) {
        let all = try EntrySteps(from: &reader)
        if all.count == 1 { append(all.last) } else { several = all }
    }
}

/// A list of log entries. Each takes one to three bytes: its distance from the one before it, as a varint.
private struct EntrySteps: SparseValue, Sendable {
    private struct Chunk {
        /// The entry of the first message.
        var first: LogIndex = 0
        /// One varint for each further message.
        var steps: [UInt8] = []

        func visit(_ body: (LogIndex) -> Void) {
            var (entry, shift): (LogIndex, UInt64) = (first, 0)
            body(entry)
            for byte in steps {
                entry &+= LogIndex(byte & 0x7f) &<< shift
                shift = byte < 0x80 ? 0 : shift + 7
                if byte < 0x80 { body(entry) }
            }
        }
    }

    /// A power of two.
    private static var chunkSize: Int { 128 }

    /// Each has `chunkSize` messages.
    private var full: Deque<Chunk> = []
    /// Has at least one message, unless the index is empty.
    private var newest = Chunk()
    private(set) var last: LogIndex = 0
    private(set) var count = 0

    init() {}

    static var blank: EntrySteps { EntrySteps() }
    var isBlank: Bool { count == 0 }

    @inline(__always)
    mutating func append(_ entry: LogIndex) {
        if count & (Self.chunkSize - 1) == 0 {
            beginChunk(at: entry)
        } else {
            var step = entry &- last
            while step >= 0x80 {
                newest.steps.append(UInt8(truncatingIfNeeded: step) | 0x80)
                step >>= 7
            }
            newest.steps.append(UInt8(truncatingIfNeeded: step))
        }
        last = entry
        count += 1
    }

    @inline(never)
    private mutating func beginChunk(at entry: LogIndex) {
        // The copy has no spare capacity.
        if count > 0 { full.append(Chunk(first: newest.first, steps: newest.steps.withUnsafeBytes { [UInt8]($0) })) }
        newest.first = entry
        newest.steps.removeAll(keepingCapacity: true)
    }

    mutating func keepLast(_ number: Int) {
        while !full.isEmpty, count - Self.chunkSize >= number {
            full.removeFirst()
            count -= Self.chunkSize
        }
    }

    func entries(of messages: Range<Int>) -> [LogIndex] {
        var entries: [LogIndex] = []
        entries.reserveCapacity(messages.count)
        var number = messages.lowerBound - messages.lowerBound % Self.chunkSize
        while number < messages.upperBound {
            let row = number / Self.chunkSize
            (row < full.count ? full[row] : newest).visit { entry in
                if messages.contains(number) { entries.append(entry) }
                number += 1
            }
        }
        return entries
    }

    var encodedBytes: Int { full.reduce(5 + newest.steps.count) { $0 + 5 + $1.steps.count } }

    func encode(into writer: inout ByteWriter) {
        writer.writeVarint(UInt64(count))
        for row in 0..<(count == 0 ? 0 : full.count + 1) {
            let chunk = row < full.count ? full[row] : newest
            writer.writeVarint(chunk.first)
            writer.writeBytes(chunk.steps)
        }
    }

    init(from reader: inout ByteReader) throws(DecodeError) {
        let total = try reader.readCount(limit: reader.remaining, "indexed messages")
        while count < total {
            if count > 0 { full.append(newest) }
            newest.first = try reader.readVarint()
            newest.steps = try reader.readBytes(limit: 10 * Self.chunkSize, "index chunk")
            let end = min(total, count + Self.chunkSize)
            let chunk = newest
            chunk.visit { (last, count) = ($0, count + 1) }
            guard count == end, newest.steps.last ?? 0 < 0x80 else { throw .malformed("index chunk") }
        }
    }
}
