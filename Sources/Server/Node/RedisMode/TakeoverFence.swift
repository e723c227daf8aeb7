import ClusterConfiguration
import EventLoops
import Glibc
import LogStorage
import Logging
import NodeData
import NodeKit
import Primitives
import RESP
import RedisAdapter
import RedisBackplane

/// Keeps nodes out of Redis mode once a cluster has taken over the rooms: what they acknowledged would never reach it.
///
/// The fence is a file in each data directory, which works when Redis is gone, and a key in Redis, which works for a
/// node without such a directory.
struct TakeoverFence: Sendable {
    private static let file = "taken-over"
    /// How long a starting node waits for Redis. Without an answer it starts, and asks when it gets a connection.
    private static let startTimeout = Interval.seconds(1)
    private static let interval = Interval.seconds(10)

    private let setup: NodeSetup
    private let key: [UInt8]

    init(_ setup: NodeSetup) {
        self.setup = setup
        key = RedisNames(prefix: setup.configuration.redis.channelPrefix, broadcastRoom: "").takeover
    }

    private var keyText: String { String(decoding: key, as: UTF8.self) }

    /// Called by each node of the cluster when its rooms leave Redis.
    func raise(_ redis: RedisBridge, _ writer: LogWriter) {
        writer.writeMeta(TakeoverFence.file, [1]) { result in
            if case .failure(let error) = result { warn(of: "the data directory", "\(error)") }
        }
        Task {
            do {
                let command = RESPCommand("SET", RESPArgument(key), RESPArgument(setup.configuration.cluster.name))
                if let error = try await redis.ask([command])[0].errorText { warn(of: "Redis", error) }
            } catch {
                warn(of: "Redis", "\(error)")
            }
        }
    }

    private func warn(of place: String, _ reason: String) {
        setup.logger.warning(
            "the takeover was not recorded in \(place): make sure that no node starts in Redis mode again",
            metadata: ["reason": "\(reason)"]
        )
    }

    /// Throws if this node has taken part in a takeover.
    func checkDirectory() throws(NodeError) {
        let directory = WorkingDirectory.absolute(setup.own.dataDirectory)
        if access("\(directory)/meta/\(TakeoverFence.file)", F_OK) == 0 {
            throw .takenOver(evidence: "the data directory \(directory)", key: keyText)
        }
        guard access("\(directory)/meta/\(MemberList.file)", F_OK) == 0 else { return }
        setup.logger.warning(
            "this node runs in Redis mode, but has the data directory of a cluster, which gets none of its messages",
            metadata: ["directory": "\(directory)"]
        )
    }

    /// Throws if Redis says that its rooms were taken over. Otherwise returns a task that asks again after each
    /// reconnect and at intervals, and exits the process when they are.
    func watch(_ redis: RedisBridge) async throws -> Task<Void, any Error> {
        let refusal = NodeError.takenOver(evidence: "Redis", key: keyText)
        let deadline = MonotonicClock.now() + TakeoverFence.startTimeout
        var status = await redis.status()
        while !status.isUp, !status.isFallback, MonotonicClock.now() < deadline {
            try await Task.sleep(for: .milliseconds(5))
            status = await redis.status()
        }
        let first = status.isUp ? await isRaised(in: redis) : nil
        if first == true { throw refusal }
        return Task {
            var due = first == nil ? Instant.zero : MonotonicClock.now() + TakeoverFence.interval
            while true {
                try await Task.sleep(for: .milliseconds(100))
                if await !redis.status().isUp {
                    due = .zero
                } else if MonotonicClock.now() >= due, let isRaised = await isRaised(in: redis) {
                    if isRaised { setup.logger.endProcess("\(refusal)", status: NodeError.configurationStatus) }
                    due = MonotonicClock.now() + TakeoverFence.interval
                }
            }
        }
    }

    /// Nil if Redis does not answer.
    private func isRaised(in redis: RedisBridge) async -> Bool? {
        // The documented ACL of a node has MGET, but not GET.
        guard let replies = try? await redis.ask([RESPCommand("MGET", RESPArgument(key))]) else { return nil }
        return replies[0].elements?.first?.bytes != nil
    }
}
