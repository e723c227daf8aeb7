import Hubs
import PeerProtocol
import Primitives
import Raft
import Rooms

/// Load measurements. Each node reports its hot partitions, and tells the control leader the loads of all.
extension Broker {
    /// Runs once per load interval on each shard.
    func measureLoad() {
        let interval = now - lastLoadTurn
        lastLoadTurn = now
        var loads: [PartitionLoad] = []
        for case let owner? in context.replicas.all.map(\.owner) where owner.isServing {
            owner.meter.turn(after: interval)
            let load = owner.meter.load(of: owner.partition)
            if load.weight > 0 { loads.append(load) }
        }
        context.busyNames.turn(after: interval)
        context.post(.loads(shard: settings.shard, loads, context.busyNames.busiest), to: 0)
        if settings.shard == 0 { judgeLoad() }
    }

    /// Takes the loads of one shard of this node. Runs on the control group's shard.
    func takeLoads(_ loads: [PartitionLoad], _ names: [NameLoad], of shard: Int) {
        shardLoads[shard] = ShardLoads(loads: loads, names: names)
    }

    private func judgeLoad() {
        let loads = shardLoads.flatMap(\.loads)
        for change in hotPartitions.judge(loads, now: now, settings.loadRule) {
            switch change {
            case .hot(let load, let share):
                let names = shardLoads.flatMap(\.names).filter { $0.partition == load.partition }
                outbox.events.append(.partitionHot(load, share: share, busiest: names))
            case .cool(let partition): outbox.events.append(.partitionCool(partition))
            }
        }
        if let leader = context.replicas.control?.raft.leader { context.send(.loads(loads), to: leader) }
    }
}

/// The last measurements of one shard of this node.
struct ShardLoads {
    var loads: [PartitionLoad] = []
    var names: [NameLoad] = []
}
