import Rooms

/// What a hub learns for the subscribers of prefixes.
package enum PrefixEvent: Sendable {
    /// Every later message under this prefix reaches the hub, or else `missed` does.
    case subscribed(RoomName)
    /// The epoch is 0 for best-effort messages.
    case publications(RoomName, epoch: UInt64, [Publication])
    /// A user's read marker has moved. The summary includes exactly the messages that have arrived before it.
    case marked(UserKey, RoomSummary)
    /// Some events may have been lost. That has ended, so what is read from now on is complete.
    case missed
}
