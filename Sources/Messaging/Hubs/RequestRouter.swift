import Primitives
import Rooms

/// Sends a hub's requests to the relays or, during a takeover from Redis, wherever its `TakeoverRoute` directs them.
///
/// Sessions stay in their rooms when the route changes. A stored room is unregistered from Redis when the pause starts,
/// and keeps its live position. Once it is registered again, on either side, its sessions read what they have missed
/// (`RoomRegistrations.rejoin`).
final class RequestRouter {
    /// See `Hub.requests`.
    var relayRequests: [(shard: Int, request: RoomRequest)] = []
    /// Receives the error reply to a request that the takeover refuses. It may run during `send`.
    var onRefusal: (HubMessage) -> Void = { _ in preconditionFailure("the hub has not set a handler") }

    private let context: HubContext
    private let registry: SessionRegistry
    /// Nil unless the rooms are still in Redis, or may be.
    private var takeover: TakeoverRoute?
    private var work = TakeoverWork()

    init(context: HubContext, registry: SessionRegistry) {
        self.context = context
        self.registry = registry
    }

    // MARK: Requests

    @inline(__always)
    func send(_ request: consuming RoomRequest, to partition: PartitionID) {
        guard case nil = takeover else { return sendDuringTakeover(request, to: partition) }
        sendToRelay(request, of: partition)
    }

    @inline(never)
    private func sendDuringTakeover(_ request: RoomRequest, to partition: PartitionID) {
        if let step = takeover?.dispatch(request, to: partition, until: context.requestDeadline) { perform(step) }
    }

    private func sendToRelay(_ request: consuming RoomRequest, of partition: PartitionID) {
        relayRequests.append((context.settings.map.shard(of: partition), request))
    }

    /// The caller must already expect the reply, because a refusal arrives before this method returns.
    func fetch(_ request: RoomRequest.Fetch) {
        assert(request.token != 0, "a read needs a number for its reply")
        send(.fetch(hub: context.settings.shard, request), to: request.partition)
    }

    /// Requests the messages of a room that has gained its first subscriber.
    func register(_ room: HubRoomID) {
        assert(registry[room].subscribers > 0, "only rooms with subscribers are registered")
        if !registry[room].isStored { registry[room].positions = .granted }
        updateRegistration(of: registry[room], isWanted: true)
    }

    func unregister(_ room: HubRoomID) { updateRegistration(of: registry[room], isWanted: false) }

    /// Has the owner store all further messages of a room to which only Redis clients have listened so far.
    func requestPositions(in room: HubRoomID) {
        assert(registry[room].positions == .unneeded, "positions are requested once")
        registry[room].positions = .requested
        let (name, partition) = (registry[room].name, registry[room].partition)
        sendToRelay(.register(hub: context.settings.shard, partition, name, count: 0, isStored: true), of: partition)
    }

    /// Whether Redis clients can use plain channels. Until they can, their messages are stored.
    var hasPlainChannels: Bool { context.featureLevel >= FeatureLevel.plainChannels && takeover == nil }

    func mayBePlainChannel(_ room: RoomName) -> Bool {
        hasPlainChannels && context.settings.namespaces.redisPublishing(in: room) == .offer
    }

    private func updateRegistration(of room: SessionRegistry.Room, isWanted: Bool) {
        let (hub, partition, count) = (context.settings.shard, room.partition, room.reportedCount)
        if let steps = takeover?.updateRegistration(of: room, isWanted: isWanted, hub: hub) {
            for step in steps { perform(step) }
        } else if isWanted, room.positions == .unneeded {
            sendToRelay(.listen(hub: hub, partition, room.name, count: count), of: partition)
        } else if isWanted {
            sendToRelay(.register(hub: hub, partition, room.name, count: count, isStored: room.isStored), of: partition)
        } else {
            sendToRelay(.unregister(hub: hub, partition, room.name, count: count), of: partition)
        }
    }

    /// Returns why the room's messages can be neither changed nor read folded.
    func editRefusal(in room: RoomName) -> RequestError? {
        guard isInCluster else { return .editsUnsupported }
        return context.policy(for: room).edits == nil ? .refused(.changeRefused(.notEditable)) : nil
    }

    // MARK: Takeover

    var route: RoomRoute { takeover?.route ?? .cluster }
    var isInCluster: Bool { context.hasCluster && route == .cluster }

    /// Moves all registrations to the new route, and sends the requests that were waiting for it.
    func switchRoute(to route: RoomRoute) {
        guard route != self.route else { return }
        var changed = takeover ?? TakeoverRoute(route: route)
        changed.route = route
        var steps: [TakeoverRoute.Step] = []
        for room in registry.roomSlots where registry[room].subscribers > 0 {
            if registry[room].isStored { registry[room].isLive = false }
            steps += changed.updateRegistration(of: registry[room], isWanted: true, hub: context.settings.shard)
        }
        steps += changed.release(context.settings.map)
        precondition(route != .cluster || !changed.holdsRequests, "requests would be lost with the takeover's state")
        takeover = route == .cluster ? nil : changed
        for step in steps { perform(step) }
    }

    /// Refuses the requests that the takeover has held for too long.
    func expireHeldRequests() {
        for step in takeover?.expire(at: context.now) ?? [] { perform(step) }
    }

    /// Sends an encoded `RoomPart` to the cluster, whatever the route.
    func store(part: [UInt8], of room: RoomName, number: UInt64) {
        let partition = context.partition(of: room)
        let request = RoomRequest.publish(
            hub: context.settings.shard,
            RequestToken(session: .node, command: number),
            partition,
            command: part[...],
            deadline: context.requestDeadline,
            isCounted: false
        )
        sendToRelay(request, of: partition)
    }

    func partStored(number: UInt64, result: Result<PublishOutcome, RequestError>) {
        work.outcomes.append((number, result))
    }

    func takeWork() -> TakeoverWork? {
        guard !work.isEmpty else { return nil }
        defer { work = TakeoverWork() }
        return work
    }

    private func perform(_ step: TakeoverRoute.Step) {
        switch step {
        case .toRelay(let request, let partition): sendToRelay(request, of: partition)
        case .toRedis(let request): work.requests.append(request)
        case .refuse(let message): onRefusal(message)
        }
    }
}
