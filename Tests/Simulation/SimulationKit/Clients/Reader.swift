import Broker
import HistoryChecker
import Hubs
import Primitives
import Rooms

/// Reads heads and histories, which must reflect everything acknowledged before.
final class Reader: Client {
    private struct Query {
        var command: UInt64
        var room: RoomName
        var invoked: Instant
        var since: Position?
        var isReverse = false
        var limit = 0
    }

    private let rooms: [String]
    private var pending: Query?
    /// The last message that it has read in each room.
    private var marks: [RoomName: (position: Position, message: UInt64)] = [:]

    init(_ simulation: Simulation, rooms: [String]) {
        self.rooms = rooms
        super.init(simulation)
    }

    override func begin() { step() }
    override var isIdle: Bool { isStopped && pending == nil }

    private func step() {
        guard !isStopped else { return }
        if pending == nil { ask() }
        after(simulation.clientRandom.around(.milliseconds(20)) + .microseconds(500)) { [unowned self] in step() }
    }

    private func ask() {
        if simulation.clientRandom.chance(1, in: 10) { disconnect(isAbrupt: false) }
        guard connection ?? connect() != nil else { return }
        let (room, command) = (RoomName(simulation.clientRandom.pick(rooms)), command())
        var query = Query(command: command, room: room, invoked: simulation.now)
        query.limit = simulation.clientRandom.pick([1, 5, 30])
        switch simulation.clientRandom.below(5) {
        case 0, 1: query.limit = 0
        case 2: query.isReverse = true
        case 3: query.since = Position(epoch: 0, offset: simulation.clientRandom.below(200))
        default: query.since = marks[room]?.position
        }
        pending = query
        request { [query] broker, session in
            let token = RequestToken(session: session, command: command)
            broker.hub.history(token, room: room, since: query.since, limit: query.limit, reverse: query.isReverse)
        }
        after(simulation.swarm.broker.requestTimeout * 3) { [unowned self] in
            guard pending?.command == command else { return }
            pending = nil
            disconnect(isAbrupt: true)
        }
    }

    override func disconnected(_ connection: Connection) {
        guard self.connection === connection else { return }
        self.connection = nil
        pending = nil
    }

    override func history(_ command: UInt64, _ result: Result<HistoryResult, RequestError>) {
        guard let asked = pending, asked.command == command else { return }
        pending = nil
        guard case .success(let answer) = result else { return }
        simulation.sometimes.note(.readServed)
        // The history checker has no records of a stream's batches.
        if !asked.isReverse, connection?.isToPrimary == true, asked.room != StreamAppender.room {
            record(
                HistoryRecord(
                    invoked: asked.invoked,
                    returned: simulation.now,
                    process: number,
                    kind: .read,
                    room: simulation.history.rooms.number(of: asked.room.description),
                    epoch: epochNumber(answer.epoch),
                    offset: answer.offset
                )
            )
        }
        check(answer, to: asked)
    }

    /// A history must be contiguous, in order, and match the log.
    private func check(_ answer: HistoryResult, to query: Query) {
        let (room, list) = (query.room, query.isReverse ? answer.publications.reversed() : answer.publications)
        if list.count > query.limit { simulation.fail("a history of \(room) has \(list.count) of \(query.limit)") }
        if let since = query.since { checkStart(of: answer, since: since, in: room) }
        for (row, publication) in list.enumerated() {
            if row > 0, publication.offset != list[row - 1].offset + 1 {
                simulation.fail("a history of \(room) has \(publication.offset) after \(list[row - 1].offset)")
            }
            let position = Position(epoch: answer.epoch, offset: publication.offset)
            marks[room] = (position, messageNumber(publication.body))
            simulation.messages.observe(messageNumber(publication.body), in: room, at: position)
        }
    }

    private func checkStart(of answer: HistoryResult, since: Position, in room: RoomName) {
        if let first = answer.publications.first, first.offset <= since.offset {
            simulation.fail("a history of \(room) since \(since) begins at \(first.offset)")
        }
        guard since.epoch != 0, since.epoch != answer.epoch, let message = marks[room]?.message else { return }
        if answer.continuesFormerEpoch {
            simulation.sometimes.note(.continuedEpoch)
            simulation.messages.observe(message, in: room, at: Position(epoch: answer.epoch, offset: since.offset))
        } else if answer.first <= answer.offset {
            simulation.fail("a history of \(room) since \(since) hides that its messages are of another epoch")
        }
    }
}
