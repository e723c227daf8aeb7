import Broker
import Hubs
import Primitives
import Rooms

/// Subscribes without a position to a room whose class the `Reloader` keeps changing, publishes to it, and sometimes
/// stalls. Until it is told that the room is no longer stored, it must get each stored message once and in order, and
/// no best-effort message ahead of those that it had no space for.
final class ClassWatcher: Client {
    static let prefix = "spare:a"

    private let room = RoomName(ClassWatcher.prefix)
    private lazy var backend = Client(simulation)
    private var isStored: Bool?
    /// The offset of the next stored message, once it is known.
    private var next: UInt64?
    /// The last stored message that it had no space for.
    private var refused: UInt64 = 0
    private var isFull = false

    override func begin() {
        guard !isStopped else { return }
        if connection == nil, connect() != nil {
            (isStored, next, refused) = (nil, nil, 0)
            resubscribe()
        }
        if backend.connection ?? backend.connect() != nil {
            let body = MessageBody(payload: Array(#"{"n":\#(simulation.nextMessage)}"#.utf8)[...]).encoded()
            simulation.nextMessage += 1
            backend.request { [room] broker, session in
                broker.hub.publish(RequestToken(session: session, command: 0), room: room, body: body[...])
            }
        }
        after(simulation.clientRandom.milliseconds(1...40)) { [unowned self] in begin() }
    }

    override func resubscribe() {
        isFull = false
        request { [room] broker, session in
            let options = SubscribeOptions(timeout: .endless)
            broker.hub.subscribe(RequestToken(session: session, command: 0), room: room, options: options)
        }
    }

    override func subscribed(_ command: UInt64, _ result: Result<SubscribeResult, RequestError>) -> UInt64? {
        guard case .success(let answer) = result else {
            moveAway()
            return nil
        }
        if isStored == !answer.isStored { simulation.sometimes.note(.classChanged) }
        isStored = answer.isStored
        if !answer.isStored { (next, refused) = (nil, 0) }
        if let missing = answer.gap { gap(missing) }
        if answer.isStored, next == nil { next = answer.offset + 1 }
        return receive(room, answer.publications)
    }

    override func gap(_ gap: Gap) { if !isFull { next = gap.to + 1 } }

    override func receive(_ room: RoomName, _ publications: [Publication]) -> UInt64? {
        for publication in publications where publication.offset > 0 || !isFull {
            let offset = publication.offset
            if offset > 0, isStored == true, isFull || simulation.clientRandom.chance(1, in: 30) {
                stall()
                refused = max(refused, offset)
                return next
            }
            let isInOrder = offset == 0 ? refused < next ?? 1 : offset == next ?? offset
            if !isInOrder, !simulation.mayHaveLostWrites {
                simulation.fail("client \(number) of \(room) got offset \(offset) instead of \(next ?? 0)")
            }
            if offset > 0 { next = offset + 1 }
        }
        return nil
    }

    private func stall() {
        guard !isFull else { return }
        isFull = true
        after(simulation.clientRandom.milliseconds(1...800)) { [unowned self] in
            request { [unowned self] broker, session in
                isFull = false
                broker.hub.sessionWritable(session)
            }
        }
    }
}
