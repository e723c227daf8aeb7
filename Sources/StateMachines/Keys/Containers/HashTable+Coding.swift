import Primitives

extension HashTable {
    /// Writes everything that the table's behaviour depends on, including slots and the order of chains. A table that
    /// is read back continues with the same cursors, the same order and the same random choices.
    package func encode(
        into writer: inout ByteWriter,
        _ rest: (_ slot: Int32, Chunk.Content, inout ByteWriter) -> Void
    ) {
        writer.write(seed)
        writer.write(UInt8(level))
        writer.writeVarint(UInt64(split))
        // For each bucket, the slots in its chain plus one, then 0.
        for bucket in 0..<heads.count {
            var slot = heads[bucket]
            while slot >= 0 {
                writer.writeVarint(UInt64(slot) + 1)
                slot = next(of: slot)
            }
            writer.writeVarint(0)
        }
        forEach { slot, key, content in
            writer.writeBytes(key)
            rest(slot, content, &writer)
            return true
        }
    }

    /// Reads what `encode` wrote. `placed` is called for each new entry. Throws if chains share a slot, leave one out,
    /// or contain a key of another bucket.
    package init(
        from reader: inout ByteReader,
        _ content: (inout ByteReader) throws(DecodeError) -> Chunk.Content,
        placed: (inout HashTable, _ slot: Int32) -> Void = { _, _ in }
    ) throws(DecodeError) {
        self.init(seed: try reader.read(UInt64.self))
        let depth = Int(try reader.readByte())
        guard depth < 31 else { throw .malformed("hash table") }
        let split = try reader.readCount(limit: (1 << depth) - 1, "hash table")
        let buckets = 1 << depth + split
        // Each bucket takes at least one byte.
        guard buckets <= reader.remaining else { throw .truncated }
        var chains: [(bucket: Int32, slot: Int32)] = []
        for bucket in 0..<buckets {
            while true {
                let slot = try reader.readCount(limit: Int(Int32.max), "hash table")
                if slot == 0 { break }
                chains.append((Int32(bucket), Int32(slot - 1)))
            }
        }
        let used = chains.count
        guard used < Int(Int32.max) else { throw .malformed("hash table") }

        // Every slot must be in exactly one chain.
        var bucketOf: [Int32] = Array(repeating: -1, count: used)
        var heads: [Int32] = Array(repeating: -1, count: buckets)
        var next: [Int32] = Array(repeating: -1, count: used)
        for row in chains.reversed() {
            guard row.slot < used, bucketOf[Int(row.slot)] == -1 else { throw .malformed("hash table") }
            bucketOf[Int(row.slot)] = row.bucket
            next[Int(row.slot)] = heads[Int(row.bucket)]
            heads[Int(row.bucket)] = row.slot
        }
        adopt(level: depth, split: split, heads: heads)
        for slot in 0..<used {
            let key = try reader.readBytes(limit: reader.remaining, "key")
            let hash = hash(of: key)
            guard bucket(hash) == Int(bucketOf[slot]) else { throw .malformed("hash table") }
            append(key, hash, next: next[slot], try content(&reader))
            placed(&self, Int32(slot))
        }
    }
}
