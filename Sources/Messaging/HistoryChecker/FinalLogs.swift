/// A replica's log of one room after the run, when all faults had healed. It was read from beginning to end.
package struct ReplicaLog: Equatable, Sendable {
    /// A retained message.
    package struct Entry: Equatable, Sendable {
        package var offset: UInt64
        package var message: UInt64

        package init(offset: UInt64, message: UInt64) {
            self.offset = offset
            self.message = message
        }
    }

    package var room: UInt32
    /// The node, or any other number that identifies the reader, such as a new subscriber.
    package var replica: UInt64
    package var epoch: UInt32
    /// Announced retention has trimmed all messages up to this offset. 0 if it has trimmed none.
    package var floor: UInt64
    /// The messages above the floor, in the order in which they were read.
    package var entries: [Entry]

    package init(room: UInt32, replica: UInt64, epoch: UInt32 = 0, floor: UInt64 = 0, entries: [Entry]) {
        self.room = room
        self.replica = replica
        self.epoch = epoch
        self.floor = floor
        self.entries = entries
    }

    /// The last offset, or the floor if the log is empty.
    package var head: UInt64 { entries.last?.offset ?? floor }
}

/// A hash of a replica's state machine after it has applied `index`. It must be equal for all replicas of a group.
package struct ReplicaDigest: Equatable, Sendable {
    package var group: UInt32
    package var replica: UInt64
    package var index: UInt64
    package var hash: UInt64

    package init(group: UInt32, replica: UInt64, index: UInt64, hash: UInt64) {
        self.group = group
        self.replica = replica
        self.index = index
        self.hash = hash
    }
}

/// All data that was read after the run. It is empty if there was no final phase. Then, as in Jepsen's Kafka workload,
/// acknowledged messages only count as lost if their offsets are below the highest one that a session has seen.
package struct FinalLogs: Equatable, Sendable {
    package var logs: [ReplicaLog]
    package var digests: [ReplicaDigest]

    package init(logs: [ReplicaLog] = [], digests: [ReplicaDigest] = []) {
        self.logs = logs
        self.digests = digests
    }
}
