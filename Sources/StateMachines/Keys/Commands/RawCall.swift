import Primitives

/// The name and arguments of a command, where they lie in an encoded batch.
struct RawCall: IteratorProtocol {
    let database: Int
    /// The number of commands in its transaction, or 1.
    let transactionSize: Int
    private var reader: ByteReader
    private(set) var count: Int

    /// Leaves the reader positioned after the command.
    @inline(__always)
    init(from reader: inout ByteReader, transactionSize: Int) throws(DecodeError) {
        self.transactionSize = transactionSize
        database = try KeyBatch.readDatabase(&reader)
        count = try reader.readCount(limit: KeyBatch.argumentsMax, "arguments")
        self.reader = reader
        for _ in 0..<count { _ = try reader.readBytesInPlace() }
    }

    mutating func next() -> BorrowedBytes? {
        guard count > 0 else { return nil }
        count -= 1
        return try? reader.readBytesInPlace().assumingMemoryBound(to: UInt8.self)
    }

    /// Returns true at the first command or watched key of the batch that matches, and `ifMalformed` at a decoding
    /// error.
    @inline(__always)
    static func any(
        in batch: UnsafeRawBufferPointer,
        ifMalformed: Bool = false,
        watch: (_ database: Int, _ key: UnsafeRawBufferPointer) -> Bool = { _, _ in false },
        call matches: (inout RawCall) -> Bool
    ) -> Bool {
        guard batch.first == KeyBatch.Kind.commands.rawValue else { return false }
        var reader = ByteReader(batch)
        do throws(DecodeError) {
            _ = try reader.readByte()
            _ = try KeyBatch.readHead(&reader)
            while !reader.isAtEnd {
                var commands = 1
                if try KeyBatch.readTag(&reader) == .transaction {
                    for _ in 0..<(try reader.readCount(limit: KeyBatch.argumentsMax, "watches")) {
                        let database = try KeyBatch.readDatabase(&reader)
                        let key = try reader.readRaw(count: try reader.readCount(limit: .max, "key"))
                        if watch(database, key) { return true }
                        _ = try reader.readVarint()
                    }
                    commands = try reader.readCount(limit: .max, "commands")
                }
                for _ in 0..<commands {
                    var call = try RawCall(from: &reader, transactionSize: commands)
                    if matches(&call) { return true }
                }
            }
        } catch { return ifMalformed }
        return false
    }
}
