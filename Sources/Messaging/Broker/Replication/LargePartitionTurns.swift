import Rooms

/// Makes the large partitions of a shard take turns at a job that needs memory for each of their rooms. Partitions grow
/// evenly, so such a job falls due for all of them at the same time, which could double the node's memory.
struct LargePartitionTurns {
    /// A partition with fewer rooms neither waits nor is waited for.
    static let rooms = 1024

    private let replica: Replica
    private let context: ShardContext
    private let isAtWork: (Replica) -> Bool

    init(of replica: Replica, _ context: ShardContext, isAtWork: @escaping (Replica) -> Bool) {
        self.replica = replica
        self.context = context
        self.isAtWork = isAtWork
    }

    var mustWait: Bool { isLarge(replica) && context.replicas.all.contains { isAtWork($0) && isLarge($0) } }

    /// Call it when the replica's job has ended. The others then check whether theirs is due.
    func pass() {
        guard isLarge(replica) else { return }
        for other in context.replicas.all where other !== replica && isLarge(other) { other.scheduleWork() }
    }

    private func isLarge(_ replica: Replica) -> Bool {
        replica.roomOwner?.withState { $0.roomCount >= LargePartitionTurns.rooms } ?? false
    }
}
