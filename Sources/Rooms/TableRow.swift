import Primitives

/// A row of a keyed room, and where it is in the bytes that it was read from.
///
/// Format: the length-prefixed body, and then its offset, timestamp and time to live as varints.
struct TableRow {
    /// The most bytes of a row besides its body.
    static let overheadMax = 40

    let whole: Range<Int>
    let body: Range<Int>
    let key: Range<Int>
    let offset: UInt64
    let timestamp: Timestamp
    let deadline: Timestamp

    init(decoding bytes: UnsafeRawBufferPointer, from start: Int) throws(DecodeError) {
        var reader = ByteReader(bytes)
        reader.position = start
        let count = try reader.readCount(limit: reader.remaining, "row")
        let first = reader.position
        guard let key = MessageBody.keyRange(in: try reader.readRaw(count: count)) else { throw .malformed("row") }
        self.key = (first + key.lowerBound)..<(first + key.upperBound)
        body = first..<reader.position
        (offset, timestamp) = (try reader.readVarint(), try reader.readVarint())
        deadline = TableRow.deadline(timestamp, timeToLive: try reader.readVarint())
        whole = start..<reader.position
    }

    init(_ bytes: UnsafeRawBufferPointer, at start: Int) {
        guard let row = try? TableRow(decoding: bytes, from: start) else {
            preconditionFailure("rows are checked when they enter a table")
        }
        self = row
    }

    static func deadline(_ timestamp: Timestamp, timeToLive: UInt64) -> Timestamp {
        timeToLive == 0 ? .max : timestamp + min(timeToLive, .max - timestamp)
    }

    /// What a table has to know of a row that it replaces.
    struct Summary {
        let bodyBytes: Int
        let offset: UInt64

        init(_ bytes: UnsafeRawBufferPointer, at start: Int) {
            var reader = ByteReader(bytes)
            reader.position = start
            guard let count = try? reader.readVarint(), let body = try? reader.readRaw(count: Int(count)),
                let offset = try? reader.readVarint()
            else { preconditionFailure("rows are checked when they enter a table") }
            (bodyBytes, self.offset) = (body.count, offset)
        }
    }

    /// Returns the key of the row at `start`, and decodes nothing else.
    static func key(in bytes: UnsafeRawBufferPointer, at start: Int) -> UnsafeRawBufferPointer {
        var reader = ByteReader(bytes)
        reader.position = start
        guard let count = try? reader.readVarint(), let body = try? reader.readRaw(count: Int(count)),
            let key = MessageBody.keyRange(in: body)
        else { preconditionFailure("rows are checked when they enter a table") }
        return UnsafeRawBufferPointer(rebasing: body[key])
    }
}

/// An encoded row that is to be set in a table, with everything that this takes. It refers to no object, so that a
/// long list of them is cheap to go through.
struct NewRow: Sendable {
    /// Where the row and its key are in the memory that it was encoded into.
    let whole: Range<Int>
    let key: Range<Int>
    let fence: UInt128
    let bodyBytes: Int
    let deadline: Timestamp
    let tag: UInt8
    /// In which block of the table the key probably is.
    var guess = 0

    /// Encodes the row at `start`, where there must be room for its body and `TableRow.overheadMax`. Nil if the
    /// body sets no key.
    init?(
        _ body: UnsafeRawBufferPointer,
        _ offset: UInt64,
        _ timestamp: Timestamp,
        _ timeToLive: UInt64,
        into memory: UnsafeMutableRawBufferPointer,
        at start: Int
    ) {
        guard !MessageBody.isRemoval(body), let range = MessageBody.keyRange(in: body) else { return nil }
        var end = start
        func write(_ number: UInt64) {
            var rest = number
            while rest >= 0x80 {
                memory[end] = UInt8(truncatingIfNeeded: rest) | 0x80
                (rest, end) = (rest >> 7, end + 1)
            }
            memory[end] = UInt8(rest)
            end += 1
        }
        write(UInt64(body.count))
        let key = (end + range.lowerBound)..<(end + range.upperBound)
        UnsafeMutableRawBufferPointer(rebasing: memory[end...]).copyMemory(from: body)
        end += body.count
        write(offset)
        write(timestamp)
        write(timeToLive)
        let name = TableKey(UnsafeRawBufferPointer(rebasing: memory[key]))
        (whole, self.key, fence, tag) = (start..<end, key, name.fence, name.tag)
        bodyBytes = body.count
        deadline = TableRow.deadline(timestamp, timeToLive: timeToLive)
    }
}

/// A key of a table, in memory that somebody else keeps.
struct TableKey {
    let bytes: UnsafeRawBufferPointer

    init(_ bytes: UnsafeRawBufferPointer) { self.bytes = bytes }

    /// Nil if the encoded body has no key.
    init?(in body: UnsafeRawBufferPointer) {
        guard let range = MessageBody.keyRange(in: body) else { return nil }
        bytes = UnsafeRawBufferPointer(rebasing: body[range])
    }

    /// The first 16 bytes, filled up with zeros. Fences that differ are in the order of their keys.
    var fence: UInt128 { UInt128(word(at: 0)) << 64 | UInt128(word(at: 8)) }

    /// A hash of one byte. Keys that are chosen to collide only make a search look at each row of one block.
    var tag: UInt8 {
        var hash = UInt64(bytes.count)
        for start in stride(from: 0, to: bytes.count, by: 8) {
            hash = (hash ^ word(at: start)) &* 0x9e37_79b9_7f4a_7c15
            hash ^= hash >> 32
        }
        return UInt8(truncatingIfNeeded: (hash &* 0x9e37_79b9_7f4a_7c15) >> 56)
    }

    /// Returns a negative number if this key is before the other one, and 0 if they are equal.
    func compare(_ other: TableKey) -> Int {
        for start in stride(from: 0, to: min(bytes.count, other.bytes.count), by: 8) {
            let (own, theirs) = (word(at: start), other.word(at: start))
            if own != theirs { return own < theirs ? -1 : 1 }
        }
        return bytes.count - other.bytes.count
    }

    /// Eight bytes from `start` on, filled up with zeros, as a number whose highest byte is the first.
    @inline(__always)
    private func word(at start: Int) -> UInt64 {
        let left = bytes.count - start
        if left >= 8 { return bytes.loadUnaligned(fromByteOffset: start, as: UInt64.self).bigEndian }
        guard left > 0 else { return 0 }
        let filling = UInt64(8 * (8 - left))
        guard bytes.count >= 8 else { return bytes.reduce(0) { $0 << 8 | UInt64($1) } << filling }
        return bytes.loadUnaligned(fromByteOffset: bytes.count - 8, as: UInt64.self).bigEndian << filling
    }
}
