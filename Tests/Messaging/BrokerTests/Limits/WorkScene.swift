import Broker
import Hubs
import Primitives
import Rooms
import Testing

/// A `MiniCluster` with a small budget of work, and a client at its first node.
struct WorkScene {
    static let limit = 32

    let cluster: MiniCluster
    let client: MiniClient
    var broker: Broker { cluster.broker(1) }

    init(nodes: Int = 1, partitions: Int = 8, adjust: (inout BrokerSettings) -> Void = { _ in }) throws {
        cluster = try MiniCluster(nodes: nodes, partitions: partitions) {
            $0.hub.workLimit = WorkScene.limit
            adjust(&$0)
        }
        cluster.run(milliseconds: 2000)
        client = MiniClient(cluster, on: 1)
    }

    func states(at node: Int = 1) -> [PartitionState] {
        (0..<broker.settings.partitions).compactMap { cluster.broker(node).partitionState(PartitionID(UInt32($0))) }
    }

    func sum(at node: Int = 1, _ figure: (PartitionState) -> Int) -> Int { states(at: node).map(figure).reduce(0, +) }

    /// The size of the first partition's log.
    var logBytes: Int { cluster.log(1, GroupID(partition: PartitionID(0))).reduce(0) { $0 + $1.data.count } }

    /// Returns the most by which a figure changes from one turn to the next while `action` runs.
    func largestStep(of figure: @escaping () -> Int, during action: () -> Void) -> Int {
        var (last, largest) = (figure(), 0)
        cluster.onTurn = { _, _ in
            let next = figure()
            (last, largest) = (next, max(largest, abs(next - last)))
        }
        action()
        cluster.onTurn = { _, _ in }
        return largest
    }

    /// The message's text is its id, followed by `padding` blanks.
    func schedule(_ id: String, in room: String, after delay: UInt64, padding: Int = 0) {
        let body = MessageBody(payload: (Array(id.utf8) + [UInt8](repeating: 32, count: padding))[...]).encoded()
        client.perform(
            .schedule(RoomName(room), ScheduledMessage(id: Array(id.utf8), due: 0, body: body), delay: delay)
        )
    }

    func set(_ key: String, in room: String, bytes: Int = 1, _ terms: TableTerms = TableTerms()) {
        var message = MessageBody(payload: [UInt8](repeating: 49, count: bytes)[...])
        message.key = Array(key.utf8)
        broker.hub.change(.nobody, PublishCommand(RoomName(room), message, terms))
    }

    func texts(in room: String) throws -> [String] {
        let request = client.history(room, limit: 1000)
        cluster.settle()
        MiniClient.deliver(cluster, [client])
        return try #require(client.histories[request]).get().publications.map {
            String(decoding: try MessageBody(decoding: $0.body).payload, as: UTF8.self)
        }
    }
}
