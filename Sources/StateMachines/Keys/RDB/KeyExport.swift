import Primitives
import RESP

/// Builds an RDB file from a series of reads. Source: rdb.c of Redis 7.0.
package struct KeyExport {
    /// The feature level that all members need.
    package static func level(of dialect: RDBDialect) -> UInt16 {
        dialect == .redis ? FeatureLevel.keyExport : FeatureLevel.rdbDialects
    }

    private enum Opcode {
        static let deadline: UInt8 = 0xFC
        static let database: UInt8 = 0xFE
        static let end: UInt8 = 0xFF
    }

    private let partitions: [Int]
    private let dialect: RDBDialect
    private var database = 0
    /// The index of the current partition.
    private var index = 0
    private var place: UInt64 = 0
    /// The database that the last rows belong to.
    private var selected: Int?
    private var checksum: UInt64 = 0

    package init(partitions: [Int], dialect: RDBDialect = .redis) {
        self.partitions = partitions
        self.dialect = dialect
    }

    /// The next request and its partition. Nil at the end.
    package var question: (partition: Int, batch: [UInt8])? {
        guard database < Keyspace.databaseCount, !partitions.isEmpty else { return nil }
        var batch = KeyBatch(kind: .commands)
        let words = [".export", String(place)] + (dialect == .valkey ? ["valkey"] : [])
        batch.items = [.command(database: database, arguments: words.map { Array($0.utf8) })]
        return (partitions[index], batch.encoded())
    }

    /// Returns the beginning of the file. `functions` is what FUNCTION DUMP has returned.
    package mutating func begin(functions: [UInt8]) -> [UInt8] {
        let magic = dialect == .valkey ? "VALKEY080" : "REDIS0010"
        return add(Array(magic.utf8) + functions.dropLast(RedisDump.footer))
    }

    /// Returns the next part of the file. `next` and `rows` are the answer to `question`.
    package mutating func take(next: UInt64, rows: [UInt8]) -> [UInt8] {
        var part = RDBWriter()
        if selected != database, !rows.isEmpty {
            selected = database
            part.bytes.append(Opcode.database)
            part.length(database)
        }
        part.bytes += rows
        place = next
        if place == 0 { index += 1 }
        if index == partitions.count { (database, index) = (database + 1, 0) }
        return add(part.bytes)
    }

    /// Returns the end of the file.
    package mutating func end() -> [UInt8] {
        var bytes = ByteWriter(add([Opcode.end]))
        bytes.write(checksum)
        return bytes.bytes
    }

    private mutating func add(_ bytes: [UInt8]) -> [UInt8] {
        checksum = bytes.withUnsafeBytes { CRC64.extend(checksum, $0) }
        return bytes
    }

    fileprivate static func append(
        _ key: [UInt8],
        _ value: Value,
        expiresAt: Int64,
        dialect: RDBDialect,
        to rows: inout RDBWriter
    ) {
        if expiresAt != 0 {
            rows.bytes.append(Opcode.deadline)
            rows.littleEndian(UInt64(expiresAt), 8)
        }
        // The key is between the value's type and its content.
        var content = RDBWriter()
        content.value(value, dialect: dialect)
        rows.bytes.append(content.bytes[0])
        rows.string(key)
        rows.bytes += content.bytes.dropFirst()
    }
}

extension Keyspace {
    /// `.export position [valkey]` returns the position for the next call, or 0 at the end, and about a megabyte of
    /// keys as they are in RDB files. A key that exists all the time is returned once: Redis loads no file that has a
    /// key twice.
    func exportRows(_ call: Call, _ reply: inout RESPWriter) throws(CommandError) {
        guard var place = Decimal.unsigned(call[1]) else { throw .syntax }
        let dialect: RDBDialect = call.isWord(2, "valkey") ? .valkey : .redis
        let objects = databases[call.database].objects
        var rows = RDBWriter()
        repeat {
            let from = place
            place = objects.scan(from, 1) { slot in
                // The table may have shrunk, and a bucket then begins before the position where the last call ended.
                guard objects.scanPosition(of: slot) >= from, isLive(call.database, slot) else { return }
                KeyExport.append(
                    objects.key(at: slot),
                    objects.value(at: slot).live(at: now),
                    expiresAt: objects[slot].expiresAt,
                    dialect: dialect,
                    to: &rows
                )
            }
        } while place != 0 && rows.bytes.count < 1 << 20
        reply.array(2)
        reply.bulk(String(place))
        reply.bulk(rows.bytes)
    }
}
