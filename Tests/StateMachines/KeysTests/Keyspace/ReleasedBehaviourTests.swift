import Primitives
import RESP
import Testing

@testable import Keys

/// Replicas of different releases apply one log side by side, and compare the digests of their snapshots.
@Suite struct ReleasedBehaviourTests {
    /// The digests were recorded with a version that had no packed values. They must never be regenerated.
    @Test(
        "at released feature levels, replies, draws, estimates and snapshots are what they have always been",
        arguments: [
            (1, 1, 2, 141_693_808), (2, 2, 2, 2_098_708_866), (3, 2, 40, 2_630_716_615), (4, 2, 5, 428_684_801),
        ] as [(UInt64, UInt16, Int, UInt32)]
    )
    func recorded(seed: UInt64, level: UInt16, keyCount: Int, digest: UInt32) throws {
        var border = BorderCommands(seed: seed, keyCount: keyCount)
        var mixed = RandomCommands(seed: seed)
        var redis = KeyspaceSession(seed: seed, level: level)
        if seed == 4 {
            redis.keys.configuration.hashMaxListpackValue = 5000
            redis.keys.configuration.hashMaxListpackEntries = 200
            redis.keys.configuration.setMaxIntsetEntries = 30
            redis.keys.configuration.zsetMaxListpackEntries = 20
            redis.keys.configuration.streamNodeMaxEntries = 7
            redis.keys.configuration.maxMemory = 250_000
            redis.keys.configuration.maxMemoryPolicy = .allKeysLRU
        }
        var checksum: UInt32 = 0
        func note(_ bytes: [UInt8]) { checksum = CRC32C.checksum(bytes, seed: checksum) }
        for step in 0..<6000 {
            let words = step % 8 == 7 ? mixed.next() : border.next()
            redis.keys.now = border.now
            redis.keys.random = Xoshiro256(seed: UInt64(step))
            redis.keys.evictIfNeeded(limit: 10)
            note(redis.raw(words))
            note(Array("\(redis.keys.memoryEstimate) \(redis.keys.random.next())".utf8))
            if step % 50 == 0 {
                _ = redis.keys.expireDue(limit: 5)
                let key = Array(border.key().utf8)
                if let value = redis.keys.peek(0, key) {
                    let restore = [Array("RESTORE".utf8), key, [48], RedisDump.encode(value), Array("REPLACE".utf8)]
                    note(redis.raw(restore))
                }
            }
            if step % 300 == 299 {
                var writer = ByteWriter()
                redis.keys.encodeSnapshot(into: &writer)
                note(writer.bytes)
                if step % 900 == 899 { redis.keys = try Keyspace(snapshot: writer.bytes) }
            }
        }
        #expect(checksum == digest)
    }
}
