import Broker
import Cluster
import Locks
import Primitives
import Synchronization

/// Shows all shards how many bytes wait for each peer: on their way to the mesh's loop, and in the link's queue.
final class LinkGauges: Sendable {
    private struct Gauge {
        let count = AtomicCount()
        /// The part of `count` that is in the link's queue.
        var queued = 0
    }

    private let gauges = RankedLock(.registry, [NodeID: Gauge]())
    private let hasQueues = Atomic(false)

    /// True if some link had a queue when it was last measured.
    var isBusy: Bool { hasQueues.load(ordering: .relaxed) }

    func count(for node: NodeID) -> AtomicCount {
        gauges.withLock { gauges in
            let gauge = gauges[node] ?? Gauge()
            gauges[node] = gauge
            return gauge.count
        }
    }

    /// Gives messages to their links. Called on the mesh's loop.
    func send(_ messages: [Envelope], over mesh: Mesh) {
        var areCounted = false
        for item in messages {
            mesh.send(to: item.to, item.message)
            areCounted = areCounted || item.countedBytes > 0
        }
        guard areCounted else { return }
        // Measure first, so that no shard briefly sees too low a count.
        measure(mesh)
        gauges.withLock { gauges in
            for item in messages where item.countedBytes > 0 { gauges[item.to]?.count.add(-item.countedBytes) }
        }
    }

    /// Reads the sizes of the links' queues. Called on the mesh's loop.
    func measure(_ mesh: Mesh) {
        let sizes = gauges.withLock { Array($0.keys) }.map { (node: $0, bytes: mesh.queuedBytes(to: $0)) }
        gauges.withLock { gauges in
            for (node, bytes) in sizes {
                guard let gauge = gauges[node], gauge.queued != bytes else { continue }
                gauge.count.add(bytes - gauge.queued)
                gauges[node]?.queued = bytes
            }
        }
        hasQueues.store(sizes.contains { $0.bytes > 0 }, ordering: .relaxed)
    }
}
