import Broker
import DequeModule

/// The messages between a node's shards. While a shard is slow, the traffic between hubs and relays waits for it.
struct ShardMail {
    private var ready: Deque<(to: Int, message: ShardMessage)> = []
    private var slowShard: Int?
    private var held: [ShardMessage] = []

    var hasSlowShard: Bool { slowShard != nil }

    /// Other kinds of messages cannot wait, because they would be overtaken by frames from the network, which skip the
    /// shard's inbox here. They take the held messages along, so that the order stays.
    mutating func send(_ message: ShardMessage, to shard: Int) {
        guard shard == slowShard else { return ready.append((shard, message)) }
        held.append(message)
        switch message {
        case .request, .hub: break
        default: endDelay()
        }
    }

    mutating func delay(_ shard: Int) { slowShard = slowShard ?? shard }

    mutating func endDelay() {
        guard let shard = slowShard else { return }
        for message in held { ready.append((shard, message)) }
        slowShard = nil
        held = []
    }

    mutating func next() -> (to: Int, message: ShardMessage)? { ready.popFirst() }
}
