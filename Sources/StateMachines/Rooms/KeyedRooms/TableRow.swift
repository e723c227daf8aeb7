import Primitives

/// A row of a keyed room, and where it is in the bytes that it was read from.
///
/// Format: the length-prefixed body, and then its offset, timestamp and time to live as varints.
struct TableRow {
    /// The maximum size of a row without its body.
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

    /// What a table needs to know about a row that it replaces.
    struct Summary {
        let bodyBytes: Int
        let offset: UInt64

        init(_ bytes: UnsafeRawBufferPointer, at start: Int) {
            var reader = ByteReader(bytes)
            reader.position = start
            guard let count = try? reader.readVarint(), let body = try? reader.readRaw(count: Int(count)),
                let offset = try? reader.readVarint()
            else { preconditionFailure("rows are checked when they enter a table") }
            bodyBytes = body.count
            self.offset = offset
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
