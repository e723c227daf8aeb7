import Broker
import HistoryChecker
import Hubs
import Primitives
import Rooms

/// Subscribes to one room and resumes, on any node, from where it was. A consumer acknowledges, and continues from its
/// durable cursor.
final class Subscriber: Client {
    private enum Phase: Equatable {
        case away
        case asking(UInt64)
        case subscribed
    }

    let room: RoomName
    let isConsumer: Bool
    private let roomNumber: UInt32
    let isStored: Bool
    private let startsAtBeginning: Bool
    private var phase = Phase.away
    private var epoch: UInt64 = 0
    /// The last offset received; nil before its first subscription.
    private var last: UInt64?
    private var acknowledged: UInt64 = 0
    /// The messages delivered to a consumer so far, by offset.
    private var handed: [UInt64: UInt64] = [:]
    /// The best-effort messages of this subscription.
    private var heard: Set<UInt64> = []
    private weak var lastNode: SimulatedNode?
    private var asked: (invoked: Instant, isRecovering: Bool) = (.zero, false)
    /// The queue of the connection is full: nothing is taken until it is writable again.
    private var isFull = false
    private let window: UInt32

    init(_ simulation: Simulation, room: String, isConsumer: Bool, startsAtBeginning: Bool = false) {
        self.startsAtBeginning = startsAtBeginning
        self.room = RoomName(room)
        self.isConsumer = isConsumer
        isStored = !room.hasPrefix("be:")
        roomNumber = simulation.history.rooms.number(of: room)
        window = simulation.clientRandom.pick([1, 4, 100])
        super.init(simulation)
    }

    override func begin() { step() }
    override var state: String {
        "subscriber of \(room), \(phase) at \(last ?? 0) of \(simulation.primary.lastOffset(of: room))"
    }

    private func step() {
        switch phase {
        case .away: subscribe()
        case .asking: break
        case .subscribed:
            if !isStopped, simulation.swarm.habits.contains(.resubscribe), simulation.clientRandom.chance(1, in: 15) {
                leave()
            } else if isConsumer {
                acknowledge()
            }
        }
        after(simulation.clientRandom.around(isStopped ? .milliseconds(8) : .milliseconds(25)) + .milliseconds(1)) {
            [unowned self] in step()
        }
    }

    private func subscribe() {
        guard connection ?? connect() != nil else { return }
        let command = command()
        var options = SubscribeOptions()
        if isConsumer {
            options.ackWindow = window
            options.consumer = Array("c\(number)".utf8)
            // Resume from the client's own position: the cursor may not have been stored before its gateway died.
            if last != nil {
                options.recover = Position(epoch: epoch, offset: acknowledged)
                // A position to resume from is stored like an acknowledgement, even if it is the end of a gap.
                recordAcknowledge(acknowledged)
            }
        } else if let last, isStored {
            options.recover = Position(epoch: epoch, offset: last)
        } else {
            options.fromBeginning = startsAtBeginning || simulation.clientRandom.chance(1, in: 2)
        }
        phase = .asking(command)
        asked = (simulation.now, options.recover != nil)
        isFull = false
        let (room, chosen) = (room, options)
        request { broker, session in
            broker.hub.subscribe(RequestToken(session: session, command: command), room: room, options: chosen)
        }
        after(simulation.swarm.broker.requestTimeout * 3) { [unowned self] in
            guard phase == .asking(command) else { return }
            phase = .away
            disconnect(isAbrupt: true)
        }
    }

    /// Disconnects, cleanly or abruptly, or just unsubscribes.
    private func leave() {
        phase = .away
        guard simulation.clientRandom.chance(1, in: 3), let connection, connection.session != nil else {
            return disconnect(isAbrupt: simulation.clientRandom.chance(1, in: 2))
        }
        let room = room
        request { broker, session in _ = broker.hub.unsubscribe(session, room: room) }
    }

    private func acknowledge() {
        guard let last, last > acknowledged, simulation.clientRandom.chance(2, in: 3) else { return }
        let offset = acknowledged + 1 + simulation.clientRandom.below(last - acknowledged)
        acknowledge(offset)
    }

    private func acknowledge(_ offset: UInt64) {
        simulation.trace.line(simulation.now) { "subscriber \(number) of \(self.room) acknowledges \(offset)" }
        acknowledged = offset
        recordAcknowledge(offset)
        let (room, position) = (room, Position(epoch: epoch, offset: offset))
        request { broker, session in
            do {
                try broker.hub.acknowledge(session, room: room, position: position)
            } catch {
                // The subscription may have ended while the acknowledgement travelled.
            }
        }
    }

    private func recordAcknowledge(_ offset: UInt64) {
        record(
            HistoryRecord(
                invoked: simulation.now,
                returned: .distantFuture,
                process: number,
                connection: connection?.number ?? 0,
                kind: .acknowledge,
                room: roomNumber,
                epoch: epochNumber(epoch),
                producer: UInt64(number),
                offset: offset,
                outcome: .info
            )
        )
    }

    /// A subscriber reaches the head of its room. A consumer also acknowledges everything, each offset once, and its
    /// cursor must reach that offset on every replica. Lost acknowledgements are resent to the next owner.
    override func check(in cluster: SimulatedCluster) {
        guard isStored else { return }
        let (partition, name) = (cluster.swarm.partition(of: room), Array("c\(number)".utf8))
        // With a window of one, every message takes a round trip.
        let limit = Interval.seconds(60) + .milliseconds(40) * cluster.lastOffset(of: room)
        simulation.wait(limit, "subscriber \(number) reaches the head") {
            guard phase == .subscribed, let last, let head = cluster.head(of: room), last + 1 >= head.next else {
                return false
            }
            if isConsumer, last > acknowledged { acknowledge(last) }
            // A consumer that never acknowledged anything need not have a cursor.
            return !isConsumer || acknowledged == 0
                || cluster.replicas(of: partition).allSatisfy { node in
                    // Messages deleted by retention are announced as a gap, which is not acknowledged.
                    max(node.state(of: partition)?.cursor(name, in: room) ?? 0, head.first - 1) == acknowledged
                }
        }
    }

    override func disconnected(_ connection: Connection) {
        guard self.connection === connection else { return }
        self.connection = nil
        phase = .away
    }

    override func resubscribe() {
        // Consumers are sent away from a cluster that stops taking writes.
        let isSentAway = isConsumer && simulation.regions != nil
        if !mayEnd, !isSentAway { simulation.fail("the history of \(room) was reset") }
        phase = .away
    }

    /// The epoch of a room without messages is only kept while its owner knows of subscribers.
    private var mayEnd: Bool { simulation.mayBeginEpoch(room) || last ?? 0 == 0 }

    // MARK: Receiving

    override func subscribed(_ command: UInt64, _ result: Result<SubscribeResult, RequestError>) -> UInt64? {
        guard phase == .asking(command) else { return nil }
        guard case .success(let answer) = result else {
            phase = .away
            if simulation.clientRandom.chance(1, in: 2) { disconnect(isAbrupt: false) }
            return nil
        }
        phase = .subscribed
        heard = []
        guard isStored else { return nil }
        let before = last
        simulation.trace.line(simulation.now) {
            "subscriber \(number) of \(room) at \(before ?? 0), acknowledged \(acknowledged): "
                + "begins at \(answer.offset), recovering \(answer.wasRecovering), "
                + "gap \(answer.gap.map { "\($0)" } ?? "none")"
        }
        if let gap = answer.gap { note(gap, before: before) }
        if isConsumer {
            startFromCursor(answer, before: before)
        } else if asked.isRecovering {
            if answer.recovered {
                simulation.sometimes.note(.resumed)
                if let lastNode, lastNode !== connection?.node { simulation.sometimes.note(.resumedElsewhere) }
            }
            // Any change of position must be announced as a gap.
            if let gap = answer.gap {
                set(gap.to, answer.epoch)
            } else if epoch != answer.epoch, mayEnd, answer.offset == before {
                simulation.sometimes.note(.continuedEpoch)
                set(answer.offset, answer.epoch)
            } else if epoch != answer.epoch {
                simulation.fail("session \(number) resumed in another epoch of \(room)")
            } else if answer.offset != before {
                simulation.fail("session \(number) of \(room) resumed at \(answer.offset) instead of \(before ?? 0)")
            }
        } else {
            set(answer.offset, answer.epoch)
        }
        lastNode = connection?.node
        return receive(room, answer.publications)
    }

    private func startFromCursor(_ answer: SubscribeResult, before: UInt64?) {
        if answer.wasRecovering {
            simulation.sometimes.note(.cursorResumed)
            if let before, answer.offset < before { simulation.sometimes.note(.redelivered) }
        } else if before == nil {
            // The server stores the starting position as the cursor.
            record(cursorRecord(.acknowledge, answer, offset: answer.offset, returned: .distantFuture, .info))
        } else if !mayEnd {
            simulation.fail("consumer \(number) of \(room) was reset, it had acknowledged \(acknowledged)")
        }
        let start = answer.gap.map { max($0.from, 1) - 1 } ?? answer.offset
        if answer.wasRecovering, before == nil || start != acknowledged {
            // This is not the requested position, so it must be the stored cursor.
            if before == nil {
                record(cursorRecord(.acknowledge, answer, offset: start, returned: .distantFuture, .info))
            }
            // A node that has yet to learn that its cluster is a standby reads the copy's older cursor.
            if connection?.isToPrimary == true {
                record(cursorRecord(.cursor, answer, offset: start, returned: simulation.now, .ok))
            }
        }
        if let before, answer.offset > before, answer.gap == nil { passAgain(before + 1, answer.offset) }
        set(answer.offset, answer.epoch)
        acknowledged = answer.offset
    }

    /// An earlier session's acknowledgement was stored after this session had been rewound. The cursor may then skip
    /// messages, but only those already delivered to this consumer.
    private func passAgain(_ from: UInt64, _ to: UInt64) {
        for offset in from...to {
            guard let message = handed[offset] else { return }
            recordReceive(offset, message)
        }
        last = to
    }

    private func cursorRecord(
        _ kind: RecordKind,
        _ answer: SubscribeResult,
        offset: UInt64,
        returned: Instant,
        _ outcome: RecordOutcome
    ) -> HistoryRecord {
        HistoryRecord(
            invoked: asked.invoked,
            returned: returned,
            process: number,
            kind: kind,
            room: roomNumber,
            epoch: epochNumber(answer.epoch),
            producer: UInt64(number),
            offset: offset,
            outcome: outcome
        )
    }

    private func note(_ gap: Gap, before: UInt64?) {
        simulation.sometimes.note(.gapSent)
        if gap.reason == .epoch, !mayEnd {
            simulation.fail("session \(number) at \(before ?? 0) of \(room) was told that its history is over: \(gap)")
        }
        // After a room was deleted, the offsets of the gap are those of its new epoch.
        if !isConsumer, gap.reason != .epoch, let before, gap.from != before + 1 {
            simulation.fail("session \(number) at \(before) of \(room) was told of a gap from \(gap.from) to \(gap.to)")
        }
    }

    private func set(_ offset: UInt64, _ epoch: UInt64) {
        self.epoch = epoch
        last = offset
        record(
            HistoryRecord(
                invoked: simulation.now,
                returned: simulation.now,
                process: number,
                connection: connection?.number ?? 0,
                kind: .subscribe,
                room: roomNumber,
                epoch: epochNumber(epoch),
                offset: offset
            )
        )
    }

    override func gap(_ gap: Gap) {
        guard phase == .subscribed, !isFull else { return }
        note(gap, before: last)
        set(gap.to, epoch)
        // A gap contains nothing to acknowledge.
        acknowledged = gap.to
    }

    override func receive(_ name: RoomName, _ publications: [Publication]) -> UInt64? {
        guard phase == .subscribed, name == room else { return nil }
        if isFull, isStored, !publications.isEmpty { return (last ?? 0) + 1 }
        for publication in publications {
            if isStored, simulation.isFaultPhase, simulation.swarm.habits.contains(.readSlowly),
                simulation.clientRandom.chance(1, in: 40)
            {
                isFull = true
                let connection = connection
                after(simulation.clientRandom.milliseconds(1...150)) { [unowned self] in
                    guard let connection, self.connection === connection, isFull else { return }
                    request { [unowned self] broker, session in
                        isFull = false
                        broker.hub.sessionWritable(session)
                    }
                }
                return publication.offset
            }
            take(publication)
        }
        return nil
    }

    private func take(_ publication: Publication) {
        let message = messageNumber(publication.body)
        recordReceive(publication.offset, message)
        guard isStored else {
            if !heard.insert(message).inserted { simulation.fail("subscriber \(number) got message \(message) twice") }
            return simulation.sometimes.note(.bestEffortDelivered)
        }
        if publication.offset != (last ?? 0) + 1 {
            simulation.fail("subscriber \(number) at \(last ?? 0) of \(room) got message \(publication.offset)")
        }
        simulation.messages.observe(message, in: room, at: Position(epoch: epoch, offset: publication.offset))
        last = publication.offset
        if isConsumer { handed[publication.offset] = message }
    }

    private func recordReceive(_ offset: UInt64, _ message: UInt64) {
        record(
            HistoryRecord(
                invoked: simulation.now,
                returned: simulation.now,
                process: number,
                connection: connection?.number ?? 0,
                kind: .receive,
                room: roomNumber,
                epoch: isStored ? epochNumber(epoch) : 0,
                message: message,
                offset: offset
            )
        )
    }
}
