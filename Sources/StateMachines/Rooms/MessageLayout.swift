import Primitives

/// Where the parts of an encoded `MessageBody` are. It holds no references, so it is cheap to make and to copy.
///
/// The ranges are indices of the body. Those of absent parts are empty.
package struct MessageLayout {
    private var flags: UInt8 = 0
    private(set) var timeToLive: UInt64 = 0
    private var keyRange: Range<Int>
    package private(set) var tags: Range<Int>
    private(set) var origin: Range<Int>
    package private(set) var user: Range<Int>
    package private(set) var client: Range<Int>
    package private(set) var info: Range<Int>
    package private(set) var roomInfo: Range<Int>
    package private(set) var change: MessageChange?
    package private(set) var payload: Range<Int>

    package var isJSON: Bool { flags & MessageBody.json != 0 }
    package var isRemoval: Bool { flags & MessageBody.removal != 0 }
    package var key: Range<Int>? { flags & MessageBody.keyed != 0 ? keyRange : nil }
    var hasSender: Bool { flags & MessageBody.originated != 0 }

    /// Takes the whole body for an opaque payload.
    @inline(__always) private init(opaque body: Range<Int>) {
        let none = body.lowerBound..<body.lowerBound
        (keyRange, tags, origin, user, client, info, roomInfo) = (none, none, none, none, none, none, none)
        payload = body
    }

    init(decoding body: ArraySlice<UInt8>) throws(DecodeError) {
        self.init(opaque: body.indices)
        if let error = body.withUnsafeBytes({ read($0) }) { throw error }
    }

    /// A body that cannot be decoded counts as opaque bytes, so that it is delivered rather than lost.
    package init(of body: ArraySlice<UInt8>) {
        self.init(opaque: body.indices)
        if body.withUnsafeBytes({ read($0) }) != nil { self.init(opaque: body.indices) }
    }

    private mutating func read(_ body: UnsafeRawBufferPointer) -> DecodeError? {
        var reader = ByteReader(body)
        do { try read(from: &reader, start: payload.lowerBound) } catch { return error }
        return nil
    }

    @inline(__always) private mutating func read(from reader: inout ByteReader, start: Int) throws(DecodeError) {
        flags = try reader.readByte()
        if flags & MessageBody.ttl != 0 { timeToLive = try reader.readVarint() }
        if flags & MessageBody.keyed != 0 { keyRange = try reader.skipPart("key", start: start) }
        if flags & MessageBody.tagged != 0 { tags = try reader.skipPart("tags", start: start) }
        if flags & MessageBody.originated == MessageBody.originated {
            let first = reader.position
            _ = try MessageOrigin(from: &reader)
            origin = (start + first)..<(start + reader.position)
            flags = flags & ~MessageBody.originated | (try reader.readByte()) & MessageBody.originated
        }
        if hasSender {
            user = try reader.skipPart("sender", start: start)
            client = try reader.skipPart("sender", start: start)
            info = try reader.skipPart("sender", start: start)
            if flags & MessageBody.signedForRoom != 0 { roomInfo = try reader.skipPart("sender", start: start) }
        }
        if flags & MessageBody.changing != 0 { change = try MessageChange(from: &reader) }
        payload = (start + reader.position)..<payload.upperBound
    }
}

extension ByteReader {
    /// Skips length-prefixed bytes, and returns their range, given the index of the reader's first byte.
    @inline(__always)
    fileprivate mutating func skipPart(_ name: StaticStringName, start: Int) throws(DecodeError) -> Range<Int> {
        let count = try readCount(limit: remaining, name)
        _ = try readRaw(count: count)
        return (start + position - count)..<(start + position)
    }
}
