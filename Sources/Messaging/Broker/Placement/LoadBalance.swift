import PeerProtocol
import Placement
import Primitives

/// Decides for the control leader whether the load is spread evenly over the nodes, and which leadership to move if it
/// is not.
///
/// The input is the load that owners have measured. The load is uneven when the most loaded node, relative to its
/// weight, was more than `LoadRule.imbalance` above the mean for `hotAfter`.
///
/// With `LoadRule.autoBalance`, leaderships are moved if the load would be uneven even with every partition at its
/// preferred owner. A partition of the most loaded node then gets another of its replicas as preferred owner. The
/// choice is the move that leaves the lower load on the busier of the two nodes. There is one move per `pause`, and no
/// data is copied. Each move lowers the highest load by at least `gain`, so the moves end when the load is constant. If
/// one hot partition outweighs everything else, it stays, and the other partitions of its node move away.
package struct LoadBalance: Sendable {
    package struct Node: Equatable, Sendable {
        package var id: NodeID
        /// The weight of the node in the placement.
        package var weight: Int
        /// The node may be given leaderships.
        package var isAble: Bool
        /// The loads of the partitions that it serves.
        package var loads: [PartitionLoad]

        package init(id: NodeID, weight: Int, isAble: Bool = true, loads: [PartitionLoad]) {
            self.id = id
            self.weight = weight
            self.isAble = isAble
            self.loads = loads
        }

        var relative: Double { loads.reduce(0) { $0 + $1.weight } / Double(max(1, weight)) }
    }

    package struct Move: Equatable, Sendable {
        package var partition: PartitionID
        package var from: NodeID
        package var to: NodeID

        package init(partition: PartitionID, from: NodeID, to: NodeID) {
            self.partition = partition
            self.from = from
            self.to = to
        }
    }

    package enum Verdict: Equatable, Sendable {
        /// The load has become uneven.
        case uneven(imbalance: Double, most: NodeID)
        /// The load is even again.
        case even(imbalance: Double)
        case move(Move)
    }

    /// How far the most loaded node is above the mean, as of the last call: 0.2 means 20 %.
    package private(set) var imbalance = 0.0
    package private(set) var isUneven = false
    private var unevenSince: Instant?
    private var lastMove: Instant?
    private var moved: [(partition: PartitionID, at: Instant)] = []

    package init() {}

    /// Returns nil if the total load is too low for a comparison.
    package static func imbalance(_ nodes: [Node], _ rule: LoadRule) -> (value: Double, most: NodeID)? {
        guard let most = nodes.max(by: { ($0.relative, $1.id) < ($1.relative, $0.id) }) else { return nil }
        let total = nodes.reduce(0) { sum, node in sum + node.loads.reduce(0) { $0 + $1.weight } }
        guard total >= rule.hotRate else { return nil }
        // Nodes without load that take no leaderships do not count in the mean.
        let carrying = nodes.filter { $0.isAble || !$0.loads.isEmpty }
        let mean = carrying.reduce(0) { $0 + $1.relative } / Double(max(1, carrying.count))
        return (most.relative / mean - 1, most.id)
    }

    package mutating func judge(_ nodes: [Node], _ table: PlacementTable, now: Instant, _ rule: LoadRule) -> [Verdict] {
        let found = LoadBalance.imbalance(nodes, rule)
        imbalance = found?.value ?? 0
        var verdicts: [Verdict] = []
        if let found, imbalance > (isUneven ? LoadRule.settled : LoadRule.imbalance) {
            let since = unevenSince ?? now
            unevenSince = since
            if !isUneven, now - since >= rule.hotAfter {
                isUneven = true
                verdicts.append(.uneven(imbalance: imbalance, most: found.most))
            }
        } else {
            unevenSince = nil
            if isUneven { verdicts.append(.even(imbalance: imbalance)) }
            isUneven = false
        }
        moved.removeAll { now - $0.at >= LoadRule.rest }
        guard isUneven, rule.autoBalance, lastMove.map({ now - $0 >= LoadRule.pause }) ?? true else { return verdicts }
        let placed = LoadBalance.asPlaced(nodes, table)
        if let lasting = LoadBalance.imbalance(placed, rule), lasting.value > LoadRule.settled,
            let move = LoadBalance.move(placed, table, without: moved.map(\.partition))
        {
            lastMove = now
            moved.append((move.partition, now))
            verdicts.append(.move(move))
        }
        return verdicts
    }

    /// Returns the loads as they would be with each partition at its preferred owner. While a node restarts, other
    /// nodes serve its partitions, and while a node is away, nobody counts its load. Neither is a reason to move
    /// partitions.
    static func asPlaced(_ nodes: [Node], _ table: PlacementTable) -> [Node] {
        var placed = nodes
        for position in placed.indices { placed[position].loads = [] }
        for load in nodes.flatMap(\.loads) {
            let row = Int(load.partition.rawValue)
            guard table.replicas.indices.contains(row), let owner = table.replicas[row].first,
                let position = placed.firstIndex(where: { $0.id == owner })
            else { continue }
            placed[position].loads.append(load)
        }
        return placed
    }

    /// Returns the best move away from the most loaded node, or nil if none is worthwhile.
    package static func move(_ nodes: [Node], _ table: PlacementTable, without resting: [PartitionID] = []) -> Move? {
        guard let most = nodes.max(by: { ($0.relative, $1.id) < ($1.relative, $0.id) }) else { return nil }
        let mean = nodes.reduce(0) { $0 + $1.relative } / Double(nodes.count)
        var best: (move: Move, busier: Double, other: Double)?
        for load in most.loads where !resting.contains(load.partition) {
            let row = Int(load.partition.rawValue)
            // Skips partitions that are still moving to their preferred owner.
            guard table.replicas.indices.contains(row), table.replicas[row].first == most.id else { continue }
            for other in nodes where other.isAble && other.id != most.id && table.replicas[row].contains(other.id) {
                let busier = max(
                    most.relative - load.weight / Double(max(1, most.weight)),
                    other.relative + load.weight / Double(max(1, other.weight))
                )
                guard busier < most.relative - LoadRule.gain * mean else { continue }
                if let best, (best.busier, best.other) <= (busier, other.relative) { continue }
                best = (Move(partition: load.partition, from: most.id, to: other.id), busier, other.relative)
            }
        }
        return best?.move
    }
}
