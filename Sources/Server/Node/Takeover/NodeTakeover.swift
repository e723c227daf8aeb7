import Admin
import Broker
import EventLoops
import Hubs
import LogStorage
import Logging
import NIOCore
import NodeData
import NodeKit
import Primitives
import Rooms

/// The I/O shell of `TakeoverFollower`. While the cluster's rooms are in Redis, it connects the hubs to Redis, sets
/// their route, and writes this node's changes to the takeover record.
///
/// Confined to shard 0's loop, except for `firstRoute`, `carry` and the methods that are `async`.
final class NodeTakeover: @unchecked Sendable {
    /// The initial route of the hubs.
    let firstRoute: RoomRoute

    private let setup: NodeSetup
    private let records: NodeRecords
    private let writer: LogWriter
    private let inboxes: ShardInboxes
    private let events: EventLog
    private var follower: TakeoverFollower
    /// The route last sent to the hubs, and how many of them have yet to confirm it.
    private var announcedRoute: RoomRoute
    private var unconfirmed = 0
    private var isWriting = false
    /// Kept after it has stopped, because the loop refers to it.
    private var redis: RedisBridge?
    private var isConnecting = false
    private var disconnectAt: Instant?

    private var parts: [UInt64: @Sendable (Result<PublishOutcome, RequestError>) -> Void] = [:]
    private var lastPart: UInt64 = 0

    /// Other nodes may change their route a little later, and send best-effort messages through Redis until then.
    private static let lingering = Interval.seconds(5)

    init(
        _ setup: NodeSetup,
        _ storage: NodeStorage,
        _ records: NodeRecords,
        _ inboxes: ShardInboxes,
        _ events: EventLog
    ) {
        self.setup = setup
        self.records = records
        writer = storage.writer
        self.inboxes = inboxes
        self.events = events
        let isJoining = storage.members == nil && setup.joinsIfEmpty
        let own = Takeover.User(node: storage.identity.node, start: storage.incarnation)
        follower = TakeoverFollower(own, isJoining: isJoining)
        if !isJoining { follower.follow(records.takeover, at: MonotonicClock.now()) }
        // Redis is not connected yet.
        firstRoute = follower.route == .cluster ? .cluster : .undecided
        announcedRoute = firstRoute
    }

    /// Whether rooms are in Redis, or on their way from there.
    var isActive: Bool { follower.route != .cluster }

    /// The control group has reported its records.
    func recordsChanged() {
        follower.follow(records.takeover, at: MonotonicClock.now())
        // The hubs may have to leave Redis, and every publish in the cluster waits for that.
        inboxes.post(.call { [self] in tick(MonotonicClock.now(), $0) }, to: 0)
    }

    /// Called at every tick of shard 0.
    func tick(_ now: Instant, _ runtime: ShardRuntime) {
        if let time = disconnectAt, time <= now {
            disconnectAt = nil
            Task { [redis] in await redis?.stop() }
        }
        if follower.route == .paused, redis == nil { return connect(on: runtime.shard) }
        if announcedRoute != follower.route { announce(follower.route, at: now) }
        guard !isWriting,
            let wanted = follower.change(at: now, isSettled: { unconfirmed == 0 && redis?.settle() != false })
        else { return }
        isWriting = true
        records.change(takeover: wanted, by: runtime) { [self] _ in isWriting = false }
    }

    private func connect(on shard: Shard) {
        guard !isConnecting else { return }
        isConnecting = true
        // The adapter registers a tick handler, which is not allowed during a tick.
        shard.loop.execute { [self] in
            do {
                redis = try RedisBridge.detour(setup, on: shard, events) { [inboxes] hub, message in
                    inboxes.post(.shard(.fromRedis(message)), to: hub)
                }
            } catch {
                setup.logger.endProcess("the cluster's rooms are still in Redis, which this node cannot use: \(error)")
            }
        }
    }

    private func announce(_ route: RoomRoute, at now: Instant) {
        announcedRoute = route
        if route == .cluster, let redis {
            TakeoverFence(setup).raise(redis, writer)
            disconnectAt = now + NodeTakeover.lingering
            events.append(kind: "redis", "the cluster has taken over the rooms")
            setup.logger.notice("the cluster has taken over the rooms")
        }
        unconfirmed += inboxes.indices.count
        inboxes.post(
            .call { [self] runtime in
                runtime.broker.hub.follow(route)
                if let work = runtime.broker.hub.collectTakeoverWork() { carry(work) }
                // Inboxes are FIFO, so this confirmation arrives after the hub's last requests.
                inboxes.post(.call { [self] _ in unconfirmed -= 1 }, to: 0)
            }
        )
    }

    /// Forwards a hub's requests and outcomes to shard 0. Called on the hub's loop.
    func carry(_ work: TakeoverWork) {
        inboxes.post(
            .call { [self] _ in
                if !work.requests.isEmpty { redis?.receive(work.requests) }
                for (number, result) in work.outcomes { parts.removeValue(forKey: number)?(result) }
            },
            to: 0
        )
    }

    // MARK: For other threads

    private func onLoop<Value: Sendable>(
        _ body: @escaping @Sendable (ShardRuntime, CheckedContinuation<Value, Never>) -> Void
    ) async -> Value {
        await withCheckedContinuation { continuation in inboxes.post(.call { body($0, continuation) }, to: 0) }
    }

    /// Nil once the cluster serves the rooms.
    func record() async -> Takeover? { await onLoop { [self] in $1.resume(returning: records.takeover) } }

    /// Nil unless the rooms are in Redis.
    func bridge() async -> RedisBridge? {
        await onLoop { [self] in $1.resume(returning: announcedRoute == .cluster ? nil : redis) }
    }

    /// Replaces the record, if it still is `expected`.
    func replace(_ expected: Takeover, by wanted: Takeover?) async -> NodeRecords.Outcome {
        await onLoop { [self] runtime, continuation in
            guard records.takeover == expected else { return continuation.resume(returning: .outdated) }
            records.change(takeover: wanted, by: runtime) { continuation.resume(returning: $0) }
        }
    }

    /// Writes encoded parts of rooms to the cluster's log, and returns their outcomes in the same order.
    func store(_ list: [(room: RoomName, part: [UInt8])]) async -> [Result<PublishOutcome, RequestError>] {
        let (outcomes, continuation) = AsyncStream.makeStream(of: (Int, Result<PublishOutcome, RequestError>).self)
        inboxes.post(
            .call { [self] runtime in
                for (row, item) in list.enumerated() {
                    lastPart += 1
                    parts[lastPart] = { continuation.yield((row, $0)) }
                    runtime.broker.hub.store(part: item.part, of: item.room, number: lastPart)
                }
            },
            to: 0
        )
        var results = [Result<PublishOutcome, RequestError>](repeating: .failure(.timeout), count: list.count)
        for await (row, result) in outcomes.prefix(list.count) { results[row] = result }
        return results
    }

    func stop() async {
        let redis: RedisBridge? = await onLoop { [self] in $1.resume(returning: self.redis) }
        await redis?.stop()
    }
}
