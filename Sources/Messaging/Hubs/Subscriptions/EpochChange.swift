import Primitives
import Rooms

/// Where subscribers without a position continue when their room has a new epoch or delivery class.
package struct EpochChange: Equatable, Sendable {
    enum Cause {
        case newEpoch
        /// The room has become stored, so no subscriber knows its own position.
        case stored
        /// The room is no longer stored. Subscribers that lagged have been told what they miss.
        case bestEffort
    }

    /// The new epoch, and the offset after which its messages are new to all subscribers.
    private(set) var newAfter: Position
    /// Whether the messages up to that offset are those that the subscribers were reading. If not, the room has come
    /// back with another history, and their old offsets mean nothing in it.
    let sharesHistory: Bool
    var cause = Cause.newEpoch
    /// Only clocks say that the messages up to `newAfter` are older than the subscriptions.
    var mayMiss = false

    package init(newAfter: Position, sharesHistory: Bool = true) {
        self.newAfter = newAfter
        self.sharesHistory = sharesHistory
    }

    /// The same for a subscriber that has yet to receive the old epoch's messages from `next` on.
    func rewound(to next: UInt64) -> EpochChange {
        var change = self
        if sharesHistory, cause != .bestEffort { change.newAfter.offset = min(newAfter.offset, max(next, 1) - 1) }
        return change
    }
}
