import PeerProtocol
import Primitives

package struct RegionEnvelope: Sendable {
    /// A node of the other cluster, or nil for all of them.
    package let to: NodeID?
    package let message: RegionMessage
}

/// A message from the leader of a group to the other cluster. Any message may be lost.
package struct RegionMessage: Equatable, Sendable {
    package static let version: UInt16 = 1
    package static let byteLimit = 32 << 20

    /// The state of a cluster, which its control leader keeps repeating.
    struct Hello: Equatable {
        var state: RegionState
        var featureLevel: UInt64
        var partitions: UInt64
        var keyPartitions: UInt64
        var namespacesDigest: UInt64
        var recordsRevision: UInt64
        /// The standby has copied every partition up to its seal.
        var isDrained: Bool
        var address: String
        /// The only cluster that the sender accepts, if it has been told or has met one.
        var expectedPeer: ClusterID?
        /// The revision of the primary's records that a standby has copied. 0 below feature level 7.
        var copiedRevision: UInt64 = 0

        /// The feature level that the cluster could rise to.
        var supportedLevel: UInt64 { max(featureLevel, UInt64(state.supportedLevel)) }
    }

    /// The state of a standby's partition. It opens a stream, acknowledges batches, and keeps the stream alive.
    struct Pull: Equatable {
        var stream: UInt64
        /// The feed that has answered, or 0.
        var feed: UInt64
        /// Raised to have all unacknowledged batches sent again.
        var attempt: UInt64
        var acknowledged: UInt64
        /// Zero unless the partition can continue from there.
        var position: SourcePosition
        /// See `Owner.historySeed`. Also 0 if the copy has turned out to differ from the primary.
        var historySeed: UInt64
        var sealedFor: UInt64
        var completeUntil: Timestamp
    }

    struct Batch: Equatable {
        var stream: UInt64
        var feed: UInt64
        var attempt: UInt64
        /// A heartbeat has no entries, and repeats the last number.
        var sequence: UInt64
        /// With this batch, the standby has all that was committed at this time. 0 within a snapshot.
        var completeUntil: Timestamp
        var bytesLeft: UInt64
        /// The source's `Owner.fingerprint` after these entries, or 0 if it has moved on.
        var fingerprint: UInt64
        /// To be proposed as they are.
        var entries: [[UInt8]] = []
        /// The revision of the primary's records when the batch was sent. 0 if it has no entries.
        var recordsRevision: UInt64 = 0

        var byteCount: Int { entries.reduce(0) { $0 + $1.count + 32 } }
    }

    enum Body: Equatable {
        case hello(Hello)
        /// All rows that a standby copies, and the primary's revision. From feature level 6, a patch stands for the
        /// revocations among them, and two messages precede it: see `RevocationTable.pageDigests`.
        case records(ClusterRecords.Change, RevocationTable.Patch?)
        case pageDigests(revision: UInt64, [UInt64])
        case leafDigests(revision: UInt64, [UInt64])
        case drained(handOver: UInt64)
        /// The standby's copy of this partition is not a prefix of the primary's.
        case conflict
        case pull(Pull)
        case batch(Batch)
        case unknownStream(UInt64)
        /// Asks how much of the former primary's log was copied.
        case forkQuery
        case fork(SourcePosition)
    }

    var cluster: ClusterID
    var generation: UInt64
    var group: GroupID
    /// The sender's Raft term.
    var term: Term
    var body: Body

    /// Determines the receiving shard. Nil if all shards get the message.
    package var partition: PartitionID? {
        switch body {
        case .drained, .conflict: nil
        default: group.partition
        }
    }
}

extension RegionMessage {
    package func encoded() -> [UInt8] {
        var writer = ByteWriter(capacity: 128)
        writer.writeVarints(cluster.high, cluster.low, generation, term)
        writer.write(group.rawValue)
        switch body {
        case .hello(let hello):
            writer.writeVarint(1)
            hello.state.encode(into: &writer)
            writer.writeVarints(hello.featureLevel, hello.partitions, hello.keyPartitions, hello.namespacesDigest)
            writer.writeVarints(hello.recordsRevision, hello.isDrained ? 1 : 0)
            writer.writeString(hello.address)
            if let peer = hello.expectedPeer {
                writer.writeVarints(1, peer.high, peer.low)
            } else {
                writer.writeVarint(0)
            }
            if hello.copiedRevision > 0 { writer.writeVarint(hello.copiedRevision) }
        case .records(let rows, let patch):
            writer.writeVarint(2)
            rows.encode(into: &writer)
            patch?.encode(into: &writer)
        case .pageDigests(let revision, let digests):
            writer.writeVarints(10, revision)
            for digest in digests { writer.write(digest) }
        case .leafDigests(let revision, let digests):
            writer.writeVarints(11, revision)
            for digest in digests { writer.write(digest) }
        case .drained(let handOver): writer.writeVarints(3, handOver)
        case .pull(let pull):
            writer.writeVarints(4, pull.stream, pull.feed, pull.attempt, pull.acknowledged)
            pull.position.encode(into: &writer)
            writer.writeVarints(pull.historySeed, pull.sealedFor, pull.completeUntil)
        case .batch(let batch):
            writer.bytes.reserveCapacity(128 + batch.byteCount)
            writer.writeVarints(5, batch.stream, batch.feed, batch.attempt, batch.sequence, batch.completeUntil)
            writer.writeVarints(batch.bytesLeft, batch.fingerprint, UInt64(batch.entries.count))
            for entry in batch.entries { writer.writeBytes(entry) }
            if batch.recordsRevision > 0 { writer.writeVarint(batch.recordsRevision) }
        case .unknownStream(let stream): writer.writeVarints(6, stream)
        case .conflict: writer.writeVarint(9)
        case .forkQuery: writer.writeVarint(7)
        case .fork(let position):
            writer.writeVarint(8)
            position.encode(into: &writer)
        }
        return writer.bytes
    }

    package init(decoding bytes: [UInt8]) throws(DecodeError) {
        self = try bytes.decoded { reader throws(DecodeError) in
            let cluster = try ClusterID(high: reader.readVarint(), low: reader.readVarint())
            let (generation, term) = try (reader.readVarint(), reader.readVarint())
            let group = GroupID(rawValue: try reader.read())
            let body = try RegionMessage.readBody(&reader)
            return RegionMessage(cluster: cluster, generation: generation, group: group, term: term, body: body)
        }
    }

    private static func readBody(_ reader: inout ByteReader) throws(DecodeError) -> Body {
        switch try reader.readVarint() {
        case 1: return .hello(try readHello(&reader))
        case 2:
            let rows = try ClusterRecords.Change(from: &reader)
            return .records(rows, reader.isAtEnd ? nil : try RevocationTable.Patch(from: &reader))
        case 3: return .drained(handOver: try reader.readVarint())
        case 4: return .pull(try readPull(&reader))
        case 5: return .batch(try readBatch(&reader))
        case 6: return .unknownStream(try reader.readVarint())
        case 7: return .forkQuery
        case 8: return .fork(try SourcePosition(from: &reader))
        case 9: return .conflict
        case 10: return try .pageDigests(revision: reader.readVarint(), readDigests(&reader))
        case 11: return try .leafDigests(revision: reader.readVarint(), readDigests(&reader))
        case let tag: throw .unknown(field: "region message", value: tag)
        }
    }

    private static func readDigests(_ reader: inout ByteReader) throws(DecodeError) -> [UInt64] {
        var digests: [UInt64] = []
        while !reader.isAtEnd { digests.append(try reader.read()) }
        return digests
    }

    private static func readHello(_ reader: inout ByteReader) throws(DecodeError) -> Hello {
        try Hello(
            state: RegionState(from: &reader),
            featureLevel: reader.readVarint(),
            partitions: reader.readVarint(),
            keyPartitions: reader.readVarint(),
            namespacesDigest: reader.readVarint(),
            recordsRevision: reader.readVarint(),
            isDrained: reader.readVarint() != 0,
            address: reader.readString(limit: RegionSettings.addressLimit, "address of a region"),
            expectedPeer: reader.readVarint() == 0
                ? nil : ClusterID(high: reader.readVarint(), low: reader.readVarint()),
            copiedRevision: reader.isAtEnd ? 0 : reader.readVarint()
        )
    }

    private static func readPull(_ reader: inout ByteReader) throws(DecodeError) -> Pull {
        try Pull(
            stream: reader.readVarint(),
            feed: reader.readVarint(),
            attempt: reader.readVarint(),
            acknowledged: reader.readVarint(),
            position: SourcePosition(from: &reader),
            historySeed: reader.readVarint(),
            sealedFor: reader.readVarint(),
            completeUntil: reader.readVarint()
        )
    }

    private static func readBatch(_ reader: inout ByteReader) throws(DecodeError) -> Batch {
        var batch = try Batch(
            stream: reader.readVarint(),
            feed: reader.readVarint(),
            attempt: reader.readVarint(),
            sequence: reader.readVarint(),
            completeUntil: reader.readVarint(),
            bytesLeft: reader.readVarint(),
            fingerprint: reader.readVarint()
        )
        for _ in 0..<(try reader.readCount(limit: reader.remaining, "entries")) {
            batch.entries.append(try reader.readBytes(limit: reader.remaining, "entry"))
        }
        if !reader.isAtEnd { batch.recordsRevision = try reader.readVarint() }
        return batch
    }
}
