import Access
import Admin
import EventLoops
import Gateway
import Locks
import Logging
import NIOCore
import Primitives
import RESP
import RedisAdapter
import RedisBackplane
import Synchronization

/// Revokes tokens in Redis mode: connects the `RevocationLog` to Redis and to the node's shards.
final class RedisRevocations: Sendable {
    private struct State {
        var log: RevocationLog
        /// The revision that all shards are known to enforce. Nil before the first read.
        var enforced: UInt64?
        var current = Revocations(isComplete: false)
    }

    private let bridge: RedisBridge
    private let shards: [GatewayShard]
    private let logger: Logger
    private let state: Lock<State>
    private let lastReadStart = Atomic(MonotonicClock.now().nanoseconds)

    init(bridge: RedisBridge, names: RedisNames, shards: [GatewayShard], logger: Logger) {
        self.bridge = bridge
        self.shards = shards
        self.logger = logger
        state = Lock(State(log: RevocationLog(names)))
    }

    var current: Revocations { state.withLock { $0.current } }
    /// When the latest read that has ended began, even if it has failed.
    var lastRead: Instant { Instant(nanoseconds: lastReadStart.load(ordering: .acquiring)) }

    /// Reads the revocations if Redis is reachable. Returns a task that keeps doing so, because a node misses
    /// announcements while it is disconnected. The shards refuse tokens until the first read has succeeded.
    func follow() async throws -> Task<Void, any Error> {
        for shard in shards { _ = try await shard.loop.loop.submit { shard.use(self.current) }.get() }
        if await bridge.status().isUp { try? await refresh() }
        return Task {
            var isFailing = false
            while true {
                try await Task.sleep(for: .seconds(1))
                do {
                    try await refresh()
                    isFailing = false
                } catch {
                    if !isFailing { logger.warning("cannot read revocations", metadata: ["reason": "\(error)"]) }
                    isFailing = true
                }
            }
        }
    }

    func revoke(_ request: RevocationRequest, peers: RedisSessionPeers) async -> CommandOutcome {
        do {
            try await refresh()
            let command = state.withLock { $0.log.revoke(request.user, for: request.period, at: WallClock.now()) }
            guard let command else { return .refused(RevocationTable.refusal) }
            try await send([command])
            try await refresh()
        } catch {
            return .unavailable("\(error)")
        }
        let (silent, absent) = await peers.announceRevocation() ?? (["the other nodes"], [])
        guard silent.isEmpty else {
            return .refused(
                "the change is stored, but \(silent.joined(separator: ", ")) did not confirm it: a node applies it "
                    + "as soon as it reaches Redis"
            )
        }
        return .done(RevocationReport(unreached: absent).json())
    }

    /// Returns once all shards enforce what is in Redis. Calls may overlap.
    func refresh() async throws {
        let start = MonotonicClock.now()
        defer { lastReadStart.max(start.nanoseconds, ordering: .releasing) }
        var pass = state.withLock { $0.log.startPass(at: WallClock.now()) }
        while let command = pass.nextPage { pass.take(try await send([command]).first?.elements ?? []) }
        let (repairs, revision) = state.withLock { [pass] state -> ([RESPCommand], UInt64?) in
            let repairs = state.log.finish(pass, at: WallClock.now())
            guard state.log.revision != state.enforced else { return (repairs, nil) }
            state.current = Revocations(state.log.table)
            return (repairs, state.log.revision)
        }
        if let revision { try await enforce(revision) }
        // The next pass repeats repairs that have failed.
        for first in stride(from: 0, to: repairs.count, by: 1000) {
            guard (try? await send(Array(repairs[first...].prefix(1000)))) != nil else { break }
        }
    }

    private func enforce(_ revision: UInt64) async throws {
        var postdated: [[UInt8]: Timestamp] = [:]
        for shard in shards {
            let found = try await shard.loop.loop.submit { shard.use(self.current) }.get()
            postdated.merge(found, uniquingKeysWith: max)
        }
        let extensions = state.withLock { [postdated] state in
            state.enforced = max(state.enforced ?? 0, revision)
            return postdated.compactMap { state.log.extend($0.key, to: $0.value) }
        }
        guard !extensions.isEmpty else { return }
        logger.warning("a revoked token is dated in the future: check its issuer's clock")
        try await send(extensions)
        try await refresh()
    }

    @discardableResult
    private func send(_ commands: [RESPCommand]) async throws -> [RESPValue] {
        let replies = try await bridge.ask(commands)
        if let error = replies.compactMap(\.errorText).first { throw RedisError.refused(error) }
        return replies
    }
}
