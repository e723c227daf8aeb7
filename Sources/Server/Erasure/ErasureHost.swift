import Broker
import ClusterConfiguration
import Hubs
import LogStorage

/// What erasure (`vencejo erase`) needs from the running node. Safe to use from any thread.
package protocol ErasureHost: Sendable {
    var configuration: ClusterConfiguration { get }
    /// This node's entry in the configuration.
    var own: ClusterConfiguration.Node { get }
    /// The names of the cluster's current members.
    var members: [String] { get }
    var writer: LogWriter { get }
    var shards: Range<Int> { get }

    /// Schedules `body` on a shard's event loop. Requests that `body` sends through `OperatorRequests` bypass the
    /// permissions and rate limits of clients.
    func run(onShard shard: Int, _ body: @escaping @Sendable (Broker, OperatorRequests) -> Void)
}

extension ErasureHost {
    /// Runs `body` on the event loop of `shard`, and returns its result.
    func on<Value: Sendable>(shard: Int, _ body: @escaping @Sendable (Broker) -> Value) async -> Value {
        await withCheckedContinuation { (continuation: CheckedContinuation<Value, Never>) in
            run(onShard: shard) { broker, _ in continuation.resume(returning: body(broker)) }
        }
    }

    /// How far each of the node's replicas of room partitions has got with its erasures.
    func erasureProgress() async -> [ErasureProgress] {
        var rows: [ErasureProgress] = []
        for shard in shards { rows += await on(shard: shard) { $0.erasureProgress } }
        return rows
    }
}
