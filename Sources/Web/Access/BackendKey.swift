import Rooms

/// A key for the server API.
package final class BackendKey: Equatable, Sendable {
    /// Empty for `auth.api_key`.
    package let name: String
    private let secret: [UInt8]
    private let prefixes: [[UInt8]]

    /// - Parameter prefixes: the rooms that the key is limited to. Empty: it has no limits.
    package init(name: String = "", secret: [UInt8], prefixes: [[UInt8]] = []) {
        precondition(!secret.isEmpty)
        self.name = name
        self.secret = secret
        self.prefixes = prefixes
    }

    /// Compares in constant time, so that the duration does not reveal where the keys differ.
    package func matches(_ given: ArraySlice<UInt8>) -> Bool {
        given.withUnsafeBytes { given in
            secret.withUnsafeBytes { secret in
                // A key of another length takes as long as a wrong one.
                let other = given.count == secret.count ? secret : given
                var difference: UInt8 = given.count == secret.count ? 0 : 1
                for index in 0..<given.count { difference |= given[index] ^ other[index] }
                return difference == 0
            }
        }
    }

    /// Whether the key may be used in a room. Nil stands for a call that is not confined to one room.
    @inline(__always)
    package func covers(_ room: RoomName?) -> Bool { prefixes.isEmpty || room.map(hasPrefix) ?? false }

    private func hasPrefix(of room: RoomName) -> Bool {
        room.bytes.withUnsafeBytes { name in
            prefixes.contains { $0.withUnsafeBytes { name.agrees(with: $0, inFirst: $0.count) } }
        }
    }

    /// Whether a request with this key would still reach `room`, after a reload has left the node with `keys`.
    package func stillCovers(_ room: RoomName, among keys: [BackendKey]) -> Bool {
        keys.contains { $0.secret == secret && $0.covers(room) }
    }

    package static func == (one: BackendKey, other: BackendKey) -> Bool { one === other }
}
