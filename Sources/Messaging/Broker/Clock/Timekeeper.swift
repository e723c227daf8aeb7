import Hubs
import PeerProtocol
import Primitives
import Raft

/// Once a second, nodes exchange pulses, which carry their clock readings and whether their disks have room.
extension Broker {
    /// Peers understand pulses from feature level 2 on.
    private var tellsPulses: Bool { control.featureLevel >= FeatureLevel.pulses }

    /// Milliseconds. A larger skew of this node's clock is reported. The clock counts as right again below half of
    /// this.
    private static let skewTold: UInt64 = 1000

    func beat() {
        guard tellsPulses else { return }
        nextPulse = now + .seconds(1)
        clock.settle(wall: ownWall, at: now, members: control.members.map(\.id))
        guard settings.shard == 0 else { return }
        for peer in peers where peer.isUp { sendPulse(to: peer, asks: clock.lead == nil) }
        guard let own = clock.skews(of: settings.node).first?.milliseconds else { return }
        guard own.magnitude >= (isSkewed ? Broker.skewTold / 2 : Broker.skewTold) else {
            if isSkewed { outbox.events.append(.clockRight) }
            isSkewed = false
            return
        }
        if !isSkewed { outbox.events.append(.clockWrong(milliseconds: own)) }
        isSkewed = true
    }

    /// - Parameter asks: requests an immediate answer.
    func sendPulse(to peer: Peer, asks: Bool = false) {
        guard tellsPulses, settings.shard == 0 else { return }
        let pulse = NodePulse(
            sent: now,
            wall: ownWall,
            echo: asks ? .zero : peer.pulse?.sent ?? .zero,
            held: peer.pulse.map { now - $0.at } ?? .zero,
            hasRoom: context.disk != .full,
            isShortOfMemory: control.featureLevel >= FeatureLevel.memoryReports && context.isShortOfMemory
        )
        outbox.peers.append(Envelope(peer.id, .pulse(pulse)))
    }

    func receivePulse(_ pulse: NodePulse, from node: NodeID) {
        guard let index = peers.firstIndex(where: { $0.id == node }) else { return }
        peers[index].pulse = (pulse.sent, now)
        peers[index].hasRoom = pulse.hasRoom
        peers[index].isShortOfMemory = pulse.isShortOfMemory
        clock.hear(pulse, from: node, at: now)
        // Answered at once, so that a node knows the cluster's time before it becomes an owner.
        if pulse.echo == .zero { sendPulse(to: peers[index]) }
        clock.settle(wall: ownWall, at: now, members: control.members.map(\.id))
    }

    /// An owner serves once the cluster's time is known, or 2 s after its start. Below the feature level that has
    /// pulses, owners use their own clocks. A new cluster is at that level only for a moment, so an owner whose log has
    /// no time yet waits for `formationTimeout`.
    func knowsTime(for owner: Owner) -> Bool {
        if clock.lead != nil || now - begunAt > .seconds(2) { return true }
        guard control.version > 0, !tellsPulses else { return false }
        return owner.newestTime > 0 || now - begunAt >= settings.formationTimeout
    }

    /// Milliseconds that the cluster's time is ahead of this process's monotonic clock. Nil until there is an agreed
    /// time.
    package var timeLead: Int64? { clock.lead }
}
