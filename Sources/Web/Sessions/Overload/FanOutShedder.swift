import Hubs
import Primitives

/// Limits the fan-out of low-priority best-effort rooms while the shard's loop is far behind. Admission alone cannot
/// prevent that: a few messages to a large room are enough.
struct FanOutShedder {
    struct Loss {
        let room: HubRoomID
        /// The hub may give the room's id to another one before the loss is announced.
        let name: ArraySlice<UInt8>
        var count: UInt64 = 0
    }

    private static let deliveriesPerTick = 4096
    /// A notice costs as much as a message.
    private static let noticeInterval = Interval.milliseconds(500)

    private var deliveriesLeft = FanOutShedder.deliveriesPerTick
    private var losses: [HubRoomID: Loss] = [:]
    private var noticesDue = Instant.distantFuture

    /// Returns false, and records the loss, if this tick's budget is used up.
    mutating func admit(deliveries: Int, in room: HubRoomID, named name: ArraySlice<UInt8>, at now: Instant) -> Bool {
        guard deliveriesLeft <= 0 else {
            deliveriesLeft -= deliveries
            return true
        }
        if losses[room]?.name != name { losses[room] = Loss(room: room, name: name) }
        losses[room]?.count += 1
        noticesDue = min(noticesDue, now + FanOutShedder.noticeInterval)
        return false
    }

    /// Renews the budget, and returns the losses to announce.
    mutating func tick(at now: Instant) -> [Loss] {
        deliveriesLeft = FanOutShedder.deliveriesPerTick
        guard noticesDue <= now else { return [] }
        defer { (losses, noticesDue) = ([:], .distantFuture) }
        return losses.values.sorted { $0.room < $1.room }
    }
}
