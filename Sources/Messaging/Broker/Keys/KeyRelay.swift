import Hubs
import Keys
import PeerProtocol
import Primitives
import Rooms

/// The relay of a partition of keys. It sends batches of commands to the owner as a stream, and read-only batches as
/// separate requests.
///
/// It also tracks the blocked commands (such as BLPOP) of this node's clients, which survive a change of owner.
final class KeyRelay: Relay {
    private enum Question {
        case read(batch: ArraySlice<UInt8>, hub: Int, RequestToken)
        /// Asks for the results of these blocked commands.
        case poll(batch: ArraySlice<UInt8>, tickets: [UInt64])
        /// Asks for the next part of replies that are too long for one message.
        case part(LongReplyParts, hub: Int, RequestToken)
        /// The same for the answer to a poll.
        case pollPart(LongReplyParts, tickets: [UInt64])
        /// A read whose reply no client sees. It has no effect if it fails.
        case own(batch: ArraySlice<UInt8>, done: ([UInt8]) -> Void)

        /// Repeating the request would move the keys a second time.
        var isSentOnce: Bool {
            if case .read(let batch, _, _) = self { batch.first == KeyBatch.Kind.handOver.rawValue } else { false }
        }
    }

    private var requests: OwnerRequests<Question>
    /// Nil unless `keys.replica_read_lag` is set.
    private(set) var replicaReads: ReplicaReads?

    /// The tickets of blocked commands, each with the hub that it came from.
    private var waits: [UInt64: Int] = [:]
    /// Tickets that were cancelled before the relay knew whether the command had blocked.
    private var cancelled: Set<UInt64> = []
    /// Tickets whose replies have arrived. The partition may forget them.
    private var served: [UInt64] = []
    private var nextPoll: Instant
    /// The last request of a poll. There is one poll at a time, because its answer may be long.
    private var pollToken: UInt64?
    /// Tickets whose replies were too long to be sent unasked.
    private var unfetched: Set<UInt64> = []
    /// Reads whose long replies this node had no memory for. They are sent again when it has.
    private var awaitingMemory: Set<UInt64> = []
    /// The hubs whose clients cache keys.
    private var trackingHubs = ShardSet()
    /// The shards with rooms that mirror keys.
    private var mirroringShards = ShardSet()
    private var subscribers = NodeSubscribers()
    private var isTracking: Bool { !trackingHubs.isEmpty || !mirroringShards.isEmpty }

    init(partition: PartitionID, context: ShardContext) {
        let relay = context.newRelayID()
        requests = OwnerRequests(of: relay)
        nextPoll = context.now
        super.init(partition: partition, relay: relay, context: context)
        if context.settings.replicaReadLag > .zero { replicaReads = ReplicaReads(self, context) }
    }

    // MARK: Owner

    override func ownerFound() {
        if isTracking {
            // Goes first, so that this owner reports every change after the reads that follow.
            reportTracking()
            notifyTrackingHubs(.everything)
        }
        // The partition may have forgotten this relay while its node was away, or lost the batch with an owner.
        if context.acceptsWrites { sayHello() }
        nextPoll = now
        unfetched = []
        for token in requests.tokens {
            prepareForNextOwner(token)
            send(request: token)
        }
        replicaReads?.ownerChanged()
    }

    /// Tells the partition which node and shard this stream belongs to.
    private func sayHello() {
        var batch = KeyBatch(kind: .hello)
        batch.node = context.settings.node.rawValue
        batch.shard = UInt32(context.settings.shard)
        append(batch)
        subscribers.startOver()
    }

    func note(_ changes: SubscriberChanges) {
        subscribers.note(changes)
        reportSubscribers()
    }

    /// While the partition takes no writes, changes are merged here instead of piling up in the stream.
    private func reportSubscribers() {
        guard subscribers.hasNews, owner != nil, isStreamEmpty || movingQueue != nil, context.acceptsWrites,
            !context.lacksDiskSpace(partition)
        else { return }
        for changes in subscribers.takeReports() {
            var batch = KeyBatch(kind: .subscribers)
            batch.subscribers = changes
            append(batch)
        }
    }

    override func primaryChanged() {
        super.primaryChanged()
        replicaReads?.ownerChanged()
        for ticket in waits.keys.sorted() { end(ticket, nil) }
        served = []
        cancelled = []
        sayHello()
    }

    override func ownerLost() {
        notifyTrackingHubs(.everything)
        for token in requests.tokens { prepareForNextOwner(token) }
        replicaReads?.ownerChanged()
    }

    private func prepareForNextOwner(_ token: UInt64) {
        guard let question = requests[token] else { return }
        if case .part(let parts, let hub, let client) = question {
            // The next owner does not have the replies.
            guard let batch = parts.read else { return fail(token, .timeout) }
            requests.remove(token)
            ask(.read(batch: batch, hub: hub, client))
        } else if case .pollPart = question {
            requests.remove(token)
        } else if question.isSentOnce, requests.isSent(token) {
            fail(token, .timeout)
        } else {
            requests.noteUnsent(token)
        }
    }

    override func degraded() { for token in requests.tokens { fail(token, .noQuorum) } }

    override func flush() {
        super.flush()
        replicaReads?.flush()
    }

    override func tick() {
        super.tick()
        replicaReads?.tick()
        reportSubscribers()
        if owner != nil {
            for token in requests.tokens
            where requests.isStale(token, after: context.settings.resendAfter, at: now) {
                if requests[token]?.isSentOnce == true { fail(token, .timeout) } else { requests.noteUnsent(token) }
            }
            for token in requests.tokens where !requests.isSent(token) { send(request: token) }
            if !served.isEmpty {
                append(KeyBatch(kind: .done, tickets: served))
                served.removeAll(keepingCapacity: true)
            }
            if nextPoll <= now || !unfetched.isEmpty { poll() }
        }
        if !awaitingMemory.isEmpty { awaitingMemory = awaitingMemory.filter { requests[$0] != nil } }
        for token in requests.tokens where requests.isOverdue(token, at: now) { fail(token, .timeout) }
    }

    // MARK: Batches

    /// Returns why a batch is not accepted, or nil if it is.
    func refusal(ofBatch batch: ArraySlice<UInt8>) -> RequestError? {
        if Growth.keys.isRefused(at: context.memoryPressure(on: partition)), KeyBatch.takesMemory(batch) {
            return .noMemory(.keys)
        }
        return refusal(of: batch, isPaced: true)
    }

    override func freesSpace(_ batch: ArraySlice<UInt8>) -> Bool { !KeyBatch.takesMemory(batch) }

    /// Sends a batch to the owner. Batches run in the order of these calls.
    func execute(_ batch: ArraySlice<UInt8>, hub: Int, token: RequestToken, deadline: Instant) {
        if let refusal = refusal(ofBatch: batch) { return context.answer(token, .failure(refusal), to: hub) }
        append(CommandStream.Command(bytes: batch, hub: hub, token: token, deadline: deadline))
    }

    /// Sends a batch of the relay itself, whose outcome nobody needs.
    private func append(_ batch: KeyBatch) {
        append(
            CommandStream.Command(
                bytes: batch.encoded()[...],
                hub: context.settings.shard,
                token: .nobody,
                deadline: .distantFuture,
                isAnswered: true
            )
        )
    }

    override func fail(_ command: CommandStream.Command, _ error: RequestError) {
        context.notify(.keys(command.token, .failure(error)), to: command.hub)
    }

    func receive(_ results: KeyResults) {
        guard id == results.relay else { return }
        for result in results.results { decide(result.sequence, result.outcome) }
        removeDecided()
    }

    /// Notes the outcome of a batch. The caller then calls `removeDecided`.
    func decide(_ sequence: UInt64, _ outcome: KeyOutcome) {
        noteProgress()
        replicaReads?.requireNewRound()
        if case .waits = outcome, let command = undecided(sequence) { noteWait(command) }
        if case .unknown = outcome, fetchesParts, undecided(sequence) != nil {
            let parts = LongReplyParts(LongReplies.Name(relay: id, isRead: false, number: sequence))
            guard let (token, hub, _) = decide(sequence) else { return release(parts) }
            return ask(.part(parts, hub: hub, token))
        }
        guard let (token, hub, _) = decide(sequence) else { return }
        context.answer(token, .success(outcome), to: hub)
    }

    // MARK: Reads

    /// Asks the owner to run a read-only batch.
    func read(_ batch: ArraySlice<UInt8>, hub: Int, token: RequestToken) {
        if isDegraded || requests.count >= context.settings.pendingFetches {
            return context.answer(token, .failure(isDegraded ? .noQuorum : .busy), to: hub)
        }
        ask(.read(batch: batch, hub: hub, token))
    }

    func ask(_ batch: [UInt8], done: @escaping ([UInt8]) -> Void) {
        if requests.count < context.settings.pendingFetches { ask(.own(batch: batch[...], done: done)) }
    }

    /// Sends a request to the owner as soon as there is one, and repeats it until it is answered.
    private func ask(_ question: Question) {
        let token = requests.add(question, until: now + context.settings.requestTimeout)
        switch question {
        case .poll, .pollPart: pollToken = token
        case .read, .part, .own: break
        }
        send(request: token)
    }

    private func send(request token: UInt64) {
        guard let question = requests[token], owner != nil else { return }
        // The next tick tries again.
        if case .read(let batch, _, _) = question, batch.count >= PeerMessage.bulkBytes, isLinkFull { return }
        if !awaitingMemory.isEmpty, awaitingMemory.contains(token), !hasMemoryForReads { return }
        let request: ArraySlice<UInt8>
        switch question {
        case .read(let batch, _, _), .poll(let batch, _), .own(let batch, _): request = batch
        case .part(let parts, _, _), .pollPart(let parts, _):
            guard parts.reserve(in: context.replyMemory) else { return }
            request = parts.request
        }
        requests.noteSent(token, at: now)
        sendToOwner(request, token)
    }

    private func sendToOwner(_ batch: ArraySlice<UInt8>, _ token: UInt64) {
        guard let owner else { return }
        context.send(.keyRead(KeyRead(partition: partition, token: token, relay: id, batch: batch)), to: owner)
    }

    /// Lets the owner free replies that were fetched, or that nobody waits for. Its writes may wait for that memory.
    /// No request has this token, so the answer is ignored.
    private func release(_ parts: LongReplyParts) { sendToOwner(parts.release, .max) }

    func receive(_ reply: KeyReadReply, from node: NodeID) {
        guard owner == node, let question = requests[reply.token] else { return }
        if case .notOwner = reply.status {
            switch question {
            case .part, .pollPart: return prepareForNextOwner(reply.token)
            case .read, .poll, .own: return requests.noteUnsent(reply.token)
            }
        }
        // The owner or its link is overloaded at the moment. Redis clients expect to wait rather than to be refused.
        if case .busy = reply.status { return requests.noteUnsent(reply.token) }
        if case .read = question, case .ok(let outcome) = reply.status, outcome.byteCount > ReplyAllowance.shortBytes,
            fetchesParts, !hasMemoryForReads
        {
            awaitingMemory.insert(reply.token)
            return requests.noteUnsent(reply.token)
        }
        requests.remove(reply.token)
        if case .read = question { replicaReads?.requireNewRound() }
        switch (question, reply.status) {
        case (.read(let batch, let hub, let token), .ok(.unknown)) where fetchesParts:
            let name = LongReplies.Name(relay: id, isRead: true, number: reply.token)
            ask(.part(LongReplyParts(name, read: batch), hub: hub, token))
        case (.read(_, let hub, let token), .ok(let outcome)): context.answer(token, .success(outcome), to: hub)
        case (.read(_, let hub, let token), _): context.answer(token, .failure(.busy), to: hub)
        case (.part(let parts, let hub, let token), .ok(.replied(let bytes))):
            guard parts.add(bytes) else { return ask(.part(parts, hub: hub, token)) }
            release(parts)
            context.answer(token, .success(.replied(parts.bytes)), to: hub)
        case (.part(_, let hub, let token), _): context.answer(token, .success(.unknown), to: hub)
        case (.poll(_, let tickets), .ok(.replied(let bytes))): polled(tickets, bytes)
        case (.poll(_, let tickets), .ok(.unknown)) where fetchesParts:
            let name = LongReplies.Name(relay: id, isRead: true, number: reply.token)
            ask(.pollPart(LongReplyParts(name), tickets: tickets))
        case (.pollPart(let parts, let tickets), .ok(.replied(let bytes))):
            guard parts.add(bytes) else { return ask(.pollPart(parts, tickets: tickets)) }
            release(parts)
            polled(tickets, parts.bytes)
        case (.own(_, let done), .ok(.replied(let bytes))): done(bytes)
        case (.poll, _), (.pollPart, _), (.own, _): break
        }
    }

    private func fail(_ token: UInt64, _ error: RequestError) {
        guard let question = requests[token] else { return }
        requests.remove(token)
        switch question {
        case .read(_, let hub, let client): context.answer(client, .failure(error), to: hub)
        case .part(let parts, let hub, let client):
            release(parts)
            // The command was executed, even though its reply is lost.
            context.answer(client, parts.read == nil ? .success(.unknown) : .failure(error), to: hub)
        case .poll, .pollPart, .own: break
        }
    }

    /// True if an outcome that is unknown here may still be known to the owner.
    private var fetchesParts: Bool { owner != context.settings.node }
    private var hasMemoryForReads: Bool { context.replyMemory.mayFetch(forRead: true) }

    // MARK: Clients that cache keys

    /// Notes whether clients of a hub cache keys. The hub is then told of all changes (`keysChanged`), and that every
    /// key may have changed whenever some changes may have been missed.
    func track(hub: Int, _ isOn: Bool) {
        changeTracking(\.trackingHubs, hub, isOn)
    }

    /// The same for a shard's mirrors.
    func mirror(at shard: Int, _ isOn: Bool) { changeTracking(\.mirroringShards, shard, isOn) }

    private func changeTracking(_ set: ReferenceWritableKeyPath<KeyRelay, ShardSet>, _ shard: Int, _ isOn: Bool) {
        let wasTracking = isTracking
        if isOn { self[keyPath: set].insert(shard) } else { self[keyPath: set].remove(shard) }
        if wasTracking != isTracking { reportTracking() }
    }

    private func reportTracking() {
        // No invalidation will come for the writes that the owner has applied so far.
        replicaReads?.requireNewRound()
        if let owner { context.send(.trackKeys(partition, isOn: isTracking), to: owner) }
    }

    /// A former owner's late message is not ignored, because a needless invalidation does no harm.
    func receive(_ changed: KeysChanged) {
        replicaReads?.requireNewRound()
        notifyTrackingHubs(
            changed.changes,
            by: changed.author.flatMap { $0.relay == id ? undecided($0.sequence) : nil }
        )
    }

    /// Uses the same path as replies, so that invalidations and replies stay in order.
    private func notifyTrackingHubs(_ changes: KeyChanges, by author: CommandStream.Command? = nil) {
        for hub in trackingHubs {
            // Another hub would mistake the token for one of its own.
            context.answer(.keysChanged(changes, by: author?.hub == hub ? author?.token : nil), to: hub)
        }
        for shard in mirroringShards {
            context.post(.keysChanged(changes), to: shard)
        }
    }

    // MARK: Blocked commands

    /// Notes the ticket of a batch whose last command has blocked.
    private func noteWait(_ command: CommandStream.Command) {
        let batch = command.bytes.withUnsafeBytes { try? KeyBatch(decoding: $0) }
        assert(batch.map { $0.ticket != 0 } ?? false, "a command without a ticket has blocked")
        guard let ticket = batch?.ticket, cancelled.remove(ticket) == nil else { return }
        waits[ticket] = command.hub
    }

    func receive(_ message: KeyServed) {
        guard id == message.relay else { return }
        for reply in message.replies {
            if reply.bytes.isEmpty { unfetched.insert(reply.ticket) } else { end(reply.ticket, reply.bytes) }
        }
        if !unfetched.isEmpty { poll() }
    }

    private func end(_ ticket: UInt64, _ reply: [UInt8]?) {
        guard let hub = waits.removeValue(forKey: ticket) else { return }
        served.append(ticket)
        replicaReads?.requireNewRound()
        context.notify(.served(ticket: ticket, reply: reply), to: hub)
    }

    /// The connection of the blocked command is closed.
    func cancel(ticket: UInt64) {
        // On a standby, nothing blocks and the stream does not drain.
        guard context.control.region?.isSource != false else { return }
        if waits.removeValue(forKey: ticket) == nil { cancelled.insert(ticket) }
        // Sent after the batch that may block, so that the command ends in either case.
        append(KeyBatch(kind: .cancel, tickets: [ticket]))
    }

    /// Asks for the replies that wait to be fetched. If there are none, asks for the results of all blocked commands,
    /// because an answer may have been lost with its owner.
    private func poll() {
        if let pollToken, requests[pollToken] != nil { return }
        unfetched = unfetched.filter { waits[$0] != nil }
        if unfetched.isEmpty { nextPoll = now + context.settings.pollInterval }
        // With an empty stream, all batches are decided, so the remaining cancelled tickets never blocked.
        if isStreamEmpty { cancelled.removeAll() }
        guard !waits.isEmpty else { return }
        let tickets = Array((unfetched.isEmpty ? waits.keys.sorted() : unfetched.sorted()).prefix(4096))
        ask(.poll(batch: KeyBatch(kind: .poll, tickets: tickets).encoded()[...], tickets: tickets))
    }

    private func polled(_ tickets: [UInt64], _ bytes: [UInt8]) {
        bytes.withUnsafeBytes { raw in
            var reader = ByteReader(raw)
            for ticket in tickets {
                guard let status = (try? reader.readByte()).flatMap(KeyPartition.PollReply.init(rawValue:)) else {
                    return
                }
                switch status {
                case .served:
                    guard let reply = try? reader.readBytes(limit: .max, "reply") else { return }
                    end(ticket, reply)
                    // The reply may have been too short for all tickets.
                    nextPoll = now
                case .waits: break
                case .unknown: end(ticket, nil)
                }
            }
        }
    }
}
