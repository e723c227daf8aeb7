import Primitives

/// Identifies a user in the state of rooms. It is a digest, so that its size does not depend on the user's name.
package struct UserKey: Hashable, Sendable {
    package let rawValue: UInt64

    /// The node itself, and whoever wrote before feature level 4.
    package static let unknown = UserKey(rawValue: 0)
    /// Any caller with the API key.
    package static let backend = UserKey(rawValue: 1)
    /// All unauthenticated clients.
    package static let anonymous = UserKey(rawValue: 2)

    package init(rawValue: UInt64) { self.rawValue = rawValue }

    package init(user: [UInt8]) { rawValue = SHA1(user).first64Bits | 1 << 63 }

    /// It is a hash already.
    package func _rawHashValue(seed: Int) -> Int {
        Int(truncatingIfNeeded: SplitMix64.mix(rawValue ^ UInt64(truncatingIfNeeded: seed)))
    }
}

/// How much of a partition's state one user may create. 0 means no limit.
package struct UserLimits: Equatable, Sendable {
    /// Rooms in one partition.
    package var rooms: UInt32
    /// Named cursors in one room.
    package var cursors: UInt32

    package init(rooms: UInt32 = 0, cursors: UInt32 = 0) {
        self.rooms = rooms
        self.cursors = cursors
    }
}

/// The user on whose behalf a command is applied. The limits travel with the command, so that all replicas reach the
/// same decision whatever their configuration files say. Since feature level 4.
package struct Author: Equatable, Sendable {
    package var user: UserKey
    package var limits: UserLimits

    package static let unknown = Author(.unknown)

    package init(_ user: UserKey, limits: UserLimits = UserLimits()) {
        self.user = user
        self.limits = limits
    }

    package var isKnown: Bool { user != .unknown }

    package func encode(into writer: inout ByteWriter) {
        writer.writeVarint(user.rawValue)
        writer.writeVarint(UInt64(limits.rooms))
        writer.writeVarint(UInt64(limits.cursors))
    }

    package init(from reader: inout ByteReader) throws(DecodeError) {
        user = UserKey(rawValue: try reader.readVarint())
        let (rooms, cursors) = (try reader.readVarint(), try reader.readVarint())
        limits = UserLimits(rooms: UInt32(clamping: rooms), cursors: UInt32(clamping: cursors))
    }
}

extension SHA1 {
    var first64Bits: UInt64 {
        hexadecimal.prefix(16).reduce(0) { bits, digit in
            let value = digit <= UInt8(ascii: "9") ? digit - UInt8(ascii: "0") : digit - UInt8(ascii: "a") + 10
            return bits << 4 | UInt64(value)
        }
    }
}
