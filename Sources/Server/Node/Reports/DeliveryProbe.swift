import Broker
import ClusterConfiguration
import EventLoops
import Hubs
import NodeData
import Primitives
import Rooms

/// Subscribes to a room at each node that owns partitions, publishes to it, and waits for the message to come back. The
/// rooms are hidden from patterns, and the messages are not stored. Confined to its shard's loop.
final class DeliveryProbe {
    struct Problem: Sendable {
        var text: String
        /// Clients would fail too. Otherwise the probe was only slow, or a limit kept it from running.
        var isLost: Bool
    }

    /// Gets the problem, or nil if all messages came back in time.
    typealias Completion = @Sendable (Problem?) -> Void

    private struct Run {
        let session: SessionID
        let deadline: Instant
        var pending: [RoomName: (owner: String, sent: Instant?)]
        var waiters: [Completion]
    }

    private static let timeout = Interval.seconds(2)
    /// Health checks need no password, so callers share a result for this long.
    private static let resultLifetime = Interval.seconds(1)

    private let broker: Broker
    private let node: NodeRuntime
    private var run: Run?
    private var last: (expires: Instant, problem: Problem?) = (.zero, nil)

    init(_ broker: Broker, _ node: NodeRuntime) {
        self.broker = broker
        self.node = node
    }

    func start(owners: [PartitionID: NodeID], _ done: @escaping Completion) {
        let now = MonotonicClock.now()
        guard now >= last.expires else { return done(last.problem) }
        guard run == nil else {
            run?.waiters.append(done)
            return
        }
        let rooms = roomsByOwner(owners)
        guard !rooms.isEmpty else { return done(Problem(text: "no partition has an owner", isLost: true)) }
        guard let session = broker.hub.openSession() else {
            let text = broker.knowsCluster ? "has reached its session limit" : "is waiting for the state of its cluster"
            return done(Problem(text: "the node \(text)", isLost: false))
        }
        run = Run(session: session, deadline: now + DeliveryProbe.timeout, pending: [:], waiters: [done])
        for (command, (owner, room)) in rooms.enumerated() {
            run?.pending[room] = (node.members.name(of: owner), nil)
            let token = RequestToken(session: session, command: UInt64(command))
            broker.hub.subscribe(token, room: room, options: SubscribeOptions(isCounted: true))
        }
    }

    /// Tries names until one hashes to a partition of each owner.
    private func roomsByOwner(_ owners: [PartitionID: NodeID]) -> [NodeID: RoomName] {
        let partitions = broker.settings.hub.map.partitions
        let wanted = Set(owners.filter { Int($0.key.rawValue) < partitions }.values).count
        var rooms: [NodeID: RoomName] = [:]
        for number in 0..<HashSlot.count {
            guard rooms.count < wanted else { break }
            let room = RoomName("\u{1}probe:\(node.identity.node):\(number)")
            if let owner = owners[broker.partition(of: room)] { rooms[owner] = room }
        }
        return rooms
    }

    func handle(_ directives: [EdgeDirective]) {
        guard let session = run?.session else { return }
        for directive in directives {
            switch directive {
            case .subscribed(let token, let room, .success) where token.session == session: publish(to: room)
            case .broadcast(let room, _), .publications(session, let room, _):
                receive(in: broker.hub.roomName(of: room))
            default: break
            }
        }
    }

    func tick(_ now: Instant) {
        guard let run, now >= run.deadline else { return }
        let owners = run.pending.values.map(\.owner).sorted().joined(separator: ", ")
        finish(Problem(text: "a probe through \(owners) did not come back", isLost: true))
    }

    /// Sent as best effort, whatever the class of the default namespace.
    private func publish(to room: RoomName) {
        run?.pending[room]?.sent = MonotonicClock.now()
        let partition = broker.partition(of: room)
        let body = MessageBody(payload: ArraySlice("{}".utf8), isJSON: true).encoded()
        let request = RoomRequest.announce(partition, room, body: body[...])
        broker.hub.requests.append((broker.settings.hub.map.shard(of: partition), request))
    }

    private func receive(in room: RoomName) {
        guard let probe = run?.pending[room], let sent = probe.sent else { return }
        run?.pending[room] = nil
        let latency = MonotonicClock.now() - sent
        if latency > node.configuration.slo.messageP95 {
            finish(Problem(text: "a probe through \(probe.owner) took \(latency.milliseconds) ms", isLost: false))
        } else if run?.pending.isEmpty == true {
            finish(nil)
        }
    }

    private func finish(_ problem: Problem?) {
        guard let finished = run.take() else { return }
        last = (MonotonicClock.now() + DeliveryProbe.resultLifetime, problem)
        broker.hub.closeSession(finished.session)
        for done in finished.waiters { done(problem) }
    }
}
