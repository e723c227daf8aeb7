import Primitives

/// Which of a cluster's keys a keyspace has. It is the same on all replicas, and never changes.
package struct KeyShare: Equatable, Sendable {
    let partition: Int
    let partitions: Int

    /// All keys.
    package init() { self.init(partition: 0, of: 1) }

    package init(partition: Int, of partitions: Int) {
        precondition(partition >= 0 && partition < partitions, "there is no such key partition")
        self.partition = partition
        self.partitions = partitions
    }

    var isWhole: Bool { partitions == 1 }

    func contains(_ key: some ByteString) -> Bool {
        KeyShare.partition(ofSlot: HashSlot.slot(of: key), partitions) == partition
    }

    /// The key partition of a hash slot.
    package static func partition(ofSlot slot: UInt32, _ partitions: Int) -> Int {
        Int(slot) * partitions / Int(HashSlot.count)
    }
}
