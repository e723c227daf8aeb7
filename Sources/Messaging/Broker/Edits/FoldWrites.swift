import Primitives
import Rooms

/// Tracks an owner's commands that write bodies of folded messages to the log, from when they are added to a batch
/// until they are applied. The owner uses this to avoid repeating a write, and to keep a rewrite for erasures from
/// missing a body that is still in flight.
struct FoldWrites {
    enum Subject {
        /// A spill record that frees the memory of the room's folded messages whose `FoldedMessage.version` is at most
        /// `lastVersion`.
        case eviction(RoomName, lastVersion: UInt64)
        /// A change to a spilled message. The message's body was read from the log, and is written with the change.
        case load(ChangedMessage)
        /// A spill record from a `FoldReplay`, which folds the part of a room's history that is not folded yet.
        case replay
    }

    private enum Stage {
        /// The command waits in an entry that is not proposed yet. `entries` is that entry's place in the queue: 1 if
        /// it is proposed next.
        case gathered(entries: Int)
        case proposed(LogIndex)
    }

    private struct Write {
        let subject: Subject
        /// The partition's number of erasures when the command was added to a batch. The command may contain text that
        /// later erasures have removed.
        let erasures: UInt64
        var stage: Stage
    }

    /// In log order.
    private var writes: [Write] = []
    private var evictions: [RoomName: UInt64] = [:]
    private var loads: Set<ChangedMessage> = []
    private var replays = 0

    var isEvicting: Bool { !evictions.isEmpty }
    var isReplaying: Bool { replays > 0 }
    /// Nil if nothing is in flight.
    var lowestErasureCount: UInt64? { writes.first?.erasures }

    func isEvicting(_ version: UInt64, of room: RoomName) -> Bool { version <= evictions[room] ?? 0 }
    func isLoading(_ message: ChangedMessage) -> Bool { loads.contains(message) }

    /// - Parameter entries: the owner's number of unproposed entries, of which the last has the command.
    mutating func add(_ subject: Subject, erasures: UInt64, entries: Int) {
        writes.append(Write(subject: subject, erasures: erasures, stage: .gathered(entries: entries)))
        switch subject {
        case .eviction(let room, let version): evictions[room] = version
        case .load(let message): loads.insert(message)
        case .replay: replays += 1
        }
    }

    mutating func noteProposed(_ index: LogIndex) {
        for row in writes.indices {
            guard case .gathered(let entries) = writes[row].stage else { continue }
            writes[row].stage = entries > 1 ? .gathered(entries: entries - 1) : .proposed(index)
        }
    }

    mutating func noteApplied(_ applied: LogIndex) {
        let done = writes.prefix { if case .proposed(let index) = $0.stage { index <= applied } else { false } }
        for write in done {
            switch write.subject {
            case .eviction(let room, let version): if evictions[room] == version { evictions[room] = nil }
            case .load(let message): loads.remove(message)
            case .replay: replays -= 1
            }
        }
        writes.removeFirst(done.count)
    }
}
