import Primitives
import Rooms

/// Delivers messages and gaps: once for all sessions at a room's live position, and separately to each of the others.
extension Hub {
    func deliver(_ name: RoomName, _ epoch: UInt64, _ publications: [Publication]) {
        guard let room = table.room(named: name), table[room].isLive else { return }
        guard table[room].isStored, epoch != 0 else {
            table[room].broadcastIn = turn
            for publication in publications { directives.append(.broadcast(room, publication)) }
            for slot in table[room].behind {
                directives.append(.publications(table.session(slot), room, publications))
            }
            if epoch != 0, let last = publications.last {
                table[room].epoch = epoch
                table[room].next = last.offset + 1
            }
            return
        }
        guard epoch == table[room].epoch, let first = publications.first, let last = publications.last,
            last.offset >= table[room].next
        else { return }
        passOver(room, to: first.offset)
        let next = table[room].next
        table[room].next = last.offset + 1
        if !table[room].live.isEmpty {
            table[room].broadcastIn = turn
            for publication in publications where publication.offset >= next {
                directives.append(.broadcast(room, publication))
            }
        }
        guard !table[room].behind.isEmpty else { return }
        for slot in table[room].behind {
            guard let row = table.row(slot, room) else { continue }
            let subscription = table[slot, row]
            guard !subscription.isFetching, !subscription.isPaused, subscription.next >= first.offset,
                subscription.next <= last.offset, first.offset + UInt64(publications.count) == last.offset + 1
            else {
                advance(slot, row)
                continue
            }
            // The session was at the live position and its window has room, so it can get these messages without a read
            // of the log.
            let from = Int(subscription.next - first.offset)
            let open = subscription.windowLeft
            let share = Array(publications[from..<min(publications.count, from + open)])
            give(slot, row, share)
            advance(slot, row)
        }
    }

    /// The relay has registered the room with an owner again. Retention may have removed messages that this node has
    /// not seen, and there may be no later message that would reveal the gap. Acknowledgements may have been lost with
    /// the former owner, so they are sent again.
    func resume(_ name: RoomName, _ epoch: UInt64, _ next: UInt64) {
        guard let room = table.room(named: name), table[room].isLive else { return }
        guard table[room].isStored else {
            table[room].epoch = epoch
            table[room].next = next
            return
        }
        guard epoch == table[room].epoch else { return }
        passOver(room, to: next)
        for slot in table[room].behind {
            guard let row = table.row(slot, room) else { continue }
            remember(table[slot, row])
            advance(slot, row)
        }
    }

    /// The messages between the live position and `next` are lost. Tells the sessions at the live position.
    private func passOver(_ room: HubRoomID, to next: UInt64) {
        let state = table[room]
        guard next > state.next else { return }
        table[room].next = next
        noteGap()
        for slot in state.live {
            directives.append(
                .gap(table.session(slot), room, Gap(from: state.next, to: next - 1, reason: .trimmed))
            )
        }
    }

    func give(_ slot: UInt32, _ row: Int, _ publications: [Publication]) {
        guard let last = publications.last else { return }
        let subscription = table[slot, row]
        table[slot, row].next = last.offset + 1
        let session = table.session(slot)
        directives.append(.publications(session, subscription.room, publications))
    }

    /// Advances a subscription that is not live. If it has caught up, it joins the live list. Otherwise it reads on, if
    /// it may.
    func advance(_ slot: UInt32, _ row: Int) {
        let subscription = table[slot, row]
        guard subscription.mode == .behind, !subscription.isFetching, !subscription.isPaused else { return }
        let room = table[subscription.room]
        if subscription.next >= room.next {
            if subscription.ackWindow == nil, subscription.next == room.next {
                guard room.broadcastIn != turn else {
                    levelLater.append((slot, subscription.room))
                    return
                }
                table.makeLive(slot, row)
            }
            return
        }
        let open = min(subscription.windowLeft, settings.historyLimit)
        guard open > 0 else { return }
        table[slot, row].isFetching = true
        fetch(
            subscription.room,
            from: subscription.next,
            limit: UInt32(open),
            linearizable: false,
            consumer: subscription.consumer?.nameForReads ?? [],
            .catchUp(table.session(slot), subscription.room, serial: subscription.serial)
        )
    }

    /// The connection's queue is full. Live messages of this stored room will be read from the log later.
    package func pause(_ session: SessionID, _ room: HubRoomID, nextOffset: UInt64) {
        guard table.isOpen(session), let row = table.row(session.slot, room) else { return }
        if table[session.slot, row].mode == .live {
            table[session.slot, row].next = nextOffset
            table.makeBehind(session.slot, row)
        } else if nextOffset < table[session.slot, row].next {
            table[session.slot, row].next = nextOffset
        }
        table[session.slot, row].isPaused = true
    }

    /// The connection's queue has room again.
    package func sessionWritable(_ session: SessionID) {
        guard table.isOpen(session) else { return }
        for row in 0..<table.subscriptionCount(of: session.slot) where table[session.slot, row].isPaused {
            table[session.slot, row].isPaused = false
            advance(session.slot, row)
        }
    }

    func reset(_ name: RoomName) {
        guard let room = table.room(named: name) else { return }
        for slot in (table[room].live + table[room].behind) {
            let session = table.session(slot)
            remove(slot, room)
            directives.append(.resubscribe(session, name))
        }
        if table.room(named: name) == room { beginAnew(room) }
    }

    /// The room's history has started anew. The hub registers it again, as if it were unknown, and subscriptions that
    /// are about to begin will begin in the new history.
    func beginAnew(_ room: HubRoomID) {
        func wait(_ token: RequestToken, _ serial: UInt32, _ options: SubscribeOptions) {
            // The client may have left the room in the meantime.
            guard subscriptionRow(token.session, room, serial) != nil else { return }
            table.wait(token, options, in: room)
        }
        for item in storing where item.room == room { wait(item.token, item.serial, item.options) }
        storing.removeAll { $0.room == room }
        for token in fetches.keys.sorted() {
            switch fetches[token] {
            case .storing(let item) where item.room == room: wait(item.token, item.serial, item.options)
            case .subscribe(let request, room, let serial, let options, _),
                .cursor(let request, room, let serial, let options):
                wait(request, serial, options)
            default: continue
            }
            fetches[token] = nil
        }
        table[room].isLive = false
        place(room, isWanted: false)
        place(room, isWanted: true)
    }
}
