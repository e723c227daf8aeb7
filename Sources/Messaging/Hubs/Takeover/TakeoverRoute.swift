import DequeModule
import Primitives
import Rooms

/// Who answers a hub while a cluster takes over the rooms of Redis mode.
package enum RoomRoute: Equatable, Sendable {
    /// A joining node does not yet know where the rooms are. Requests for stored rooms wait.
    case undecided
    case redis
    /// The last messages are being copied. Requests for stored rooms wait; best-effort messages go through Redis.
    case paused
    case cluster
}

/// Routes a hub's requests while its rooms are not in the cluster yet: to Redis, to the relays, or into a queue.
///
/// Nodes do not change their route at the same instant. A best-effort room is therefore registered on both sides, and
/// receives each message on the side that its publisher has chosen.
struct TakeoverRoute {
    /// What to do with a request.
    enum Step {
        case toRelay(RoomRequest, PartitionID)
        case toRedis(RoomRequest)
        case refuse(HubMessage)
    }

    private static let heldMax = 65_536

    var route: RoomRoute
    private var atRelays: Set<RoomName> = []
    private var atRedis: Set<RoomName> = []
    /// Publishes and reads, in order.
    private var held: Deque<(request: RoomRequest, partition: PartitionID, deadline: Instant)> = []
    private var cursors = CursorBatch()

    init(route: RoomRoute) { self.route = route }

    var holdsRequests: Bool { !held.isEmpty }

    /// Registers a room where the route wants it, and nowhere else. `isWanted` is false for one without subscribers.
    mutating func updateRegistration(of room: SessionRegistry.Room, isWanted: Bool, hub: Int) -> [Step] {
        let count = room.reportedCount
        let register = RoomRequest.register(hub: hub, room.partition, room.name, count: count, isStored: room.isStored)
        let unregister = RoomRequest.unregister(hub: hub, room.partition, room.name, count: count)
        var steps: [Step] = []
        if isWanted, route == .cluster || !room.isStored {
            if atRelays.insert(room.name).inserted { steps.append(.toRelay(register, room.partition)) }
        } else if atRelays.remove(room.name) != nil {
            steps.append(.toRelay(unregister, room.partition))
        }
        if isWanted, route == .redis || (route == .paused && !room.isStored) {
            if atRedis.insert(room.name).inserted { steps.append(.toRedis(register)) }
        } else if route != .cluster, atRedis.remove(room.name) != nil {
            steps.append(.toRedis(unregister))
        }
        return steps
    }

    /// Decides where a request goes. Returns nil if it is held until the route changes.
    mutating func dispatch(_ request: RoomRequest, to partition: PartitionID, until deadline: Instant) -> Step? {
        guard route != .cluster else { return .toRelay(request, partition) }
        switch request {
        case .announce: return route == .undecided ? .toRelay(request, partition) : .toRedis(request)
        case .announceCounted(_, let token, _, _, _), .publish(_, let token, _, _, _, true):
            // Redis counts nodes as subscribers, not clients.
            let reason = "it keeps the rooms until the takeover is finished, so publish over HTTP or WebSocket"
            return .refuse(.received(token, .failure(route == .undecided ? .noQuorum : .refusedByRedis(reason))))
        case .publish, .fetch:
            if route == .redis { return .toRedis(request) }
            guard held.count < TakeoverRoute.heldMax else { return TakeoverRoute.refusal(of: request, .busy) }
            held.append((request, partition, deadline))
            return nil
        case .acknowledge(_, let update, _):
            if route == .redis { return .toRedis(request) }
            cursors.note(update)
            return nil
        case .saveCursors where route == .redis: return .toRedis(request)
        case .register, .unregister: preconditionFailure("registrations go through updateRegistration")
        default: return .toRelay(request, partition)
        }
    }

    /// Dispatches the held requests after the route has changed.
    mutating func release(_ map: PartitionMap) -> [Step] {
        guard route == .redis || route == .cluster else { return [] }
        let acknowledgements = cursors.take().map { update in
            let partition = map.partition(of: update.room)
            return (request: RoomRequest.acknowledge(partition, update), partition: partition, deadline: Instant.zero)
        }
        let waiting = acknowledgements + held
        held = []
        return waiting.compactMap { dispatch($0.request, to: $0.partition, until: $0.deadline) }
    }

    /// Refuses the requests that have been held for too long.
    mutating func expire(at now: Instant) -> [Step] {
        var steps: [Step] = []
        while let first = held.first, first.deadline <= now {
            held.removeFirst()
            steps.append(TakeoverRoute.refusal(of: first.request, .noQuorum))
        }
        return steps
    }

    private static func refusal(of request: RoomRequest, _ error: RequestError) -> Step {
        switch request {
        case .publish(_, let token, _, _, _, _): .refuse(.published(token, .failure(error)))
        case .fetch(_, let fetch): .refuse(.fetched(token: fetch.token, fetch.room, .failure(error)))
        default: preconditionFailure("only publishes and reads wait")
        }
    }
}
