import Rooms

/// The table of the lifecycle room at one moment, as the room's owner has it.
///
/// The *lifecycle room* is the keyed room that records connects, joins, leaves and disconnects. Its table has a row for
/// each node, connection, room member and occupied room. A row stays until an event has reported its end, such as a
/// connection's disconnect. See `LifecycleEvents`.
///
/// The table also remembers each `room_prefix` that a Pusher app's webhook may have used. If the app's prefix changes,
/// the channels under the old prefix can then be reported as vacated (`PusherOccupancy`).
package struct LifecycleTable {
    package let rows: KeyedTable
    /// The offset of the lifecycle room's last event.
    package let lastOffset: UInt64
    /// Returns the names of the rooms that are occupied according to the table, in ascending order.
    package let occupiedRooms: () -> [[UInt8]]

    package init(_ rows: KeyedTable, lastOffset: UInt64, occupiedRooms: @escaping () -> [[UInt8]]) {
        self.rows = rows
        self.lastOffset = lastOffset
        self.occupiedRooms = occupiedRooms
    }
}
