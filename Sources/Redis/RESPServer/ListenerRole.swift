import Hubs
import Keys
import Primitives

/// The server that one listener presents to its clients: which commands it has, which keys it serves, and whose replica
/// it is.
struct ListenerRole {
    /// Where a command on keys has to go.
    enum Route {
        case partition(Int, slot: UInt32?)
        /// The command concerns all keys.
        case everywhere
        case refused(String)
    }

    static let crossSlot = "CROSSSLOT Keys in request don't hash to the same slot"
    static let readOnly = "READONLY You can't write against a read only replica."

    let listener: RESPListenerSettings
    let keyPartitions: Int
    private let shard: RESPEdge

    init(_ listener: RESPListenerSettings, of shard: RESPEdge) {
        self.listener = listener
        self.shard = shard
        keyPartitions = shard.broker.keyPartitions
    }

    var kind: RESPListenerKind { listener.kind }

    /// The mode that HELLO and INFO report.
    var mode: String {
        switch kind {
        case .standalone, .replica: "standalone"
        case .cluster: "cluster"
        case .sentinel: "sentinel"
        }
    }

    // MARK: Commands

    /// Returns true if the command exists on this listener.
    func shows(_ row: Int) -> Bool { shows(shard.registry.rows[row].traits) }

    @inline(__always)
    func shows(_ traits: CommandRegistry.Traits) -> Bool {
        traits.contains(kind == .sentinel ? .onSentinel : .offSentinel)
    }

    /// True if clients must not write here. Scripts run, but the writes in them are refused.
    var isReadOnly: Bool { kind == .replica }

    /// Returns why this listener, or the cluster's feature level, does not allow the command.
    func refusal(of command: ParsedCommand) -> String? {
        let row = shard.registry.rows[command.row]
        if isReadOnly, row.flags.contains(.write) { return ListenerRole.readOnly }
        guard row.traits.contains(.leveled), row.level > shard.broker.featureLevel else { return nil }
        return shard.registry.commands[command.row].refusal(command.arguments, clusterLevel: shard.broker.featureLevel)
    }

    // MARK: Routing

    /// False if all key commands go to the first partition, so that their keys need not be hashed.
    @inline(__always) var routesByKey: Bool { kind == .cluster || keyPartitions > 1 }

    func partition(ofSlot slot: UInt32) -> Int { KeyShare.partition(ofSlot: slot, keyPartitions) }

    /// Routes a command. For one with a single key, such as GET, the arguments are not copied.
    func route(of command: ParsedCommand, readsReplicas: Bool) -> Route {
        let row = shard.registry.rows[command.row]
        guard row.hasOneKey else { return route(command.row, command.arguments, readsReplicas: readsReplicas) }
        let slot = HashSlot.slot(of: command[1])
        return route(of: slot, mayReadReplica: readsReplicas && row.isReadOnly)
    }

    /// `arguments` begins with the command's name.
    func route(_ row: Int, _ arguments: [[UInt8]], readsReplicas: Bool) -> Route {
        let registry = shard.registry
        let keys = registry.commands[row].keyPositions(arguments) ?? []
        guard let first = keys.first else {
            return registry.rows[row].traits.contains(.everywhere) ? .everywhere : .partition(0, slot: nil)
        }
        let slot = HashSlot.slot(of: arguments[first.index])
        for key in keys.dropFirst() {
            let other = HashSlot.slot(of: arguments[key.index])
            let isTogether = kind == .cluster ? other == slot : partition(ofSlot: other) == partition(ofSlot: slot)
            if !isTogether { return .refused(ListenerRole.crossSlot) }
        }
        return route(of: slot, mayReadReplica: readsReplicas && registry.rows[row].isReadOnly)
    }

    /// On the cluster listener, a client is redirected unless this node serves the slot.
    func route(of slot: UInt32, mayReadReplica: Bool) -> Route {
        let home = partition(ofSlot: slot)
        let here = Route.partition(home, slot: slot)
        guard let topology = redirectingTopology, topology.partitions.indices.contains(home) else { return here }
        guard let owner = topology.partitions[home].owner, let node = topology.node(owner) else {
            return .refused("CLUSTERDOWN Hash slot not served")
        }
        if owner == topology.me || mayReadReplica && topology.partitions[home].replicas.contains(topology.me) {
            return here
        }
        return .refused("MOVED \(slot) \(node.host):\(node.clusterPort)")
    }

    /// The key partitions that commands on the whole keyspace go to. On the cluster listener, these are the partitions
    /// that this node owns, or, if clients see it as a replica, those that its master owns.
    var partitions: [Int] {
        guard let topology = redirectingTopology else { return Array(0..<keyPartitions) }
        return partitions(shownBy: topology).filter { $0 < keyPartitions }
    }

    private func partitions(shownBy topology: RESPTopology) -> [Int] {
        topology.owned(by: topology.master(of: topology.me) ?? topology.me)
    }

    /// Whether subscribers get the events of the keys in this slot. Cluster clients subscribe at every master, also
    /// where commands are forwarded instead of redirected.
    func showsEvents(ofSlot slot: UInt32) -> Bool {
        guard kind == .cluster, let topology = shard.node.topology else { return true }
        return partitions(shownBy: topology).contains(partition(ofSlot: slot))
    }

    /// Nil if this node serves all keys.
    private var redirectingTopology: RESPTopology? {
        kind == .cluster && !listener.proxiesKeys ? shard.node.topology : nil
    }

    // MARK: Replication

    /// The master of this node, as clients of this listener see it, and its port. Nil if this node is a master.
    var master: (node: RESPTopology.Node, port: Int)? {
        guard let topology = shard.node.topology else { return nil }
        switch kind {
        case .cluster: return topology.node(topology.master(of: topology.me)).map { ($0, $0.clusterPort) }
        case .replica:
            // Even while the keys have no owner, this listener must not claim to be a master.
            guard var master = shard.node.lastMaster else { return nil }
            if topology.master == nil { master.isAlive = false }
            return (master, master.port)
        case .standalone, .sentinel: return nil
        }
    }
}
