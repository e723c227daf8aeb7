import Primitives

/// Follows the time of a partition's state through its snapshot and its log.
///
/// Entries carry the time at which a primary wrote them, also in a standby's log. That log may also contain a snapshot
/// of the primary (see `CopyCommand`). Its entries take effect together at its end, or never, and the states that it
/// leaps over cannot be restored.
package struct PartitionTimeline: Sendable {
    /// The time of the last snapshot, the partition's own or the primary's, or 0. No earlier state can be restored.
    /// `.max` if the time is unknown, because the snapshot began in an earlier backup.
    package private(set) var floor: Timestamp = 0
    /// The time of the first entry that has one. A new cluster writes its first settings before it knows the time.
    package private(set) var first: Timestamp?
    /// The time of the state after the last entry.
    package private(set) var newest: Timestamp = 0
    /// Whether the last command is not a `CopyCommand`. At a backup's cut, this means that the partition took writes.
    package private(set) var endsWithWrite = true

    private enum Load {
        case begun(SnapshotHeadReader)
        case begunEarlier
    }

    private let hasRooms: Bool
    private var snapshot: SnapshotHeadReader?
    private var load: Load?

    package init(hasRooms: Bool) { self.hasRooms = hasRooms }

    /// Whether a snapshot of the primary is arriving.
    package var isLoading: Bool { load != nil }

    /// When the owner wrote an entry of a partition.
    package static func time(of entry: Entry) throws(DecodeError) -> Timestamp {
        // Entries of rooms and of keys both start with a version and the time.
        let outcome = entry.data.withUnsafeBytes { raw -> Result<Timestamp, DecodeError> in
            var reader = ByteReader(raw)
            do throws(DecodeError) {
                _ = try reader.readByte()
                return .success(try reader.readVarint())
            } catch {
                return .failure(error)
            }
        }
        return try outcome.get()
    }

    /// Takes the next piece of the partition's own snapshot, which precedes all entries.
    package mutating func add(snapshot piece: [UInt8]) {
        if snapshot == nil { snapshot = SnapshotHeadReader(hasRooms: hasRooms) }
        snapshot?.add(piece)
    }

    /// Only needed if no entry follows the snapshot.
    package mutating func endSnapshot() {
        guard let reader = snapshot.take() else { return }
        let head = reader.finish()
        replaceState(from: head)
        if head?.copy.loadStart != nil { load = .begunEarlier }
        // The snapshot may include the barrier at the cut.
        endsWithWrite = head?.copy.mode ?? .active == .active
    }

    package mutating func add(_ entry: Entry) {
        endSnapshot()
        guard entry.kind == .command, !entry.data.isEmpty else { return }
        endsWithWrite = entry.data[0] != CopyCommand.marker
        if !endsWithWrite {
            if let command = try? CopyCommand(decoding: entry.data) { apply(command) }
        } else if load == nil, let time = try? PartitionTimeline.time(of: entry), time > 0 {
            first = first ?? time
            newest = max(newest, time)
        }
    }

    private mutating func apply(_ command: CopyCommand) {
        switch command {
        case .beginLoad: load = .begun(SnapshotHeadReader(hasRooms: hasRooms))
        case .chunk(let bytes):
            guard case .begun(var reader)? = load.take() else { return load = .begunEarlier }
            reader.add(bytes)
            load = .begun(reader)
        case .endLoad:
            guard case .begun(let reader)? = load.take() else { return replaceState(from: nil) }
            replaceState(from: reader.finish())
        case .abortLoad, .activate: load = nil
        case .nothing, .seal, .tailSaved, .skip, .adopt, .drained, .doubt, .keepTail: break
        }
    }

    /// The writes that a former primary loses here may be newer than the snapshot that replaces them.
    private mutating func replaceState(from head: SnapshotHead?) {
        newest = max(newest, head?.time ?? 0)
        floor = head == nil ? .max : max(floor, newest)
    }
}
