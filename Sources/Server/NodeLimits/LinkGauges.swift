import Broker
import Cluster
import Locks
import Primitives
import Synchronization

/// Shows all shards how many bytes wait for each peer: on their way to the mesh's loop, and in the link's queue.
package final class LinkGauges: Sendable {
    private struct Gauge {
        let count = AtomicCount()
        /// The part of `count` that is in the link's queue.
        var queued = 0
    }

    /// What a broker has added to the counts for a batch of messages.
    package struct Transit {
        fileprivate var amounts: [(node: NodeID, bytes: Int)] = []

        package init() {}

        package mutating func add(_ item: Envelope) {
            if item.countedBytes > 0 { amounts.append((item.to, item.countedBytes)) }
        }
    }

    private let gauges = RankedLock(.registry, [NodeID: Gauge]())
    private let hasQueues = Atomic(false)

    package init() {}

    /// True if some link had a queue when it was last measured.
    package var isBusy: Bool { hasQueues.load(ordering: .relaxed) }

    package func count(for node: NodeID) -> AtomicCount {
        gauges.withLock { gauges in
            let gauge = gauges[node] ?? Gauge()
            gauges[node] = gauge
            return gauge.count
        }
    }

    /// The batch has reached its links. Called on the mesh's loop.
    package func end(_ transit: Transit, at mesh: Mesh) {
        guard !transit.amounts.isEmpty else { return }
        // Measure first, so that no shard briefly sees too low a count.
        measure(mesh)
        end(transit)
    }

    /// The batch no longer waits for the mesh's loop.
    package func end(_ transit: Transit) {
        guard !transit.amounts.isEmpty else { return }
        gauges.withLock { gauges in
            for (node, bytes) in transit.amounts { gauges[node]?.count.add(-bytes) }
        }
    }

    /// Reads the sizes of the links' queues. Called on the mesh's loop.
    package func measure(_ mesh: Mesh) {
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
