import Primitives

/// A node's recent starts, and how much of the log each found on disk. Compared with a peer's watermark, they reveal a
/// disk rollback.
///
/// Example: start 5 had synced record 900 when a peer last heard of it. Start 6 found 700 records, so the disk was
/// restored in between. The log may have grown far beyond 900 by the time that this peer is met, which is why the
/// comparison is with what was found.
package struct StartHistory: Sendable {
    /// Oldest first. `record` is the last one that the start found. The last row is the running process.
    private var starts: [DiskWatermark] = []
    /// Starts up to this number that have no row prove nothing: they are too old, or their loss is dealt with.
    private var settled: UInt64 = 0
    /// The running process already treats its logs as in doubt. Not saved.
    private var isDistrusted = false
    /// The highest start number that a peer has reported. Not saved.
    private var highestKnown: UInt64 = 0

    private static let startsMax = 256
    private static let format: UInt8 = 1

    package init() {}

    /// The number of the start that follows start `last`. It is above those that a restored disk has forgotten, so that
    /// it cannot be taken for one of them.
    package func number(after last: UInt64) -> UInt64 { max(last, settled) + 1 }

    /// Records a start that found the log complete up to `start.record`.
    package mutating func begin(_ start: DiskWatermark) {
        isDistrusted = false
        starts.append(start)
        if starts.count > StartHistory.startsMax { settled = max(settled, starts.removeFirst().start) }
    }

    /// Stops reporting earlier losses, because the running process will catch up before it votes. The distrusted
    /// `DirectoryRecord` must be saved before this history, or a crash in between would hide the loss.
    package mutating func distrust() {
        isDistrusted = true
        starts = Array(starts.suffix(1))
        settled = max(settled, highestKnown, starts.last?.start ?? 0)
    }

    /// Checks a peer's last watermark of this node. Describes what the disk has lost, or returns nil if no action is
    /// needed.
    package mutating func compare(_ known: DiskWatermark) -> String? {
        highestKnown = max(highestKnown, known.start)
        if isDistrusted {
            settled = max(settled, known.start)
            return nil
        }
        guard let row = starts.firstIndex(where: { $0.incarnation == known.incarnation }) else {
            return known.start > settled ? "the disk has no record of its start \(known.start)" : nil
        }
        guard row + 1 < starts.count, known.record > starts[row + 1].record else { return nil }
        return "its start \(known.start) had synced record \(known.record), and the log ended at "
            + "\(starts[row + 1].record) afterwards"
    }

    package init(from reader: inout ByteReader) throws(DecodeError) {
        let format = try reader.readByte()
        guard format == StartHistory.format else { throw .unknown(field: "starts", value: UInt64(format)) }
        settled = try reader.readVarint()
        for _ in 0..<(try reader.readCount(limit: StartHistory.startsMax, "starts")) {
            starts.append(try DiskWatermark(from: &reader))
        }
    }

    package var encoded: [UInt8] {
        var writer = ByteWriter()
        writer.write(StartHistory.format)
        writer.writeVarint(settled)
        writer.writeVarint(UInt64(starts.count))
        for start in starts { start.encode(into: &writer) }
        return writer.bytes
    }
}
