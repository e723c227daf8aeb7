import Primitives

/// One connection in one room, as others see it.
///
/// All fields share one array, which is also the wire format, so that a member costs one allocation.
package struct PresenceMember: Equatable, Sendable {
    /// A digest of the connection's id. It identifies the member in its room, and lists are sorted by it.
    package let id: UInt64
    /// Layout: `since`; the lengths of `client`, `user`, `info` and `roomInfo`, two bytes each; these four fields;
    /// `data`.
    package let bytes: [UInt8]

    private static let headBytes = 16
    private static let fieldMax = Int(UInt16.max)
    package static let bytesMax = headBytes + 5 * fieldMax

    package init(
        client: ArraySlice<UInt8>,
        user: ArraySlice<UInt8>,
        info: ArraySlice<UInt8> = [],
        roomInfo: ArraySlice<UInt8> = [],
        data: ArraySlice<UInt8> = [],
        since: Timestamp
    ) {
        let fields = [client, user, info, roomInfo, data]
        precondition(fields.allSatisfy { $0.count <= PresenceMember.fieldMax }, "names and tokens have lower limits")
        var writer = ByteWriter(capacity: fields.reduce(PresenceMember.headBytes) { $0 + $1.count })
        writer.write(since)
        for field in fields.dropLast() { writer.write(UInt16(field.count)) }
        for field in fields { writer.writeRaw(field) }
        bytes = writer.bytes
        id = PresenceMember.digest(of: client)
    }

    package init(decoding bytes: [UInt8]) throws(DecodeError) {
        guard bytes.count >= PresenceMember.headBytes, PresenceMember.start(of: 4, in: bytes) <= bytes.count else {
            throw .malformed("member")
        }
        self.bytes = bytes
        id = PresenceMember.digest(of: bytes[PresenceMember.headBytes..<PresenceMember.start(of: 1, in: bytes)])
    }

    /// When the connection entered the room, by the cluster's time.
    package var since: Timestamp {
        bytes.withUnsafeBytes { Timestamp(littleEndian: $0.loadUnaligned(as: UInt64.self)) }
    }
    /// The id of the connection.
    package var client: ArraySlice<UInt8> { field(0) }
    /// Empty for an anonymous client.
    package var user: ArraySlice<UInt8> { field(1) }
    /// JSON about the connection, or empty.
    package var info: ArraySlice<UInt8> { field(2) }
    /// JSON about the connection in this room, or empty.
    package var roomInfo: ArraySlice<UInt8> { field(3) }
    /// JSON that the client has set itself, or empty.
    package var data: ArraySlice<UInt8> { bytes[PresenceMember.start(of: 4, in: bytes)...] }

    package func with(data: ArraySlice<UInt8>) -> PresenceMember {
        PresenceMember(client: client, user: user, info: info, roomInfo: roomInfo, data: data, since: since)
    }

    package func with(since: Timestamp) -> PresenceMember {
        PresenceMember(client: client, user: user, info: info, roomInfo: roomInfo, data: data, since: since)
    }

    /// Returns true if the two differ at most in `data`, or stand for the same user.
    package func isSameVisit(as other: PresenceMember) -> Bool {
        bytes.dropLast(data.count) == other.bytes.dropLast(other.data.count) || id == other.id && isUser
    }

    private static let userMark = "user:"

    /// It stands for all connections of its user, in a room whose leaves are delayed.
    package var isUser: Bool { client.starts(with: PresenceMember.userMark.utf8) }

    /// The member that stands for this one's user. Its id is the same on every node.
    package var asUser: PresenceMember {
        let name = ArraySlice(PresenceMember.userMark.utf8) + user
        return PresenceMember(client: name, user: user, info: info, roomInfo: roomInfo, data: data, since: since)
    }

    /// The approximate size of the member in a reply to a client, where its fields have names and its id occurs twice.
    package var weight: Int { bytes.count + 96 }

    /// Returns true if the two differ at most in `since`.
    package func isEquivalent(to other: PresenceMember) -> Bool { bytes[8...] == other.bytes[8...] }

    private func field(_ number: Int) -> ArraySlice<UInt8> {
        bytes[PresenceMember.start(of: number, in: bytes)..<PresenceMember.start(of: number + 1, in: bytes)]
    }

    private static func start(of field: Int, in bytes: [UInt8]) -> Int {
        (0..<field).reduce(headBytes) { $0 + (Int(bytes[8 + 2 * $1]) | Int(bytes[9 + 2 * $1]) << 8) }
    }

    /// Nodes choose the ids of connections at random, so no client can make two connections collide.
    private static func digest(of client: ArraySlice<UInt8>) -> UInt64 {
        client.reduce(UInt64(client.count)) { SplitMix64.mix($0 &+ UInt64($1)) }
    }
}

/// What the subscribers of a room are told about its members.
package enum PresenceEvent: Equatable, Sendable {
    case joined(PresenceMember)
    case left(PresenceMember)
    /// The member's `data` has changed.
    case updated(PresenceMember)
}
