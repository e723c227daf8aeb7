import ClientProtocol
import DequeModule
import Hubs
import Rooms
import WebSocket

/// The joins and leaves that a shard's connections have had no room for yet.
///
/// They must not be dropped, or a client would keep a member for ever. And they come in bursts that are larger than a
/// connection's queue, when a crowd arrives or a node dies. So their frames are kept here once for all connections,
/// each of which only has their numbers.
struct PresencePushes {
    private struct Debt {
        var room: RoomName
        var frames: Range<Int>
    }

    private var frames: Deque<[UInt8]> = []
    /// The number of the first one.
    private var first = 0
    private var bytes = 0
    private var debts: [SessionID: Deque<Debt>] = [:]

    private static let bytesMax = 16 << 20
    private static let debtsMax = 4096
    private static let frameBytes = 8 << 10

    var isEmpty: Bool { debts.isEmpty }
    /// The sessions that wait for frames.
    var sessions: [SessionID] { debts.keys.sorted { ($0.slot, $0.generation) < ($1.slot, $1.generation) } }
    func isBehind(_ session: SessionID) -> Bool { debts[session] != nil }

    /// Returns complete WebSocket frames with many pushes each.
    static func frames<Item>(
        of items: [Item],
        as format: ClientFormat,
        _ append: (Item, inout [UInt8]) -> Void
    ) -> [[UInt8]] {
        var frames: [[UInt8]] = []
        var rest = items[...]
        while !rest.isEmpty {
            var pushes: [UInt8] = []
            while pushes.count < frameBytes, let item = rest.popFirst() {
                if format == .json, !pushes.isEmpty { pushes.append(UInt8(ascii: "\n")) }
                append(item, &pushes)
            }
            var frame: [UInt8] = []
            FrameWriter.append(format.opcode, lengthHint: pushes.count, to: &frame) { $0 += pushes }
            frames.append(frame)
        }
        return frames
    }

    /// Keeps frames, in place of the oldest ones if there are too many. Returns their numbers.
    mutating func keep(_ new: [[UInt8]]) -> Range<Int> {
        let start = first + frames.count
        frames.append(contentsOf: new)
        for frame in new { bytes += frame.count }
        while bytes > PresencePushes.bytesMax {
            bytes -= frames.removeFirst().count
            first += 1
        }
        return start..<(start + new.count)
    }

    mutating func owe(_ numbers: Range<Int>, of room: RoomName, to session: SessionID) {
        var owed = debts.removeValue(forKey: session) ?? []
        if let last = owed.last, last.frames.upperBound == numbers.lowerBound, last.room == room {
            owed[owed.count - 1].frames = last.frames.lowerBound..<numbers.upperBound
        } else {
            owed.append(Debt(room: room, frames: numbers))
        }
        debts[session] = owed
    }

    /// Offers the session its frames in order, until `take` returns false. Returns false if the session is so far
    /// behind that it cannot get them all.
    mutating func pay(_ session: SessionID, _ take: ([UInt8]) -> Bool) -> Bool {
        guard var owed = debts.removeValue(forKey: session) else { return true }
        guard owed.count <= PresencePushes.debtsMax else { return false }
        while let number = owed.first?.frames.lowerBound {
            guard number >= first else { return false }
            guard take(frames[number - first]) else { break }
            owed[0].frames.removeFirst()
            if owed[0].frames.isEmpty { owed.removeFirst() }
        }
        if !owed.isEmpty { debts[session] = owed }
        return true
    }

    /// The session has left the room. What it has not got must not reach a later subscription.
    mutating func cancel(_ room: RoomName, of session: SessionID) { debts[session]?.removeAll { $0.room == room } }

    mutating func cancel(_ session: SessionID) { debts[session] = nil }
}

extension ClientInfo {
    init(_ member: PresenceMember) {
        self.init(user: member.user, client: member.client, connectionInfo: member.info, channelInfo: member.roomInfo)
        if !member.data.isEmpty { data = Array(member.data) }
    }
}
