import Primitives

/// Keys that are about to be looked up, and how far each lookup has come.
///
/// In a large table, a lookup waits for memory at each step: bucket, entry, key, value. The steps for one key depend
/// on each other, but those for several keys do not. If they are done together, their waits overlap. This is only a
/// hint: it changes nothing, and keys that it leaves out are found as usual.
///
/// Source: Valkey 8 does this for the commands of a batch, `src/memory_prefetch.c`.
package struct KeyProbes {
    /// More keys would push each other out of the nearest cache.
    package static let limit = 32
    /// A table with fewer entries stays in the caches anyway.
    static let smallTable = 2048

    struct Probe {
        var hash: UInt64
        /// The entry that the lookup has reached; -1: the end of the chain.
        var slot: Int32 = -1
        /// A number that depends on key and value. Nobody needs it, but computing it reads both.
        var content = 0
    }

    /// The database of the first key. Keys in other databases are left out.
    fileprivate(set) var database = 0
    fileprivate(set) var rows: [Probe] = []

    package init() {}

    package var isFull: Bool { rows.count >= KeyProbes.limit }
}

extension KeyPartition {
    /// True if there is a table so large that lookups wait for memory.
    package var isWorthProbing: Bool {
        keyspace.databases.contains { $0.objects.count >= KeyProbes.smallTable }
    }

    /// Adds the first key of each command of a unit. Whoever runs the unit handles what cannot be decoded.
    package func note(_ unit: UnsafeRawBufferPointer, in probes: inout KeyProbes) {
        guard unit.first == KeyUnit.Kind.commands.rawValue else { return }
        var reader = ByteReader(unit)
        do throws(DecodeError) {
            _ = try reader.readByte()
            _ = try KeyUnit.readHead(&reader)
            while !reader.isAtEnd, !probes.isFull {
                guard try reader.readByte() == KeyUnit.ItemTag.command.rawValue else { return }
                let database = try KeyUnit.readDatabase(&reader)
                let count = try reader.readCount(limit: KeyUnit.argumentsMax, "arguments")
                for index in 0..<count {
                    let argument = try reader.readRaw(count: try reader.readCount(limit: .max, "argument"))
                    if index == 1 { keyspace.note(database, argument, in: &probes) }
                }
            }
        } catch {}
    }

    /// Prefetches the memory that the lookups of these keys will read, and removes the keys from `probes`.
    package func prefetch(_ probes: inout KeyProbes) {
        defer { probes.rows.removeAll(keepingCapacity: true) }
        // The waits of a single lookup have nothing to overlap with.
        if probes.rows.count > 1 { keyspace.databases[probes.database].objects.touch(&probes.rows) }
    }
}

extension Keyspace {
    fileprivate func note(_ database: Int, _ key: UnsafeRawBufferPointer, in probes: inout KeyProbes) {
        if probes.rows.isEmpty { probes.database = database }
        guard probes.database == database, databases[database].objects.count >= KeyProbes.smallTable else { return }
        probes.rows.append(KeyProbes.Probe(hash: databases[database].objects.hash(key)))
    }
}

extension HashTable where Chunk == ObjectChunk {
    /// Reads what lookups of these hashes will read, one step for all of them after the other. While a cache line is
    /// loading, the processor continues with everything that does not depend on it. Therefore the steps for different
    /// keys follow each other closely.
    fileprivate func touch(_ rows: inout [KeyProbes.Probe]) {
        for row in rows.indices { rows[row].slot = heads[bucket(rows[row].hash)] }
        // A bucket has one entry on average, so two steps along its chain find most keys.
        for _ in 0..<2 {
            for row in rows.indices where rows[row].slot >= 0 {
                rows[row].slot = next(rows[row].slot, unless: rows[row].hash)
            }
        }
        for row in rows.indices where rows[row].slot >= 0 {
            rows[row].content = read(rows[row].slot) { chunk, index in chunk.touch(index) }
        }
    }
}
