/// What a room takes up on each of its replicas.
package struct RoomUsage: Equatable, Sendable {
    /// The retained messages, and their approximate size in the log.
    package private(set) var messages: UInt64 = 0
    package private(set) var logBytes = 0
    /// Tables and scheduled messages are in memory.
    package private(set) var tableBytes = 0
    package let scheduledBytes: Int

    package init(of room: RoomName, in state: inout PartitionState) {
        scheduledBytes = state.schedule.bytes(of: room)
        guard let slot = state.roomIndex[room] else { return }
        messages = state.rooms[slot].next - state.rooms[slot].first
        logBytes = state.rooms[slot].retainedBytes
        if state.rooms[slot].hasTable { tableBytes = state.table(of: room).byteCount }
    }
}
