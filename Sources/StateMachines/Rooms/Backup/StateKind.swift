import Primitives

/// The kinds of state that a cluster keeps for its clients. Snapshots of rooms and their digests, drills, reports and
/// `restore --rooms` switch over this list, so the compiler points out every place that must handle a new kind.
///
/// Snapshots store the kinds in this order. The raw values are field names in the JSON report of a restore.
package enum StateKind: String, CaseIterable, Sendable {
    case rooms
    case messages
    /// Idempotent producers, idempotency keys, and whatever else recognizes a repeated publish.
    case deduplication = "deduplication_records"
    /// Those of named consumers, and read markers.
    case cursors
    case scheduled = "scheduled_messages"
    case tableKeys = "table_keys"
    case keys
    /// Libraries of Redis functions.
    case functions = "function_libraries"
    /// The ACL users of Redis clients.
    case users
    /// Users whose tokens are revoked.
    case revocations

    /// The human-readable name, in the plural.
    package var title: String { rawValue.split(separator: "_").joined(separator: " ") }
}

/// How much there is of one kind of state, with a checksum that does not depend on the order.
package struct StateTally: Equatable, Sendable {
    package var count: UInt64
    package var checksum: UInt64

    package init(count: UInt64 = 0, checksum: UInt64 = 0) {
        self.count = count
        self.checksum = checksum
    }

    /// Adds `count` items, which `describe` encodes.
    package mutating func add(_ count: Int, _ describe: (inout ByteWriter) -> Void) {
        guard count > 0 else { return }
        var writer = ByteWriter()
        describe(&writer)
        self.count += UInt64(count)
        checksum &+= SplitMix64.mix(UInt64(CRC32C.checksum(writer.bytes)))
    }
}

extension StateTally {
    /// Adds a room partition's state of one kind. Epochs are left out, because a restore replaces them.
    package mutating func add(_ kind: StateKind, of state: PartitionState) {
        func eachRoom(
            _ count: (PartitionState.Room) -> Int,
            _ describe: (PartitionState.Room, inout ByteWriter) -> Void
        ) {
            for slot in state.rooms.occupied {
                let room = state.rooms[slot]
                add(count(room)) { writer in
                    writer.writeBytes(state.roomIndex.name(of: slot).bytes)
                    describe(room, &writer)
                    if kind == .messages { state.folds[slot]?.encode(into: &writer, format: state.format) }
                }
            }
        }
        switch kind {
        case .rooms:
            eachRoom({ _ in 1 }) { room, writer in
                writer.writeVarint(room.next)
                room.stream?.encode(into: &writer)
            }
        case .messages:
            eachRoom({ Int($0.next - $0.first) }) { room, writer in
                for number in [room.first, room.bytes, room.lastTime] + room.anchors.map(\.index) {
                    writer.writeVarint(number)
                }
            }
        case .deduplication: eachRoom(\.producers.count) { $0.producers.encode(into: &$1, withUsers: true) }
        case .cursors:
            eachRoom(\.cursors.count) { room, writer in
                for cursor in room.cursors.rows {
                    writer.writeBytes(cursor.consumer)
                    writer.writeVarint(cursor.offset)
                    cursor.details.encode(into: &writer)
                }
            }
            for slot in state.readRooms.occupied {
                add(state.readRooms[slot].markerCount) { writer in
                    writer.writeBytes(state.roomIndex.name(of: slot).bytes)
                    state.readRooms[slot].encodeMarkers(into: &writer)
                }
            }
        case .scheduled: add(state.schedule.count) { state.schedule.encode(into: &$0, withUsers: true) }
        case .tableKeys: add(state.tables.all.reduce(0) { $0 + $1.table.count }) { state.encodeTables(into: &$0) }
        case .keys, .functions, .users, .revocations: break
        }
    }
}
