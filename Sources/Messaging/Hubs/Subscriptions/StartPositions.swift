import PeerProtocol
import Primitives
import Rooms

/// The hub's requests to the rooms' owners: acknowledgements, histories, and reads for subscriptions.
extension Hub {
    /// The purpose of a read.
    enum FetchPurpose {
        case subscribe(RequestToken, HubRoomID, serial: UInt32, SubscribeOptions, start: Start)
        case cursor(RequestToken, HubRoomID, serial: UInt32, SubscribeOptions)
        case storing(StoringCursor)
        case catchUp(SessionID, HubRoomID, serial: UInt32)
        case history(RequestToken, reverse: Bool, limit: Int, since: Position?)
        /// Reads backwards: the messages right before `end`.
        case historyTail(RequestToken, end: UInt64)
    }

    /// Where a subscription begins: after `offset`.
    struct Start {
        /// The room has begun a new epoch since the client's position. Everything that exists is new to the client.
        static let anew = Start(offset: 0, wasRecovering: true, isAnew: true)

        var offset: UInt64
        var wasRecovering: Bool
        /// The consumer's position is stored.
        var hasCursor = false
        var isAnew = false
        /// A majority has to confirm that the node which answers still owns the room.
        var isConfirmed = false
        var gap: Gap?

        /// The consumer's stored position stays before the gap until it acknowledges a later message, so that the gap
        /// can be announced again.
        var acknowledged: UInt64 {
            if let gap, gap.reason == .trimmed { gap.from - 1 } else { offset }
        }

        /// The client begins at a new epoch's first message. What has expired of it is missing, and nobody knows how
        /// much of the old one.
        mutating func begin(atFirst first: UInt64) {
            offset = first - 1
            gap = Gap(from: min(1, offset), to: offset, reason: .epoch)
        }
    }

    /// A subscription that is answered when its consumer's position is stored.
    struct StoringCursor {
        var token: RequestToken
        var room: HubRoomID
        var serial: UInt32
        var options: SubscribeOptions
        var start: Start
        var publications: [Publication]
    }

    // MARK: Acknowledgements

    /// Returns how many messages were acknowledged for the first time.
    @discardableResult
    package func acknowledge(
        _ session: SessionID,
        room name: RoomName,
        position: Position
    ) throws(RequestError) -> UInt64 {
        guard table.isOpen(session), let room = table.room(named: name), let row = table.row(session.slot, room) else {
            throw .notSubscribed
        }
        let subscription = table[session.slot, row]
        guard subscription.ackWindow != nil else { throw .notSubscribed }
        guard position.epoch == table[room].epoch, position.offset < subscription.next else {
            throw .badPosition
        }
        guard position.offset > subscription.acknowledged else { return 0 }
        table[session.slot, row].acknowledged = position.offset
        table[session.slot, row].settled = max(subscription.settled, position.offset)
        remember(table[session.slot, row])
        advance(session.slot, row)
        return position.offset - min(position.offset, subscription.settled)
    }

    /// Stores the session's cursor at once, with these failed attempts unless it knows of later ones.
    /// Returns false if it has none, or below feature level 4.
    package func storeCursor(_ session: SessionID, _ room: HubRoomID, failures: FailedAttempts) -> Bool {
        guard tracksAuthorsAndAttempts, table.isOpen(session), let row = table.row(session.slot, room),
            table[session.slot, row].mode != .starting, let consumer = table[session.slot, row].consumer
        else { return false }
        consumer.details.failures = max(consumer.details.failures, failures)
        remember(table[session.slot, row], isUrgent: true)
        return true
    }

    /// Stores the position of a named consumer.
    func remember(_ subscription: SessionTable.Subscription, at offset: UInt64? = nil, isUrgent: Bool = false) {
        guard let consumer = subscription.consumer else { return }
        let state = table[subscription.room]
        let position = Position(epoch: state.epoch, offset: offset ?? subscription.acknowledged)
        if consumer.details.failures.offset <= position.offset { consumer.details.failures = .zero }
        let details = tracksAuthorsAndAttempts ? consumer.details : CursorDetails()
        let update = CursorUpdate(room: state.name, consumer: consumer.name, position: position, details: details)
        ask(.acknowledge(state.partition, update, isUrgent: isUrgent), state.partition)
    }

    /// Tries again to store positions that had not been stored when they were looked up.
    func tickStoring() {
        guard !storing.isEmpty else { return }
        let waiting = storing
        storing = []
        for item in waiting {
            guard let row = subscriptionRow(item.token.session, item.room, item.serial) else { continue }
            guard now < item.options.deadline else {
                failSubscribe(item.token, item.room, item.options, .noQuorum)
                continue
            }
            store(item, row)
        }
    }

    // MARK: History

    package func history(_ token: RequestToken, room: RoomName, since: Position?, limit: Int, reverse: Bool) {
        guard policy(for: room).deliveryClass.isLogged else {
            directives.append(.history(token, room, .failure(.notStored)))
            return
        }
        let limit = min(max(limit, 0), settings.historyLimit)
        var request = RoomRequest.Fetch(
            partition: settings.map.partition(of: room),
            room: room.compacted(),
            linearizable: true
        )
        if limit > 0, !reverse {
            request.from = (since?.boundedOffset ?? 0) + 1
            request.epoch = since?.epoch ?? 0
            request.limit = UInt32(limit)
        }
        fetch(request, .history(token, reverse: reverse, limit: limit, since: since))
    }

    // MARK: Fetches

    func fetch(
        _ room: HubRoomID,
        from: UInt64,
        limit: UInt32,
        linearizable: Bool,
        consumer: [UInt8],
        author: Author = .unknown,
        until deadline: Instant = .distantFuture,
        _ purpose: FetchPurpose
    ) {
        let state = table[room]
        var request = RoomRequest.Fetch(
            partition: state.partition,
            room: state.name,
            linearizable: linearizable,
            epoch: state.epoch,
            from: from,
            limit: limit,
            consumer: consumer,
            deadline: deadline
        )
        request.author = supported(author)
        fetch(request, purpose)
    }

    private func fetch(_ request: RoomRequest.Fetch, _ purpose: FetchPurpose) {
        var request = request
        request.token = nextToken()
        fetches[request.token] = purpose
        ask(.fetch(hub: settings.shard, request), request.partition)
    }

    func fetched(_ token: UInt64, _ name: RoomName, _ result: Result<FetchReply, RequestError>) {
        guard let purpose = fetches.removeValue(forKey: token) else { return }
        var result = result
        if case .success(var reply) = result, !reply.lineage.isEmpty {
            reply.lineage.mark(&reply.publications)
            result = .success(reply)
        }
        switch purpose {
        case .history(let token, let reverse, let limit, let since):
            if reverse, limit > 0, case .success(let reply) = result {
                // The reply contains the head of the room, so the messages before `since`, or before the end, can be
                // located.
                let end = min(since?.offset ?? reply.head.next, reply.head.next)
                let from = max(reply.head.first, end > UInt64(limit) ? end - UInt64(limit) : 1)
                if from < end { return readBack(token, name, reply, from: from, end: end) }
            }
            finishHistory(token, name, result, isBackwards: false)
        case .historyTail(let token, let end):
            // If messages before `end` have expired, the reply has later ones in their place.
            let result = result.map { reply in
                var reply = reply
                reply.publications.removeAll { $0.offset >= end }
                return reply
            }
            if case .success(let reply) = result, let last = reply.publications.last, last.offset + 1 < end {
                // The reply was cut at its size limit, and it starts with the oldest messages. Example: of 200 long
                // messages, it contains only the first 18. So the last 18 are read instead.
                readBack(token, name, reply, from: end - UInt64(reply.publications.count), end: end)
            } else {
                finishHistory(token, name, result, isBackwards: true)
            }
        case .cursor(let request, let room, let serial, let options):
            guard let row = subscriptionRow(request.session, room, serial) else { return }
            switch result {
            case .success(let reply):
                table[request.session.slot, row].consumer?.details.failures = reply.failures
                start(request, room, options, cursor: reply.cursor, ofFormerEpoch: reply.isCursorOfFormerEpoch)
            case .failure(let error): failSubscribe(request, room, options, error)
            }
        case .storing(var item):
            guard let row = subscriptionRow(item.token.session, item.room, item.serial) else { return }
            switch result {
            case .success(let reply) where reply.cursor == nil:
                // The position is on its way through the log.
                storing.append(item)
            case .success:
                item.start.hasCursor = true
                finishStart(item.token, item.room, row, item.options, item.start, publications: item.publications)
            case .failure(let error): failSubscribe(item.token, item.room, item.options, error)
            }
        case .subscribe(let request, let room, let serial, let options, let start):
            guard let row = subscriptionRow(request.session, room, serial) else { return }
            switch result {
            case .success(let reply):
                var start = start
                if start.offset >= reply.head.next, !start.isConfirmed {
                    // The answer may come from a former owner that was paused and does not know of its successor.
                    start.isConfirmed = true
                    fetchStart(request, room, serial: serial, options, start)
                    return
                }
                if start.offset >= reply.head.next {
                    // The position is ahead of this history, which therefore cannot continue it.
                    var anew = Start.anew
                    anew.isConfirmed = true
                    return fetchStart(request, room, serial: serial, options, anew)
                }
                if start.isAnew {
                    start.begin(atFirst: reply.head.first)
                } else if reply.head.first > start.offset + 1 {
                    if start.wasRecovering || !options.fromBeginning {
                        let reason = start.gap?.reason ?? .trimmed
                        start.gap = Gap(from: start.offset + 1, to: reply.head.first - 1, reason: reason)
                    }
                    start.offset = reply.head.first - 1
                }
                finishStart(request, room, row, options, start, publications: reply.publications)
            case .failure(let error): failSubscribe(request, room, options, error)
            }
        case .catchUp(let session, let room, let serial):
            guard let row = subscriptionRow(session, room, serial) else { return }
            table[session.slot, row].isFetching = false
            guard case .success(let reply) = result else {
                // `tick` tries again.
                return
            }
            // A pause may have moved the subscription back, so that these are not the next messages. They are read
            // again after the pause.
            guard !table[session.slot, row].isPaused else { return }
            let next = table[session.slot, row].next
            if let first = reply.publications.first?.offset, first > max(next, reply.head.first) {
                advance(session.slot, row)
                return
            }
            if reply.head.first > next {
                noteGap()
                directives.append(
                    .gap(session, room, Gap(from: next, to: reply.head.first - 1, reason: .trimmed))
                )
                table[session.slot, row].next = reply.head.first
                table[session.slot, row].settled = reply.head.first - 1
            }
            let from = table[session.slot, row].next
            var fresh = reply.publications.filter { $0.offset >= from }
            let open = table[session.slot, row].windowLeft
            if fresh.count > open { fresh.removeLast(fresh.count - open) }
            give(session.slot, row, fresh)
            advance(session.slot, row)
        }
    }

    func subscriptionRow(_ session: SessionID, _ room: HubRoomID, _ serial: UInt32) -> Int? {
        guard table.isOpen(session), let row = table.row(session.slot, room),
            table[session.slot, row].serial == serial
        else { return nil }
        return row
    }

    /// The room's owner has not answered. A subscription with unlimited patience is tried again on the next tick, the
    /// others fail.
    private func failSubscribe(
        _ token: RequestToken,
        _ room: HubRoomID,
        _ options: SubscribeOptions,
        _ error: RequestError
    ) {
        guard options.timeout != .endless else {
            table.wait(token, options, in: room)
            return
        }
        // Without an answer, the client is not in the room, whatever the owner has done. So the error may say that
        // nothing was done.
        refuseSubscribe(token, room, error == .timeout ? .noQuorum : error)
    }

    /// Ends a subscription that has not begun.
    func refuseSubscribe(_ token: RequestToken, _ room: HubRoomID, _ error: RequestError) {
        let name = table[room].name
        remove(token.session.slot, room)
        directives.append(.subscribed(token, name, .failure(error)))
    }

    /// Reads the messages from `from` to just before `end`.
    private func readBack(_ token: RequestToken, _ name: RoomName, _ reply: FetchReply, from: UInt64, end: UInt64) {
        fetch(
            RoomRequest.Fetch(
                partition: reply.partition,
                room: name,
                epoch: reply.head.epoch,
                from: from,
                limit: UInt32(end - from)
            ),
            .historyTail(token, end: end)
        )
    }

    private func finishHistory(
        _ token: RequestToken,
        _ name: RoomName,
        _ result: Result<FetchReply, RequestError>,
        isBackwards: Bool
    ) {
        let answer = result.map { reply in
            HistoryResult(
                epoch: reply.head.epoch,
                offset: reply.head.next - 1,
                publications: isBackwards ? reply.publications.reversed() : reply.publications
            )
        }
        directives.append(.history(token, name, answer))
    }

    // MARK: Time

    /// Fails subscriptions that have waited too long for an owner.
    func tickWaiting(_ room: HubRoomID) {
        let waiting = table[room].waiting
        table[room].waiting = []
        for waiter in waiting {
            if waiter.options.deadline <= now {
                failSubscribe(waiter.token, room, waiter.options, .noQuorum)
            } else if table[room].isLive {
                begin(waiter.token, room, waiter.options)
            } else {
                table.wait(waiter.token, waiter.options, in: room)
            }
        }
    }
}
