import Primitives

/// The last `DiskWatermark` of each other node, and when they have to be saved.
package struct PeerWatermarks: Sendable {
    /// Least recently updated first.
    private var rows: [(node: NodeID, mark: DiskWatermark)] = []
    private var isChanged = false
    private var nextSave = Instant.zero

    /// Beyond that, the nodes that have been silent for the longest time are forgotten.
    private static let nodesMax = 1024
    /// If two machines are restored from images taken further apart than this plus `DiskWatermark.interval`, the older
    /// one is detected.
    package static let saveInterval = Interval.seconds(1)
    private static let format: UInt8 = 1

    package init() {}

    package subscript(node: NodeID) -> DiskWatermark? { rows.first { $0.node == node }?.mark }

    /// Even a lower watermark replaces the stored one. That is safe because a node sends its own only after it has
    /// received the stored one, and so has noticed any loss.
    package mutating func hear(_ mark: DiskWatermark, from node: NodeID) {
        guard self[node] != mark else { return }
        rows.removeAll { $0.node == node }
        rows.append((node, mark))
        if rows.count > PeerWatermarks.nodesMax { rows.removeFirst() }
        isChanged = true
    }

    /// Returns the bytes to save if something has changed and a save is due. An idle cluster writes nothing.
    ///
    /// - Parameter now: nil at shutdown, to save immediately.
    package mutating func takeUnsaved(at now: Instant?) -> [UInt8]? {
        guard isChanged, now ?? nextSave >= nextSave else { return nil }
        isChanged = false
        if let now { nextSave = now + PeerWatermarks.saveInterval }
        var writer = ByteWriter()
        writer.write(PeerWatermarks.format)
        writer.writeVarint(UInt64(rows.count))
        for row in rows {
            writer.write(row.node.rawValue)
            row.mark.encode(into: &writer)
        }
        return writer.bytes
    }

    /// Starts empty if the bytes are unreadable. Other members also store the watermarks, and each node resends its
    /// own.
    package init(decoding bytes: [UInt8]) {
        let read = try? bytes.withUnsafeBytes { raw -> [(node: NodeID, mark: DiskWatermark)] in
            var reader = ByteReader(raw)
            guard try reader.readByte() == PeerWatermarks.format else { return [] }
            return try (0..<reader.readCount(limit: PeerWatermarks.nodesMax, "marks")).map { _ in
                (node: NodeID(try reader.read(UInt64.self)), mark: try DiskWatermark(from: &reader))
            }
        }
        rows = read ?? []
    }
}
