/// The current position of a room.
package struct RoomHead: Equatable, Sendable {
    package var epoch: UInt64
    /// The first retained offset, or `next` if there is none.
    package var first: UInt64
    /// The offset of the next message.
    package var next: UInt64

    package init(epoch: UInt64, first: UInt64, next: UInt64) {
        self.epoch = epoch
        self.first = first
        self.next = next
    }
}
