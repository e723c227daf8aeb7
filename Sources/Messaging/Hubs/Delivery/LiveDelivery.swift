import Primitives
import Rooms

/// Advances the rooms' live positions. Each new message is emitted once for all sessions at that position, and offered
/// separately to each of the others.
final class LiveDelivery {
    private let context: HubContext
    private let registry: SessionRegistry
    private let catchUp: CatchUpReads
    private let acknowledgements: ConsumerAcknowledgements
    private var streamWatchers: [RoomName: SessionID] = [:]

    init(
        context: HubContext,
        registry: SessionRegistry,
        catchUp: CatchUpReads,
        acknowledgements: ConsumerAcknowledgements
    ) {
        self.context = context
        self.registry = registry
        self.catchUp = catchUp
        self.acknowledgements = acknowledgements
    }

    /// See `SubscribeOptions.watchesStream`.
    func watchStream(of room: RoomName, for session: SessionID) { streamWatchers[room] = session }

    func unwatchStream(of room: RoomName, for session: SessionID) {
        if streamWatchers[room] == session { streamWatchers[room] = nil }
    }

    /// - Parameter epoch: 0 for best-effort messages.
    func deliver(_ publications: [Publication], in name: RoomName, epoch: UInt64) {
        guard let room = registry.room(named: name) else { return }
        let state = registry[room]
        guard state.isLive else { return }
        // Without a position, earlier stored messages may be missing. `DeliveryClassChanges` delivers them in order.
        guard epoch == 0 || state.next > 0 else { return }
        guard state.isStored, epoch != 0 else {
            registry.noteBroadcast(in: room)
            for var publication in publications {
                // A stored message keeps its id, although a best-effort subscription has no epoch to derive it from.
                publication.formerEpoch = publication.originalEpoch(in: epoch)
                context.emit(.broadcast(room, publication))
            }
            for slot in state.behind { offer(bestEffort: publications, to: slot, in: room) }
            if epoch != 0, let last = publications.last {
                state.epoch = epoch
                state.next = last.offset + 1
            }
            return
        }
        guard epoch == state.epoch, !publications.isEmpty else { return }
        let (first, last) = (publications[0].offset, publications[publications.count - 1].offset)
        guard last >= state.next else { return }
        skip(to: first, in: room)
        let next = state.next
        state.next = last + 1
        state.advancedAt = context.now
        if !state.live.isEmpty {
            registry.noteBroadcast(in: room)
            for publication in publications where publication.offset >= next {
                context.emit(.broadcast(room, publication))
            }
        }
        guard !state.behind.isEmpty else { return }
        catchUp.offer(publications, from: first, through: last, in: room)
    }

    /// In a room that stops being stored, these messages must not overtake the backlog of a slow session. A consumer
    /// gets them anyway: it lags whenever its window is full, and goes by offsets, which they do not have.
    private func offer(bestEffort publications: [Publication], to slot: UInt32, in room: HubRoomID) {
        let isConsumer = registry.row(slot, room).flatMap { registry[slot, $0].ackWindow } != nil
        // These have skipped the history of a room that stays stored.
        if isConsumer, context.stores(registry[room].name) { return }
        if isConsumer || registry.lag(of: slot, in: room) == 0 {
            context.emit(.publications(registry.session(slot), room, publications))
        } else {
            context.emit(.dropped(registry.session(slot), room, count: publications.count))
        }
    }

    /// The relay has registered the room with an owner again. Retention may have removed messages that this node has
    /// not seen, and there may be no later message that would reveal the gap. Acknowledgements may have been lost with
    /// the former owner, so they are sent again.
    func resume(_ name: RoomName, epoch: UInt64, next: UInt64) {
        guard let room = registry.room(named: name), registry[room].isLive else { return }
        if let watcher = streamWatchers[name] { context.emit(.publications(watcher, room, [])) }
        guard registry[room].isStored else {
            registry[room].epoch = epoch
            registry[room].next = next
            return
        }
        // Nobody has a position in a plain channel, so its epoch can change unnoticed.
        if registry[room].positions != .granted, registry[room].next == 1, next == 1 { registry[room].epoch = epoch }
        guard epoch == registry[room].epoch else { return }
        skip(to: next, in: room)
        for slot in registry[room].behind {
            guard let row = registry.row(slot, room) else { continue }
            acknowledgements.sendCursor(of: registry[slot, row])
            catchUp.advance(slot, row: row)
        }
    }

    /// Any messages between the live position and `next` are lost. Announces the gap to the live sessions.
    private func skip(to next: UInt64, in room: HubRoomID) {
        guard next > registry[room].next else { return }
        let gap = Gap(from: registry[room].next, to: next - 1, reason: .trimmed)
        registry[room].next = next
        context.countGap()
        for slot in registry[room].live { context.emit(.gap(registry.session(slot), room, gap)) }
    }
}
