import Primitives

/// Finds the peers that fall silent again and again although they keep running, as over a path that loses packets.
///
/// A *stall* is a silence for which a peer was suspected, and after which the same link carried on. Two in a row make
/// the link *lossy*, until it has gone without one for a while.
struct LinkStalls {
    private let memory: Interval
    /// How long a peer has to explain a silence.
    private let grace: Interval
    /// When the latest stalls of each peer ended.
    private var ends: [(node: NodeID, times: [Instant])] = []

    init(_ settings: BrokerSettings) { (memory, grace) = (settings.suspectAfter * 40, settings.keepalive) }

    mutating func note(_ node: NodeID, at now: Instant) {
        guard let row = ends.firstIndex(where: { $0.node == node }) else { return ends.append((node, [now])) }
        ends[row].times = ends[row].times.suffix(2) + [now]
    }

    /// The peer's process was paused, so the silence that has just ended says nothing about the network.
    mutating func excuse(_ node: NodeID, at now: Instant) {
        guard let row = ends.firstIndex(where: { $0.node == node }) else { return }
        ends[row].times.removeAll { [grace] in now - $0 <= grace }
    }

    mutating func lossyPeers(at now: Instant) -> [NodeID] {
        guard !ends.isEmpty else { return [] }
        ends.removeAll { [memory] in now - ($0.times.last ?? .zero) > memory }
        return ends.filter { $0.times.count { now - $0 > grace } >= 2 }.map(\.node)
    }
}
