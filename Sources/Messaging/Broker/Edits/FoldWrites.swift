import Primitives
import Rooms

/// The commands with bodies of folded messages that an owner has gathered, and not applied yet.
struct FoldWrites {
    enum Subject {
        /// The room's messages up to this version are about to leave memory.
        case eviction(RoomName, lastVersion: UInt64)
        /// A change with the loaded body of its message.
        case load(ChangedMessage)
        case replay
    }

    private enum Stage {
        /// This many entries are proposed up to and including its own.
        case gathered(entries: Int)
        case proposed(LogIndex)
    }

    private struct Write {
        let subject: Subject
        /// The partition's number of erasures when the bodies were known to be current.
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
