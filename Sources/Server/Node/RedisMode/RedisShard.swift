import EventLoops
import Gateway
import Hubs
import NIOCore
import NodeLimits
import Primitives
import RedisAdapter
import RedisBackplane
import Sessions

/// One shard of a node in Redis mode: a hub whose rooms are in Redis.
///
/// Confined to the shard's loop, except for `inbox`, which takes messages from any thread. It lives as long as its
/// loop.
final class RedisShard: @unchecked Sendable {
    enum Message: Sendable {
        case hub(HubMessage)
        case call(@Sendable (RedisShard) -> Void)
    }

    let shard: Shard
    let hub: Hub
    let gateway: GatewayShard
    let inbox: Inbox<Message>
    private var descriptors: DescriptorReserve
    /// Messages from Redis since the hub's last turn.
    private var told: [HubMessage] = []
    private var hold = RevocationHold(at: MonotonicClock.now())
    /// Both are nil until the node has started.
    private var revocations: RedisRevocations?
    private var adapter: RedisAdapter?

    /// Can be called on any thread. Everything else happens on the loop, beginning with `start`.
    init(shard: Shard, hub: Hub, gateway configuration: GatewayConfiguration, descriptors: DescriptorReserve) {
        self.shard = shard
        self.hub = hub
        self.descriptors = descriptors
        gateway = GatewayShard(configuration: configuration, loop: shard, broker: hub)
        gateway.descriptorCeiling = descriptors.ceiling
        gateway.lastDescriptor = descriptors.last
        inbox = Inbox(shard: shard, capacity: 4 << 20)
    }

    /// Called once. `ask` takes the hub's requests.
    func start(_ ask: @escaping ([RoomRequest]) -> Void) {
        gateway.start()
        inbox.open { [self] messages in
            for message in messages {
                switch message {
                case .hub(let message): told.append(message)
                case .call(let body): body(self)
                }
            }
            shard.setNeeds(.step)
        }
        shard.atEndOfTurn(.step) { [self] in step(ask) }
        shard.startTicking()
        shard.atEveryTick { [self] now, wall in
            hub.advance(now: now, wall: wall)
            hub.tick()
            descriptors.check(gateway)
            shard.setNeeds(.step)
        }
        shard.setNeeds(.step)
    }

    /// Lets the shard notice when the node loses touch with Redis. Can be called from any thread.
    func watch(_ adapter: RedisAdapter, revocations: RedisRevocations) {
        _ = inbox.post(.call { ($0.adapter, $0.revocations) = (adapter, revocations) })
    }

    /// Passes a message from Redis to the hub. Can be called from any thread.
    func deliver(_ message: HubMessage) {
        guard shard.loop.inEventLoop else {
            // The shard is millions of messages behind, so its loop is dead, and its clients with it.
            if !inbox.post(.hub(message)) { preconditionFailure("shard \(shard.index): the inbox overflowed") }
            return
        }
        told.append(message)
        shard.setNeeds(.step)
    }

    /// Holds back messages and input until the node has read the revocations. Can be called from any thread.
    func noteReconnect() {
        if shard.loop.inEventLoop { beginHold() } else { _ = inbox.post(.call { $0.beginHold() }) }
    }

    private func beginHold() {
        guard let revocations else { return }
        let now = MonotonicClock.now()
        hold.begin(at: now)
        hub.defersInputAfter = hold.defersInputAfter
        Task { [inbox] in
            try? await revocations.refresh()
            _ = inbox.post(.call { $0.hold.noteRead(begunAt: now) })
        }
    }

    private func step(_ ask: ([RoomRequest]) -> Void) {
        let now = MonotonicClock.now()
        hub.advance(now: now, wall: WallClock.now())
        let verdict = hold.noteTurn(
            at: now,
            lastRead: revocations?.lastRead ?? now,
            hasMessages: !told.isEmpty,
            isCutOff: adapter?.isCutOff ?? false
        )
        if verdict == .hold { beginHold() }
        if verdict != .inTouch, adapter != nil { hub.noteAbsence() }
        hub.defersInputAfter = hold.defersInputAfter
        hub.budget.renewForTurn()
        defer { if hub.budget.needsTurn { shard.setNeeds(.step) } }
        for _ in 0..<16 {
            hub.beginTurn()
            var messages: [HubMessage] = []
            if !hold.isHolding { swap(&messages, &told) }
            for message in messages { hub.receive(message) }
            var directives: [EdgeDirective] = []
            swap(&directives, &hub.directives)
            for index in directives.indices {
                // A hub blames the quorum when a room's owner does not answer, but here the owner is Redis.
                guard case .subscribed(let token, let room, .failure(.noQuorum)) = directives[index] else { continue }
                directives[index] = .subscribed(token, room, .failure(.redisUnavailable))
            }
            let requests = hub.requests.map(\.request)
            hub.requests.removeAll(keepingCapacity: true)
            guard !directives.isEmpty || !requests.isEmpty else { return }
            if !requests.isEmpty { ask(requests) }
            if !directives.isEmpty { gateway.handle(directives) }
        }
        shard.setNeeds(.step)
    }
}
