import Primitives

/// Keys that are about to be looked up, and how far each lookup has come.
///
/// In a large table, a lookup waits for memory at each step: bucket, entry, key, value. The steps for one key depend
/// on each other, but those for several keys do not. If they are done together, their waits overlap. This is only a
/// hint: it changes nothing, and keys that it leaves out are found as usual.
///
/// Source: Valkey 8 does this for the commands of a batch, `src/memory_prefetch.c`.
package struct KeyProbes {
    /// More keys would push each other out of the L1 cache.
    package static let limit = 32
    /// A table with fewer entries stays in the caches anyway.
    static let smallTable = 2048

    struct Probe {
        var hash: UInt64
        /// The entry that the lookup has reached; -1: the end of the chain.
        var slot: Int32 = -1
        /// The entry has the key's hash.
        var isFound = false
    }

    /// The database of the first key, and the seed of its table. Keys in other databases are left out.
    fileprivate(set) var database = 0
    fileprivate var seed: UInt64 = 0
    fileprivate(set) var rows: [Probe] = []

    package init() {}

    package var isFull: Bool { rows.count >= KeyProbes.limit }
}

extension KeyPartition {
    /// True if there is a table so large that lookups wait for memory.
    package var isWorthProbing: Bool {
        keyspace.databases.contains { $0.objects.count >= KeyProbes.smallTable }
    }

    /// Adds the first key of each command of a batch. Decoding errors are left to the code that runs the batch.
    package func note(_ batch: UnsafeRawBufferPointer, in probes: inout KeyProbes) {
        guard batch.first == KeyBatch.Kind.commands.rawValue else { return }
        var reader = ByteReader(batch)
        do throws(DecodeError) {
            _ = try reader.readByte()
            _ = try KeyBatch.readHead(&reader)
            while !reader.isAtEnd, !probes.isFull {
                guard try reader.readByte() == KeyBatch.ItemTag.command.rawValue else { return }
                let database = try KeyBatch.readDatabase(&reader)
                let count = try reader.readCount(limit: KeyBatch.argumentsMax, "arguments")
                for index in 0..<count {
                    let argument = try reader.readBytesInPlace()
                    guard index == 1, probes.rows.isEmpty ? begin(&probes, in: database) : probes.database == database
                    else { continue }
                    probes.rows.append(KeyProbes.Probe(hash: ObjectTable.hash(argument, probes.seed)))
                }
            }
        } catch {}
    }

    /// Prefetches the memory that the lookups of these keys will read, and removes the keys from `probes`.
    package func prefetch(_ probes: inout KeyProbes) {
        defer { probes.rows.removeAll(keepingCapacity: true) }
        // The waits of a single lookup have nothing to overlap with.
        guard probes.rows.count > 1 else { return }
        let database = probes.database
        probes.rows.withUnsafeMutableBufferPointer { keyspace.databases[database].objects.prefetch($0) }
    }

    /// Returns false if the database is too small. Never inlined: any access to a table copies it first.
    @inline(never)
    private func begin(_ probes: inout KeyProbes, in database: Int) -> Bool {
        let table = keyspace.databases[database].objects
        probes.database = database
        probes.seed = table.seed
        return table.count >= KeyProbes.smallTable
    }
}

extension Keyspace.Database {
    /// Prefetches the memory that the lookups of one command's keys will read.
    mutating func prefetch(_ keys: Arguments) {
        guard keys.count >= 4, objects.count >= KeyProbes.smallTable else { return }
        let seed = objects.seed
        withUnsafeTemporaryAllocation(of: KeyProbes.Probe.self, capacity: keys.count) { probes in
            for index in keys.indices {
                let hash = ObjectTable.hash(UnsafeRawBufferPointer(keys[index]), seed)
                probes.initializeElement(at: index, to: KeyProbes.Probe(hash: hash))
            }
            objects.prefetch(probes)
        }
    }
}

extension HashTable where Chunk == ObjectChunk {
    /// Loads what lookups of these hashes will read. Each step asks for the memory of the next one, which has arrived
    /// by the time that all other keys have taken the step, too.
    fileprivate func prefetch(_ rows: UnsafeMutableBufferPointer<KeyProbes.Probe>) {
        for row in rows { heads.address(of: bucket(row.hash))?.prefetch() }
        for row in rows.indices {
            rows[row].slot = heads[bucket(rows[row].hash)]
            prefetchLink(rows[row].slot)
        }
        // A bucket has one entry on average, and few have more than four.
        for _ in 0..<4 {
            for row in rows.indices where rows[row].slot >= 0 && !rows[row].isFound {
                let next = next(rows[row].slot, unless: rows[row].hash)
                (rows[row].isFound, rows[row].slot) = (next == rows[row].slot, next)
                if rows[row].isFound { prefetchChunk(next) } else { prefetchLink(next) }
            }
        }
        for row in rows where row.isFound {
            let (rowsHeader, own, next, bytesHeader) = read(row.slot) { $0.addresses(ofRow: $1) }
            rowsHeader?.prefetch()
            own?.prefetch()
            next?.prefetch()
            bytesHeader?.prefetch()
        }
        for row in rows where row.isFound {
            let (key, end) = read(row.slot) { $0.addresses(ofEntry: $1) }
            key?.prefetch()
            end?.prefetch()
        }
        for row in rows where row.isFound { read(row.slot) { $0.addressOfBox($1) }?.prefetch() }
        for row in rows where row.isFound {
            guard let string = read(row.slot, { $0.addressOfLongString($1) }) else { continue }
            // The processor follows a longer one by itself.
            for offset in stride(from: -24, to: 320, by: 64) { (string + offset).prefetch() }
        }
    }
}
