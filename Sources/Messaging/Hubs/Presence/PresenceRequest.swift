import Primitives
import Rooms

/// A hub's update or query to a relay about the members of a room.
package enum PresenceRequest: Sendable {
    /// Replaces a member with the same id.
    case join(RoomName, PresenceMember)
    case leave(RoomName, id: UInt64)
    /// The hub wants `.presenceChanged` with this serial number, for members that join from `since` on and for all that
    /// leave.
    case watch(RoomName, hub: Int, serial: UInt64, since: Timestamp)
    /// The hub wants `.presenceListed`, and then `.presenceChanged`, with this serial number.
    case follow(RoomName, hub: Int, serial: UInt64)
    case unwatch(RoomName, hub: Int, serial: UInt64)
    /// Answered by `.presenceAnswered`.
    case ask(PresenceQuery, hub: Int, RequestToken)
}

/// Why there is no answer to a `PresenceQuery`.
package enum PresenceError: Error, Equatable, Sendable {
    /// The partition has no owner with a majority.
    case noQuorum
    /// Too many queries are in flight.
    case busy
    case timeout
}
