import Primitives
import Rooms

/// Where subscribers without a position continue when their room has a new epoch.
package struct EpochChange: Equatable, Sendable {
    /// The new epoch, and the offset after which its messages are new to all subscribers.
    private(set) var newAfter: Position
    /// Whether the messages up to that offset are those that the subscribers were reading. If not, the room has come
    /// back with another history, and their old offsets mean nothing in it.
    let sharesHistory: Bool
    /// The room has become stored, so no subscriber knows its own position.
    var followsBestEffort = false

    package init(newAfter: Position, sharesHistory: Bool = true) {
        self.newAfter = newAfter
        self.sharesHistory = sharesHistory
    }

    /// The same for a subscriber that has yet to receive the old epoch's messages from `next` on.
    func rewound(to next: UInt64) -> EpochChange {
        var change = self
        if sharesHistory { change.newAfter.offset = min(newAfter.offset, max(next, 1) - 1) }
        return change
    }
}
