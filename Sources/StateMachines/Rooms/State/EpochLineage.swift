import Primitives

/// The former epochs in which a room's messages were published. A message's id contains that epoch, so it stays the
/// same when the room begins another one.
///
/// Example: a backup has the messages 1 to 7 of epoch A. After the restore, the room has epoch B, and its messages are
/// B-8, B-9 and so on. The lost message A-8 cannot be mistaken for the new B-8.
package struct EpochLineage: Equatable, Sendable {
    /// If a room's retained messages span more epochs than this, the ids of the oldest messages change.
    private static let limit = 128

    /// The last surviving message of each epoch, oldest first.
    private(set) var ends: [Position] = []

    package init() {}

    package var isEmpty: Bool { ends.isEmpty }

    /// Notes that an epoch has ended at `end`, when the room retained its messages from `first` on.
    package mutating func close(at end: Position, retainingFrom first: UInt64 = 1) {
        if end.offset > ends.last?.offset ?? 0 { ends.append(end) }
        ends = ends.filter { $0.offset >= first }.suffix(EpochLineage.limit)
    }

    /// The offset after which all messages were published later than those of a former epoch.
    package func end(of epoch: UInt64) -> UInt64 { (ends.first { $0.epoch == epoch } ?? ends.last)?.offset ?? 0 }

    /// Whether a reader that has got as far as `last` was reading this history. An epoch without messages is not
    /// recorded, but its readers are at the end of the one before. Without any record, the room may have been deleted.
    package func leads(from last: Position) -> Bool {
        ends.contains { $0.epoch == last.epoch || $0.offset == last.offset || last.offset == 0 }
    }

    /// The offset after which all messages are new to a reader that has got as far as `last`, in a former epoch.
    package func offset(of last: Position) -> UInt64 { leads(from: last) ? min(last.offset, end(of: last.epoch)) : 0 }

    /// Marks the messages that were published in a former epoch.
    package func mark(_ publications: inout [Publication]) {
        for index in publications.indices {
            let offset = publications[index].offset
            if let end = ends.first(where: { offset <= $0.offset }) { publications[index].formerEpoch = end.epoch }
        }
    }

    package func encode(into writer: inout ByteWriter) {
        writer.writeVarint(UInt64(ends.count))
        for end in ends {
            writer.write(end.epoch)
            writer.writeVarint(end.offset)
        }
    }

    package init(from reader: inout ByteReader) throws(DecodeError) {
        for _ in 0..<(try reader.readCount(limit: EpochLineage.limit, "former epochs")) {
            let end = Position(epoch: try reader.read(), offset: try reader.readVarint())
            guard end.offset > ends.last?.offset ?? 0 else { throw .malformed("former epochs") }
            ends.append(end)
        }
    }
}
