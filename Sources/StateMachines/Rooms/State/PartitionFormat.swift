/// The versions of the rules that a `PartitionState` follows, which are also the formats of its snapshots. A log entry
/// raises a partition's format, so that all replicas change at the same index. Each format includes the earlier ones.
package enum PartitionFormat {
    /// The format of version 0.1.0. Rooms are never deleted, and messages stay in their original log entries.
    static let first: UInt8 = 2
    /// From this format on, rooms can be deleted, and a `LogSweep` can move retained messages to the end of the log.
    package static let deletion: UInt8 = 3
    /// From this format on, a cursor's name includes its user (`ConsumerName`), so two users who choose the same name
    /// have separate positions. A cursor that its clients declare as `shared` has no user in its name.
    static let user: UInt8 = 4
    /// From this format on, a room remembers in which epoch each message was published (`EpochLineage`), so that
    /// message ids stay the same in a new epoch. Also, commands name their user (`Author`), and cursors record their
    /// user and their failed attempts (`CursorDetails`).
    package static let identity: UInt8 = 5
    /// From this format on, rooms that are durable streams have a `StreamState`. A partition adopts it with its first
    /// `StreamCommand`.
    static let stream: UInt8 = 6
    /// From this format on, a partition detects repeats of the messages that key partitions send to its rooms
    /// (`ForwardedMessages`).
    ///
    /// The partition also goes on serving a relay whose answered commands were lost with a majority of the disks. It
    /// skips those commands instead of waiting for them (`RelayStreams.skip`).
    static let forward: UInt8 = 7
    /// From this format on, rooms can be editable (`FoldedRooms`). A partition adopts the format when its log first
    /// configures a namespace with editable rooms, even if the partition has no such room yet.
    static let edit: UInt8 = 8
    /// From this format on, the state has an `ErasureLedger`. A partition adopts it with its first erasure.
    static let erasure: UInt8 = 9
    /// From this format on, the state has an `OutboxLedger`. A partition adopts it with its first command from a
    /// PostgreSQL outbox.
    static let outbox: UInt8 = 10
    /// From this format on, the `OutboxLedger` records when rows were created (`OutboxCreation`), to recognize them
    /// after a migration of their table. A partition adopts the format with the first such record.
    static let outboxCreation: UInt8 = 11
    /// From this format on, folded messages record whether the sender or a backend changed them. A partition adopts it
    /// with the first change that names its editor.
    static let editor: UInt8 = 12
    /// From this format on, the `ErasureLedger` records two stages of an erasure: *searched* (the copies of its
    /// messages are erased too) and *finished* (all members' files are clean). A partition adopts the format when it
    /// first rewrites its log for an erasure, or records a stage.
    package static let finish: UInt8 = 13
    /// From this format on, folded messages can be *spilled*: moved from memory into the log. A partition with editable
    /// rooms adopts it at the owner's command, once the cluster's feature level allows spilling.
    package static let spill: UInt8 = 14
    /// From this format on, the state has `roomsWithCopies`, the rooms in which an erasure must look for copies. A
    /// partition adopts the format when it first stores a copy of another message, such as a dead letter.
    static let origin: UInt8 = 15
    /// From this format on, idempotency keys are kept for their whole window, within a limit in bytes. Also, plain
    /// channels can have eras of their own (`RoomEras`).
    static let idempotency: UInt8 = 16
    /// From this format on, rooms can have read markers (`ReadRoom`) and a `MessageVersion`.
    static let markers: UInt8 = 17
    package static let newest = markers

    /// The format that every partition adopts at a feature level. A partition adopts a higher format only when it needs
    /// that format's feature.
    package static func adopted(at featureLevel: UInt16) -> UInt8 {
        switch featureLevel {
        case ...1: first
        case 2: deletion
        case 3: user
        case 4: identity
        case 5, 6: forward
        default: markers
        }
    }
}
