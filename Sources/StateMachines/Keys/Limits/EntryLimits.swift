import Primitives

/// How much memory the commands of one log entry may take. The owner chooses the limits from its own memory, and writes
/// them into the entry, so that all replicas refuse the same commands. An entry without them has no limits.
package struct EntryLimits: Equatable, Sendable {
    /// The longest reply to a command or a transaction. Once an entry's long replies add up to this, it begins no more.
    package let replyBytes: Int
    /// Commands that need memory are refused if `Keyspace.keyBytes` would exceed this.
    package let keyBytes: Int

    package static let none = EntryLimits(replyBytes: .max, keyBytes: .max)

    package init(replyBytes: Int, keyBytes: Int) { (self.replyBytes, self.keyBytes) = (replyBytes, keyBytes) }

    /// Each limit is a varint of KiB, rounded up. 0 means no limit.
    func encode(into writer: inout StagedFields) {
        func write(_ bytes: Int) { writer.writeVarint(bytes >= 1 << 60 ? 0 : UInt64(max(1, (bytes + 1023) >> 10))) }
        write(replyBytes)
        write(keyBytes)
    }

    init(from reader: inout ByteReader) throws(DecodeError) {
        func read() throws(DecodeError) -> Int {
            let kibibytes = try reader.readCount(limit: 1 << 50, "limit of an entry")
            return kibibytes == 0 ? .max : kibibytes << 10
        }
        replyBytes = try read()
        keyBytes = try read()
    }
}

extension Keyspace {
    /// Throws unless the keys may grow by this many bytes.
    @inline(__always)
    func checkGrowth(by bytes: Int) throws(CommandError) {
        if keyBytes + bytes > limits.keyBytes { throw .tooMuchGrowth }
    }

    /// Throws unless a string may grow to this length. It counts twice, because growing and saving it make copies.
    func checkGrowth(ofString length: Int?, to newLength: Int) throws(CommandError) {
        if newLength > length ?? 0 { try checkGrowth(by: 2 * newLength - (length ?? 0)) }
    }

    /// Throws unless there is memory for the union of these keys. It has at least the size of the largest, and is built
    /// from a copy of its members.
    func checkGrowth(byUnionOf keys: Arguments, in database: Int) throws(CommandError) {
        guard limits.keyBytes != .max else { return }
        try checkGrowth(by: 2 * keys.reduce(0) { max($0, peek(database, $1).map(costs.value) ?? 0) })
    }
}
