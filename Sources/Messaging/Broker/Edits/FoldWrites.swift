import Primitives
import Rooms

/// Tracks an owner's commands that write bodies of *folded* messages (messages with their edits applied) to the log. A
/// command is *in flight* from when it is added to an entry until it is applied. See `FoldKeeper`.
///
/// Tracking keeps the owner from repeating a write, and keeps erasure from missing a body that is still in flight.
struct FoldWrites {
    enum Subject {
        /// A record that *spills* the room's folded messages, up to the version `lastVersion`. Spilling moves their
        /// bodies from memory to the log.
        case spill(RoomName, lastVersion: UInt64)
        /// A change to a spilled message. The message's body was read from the log, and is written with the change.
        case load(ChangedMessage)
        /// A record of messages that were newly folded from a room's history. The replicas do not have them in folded
        /// form yet.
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
        /// The partition's number of erasures when the command was added to its entry. The command may contain text
        /// that later erasures have removed.
        let erasures: UInt64
        var stage: Stage
    }

    /// In log order.
    private var writes: [Write] = []
    /// By room: the `lastVersion` of its newest `.spill` in flight.
    private var spills: [RoomName: UInt64] = [:]
    private var loads: Set<ChangedMessage> = []
    private var replays = 0

    var isEmpty: Bool { writes.isEmpty }
    var isSpilling: Bool { !spills.isEmpty }
    var isReplaying: Bool { replays > 0 }
    /// The partition's number of erasures when the oldest write in flight was added. Nil if nothing is in flight.
    ///
    /// `LogSweeper` rewrites the log to rid it of erased text. If this count is 3, a rewrite that begins now may report
    /// only the first three erasures as done. A write in flight could put back text that the fourth has removed.
    var lowestErasureCount: UInt64? { writes.first?.erasures }

    func isSpilling(_ version: UInt64, of room: RoomName) -> Bool { version <= spills[room] ?? 0 }
    func isLoading(_ message: ChangedMessage) -> Bool { loads.contains(message) }

    /// - Parameter entries: the owner's number of unproposed entries, of which the last has the command.
    mutating func add(_ subject: Subject, erasures: UInt64, entries: Int) {
        writes.append(Write(subject: subject, erasures: erasures, stage: .gathered(entries: entries)))
        switch subject {
        case .spill(let room, let version): spills[room] = version
        case .load(let message): loads.insert(message)
        case .replay: replays += 1
        }
    }

    /// Notes that the owner has proposed its oldest unproposed entry, at `index`.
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
            case .spill(let room, let version): if spills[room] == version { spills[room] = nil }
            case .load(let message): loads.remove(message)
            case .replay: replays -= 1
            }
        }
        writes.removeFirst(done.count)
    }
}
