import Primitives
import RESP

/// A request to remove the keys of one category that match a pattern. Repeating it costs cache misses at worst.
package struct CategoryInvalidation: Hashable, Sendable {
    /// The prefix of the category.
    package let category: [UInt8]
    package let keys: NamePattern
    /// Nil: all databases.
    package let database: Int?

    /// - Parameter keys: nil for the whole category.
    package init(category: [UInt8], keys: NamePattern? = nil, database: Int?) {
        self.category = category
        self.keys = keys ?? NamePattern(prefix: category)
        self.database = database
    }

    /// The key partitions, out of `count`, that may have such keys.
    package func partitions(of count: Int) -> Range<Int> {
        guard keys.isExact else { return 0..<count }
        let home = KeyShare.partition(ofSlot: HashSlot.slot(of: keys.head), count)
        return home..<home + 1
    }

    var databases: Range<Int> { database.map { $0..<$0 + 1 } ?? 0..<Keyspace.databaseCount }

    /// How many names must be scanned to find the keys because their category has no index.
    func scannedNames(in keyspace: Keyspace) -> Int {
        guard !keys.isExact, keyspace.categories.rows.contains(where: { $0.rules.isEmpty && $0.prefix == category })
        else { return 0 }
        return databases.reduce(0) { $0 + keyspace.databases[$1].objects.count }
    }

    /// Its approximate size in memory.
    var byteCount: Int { 128 + category.count + keys.byteCount }

    func encode(into writer: inout ByteWriter) {
        writer.writeBytes(category)
        keys.encode(into: &writer)
        writer.writeVarint(UInt64(database ?? Keyspace.databaseCount))
    }

    init(from reader: inout ByteReader) throws(DecodeError) {
        category = try reader.readBytes(limit: 1024, "prefix")
        keys = try NamePattern(from: &reader)
        let number = try reader.readCount(limit: Keyspace.databaseCount, "database")
        database = number < Keyspace.databaseCount ? number : nil
    }
}

/// The hidden command `.invalidate`. It does a bounded amount of work, and its sender repeats what is left.
package struct InvalidationStep {
    /// How many of the invalidations, from the first on, are complete.
    package let completed: Int
    package let removedKeys: Int

    package static func batch(_ invalidations: some Sequence<CategoryInvalidation>) -> [UInt8] {
        var writer = ByteWriter()
        for invalidation in invalidations { invalidation.encode(into: &writer) }
        var batch = KeyBatch(kind: .commands)
        batch.items = [.command(database: 0, arguments: [Array(".invalidate".utf8), writer.bytes])]
        return batch.encoded()
    }

    /// Nil if the command has failed.
    package init?(reply: [UInt8]) {
        var (parser, position) = (RESPReplyParser(), 0)
        let value = reply.withUnsafeBytes { try? parser.next($0, from: &position) }
        guard let numbers = value?.elements?.compactMap(\.number), numbers.count == 2 else { return nil }
        completed = Int(max(0, numbers[0]))
        removedKeys = Int(numbers[1])
    }

    static func run(_ keys: inout Keyspace, _ call: Call, _ reply: inout RESPWriter) throws(CommandError) {
        guard call.count == 2, let invalidations = try? decode(UnsafeRawBufferPointer(call[1])) else {
            throw .message("ERR malformed invalidation")
        }
        var sweep = InvalidationSweep.step
        let completed = invalidations.prefix { sweep.apply($0, to: &keys) }.count
        reply.array(2)
        reply.integer(completed)
        reply.integer(sweep.removedKeys)
    }

    /// Returns the length of the longest scan that the command with this argument needs.
    static func scannedNames(_ argument: [UInt8], in keys: Keyspace) -> Int {
        guard keys.categories.rows.contains(where: \.rules.isEmpty) else { return 0 }
        let invalidations = argument.withUnsafeBytes { try? decode($0) } ?? []
        return invalidations.reduce(0) { max($0, $1.scannedNames(in: keys)) }
    }

    private static func decode(_ bytes: UnsafeRawBufferPointer) throws(DecodeError) -> [CategoryInvalidation] {
        var reader = ByteReader(bytes)
        var invalidations: [CategoryInvalidation] = []
        while !reader.isAtEnd { invalidations.append(try CategoryInvalidation(from: &reader)) }
        return invalidations
    }
}
