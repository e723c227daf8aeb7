import Primitives

/// Identifies a message that a key partition forwards to a room. Unlike a relay's sequence number, it is part of the
/// sender's replicated state, so every owner in either region sends the same one. Since feature level 5.
package struct ForwardStamp: Equatable, Sendable {
    package var source: PartitionID
    /// Names the ownership in which the keys produced the message.
    package var stream: UInt64
    /// Rises within the stream, with gaps where messages went to other partitions.
    package var number: UInt64
    /// The message of the stream that must have been decided before this one, or 0.
    package var previous: UInt64

    package init(source: PartitionID, stream: UInt64, number: UInt64, previous: UInt64) {
        self.source = source
        self.stream = stream
        self.number = number
        self.previous = previous
    }

    func encode(into writer: inout ByteWriter) {
        writer.write(stream)
        writer.writeVarints(UInt64(source.rawValue), number, previous)
    }

    init(from reader: inout ByteReader) throws(DecodeError) {
        stream = try reader.read()
        source = PartitionID(UInt32(try reader.readCount(limit: Int(Int32.max), "partition")))
        (number, previous) = try (reader.readVarint(), reader.readVarint())
    }
}

/// The last message that a partition of rooms has decided in each stream of each key partition.
///
/// Nothing expires with time. A stream is only displaced by later streams of its source, and these cannot begin here
/// before all of its messages are decided.
struct ForwardedMessages: Sendable {
    /// Former streams are kept because the keys may go back, for example in a forced promotion, and send them again.
    static let streamsPerSource = 256

    /// Oldest stream first.
    private var marks: [PartitionID: [(stream: UInt64, number: UInt64)]] = [:]

    init() {}

    /// Returns nil if the message is the next one of its stream, and from then on treats it as decided.
    mutating func admit(_ stamp: ForwardStamp) -> PublishOutcome? {
        let row = marks[stamp.source]?.lastIndex { $0.stream == stamp.stream }
        let last = row.flatMap { marks[stamp.source]?[$0].number } ?? 0
        guard stamp.number > last else { return .duplicateUnknownOffset }
        guard stamp.previous <= last else { return .sequenceGap(expected: stamp.previous) }
        if let row {
            marks[stamp.source]?[row].number = stamp.number
        } else {
            if marks[stamp.source]?.count == ForwardedMessages.streamsPerSource { marks[stamp.source]?.removeFirst() }
            marks[stamp.source, default: []].append((stamp.stream, stamp.number))
        }
        return nil
    }

    func encode(into writer: inout ByteWriter) {
        writer.writeVarint(UInt64(marks.count))
        for (source, streams) in marks.sorted(by: { $0.key.rawValue < $1.key.rawValue }) {
            writer.writeVarints(UInt64(source.rawValue), UInt64(streams.count))
            for (stream, number) in streams {
                writer.write(stream)
                writer.writeVarint(number)
            }
        }
    }

    init(from reader: inout ByteReader) throws(DecodeError) {
        for _ in 0..<(try reader.readCount(limit: reader.remaining, "key partitions")) {
            let source = PartitionID(UInt32(try reader.readCount(limit: Int(Int32.max), "partition")))
            for _ in 0..<(try reader.readCount(limit: ForwardedMessages.streamsPerSource, "streams")) {
                let stream = try reader.read(UInt64.self)
                marks[source, default: []].append((stream, try reader.readVarint()))
            }
        }
    }
}
