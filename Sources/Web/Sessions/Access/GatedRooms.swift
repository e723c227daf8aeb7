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
