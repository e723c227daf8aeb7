import Rooms

/// Determines which rooms are keyed: those in keyed namespaces, and those whose tables the nodes maintain themselves.
package struct KeyedRooms: Sendable {
    private let names: Set<RoomName>
    /// Nil if no namespace is keyed.
    private let index: PrefixIndex?
    private let isKeyed: [Bool]

    package init(names: Set<RoomName> = [], namespaces: [(prefix: [UInt8], isKeyed: Bool)] = []) {
        self.names = names
        isKeyed = namespaces.map(\.isKeyed)
        index = isKeyed.contains(true) ? PrefixIndex(namespaces.map(\.prefix)) : nil
    }

    package func contains(_ room: RoomName) -> Bool {
        names.contains(room) || index?.longestMatch(of: room.bytes).map { isKeyed[$0] } == true
    }
}
