import ClientProtocol
import Hubs
import Keys
import Primitives
import Rooms

/// Publishes the messages that commands on keys cause: those of scripts, and keyspace notifications.
///
/// The reply to a script waits until the owners of the rooms have its messages. They may be on other shards or nodes,
/// where the client's next PUBLISH could arrive first.
struct KeyPublisher {
    /// The outcomes of the batches that were applied together and have published.
    private struct Held {
        var outcomes: [KeyPartition.Effect]
        var unconfirmed: Int
        var deadline: Instant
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

    private let context: ShardContext
    private var held: [UInt64: Held] = [:]
    private var lastRequest: UInt64

    init(_ partition: PartitionID, _ context: ShardContext) {
        self.context = context
        lastRequest = UInt64(partition.rawValue) << KeyPublisher.serialBits
    }

    static func partition(ofRequest number: UInt64) -> PartitionID { PartitionID(UInt32(number >> serialBits)) }

    /// Publishes a key event as a best-effort message to one or two channels. Source:
    /// https://redis.io/docs/latest/develop/pubsub/keyspace-notifications/
    func announce(_ notification: KeyNotification) {
        for (channel, message) in notification.messages {
            let name = context.settings.channelNames.room(of: channel)
            let partition = context.settings.hub.map.partition(of: name)
            var body = ByteWriter(capacity: message.count + 1)
            MessageBody(payload: message[...], isJSON: false).encode(into: &body)
            context.post(
                .request(.announce(partition, name, body: body.bytes[...])),
                to: context.settings.hub.map.shard(of: partition)
            )
        }
    }

    /// Publishes the messages of scripts, as if a client of this node had sent them. Returns the other effects, except
    /// for the outcomes of these scripts.
    mutating func publish(_ effects: [KeyPartition.Effect]) -> [KeyPartition.Effect] {
        guard effects.contains(where: { if case .published = $0 { true } else { false } }) else { return effects }
        var (others, outcomes): ([KeyPartition.Effect], [KeyPartition.Effect]) = ([], [])
        var messages: [(room: RoomName, payload: [UInt8])] = []
        // The messages of a batch follow its outcome.
        var author: Int?
        for effect in effects {
            guard case .published(let publication) = effect else {
                if case .decided = effect { author = others.count }
                others.append(effect)
                continue
            }
            let room = context.settings.channelNames.room(of: publication.channel)
            guard !context.settings.hub.keyedRooms.contains(room) else {
                context.counters.publishesRefused += 1
                continue
            }
            messages.append((room, publication.payload))
            if let position = author.take() { outcomes.append(others.remove(at: position)) }
        }
        lastRequest += 1
        let count = send(messages, RequestToken(session: .node, command: lastRequest))
        if !outcomes.isEmpty {
            let deadline = context.now + KeyPublisher.timeout
            held[lastRequest] = Held(outcomes: outcomes, unconfirmed: count, deadline: deadline)
        }
        return others
    }

    /// Sends the messages like PUBLISH, so that a full backlog accepts them. If it is overdrawn, only the last one of
    /// each route is sent that way, which still delays the reply. Returns the number of answers to come.
    private func send(_ messages: [(room: RoomName, payload: [UInt8])], _ token: RequestToken) -> Int {
        let routes = messages.map {
            Route(partition: context.settings.hub.map.partition(of: $0.room), isStored: context.hub.stores($0.room))
        }
        let last = Dictionary(zip(routes, routes.indices), uniquingKeysWith: max)
        let keepsAll = !context.hub.backlog.isOverdrawn
        for (position, (room, payload)) in messages.enumerated() {
            let isJSON = payload.withUnsafeBytes { PayloadForm.isJSON($0) }
            let body = MessageBody(payload: payload[...], isJSON: isJSON).encoded()[...]
            if keepsAll || last[routes[position]] == position {
                context.hub.publishCounted(token, room: room, body: body)
            } else {
                context.hub.publish(.nobody, room: room, body: body)
            }
        }
        return keepsAll ? messages.count : last.count
    }

    /// A message of the request is published, or has failed. Returns the outcomes that need not wait any longer.
    mutating func confirm(_ request: UInt64) -> [KeyPartition.Effect] {
        held[request]?.unconfirmed -= 1
        guard held[request]?.unconfirmed == 0 else { return [] }
        return held.removeValue(forKey: request)?.outcomes ?? []
    }

    mutating func takeOverdue() -> [KeyPartition.Effect] {
        guard !held.isEmpty else { return [] }
        let overdue = held.filter { $0.value.deadline <= context.now }.keys.sorted()
        return overdue.flatMap { held.removeValue(forKey: $0)?.outcomes ?? [] }
    }

    /// The ownership has ended. Relays get the outcomes from the next owner.
    mutating func dropAll() { held = [:] }
}
