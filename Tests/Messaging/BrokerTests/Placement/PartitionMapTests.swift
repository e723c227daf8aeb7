import Hubs
import Primitives
import Rooms
import Testing

@Suite struct PartitionMapTests {
    @Test("a room goes where Redis Cluster's slot says, its hash tag honoured, and partitions are equal ranges")
    func rooms() {
        let map = PartitionMap(partitions: 64)
        // The slot of the Redis Cluster specification's example.
        #expect(map.partition(of: RoomName("123456789")) == PartitionID(0x31c3 / 256))
        #expect(map.partition(of: RoomName("{user1}.a")) == map.partition(of: RoomName("b{user1}")))
        let hits = (0..<1000).map { map.partition(of: RoomName("room-\($0)")) }
        #expect(Set(hits).count == 64)
    }

    @Test("only a large node with a mesh keeps room partitions off shard 0")
    func shards() {
        func counts(shards: Int, hasMesh: Bool) -> [Int] {
            let map = PartitionMap(partitions: 64, shards: shards, hasMesh: hasMesh)
            return (0..<shards).map { shard in (0..<64).count { map.shard(of: PartitionID($0)) == shard } }
        }
        #expect(counts(shards: 4, hasMesh: true) == [16, 16, 16, 16])
        #expect(counts(shards: 5, hasMesh: true) == [0, 16, 16, 16, 16])
        #expect(counts(shards: 5, hasMesh: false) == [13, 13, 13, 13, 12])
        #expect(PartitionMap(partitions: 64, shards: 8, hasMesh: true).shard(of: PartitionID(64)) == 0, "keys stay")
    }

    @Test("from eight shards on, the mesh's shard accepts no web clients")
    func webShards() {
        #expect(PartitionMap(partitions: 64, shards: 7, hasMesh: true).webShards == 0..<7)
        #expect(PartitionMap(partitions: 64, shards: 8, hasMesh: true).webShards == 1..<8)
        #expect(PartitionMap(partitions: 64, shards: 8, hasMesh: false).webShards == 0..<8)
    }

    @Test("events of keys share a partition, so that they keep their order over all channels")
    func events() {
        let map = PartitionMap(partitions: 64)
        #expect(map.partition(of: RoomName("__keyspace@0__:a")) == map.partition(of: RoomName("__keyevent@0__:set")))
    }

    @Test("a shard has rooms if a partition is on it, also beyond the number of partitions", arguments: [1, 4, 5, 96])
    func shardsWithRooms(shards: Int) {
        for partitions in [1, 4, 64] {
            let map = PartitionMap(partitions: partitions, shards: shards, hasMesh: true)
            let used = Set((0..<UInt32(partitions)).map { map.shard(of: PartitionID($0)) })
            #expect(Set((0..<shards).filter(map.hasRooms)) == used)
        }
    }
}
