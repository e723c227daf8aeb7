import Primitives

/// Where the parts of an encoded `MessageBody` are. It holds no references, so it is cheap to make and to copy. The
/// ranges of absent parts are empty.
///
/// Nothing here is private, which would keep other modules from inlining it.
package struct MessageLayout {
    var flags: UInt8 = 0
    var timeToLive: UInt64 = 0
    var keyRange = ByteRange.empty
    package var tags = ByteRange.empty
    var origin = ByteRange.empty
    package var user = ByteRange.empty
    package var client = ByteRange.empty
    package var info = ByteRange.empty
    package var roomInfo = ByteRange.empty
    /// See `MessageBody.formerTagsMark`.
    package var formerTags: ByteRange?
    var changeStart = 0
    package var change: MessageChange?
    package var payload = ByteRange.empty

    package var isJSON: Bool { flags & MessageBody.json != 0 }
    package var isRemoval: Bool { flags & MessageBody.removal != 0 }
    package var key: ByteRange? { flags & MessageBody.keyed != 0 ? keyRange : nil }
    var hasSender: Bool { flags & MessageBody.originated != 0 }

    init() {}

    init(decoding body: ArraySlice<UInt8>) throws(DecodeError) {
        if let error = body.withUnsafeBytes({ read($0) }) { throw error }
    }

    /// A body that cannot be decoded counts as opaque bytes, so that it is delivered rather than lost.
    @inline(__always) package init(of body: ArraySlice<UInt8>) {
        guard case .some = body.withUnsafeBytes({ read($0) }) else { return }
        self = MessageLayout()
        payload = ByteRange(at: 0, count: body.count)
    }

    @inline(never) mutating func read(_ body: UnsafeRawBufferPointer) -> DecodeError? {
        var reader = ByteReader(body)
        do throws(DecodeError) {
            flags = try reader.readByte()
            if flags & MessageBody.ttl != 0 { timeToLive = try reader.readVarint() }
            if flags & MessageBody.keyed != 0 { keyRange = try reader.skipPart("key") }
            if flags & MessageBody.tagged != 0 { tags = try reader.skipPart("tags") }
            if flags & MessageBody.originated == MessageBody.originated {
                let start = reader.position
                _ = try MessageOrigin(from: &reader)
                origin = ByteRange(at: start, count: reader.position - start)
                flags = flags & ~MessageBody.originated | (try reader.readByte()) & MessageBody.originated
            }
            if hasSender {
                user = try reader.skipPart("sender")
                client = try reader.skipPart("sender")
                info = try reader.skipPart("sender")
                if flags & MessageBody.signedForRoom != 0 { roomInfo = try reader.skipPart("sender") }
            }
            if flags & MessageBody.changing != 0 { try readChange(&reader, of: body) }
        } catch { return error }
        payload = ByteRange(at: reader.position, count: reader.remaining)
        return nil
    }

    @inline(never) mutating func readChange(_ reader: inout ByteReader, of body: UnsafeRawBufferPointer)
        throws(DecodeError)
    {
        changeStart = reader.position
        if !reader.isAtEnd, body[changeStart] == MessageBody.formerTagsMark {
            reader.position += 1
            formerTags = try reader.skipPart("former tags")
        }
        change = try MessageChange(from: &reader)
    }
}

extension ByteReader {
    /// Skips length-prefixed bytes, and returns their range.
    @inline(__always) fileprivate mutating func skipPart(_ name: StaticStringName) throws(DecodeError) -> ByteRange {
        let count = try readCount(limit: remaining, name)
        guard count <= remaining else { throw .truncated }
        defer { position += count }
        return ByteRange(at: position, count: count)
    }
}
