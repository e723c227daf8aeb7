import PeerProtocol
import Primitives
import Testing

@testable import Broker

/// All clocks are right here, but the node is slow to look at pulses.
struct OverloadedClockTests {
    private static let epoch: Timestamp = 1_700_000_000_000
    private let members = (1...3).map { NodeID(UInt64($0)) }
    private var clock = ClusterClock(now: .zero)

    /// Both peers answer a pulse. Times are in milliseconds, and `heard` is what the node takes for the present.
    private mutating func exchange(sent: UInt64, answered: UInt64, heard: UInt64) {
        let now = Instant.zero + .milliseconds(heard)
        let pulse = NodePulse(
            sent: .zero + .milliseconds(answered),
            wall: Self.epoch + answered,
            echo: .zero + .milliseconds(sent),
            held: .milliseconds(answered - sent),
            hasDiskSpace: true,
            memory: .normal
        )
        for peer in members.dropFirst() { clock.hear(pulse, from: peer, at: now) }
        clock.settle(wall: Self.epoch + heard, at: now, members: members)
    }

    @Test("a pulse received with a stale clock reading does not move the cluster's time")
    mutating func outdatedReading() {
        exchange(sent: 1000, answered: 1500, heard: 1500)
        exchange(sent: 2000, answered: 5000, heard: 2100)
        #expect(clock.lead == Int64(Self.epoch))
    }

    @Test("a slow round trip is not reported as a wrong clock")
    mutating func slowRoundTrip() {
        exchange(sent: 1000, answered: 1000, heard: 5000)
        #expect(clock.skews(of: members[0]).map(\.milliseconds) == [0, 0, 0])
    }
}
