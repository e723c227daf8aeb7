/// The feature level from which each format, message or rule of a state machine may be used.
///
/// A cluster agrees on the highest level that all of its members support. Anything that an older release would not
/// understand gets a name here, with the level of the coming release. Released values never change.
/// A name at or below `oldestServed` stays only as long as it is needed to read old data.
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

    /// The cluster remembers the nodes that were removed by force.
    @inlinable package static var formerMembers: UInt16 { 2 }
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

    /// The cluster agrees on the settings that must be the same on all nodes.
    @inlinable package static var sharedSettings: UInt16 { 3 }
    /// Scripts follow their caller's channel limits.
    @inlinable package static var scriptLimits: UInt16 { 3 }
    /// The third format and rule set of keys: packed values, and more that scripts may call.
    @inlinable package static var keyspaceV3: UInt16 { 3 }

    // MARK: Version 0.4.0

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

    // MARK: Version 0.5.0

    /// Messages of scripts and transactions reach stored rooms exactly once.
    @inlinable package static var keyEffects: UInt16 { 5 }
    /// Namespaces can be editable: messages are changed, and read folded.
    @inlinable package static var edits: UInt16 { 5 }

    // MARK: Version 0.6.0

    /// The commands, options and RDB types of Redis 8.10.
    @inlinable package static var redis810Commands: UInt16 { 6 }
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
    /// Nodes report their `MemoryPressure`, and owners of rooms refuse what a replica has no memory for.
    @inlinable package static var memoryPressure: UInt16 { 7 }
    /// The limits of scripts are in the log, and relays wait for an owner that is busy with a slow command.
    @inlinable package static var longScripts: UInt16 { 7 }
    /// Entries of keys limit their replies and growth, batches may be answered in part, and relays poll for the long
    /// replies to blocked commands.
    @inlinable package static var boundedReplies: UInt16 { 7 }
    /// A restored replica has the leader's term confirmed, and a replica tells the leader that their histories forked.
    @inlinable package static var termChecks: UInt16 { 7 }
    /// What Redis clients publish is not stored unless a namespace asks for it, or the room is in use.
    @inlinable package static var plainChannels: UInt16 { 7 }
    /// RESTORE judges a dump of any RDB version by its type, and reads the short back lengths of listpacks.
    @inlinable package static var anyRDBVersion: UInt16 { 7 }
    /// A relay can ask for the last messages of a room without knowing its head.
    @inlinable package static var lastMessages: UInt16 { 7 }
    /// Rooms keep read markers, web clients subscribe to prefixes, leaves can wait, and a publish can have a version.
    @inlinable package static var manyRooms: UInt16 { 7 }
    /// An owner of keys sends the effects of reads and scripts to its followers, and a batch can be marked as brief.
    @inlinable package static var keyShortcuts: UInt16 { 7 }
}
