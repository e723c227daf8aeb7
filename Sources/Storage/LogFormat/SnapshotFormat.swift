import Primitives

/// The file format of a state machine's snapshot: a header of 72 bytes, the descriptor, then chunks of up to 1 MiB.
/// Each chunk is compressed if that saves enough, and has a checksum that also covers its position:
///
///     magic u64 | version u32 | group u32 | incarnation u64 | index u64 | term u64 | plain length u64 |
///     descriptor length u32 | chunks u32 | descriptor crc u32 | 0 u32 | 0 u32 | crc u32
///     chunk: plain u32 | stored u32 | flags u32 | crc u32, body
package enum SnapshotFormat {
    static let headSize = 72
    static let chunkHeadSize = 16
    static let magic: UInt64 = 0x3150_4e53_4a43_4e56  // "VNCJSNP1"
    static let version: UInt32 = 1
    static let packedFlag: UInt32 = 1

    /// Encodes a snapshot file piece by piece, because all keys of a partition may be gigabytes. The chunks are
    /// produced first, because the header depends on them. It occupies the file's first `startSize` bytes.
    package struct Encoder {
        private let group: GroupID
        private let incarnation: UInt64
        private let descriptor: SnapshotDescriptor
        private let descriptorBytes: [UInt8]
        /// Bytes of the state that do not fill a chunk yet.
        private var plain: [UInt8] = []
        private var chunkCount = 0
        /// The length of the state so far.
        package private(set) var plainCount = 0

        package init(group: GroupID, incarnation: UInt64, descriptor: SnapshotDescriptor) {
            self.group = group
            self.incarnation = incarnation
            self.descriptor = descriptor
            var writer = ByteWriter()
            writer.write(descriptor)
            descriptorBytes = writer.bytes
            plain.reserveCapacity(LogLimits.snapshotChunk)
        }

        package var startSize: Int { headSize + descriptorBytes.count }

        /// Takes bytes of the state from the beginning of `piece`. Returns a chunk if they fill one.
        package mutating func take(from piece: inout ArraySlice<UInt8>) -> [UInt8]? {
            let part = piece.prefix(LogLimits.snapshotChunk - plain.count)
            piece = piece.dropFirst(part.count)
            plain.append(contentsOf: part)
            plainCount += part.count
            return plain.count == LogLimits.snapshotChunk ? endChunk() : nil
        }

        /// Completes the file. Returns its last chunk, which may be empty, and its first `startSize` bytes.
        package mutating func finish() -> (end: [UInt8], start: [UInt8]) {
            let end = plain.isEmpty ? [] : endChunk()
            var start = [UInt8](repeating: 0, count: headSize)
            start.withUnsafeMutableBytes { target in
                target.put(magic, at: 0)
                target.put(version, at: 8)
                target.put(group.rawValue, at: 12)
                target.put(incarnation, at: 16)
                target.put(descriptor.index, at: 24)
                target.put(descriptor.term, at: 32)
                target.put(UInt64(plainCount), at: 40)
                target.put(UInt32(descriptorBytes.count), at: 48)
                target.put(UInt32(chunkCount), at: 52)
                target.put(CRC32C.checksum(descriptorBytes), at: 56)
                target.put(CRC32C.checksum(UnsafeRawBufferPointer(target).part(0, 68)), at: 68)
            }
            return (end, start + descriptorBytes)
        }

        private mutating func endChunk() -> [UInt8] {
            var bytes: [UInt8] = []
            bytes.reserveCapacity(chunkHeadSize + plain.count)
            appendChunk(plain[...], seed: chunkSeed(group, descriptor.index, chunkCount), to: &bytes)
            plain.removeAll(keepingCapacity: true)
            chunkCount += 1
            return bytes
        }
    }

    private static func appendChunk(_ plain: ArraySlice<UInt8>, seed: UInt32, to bytes: inout [UInt8]) {
        let head = bytes.count
        bytes.append(contentsOf: repeatElement(0, count: chunkHeadSize))
        let packed = plain.withUnsafeBytes { LZ4.append($0, to: &bytes) }
        if packed == nil { bytes.append(contentsOf: plain) }
        let storedLength = packed ?? plain.count
        bytes.withUnsafeMutableBytes { target in
            let all = UnsafeRawBufferPointer(target)
            target.put(UInt32(plain.count), at: head)
            target.put(UInt32(storedLength), at: head + 4)
            target.put(packed == nil ? 0 : packedFlag, at: head + 8)
            let covered = CRC32C.checksum(all.part(head, 12), seed: seed)
            target.put(CRC32C.checksum(all.part(head + chunkHeadSize, storedLength), seed: covered), at: head + 12)
        }
    }

    /// The verified header of a snapshot file.
    struct Head {
        let incarnation: UInt64
        let index: LogIndex
        let plainLength: Int
        let descriptorLength: Int
        let chunks: Int
        private let term: Term
        private let descriptorChecksum: UInt32

        init(_ bytes: UnsafeRawBufferPointer, group: GroupID) throws(DecodeError) {
            guard bytes.count >= headSize else { throw .truncated }
            guard bytes.get(UInt32.self, at: 68) == CRC32C.checksum(bytes.part(0, 68)) else {
                throw .malformed("snapshot head")
            }
            guard bytes.get(UInt64.self, at: 0) == magic else { throw .malformed("snapshot magic") }
            let version = bytes.get(UInt32.self, at: 8)
            guard version == SnapshotFormat.version else {
                throw .unknown(field: "snapshot version", value: UInt64(version))
            }
            guard bytes.get(UInt32.self, at: 12) == group.rawValue else { throw .malformed("snapshot group") }
            let plainLength = bytes.get(UInt64.self, at: 40)
            guard plainLength <= UInt64(LogLimits.snapshotState) else {
                throw .tooLong(field: "snapshot", length: Int(clamping: plainLength), limit: LogLimits.snapshotState)
            }
            self.plainLength = Int(plainLength)
            incarnation = bytes.get(UInt64.self, at: 16)
            index = bytes.get(UInt64.self, at: 24)
            term = bytes.get(UInt64.self, at: 32)
            descriptorLength = Int(bytes.get(UInt32.self, at: 48))
            chunks = Int(bytes.get(UInt32.self, at: 52))
            descriptorChecksum = bytes.get(UInt32.self, at: 56)
        }

        func descriptor(in bytes: UnsafeRawBufferPointer) throws(DecodeError) -> SnapshotDescriptor {
            guard CRC32C.checksum(bytes) == descriptorChecksum else { throw .malformed("snapshot descriptor") }
            var reader = ByteReader(bytes)
            let descriptor = try reader.readSnapshotDescriptor()
            try reader.expectEnd()
            guard descriptor.index == index, descriptor.term == term else { throw .malformed("snapshot descriptor") }
            return descriptor
        }
    }

    /// Decodes a snapshot file and verifies all checksums. The state is never larger than declared in the header.
    package static func decode(
        _ bytes: UnsafeRawBufferPointer,
        group: GroupID
    ) throws(DecodeError) -> (incarnation: UInt64, descriptor: SnapshotDescriptor, state: [UInt8]) {
        let head = try Head(bytes, group: group)
        var reader = ByteReader(bytes)
        reader.position = headSize
        let descriptor = try head.descriptor(in: try reader.readRaw(count: head.descriptorLength))
        // The state grows chunk by chunk. Reserve no more than 8 times the size of the file, whatever the declared
        // length.
        var state: [UInt8] = []
        state.reserveCapacity(min(head.plainLength, bytes.count &* 8))
        for chunk in 0..<head.chunks {
            try readChunk(
                &reader,
                seed: chunkSeed(group, descriptor.index, chunk),
                limit: head.plainLength,
                into: &state
            )
        }
        try reader.expectEnd()
        guard state.count == head.plainLength else { throw .malformed("snapshot length") }
        return (head.incarnation, descriptor, state)
    }

    static func readChunk(
        _ reader: inout ByteReader,
        seed: UInt32,
        limit: Int,
        into state: inout [UInt8]
    ) throws(DecodeError) {
        let head = try reader.readRaw(count: chunkHeadSize)
        let plain = Int(head.get(UInt32.self, at: 0))
        let body = try reader.readRaw(count: Int(head.get(UInt32.self, at: 4)))
        let flags = head.get(UInt32.self, at: 8)
        let covered = CRC32C.checksum(head.part(0, 12), seed: seed)
        guard CRC32C.checksum(body, seed: covered) == head.get(UInt32.self, at: 12) else {
            throw .malformed("snapshot chunk")
        }
        guard flags & ~packedFlag == 0 else { throw .unknown(field: "snapshot flags", value: UInt64(flags)) }
        guard state.count + plain <= limit else {
            throw .tooLong(field: "snapshot", length: state.count + plain, limit: limit)
        }
        if flags & packedFlag != 0 {
            state.append(contentsOf: try LZ4.unpack(body, plainLength: plain, limit: LogLimits.snapshotChunk))
        } else {
            guard plain == body.count else { throw .malformed("snapshot chunk") }
            state.append(contentsOf: body)
        }
    }

    static func chunkSeed(_ group: GroupID, _ index: LogIndex, _ chunk: Int) -> UInt32 {
        withUnsafeBytes(of: (UInt64(group.rawValue).littleEndian, index.littleEndian, UInt64(chunk).littleEndian)) {
            CRC32C.checksum($0)
        }
    }
}
