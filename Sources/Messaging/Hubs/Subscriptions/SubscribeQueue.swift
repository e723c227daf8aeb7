import DequeModule
import Primitives
import Rooms

/// Paces subscribes, so that a crowd that resumes at once is served as fast as the owners answer.
///
/// Only a window of subscribes may wait for owners at a time. The others wait here in order of arrival, where they cost
/// neither the ticks nor the links anything. One that has to wait for too long is refused as `busy`.
final class SubscribeQueue {
    private struct Key: Hashable {
        let session: SessionID
        let room: RoomName
    }

    private struct Request {
        let token: RequestToken
        let room: RoomName
        let options: SubscribeOptions
        /// Rises with each request.
        let number: UInt64
        /// Later, too little of its time would be left for the owner to answer.
        let latestStart: Instant

        var key: Key { Key(session: token.session, room: room) }
    }

    /// A subscribe leaves the window after this time, so that a partition without an owner does not hold up the others.
    private static let timeInWindow = Interval.milliseconds(500)

    private let context: HubContext
    private let registry: SessionRegistry
    private let budget: WorkBudget
    private let subscribes: SubscribeRequests
    /// Includes subscribes that have been answered since the last `shrinkWindow`.
    private var window: [(session: SessionID, room: HubRoomID, until: Instant)] = []
    /// One for each `SubscribeOptions.Timeout`, so that the requests of a line run out of time in order.
    private var lines: [Deque<Request>] = SubscribeOptions.Timeout.allCases.map { _ in [] }
    /// The numbers of the requests in `lines`, except for those that were withdrawn.
    private var numbers: [Key: UInt64] = [:]
    /// The number of requests in `lines`.
    private var count = 0
    private var isScheduled = false

    init(context: HubContext, registry: SessionRegistry, budget: WorkBudget, subscribes: SubscribeRequests) {
        self.context = context
        self.registry = registry
        self.budget = budget
        self.subscribes = subscribes
    }

    private var isWindowFull: Bool { window.count >= context.settings.workLimit }

    // MARK: Requests

    func subscribe(_ token: RequestToken, to room: RoomName, options: SubscribeOptions) {
        guard count > 0 || isWindowFull else { return start(token, room, options) }
        let key = Key(session: token.session, room: room)
        if numbers[key] != nil {
            guard options.takesOver else { return refuse(token, room, .alreadySubscribed) }
            numbers[key] = nil
        }
        // These continue from a position that only the hub knows, and that it does not keep for long.
        if context.renewals.isExpected(from: key.session) || registry.subscription(of: key.session, to: room) != nil {
            return start(token, room, options)
        }
        if needsNoOwner(room, options) { return start(token, room, options) }
        guard count < min(context.settings.queuedSubscribes, context.settings.maxSubscriptions) else {
            return refuse(token, room, .busy)
        }
        enqueue(token, room, options)
    }

    /// Returns false if no subscribe of the session to this room is waiting here.
    func withdraw(_ session: SessionID, from room: RoomName) -> Bool {
        count > 0 && numbers.removeValue(forKey: Key(session: session, room: room)) != nil
    }

    /// Whether the room is live, and the client has missed nothing in it.
    private func needsNoOwner(_ name: RoomName, _ options: SubscribeOptions) -> Bool {
        guard let room = registry.room(named: name), registry[room].isLive, !options.isCounted else { return false }
        guard registry[room].isStored else { return true }
        guard options.consumer.isEmpty, !options.fromBeginning, !options.latestOnly, !options.isFolded else {
            return false
        }
        return options.recover.map { $0.epoch == registry[room].epoch && $0.offset == registry[room].next &- 1 } ?? true
    }

    private func enqueue(_ token: RequestToken, _ room: RoomName, _ options: SubscribeOptions) {
        var (options, latestStart) = (options, Instant.distantFuture)
        if options.timeout != .endless {
            let time = options.timeout == .brief ? context.settings.queuedTimeout : context.settings.requestTimeout
            options.deadline = context.now + time
            latestStart = context.now + Interval(nanoseconds: time.nanoseconds / 4 * 3)
        }
        let number = context.nextNumber()
        let request = Request(token: token, room: room, options: options, number: number, latestStart: latestStart)
        lines[options.timeout.rawValue].append(request)
        numbers[request.key] = number
        count += 1
        if count == 1 { proceed() }
    }

    private func start(_ token: RequestToken, _ name: RoomName, _ options: SubscribeOptions) {
        guard let room = subscribes.subscribe(token, to: name, options: options) else { return }
        window.append((token.session, room, context.now + SubscribeQueue.timeInWindow))
    }

    private func refuse(_ token: RequestToken, _ room: RoomName, _ error: RequestError) {
        context.emit(.subscribed(token, room, .failure(error)))
    }

    // MARK: Advancing

    func tick() { if count > 0 { proceed() } else if !window.isEmpty { shrinkWindow() } }

    /// Call it when an owner has answered, which may have made space in the window.
    func proceed() {
        guard count > 0, !isScheduled else { return }
        isScheduled = true
        budget.enqueue(.subscribes) { [unowned self] units in
            isScheduled = false
            shrinkWindow()
            var used = 0
            while used < units, advance() { used += 1 }
            if used == units { proceed() }
            return used
        }
    }

    private func shrinkWindow() {
        window.removeAll { session, room, until in
            guard context.now < until, let row = registry.row(of: session, in: room) else { return true }
            return registry[session.slot, row].mode != .starting
        }
    }

    /// Refuses or starts one request. Returns false if all have to wait.
    private func advance() -> Bool {
        var oldest: (line: Int, number: UInt64)?
        for line in lines.indices where !lines[line].isEmpty {
            if lines[line][0].latestStart <= context.now {
                if let request = take(from: line) { refuse(request.token, request.room, .busy) }
                return true
            }
            if lines[line][0].number < oldest?.number ?? .max { oldest = (line, lines[line][0].number) }
        }
        guard let oldest, !isWindowFull else { return false }
        if let request = take(from: oldest.line) { start(request.token, request.room, request.options) }
        return true
    }

    /// Removes the first request of a line. Returns nil if nobody waits for it any more.
    private func take(from line: Int) -> Request? {
        let request = lines[line].removeFirst()
        let isWanted = numbers[request.key] == request.number
        if isWanted { numbers[request.key] = nil }
        count -= 1
        if count == 0 {
            assert(numbers.isEmpty, "only waiting requests have numbers")
            // Frees the memory of a crowd.
            (lines, numbers) = (lines.map { _ in [] }, [:])
        }
        return isWanted && registry.isOpen(request.token.session) ? request : nil
    }
}
