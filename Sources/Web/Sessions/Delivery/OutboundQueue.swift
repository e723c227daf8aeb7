import DequeModule
import Hubs

/// The frames of one connection that cannot be written yet. It only exists while the connection is congested.
///
/// Frames are sent by rank, and in order of arrival within a rank. This keeps the order of each room, because a room
/// has one rank. The queue has no limit itself: its owner checks the size, and frees space with `dropBestEffort` and
/// `evictRoom`.
final class OutboundQueue {
    private struct Waiting {
        var frame: OutboundFrame
        var sequence: UInt64
    }

    /// The stored frames of rank r are in row `2r`, the others in `2r + 1`, so that each kind can be dropped without a
    /// search. There are no rows before the first frame, because most queues only exist for a brief hold.
    private var rows: [Deque<Waiting>] = []
    private var sequence: UInt64 = 0
    private(set) var bytes = 0
    /// The part of `bytes` that is in frames with `isRequested`.
    private(set) var requestedBytes = 0
    private(set) var count = 0

    var isEmpty: Bool { count == 0 }

    func append(_ frame: OutboundFrame) {
        if rows.isEmpty { rows = Array(repeating: Deque(), count: 2 * (Int(OutboundFrame.Rank.lowest) + 1)) }
        rows[2 * Int(frame.rank) + (frame.isStored ? 0 : 1)].append(Waiting(frame: frame, sequence: sequence))
        sequence += 1
        bytes += frame.count
        if frame.isRequested { requestedBytes += frame.count }
        count += 1
    }

    /// The next frame to write.
    var first: OutboundFrame? { firstRow.flatMap { rows[$0].first?.frame } }

    func popFirst() -> OutboundFrame? { firstRow.map { take($0) } }

    private var firstRow: Int? {
        var row = 0
        while row < rows.count {
            let stored = rows[row].first?.sequence ?? .max
            let other = rows[row + 1].first?.sequence ?? .max
            if stored != .max || other != .max { return stored < other ? row : row + 1 }
            row += 2
        }
        return nil
    }

    /// Drops the oldest unstored frame of the lowest rank, if that rank is not better than `rank`.
    func dropBestEffort(notBetterThan rank: UInt8) -> OutboundFrame? {
        var current = OutboundFrame.Rank.lowest
        while !isEmpty, current >= max(rank, 1) {
            let row = 2 * Int(current) + 1
            if !rows[row].isEmpty { return take(row) }
            current -= 1
        }
        return nil
    }

    /// Removes all frames of one stored room. It is the room of the newest frame in the lowest rank that is worse than
    /// `rank`. Returns the room and the offset of its first frame, from which it is read again later.
    func evictRoom(worseThan rank: UInt8) -> (room: HubRoomID, from: UInt64)? {
        var current = OutboundFrame.Rank.lowest
        while !isEmpty, current > rank {
            if let room = rows[2 * Int(current)].last?.frame.room, let first = remove(room) {
                return (room, first)
            }
            current -= 1
        }
        return nil
    }

    func count(where isIncluded: (OutboundFrame) -> Bool) -> Int { rows.joined().count { isIncluded($0.frame) } }

    /// Removes all frames of a room. Returns the offset of the first one.
    @discardableResult
    func remove(_ room: HubRoomID) -> UInt64? {
        var first: UInt64?
        for row in rows.indices where rows[row].contains(where: { $0.frame.room == room }) {
            rows[row].removeAll { waiting in
                guard waiting.frame.room == room else { return false }
                if first == nil { first = waiting.frame.offset }
                bytes -= waiting.frame.count
                count -= 1
                return true
            }
        }
        return first
    }

    private func take(_ row: Int) -> OutboundFrame {
        let frame = rows[row].removeFirst().frame
        bytes -= frame.count
        if frame.isRequested { requestedBytes -= frame.count }
        count -= 1
        return frame
    }
}
