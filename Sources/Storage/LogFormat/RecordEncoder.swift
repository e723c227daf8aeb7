import Primitives

/// Builds write-ahead records one after another. It reuses its buffers, so that batches need no allocation once these
/// are large enough.
///
/// Call `begin`, then `add` until the batch is full, then `finish`. The result is in `record`.
package struct RecordEncoder {
    /// A disk writes a shorter body in less time than compressing it takes, and a commit waits for both. A disk that
    /// cannot keep up makes the batches grow beyond this. Segments are compressed in any case.
    package static let shortestPacked = 64 << 10

    private var writer: ByteWriter
    private var packed: [UInt8] = []
    /// The directory, in the byte order of the disk.
    private var groups: [UInt32] = []
    private var isPacked = false

    package init() {
        writer = ByteWriter(capacity: 1 << 16)
        begin()
    }

    /// The finished record with its padding, and with the zeros of `fill`. Valid until `begin`.
    package var record: [UInt8] { mutating get { isPacked ? packed : writer.bytes } }

    /// Uncompressed bytes of the body so far.
    package var bodyLength: Int { writer.count - RecordHeader.size }

    package var isEmpty: Bool { bodyLength == 0 }

    package var groupCount: Int { groups.count }

    package mutating func begin() {
        // Do not keep the memory of a rare, very large record.
        if writer.bytes.capacity > 4 * LogLimits.batchBytes { writer = ByteWriter(capacity: 1 << 16) }
        if packed.capacity > 4 * LogLimits.batchBytes { packed = [] }
        if writer.count >= RecordHeader.size {
            // The old header stays until `finish` writes the next one.
            writer.bytes.removeLast(writer.count - RecordHeader.size)
        } else {
            writer.bytes.append(contentsOf: repeatElement(0, count: RecordHeader.size))
        }
        if !packed.isEmpty { packed.removeAll(keepingCapacity: true) }
        groups.removeAll(keepingCapacity: true)
        isPacked = false
    }

    package mutating func add(_ item: ItemHead, entries: Span<Entry>) {
        assert(!isPacked, "nothing is added to a finished record")
        let group = item.group.rawValue.littleEndian
        if groups.last != group { groups.append(group) }
        writer.write(item, entries: entries)
    }

    /// Adds the body of a `.checkpoint`: the file that begins with it, and the state of every group.
    package mutating func add(checkpoint groups: [GroupCheckpoint], fileSequence: UInt64) {
        writer.write(fileSequence)
        writer.writeVarint(UInt64(groups.count))
        for group in groups { writer.write(group) }
    }

    /// Completes the record and returns its header.
    ///
    /// - Parameter packsFrom: the length from which the body is compressed.
    @discardableResult
    package mutating func finish(
        type: RecordType,
        salt: UInt64,
        lsn: UInt64,
        durable: UInt64,
        packsFrom: Int = RecordEncoder.shortestPacked
    ) -> RecordHeader {
        let plainLength = bodyLength
        // Recovery would treat a record that breaks these rules as damage.
        assert(durable < lsn, "a record cannot vouch for its own durability")
        assert(plainLength <= LogLimits.recordBody, "large batches are split into several records")
        if plainLength >= packsFrom {
            packed.append(contentsOf: repeatElement(0, count: RecordHeader.size))
            let length = writer.bytes.withUnsafeBytes {
                LZ4.append($0.part(RecordHeader.size, plainLength), to: &packed)
            }
            isPacked = length != nil
        }
        var header = RecordHeader(
            salt: salt,
            lsn: lsn,
            durable: durable,
            type: type,
            isPacked: isPacked,
            groupCount: groups.count,
            storedLength: (isPacked ? packed.count : writer.count) - RecordHeader.size,
            plainLength: plainLength,
            bodyChecksum: 0,
            directoryChecksum: 0
        )
        if isPacked {
            RecordEncoder.seal(&packed, groups, &header)
        } else {
            RecordEncoder.seal(&writer.bytes, groups, &header)
        }
        assert(record.count == header.totalLength, "the header leads to the next record")
        return header
    }

    /// Appends zeros to the finished record.
    package mutating func fill(_ count: Int) {
        if isPacked {
            packed.append(contentsOf: repeatElement(0, count: count))
        } else {
            writer.bytes.append(contentsOf: repeatElement(0, count: count))
        }
    }

    /// Appends the directory and writes the header. This is static, because `self` would hold a second reference to the
    /// buffer, and the first append would copy it.
    private static func seal(_ buffer: inout [UInt8], _ groups: [UInt32], _ header: inout RecordHeader) {
        let (salt, lsn, storedLength) = (header.salt, header.lsn, header.storedLength)
        groups.withUnsafeBytes { buffer.append(contentsOf: $0) }
        while buffer.count % RecordHeader.alignment != 0 { buffer.append(0) }
        buffer.withUnsafeMutableBytes { target in
            let all = UnsafeRawBufferPointer(target)
            header.bodyChecksum = RecordHeader.checksum(
                all.part(RecordHeader.size, storedLength),
                salt: salt,
                lsn: lsn
            )
            header.directoryChecksum = RecordHeader.checksum(
                all.part(RecordHeader.size + storedLength, header.groupCount * 4),
                salt: salt,
                lsn: lsn
            )
            header.encode(into: target)
        }
    }
}

/// Decodes the bodies of records.
package enum RecordDecoder {
    package static func items(_ body: [UInt8]) throws(DecodeError) -> [StoredItem] {
        try decode(body) { reader throws(DecodeError) in
            var items: [StoredItem] = []
            while !reader.isAtEnd { items.append(try reader.readStoredItem()) }
            return items
        }
    }

    package static func checkpoint(
        _ body: [UInt8]
    ) throws(DecodeError) -> (fileSequence: UInt64, groups: [GroupCheckpoint]) {
        try decode(body) { reader throws(DecodeError) in
            let sequence = try reader.read(UInt64.self)
            let count = try reader.readCount(limit: LogLimits.recordBody / 8, "groups")
            guard count <= reader.remaining / 7 else { throw DecodeError.truncated }
            var groups: [GroupCheckpoint] = []
            groups.reserveCapacity(count)
            for _ in 0..<count { groups.append(try reader.readGroupCheckpoint()) }
            try reader.expectEnd()
            return (sequence, groups)
        }
    }

    private static func decode<T>(
        _ body: [UInt8],
        _ read: (inout ByteReader) throws(DecodeError) -> T
    ) throws(DecodeError) -> T {
        try body.withBytes { (raw) throws(DecodeError) in
            var reader = ByteReader(raw)
            return try read(&reader)
        }
    }
}
