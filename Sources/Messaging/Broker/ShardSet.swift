/// Some of a node's shards, in ascending order. It needs no allocation, because there is one for each room.
struct ShardSet: Sequence, IteratorProtocol {
    /// The most shards that a node can have.
    static let capacity = 256

    private var words = SIMD4<UInt64>()

    var isEmpty: Bool { words[0] | words[1] | words[2] | words[3] == 0 }

    mutating func insert(_ shard: Int) { words[shard / 64] |= 1 << UInt64(shard % 64) }
    mutating func remove(_ shard: Int) { words[shard / 64] &= ~(1 << UInt64(shard % 64)) }

    /// Removes and returns the lowest shard.
    mutating func next() -> Int? {
        guard !isEmpty else { return nil }
        var word = 0
        while words[word] == 0 { word += 1 }
        let shard = word * 64 + words[word].trailingZeroBitCount
        remove(shard)
        return shard
    }
}
