import Primitives
import Rooms

/// Determines which rooms are keyed: those in keyed namespaces, and those whose tables the nodes maintain themselves.
/// It never changes, and is a class so that a lookup does not copy it.
package final class KeyedRooms: Sendable {
    private let names: Set<RoomName>
    /// Nil if no namespace is keyed.
    private let index: PrefixIndex?
    private let isKeyed: [Bool]
    /// By namespace: whether each connection has a row of its own, whose key is its id.
    private let isKeyedByClient: [Bool]

    package init(
        names: Set<RoomName> = [],
        namespaces: [(prefix: [UInt8], isKeyed: Bool)] = [],
        byClient: [[UInt8]] = []
    ) {
        self.names = names
        isKeyed = namespaces.map(\.isKeyed)
        let byClient = Set(byClient)
        isKeyedByClient = namespaces.map { $0.isKeyed && byClient.contains($0.prefix) }
        index = isKeyed.contains(true) ? PrefixIndex(namespaces.map(\.prefix)) : nil
    }

    package func contains(_ room: RoomName) -> Bool {
        names.contains(room) || index?.longestMatch(of: room.bytes).map { isKeyed[$0] } == true
    }

    package var hasClientRows: Bool { isKeyedByClient.contains(true) }

    package func hasClientRows(in room: RoomName) -> Bool {
        index?.longestMatch(of: room.bytes).map { isKeyedByClient[$0] } == true
    }
}
