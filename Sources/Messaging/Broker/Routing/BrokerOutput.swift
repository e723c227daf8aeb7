import Hubs
import Keys
import PeerProtocol
import Primitives
import Rooms

/// The work that a broker hands to its caller. The broker's inputs fill the lists, and the shell (or the simulator)
/// empties them after each input, each list in order. The arrays keep their capacity.
package struct BrokerOutput {
    /// To other nodes.
    package var peers = PeerOutput()
    /// To the disk.
    package var storage: [StorageRequest] = []
    /// To this shard's client connections.
    package var edge: [EdgeDirective] = []
    /// To other shards of this node.
    package var shards: [(to: Int, message: ShardMessage)] = []
    /// What the node has to do now.
    package var decisions: [BrokerDecision] = []
    /// For the log, the event list and the metrics. Nothing depends on whether anybody reads them.
    package var events: [BrokerEvent] = []
    /// Answers to `requestControl`.
    package var controlReplies: [(token: UInt64, reply: ControlReply)] = []
    /// To the cluster in the other region.
    package var region: [RegionEnvelope] = []
    /// To be saved durably. Then call `onTailSaved`.
    package var tails: [DivergedTail] = []

    package init() {}

    package var isEmpty: Bool {
        peers.isEmpty && storage.isEmpty && edge.isEmpty && shards.isEmpty && events.isEmpty
            && decisions.isEmpty && controlReplies.isEmpty && region.isEmpty && tails.isEmpty
    }

    /// Removes all elements. The capacity is kept for the next turn, unless it is unusually large.
    package mutating func removeAll() {
        guard edge.capacity <= 4096 else {
            self = BrokerOutput()
            return
        }
        peers.removeAll()
        if !storage.isEmpty { storage.removeAll(keepingCapacity: true) }
        if !edge.isEmpty { edge.removeAll(keepingCapacity: true) }
        if !shards.isEmpty { shards.removeAll(keepingCapacity: true) }
        if !events.isEmpty { events.removeAll(keepingCapacity: true) }
        if !decisions.isEmpty { decisions.removeAll(keepingCapacity: true) }
        if !controlReplies.isEmpty { controlReplies.removeAll(keepingCapacity: true) }
        if !region.isEmpty { region.removeAll(keepingCapacity: true) }
        if !tails.isEmpty { tails = [] }
    }
}

/// A request to the disk. Replies arrive through the broker's `on…` methods. Replies to different kinds of requests may
/// arrive in any order.
package enum StorageRequest: Sendable {
    /// Append the items, make them durable, and then call `onDurable(ticket)`. Tickets are consecutive. With
    /// `isKeysOnly`, the items contain only commands on keys, which follow the sync setting for keys. Votes and
    /// guaranteed messages are always synced.
    case append(ticket: UInt64, LogBatch, isKeysOnly: Bool)
    /// Read entries `from...upTo` (about `maxBytes`, at least one), then call `onEntriesRead(token, entries)`.
    case read(token: UInt64, group: GroupID, from: LogIndex, upTo: LogIndex, maxBytes: Int)
    /// Read the first of these entries, which are in log order, and further ones until about `maxBytes` of the log have
    /// been read or one is missing. Then call `onEntriesRead(token, entries)`.
    case readEach(token: UInt64, group: GroupID, entries: [LogIndex], maxBytes: Int)
    /// Save a snapshot of the state machine, then call `onSnapshotSaved`. `state` is a copy that shares its storage, so
    /// another thread may encode it.
    case saveSnapshot(group: GroupID, descriptor: SnapshotDescriptor, state: SnapshotState)
    /// Encode a state for a transfer to another node, then call `onStateEncoded`. Done by another thread, too, because
    /// a state with millions of keys takes seconds.
    case encodeState(group: GroupID, index: LogIndex, state: SnapshotState)
    /// Digest a state for a comparison of replicas, then call `onStateDigested`. Done by another thread, too.
    case digestState(group: GroupID, index: LogIndex, state: SnapshotState)
    /// Decode the state of an installed snapshot, then call `onStateDecoded`. Done by another thread as well.
    case decodeState(
        group: GroupID,
        index: LogIndex,
        decode: @Sendable () -> Result<SnapshotState, DecodeError>
    )
    /// Call its `run` on another thread, then call `onSlowCommandDone`. Clients wait for it.
    case runSlowCommand(SlowCommand)
    /// Call its `free` on another thread. No reply.
    case free(Garbage)
    /// Write a piece of the log that comes with a leader's snapshot, then call `onIncomingAppended`. A failure drops
    /// the earlier pieces.
    case appendIncoming(group: GroupID, entries: [Entry])
    /// Remove those pieces, because their snapshot will not be installed. No reply.
    case dropIncoming(group: GroupID)
    /// Replace the replica with a leader's snapshot and log, then call `onSnapshotInstalled`. The log consists of the
    /// incoming pieces and `entries`.
    case installSnapshot(group: GroupID, descriptor: SnapshotDescriptor, state: [UInt8], entries: [Entry])
    /// Entries below `index` are no longer needed. No reply.
    case dropLog(group: GroupID, below: LogIndex)
    /// Take a step towards removing every trace of the entries below `index`, then call `onPurged`.
    case purge(group: GroupID, below: LogIndex)
    /// Remove the replica except for its vote, then call `onDiscarded`.
    case discard(group: GroupID)
}

/// The state of a state machine at one index. It is boxed, or every request to the disk and every message to a shard
/// would be as large as a state.
package indirect enum SnapshotState: Sendable {
    case rooms(PartitionState)
    case keys(KeyPartition)

    package func encoded() -> [UInt8] {
        switch self {
        case .rooms(let state): state.encodeSnapshot()
        case .keys(let state): state.encodeSnapshot()
        }
    }

    /// Hands the encoded state over, piece by piece.
    package func encode(_ take: ([UInt8]) -> Void) {
        switch self {
        case .rooms(let state): state.encodeSnapshot(withIndex: state.savesIndex, take)
        case .keys(let state): state.encodeSnapshot(take)
        }
    }

    /// A checksum of the encoded state.
    package var digest: UInt64 {
        switch self {
        case .rooms(let state): state.digest
        case .keys(let state): state.digest
        }
    }
}

/// What a broker has decided about its node.
package enum BrokerDecision: Sendable {
    /// The members of the cluster, and the nodes that are never admitted again. Comes from the control group's shard.
    case members([ClusterNode], former: [FormerNode], featureLevel: UInt16)
    /// The cluster that this node belongs to. Comes from the control group's shard, once.
    case cluster(ClusterID)
    /// All logs of the shard have caught up with their leaders. Comes once, after a start with `BrokerSettings.doubt`.
    case caughtUp(shard: Int)
    /// What the cluster remembers. Comes from the control group's shard whenever its state changes.
    ///
    /// - Parameter overrules: the records that came before had changes that the cluster has lost. These replace them,
    ///   although their revision may be no higher.
    case records(ClusterRecords, overrules: Bool = false)
    /// The settings that the cluster has agreed on. Comes from the control group's shard whenever its state changes.
    case agreed(AgreedSettings)
    /// This node no longer belongs to the cluster.
    case leave
    /// The state machine cannot continue, so the process must stop.
    case end(GroupID, index: LogIndex, reason: String)
}

/// Events for the log, the event list and the counters.
package enum BrokerEvent: Sendable {
    case becameOwner(PartitionID, term: Term, silence: Interval?)
    case lostOwnership(PartitionID, term: Term, newOwner: NodeID?)
    case controlLeader(NodeID?, term: Term)
    case peerSuspected(NodeID, silent: Interval)
    case peerRecovered(NodeID)
    case degraded(PartitionID)
    case restored(PartitionID)
    /// The node has been cut off for so long that it asks subscribers to reconnect. Comes once per `Outage`.
    case clientsStranded
    case placementApplied(version: UInt64, partitions: Int)
    case snapshotInstalled(GroupID, index: LogIndex)
    case replicaFaulty(GroupID)
    /// Reported by the owner, because the script's client may not wait for its reply.
    case scriptFlushed(PartitionID, ScriptFlush)
    /// The node's replica differs from those of a majority, which will replace it.
    case replicaOutvoted(GroupID, NodeID)
    /// The replicas of these nodes differ, and no majority says which of them are right.
    case replicasDiffer(GroupID, [NodeID])
    /// A replica that was removed earlier exists again for a moment: after a restart, old placement tables are applied
    /// first, and one of them names it. Only its vote is left.
    case replicaRemains(GroupID)
    /// A new replica waits for its leader's snapshot.
    case replicaAdded(GroupID)
    /// The replica was removed from this node.
    case replicaRemoved(GroupID)
    /// A partition causes a large part of this node's load. `busiest` are its busiest rooms or keys.
    case partitionHot(PartitionLoad, share: Double, busiest: [NameLoad])
    case partitionCool(PartitionID)
    /// How far the most loaded node is above the mean. Reported by the control leader.
    case loadUneven(imbalance: Double, most: NodeID)
    case loadEven(imbalance: Double)
    /// The control leader has proposed another preferred owner to even out the load.
    case leadershipMoved(LoadBalance.Move)
    /// An operator has recovered the cluster after the loss of a majority. `lost` are the names of the lost nodes.
    case recovered(QuorumRecovery, lost: [String])
    /// All voters of these partitions have agreed on the most complete log, because too few of them are certain to have
    /// everything that they acknowledged.
    case endsMayBeMissing([PartitionID])
    /// This node was restored, and some of its replicas follow no leader until these voters can be reached.
    case awaitsVoters([NodeID])
    /// A node asked to join and was refused.
    case joinRefused(NodeID, name: String, JoinRefusal)
    /// This node's clock differs from the cluster's time by this much. Positive if it is ahead.
    case clockWrong(milliseconds: Int64)
    case clockRight

    /// True if each shard notices the same thing, so that the node should report it from one of them only.
    package var isSeenByAllShards: Bool {
        switch self {
        case .peerSuspected, .peerRecovered, .placementApplied, .recovered, .clientsStranded: true
        default: false
        }
    }
    /// Scheduled messages are due, but the partition has too many rooms to create theirs.
    case scheduleBlocked(PartitionID)
}

/// Why a node was refused when it asked to join.
package enum JoinRefusal: Equatable, Sendable {
    /// Another node of the same name is up.
    case nameIsTaken
    /// The node's version does not support the cluster's feature level.
    case featureLevel(UInt16, cluster: UInt16)
}

/// A message between shards of one node. Messages of a shard to itself use the same cases, so that the code is the same
/// for one shard and for many.
package enum ShardMessage: Sendable {
    /// From a hub to the relay of the partition in the request.
    case request(RoomRequest)
    /// From a relay to a hub.
    case hub(HubMessage)
    /// From Redis to a hub, until the cluster has taken over the rooms.
    case fromRedis(HubMessage)
    // From the RESP server to the relay of a key partition.
    case keyBatch(hub: Int, RequestToken, PartitionID, batch: ArraySlice<UInt8>, deadline: Instant)
    case keyRead(hub: Int, RequestToken, PartitionID, batch: ArraySlice<UInt8>)
    case nearbyKeyRead(hub: Int, RequestToken, PartitionID, batch: ArraySlice<UInt8>)
    case cancelWait(PartitionID, ticket: UInt64)
    case trackKeys(hub: Int, PartitionID, isOn: Bool)
    /// From a shard with mirrors to the relay of a key partition, and back.
    case mirrorKeys(shard: Int, PartitionID, isOn: Bool)
    case keysChanged(KeyChanges)
    /// From a `SubscriberCensus` to the relay of a key partition.
    case subscribers(PartitionID, SubscriberChanges)
    /// From the control group's shard to the others.
    case control([UInt8])
    /// The node has learned the state of its cluster. See `ControlCatchUp`.
    case clusterIsKnown
    /// See `LevelRise`.
    case clusterHasFormed, levelHasSettled
    /// To the control group's shard, which answers with `recordsAreCurrent`. See `AbsenceHold`.
    case wasAway
    case recordsAreCurrent(asOf: Instant)
    case liveness(PeerLiveness)
    /// To shard 0, once a second: the sender has clients or work. See `TickPacer`.
    case busy
    /// See `OverloadMonitor`.
    case overloaded(isSevere: Bool)
    /// To the control group's shard, once a second: the loads of the sender.
    case loads(shard: Int, [PartitionLoad], [NameLoad])
    /// To the control group's shard: the sender has no replicas left.
    case emptied(shard: Int)
    /// Between the owner and the relay of a partition, which are on the same shard.
    case presence(PartitionID, PresenceMessage)
}
