import EventLoops
import Hubs
import Keys
import Primitives
import RESPServer
import Rooms

/// A broker of one node and one shard: key partitions without a log, channels without a cluster. Answers come at the
/// end of the tick, as from the real one. Confined to its shard's loop.
package final class LocalRESPBroker: RESPBroker, @unchecked Sendable {
    private struct Room {
        var id: HubRoomID
        var name: RoomName
        var subscribers: [UInt32] = []
    }

    package let keyPartitions: Int
    package let replyMemory = ReplyMemory(limit: 1 << 30)
    private let loop: Shard
    private let relay = RelayID(rawValue: 1)
    private var partitions: [KeyPartition]
    private var index: LogIndex = 0
    private var sequence: [UInt64]
    private var lastTicket: UInt64 = 0
    private var chance = Xoshiro256(seed: 42)

    private var generations: [UInt32] = []
    private var freeSlots: [UInt32] = []
    private var sessionsMax = 20_000
    private var rooms: [RoomName: Int] = [:]
    private var table: [Room] = []
    private var patterns: [(glob: Glob, count: Int)] = []
    package var directives: [EdgeDirective] = []
    /// If set, requests fail with this error instead of being executed.
    package var failure: RequestError?
    /// Answers are withheld until `release`.
    package var isHolding = false
    /// The number of up-to-date replicas, excluding the owner.
    package var replicas = 0
    /// The key partitions for which a handover was requested.
    package private(set) var handedOver: [Int] = []
    private var heldBack: [EdgeDirective] = []
    private var nextExpiry: UInt64 = 0
    /// The request whose batch is being applied.
    private var author: RequestToken?
    package var featureLevel = KeyCommands.all.newestLevel

    package init(loop: Shard, keyPartitions: Int = 1) {
        self.loop = loop
        self.keyPartitions = keyPartitions
        partitions = (0..<keyPartitions).map {
            KeyPartition(partition: PartitionID(UInt32($0)), share: KeyShare(partition: $0, of: keyPartitions))
        }
        sequence = Array(repeating: 0, count: keyPartitions)
        for partition in 0..<keyPartitions {
            apply(partition) {
                $0.begin(seed: 7)
                $0.level(KeyCommands.all.newestLevel)
            }
        }
    }

    /// Called every tick.
    package func tick(_ wall: Timestamp) {
        guard wall >= nextExpiry else { return }
        nextExpiry = wall + 100
        for partition in 0..<keyPartitions where partitions[partition].isDue(wall) { apply(partition) { $0.expire() } }
        loop.setNeeds(.step)
    }

    package func release() {
        isHolding = false
        release(heldBack.count)
    }

    /// Releases the oldest answers, and keeps withholding new ones.
    package func release(_ count: Int) {
        directives += heldBack.prefix(count)
        heldBack.removeFirst(count)
        loop.setNeeds(.step)
    }

    package var heldCount: Int { heldBack.count }

    package func takeDirectives() -> [EdgeDirective] {
        defer { directives = [] }
        return directives
    }

    private func answer(_ directive: EdgeDirective) {
        if isHolding { heldBack.append(directive) } else { directives.append(directive) }
    }

    // MARK: Sessions

    package var knowsCluster: Bool { true }
    package var memory = MemoryPressure.normal
    package var defersInputAfter = Instant.distantFuture

    package func openSession() -> SessionID? {
        if let slot = freeSlots.popLast() {
            generations[Int(slot)] &+= 1
            return SessionID(slot: slot, generation: generations[Int(slot)])
        }
        guard generations.count < sessionsMax else { return nil }
        generations.append(0)
        return SessionID(slot: UInt32(generations.count - 1), generation: 0)
    }

    package func closeSession(_ session: SessionID) {
        for row in table.indices { table[row].subscribers.removeAll { $0 == session.slot } }
        freeSlots.append(session.slot)
    }

    package func bound(sessions: Int) { sessionsMax = sessions }

    // MARK: Keys

    @discardableResult
    private func apply(_ partition: Int, _ write: (inout KeyEntryWriter) -> Void) -> KeyOutcome? {
        var writer = KeyEntryWriter(timestamp: WallClock.now(), randomSeed: chance.next())
        write(&writer)
        index += 1
        var effects: [KeyPartition.Effect] = []
        do {
            try partitions[partition].apply(index: index, data: writer.bytes, into: &effects)
        } catch {
            preconditionFailure("a batch of our own: \(error)")
        }
        // Never withheld, so it may overtake the replies to earlier commands.
        if let changes = partitions[partition].takeChanges() { directives.append(.keysChanged(changes, by: author)) }
        var outcome: KeyOutcome?
        for effect in effects {
            switch effect {
            case .decided(_, _, let decided): outcome = decided
            case .served(_, let ticket, let reply): answer(.served(ticket: ticket, reply: reply))
            case .flushed, .invalidating: break
            case .notified(let notification): notify(notification, partition)
            case .published(let publication):
                let body = MessageBody(payload: publication.payload[...], isJSON: false).encoded()
                _ = publish(RoomName(publication.channel), body[...])
            }
        }
        return outcome
    }

    private func applyBatch(_ partition: Int, _ batch: [UInt8]) -> KeyOutcome {
        sequence[partition] += 1
        let number = sequence[partition]
        return apply(partition) { $0.batch(relay: relay, sequence: number, acknowledgedBelow: number, batch[...]) }
            ?? .unknown
    }

    package func execute(_ token: RequestToken, keyPartition: Int, batch slice: ArraySlice<UInt8>, isReadOnly: Bool) {
        let batch = Array(slice)
        if let failure { return answer(.keys(token, .failure(failure))) }
        guard isReadOnly else {
            author = token
            let before = directives.count
            let outcome = applyBatch(keyPartition, batch)
            author = nil
            // The changes of the batch are reported before its result.
            var mark = before
            if directives.count > before, case .keysChanged = directives[before] { mark += 1 }
            // As with the real broker, the batch's own result comes before the replies to the clients that it unblocks.
            if isHolding {
                answer(.keys(token, .success(outcome)))
            } else {
                directives.insert(.keys(token, .success(outcome)), at: mark)
            }
            return
        }
        switch batch.first {
        case KeyBatch.Kind.replicas.rawValue:
            return answer(.keys(token, .success(.replied(Array(":\(replicas)\r\n".utf8)))))
        case KeyBatch.Kind.handOver.rawValue:
            handedOver.append(keyPartition)
            return answer(.keys(token, .success(.replied(Array(":\(replicas > 0 ? 1 : 0)\r\n".utf8)))))
        default: break
        }
        let wall = WallClock.now()
        let outcome = batch.withUnsafeBytes { try? partitions[keyPartition].read($0, from: relay, now: wall) }
        guard let outcome else { preconditionFailure("a locally built batch must have an outcome") }
        answer(.keys(token, .success(outcome)))
    }

    /// Reads synchronously, like the real broker when this node has the only replica. Disabled with several partitions,
    /// so that both paths are tested.
    package func read(
        keyPartition: Int,
        batch: UnsafeRawBufferPointer,
        isNearby: Bool,
        into replies: inout OutputBuffer
    ) -> Bool {
        guard keyPartitions == 1, failure == nil, !isHolding,
            case .replied(let bytes)? = try? partitions[keyPartition].read(batch, from: relay, now: WallClock.now())
        else { return false }
        replies.append(bytes)
        return true
    }

    package func readNearby(_ token: RequestToken, keyPartition: Int, batch: ArraySlice<UInt8>) {
        execute(token, keyPartition: keyPartition, batch: batch, isReadOnly: true)
    }

    /// The same for batches that write.
    package func write(keyPartition: Int, batch: ArraySlice<UInt8>) -> KeyOutcome? {
        guard keyPartitions == 1, failure == nil, !isHolding, directives.isEmpty, !partitions[0].gathersChanges else {
            return nil
        }
        return applyBatch(keyPartition, Array(batch))
    }

    package var hasWork: Bool { !directives.isEmpty }

    package func trackKeys(_ isOn: Bool) {
        for partition in partitions.indices { partitions[partition].gathersChanges = isOn }
    }

    package func nextTicket() -> UInt64 {
        lastTicket += 1
        return lastTicket
    }

    package func cancel(ticket: UInt64, keyPartition: Int) {
        var batch = KeyBatch(kind: .cancel)
        batch.tickets = [ticket]
        _ = applyBatch(keyPartition, batch.encoded())
    }

    package func unblock(_ token: RequestToken, ticket: UInt64, keyPartition: Int, error: [UInt8]) {
        var batch = KeyBatch(kind: .unblock)
        batch.tickets = [ticket]
        batch.error = error
        answer(.keys(token, .success(applyBatch(keyPartition, batch.encoded()))))
    }

    private func notify(_ notification: KeyNotification, _ partition: Int) {
        let kinds = partitions[partition].keyspace.configuration.notifications
        let event = Array(notification.event.utf8)
        if kinds.contains(.keyspace) {
            let channel = Array("__keyspace@\(notification.database)__:".utf8) + notification.key
            _ = publish(RoomName(channel), MessageBody(payload: event[...], isJSON: false).encoded()[...])
        }
        if kinds.contains(.keyevent) {
            let channel = Array("__keyevent@\(notification.database)__:".utf8) + event
            _ = publish(RoomName(channel), MessageBody(payload: notification.key[...], isJSON: false).encoded()[...])
        }
    }

    // MARK: Channels

    private func publish(_ room: RoomName, _ body: ArraySlice<UInt8>) -> Int {
        let publication = Publication(offset: 0, timestamp: WallClock.now(), body: body)
        var count = 0
        if let row = rooms[room], !table[row].subscribers.isEmpty {
            count += table[row].subscribers.count
            directives.append(.broadcast(table[row].id, publication))
        }
        let matching = ChannelName.isReserved(room.bytes) ? [] : patterns.filter { $0.glob.matches(room.bytes) }
        if !matching.isEmpty {
            count += matching.reduce(0) { $0 + $1.count }
            directives.append(.patternMessage(room, publication))
        }
        return count
    }

    package func forwardsFromKeys(to room: RoomName) -> Bool { false }

    package func publishCounted(_ token: RequestToken, _ message: PlainMessage) -> Int? {
        if let failure {
            answer(.received(token, .failure(failure)))
        } else {
            answer(.received(token, .success(publish(message.room, message.body))))
        }
        return nil
    }

    package func subscribe(_ token: RequestToken, room: RoomName, options: SubscribeOptions) {
        // A hub retries a subscription without a timeout until it succeeds.
        if let failure, options.timeout != .endless { return answer(.subscribed(token, room, .failure(failure))) }
        let row: Int
        if let known = rooms[room] {
            row = known
        } else {
            row = freeRow ?? table.count
            rooms[room] = row
            if row < table.count {
                rooms[table[row].name] = nil
                table[row].name = room
            } else {
                table.append(Room(id: HubRoomID(row), name: room))
            }
        }
        table[row].subscribers.append(token.session.slot)
        let result = SubscribeResult(room: table[row].id, isStored: false, epoch: 1, offset: 0)
        answer(.subscribed(token, room, .success(result)))
    }

    /// As with the real broker, the id of a room without subscribers is reused, though not while a directive in flight
    /// may refer to it.
    private var freeRow: Int? {
        directives.isEmpty && heldBack.isEmpty ? table.firstIndex { $0.subscribers.isEmpty } : nil
    }

    package func unsubscribe(_ session: SessionID, room: RoomName) -> Bool {
        guard let row = rooms[room], let place = table[row].subscribers.firstIndex(of: session.slot) else {
            return false
        }
        table[row].subscribers.remove(at: place)
        return true
    }

    package func subscribePattern(_ token: RequestToken, pattern: Glob) -> Bool {
        if let row = patterns.firstIndex(where: { $0.glob == pattern }) {
            patterns[row].count += 1
        } else {
            patterns.append((pattern, 1))
        }
        answer(.patternSubscribed(token, pattern))
        return true
    }

    package func unsubscribePattern(_ pattern: Glob) {
        guard let row = patterns.firstIndex(where: { $0.glob == pattern }) else { return }
        patterns[row].count -= 1
        if patterns[row].count == 0 { patterns.remove(at: row) }
    }

    package func channels(_ token: RequestToken, query: ChannelQuery) {
        if let failure { return answer(.channels(token, .failure(failure))) }
        let reply: ChannelReply
        switch query {
        case .names(let pattern):
            let live = table.filter { !$0.subscribers.isEmpty && pattern?.matches($0.name.bytes) ?? true }
            reply = .names(live.map(\.name))
        case .counts(let names):
            reply = .counts(names.map { name in rooms[name].map { UInt64(table[$0].subscribers.count) } ?? 0 })
        case .patterns: reply = .patterns(patterns.map(\.glob))
        case .scheduled, .table, .unread: preconditionFailure("Redis clients do not ask this")
        }
        answer(.channels(token, .success(reply)))
    }

    package func liveSubscribers(of room: HubRoomID) -> [UInt32] { table[Int(room)].subscribers }
    package func roomName(of room: HubRoomID) -> RoomName { table[Int(room)].name }

    /// The number of commands that are still blocked.
    package var waiterCount: Int { partitions.reduce(0) { $0 + $1.keyspace.waiterCount } }
    /// The number of subscriptions across all sessions.
    package var subscriptionCount: Int {
        table.reduce(0) { $0 + $1.subscribers.count } + patterns.reduce(0) { $0 + $1.count }
    }

    /// Simulates a publish on another node.
    package func publishFromElsewhere(_ room: RoomName, _ payload: [UInt8], isJSON: Bool) {
        _ = publish(room, MessageBody(payload: payload[...], isJSON: isJSON).encoded()[...])
        loop.setNeeds(.step)
    }
}
