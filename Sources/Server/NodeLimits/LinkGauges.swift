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

    /// The batch has reached its link. Called on the mesh's loop.
    package func end(_ batch: FrameBatch, at mesh: Mesh) {
        guard batch.countedBytes > 0 else { return }
        // Measure first, so that no shard briefly sees too low a count.
        measure(mesh)
        end(batch)
    }

    /// The batch no longer waits for the mesh's loop.
    package func end(_ batch: FrameBatch) {
        guard batch.countedBytes > 0 else { return }
        gauges.withLock { $0[batch.receiver]?.count.add(-batch.countedBytes) }
    }

    /// Reads the sizes of the links' queues. Called on the mesh's loop.
    package func measure(_ mesh: Mesh) {
        let isBusy = gauges.withLock { gauges in
            var (index, isBusy) = (gauges.startIndex, false)
            while index != gauges.endIndex {
                let bytes = mesh.queuedBytes(to: gauges.keys[index])
                let former = exchange(&gauges.values[index].queued, with: bytes)
                if bytes != former { gauges.values[index].count.add(bytes - former) }
                isBusy = isBusy || bytes > 0
                gauges.formIndex(after: &index)
            }
            return isBusy
        }
        hasQueues.store(isBusy, ordering: .relaxed)
    }
}
