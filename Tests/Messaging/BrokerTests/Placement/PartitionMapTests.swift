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

    @Test("events of keys share a partition, so that they keep their order over all channels")
    func events() {
        let map = PartitionMap(partitions: 64)
        #expect(map.partition(of: RoomName("__keyspace@0__:a")) == map.partition(of: RoomName("__keyevent@0__:set")))
    }
}
