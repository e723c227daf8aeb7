import Keys
import Primitives
import Raft

/// Answers the read-only batches that concern a key partition's Raft group rather than its keys.
enum ReplicationQuery {
    /// Returns nil for all other batches. Never inlined: otherwise every read would copy the Raft state.
    @inline(never)
    static func answer(_ batch: ArraySlice<UInt8>, confirmedAt index: LogIndex, by owner: Owner) -> KeyOutcome? {
        let (replica, context) = (owner.replica, owner.context)
        switch batch.first {
        case KeyBatch.Kind.replicas.rawValue:
            // With early answers, other replicas may lack writes that were already answered, so the owner reports none.
            guard !owner.answersEarly else { return number(0) }
            // The client asks again, and has to wait no longer than necessary.
            if replica.raft.releaseDeferred() { replica.scheduleWork() }
            // Compares with the index at the time of the request. Under load, no replica has the entries committed
            // since.
            return number(replica.raft.status().peers.count { $0.id != context.settings.node && $0.match >= index })
        case KeyBatch.Kind.position.rawValue:
            guard !owner.answersEarly else { return .replied([]) }
            replica.raft.releaseDeferred(awaited: index)
            replica.scheduleWork()
            var writer = ByteWriter(capacity: 8)
            writer.write(index)
            return .replied(writer.bytes)
        case KeyBatch.Kind.handOver.rawValue:
            guard let target = context.successor(of: replica)?.id else { return number(0) }
            replica.transferLeadership(to: target)
            return number(1)
        default: return nil
        }
    }

    private static func number(_ value: Int) -> KeyOutcome { .replied(Array(":\(value)\r\n".utf8)) }
}
