import FanOut
import Hubs
import Rooms

/// A message in its transport's framing that waits to be written. All its recipients share the bytes.
struct OutboundFrame: SharedFrame {
    /// The order in which waiting frames are sent: replies first, then rooms by priority.
    enum Rank {
        static let reply: UInt8 = 0
        static let lowest: UInt8 = 4

        static func of(_ priority: RoomPriority) -> UInt8 { priority.rawValue + 1 }
    }

    var bytes: [UInt8]
    /// The room of the message. -1 for replies, pings and notices.
    var room: HubRoomID
    /// Identifies the message to a `DeliveryTracer`, or 0. It takes up what would be padding.
    var traceNumber: UInt32 = 0
    /// The offset of the message, if it is stored.
    var offset: UInt64
    var rank: UInt8
    /// The frame can be read from the log again. If the queue is full, its room is paused and nothing is lost.
    var isStored: Bool
    /// See `ClientSession.send(requested:)`.
    var isRequested = false
    /// Set for a publication in a namespace with deltas.
    var deltaFrames: DeltaFrames?

    init(bytes: [UInt8], room: HubRoomID, offset: UInt64, priority: RoomPriority, isStored: Bool) {
        self.bytes = bytes
        self.room = room
        self.offset = offset
        rank = Rank.of(priority)
        self.isStored = isStored
    }

    init(reply bytes: [UInt8]) {
        self.bytes = bytes
        room = -1
        offset = 0
        rank = Rank.reply
        isStored = false
    }

    var count: Int { bytes.count }
    var isReply: Bool { rank == Rank.reply }
}
