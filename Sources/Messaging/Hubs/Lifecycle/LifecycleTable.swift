import Rooms

/// The table of the lifecycle room at one moment, as its owner has it.
package struct LifecycleTable {
    package let rows: KeyedTable
    /// The offset of the lifecycle room's last event.
    package let lastOffset: UInt64
    /// Lists the rooms that are reported as occupied, in ascending order.
    package let occupiedRooms: () -> [[UInt8]]

    package init(_ rows: KeyedTable, lastOffset: UInt64, occupiedRooms: @escaping () -> [[UInt8]]) {
        self.rows = rows
        self.lastOffset = lastOffset
        self.occupiedRooms = occupiedRooms
    }
}
