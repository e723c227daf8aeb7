import NIOCore
import Primitives

/// The queue of a link for bulk messages, which live messages may overtake. Contains complete frames, oldest first.
///
/// The link passes the frames to its stream one by one, and only while little is queued there. A live message therefore
/// waits for at most that much and one frame.
package struct BulkLane {
    private struct Frame {
        var bytes: [UInt8]
        var group: GroupID?
    }

    private var frames = CircularBuffer<Frame>()
    /// The number of queued appends by group, without zeros.
    private var appends: [GroupID: Int] = [:]
    /// The number of queued bytes.
    package private(set) var bytes = 0

    package init() {}

    package var isEmpty: Bool { frames.isEmpty }
    package var count: Int { frames.count }

    /// Whether a message with this `appendGroup` must be queued here, too, to keep the group's appends in order.
    package func holdsBack(_ group: GroupID?) -> Bool { group.flatMap { appends[$0] } != nil }

    /// Queues an encoded message. `group` is its `appendGroup`.
    package mutating func append(_ frame: [UInt8], group: GroupID?) {
        frames.append(Frame(bytes: frame, group: group))
        bytes += frame.count
        if let group { appends[group, default: 0] += 1 }
    }

    /// Removes and returns the oldest frame.
    package mutating func next() -> [UInt8]? {
        guard let frame = frames.popFirst() else { return nil }
        bytes -= frame.bytes.count
        if let group = frame.group, let waiting = appends[group] { appends[group] = waiting > 1 ? waiting - 1 : nil }
        return frame.bytes
    }
}
