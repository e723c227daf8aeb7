import Primitives
import Raft
import Rooms

extension PeerMessage: LinkMessage {
    /// Messages with less data than this are live, because they delay no others.
    package static let bulkBytes = 16 << 10

    /// The lane in which the message travels. Messages of four kinds are bulk if they have at least `bulkBytes`:
    ///
    /// - Chunks of snapshots, whatever their size. A transfer sends one chunk at a time, and the reply asks for the
    ///   next. Each chunk names its transfer and its offset, and the term identifies those of an old leader.
    /// - Appends that contain only committed entries. A majority already has these entries, so no publish waits for
    ///   this follower, which is just catching up. Votes, heartbeats and replies of the group may overtake them,
    ///   because Raft does not depend on the order of messages. Only the group's appends must stay in order among
    ///   themselves (`appendGroup`). Otherwise, the follower would refuse those that arrive too early, and the leader
    ///   would send them twice.
    /// - Pages of a room's history that do not register a subscriber (`FetchReply.mayBeOvertaken`).
    /// - Replies to operators.
    ///
    /// The reply to a registration is live: until it arrives, a relay ignores live messages of the room, and the reply
    /// tells it what it has missed. Replies to reads of keys are live, too, because a RESP3 connection must receive
    /// invalidations in order with its own reads.
    package func lane() -> PeerLane { lane(bulkBytes: PeerMessage.bulkBytes) }

    package func lane(bulkBytes: Int) -> PeerLane {
        switch self {
        case .snapshotChunk: return .bulk
        case .raft(_, let message): return message.load(bulkBytes: bulkBytes).lane
        case .fetched(let reply):
            guard reply.mayBeOvertaken, !reply.publications.isEmpty else { return .live }
            var bytes = 0
            for publication in reply.publications { bytes += publication.body.count }
            return bytes >= bulkBytes ? .bulk : .live
        case .adminReply(_, let reply): return reply.body.count >= bulkBytes ? .bulk : .live
        default: return .live
        }
    }

    /// The group of an append, even without entries, or nil for all other messages. While an append is in the bulk
    /// lane, later ones of the same group must wait behind it.
    package var appendGroup: GroupID? {
        guard case .raft(let group, let message) = self, case .append = message.body else { return nil }
        return group
    }

    /// The partition that the message belongs to, which determines the receiving shard. nil for the control group and
    /// for messages about the whole node.
    package var partition: PartitionID? {
        switch self {
        case .raft(let group, _): group.partition
        case .publish(let stream): stream.partition
        case .published(let results): results.partition
        case .publishRefused(let refusal): refusal.partition
        case .announce(let partition, _, _): partition
        case .fetch(let request): request.partition
        case .fetched(let reply): reply.partition
        case .uninterested(let partition, _): partition
        case .publications(let partition, _, _, _): partition
        case .acknowledge(let partition, _): partition
        case .owners, .copies, .keepalive, .standing, .pulse, .loads, .overloaded, .settings: nil
        case .snapshotChunk(let chunk): chunk.group.partition
        case .snapshotProgress(let group, _, _): group.partition
        case .snapshotRequest(let group), .replaying(let group, _): group.partition
        case .retireRequest(let group): group.partition
        case .retire(let group, _, _), .quiesce(let group, _, _), .wake(let group): group.partition
        case .digestRequest(let group, _, _): group.partition
        case .digest(let digest): digest.group.partition
        case .outvoted(let group, _): group.partition
        case .controlRequest, .controlReply, .adminRequest, .adminReply, .quotaUsage, .emulation: nil
        case .keyResults(let results): results.partition
        case .keyRead(let read): read.partition
        case .keyReadReply(let reply): reply.partition
        case .keyServed(let served): served.partition
        case .trackKeys(let partition, _): partition
        case .keysChanged(let changed): changed.partition
        case .keyShortcuts(let run): run.partition
        case .subscribers(let partition, _, _): partition
        case .patterns(let partition, _, _): partition
        case .patternChanges(let partition, _, _): partition
        case .marked(let partition, _, _), .prefixesMissed(let partition): partition
        case .noted(let partition, _): partition
        case .announceCounted(let partition, _, _, _): partition
        case .received(let partition, _, _): partition
        case .offer(let partition, _, _, _), .inquiry(let partition, _, _), .wanted(let partition, _): partition
        case .channelQuery(let partition, _, _): partition
        case .channelReply(let partition, _, _): partition
        case .presence(let partition, _): partition
        case .signal(let partition, _): partition
        case .recordsQuery, .recordsReply: nil
        }
    }

    /// Whether a shard of the receiver needs a message that is not about a single partition.
    package func concerns(shard: Int, shardOf: (PartitionID) -> Int) -> Bool {
        switch self {
        case .owners(let list): list.contains { shardOf($0.partition) == shard }
        case .copies, .standing, .pulse, .overloaded: true
        default: shard == 0
        }
    }
}

extension RaftMessage {
    /// What the message means for a link. See `PeerMessage.lane`.
    @inline(__always)
    package func load(bulkBytes: Int) -> (isAppend: Bool, entryBytes: Int, lane: PeerLane) {
        guard case .append(let request) = body else { return (false, 0, .live) }
        var (bytes, isCommitted) = (0, false)
        for row in request.entries.indices {
            bytes += request.entries[row].data.count
            isCommitted = request.entries[row].index <= request.commit
        }
        return (true, bytes, isCommitted && bytes >= bulkBytes ? .bulk : .live)
    }
}
