import ClientProtocol
import HistoryChecker
import Hubs
import JSON
import Primitives
import Rooms
import Sessions

/// A browser that stays in one room, and resumes from its position wherever it connects next. It reads slowly now and
/// then. With a filter, it must get exactly the messages that pass.
final class Browser: CentrifugoClient {
    private enum Phase: Equatable {
        case connecting
        case subscribing
        case subscribed
    }

    let room: RoomName
    /// The browser is a consumer that never acknowledges, and eventually disconnects for good.
    let isStuck: Bool
    private let roomNumber: UInt32
    private var phase = Phase.connecting
    private var epoch: UInt64 = 0
    /// The last offset received; nil before its first subscription.
    private(set) var last: UInt64?
    /// The gap announced since the subscribe request.
    private var gap: (from: UInt64, to: UInt64)?
    private var slowUntil = Instant.zero
    /// The subscription's last message, to which a delta applies.
    private var document: [UInt8] = []

    init(_ simulation: Simulation, room: String, isStuck: Bool = false) {
        self.room = RoomName(room)
        self.isStuck = isStuck
        roomNumber = simulation.history.rooms.number(of: room)
        super.init(simulation)
    }

    override func begin() { step() }
    private var hasFilter: Bool { !isStuck && number % 2 == 0 && simulation.swarm.habits.contains(.filter) }
    var isSubscribed: Bool { phase == .subscribed }
    override var isEstablished: Bool { isSubscribed }
    override func forgetSession() { phase = .connecting }
    override var state: String {
        "browser in \(room), \(phase) at \(last ?? 0) of \(simulation.primary.lastOffset(of: room))"
    }

    override func check(in cluster: SimulatedCluster) {
        guard !isStuck else { return }
        simulation.wait(.seconds(60), "browser \(number) reaches the head") {
            isSubscribed && firstOwed(through: cluster.lastOffset(of: room)) == nil
        }
    }

    /// The first message after its position that the browser has to get.
    private func firstOwed(through end: UInt64) -> UInt64? {
        let next = (last ?? 0) + 1
        guard next <= end else { return nil }
        return (next...end).first(where: isWanted)
    }

    private func isWanted(_ offset: UInt64) -> Bool {
        !hasFilter || simulation.messages.passesFilter(in: room, at: Position(epoch: epoch, offset: offset))
    }

    /// Moves up to a message, or to a gap, if the filter has rejected everything before it.
    private func skip(to next: UInt64) {
        guard hasFilter, let last, next > last + 1, firstOwed(through: next - 1) == nil else { return }
        set(next - 1, epoch)
    }

    private func step() {
        guard !isStuck || !isStopped else { return moveAway() }
        if connection == nil {
            dial()
        } else if !isStopped, simulation.swarm.habits.contains(.resubscribe), random.chance(1, in: 20) {
            moveAway()
        } else if !isStopped, simulation.swarm.habits.contains(.readSlowly), random.chance(1, in: 10) {
            slowUntil = simulation.now + random.milliseconds(20...400)
        } else if !isStopped, let connection, random.chance(1, in: 40) {
            drain(connection)
        }
        after(random.around(.milliseconds(30)) + .milliseconds(1)) { [unowned self] in step() }
    }

    /// Briefly drains the node's clients.
    private func drain(_ connection: Connection) {
        connection.atEdge(after: .zero) {
            $0.browsers.retire()
            _ = $0.browsers.move(.max)
        }
        connection.atEdge(after: random.milliseconds(5...100)) { $0.browsers.serve() }
    }

    override var readingPause: Interval {
        let pause = super.readingPause
        return !isStopped && slowUntil > simulation.now ? slowUntil - simulation.now + pause : pause
    }

    // MARK: Receiving

    override func handle(_ message: ServerMessage.Content) {
        switch message {
        case .reply(id: 1, .success):
            phase = .subscribing
            subscribe()
        case .reply(_, .success(let reply)): if phase == .subscribing { subscribed(reply) }
        case .reply(_, .failure): moveAway()
        case .push(_, .unsubscribe) where isStuck: moveAway()
        case .push where isStuck: break
        case .push(_, .publication(let publication)): take(publication)
        case .push(_, .gap(let from, let to, _)):
            simulation.sometimes.note(.gapSent)
            if phase == .subscribing { gap = (from, to) } else { pass(from, to) }
        case .push(_, .unsubscribe):
            if !mayEnd, !hasFilter { simulation.fail("browser \(number) was unsubscribed from \(room)") }
            phase = .subscribing
            subscribe()
        case .push(_, .dropped): simulation.fail("browser \(number) lost messages of a stored room")
        case .ping, .push(_, .other): break
        }
    }

    /// The epoch of a room without messages is only kept while its owner knows of subscribers.
    private var mayEnd: Bool { simulation.mayBeginEpoch(room) || last ?? 0 == 0 }

    private func subscribe() {
        gap = nil
        document = []
        guard !isStuck else { return say(#"{"id":2,"subscribe":{"channel":"\#(room)","ack":{"cursor":"stuck"}}}"#) }
        let position = last.map { #","recover":true,"offset":\#($0),"epoch":"\#(String(epoch, radix: 16))""# } ?? ""
        let filter = hasFilter ? #","tf":\#(MessageLedger.filter)"# : ""
        let delta = simulation.swarm.habits.contains(.delta) ? #","delta":"fossil""# : ""
        say(#"{"id":2,"subscribe":{"channel":"\#(room)"\#(position)\#(filter)\#(delta)}}"#)
    }

    private func subscribed(_ reply: ServerMessage.Reply) {
        phase = .subscribed
        guard !isStuck else { return }
        let start = reply.publications.first.map { $0.offset - 1 } ?? reply.offset
        let told = reply.epoch ?? 0
        if told == epoch {
            let before = last
            skip(to: gap?.from ?? start + 1)
            if last != before, reply.recovered { simulation.sometimes.note(.filteredSessionResumed) }
        }
        if let last, gap == nil, !mayEnd {
            guard reply.recovered, told == epoch, start == last else {
                return simulation.fail(
                    "browser \(number) at \(last) of \(room) goes on at \(start), and was not told why"
                )
            }
            simulation.sometimes.note(.sessionResumed)
        } else {
            if let last, let gap, gap.from != last + 1, !mayEnd {
                simulation.fail("browser \(number) at \(last) of \(room) was told of a gap from \(gap.from)")
            }
            set(start, told)
        }
        for publication in reply.publications { take(publication) }
    }

    private func pass(_ from: UInt64, _ to: UInt64) {
        skip(to: from)
        if let last, from != last + 1 {
            simulation.fail("browser \(number) at \(last) of \(room) was told of a gap from \(from)")
        }
        set(to, epoch)
    }

    private func set(_ offset: UInt64, _ epoch: UInt64) {
        self.epoch = epoch
        last = offset
        note(.subscribe, offset, message: 0)
    }

    private func take(_ publication: ServerMessage.Publication) {
        skip(to: publication.offset)
        guard phase == .subscribed, let last else {
            return simulation.fail("browser \(number) got a message of \(room) before it was in it")
        }
        guard publication.offset == last + 1 else {
            return simulation.fail("browser \(number) at \(last) of \(room) got message \(publication.offset)")
        }
        self.last = publication.offset
        let message = messageNumber(json: payload(of: publication))
        note(.receive, publication.offset, message: message)
        simulation.messages.observe(message, in: room, at: Position(epoch: epoch, offset: publication.offset))
        if !isWanted(publication.offset) { simulation.fail("browser \(number) got \(message) despite its filter") }
    }

    /// The checksum of a delta proves that its result is exact.
    private func payload(of publication: ServerMessage.Publication) -> [UInt8] {
        guard simulation.swarm.habits.contains(.delta) else { return publication.data }
        let object: [UInt8] = Array(#"{"data":"#.utf8) + publication.data + [UInt8(ascii: "}")]
        guard let data = (try? JSONMembers(object))?.text("data"),
            let restored = publication.isDelta ? FossilDelta.apply(data, to: document) : data
        else {
            simulation.fail("browser \(number) cannot restore message \(publication.offset) of \(room)")
            return []
        }
        if publication.isDelta { simulation.sometimes.note(.deltaApplied) }
        document = restored
        return restored
    }

    private func note(_ kind: RecordKind, _ offset: UInt64, message: UInt64) {
        // The history checker expects every message of the room.
        guard !hasFilter else { return }
        record(
            HistoryRecord(
                invoked: simulation.now,
                returned: simulation.now,
                process: number,
                connection: connection?.number ?? 0,
                kind: kind,
                room: roomNumber,
                epoch: epochNumber(epoch),
                message: message,
                offset: offset
            )
        )
    }
}
