import Rooms

/// Tells which rooms are tables: those of keyed namespaces, and those in which the nodes keep one.
package struct KeyedRooms: Sendable {
    private let names: Set<RoomName>
    /// Longest prefix first. Empty if no namespace is keyed.
    private let namespaces: [(prefix: [UInt8], isKeyed: Bool)]

    package init(names: Set<RoomName> = [], namespaces: [(prefix: [UInt8], isKeyed: Bool)] = []) {
        self.names = names
        let isAnyKeyed = namespaces.contains { $0.isKeyed }
        self.namespaces = isAnyKeyed ? namespaces.sorted { $0.prefix.count > $1.prefix.count } : []
    }

    package func contains(_ room: RoomName) -> Bool {
        names.contains(room) || namespaces.first { room.bytes.starts(with: $0.prefix) }?.isKeyed == true
    }
}
