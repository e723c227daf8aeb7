import PeerProtocol
import Primitives
import Rooms

/// Subscribing to rooms and leaving them.
extension Hub {
    package func subscribe(_ token: RequestToken, room name: RoomName, options: SubscribeOptions) {
        let session = token.session
        guard table.isOpen(session) else { return }
        func fail(_ error: RequestError) { directives.append(.subscribed(token, name, .failure(error))) }
        if let known = table.room(named: name), table.row(session.slot, known) != nil {
            return options.takesOver ? takeOver(token, known, options) : fail(.alreadySubscribed)
        }
        // The shim has a limit of its own for Redis clients.
        guard options.isCounted || table.subscriptionCount(of: session.slot) < settings.subscriptionsPerSession else {
            return fail(.tooManySubscriptions)
        }
        // The limit of the whole node is not this client's fault, and the condition is temporary.
        guard table.reserveSubscription(limit: settings.maxSubscriptions) else { return fail(.busy) }
        var options = renewing(session, name, options)
        options.takesOver = false
        let room = makeRoom(name)
        table.subscribe(session.slot, makeSubscription(room, options))
        if !options.isCounted, table[room].subscribers > 1 { noteUntold(room) }
        admit(token, room, options)
    }

    private func makeSubscription(_ room: HubRoomID, _ options: SubscribeOptions) -> SessionTable.Subscription {
        var subscription = SessionTable.Subscription(room: room, serial: UInt32(truncatingIfNeeded: nextToken()))
        subscription.ackWindow = options.ackWindow
        subscription.consumer = NamedConsumer(options)
        return subscription
    }

    /// Begins the subscription once the room's live position is known, or fails it at the deadline.
    private func admit(_ token: RequestToken, _ room: HubRoomID, _ options: SubscribeOptions) {
        var options = options
        switch options.timeout {
        case .brief: options.deadline = now + settings.subscribeTimeout
        case .usual: options.deadline = now + settings.requestTimeout
        case .endless: options.deadline = .distantFuture
        }
        if table[room].isLive {
            begin(token, room, options)
        } else {
            table.wait(token, options, in: room)
        }
    }

    /// Replaces the session's subscription to the room without leaving the room. If the new one names no position, it
    /// continues where the session is.
    private func takeOver(_ token: RequestToken, _ room: HubRoomID, _ options: SubscribeOptions) {
        let slot = token.session.slot
        guard let row = table.row(slot, room) else { return }
        let state = table[room]
        let former = table[slot, row]
        guard former.mode != .live || state.broadcastIn != turn else {
            // The session still has to get this turn's messages as a live subscriber.
            beginLater.append((token, room, options))
            return
        }
        var options = options
        options.takesOver = false
        if state.isStored, former.mode != .starting, options.recover == nil, !options.fromBeginning {
            let next = former.mode == .live ? state.next : former.next
            options.recover = Position(epoch: state.epoch, offset: next - 1)
        }
        forgetWaiting(slot, room)
        table.replace(slot, row, by: makeSubscription(room, options))
        admit(token, room, options)
    }

    private func makeRoom(_ name: RoomName) -> HubRoomID {
        if let known = table.room(named: name) { return known }
        let owned = name.compacted()
        let partition = settings.map.partition(of: owned)
        let room = table.add(SessionTable.Room(name: owned, policy: policy(for: owned), partition: partition))
        place(room, isWanted: true)
        return room
    }

    func register(_ name: RoomName, _ head: RoomHead, live: Bool, former: [HubMessage.FormerEpoch]) {
        guard let room = table.room(named: name), !table[room].isLive else { return }
        if table[room].isStored, head.next == 0 {
            // The relay takes the room for one that is not stored. Either its class is about to change, or the relay's
            // shard has not heard of a change yet.
            table[room].policy = policy(for: name)
            if table[room].isStored { return beginAnew(room) }
        }
        let hasPositions = table[room].isStored && !(table[room].live.isEmpty && table[room].behind.isEmpty)
        if hasPositions, !rejoin(room, at: head) { return }
        table[room].isLive = live
        table[room].epoch = head.epoch
        table[room].former = former
        table[room].next = head.next
        if hasPositions { resume(name, head.epoch, head.next) }
        let waiting = table[room].waiting
        table[room].waiting = []
        for waiter in waiting { begin(waiter.token, room, waiter.options) }
    }

    /// The room's live position is known. Decides where the subscription starts.
    func begin(_ token: RequestToken, _ room: HubRoomID, _ options: SubscribeOptions) {
        guard table.isOpen(token.session), let row = table.row(token.session.slot, room) else { return }
        if options.takesOver { return takeOver(token, room, options) }
        let slot = token.session.slot
        let state = table[room]
        guard state.isLive else {
            table.wait(token, options, in: room)
            return
        }
        if options.isCounted, state.subscribers > 1 {
            count(room, for: token, options)
            return
        }
        guard state.broadcastIn != turn else {
            beginLater.append((token, room, options))
            return
        }
        let serial = table[slot, row].serial
        guard state.isStored else {
            guard options.ackWindow == nil else { return refuseSubscribe(token, room, .notStored) }
            table.makeLive(slot, row)
            let wasRecovering = options.recover != nil
            confirm(
                token,
                SubscribeResult(room: room, isStored: false, epoch: 0, offset: 0, wasRecovering: wasRecovering)
            )
            return
        }
        if table[slot, row].consumer != nil {
            fetch(
                room,
                from: 0,
                limit: 0,
                linearizable: true,
                consumer: options.consumer,
                author: options.author,
                until: options.deadline,
                .cursor(token, room, serial: serial, options)
            )
            return
        }
        start(token, room, options, cursor: nil)
    }

    func start(
        _ token: RequestToken,
        _ room: HubRoomID,
        _ options: SubscribeOptions,
        cursor: UInt64?,
        ofFormerEpoch: Bool = false
    ) {
        guard table.isOpen(token.session), let row = table.row(token.session.slot, room) else { return }
        let slot = token.session.slot
        let state = table[room]
        let serial = table[slot, row].serial
        let head = state.next - 1
        var start: Start
        if let cursor {
            // A cursor is stored with the messages, so all up to it have survived. Later ones may be lost.
            start = Start(offset: cursor, wasRecovering: true, hasCursor: !ofFormerEpoch)
            if ofFormerEpoch { start.gap = Gap(from: 0, to: 0, reason: .epoch) }
        } else if let wanted = options.recover {
            let hasMissedNothing = state.former.contains { $0.epoch == wanted.epoch && wanted.offset <= $0.end }
            if wanted.epoch == 0 || wanted.epoch == state.epoch || hasMissedNothing {
                start = Start(offset: wanted.boundedOffset, wasRecovering: true)
            } else {
                start = .anew
            }
        } else if options.fromBeginning {
            start = Start(offset: 0, wasRecovering: false)
        } else if let last = options.renewed {
            let isSame = last.epoch == state.epoch || state.former.contains { $0.epoch == last.epoch }
            // All messages of another history are newer.
            start = Start(offset: isSame ? min(last.offset, head) : 0, wasRecovering: false)
        } else {
            start = Start(offset: head, wasRecovering: false)
        }
        // The position is ahead of what this node has seen, so a majority is asked first.
        start.isConfirmed = start.offset > head && start.wasRecovering && cursor == nil
        if !start.isConfirmed, start.offset == head, !start.isAnew {
            finishStart(token, room, row, options, start, publications: [])
        } else {
            fetchStart(token, room, serial: serial, options, start)
        }
    }

    /// Asks the room's owner for the messages after `start`.
    func fetchStart(
        _ token: RequestToken,
        _ room: HubRoomID,
        serial: UInt32,
        _ options: SubscribeOptions,
        _ start: Start
    ) {
        fetch(
            room,
            from: start.offset + 1,
            limit: UInt32(settings.historyLimit),
            linearizable: start.isConfirmed,
            consumer: NamedConsumer(options)?.nameForReads ?? [],
            until: options.deadline,
            .subscribe(token, room, serial: serial, options, start: start)
        )
    }

    /// Answers the subscribe. `publications` follow `start.offset`, and more may be read later.
    func finishStart(
        _ token: RequestToken,
        _ room: HubRoomID,
        _ row: Int,
        _ options: SubscribeOptions,
        _ start: Start,
        publications: [Publication]
    ) {
        let slot = token.session.slot
        guard start.hasCursor || table[slot, row].consumer == nil else {
            let item = StoringCursor(
                token: token,
                room: room,
                serial: table[slot, row].serial,
                options: options,
                start: start,
                publications: publications
            )
            return store(item, row)
        }
        let window = table[slot, row].ackWindow
        var publications = publications
        if let window, publications.count > Int(window) { publications.removeLast(publications.count - Int(window)) }
        var next = (publications.last?.offset ?? start.offset) + 1
        let failedAttempts = table[slot, row].consumer?.details.failures.count(at: start.offset + 1) ?? 0
        if failedAttempts >= options.maxAttempts {
            table[slot, row].consumer?.exhaustedOffset = start.offset + 1
            (publications, next) = ([], start.offset + 2)
        }
        table[slot, row].next = next
        table[slot, row].settled = start.offset
        table[slot, row].acknowledged = start.acknowledged
        let state = table[room]
        var result = SubscribeResult(
            room: room,
            isStored: true,
            epoch: state.epoch,
            offset: start.offset,
            publications: publications,
            wasRecovering: start.wasRecovering,
            recovered: start.wasRecovering && start.gap == nil,
            gap: start.gap
        )
        result.failedAttempts = failedAttempts
        confirm(token, result)
        if start.gap != nil { noteGap() }
        if next == state.next, window == nil, state.broadcastIn != turn {
            table.makeLive(slot, row)
        } else {
            table.makeBehind(slot, row)
            advance(slot, row)
        }
    }

    /// Stores a new consumer's position before its subscribe is answered. Otherwise, a consumer that leaves at once and
    /// comes back would begin at the end again, and miss what was published in between.
    func store(_ item: StoringCursor, _ row: Int) {
        let subscription = table[item.token.session.slot, row]
        remember(subscription, at: item.start.acknowledged, isUrgent: true)
        fetch(
            item.room,
            from: 0,
            limit: 0,
            linearizable: true,
            consumer: item.options.consumer,
            author: item.options.author,
            until: item.options.deadline,
            .storing(item)
        )
    }

    private func confirm(_ token: RequestToken, _ result: SubscribeResult) {
        directives.append(.subscribed(token, table[result.room].name, .success(result)))
    }

    @discardableResult
    package func unsubscribe(_ session: SessionID, room name: RoomName) -> Bool {
        guard table.isOpen(session), let room = table.room(named: name), table.row(session.slot, room) != nil else {
            return false
        }
        remove(session.slot, room)
        return true
    }

    func remove(_ slot: UInt32, _ room: HubRoomID) {
        guard let row = table.row(slot, room) else { return }
        forgetWaiting(slot, room)
        if !present.isEmpty { depart(slot, room) }
        guard table.unsubscribe(slot, row) else { return noteUntold(room) }
        place(room, isWanted: false)
    }

    /// Removes the session's subscription to the room from the lists of those that wait to begin.
    private func forgetWaiting(_ slot: UInt32, _ room: HubRoomID) {
        if !table[room].waiting.isEmpty { table[room].waiting.removeAll { $0.token.session.slot == slot } }
        if !beginLater.isEmpty { beginLater.removeAll { $0.token.session.slot == slot && $0.room == room } }
    }
}
