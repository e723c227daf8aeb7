import Primitives
import Raft
import Rooms

/// All messages between nodes over a mesh link. Links use TCP: they deliver messages in order until they are reset.
/// After a reset, both sides continue from their last known positions.
///
/// Large, infrequent cases are indirect, because every message is as costly to move as the largest case.
package enum PeerMessage: Equatable, Sendable {
    case raft(GroupID, RaftMessage)

    /// A relay's publishes to stored rooms, for the owner.
    case publish(PublishStream)
    /// The owner's results for the publishes of a stream.
    case published(PublishedResults)
    /// The receiver does not own the partition, or the stream has a gap. The relay must start a new attempt.
    case publishRefused(PublishRefusal)

    /// A best-effort publish for the owner. There is no reply.
    case announce(PartitionID, RoomName, body: ArraySlice<UInt8>)

    /// Asks the owner for a room's position, messages and cursors, and can register the sender for later messages.
    indirect case fetch(FetchRequest)
    indirect case fetched(FetchReply)
    /// The sender has no more subscribers in the room.
    case uninterested(PartitionID, RoomName)
    /// New messages of a room, from the owner to the nodes with subscribers.
    case publications(PartitionID, RoomName, epoch: UInt64, [Publication])

    /// Cursors of consumers, for the owner.
    case acknowledge(PartitionID, [CursorUpdate])

    /// The partitions that the sender owns, and the terms of these ownerships.
    case owners([Ownership])
    /// The number of missing replicas in the groups that the sender leads. A new link gets all of these groups, and
    /// later only those whose number changes.
    case copies([MissingReplicas])
    /// Whether the sender's replica lags in applying its committed entries.
    case replaying(GroupID, isOn: Bool)
    /// From a leader: all replicas have the whole log, and there will be no heartbeats until the group wakes.
    case quiesce(GroupID, term: Term, lastIndex: LogIndex)
    /// From any replica: ends the group's quiescence.
    case wake(GroupID)
    /// From the leader of an idle group: asks for a digest of the replica at this index, with the log from `from` on.
    case digestRequest(GroupID, at: LogIndex, from: LogIndex)
    /// The reply to a leader's `digestRequest` or barrier entry. Its index is 0 if the replica is not at the requested
    /// index.
    indirect case digest(ReplicaDigest)
    /// From the leader: the digest of the receiver's replica at this index differs from those of a majority.
    case outvoted(GroupID, at: LogIndex)
    /// Shows that the sender is alive.
    case keepalive
    /// Whether the sender accepts leaderships. It does not while it drains. The default is true.
    case standing(mayLead: Bool)
    indirect case pulse(NodePulse)
    /// The load of each partition that the sender owns, for the leader of the control group. Sent every second.
    case loads([PartitionLoad])

    /// The shared settings in the sender's configuration file, for the leader of the control group.
    indirect case settings(SharedSettings)

    /// Part of a snapshot transfer from the leader to a follower.
    indirect case snapshotChunk(SnapshotChunk)
    /// How much of a transfer the follower has received. Also asks for the next part.
    case snapshotProgress(GroupID, index: LogIndex, received: UInt64)
    /// The sender's replica is damaged or empty, and needs a snapshot.
    case snapshotRequest(GroupID)
    /// The sender has a replica that is not in the placement table, and asks whether it is still needed.
    case retireRequest(GroupID)
    /// The replica is no longer needed. The sender is the group's leader in `term`, and knows this version of the
    /// placement table.
    case retire(GroupID, version: UInt64, term: Term)

    /// For the leader of the control group, which answers with `controlReply`.
    indirect case controlRequest(token: UInt64, ControlRequest)
    indirect case controlReply(token: UInt64, ControlReply)

    /// An operator's request that another node's admin port has received. The receiver answers with `adminReply`.
    indirect case adminRequest(token: UInt64, AdminRequest)
    indirect case adminReply(token: UInt64, AdminReply)
    /// Only from nodes that have cluster-wide quotas.
    indirect case quotaUsage(QuotaUsage)
    /// A client's commands for its HTTP stream at the receiver, or the receipt for them.
    case emulation([UInt8])
    /// The sender has standing queues, and asks all nodes to admit less.
    case overloaded(isSevere: Bool)

    /// The owner's results for batches of a key partition, which are sent as `publish`.
    case keyResults(KeyResults)
    case keyRead(KeyRead)
    case keyReadReply(KeyReadReply)
    case keyServed(KeyServed)
    /// Whether clients of the sender cache keys of the partition, for the owner.
    case trackKeys(PartitionID, isOn: Bool)
    /// Changed keys, from the owner to the nodes whose clients cache keys.
    case keysChanged(KeysChanged)
    /// From the owner of keys to its followers.
    case keyShortcuts(KeyShortcuts)
    /// Between a partition's owner and a relay.
    case signal(PartitionID, RelaySignal)
    /// Asks for the revision of the cluster's records that the receiver has applied.
    case recordsQuery(token: UInt64)
    case recordsReply(token: UInt64, revision: UInt64)

    /// The number of subscribers that the sender has in rooms of the partition, for the owner. Answered by `noted`,
    /// unless the token is 0.
    case subscribers(PartitionID, token: UInt64, [SubscriberCount])
    /// All patterns that clients of the sender are subscribed to, for every owner. Answered by `noted`. Only version
    /// 0.6.0 sends it, until it has read the control log.
    case patterns(PartitionID, token: UInt64, [PatternCount])
    /// The same, or only what has changed.
    case patternChanges(PartitionID, token: UInt64, PatternChanges)
    /// For the subscribers of prefixes: see `PrefixEvent.marked`. Since feature level 7.
    indirect case marked(PartitionID, UserKey, RoomSummary)
    /// The owner has not sent them everything. Since feature level 7.
    case prefixesMissed(PartitionID)
    case noted(PartitionID, token: UInt64)
    /// A best-effort publish whose sender wants to know the number of receivers. Answered by `received`.
    case announceCounted(PartitionID, token: UInt64, RoomName, body: ArraySlice<UInt8>)
    case received(PartitionID, token: UInt64, UInt32)
    /// A Redis client's publish to what may be a plain channel. Answered by `received` if the owner has passed it on,
    /// or by `wanted`. Since feature level 7, like the two messages that follow.
    case offer(PartitionID, token: UInt64, RoomName, body: ArraySlice<UInt8>)
    /// Replaces an offer that may have been passed on already. Answered by `wanted`, or else by `noted`.
    case inquiry(PartitionID, token: UInt64, RoomName)
    /// The room is in use, so the sender has to store the message.
    case wanted(PartitionID, token: UInt64)
    indirect case channelQuery(PartitionID, token: UInt64, ChannelQuery)
    indirect case channelReply(PartitionID, token: UInt64, ChannelReply)

    /// About the members of the partition's rooms, between its owner and a relay.
    indirect case presence(PartitionID, PresenceMessage)

    /// An owned partition, and the term in which the sender became its owner.
    package struct Ownership: Equatable, Sendable {
        package var partition: PartitionID
        package var term: Term

        package init(partition: PartitionID, term: Term) {
            self.partition = partition
            self.term = term
        }
    }
}

/// How many up-to-date replicas a group lacks, as its leader counts them.
package struct MissingReplicas: Equatable, Sendable {
    package var group: GroupID
    /// The leader's term. A count from a later term takes precedence.
    package var term: Term
    package var count: Int

    package init(group: GroupID, term: Term, count: Int) {
        self.group = group
        self.term = term
        self.count = count
    }
}

/// Consecutive publishes of one relay to one partition, numbered from `first`.
package struct PublishStream: Equatable, Sendable {
    package var partition: PartitionID
    package var relay: RelayID
    /// Increased by the relay when it sends the unanswered commands again (go-back-N). The owner only accepts the
    /// newest attempt, without gaps.
    package var attempt: UInt32
    package var first: UInt64
    package var acknowledgedBelow: UInt64
    /// Encoded `PublishCommand`s, or `KeyBatch` values for a key partition.
    package var commands: [ArraySlice<UInt8>]

    package init(
        partition: PartitionID,
        relay: RelayID,
        attempt: UInt32,
        first: UInt64,
        acknowledgedBelow: UInt64,
        commands: [ArraySlice<UInt8>]
    ) {
        self.partition = partition
        self.relay = relay
        self.attempt = attempt
        self.first = first
        self.acknowledgedBelow = acknowledgedBelow
        self.commands = commands
    }
}

package struct PublishedResults: Equatable, Sendable {
    package var partition: PartitionID
    package var relay: RelayID
    package var results: [Result]

    package struct Result: Equatable, Sendable {
        package var sequence: UInt64
        package var outcome: PublishOutcome
        /// The number of subscribers in the cluster that the message was sent to.
        package var receivers: UInt32

        package init(sequence: UInt64, outcome: PublishOutcome, receivers: UInt32 = 0) {
            self.sequence = sequence
            self.outcome = outcome
            self.receivers = receivers
        }
    }

    package init(partition: PartitionID, relay: RelayID, results: [Result]) {
        self.partition = partition
        self.relay = relay
        self.results = results
    }
}

package struct PublishRefusal: Equatable, Sendable {
    package var partition: PartitionID
    package var relay: RelayID
    package var attempt: UInt32
    /// The probable owner, if the sender knows it.
    package var owner: NodeID?

    package init(partition: PartitionID, relay: RelayID, attempt: UInt32, owner: NodeID?) {
        self.partition = partition
        self.relay = relay
        self.attempt = attempt
        self.owner = owner
    }
}

/// Asks the owner for a room's position and for messages from `from` on.
package struct FetchRequest: Equatable, Sendable {
    package var partition: PartitionID
    /// Repeated in the reply. Unique per sender and partition, even if the sender restarts.
    package var token: UInt64
    package var room: RoomName
    /// Also registers the sender, so that the owner sends it all later messages.
    package var register: Bool
    /// The reply must include everything that was acknowledged before the request (ReadIndex).
    package var linearizable: Bool
    /// The epoch of `from`. If the room has another epoch, the reply contains its head but no messages.
    package var epoch: UInt64
    /// The first offset to read, or 0 for only the head.
    package var from: UInt64
    package var limit: UInt32
    /// A consumer whose cursor is requested, too, or empty.
    package var consumer: [UInt8]
    /// The user who would create the cursor.
    package var author = Author.unknown
    /// Nil unless messages are read folded.
    package var foldOrder: FoldOrder?
    /// With `register`: the number of subscribers that the sender has in the room.
    package var subscribers: UInt32
    /// With `register`: all of these are Redis clients, which are given no position. Since feature level 7.
    package var onlyListens = false
    /// The messages to read instead of `from` and `limit`. Since feature level 7.
    package var last: LastMessages?

    package init(
        partition: PartitionID,
        token: UInt64,
        room: RoomName,
        register: Bool,
        linearizable: Bool = false,
        epoch: UInt64 = 0,
        from: UInt64 = 0,
        limit: UInt32 = 0,
        consumer: [UInt8] = [],
        subscribers: UInt32 = 0
    ) {
        self.subscribers = subscribers
        self.partition = partition
        self.token = token
        self.room = room
        self.register = register
        self.linearizable = linearizable
        self.epoch = epoch
        self.from = from
        self.limit = limit
        self.consumer = consumer
    }
}

/// Part of a snapshot transfer. A transfer consists of the bytes of the state, followed by the retained entries.
package struct SnapshotChunk: Equatable, Sendable {
    package var group: GroupID
    package var term: Term
    package var descriptor: SnapshotDescriptor
    /// Size of the whole state in bytes.
    package var stateBytes: UInt64
    /// The first entry of the transfer, or `descriptor.index + 1` if there are no entries.
    package var firstEntry: LogIndex
    /// The position of this chunk in the transfer. Each byte of the state and each entry counts as 1.
    package var offset: UInt64
    package var state: ArraySlice<UInt8>
    package var entries: [Entry]

    package init(
        group: GroupID,
        term: Term,
        descriptor: SnapshotDescriptor,
        stateBytes: UInt64,
        firstEntry: LogIndex,
        offset: UInt64,
        state: ArraySlice<UInt8>,
        entries: [Entry]
    ) {
        self.group = group
        self.term = term
        self.descriptor = descriptor
        self.stateBytes = stateBytes
        self.firstEntry = firstEntry
        self.offset = offset
        self.state = state
        self.entries = entries
    }
}
