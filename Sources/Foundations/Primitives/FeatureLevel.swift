/// The feature level from which each format, message or rule of a state machine may be used.
///
/// A cluster agrees on the highest level that all of its members support. Anything that an older release would not
/// understand gets a name here, with the level of the coming release. Released values never change.
package enum FeatureLevel {
    /// The highest level that this version supports.
    @inlinable package static var newest: UInt16 { 7 }
    /// The lowest level at which a cluster serves: that of the previous release. Data of a lower level is read, and
    /// raised to this one first.
    @inlinable package static var oldestServed: UInt16 { 6 }

    // MARK: Version 0.1.0

    /// What every release supports.
    @inlinable package static var initial: UInt16 { 1 }

    // MARK: Version 0.2.0

    /// Nodes exchange their clock readings and disk conditions.
    @inlinable package static var pulses: UInt16 { 2 }
    /// The control group stores Redis users and revoked tokens.
    @inlinable package static var clusterRecords: UInt16 { 2 }
    /// The cluster remembers the nodes that were removed by force.
    @inlinable package static var formerMembers: UInt16 { 2 }
    /// Nodes forward admin requests to each other.
    @inlinable package static var adminForwarding: UInt16 { 2 }
    /// Idle rooms are deleted, and old messages are moved forward in the log.
    @inlinable package static var roomCleanup: UInt16 { 2 }
    /// Publications name their sender.
    @inlinable package static var senderNames: UInt16 { 2 }
    /// Large Redis commands and replies travel in parts.
    @inlinable package static var largeCommands: UInt16 { 2 }
    /// Lua scripts and functions.
    @inlinable package static var scripting: UInt16 { 2 }
    /// The geospatial commands.
    @inlinable package static var geo: UInt16 { 2 }
    /// The HyperLogLog commands.
    @inlinable package static var hyperLogLog: UInt16 { 2 }
    /// Hash fields can expire.
    @inlinable package static var fieldExpiry: UInt16 { 2 }
    /// Key categories are replicated.
    @inlinable package static var keyCategories: UInt16 { 2 }
    /// Keys can be exported as an RDB file.
    @inlinable package static var keyExport: UInt16 { 2 }
    /// The second format and rule set of keys: snapshots, memory costs, scan cursors and eviction.
    @inlinable package static var keyspaceV2: UInt16 { 2 }

    // MARK: Version 0.3.0

    /// Pulses report a shortage of memory.
    @inlinable package static var memoryReports: UInt16 { 3 }
    /// The cluster agrees on the settings that must be the same on all nodes.
    @inlinable package static var sharedSettings: UInt16 { 3 }
    /// Owners know who is in their rooms.
    @inlinable package static var presence: UInt16 { 3 }
    /// Owners answer reads under a lease.
    @inlinable package static var readLeases: UInt16 { 3 }
    /// Scheduled messages, keyed rooms and clearing a history.
    @inlinable package static var roomOperations: UInt16 { 3 }
    /// Nodes report which replicas are missing.
    @inlinable package static var replicaCounts: UInt16 { 3 }
    /// Leaders compare the digests of their replicas.
    @inlinable package static var replicaComparison: UInt16 { 3 }
    /// A replica that may have lost entries says so when it votes.
    @inlinable package static var doubtfulVotes: UInt16 { 3 }
    /// Parts of a large reply carry its size, and long reads are answered in parts.
    @inlinable package static var sizedReplyParts: UInt16 { 3 }
    /// Named cursors belong to a user, and too many of them have an error of their own.
    @inlinable package static var userCursors: UInt16 { 3 }
    /// Relays send the changes of their patterns instead of the whole list.
    @inlinable package static var patternDeltas: UInt16 { 3 }
    /// Nodes serve backups.
    @inlinable package static var backup: UInt16 { 3 }
    /// Calls about connections reach all nodes.
    @inlinable package static var sessionCalls: UInt16 { 3 }
    /// Publications carry their sender's connection info.
    @inlinable package static var senderInfo: UInt16 { 3 }
    /// Scripts follow their caller's channel limits.
    @inlinable package static var scriptLimits: UInt16 { 3 }
    /// The third format and rule set of keys: packed values, and more that scripts may call.
    @inlinable package static var keyspaceV3: UInt16 { 3 }

    // MARK: Version 0.4.0

    /// Message ids outlive epochs, commands have authors, and cursors keep their failed attempts.
    @inlinable package static var messageIdentity: UInt16 { 4 }
    /// A full link drops more of the traffic that its receiver can ask for again.
    @inlinable package static var linkShedding: UInt16 { 4 }
    /// Replies note that a script has flushed keys.
    @inlinable package static var scriptAudit: UInt16 { 4 }
    /// Replicas report that they are replaying their log.
    @inlinable package static var replayReports: UInt16 { 4 }
    /// Rooms expire in bounded steps.
    @inlinable package static var pacedExpiry: UInt16 { 4 }
    /// A starting node may open a connection just to ask a peer about itself.
    @inlinable package static var meshInquiries: UInt16 { 4 }
    /// Nodes forward the commands of clients with HTTP streams.
    @inlinable package static var emulation: UInt16 { 4 }
    /// Nodes exchange their quota usage.
    @inlinable package static var quotas: UInt16 { 4 }
    /// A node of a Redis stream has at most 4,096 entries.
    @inlinable package static var boundedStreamNodes: UInt16 { 4 }
    /// The commands, options and corrected results of Redis 8 and Valkey 9.
    @inlinable package static var redis8Commands: UInt16 { 4 }
    /// Key categories are invalidated by calls, by rooms and by the keys that they depend on.
    @inlinable package static var cacheInvalidation: UInt16 { 4 }
    /// A change to a keyed room can depend on the room's epoch.
    @inlinable package static var epochConditions: UInt16 { 4 }
    /// RESTORE reads the values of Redis 8.8 and Valkey 9.1, and keys can be exported for Valkey.
    @inlinable package static var rdbDialects: UInt16 { 4 }
    /// Rooms take the writes of the Durable Streams protocol.
    @inlinable package static var durableStreams: UInt16 { 4 }
    /// Idle Raft groups stop sending heartbeats.
    @inlinable package static var quiescence: UInt16 { 4 }
    /// Requests between nodes carry their priority, and owners shed the lowest first.
    @inlinable package static var priorityShedding: UInt16 { 4 }
    /// A cluster can follow another one as its standby, and be promoted.
    @inlinable package static var standby: UInt16 { 4 }

    // MARK: Version 0.5.0

    /// Messages of scripts and transactions reach stored rooms exactly once.
    @inlinable package static var keyEffects: UInt16 { 5 }
    /// The content type of a durable stream keeps its parameters, and writes are compared without them.
    @inlinable package static var streamParameters: UInt16 { 5 }
    /// Snapshots carry the log's index by room.
    @inlinable package static var roomIndex: UInt16 { 5 }
    /// A leader in doubt says so in the log of a partition of rooms.
    @inlinable package static var recordedDoubt: UInt16 { 5 }
    /// A former primary that is promoted again remembers where its unsaved tail begins.
    @inlinable package static var keptTails: UInt16 { 5 }
    /// Pulses say whether most of the sender's links are lossy.
    @inlinable package static var lossyLinks: UInt16 { 5 }
    /// An owner always tells a relay that registers with a former epoch where that epoch ended.
    @inlinable package static var epochEnds: UInt16 { 5 }
    /// Namespaces can be editable: messages are changed, and read folded.
    @inlinable package static var edits: UInt16 { 5 }

    // MARK: Version 0.6.0

    /// Relays report to each new owner, and pause while an ownership is handed over.
    @inlinable package static var rollCalls: UInt16 { 6 }
    /// Nodes tell each other which revision of the cluster's records they have applied.
    @inlinable package static var recordQueries: UInt16 { 6 }
    /// The blocked commands of a node are suspended while it is away.
    @inlinable package static var suspendedWaiters: UInt16 { 6 }
    /// A primary's batches say which revision of the records precedes them.
    @inlinable package static var orderedRecords: UInt16 { 6 }
    /// The steps of a PostgreSQL outbox say when their rows were created.
    @inlinable package static var outboxCreations: UInt16 { 6 }
    /// The messages of a write to a durable stream have idempotency keys.
    @inlinable package static var streamKeys: UInt16 { 6 }
    /// Changes to messages name their editor and can replace tags, and messages can be locked.
    @inlinable package static var moderation: UInt16 { 6 }
    /// Folded messages that do not fit into memory are spilled to the log, and earlier messages are folded too.
    @inlinable package static var spilledFolds: UInt16 { 6 }
    /// The cluster erases the copies of erased messages by itself, and notes when that is finished.
    @inlinable package static var finishedErasures: UInt16 { 6 }
    /// The copies that the cluster makes of messages say where they come from.
    @inlinable package static var messageOrigins: UInt16 { 6 }
    /// The commands, options and RDB types of Redis 8.10.
    @inlinable package static var redis810Commands: UInt16 { 6 }
    /// Owners of keys tell other replicas how far they must have applied the log to answer reads.
    @inlinable package static var replicaReads: UInt16 { 6 }
    /// Key partitions know which channels have subscribers, for the PUBLISH of scripts.
    @inlinable package static var scriptSubscribers: UInt16 { 6 }
    /// A script's PUBLISH fails if a stored room could not take a message of that size.
    @inlinable package static var forwardingLimit: UInt16 { 6 }
    /// Revocations do not count against the size of the cluster's records, and a standby copies only those that differ.
    @inlinable package static var manyRevocations: UInt16 { 6 }
    /// A node's handshakes say that it supports this level, so that founders know it before they gossip.
    @inlinable package static var introducedLevels: UInt16 { 6 }

    // MARK: Version 0.7.0

    /// A primary commits the revision of its records before it offers them, and a standby says which it has copied.
    @inlinable package static var offeredRecords: UInt16 { 7 }
    /// A cluster that was restored as a copy contacts no other system until it is activated.
    @inlinable package static var isolatedCopies: UInt16 { 7 }
    /// Rooms keep idempotency keys for their whole window, and refuse new ones beyond a limit in bytes.
    @inlinable package static var idempotencyMemory: UInt16 { 7 }
    /// The limits of scripts are in the log, and relays wait for an owner that is busy with a slow command.
    @inlinable package static var longScripts: UInt16 { 7 }
    /// What Redis clients publish is not stored unless a namespace asks for it, or the room is in use.
    @inlinable package static var plainChannels: UInt16 { 7 }
}
