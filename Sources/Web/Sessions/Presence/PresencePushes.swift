import ClientProtocol
import DequeModule
import Hubs
import Primitives
import Rooms

/// The joins and leaves that have not yet fit into the queues of a shard's connections.
///
/// They must not be dropped, or a client would list a departed member forever. But when many clients arrive or a node
/// fails, they come in bursts larger than a connection's queue. So each frame is stored here once, and connections only
/// refer to it by number.
struct PresencePushes {
    private struct Unsent {
        var room: RoomName
        var frames: Range<Int>
    }

    private var frames: Deque<[UInt8]> = []
    /// The number of the first frame.
    private var first = 0
    private var bytes = 0
    private var unsent: [SessionID: Deque<Unsent>] = [:]

    private static let bytesMax = 16 << 20
    private static let unsentMax = 4096
    private static let frameBytes = 8 << 10

    var isEmpty: Bool { unsent.isEmpty }
    /// The sessions that wait for frames.
    var sessions: [SessionID] { unsent.keys.sorted { ($0.slot, $0.generation) < ($1.slot, $1.generation) } }
    func isBehind(_ session: SessionID) -> Bool { unsent[session] != nil }

    /// Returns the pushes as they go over the wire, in batches. Where the protocol allows it, a batch is one frame.
    static func frames<Item>(
        of items: [Item],
        as form: PublicationForm,
        _ append: (Item, inout [UInt8]) -> Void
    ) -> [[UInt8]] {
        var frames: [[UInt8]] = []
        let sharesFrame = form.framing.isWebSocket && form.encoding.batchesMessages
        var rest = items[...]
        while !rest.isEmpty {
            var pushes: [UInt8] = []
            while pushes.count < frameBytes, let item = rest.popFirst() {
                guard sharesFrame else {
                    pushes += form.frame { append(item, &$0.bytes) }
                    continue
                }
                if form.format == .json, !pushes.isEmpty { pushes.append(UInt8(ascii: "\n")) }
                append(item, &pushes)
            }
            frames.append(sharesFrame ? form.frame(expecting: pushes.count) { $0.writeRaw(pushes) } : pushes)
        }
        return frames
    }

    /// Stores frames, evicting the oldest ones beyond the size limit. Returns their numbers.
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

    mutating func enqueue(_ numbers: Range<Int>, of room: RoomName, to session: SessionID) {
        var queue = unsent.removeValue(forKey: session) ?? []
        if let last = queue.last, last.frames.upperBound == numbers.lowerBound, last.room == room {
            queue[queue.count - 1].frames = last.frames.lowerBound..<numbers.upperBound
        } else {
            queue.append(Unsent(room: room, frames: numbers))
        }
        unsent[session] = queue
    }

    /// Offers the session its frames in order, until `take` returns false. Returns false if the session is so far
    /// behind that it cannot get them all.
    mutating func flush(_ session: SessionID, _ take: ([UInt8]) -> Bool) -> Bool {
        guard var queue = unsent.removeValue(forKey: session) else { return true }
        guard queue.count <= PresencePushes.unsentMax else { return false }
        while let number = queue.first?.frames.lowerBound {
            guard number >= first else { return false }
            guard take(frames[number - first]) else { break }
            queue[0].frames.removeFirst()
            if queue[0].frames.isEmpty { queue.removeFirst() }
        }
        if !queue.isEmpty { unsent[session] = queue }
        return true
    }

    /// Drops the session's unsent frames for this room.
    mutating func cancel(_ room: RoomName, of session: SessionID) { unsent[session]?.removeAll { $0.room == room } }

    mutating func cancel(_ session: SessionID) { unsent[session] = nil }
}

extension ClientInfo {
    init(_ member: PresenceMember) {
        self.init(user: member.user, client: member.client, connectionInfo: member.info, channelInfo: member.roomInfo)
        if !member.data.isEmpty { data = Array(member.data) }
    }
}
