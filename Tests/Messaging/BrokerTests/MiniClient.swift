import Broker
import Hubs
import Keys
import PeerProtocol
import Primitives
import Rooms

/// A client session on one node of a `MiniCluster`.
final class MiniClient {
    let cluster: MiniCluster
    let number: Int
    let session: SessionID
    private var nextCommand: UInt64 = 1
    private(set) var received: [String: [(offset: UInt64, text: String)]] = [:]
    private(set) var published: [UInt64: Result<PublishOutcome, RequestError>] = [:]
    private(set) var subscribed: [String: Result<SubscribeResult, RequestError>] = [:]
    private(set) var histories: [UInt64: Result<HistoryResult, RequestError>] = [:]
    private(set) var gaps: [Gap] = []
    /// Rooms that the client was told to resubscribe to.
    private(set) var resubscribed: [String] = []
    private(set) var strandings = 0
    fileprivate(set) var keys: [UInt64: Result<KeyOutcome, RequestError>] = [:]
    private(set) var tickets: Set<UInt64> = []
    fileprivate(set) var served: [UInt64: [UInt8]?] = [:]
    /// What the node's clients were told of changed keys, each with the batch that made the changes.
    var changes: [(KeyChanges, by: RequestToken?)] = []
    fileprivate(set) var counted: [UInt64: Result<Int, RequestError>] = [:]
    fileprivate(set) var patterns: [Glob] = []
    fileprivate(set) var channels: [UInt64: Result<ChannelReply, RequestError>] = [:]

    init(_ cluster: MiniCluster, on number: Int) {
        self.cluster = cluster
        self.number = number
        // Some tests send requests before the first election.
        let hub = cluster.broker(number).hub
        let knowsCluster = exchange(&hub.knowsCluster, with: true)
        session = hub.openSession()!
        hub.knowsCluster = knowsCluster
    }

    private func token() -> RequestToken {
        defer { nextCommand += 1 }
        return RequestToken(session: session, command: nextCommand)
    }

    @discardableResult
    func publish(_ room: String, _ text: String, producer: ProducerStamp? = nil, key: String = "") -> UInt64 {
        let token = token()
        cluster.broker(number).hub.publish(
            token,
            room: RoomName(room),
            body: MessageBody(payload: Array(text.utf8)[...]).encoded()[...],
            producer: producer,
            idempotencyKey: Array(key.utf8)[...]
        )
        return token.command
    }

    @discardableResult
    func perform(_ operation: RoomOperation) -> UInt64 {
        let token = token()
        cluster.broker(number).hub.perform(token, operation)
        return token.command
    }

    func subscribe(_ room: String, _ options: SubscribeOptions = SubscribeOptions()) {
        cluster.broker(number).hub.subscribe(token(), room: RoomName(room), options: options)
    }

    /// Sends a batch with one command; a blocking one gets a ticket.
    @discardableResult
    func execute(_ line: String, isReadOnly: Bool = false, waits: Bool = false, keyPartition: Int = 0) -> UInt64 {
        let token = token()
        let broker = cluster.broker(number)
        var batch = KeyBatch(kind: .commands)
        batch.items = [.command(database: 0, arguments: line.split(separator: " ").map { Array($0.utf8) })]
        if waits {
            batch.ticket = broker.nextTicket()
            tickets.insert(batch.ticket)
        }
        broker.execute(token, keyPartition: keyPartition, batch: batch.encoded(), isReadOnly: isReadOnly)
        return token.command
    }

    /// A read that the node's own replica may answer.
    func readNearby(_ line: String) -> UInt64 {
        let token = token()
        var batch = KeyBatch(kind: .commands)
        batch.items = [.command(database: 0, arguments: line.split(separator: " ").map { Array($0.utf8) })]
        cluster.broker(number).readNearby(token, keyPartition: 0, batch: batch.encoded()[...])
        return token.command
    }

    /// Asks the keys' owner to hand them over.
    func handOver() -> UInt64 {
        let token = token()
        let batch = KeyBatch(kind: .handOver).encoded()
        cluster.broker(number).execute(token, keyPartition: 0, batch: batch, isReadOnly: true)
        return token.command
    }

    /// The replies to a batch, or what became of it.
    func reply(_ command: UInt64) -> String {
        switch keys[command] {
        case .success(.replied(let bytes)): String(decoding: bytes, as: UTF8.self)
        case .success(.waits): "waits"
        case .success(.unknown): "unknown"
        case .failure(let error): "\(error)"
        case nil: "no answer"
        }
    }

    func close() { cluster.broker(number).hub.closeSession(session) }

    func unsubscribe(_ room: String) { cluster.broker(number).hub.unsubscribe(session, room: RoomName(room)) }

    func publishCounted(_ room: String, _ text: String) -> UInt64 {
        let token = token()
        let body = MessageBody(payload: Array(text.utf8)[...]).encoded()[...]
        let count = cluster.broker(number).publishCounted(token, PlainMessage(room: RoomName(room), body: body))
        if let count { counted[token.command] = .success(count) }
        return token.command
    }

    @discardableResult
    func subscribePattern(_ pattern: String) -> Bool {
        cluster.broker(number).hub.subscribePattern(token(), pattern: Glob(Array(pattern.utf8)))
    }

    func ask(_ query: ChannelQuery) -> UInt64 {
        let token = token()
        cluster.broker(number).hub.channels(token, query: query)
        return token.command
    }

    func history(_ room: String, since: Position? = nil, limit: Int, reverse: Bool = false) -> UInt64 {
        let token = token()
        cluster.broker(number).hub.history(token, room: RoomName(room), since: since, limit: limit, reverse: reverse)
        return token.command
    }

    /// Takes in what the node told its sessions since the last call. One client per node, or call it on each.
    static func deliver(_ cluster: MiniCluster, _ clients: [MiniClient]) {
        for number in Set(clients.map(\.number)) {
            guard cluster.brokers[NodeID(UInt64(number))] != nil else { continue }
            let broker = cluster.broker(number)
            let mine = clients.filter { $0.number == number }
            for (directive, live) in cluster.takeEdge(number) {
                switch directive {
                case .published(let token, let result):
                    mine.first { $0.session == token.session }?.published[token.command] = result
                case .subscribed(let token, let room, let result):
                    guard let client = mine.first(where: { $0.session == token.session }) else { continue }
                    client.subscribed[room.description] = result
                    if case .success(let answer) = result { client.take(room.description, answer.publications) }
                case .history(let token, _, let result):
                    mine.first { $0.session == token.session }?.histories[token.command] = result
                case .broadcast(let room, let publication):
                    for client in mine where live.contains(client.session.slot) {
                        client.take(broker.hub.roomName(of: room).description, [publication])
                    }
                case .publications(let session, let room, let publications):
                    mine.first { $0.session == session }?
                        .take(broker.hub.roomName(of: room).description, publications)
                case .gap(let session, _, let gap): mine.first { $0.session == session }?.gaps.append(gap)
                case .keys(let token, let result):
                    mine.first { $0.session == token.session }?.keys[token.command] = result
                case .served(let ticket, let reply):
                    for client in mine where client.tickets.contains(ticket) { client.served[ticket] = reply }
                case .keysChanged(let changes, let author):
                    for client in mine { client.changes.append((changes, author)) }
                case .received(let token, let result):
                    mine.first { $0.session == token.session }?.counted[token.command] = result
                case .patternSubscribed(let token, let pattern):
                    mine.first { $0.session == token.session }?.patterns.append(pattern)
                case .patternMessage(let room, let publication):
                    for client in mine where client.patterns.contains(where: { $0.matches(room.bytes) }) {
                        client.take("pattern " + room.description, [publication])
                    }
                case .channels(let token, let result):
                    mine.first { $0.session == token.session }?.channels[token.command] = result
                case .resubscribe(let session, let room):
                    mine.first { $0.session == session }?.resubscribed.append(room.description)
                case .stranded(let session, _): mine.first { $0.session == session }?.strandings += 1
                // See `PresenceScene`.
                case .dropped, .presenceChanged, .presenceAnswered, .roster, .prefix: break
                }
            }
        }
    }

    private func take(_ room: String, _ publications: [Publication]) {
        for publication in publications {
            let text =
                (try? MessageBody(decoding: publication.body))
                .map { String(decoding: $0.payload, as: UTF8.self) } ?? "?"
            received[room, default: []].append((publication.offset, text))
        }
    }
}
