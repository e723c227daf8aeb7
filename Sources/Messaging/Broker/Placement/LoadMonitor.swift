import Hubs
import PeerProtocol
import Primitives
import Raft
import Rooms

/// Measures the load of this shard's partitions. Shard 0 collects the figures of all shards, reports hot partitions and
/// sends the node's loads to the control leader.
final class LoadMonitor {
    /// The last measurements of one shard of this node.
    private struct ShardLoads {
        var loads: [PartitionLoad] = []
        var names: [NameLoad] = []
    }

    /// Indexed by shard. Only filled on shard 0.
    private var shardLoads: [ShardLoads]
    private var hotPartitions = HotPartitions()
    private var measuredAt: Instant
    private var wasUnused = true

    private let context: ShardContext

    init(_ context: ShardContext) {
        self.context = context
        shardLoads = Array(repeating: ShardLoads(), count: context.settings.shards)
        measuredAt = context.now
    }

    var hot: [PartitionID] { hotPartitions.hot }

    func tick() {
        let interval = context.now - measuredAt
        guard interval >= context.settings.loadInterval else { return }
        measuredAt = context.now
        var loads: [PartitionLoad] = []
        for case let owner? in context.replicas.all.map(\.owner) where owner.isServing {
            owner.meter.turn(after: interval)
            let load = owner.meter.load(of: owner.partition)
            if load.weight > 0 { loads.append(load) }
        }
        context.busyNames.turn(after: interval)
        let names = context.busyNames.busiest
        let isUnused = loads.isEmpty && names.isEmpty
        if !isUnused || !wasUnused { context.post(.loads(shard: context.settings.shard, loads, names), to: 0) }
        wasUnused = isUnused
        if context.settings.shard == 0 { report() }
    }

    func record(_ loads: [PartitionLoad], busiest names: [NameLoad], of shard: Int) {
        shardLoads[shard] = ShardLoads(loads: loads, names: names)
    }

    private func report() {
        let loads = shardLoads.flatMap(\.loads)
        for change in hotPartitions.judge(loads, now: context.now, context.settings.loadRule) {
            switch change {
            case .hot(let load, let share):
                let names = shardLoads.flatMap(\.names).filter { $0.partition == load.partition }
                context.output.events.append(.partitionHot(load, share: share, busiest: names))
            case .cool(let partition): context.output.events.append(.partitionCool(partition))
            }
        }
        if let leader = context.replicas.control?.raft.leader { context.send(.loads(loads), to: leader) }
    }
}
