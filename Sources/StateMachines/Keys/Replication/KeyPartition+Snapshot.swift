import Primitives

extension KeyPartition {
    private static let snapshotVersion: UInt8 = 2

    /// Encodes the state that the log up to `applied` has produced. Equal states have equal bytes.
    package func encodeSnapshot() -> [UInt8] {
        // Reserves space for all keys. Growing to this size would copy the array repeatedly, and the kernel's mapping
        // and unmapping of memory would stall the event loops.
        var writer = ByteWriter(capacity: 1 << 16 + keyspace.keyBytes)
        encode(into: &writer) { _ in }
        return writer.bytes
    }

    /// Hands the bytes of `encodeSnapshot` over piece by piece, because all keys may be gigabytes.
    package func encodeSnapshot(_ take: ([UInt8]) -> Void) {
        let pieceBytes = 1 << 17
        var writer = ByteWriter(capacity: 2 * pieceBytes)
        encode(into: &writer) { writer in
            guard writer.count >= pieceBytes else { return }
            take(writer.bytes)
            writer.bytes.removeAll(keepingCapacity: true)
        }
        take(writer.bytes)
    }

    /// The checksum of `encodeSnapshot`.
    package var digest: UInt64 {
        var checksum: UInt32 = 0
        encodeSnapshot { checksum = CRC32C.checksum($0, seed: checksum) }
        return UInt64(checksum)
    }

    private func encode(into writer: inout ByteWriter, wrote: (inout ByteWriter) -> Void) {
        copy.encode(into: &writer)
        writer.write(KeyPartition.snapshotVersion)
        writer.writeVarint(applied)
        writer.writeVarint(now)
        writer.write(seed)
        writer.write(UInt8(hasMoreDue ? 1 : 0))
        memoryLimit.encode(into: &writer)
        relays.encode(into: &writer)
        writer.writeVarint(UInt64(homes.count))
        for home in homes {
            writer.write(home.relay.rawValue)
            writer.write(home.node)
            writer.write(home.shard)
        }
        writer.writeVarint(UInt64(served.count))
        for (id, reply) in served.sorted(by: { $0.key < $1.key }) {
            writer.write(id.relay)
            writer.writeVarint(id.session)
            writer.writeBytes(reply)
        }
        keyspace.encodeSnapshot(into: &writer, wrote: wrote)
    }

    package init(
        partition: PartitionID,
        snapshot: [UInt8],
        share: KeyShare = KeyShare(),
        commands: KeyCommands = .all
    ) throws(DecodeError) {
        self.init(partition: partition, share: share, commands: commands)
        var decoded = self
        let outcome = snapshot.withUnsafeBytes { raw -> Result<Void, DecodeError> in
            var reader = ByteReader(raw)
            do throws(DecodeError) {
                try decoded.read(&reader)
                return .success(())
            } catch {
                return .failure(error)
            }
        }
        try outcome.get()
        self = decoded
    }

    private mutating func read(_ reader: inout ByteReader) throws(DecodeError) {
        copy = try CopyState(from: &reader)
        let version = try reader.readByte()
        guard version == KeyPartition.snapshotVersion else {
            throw .unknown(field: "key snapshot version", value: UInt64(version))
        }
        applied = try reader.readVarint()
        now = try reader.readVarint()
        seed = try reader.read(UInt64.self)
        hasMoreDue = try reader.readByte() != 0
        memoryLimit = try MemoryLimit(from: &reader)
        relays = try RelayStreams(from: &reader)
        for _ in 0..<(try reader.readCount(limit: 1 << 20, "relays")) {
            let relay = RelayID(rawValue: try reader.read(UInt64.self))
            let node = try reader.read(UInt64.self)
            homes.append(Home(relay: relay, node: node, shard: try reader.read(UInt32.self)))
        }
        for _ in 0..<(try reader.readCount(limit: 1 << 24, "served waits")) {
            let relay = try reader.read(UInt64.self)
            let id = WaiterID(relay: relay, session: try reader.readVarint())
            served[id] = try reader.readBytes(limit: .max, "reply")
        }
        let share = keyspace.share
        keyspace = try Keyspace(from: &reader, commands: keyspace.commands)
        keyspace.share = share
        try reader.expectEnd()
    }
}
