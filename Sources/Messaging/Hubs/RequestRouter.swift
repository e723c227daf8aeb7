import Primitives
import Rooms

/// The work of a hub whose rooms are in Redis, besides its `requests` to the relays.
package struct DetourWork: Sendable {
    package var requests: [RoomRequest] = []
    /// The outcomes of `Hub.store`.
    package var outcomes: [(number: UInt64, result: Result<PublishOutcome, RequestError>)] = []

    package var isEmpty: Bool { requests.isEmpty && outcomes.isEmpty }
}

/// Changes who answers the hub, while its sessions stay in their rooms.
///
/// A stored room leaves Redis when the pause begins, and keeps its live position. When it is registered again, on
/// either side, its sessions read what they have missed since (`rejoin`).
extension Hub {
    /// A hub begins with `.cluster`. Another route must be set before its first session.
    package func follow(_ route: RoomRoute) {
        guard route != detour?.route ?? .cluster else { return }
        var changed = detour ?? TakeoverRoute(route: route)
        changed.route = route
        var steps: [TakeoverRoute.Step] = []
        for room in table.roomSlots where table[room].subscribers > 0 {
            if table[room].isStored { table[room].isLive = false }
            steps += changed.place(table[room], isWanted: true, hub: settings.shard)
        }
        steps += changed.release(settings.map)
        detour = route == .cluster ? nil : changed
        for step in steps { carryOut(step) }
    }

    /// Returns what has to go to Redis, or to the takeover. Nil if there is nothing.
    package func takeDetourWork() -> DetourWork? {
        guard !detourWork.isEmpty else { return nil }
        defer { detourWork = DetourWork() }
        return detourWork
    }

    /// Takes a message from Redis. Call it where `receive` would be called.
    package func receiveFromRedis(_ message: HubMessage) {
        let name: RoomName
        switch message {
        case .registered(let room, _, _, _), .publications(let room, _, _), .resumed(let room, _, _),
            .roomReset(let room):
            name = room
        default: return receive(message)
        }
        // A session must not see a message that reaches Redis after the last copy.
        if detour?.route == .redis || !stores(name) { receive(message) }
    }

    /// Sends an encoded `RoomPart` to the cluster, whatever the route.
    package func store(part: [UInt8], of room: RoomName, number: UInt64) {
        let partition = settings.map.partition(of: room)
        let request = RoomRequest.publish(
            hub: settings.shard,
            RequestToken(session: .node, command: number),
            partition,
            command: part[...],
            deadline: now + settings.requestTimeout,
            isCounted: false
        )
        carryOut(.toRelay(request, partition))
    }

    func sort(_ request: RoomRequest, _ partition: PartitionID) {
        if let step = detour?.sort(request, partition, until: now + settings.requestTimeout) { carryOut(step) }
    }

    /// Registers a room that has got its first subscriber, or ends the registration of one that has lost its last.
    func place(_ room: HubRoomID, isWanted: Bool) {
        let state = table[room]
        if let steps = detour?.place(state, isWanted: isWanted, hub: settings.shard) {
            for step in steps { carryOut(step) }
        } else if isWanted {
            ask(.register(hub: settings.shard, state.partition, state.name, count: state.told), state.partition)
        } else {
            ask(.unregister(hub: settings.shard, state.partition, state.name, count: state.told), state.partition)
        }
    }

    func tickDetour() {
        for step in detour?.expire(at: now) ?? [] { carryOut(step) }
    }

    private func carryOut(_ step: TakeoverRoute.Step) {
        switch step {
        case .toRelay(let request, let partition): requests.append((settings.map.shard(of: partition), request))
        case .toRedis(let request): detourWork.requests.append(request)
        case .answer(let message): receive(message)
        }
    }

    /// A stored room whose sessions have positions is registered again, and has this head now. Returns false if they
    /// cannot go on, and have been told to subscribe again.
    func rejoin(_ room: HubRoomID, at head: RoomHead) -> Bool {
        let state = table[room]
        guard head.epoch == state.epoch, head.next >= state.next else {
            reset(state.name)
            return false
        }
        if head.next > state.next {
            for slot in state.live {
                guard let row = table.row(slot, room) else { continue }
                table[slot, row].next = state.next
                table.makeBehind(slot, row)
            }
        }
        return true
    }
}
