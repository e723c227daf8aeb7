import Broker
import ClientProtocol
import Hubs
import JSON
import Primitives
import Rooms
import Sessions

/// The receiver of a webhook for one room or for a prefix. Until the faults end, it answers some requests slowly, with
/// an error or not at all. Its operator retries the dead letters.
final class WebhookBackend: Client {
    private struct Place: Hashable {
        var room: RoomName
        var offset: UInt64
    }

    private struct Event {
        var place: Place
        /// The epoch in its id.
        var epoch: UInt64
        var message: UInt64
    }

    private static let largeBacklog: UInt64 = 256 << 20

    private(set) var settings: RoomForwarder.Settings
    let prefix: String?
    private let rooms: [RoomName]
    private var random: Xoshiro256
    private let failuresIn16: UInt64

    /// The first event that carried each message.
    private var firstEvents: [UInt64: Event] = [:]
    /// The epochs of the events whose requests have succeeded.
    private var accepted: [Place: [UInt64]] = [:]
    /// Events that have failed alone, and may be dead letters.
    private var refused: Set<Place> = []
    /// The offset from which a room keeps its messages for the webhook, whatever its retention.
    private var heldFrom: [RoomName: UInt64] = [:]
    private var awaited: Place?

    override var state: String { awaited.map { "webhook waits for \($0.room) \($0.offset)" } ?? "" }

    override init(_ simulation: Simulation) {
        var random = simulation.clientRandom.split()
        let lasting = simulation.swarm.rooms.filter { !simulation.swarm.mayEnd($0) }
        let room = random.pick(lasting)
        let prefix = random.chance(1, in: 2) ? String(room.dropLast()) : nil
        rooms = lasting.filter { name in prefix.map { name.hasPrefix($0) } ?? (name == room) }.map { RoomName($0) }
        settings = .init(name: "backend", room: prefix == nil ? RoomName(room) : nil, attempts: random.pick([2, 125]))
        settings.batchSize = random.pick([1, 5, 100])
        settings.backlogLimit = random.pick([0, 2000, WebhookBackend.largeBacklog, WebhookBackend.largeBacklog])
        failuresIn16 = random.pick([1, 2, 5])
        self.prefix = prefix
        self.random = random
        super.init(simulation)
    }

    override func begin() {
        for node in simulation.clusters.flatMap(\.nodes) { install(on: node) }
        step()
    }

    func install(on node: SimulatedNode) {
        for shard in node.edges.indices where node.edges[shard].webhook == nil {
            let webhook = SimulatedWebhook(self, node, shard: shard)
            node.edges[shard].webhook = webhook
        }
    }

    private func step() {
        guard !isStopped else { return }
        retryDeadLetters()
        after(random.around(.seconds(1))) { [unowned self] in step() }
    }

    private func retryDeadLetters() {
        guard !refused.isEmpty, connection != nil || connect() != nil else { return }
        let room = RoomForwarder.deadLetterRoom(of: settings.name)
        request { $0.hub.publish(RequestToken(session: $1, command: 0), room: room, body: RoomForwarder.retry) }
    }

    // MARK: Requests

    func receive(_ batch: [[UInt8]], from node: SimulatedNode, _ done: @escaping (ForwardFailure?) -> Void) {
        let events = batch.compactMap(parse)
        var previous: [RoomName: UInt64] = [:]
        for event in events {
            node.cluster.log { "node \(node.id), webhook: sends \(event.place.room) \(event.place.offset)" }
            checkIdentity(of: event)
            checkOrder(at: event.place, after: previous.updateValue(event.place.offset, forKey: event.place.room))
            noteHold(of: event.place.room, at: node)
        }
        let (delay, failure) = drawAnswer()
        let answer = NodeEvent.edge(shard: 0) { [unowned self] _ in
            if failure == nil {
                for event in events { accepted[event.place, default: []].append(event.epoch) }
                simulation.sometimes.note(.webhookDelivered, events.count)
            } else if events.count == 1 {
                refused.insert(events[0].place)
            }
            done(failure)
        }
        node.cluster.schedule(node, answer, after: delay)
    }

    private func drawAnswer() -> (delay: Interval, failure: ForwardFailure?) {
        let delay = random.microseconds(100...2000)
        guard !isStopped, random.chance(failuresIn16, in: 16) else { return (delay, nil) }
        switch random.below(6) {
        case 0, 1: return (random.milliseconds(20...500), nil)
        case 2: return (.milliseconds(600), ForwardFailure("no answer", kind: .timeout))
        case 3: return (delay, ForwardFailure("busy", kind: .busy, retryAfter: random.milliseconds(0...600)))
        default: return (delay, ForwardFailure("an error", kind: random.pick([.rejected, .permanent, .other])))
        }
    }

    private func parse(_ json: [UInt8]) -> Event? {
        var members: [String: [UInt8]] = [:]
        json.withUnsafeBytes { raw in
            var scanner = JSONScanner(raw)
            guard (try? scanner.enterObject()) != nil else { return }
            while let name = try? scanner.nextMember(), let value = try? scanner.value() {
                let bytes = value.kind == .string ? scanner.text(value) : Array(raw[value.range])
                members[String(decoding: scanner.text(name), as: UTF8.self)] = bytes
            }
        }
        let (room, id) = (RoomName(members["channel"] ?? []), (members["id"] ?? []).split(separator: UInt8(ascii: "-")))
        guard rooms.contains(room), id.count == 2, members["offset"] == Array(id[1]),
            let epoch = EpochText.parse(id[0]),
            let offset = UInt64(String(decoding: id[1], as: UTF8.self))
        else {
            simulation.fail("the webhook got \(String(decoding: json, as: UTF8.self))")
            return nil
        }
        let message = messageNumber(json: members["data"] ?? [])
        return Event(place: Place(room: room, offset: offset), epoch: epoch, message: message)
    }

    // MARK: Checks

    /// Data of an earlier release gets new ids in a new epoch.
    private var idsMayChange: Bool { simulation.mayHaveLostWrites && simulation.scenario.has(.upgrade) }

    private func checkIdentity(of event: Event) {
        let (room, position) = (event.place.room, Position(epoch: event.epoch, offset: event.place.offset))
        simulation.messages.observe(event.message, in: room, at: position)
        let first = firstEvents[event.message] ?? event
        firstEvents[event.message] = first
        guard first.epoch != event.epoch, !idsMayChange else { return }
        // A publisher may have repeated it after a loss.
        if simulation.messages.messages(of: room).count(where: { $0 == event.message }) > 1 { return }
        simulation.fail("the webhook got message \(event.message) of \(room) under another id")
    }

    /// An event follows its predecessor, unless that was dealt with in an earlier request, or retention has removed it.
    ///
    /// - Parameter previous: the offset of the room's previous event in the request.
    private func checkOrder(at place: Place, after previous: UInt64?) {
        let (room, before) = (place.room, Place(room: place.room, offset: place.offset - 1))
        if let previous, previous >= place.offset {
            return simulation.fail("the webhook got \(room) \(place.offset) after \(previous)")
        }
        guard before.offset > previous ?? 0, accepted[before] == nil, !refused.contains(before),
            !simulation.mayHaveLostWrites
        else { return }
        let first = simulation.clusters.compactMap { committedState(of: room, in: $0)?.head(of: room).first }.max() ?? 0
        guard before.offset >= min(first, heldFrom[room] ?? .max) else { return }
        let kept = "the room keeps \(first) and later, with a backlog of up to \(settings.backlogLimit) bytes"
        simulation.fail("the webhook got \(room) \(place.offset) before \(before.offset), although \(kept)")
    }

    private func noteHold(of room: RoomName, at node: SimulatedNode) {
        guard heldFrom[room] == nil, let state = node.state(of: simulation.swarm.partition(of: room)),
            state.cursorDetails(settings.consumer, in: room).backlogLimit == WebhookBackend.largeBacklog
        else { return }
        heldFrom[room] = state.head(of: room).next
    }

    private func committedState(of room: RoomName, in cluster: SimulatedCluster) -> PartitionState? {
        simulation.examineLogs()
        return cluster.oracle.references[Int(cluster.swarm.partition(of: room).rawValue) + 1].state
    }

    /// Every message that a room retains or has held was accepted at least once.
    override func check(in cluster: SimulatedCluster) {
        let mayHaveLost = simulation.mayHaveLostWrites
        for room in rooms {
            guard let state = committedState(of: room, in: cluster) else { continue }
            let head = state.head(of: room)
            let inherited = idsMayChange ? .max : state.lineage(of: room).end(of: head.epoch)
            func isDone(_ offset: UInt64) -> Bool {
                let place = Place(room: room, offset: offset)
                // A dead letter can be lost while the cursor survives, because they are in different partitions.
                if mayHaveLost, refused.contains(place) { return true }
                return accepted[place]?.contains { $0 == head.epoch || offset <= inherited } ?? false
            }
            var next = mayHaveLost ? head.first : min(head.first, heldFrom[room] ?? .max)
            var nextRetry = simulation.now
            simulation.wait(.seconds(120), "the webhook gets all of \(room)") {
                while next < head.next, isDone(next) { next += 1 }
                awaited = next < head.next ? Place(room: room, offset: next) : nil
                if awaited != nil, nextRetry <= simulation.now {
                    nextRetry = simulation.now + .seconds(1)
                    retryDeadLetters()
                }
                return awaited == nil
            }
        }
    }
}
