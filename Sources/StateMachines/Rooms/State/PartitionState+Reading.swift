import DequeModule
import Primitives

/// Reads the messages of a room, from memory or from the log.
extension PartitionState {
    package enum TailRead: Sendable {
        case publications([Publication])
        /// The messages are older than those in memory. Read them from the log with this scan.
        case log(LogScan)
    }

    /// Reads up to `limit` messages (and about `maxBytes`) from `offset` on, without those that have expired at `time`.
    package func read(
        _ room: RoomName,
        from offset: UInt64,
        limit: Int,
        maxBytes: Int,
        at time: Timestamp = 0
    ) -> TailRead {
        if let cached = cached(room, from: offset, limit: limit, maxBytes: maxBytes, at: time) {
            return .publications(cached)
        }
        guard let slot = roomIndex[room] else { return .publications([]) }
        let (from, horizon) = (max(offset, rooms[slot].first), rooms[slot].horizon(at: time))
        let scan = LogScan(slot, of: self, from: from, horizon: horizon, limit: limit, maxBytes: maxBytes)
        return scan.map { TailRead.log($0) } ?? .publications([])
    }

    /// Like `read`, but returns nil if the messages are not in memory. Mutating, because an owner would otherwise copy
    /// the whole state for the call.
    @inline(never) package mutating func readCached(
        _ room: RoomName,
        from offset: UInt64,
        limit: Int,
        maxBytes: Int,
        at time: Timestamp
    ) -> [Publication]? {
        cached(room, from: offset, limit: limit, maxBytes: maxBytes, at: time)
    }

    @inline(__always) private func cached(
        _ room: RoomName,
        from offset: UInt64,
        limit: Int,
        maxBytes: Int,
        at time: Timestamp
    ) -> [Publication]? {
        guard let slot = roomIndex[room], offset < rooms[slot].next, limit > 0 else { return [] }
        let (from, next) = (max(offset, rooms[slot].first), rooms[slot].next)
        let horizon = rooms[slot].horizon(at: time)
        var result: [Publication] = []
        var bytes = 0
        let isCached = tails.read(slot, from..<next) { publication in
            guard publication.timestamp >= horizon else { return true }
            guard bytes == 0 || bytes + publication.body.count <= maxBytes else { return false }
            if result.isEmpty { result.reserveCapacity(min(limit, Int(next - from), 256)) }
            bytes += publication.body.count
            result.append(publication)
            return result.count < limit
        }
        return isCached ? result : nil
    }

    /// Keeps what a scan has found for the next reader, unless the room has been replaced since the scan began.
    package mutating func cache(_ scan: LogScan) {
        guard let slot = roomIndex[scan.room], rooms[slot].epoch == scan.epoch, copy.resetAt == scan.copy.resetAt
        else { return }
        tails.refill(slot, with: scan.expired + scan.publications, next: rooms[slot].next)
    }

    /// Nil unless the room was written through the Durable Streams protocol.
    package func stream(of room: RoomName, at time: Timestamp) -> StreamStatus? {
        roomIndex[room].flatMap { rooms[$0].stream?.status(next: rooms[$0].next, at: time) }
    }

    package func lineage(of room: RoomName) -> EpochLineage {
        roomIndex[room].map { rooms[$0].lineage } ?? EpochLineage()
    }
}
