import Primitives

/// The name of a room: 1 to 255 bytes of UTF-8 by default. It is stored as a slice, so that a name inside a frame or a
/// log entry can be looked up without a copy. `compacted()` makes a copy that does not keep the frame in memory.
@usableFromInline package struct RoomName: Hashable, Sendable, CustomStringConvertible {
    @usableFromInline package let bytes: ArraySlice<UInt8>

    @inlinable package init(_ bytes: ArraySlice<UInt8>) { self.bytes = bytes }
    @inlinable package init(_ bytes: [UInt8]) { self.bytes = bytes[...] }
    package init(_ text: String) { self.bytes = Array(text.utf8)[...] }

    @usableFromInline package var description: String { String(decoding: bytes, as: UTF8.self) }

    @inlinable package var count: Int { bytes.count }

    /// Whether the room is a channel of Redis's sharded Pub/Sub. Patterns do not match such rooms.
    package var isHidden: Bool { bytes.first == 1 }

    /// Returns the same name in its own storage.
    package func compacted() -> RoomName { RoomName(Array(bytes)) }

    package var slot: UInt32 { bytes.withUnsafeBytes { HashSlot.slot(of: $0) } }

    @usableFromInline package static func == (a: RoomName, b: RoomName) -> Bool {
        a.bytes.withUnsafeBytes { left in b.bytes.withUnsafeBytes { isEqual(left, $0) } }
    }

    /// Compares eight bytes at a time, because names are looked up several times per message.
    static func isEqual(_ a: UnsafeRawBufferPointer, _ b: UnsafeRawBufferPointer) -> Bool {
        guard a.count == b.count else { return false }
        func isSame<Word: FixedWidthInteger & BitwiseCopyable>(_: Word.Type, at index: Int) -> Bool {
            a.loadUnaligned(fromByteOffset: index, as: Word.self)
                == b.loadUnaligned(fromByteOffset: index, as: Word.self)
        }
        let count = a.count
        // The last word may overlap the one before it.
        guard count >= 8 else {
            if count >= 4 { return isSame(UInt32.self, at: 0) && isSame(UInt32.self, at: count &- 4) }
            return count == 0 || a[0] == b[0] && a[count / 2] == b[count / 2] && a[count &- 1] == b[count &- 1]
        }
        var index = 0
        while index &+ 8 < count {
            guard isSame(UInt64.self, at: index) else { return false }
            index &+= 8
        }
        return isSame(UInt64.self, at: count &- 8)
    }

    @usableFromInline package func hash(into hasher: inout Hasher) {
        bytes.withUnsafeBytes { hasher.combine(bytes: $0) }
    }

    @usableFromInline package func _rawHashValue(seed: Int) -> Int {
        bytes.withUnsafeBytes { QuickHash.key($0, seed: seed) }
    }

    /// Byte order, for deterministic listings.
    package static func precedes(_ a: RoomName, _ b: RoomName) -> Bool { a.bytes.lexicographicallyPrecedes(b.bytes) }
}
