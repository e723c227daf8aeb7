import Primitives

/// How much a node has made durable: its incarnation, and how far its write-ahead log is synced.
///
/// A node sends its watermark to its peers, which store it (`PeerWatermarks`) and send it back after each restart. The
/// node can then check that its disk still has all of that (`StartHistory`). A watermark covers only synced records, so
/// a loss that the sync policy allows never looks like a disk rollback.
package struct DiskWatermark: Equatable, Sendable {
    /// The upper half is the number of the start, and the lower half is random.
    package var incarnation: UInt64
    /// The number of the last durable record of the write-ahead log.
    package var record: UInt64

    /// How often a node sends its watermark, if it has changed.
    package static let interval = Interval.milliseconds(200)

    package init(incarnation: UInt64, record: UInt64) {
        self.incarnation = incarnation
        self.record = record
    }

    package var start: UInt64 { incarnation >> 32 }

    init(from reader: inout ByteReader) throws(DecodeError) {
        incarnation = try reader.read(UInt64.self)
        record = try reader.read(UInt64.self)
    }

    func encode(into writer: inout ByteWriter) {
        writer.write(incarnation)
        writer.write(record)
    }

    /// Returns nil if the input is too short. Trailing bytes are ignored, so that later versions can add fields.
    package init?(decoding bytes: [UInt8]) {
        let mark = bytes.withUnsafeBytes { raw -> DiskWatermark? in
            var reader = ByteReader(raw)
            return try? DiskWatermark(from: &reader)
        }
        guard let mark else { return nil }
        self = mark
    }

    package var encoded: [UInt8] {
        var writer = ByteWriter()
        encode(into: &writer)
        return writer.bytes
    }
}
