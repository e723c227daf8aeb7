import Hubs
import Rooms

/// The broker's calls that read or change a room. Each needs a pass from the `RoomGate`, and nothing else in the edge
/// can reach them. See `EdgeBroker` for their answers.
struct GatedRooms {
    private let broker: any EdgeBroker

    init(_ broker: any EdgeBroker) { self.broker = broker }

    // MARK: Reading

    func subscribe(_ token: RequestToken, _ pass: RoomPass, options: SubscribeOptions) {
        precondition(pass.mayRead)
        broker.subscribe(token, room: pass.room, options: options)
    }

    func history(_ token: RequestToken, _ pass: RoomPass, since: Position?, limit: Int, reverse: Bool) {
        precondition(pass.mayRead)
        broker.history(token, room: pass.room, since: since, limit: limit, reverse: reverse)
    }

    func foldedHistory(_ token: RequestToken, _ pass: RoomPass, since: Position?, limit: Int, reverse: Bool) {
        precondition(pass.mayRead)
        broker.foldedHistory(token, room: pass.room, since: since, limit: limit, reverse: reverse)
    }

    func scheduled(_ token: RequestToken, _ pass: RoomPass, after place: SchedulePosition, limit: Int) {
        precondition(pass.mayRead)
        broker.scheduled(token, room: pass.room, after: place, limit: limit)
    }

    func table(_ token: RequestToken, _ pass: RoomPass, query: TableQuery) {
        precondition(pass.mayRead && pass.room == query.room)
        broker.table(token, query: query)
    }

    func presence(_ token: RequestToken, _ pass: RoomPass, query: PresenceQuery) {
        precondition(pass.mayRead && pass.room == query.room)
        broker.presence(token, query: query)
    }

    func followRoster(_ pass: RoomPass) -> UInt64 {
        precondition(pass.mayRead)
        return broker.followRoster(of: pass.room)
    }

    /// The pass is for the prefix with a final `*`. Every room that comes up needs one of its own.
    func subscribe(toPrefix pass: RoomPass) -> Bool {
        precondition(pass.mayRead)
        return broker.subscribePrefix(pass.room.withoutStar)
    }

    func unread(_ token: RequestToken, of user: UserKey, in passes: RoomPasses, byTags: Bool) {
        broker.unread(token, query: UnreadQuery(user: user, rooms: .named(passes.admitted), countsByTags: byTags))
    }

    /// As with `subscribe(toPrefix:)`, every room in the answer needs a pass of its own.
    func unread(_ token: RequestToken, of user: UserKey, under pass: RoomPass, after: RoomName, byTags: Bool) {
        precondition(pass.mayRead)
        let rooms = UnreadQuery.Selection.prefix(pass.room.withoutStar, after: after)
        broker.unread(token, query: UnreadQuery(user: user, rooms: rooms, countsByTags: byTags))
    }

    /// Whoever may read a room may keep a marker there.
    func markRead(_ token: RequestToken, _ pass: RoomPass, for user: UserKey, upTo position: Position) {
        precondition(pass.mayRead)
        broker.perform(token, .markRead(pass.room, user, upTo: position))
    }

    // MARK: Writing

    @inline(__always)
    func publish(
        _ token: RequestToken,
        _ pass: RoomPass,
        body: ArraySlice<UInt8>,
        producer: ProducerStamp?,
        idempotencyKey: ArraySlice<UInt8>,
        author: Author
    ) {
        precondition(pass.mayWrite)
        broker.publish(
            token,
            room: pass.room,
            body: body,
            producer: producer,
            idempotencyKey: idempotencyKey,
            author: author
        )
    }

    func publish(_ token: RequestToken, _ pass: RoomPass, _ command: PublishCommand, skipsHistory: Bool) {
        precondition(pass.mayWrite && pass.room == command.room)
        broker.publish(token, command, skipsHistory: skipsHistory)
    }

    func change(_ token: RequestToken, _ pass: RoomPass, _ command: PublishCommand) {
        precondition(pass.mayWrite && pass.room == command.room)
        broker.change(token, command)
    }

    /// - Parameter operation: makes the operation for the room of the pass.
    func perform(_ token: RequestToken, _ pass: RoomPass, _ operation: (RoomName) -> RoomOperation) {
        precondition(pass.mayWrite)
        broker.perform(token, operation(pass.room))
    }

    func describe(_ session: SessionID, _ pass: RoomPass, by data: ArraySlice<UInt8>) -> Bool {
        precondition(pass.mayWrite)
        return broker.describe(session, room: pass.room, by: data)
    }
}
