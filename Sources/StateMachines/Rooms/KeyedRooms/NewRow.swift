import Primitives

/// An encoded row, with everything that is needed to insert it into a table. It holds no references, so a long list of
/// these is cheap to iterate over.
struct NewRow: Sendable {
    /// Where the row and its key are in the memory that it was encoded into.
    let whole: Range<Int>
    let key: Range<Int>
    let fence: UInt128
    let bodyBytes: Int
    let deadline: Timestamp
    let tag: UInt8
    /// The block that probably contains the key.
    var guess = 0

    /// Encodes the row at `start`, where there must be space for its body and `TableRow.overheadMax`. Nil if the
    /// body sets no key.
    init?(
        _ body: UnsafeRawBufferPointer,
        offset: UInt64,
        timestamp: Timestamp,
        timeToLive: UInt64,
        into memory: UnsafeMutableRawBufferPointer,
        at start: Int
    ) {
        guard !MessageBody.isRemoval(body), let range = MessageBody.keyRange(in: body) else { return nil }
        var end = start
        func write(_ number: UInt64) {
            var rest = number
            while rest >= 0x80 {
                memory[end] = UInt8(truncatingIfNeeded: rest) | 0x80
                rest = rest >> 7
                end = end + 1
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
