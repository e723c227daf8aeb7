import Primitives

/// The beginning of a partition's snapshot.
struct SnapshotHead {
    /// The time of the newest entry that the state includes.
    let time: Timestamp
    let copy: CopyState

    /// Returns nil unless the bytes contain the whole head.
    init?(_ bytes: [UInt8], hasRooms: Bool) {
        let fields = bytes.withUnsafeBytes { try? SnapshotHead.parse($0, hasRooms: hasRooms) }
        guard let fields else { return nil }
        (time, copy) = fields
    }

    private static func parse(_ raw: UnsafeRawBufferPointer, hasRooms: Bool) throws -> (Timestamp, CopyState) {
        var reader = ByteReader(raw)
        let copy = try CopyState(from: &reader)
        // The format, the partition's number (rooms only), and the index of the last entry.
        _ = try reader.readByte()
        for _ in 0..<(hasRooms ? 2 : 1) { _ = try reader.readVarint() }
        return (try reader.readVarint(), copy)
    }
}

/// Finds the head of a snapshot that arrives in pieces. The head has no fixed size, and may span many of them.
struct SnapshotHeadReader: Sendable {
    private var bytes: [UInt8] = []
    /// Doubles with each failed attempt, so that all attempts together take linear time.
    private var nextAttempt = 0
    private var head: SnapshotHead?
    private let hasRooms: Bool

    init(hasRooms: Bool) { self.hasRooms = hasRooms }

    mutating func add(_ piece: [UInt8]) {
        guard head == nil else { return }
        if bytes.isEmpty { bytes = piece } else { bytes += piece }
        guard bytes.count >= nextAttempt else { return }
        head = SnapshotHead(bytes, hasRooms: hasRooms)
        nextAttempt = 2 * bytes.count
        if head != nil { bytes = [] }
    }

    /// Nil if the pieces do not begin with a head.
    func finish() -> SnapshotHead? { head ?? SnapshotHead(bytes, hasRooms: hasRooms) }
}
