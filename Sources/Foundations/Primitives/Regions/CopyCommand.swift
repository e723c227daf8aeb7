/// An entry in the log of the cluster that was the primary of a generation.
package struct SourcePosition: Equatable, Sendable {
    package var generation: UInt64
    package var index: LogIndex
    package var term: Term

    package init(generation: UInt64 = 0, index: LogIndex = 0, term: Term = 0) {
        self.generation = generation
        self.index = index
        self.term = term
    }

    package func encode(into writer: inout ByteWriter) { writer.writeVarints(generation, index, term) }

    package init(from reader: inout ByteReader) throws(DecodeError) {
        try self.init(generation: reader.readVarint(), index: reader.readVarint(), term: reader.readVarint())
    }
}

/// A log entry that changes a partition's `CopyState`. Rooms and keys use the same ones. Since feature level 4.
package enum CopyCommand: Equatable, Sendable {
    case nothing
    /// Ends the partition's own writes. `revision` and `generation` are those of the control state that asks for it.
    case seal(revision: UInt64, generation: UInt64, isHandOver: Bool)
    /// Lets the partition write. Unless `epochSeed` is 0, writes may have been lost, and new epochs begin.
    case activate(revision: UInt64, generation: UInt64, epochSeed: UInt64)
    case tailSaved
    /// The source has no further commands up to this position.
    case skip(to: SourcePosition)
    /// A snapshot follows: its state in chunks, and the source's entries that contain its messages.
    case beginLoad(after: SourcePosition)
    case chunk([UInt8])
    case endLoad
    case abortLoad
    /// After a planned switch-over, the former primary already has the state at this position.
    case adopt(SourcePosition, IndexMap)
    /// The source is sealed for this hand-over, and all of its commands have been copied.
    case drained(handOver: UInt64)
    /// The first entry of a leader in doubt. It is valid in every mode, because that leader does not know the mode
    /// before it has applied its log. Since feature level 5.
    case doubt
    /// The partition is about to be promoted again, although its tail has not been saved. Since feature level 5.
    case keepTail

    /// Takes the place of the version with which other entries and snapshots begin.
    @inlinable package static var marker: UInt8 { 0x80 }

    package var encoded: [UInt8] {
        // Every entry of a partition has a timestamp in second place.
        var writer = ByteWriter([CopyCommand.marker, 0])
        switch self {
        case .nothing: writer.writeVarint(0)
        case .seal(let revision, let generation, let isHandOver):
            writer.writeVarints(1, revision, generation, isHandOver ? 1 : 0)
        case .activate(let revision, let generation, let seed): writer.writeVarints(2, revision, generation, seed)
        case .tailSaved: writer.writeVarint(3)
        case .skip(let position):
            writer.writeVarint(4)
            position.encode(into: &writer)
        case .beginLoad(let position):
            writer.writeVarint(5)
            position.encode(into: &writer)
        case .chunk(let bytes):
            writer.writeVarint(6)
            writer.writeBytes(bytes)
        case .endLoad: writer.writeVarint(7)
        case .abortLoad: writer.writeVarint(8)
        case .adopt(let position, let map):
            writer.writeVarint(9)
            position.encode(into: &writer)
            map.encode(into: &writer)
        case .drained(let handOver): writer.writeVarints(10, handOver)
        case .doubt: writer.writeVarint(11)
        case .keepTail: writer.writeVarint(12)
        }
        return writer.bytes
    }

    package init(decoding data: [UInt8]) throws(DecodeError) {
        self = try data.decoded { reader throws(DecodeError) in
            _ = try reader.readRaw(count: 2)
            switch try reader.readVarint() {
            case 0: return .nothing
            case 1:
                let (revision, generation) = try (reader.readVarint(), reader.readVarint())
                return .seal(revision: revision, generation: generation, isHandOver: try reader.readVarint() != 0)
            case 2:
                let (revision, generation) = try (reader.readVarint(), reader.readVarint())
                return .activate(revision: revision, generation: generation, epochSeed: try reader.readVarint())
            case 3: return .tailSaved
            case 4: return .skip(to: try SourcePosition(from: &reader))
            case 5: return .beginLoad(after: try SourcePosition(from: &reader))
            case 6: return .chunk(try reader.readBytes(limit: reader.remaining, "snapshot chunk"))
            case 7: return .endLoad
            case 8: return .abortLoad
            case 9: return try .adopt(SourcePosition(from: &reader), IndexMap(from: &reader))
            case 10: return .drained(handOver: try reader.readVarint())
            case 11: return .doubt
            case 12: return .keepTail
            case let tag: throw .unknown(field: "copy command", value: tag)
            }
        }
    }
}

extension ByteWriter {
    package mutating func writeVarints(_ values: UInt64...) { for value in values { writeVarint(value) } }
}
