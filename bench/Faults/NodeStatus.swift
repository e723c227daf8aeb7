import FoundationEssentials

/// The parts of `GET /status` that benchmarks need.
struct NodeStatus: Decodable, Sendable {
    struct Partition: Decodable, Sendable {
        var id: Int
        var owner: String?
        /// The replicas in the placement table, preferred owner first.
        var replicas: [String]
        /// The role of the replica on this node. "none" if there is none.
        var role: String
        var degraded: Bool
    }

    struct Member: Decodable, Sendable {
        var name: String
    }

    struct Drain: Decodable, Sendable {
        var state: String
        var moved: Int
        var cut: Int
        var elapsedMilliseconds: Int
    }

    struct Event: Decodable, Sendable {
        /// Milliseconds since 1970.
        var time: UInt64
        var kind: String
        var text: String
    }

    /// The node that reports.
    var node: String
    var degraded: Bool
    var controlLeader: String?
    var placementEpoch: UInt64
    var nodes: [Member]
    var drain: Drain?
    var partitions: [Partition]
    var events: [Event]

    /// Returns nil if the node does not answer.
    static func ask(_ node: ClusterFile.Node, milliseconds: Int = 1000) -> NodeStatus? {
        guard let answer = AdminPort.get("/status", node, milliseconds: milliseconds), answer.status == 200 else {
            return nil
        }
        return try? JSONDecoder().decode(NodeStatus.self, from: answer.body)
    }

    /// Returns the partition of a room. `count` is the number of partitions of rooms, which come first in the list.
    func partition(of room: String, _ count: Int) -> Partition? {
        let number = AdminPort.partition(of: room, of: count)
        return partitions.first { $0.id == number }
    }

    /// Returns how many ownerships the node has won since its start, or nil if it does not answer.
    static func ownershipsWon(_ node: ClusterFile.Node) -> UInt64? {
        guard let answer = AdminPort.get("/metrics", node), answer.status == 200 else { return nil }
        return ownershipsWon(in: String(decoding: answer.body, as: UTF8.self))
    }

    static func ownershipsWon(in metrics: String) -> UInt64? {
        for line in metrics.split(separator: "\n") where line.contains("ownerships_won_total{") {
            return line.split(separator: " ").last.flatMap { Double($0) }.map { UInt64($0) }
        }
        return nil
    }
}

/// The number of ownerships that each node has won. A node that restarts counts from zero.
struct OwnershipCount: Sendable {
    var won: [UInt64?]

    init(_ nodes: [ClusterFile.Node]) { won = nodes.map(NodeStatus.ownershipsWon) }

    /// Returns the number of ownerships won since `earlier`, by all nodes that answered both times. Restarts in between
    /// are taken into account.
    func since(_ earlier: OwnershipCount) -> UInt64 {
        zip(won, earlier.won).reduce(0) { sum, pair in
            guard let now = pair.0 else { return sum }
            let before = pair.1 ?? now
            return sum + (now >= before ? now - before : now)
        }
    }
}
