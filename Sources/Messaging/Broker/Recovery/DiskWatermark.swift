import Primitives

/// How much a node has made durable: which start of it this is, and how far its write-ahead log is synced.
///
/// A node tells its peers, they keep it (`PeerWatermarks`), and they repeat it to each later start, which can then see
/// whether its disk still has all of that (`StartHistory`). What is not synced is in no mark, so a loss that the sync
/// policy allows never looks like a disk that went back in time.
package struct DiskWatermark: Equatable, Sendable {
    /// The upper half is the number of the start, and the lower half is random.
    package var incarnation: UInt64
    /// The number of the last durable record of the write-ahead log.
    package var record: UInt64

    /// How often a node tells its mark if that has changed.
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

    /// Returns nil if the bytes are too few. Later programs may append more.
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
