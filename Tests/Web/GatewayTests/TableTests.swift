import Primitives
import Rooms
import Testing

@testable import Sessions

struct TableTests {
    private func frame(
        _ text: String,
        room: Int32 = 1,
        offset: UInt64 = 0,
        _ priority: RoomPriority = .normal,
        isStored: Bool = false
    )
        -> OutboundFrame
    {
        OutboundFrame(
            bytes: Array(text.utf8),
            room: room,
            offset: offset,
            priority: priority,
            isStored: isStored
        )
    }

    @Test("the queue serves by rank, drops the oldest of the lowest rank, and evicts whole stored rooms")
    func queue() {
        let queue = OutboundQueue()
        queue.append(frame("low1", room: 1, .low))
        queue.append(frame("low2", room: 1, .low))
        queue.append(frame("normal", room: 2))
        queue.append(frame("stored5", room: 3, offset: 5, .low, isStored: true))
        queue.append(frame("stored6", room: 3, offset: 6, .low, isStored: true))
        queue.append(frame("critical", room: 4, .critical))
        #expect(queue.count == 6 && queue.bytes == 4 + 4 + 6 + 7 + 7 + 8)
        #expect(queue.dropBestEffort(notBetterThan: 3)?.bytes == Array("low1".utf8))
        #expect(queue.dropBestEffort(notBetterThan: 3)?.bytes == Array("low2".utf8))
        #expect(queue.dropBestEffort(notBetterThan: 4) == nil)
        let evicted = queue.evictRoom(worseThan: 1)
        #expect(evicted?.room == 3 && evicted?.from == 5)
        #expect(queue.evictRoom(worseThan: 1) == nil)
        // A reply evicts even a critical room, which is read from the log again.
        queue.append(frame("stored9", room: 5, offset: 9, .critical, isStored: true))
        #expect(queue.evictRoom(worseThan: OutboundFrame.Rank.reply)?.room == 5)
        queue.append(OutboundFrame(reply: Array("reply".utf8)))
        #expect(queue.popFirst()?.isReply == true)
        #expect(queue.popFirst()?.bytes == Array("critical".utf8))
        #expect(queue.popFirst()?.bytes == Array("normal".utf8))
        #expect(queue.popFirst() == nil && queue.isEmpty && queue.bytes == 0)
    }

    @Test("frames of one rank leave in the order in which they came, stored or not")
    func queueOrder() {
        let queue = OutboundQueue()
        for n in 0..<6 { queue.append(frame("\(n)", room: Int32(n % 2), offset: UInt64(n), isStored: n % 2 == 0)) }
        for n in 0..<6 { #expect(queue.popFirst()?.bytes == Array("\(n)".utf8)) }
    }

    @Test("the wheel is never early and at most a granule late, even after a pause of many turns")
    func wheel() {
        var wheel = TimerWheel(granularity: .milliseconds(10), slots: 8, now: .zero)
        var due: [TimerWheel.Entry] = []
        func at(_ milliseconds: UInt64) -> Instant { Instant(nanoseconds: milliseconds * 1_000_000) }
        wheel.arm(1, at: at(25))
        wheel.advance(to: at(25), due: &due)
        #expect(due.isEmpty)
        wheel.advance(to: at(30), due: &due)
        #expect(due == [1])
        due = []
        wheel.arm(2, at: at(5000))
        wheel.advance(to: at(90), due: &due)
        #expect(due.isEmpty)
        wheel.advance(to: at(110), due: &due)
        #expect(due == [2], "beyond the wheel: looked at early, armed again by its owner")
        due = []
        wheel.arm(3, at: at(115))
        wheel.advance(to: at(900_000), due: &due)
        #expect(due == [3] && wheel.count == 0)
        // An instant in the past is due with the next slot.
        due = []
        wheel.arm(4, at: .zero)
        wheel.advance(to: at(900_010), due: &due)
        #expect(due == [4])
    }

    @Test("connections that are due together do not enlarge one slot of the wheel after the other")
    func wheelMemory() {
        var wheel = TimerWheel(now: .zero)
        var now = Instant.zero
        var due: [TimerWheel.Entry] = Array(0..<1000)
        for _ in 0..<20 {
            for entry in due { wheel.arm(entry, at: now + Interval.seconds(15)) }
            due = []
            now = now + Interval.milliseconds(15_050)
            wheel.advance(to: now, due: &due)
        }
        #expect(due.count == 1000)
        #expect(wheel.capacity < 1000)
    }
}
