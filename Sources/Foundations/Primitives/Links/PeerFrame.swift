/// The frame around a peer message: a little-endian u32 length, followed by that many bytes: a tag and the message's
/// fields.
///
/// Integers are varints where small values are common. Identifiers and epochs are fixed-size little-endian.
@usableFromInline package enum PeerFrame {
    /// Increased whenever existing bytes change their meaning. Nodes with different versions refuse to connect.
    package static let version: UInt16 = 2
    /// Size of the length field in bytes.
    @inlinable package static var prefixBytes: Int { 4 }
    /// Default size limit of a frame, including the length field.
    package static let defaultLimit = 32 << 20
    /// Maximum bytes of the replies to one batch of key commands, so that they fit into a frame.
    package static let repliesLimit = defaultLimit - (1 << 20)

    /// Returns the size of the frame at `start`, including the length field, or nil if the length field is incomplete.
    /// Throws if the frame is empty or larger than `limit`, so that nothing is buffered for a frame that will not be
    /// read.
    @inlinable @inline(__always)
    package static func size(at start: UnsafeRawBufferPointer, limit: Int) throws(DecodeError) -> Int? {
        guard start.count >= prefixBytes else { return nil }
        let length = Int(UInt32(littleEndian: start.loadUnaligned(as: UInt32.self)))
        guard length > 0 else { throw .malformed("frame length") }
        guard length + prefixBytes <= limit else {
            throw .tooLong(field: "frame", length: length + prefixBytes, limit: limit)
        }
        return length + prefixBytes
    }
}
