/// The messages just before an offset. Owners only read forwards, so these are found from the head of the room.
package struct LastMessages: Equatable, Sendable {
    package let limit: UInt32
    /// No message has this offset or a later one. It may be beyond the room's end.
    package let before: UInt64

    package init(limit: UInt32, before: UInt64 = .max) { (self.limit, self.before) = (limit, before) }

    /// Those of their offsets that the room retains. The upper bound is valid even if there are none.
    package func offsets(in head: RoomHead) -> Range<UInt64> {
        let end = min(before, head.next)
        return min(end, max(head.first, end - min(end, UInt64(limit)), 1))..<end
    }
}
