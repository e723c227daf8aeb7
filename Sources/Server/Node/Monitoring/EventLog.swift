import EventLoops
import Locks
import Primitives

/// The latest events of a node, with their times. Bounded, and readable from any thread.
final class EventLog: Sendable {
    struct Entry: Sendable {
        var time: Timestamp
        var kind: String
        var text: String
    }

    private static let capacity = 2048
    private let entries = RankedLock(.registry, [Entry]())

    func append(kind: String, _ text: String, at time: Timestamp = WallClock.now()) {
        let entry = Entry(time: time, kind: kind, text: text)
        entries.withLock { list in
            if list.count >= EventLog.capacity { list.removeFirst(EventLog.capacity / 4) }
            list.append(entry)
        }
    }

    /// The newest event comes last.
    func latest(_ count: Int) -> [Entry] { entries.withLock { Array($0.suffix(count)) } }
}
