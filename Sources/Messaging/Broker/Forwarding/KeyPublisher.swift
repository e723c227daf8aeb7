import Hubs
import JSON
import Keys
import Primitives
import Rooms

/// Publishes the best-effort messages of scripts and key events. `MessageForwarder` sends those for stored rooms.
///
/// In both cases, the reply to a script or transaction waits here until the owners of the rooms have its messages. They
/// may be on other shards or nodes, where the client's next PUBLISH could arrive first.
struct KeyPublisher {
    /// The outcomes of the batches that were applied together and have published.
    private struct Held {
        var deadline: Instant
        var effects: [KeyPartition.Effect] = []
        var unconfirmed = 0
        /// Their messages in the forwarding queue.
        var numbers: [UInt64] = []
        /// The replies to the PUBLISH commands of transactions.
        var answers: [(outcome: Int, offset: Int, reply: [UInt8])] = []
    }

    /// The outcome that waits for a message of the forwarding queue, and the place for the answer in its replies.
    private struct Awaited {
        var request: UInt64
        var outcome: Int
        var offset: Int?
    }

    /// Messages on the same route keep their order.
    private struct Route: Hashable {
        var partition: PartitionID
        var isStored: Bool
    }

    /// A room without an owner holds up replies no longer than this.
    private static let timeout = Interval.seconds(1)
    /// The number of a request has the key partition above these bits.
    private static let serialBits: UInt64 = 44
    private static let refusal =
        "-ERR the room has refused the message: it is keyed, or new in a partition with limits.rooms_per_partition "
        + "rooms in use\r\n"
    private static let tooLarge = "-ERR message too large: with its channel's name, it does not fit into 16 MiB\r\n"

    private let context: ShardContext
    private var held: [UInt64: Held] = [:]
    private var awaited: [UInt64: Awaited] = [:]
    private var lastRequest: UInt64

    init(_ partition: PartitionID, _ context: ShardContext) {
        self.context = context
        lastRequest = UInt64(partition.rawValue) << KeyPublisher.serialBits
    }

    static func partition(ofRequest number: UInt64) -> PartitionID { PartitionID(UInt32(number >> serialBits)) }

    static func body(of payload: [UInt8]) -> ArraySlice<UInt8> {
        let isJSON = payload.withUnsafeBytes { PayloadForm.isJSON($0) }
        return MessageBody(payload: payload[...], isJSON: isJSON).encoded()[...]
    }

    /// True for messages that no room would recognize as repeats. A new owner leaves them to its predecessor.
    static func isSentOnce(_ effect: KeyPartition.Effect) -> Bool {
        switch effect {
        case .published(let publication): publication.number == nil
        case .notified: true
        case .decided, .served, .flushed, .invalidating: false
        }
    }

    /// Publishes a key event as a best-effort message to one or two channels. Source:
    /// https://redis.io/docs/latest/develop/pubsub/keyspace-notifications/
    func announce(_ notification: KeyNotification) {
        for (channel, message) in notification.messages {
            var body = ByteWriter(capacity: message.count + 1)
            MessageBody(payload: message[...], isJSON: false).encode(into: &body)
            announce(body.bytes[...], in: context.settings.channelNames.room(of: channel))
        }
    }

    private func announce(_ body: ArraySlice<UInt8>, in room: RoomName) {
        let partition = context.settings.hub.map.partition(of: room)
        context.post(
            .request(.announce(partition, room, body: body)),
            to: context.settings.hub.map.shard(of: partition)
        )
    }

    /// Publishes the messages that are not in the forwarding queue, as if a client of this node had sent them.
    /// Returns the other effects, except for the outcomes that have to wait.
    ///
    /// - Parameter awaitsForwarding: false if the queue is left to a later owner.
    mutating func publish(_ effects: [KeyPartition.Effect], awaitsForwarding: Bool) -> [KeyPartition.Effect] {
        guard effects.contains(where: { if case .published = $0 { true } else { false } }) else { return effects }
        var others: [KeyPartition.Effect] = []
        var waiting = Held(deadline: context.now + KeyPublisher.timeout)
        var messages: [(room: RoomName, payload: [UInt8])] = []
        // The messages of a batch follow its outcome, which is first in `others` and then in `waiting`.
        var (author, heldAuthor): (Int?, Int?) = (nil, nil)
        lastRequest += 1
        for effect in effects {
            guard case .published(let publication) = effect else {
                if case .decided = effect { author = others.count }
                others.append(effect)
                continue
            }
            if publication.number == nil {
                guard let room = room(sendingOnce: publication) else { continue }
                messages.append((room, publication.payload))
            } else if !awaitsForwarding {
                continue
            }
            if let position = author.take() {
                heldAuthor = waiting.effects.count
                waiting.effects.append(others.remove(at: position))
                let row = others[position...].firstIndex { if case .invalidating = $0 { true } else { false } }
                if let row { waiting.effects.append(others.remove(at: row)) }
            }
            if let number = publication.number, let heldAuthor {
                waiting.numbers.append(number)
                awaited[number] = Awaited(request: lastRequest, outcome: heldAuthor, offset: publication.replyOffset)
            }
        }
        waiting.unconfirmed = waiting.numbers.count + send(messages, RequestToken(session: .node, command: lastRequest))
        if !waiting.effects.isEmpty { held[lastRequest] = waiting }
        return others
    }

    /// Returns nil if the message needs no request.
    private func room(sendingOnce publication: KeyPublication) -> RoomName? {
        let room = context.settings.channelNames.room(of: publication.channel)
        guard !context.hub.keyedRooms.contains(room) else {
            context.counters.publishesRefused += 1
            return nil
        }
        guard !context.acceptsWrites, !context.hub.stores(room) else {
            return room
        }
        // The script was accepted before a hand-over began, after which the hub refuses clients' messages.
        announce(KeyPublisher.body(of: publication.payload), in: room)
        return nil
    }

    /// Sends the messages like PUBLISH, so that a full in-flight budget accepts them. If it is overdrawn, only the
    /// last one of each route is sent that way, which still delays the reply. Returns the number of answers to come.
    private func send(_ messages: [(room: RoomName, payload: [UInt8])], _ token: RequestToken) -> Int {
        let routes = messages.map {
            Route(partition: context.settings.hub.map.partition(of: $0.room), isStored: context.hub.stores($0.room))
        }
        let last = Dictionary(zip(routes, routes.indices), uniquingKeysWith: max)
        let keepsAll = !context.hub.inFlight.isOverdrawn
        for (position, (room, payload)) in messages.enumerated() {
            let body = KeyPublisher.body(of: payload)
            if keepsAll || last[routes[position]] == position {
                context.hub.publishCounted(token, PlainMessage(room: room, body: body))
            } else {
                context.hub.publish(.nobody, room: room, body: body)
            }
        }
        return keepsAll ? messages.count : last.count
    }

    /// A message of the request is published, or has failed. Returns the outcomes if they need not wait any longer.
    mutating func confirm(_ request: UInt64) -> [KeyPartition.Effect]? {
        held[request]?.unconfirmed -= 1
        return held[request]?.unconfirmed == 0 ? take(request) : nil
    }

    /// The same for a message of the forwarding queue. A failure means that it will never be stored.
    mutating func confirm(message number: UInt64, _ result: Result<Int, RequestError>) -> [KeyPartition.Effect]? {
        guard let message = awaited.removeValue(forKey: number) else { return nil }
        if let offset = message.offset {
            let reply =
                switch result {
                case .success(let receivers): ":\(receivers)\r\n"
                case .failure(.tooLong): KeyPublisher.tooLarge
                case .failure: KeyPublisher.refusal
                }
            held[message.request]?.answers.append((message.outcome, offset, Array(reply.utf8)))
        }
        return confirm(message.request)
    }

    mutating func takeOverdue(at now: Instant) -> [KeyPartition.Effect] {
        guard !held.isEmpty else { return [] }
        let overdue = held.filter { $0.value.deadline <= now }.keys.sorted()
        return overdue.flatMap { take($0) }
    }

    private mutating func take(_ request: UInt64) -> [KeyPartition.Effect] {
        guard let waiting = held.removeValue(forKey: request) else { return [] }
        for number in waiting.numbers { awaited[number] = nil }
        guard !waiting.answers.isEmpty else { return waiting.effects }
        var effects = waiting.effects
        for (row, answers) in Dictionary(grouping: waiting.answers, by: { $0.outcome }) {
            guard case .decided(let relay, let sequence, .replied(let replies)) = effects[row] else { continue }
            var (answered, copied): ([UInt8], Int) = ([], 0)
            for (_, offset, reply) in answers.sorted(by: { $0.offset < $1.offset }) {
                assert(replies[offset...].starts(with: KeyPublication.placeholder), "the replies are unchanged")
                answered += replies[copied..<offset]
                answered += reply
                copied = offset + KeyPublication.placeholder.count
            }
            answered += replies[copied...]
            effects[row] = .decided(relay: relay, sequence: sequence, .replied(answered))
        }
        return effects
    }

    /// The ownership has ended. Relays get the outcomes from the next owner.
    mutating func dropAll() { (held, awaited) = ([:], [:]) }
}
