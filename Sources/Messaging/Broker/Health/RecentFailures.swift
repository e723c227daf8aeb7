import Primitives
import Rooms

/// The failed attempts that an owner has proposed, and that may not be applied yet. A worker that crashes can be back
/// before its failure is committed, and would otherwise get the same attempt twice.
struct RecentFailures {
    private static let period = Interval.seconds(5)

    private var newer = CursorBatch()
    private var older = CursorBatch()
    private var nextRotation = Instant.zero

    mutating func note(_ updates: [CursorUpdate], at now: Instant) {
        if now >= nextRotation { (older, newer, nextRotation) = (newer, CursorBatch(), now + RecentFailures.period) }
        for update in updates where update.details.failures.offset > update.position.offset { newer.note(update) }
    }

    func update(of consumer: [UInt8], in room: RoomName) -> CursorUpdate? {
        newer.update(of: consumer, in: room) ?? older.update(of: consumer, in: room)
    }
}
