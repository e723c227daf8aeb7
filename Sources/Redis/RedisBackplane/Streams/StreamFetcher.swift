import Hubs
import Primitives
import RESP
import Rooms

/// Serves a hub's one-off reads: a room's history, missed messages, or a consumer's cursor.
struct StreamFetcher {
    /// A fetch is retried if the stream needs a new epoch, or if its epochs were not the expected ones.
    struct Attempt {
        fileprivate let hub: Int
        fileprivate let fetch: RoomRequest.Fetch
        fileprivate let number: Int
        /// Redirects are followed until then.
        fileprivate let deadline: Instant

        var room: RoomName { fetch.room }
        fileprivate var next: Attempt? {
            number < 4 ? Attempt(hub: hub, fetch: fetch, number: number + 1, deadline: deadline) : nil
        }
    }

    private let context: BackplaneContext
    private let rooms: StreamRegistry
    private let renewal: EpochRenewal

    init(_ context: BackplaneContext, rooms: StreamRegistry, renewal: EpochRenewal) {
        self.context = context
        self.rooms = rooms
        self.renewal = renewal
    }

    func fetch(_ fetch: RoomRequest.Fetch, for hub: Int) {
        start(Attempt(hub: hub, fetch: fetch, number: 1, deadline: context.now + context.settings.socketTimeout))
    }

    func start(_ attempt: Attempt) {
        guard context.isUp else {
            // A cluster's new master is used before its connections are ready.
            let isStarting = context.isCluster && !context.link.hasBeenUp && !context.link.isFallback
            return isStarting ? refer(attempt) : fail(attempt, with: .redisUnavailable)
        }
        // Unless the room is open on this node, the first attempt only discovers its epochs.
        send(attempt, lineage: rooms[attempt.room].flatMap { $0.state == .open ? $0.lineage : nil })
    }

    /// Requests the stream's state, and also the messages if there is a lineage to compute their ids from.
    private func send(_ attempt: Attempt, lineage: StreamLineage?) {
        let fetch = attempt.fetch
        let key = context.names.stream(of: fetch.room)
        var commands = rooms.openCommands(key: key, after: 0)
        if fetch.limit > 0, fetch.from > 0, let lineage {
            commands.append(
                RESPCommand(
                    "XRANGE",
                    RESPArgument(key),
                    RESPArgument(lineage.id(of: fetch.from).description),
                    RESPArgument(StreamID(lineage.current.number, .max).description),
                    "COUNT",
                    RESPArgument(min(Int(fetch.limit), context.settings.historyLimit))
                )
            )
        }
        if attempt.number == 1 { commands += context.lifetime(of: fetch.room).opening }
        context.sendOnPool(commands, for: .fetch(attempt, lineage))
    }

    func onReply(to attempt: Attempt, lineage: StreamLineage?, _ values: [RESPValue]?) {
        let fetch = attempt.fetch
        guard !context.followRedirect(in: values, for: fetch.room) else { return refer(attempt) }
        guard !EpochRenewal.isMissing(values) else { return renew(before: attempt) }
        guard let values, values.count >= 3, let stream = StreamHead(groups: values[1], stream: values[2]) else {
            return fail(attempt, replies: values)
        }
        guard !values.contains(where: \.isTransient) else { return fail(attempt, with: .busy) }
        guard !renewal.isNeeded(for: stream, of: fetch.room, room: nil) else { return renew(before: attempt) }
        if let room = rooms[fetch.room], room.isBeingRead, room.epoch != stream.head.epoch { rooms.reopen(room) }
        var head = stream.head
        if let purge = context.lifetime(of: fetch.room).purge(stream, at: context.wall) {
            context.sendOnPool([purge], for: .ignored)
            head = RoomHead(epoch: head.epoch, first: head.next, next: head.next)
        }
        let wantsMessages =
            head.first < head.next && fetch.limit > 0 && (1..<stream.head.next).contains(fetch.from)
            && (fetch.epoch == 0 || fetch.epoch == stream.head.epoch)
        if wantsMessages, lineage != stream.lineage {
            guard let next = attempt.next else { return fail(attempt, with: .busy) }
            return send(next, lineage: stream.lineage)
        }
        var reply = FetchReply(
            partition: fetch.partition,
            token: fetch.token,
            room: fetch.room,
            status: .ok,
            head: head
        )
        // Version 0.2.0 stored consumer names without the user.
        let cursor = stream.cursor(of: fetch.consumer) ?? stream.cursor(of: ConsumerName.withoutUser(fetch.consumer))
        if !fetch.consumer.isEmpty, let cursor {
            reply.cursor = cursor.offset
            reply.isCursorOfFormerEpoch = cursor.isOfFormerEpoch
            reply.keepsFirstCursor = true
            reply.failures = stream.failures(of: fetch.consumer)
        }
        if wantsMessages, values.count > 3 {
            reply.lineage = stream.lineage.origins
            reply.publications = (values[3].elements ?? []).compactMap { StreamEntry($0)?.publication }
        }
        context.notify(attempt.hub, .fetched(token: fetch.token, fetch.room, .success(reply)))
    }

    private func renew(before attempt: Attempt) {
        guard let next = attempt.next else { return fail(attempt, with: .busy) }
        renewal.start(for: attempt.room, then: .fetch(next))
    }

    /// Resumes a fetch after a renewal. The reply to its EXEC is null if another node was faster.
    func onRenewed(_ attempt: Attempt, _ values: [RESPValue]?) {
        guard !context.followRedirect(in: values, for: attempt.room) else { return refer(attempt) }
        let result = values?.last
        guard result == .null || result?.elements != nil else { return fail(attempt, replies: values) }
        send(attempt, lineage: nil)
    }

    private func refer(_ attempt: Attempt) {
        guard context.now < attempt.deadline else { return fail(attempt, with: .redisUnavailable) }
        context.refer(.fetch(Attempt(hub: attempt.hub, fetch: attempt.fetch, number: 1, deadline: attempt.deadline)))
    }

    private func fail(_ attempt: Attempt, replies: [RESPValue]?) {
        let error = replies?.compactMap(\.errorText).first(where: WriteHealth.isLasting)
        fail(attempt, with: error.map(RequestError.refusedByRedis) ?? .busy)
    }

    private func fail(_ attempt: Attempt, with error: RequestError) {
        context.notify(attempt.hub, .fetched(token: attempt.fetch.token, attempt.fetch.room, .failure(error)))
    }
}
