import Broker
import HistoryChecker
import Hubs
import Primitives
import Rooms

/// Publishes to one room. A message with an unknown outcome is retried, on any node, when its kind makes that safe.
final class Publisher: Client {
    enum Kind {
        /// Each message is sent once, in order, over one connection: it may be lost but never duplicated.
        case plain
        /// Each message has an idempotency key, and is retried until its outcome is known.
        case keyed
        /// Each message has a producer generation and a contiguous sequence number. Retries use go-back-N.
        case stamped
        case bestEffort
    }

    private struct Message {
        var number: UInt64
        var epoch: UInt64 = 0
        var sequence: UInt64 = 0
        /// The partition's count of owner changes when the message was first sent.
        var ownerChanges: Int
        /// The attempt in flight, if any.
        var command: UInt64?
        var connection: UInt32 = 0
        var invoked = Instant.zero
        var attempts = 0
        /// The earliest time for a retry.
        var rested = Instant.zero
    }

    let kind: Kind
    let room: RoomName
    private let roomNumber: UInt32
    private let partition: PartitionID
    private var open: [Message] = []
    private var epoch: UInt64 = 1
    private var nextSequence: UInt64 = 0
    /// The newest producer generation with a confirmed append.
    private var confirmedEpoch: UInt64 = 0
    private let window: Int
    private let isOrdered: Bool
    private let most: Int?
    private var created = 0

    /// - Parameter most: how many messages to publish, or nil to continue until `windDown`.
    init(_ simulation: Simulation, _ kind: Kind, room: String, most: Int? = nil) {
        self.most = most
        self.kind = kind
        self.room = RoomName(room)
        roomNumber = simulation.history.rooms.number(of: room)
        window = simulation.clientRandom.pick([1, 1, 3, 5])
        partition = simulation.swarm.partition(of: self.room)
        // A gateway's stream is forgotten after ten minutes of log time, and a clock that jumps an hour is past that.
        isOrdered = simulation.swarm.keepsTime
        super.init(simulation)
    }

    func isWaiting(for partition: PartitionID) -> Bool {
        partition == self.partition && open.contains { $0.command != nil }
    }

    private var ownerChanges: Int { simulation.clusters[0].oracle.ownerChanges[Int(partition.rawValue)] }

    override func begin() { step() }

    override var isIdle: Bool { isStopped && open.isEmpty }

    override var state: String {
        open.isEmpty
            ? ""
            : "\(kind) \(room) "
                + open.map { "#\($0.number) \($0.epoch):\($0.sequence) x\($0.attempts)" }.joined(separator: ", ")
    }

    private static let round: UInt64 = 2_400_000_000
    private static let rest: UInt64 = 2_000_000_000

    private func step() {
        guard !isStopped || !open.isEmpty else { return }
        if !isStopped, simulation.swarm.habits.contains(.restartProducer), kind == .stamped,
            simulation.clientRandom.chance(1, in: 200)
        {
            restartProducer()
        }
        if simulation.clientRandom.chance(1, in: 100) { change() }
        if !isStopped, open.count < window { create() }
        send()
        // Busy seeds slow down, because many short runs find more than a few long ones.
        let spacing = simulation.swarm.publishSpacing * (1 + UInt64(simulation.messages.acknowledgedCount / 300))
        var pause = simulation.clientRandom.around(spacing) + .microseconds(100)
        // All publishers of an expiring room pause together, long enough for it to be deleted.
        let rest = Publisher.round - simulation.now.nanoseconds % Publisher.round
        if !isStopped, open.isEmpty, simulation.swarm.mayEnd(room.description), rest < Publisher.rest {
            pause = Interval(nanoseconds: rest)
        }
        after(pause) { [unowned self] in step() }
    }

    private func create() {
        var message = Message(
            number: simulation.nextMessage,
            ownerChanges: ownerChanges
        )
        simulation.nextMessage += 1
        if kind == .stamped, epoch > 1, confirmedEpoch == epoch, simulation.clientRandom.chance(1, in: 20) {
            // A zombie process of the previous generation publishes again.
            message.epoch = epoch - 1
            message.sequence = 1_000_000
        } else if kind == .stamped {
            message.epoch = epoch
            message.sequence = nextSequence
            nextSequence += 1
        }
        open.append(message)
        created += 1
        if created == most { isStopped = true }
    }

    /// Sends the messages that are not in flight. A stamped message waits until its predecessors are.
    private func send() {
        guard !open.isEmpty, let connection = connection ?? connect() else { return }
        for row in open.indices where open[row].command == nil {
            if kind != .keyed, kind != .stamped, open[row].attempts > 0 { continue }
            if open[row].rested > simulation.now {
                if kind == .stamped { return }
                continue
            }
            let command = command()
            open[row].command = command
            open[row].connection = connection.number
            open[row].invoked = simulation.now
            open[row].attempts += 1
            transmit(open[row], command)
        }
    }

    private func transmit(_ message: Message, _ command: UInt64) {
        let filling = String(
            repeating: "x",
            count: Int(simulation.clientRandom.below(UInt64(simulation.swarm.payload)))
        )
        let payload = Array(#"{"n":\#(message.number),"x":"\#(filling)"}"#.utf8)
        let tags = simulation.swarm.habits.contains(.filter) ? simulation.messages.tags(for: message.number) : []
        let body = MessageBody(payload: payload[...], tags: tags).encoded()
        let room = room
        let stamp =
            kind == .stamped
            ? ProducerStamp(id: Array("p\(number)".utf8)[...], epoch: message.epoch, sequence: message.sequence) : nil
        let key = kind == .keyed ? Array("k\(message.number)".utf8) : []
        request { broker, session in
            broker.hub.publish(
                RequestToken(session: session, command: command),
                room: room,
                body: body[...],
                producer: stamp,
                idempotencyKey: key[...]
            )
        }
        // The client-side timeout.
        let timeout = simulation.swarm.broker.requestTimeout * 2
        after(timeout) { [unowned self] in
            guard let row = open.firstIndex(where: { $0.command == command }) else { return }
            end(row, .info)
            change()
        }
    }

    /// Switches to another connection without waiting for outstanding replies.
    private func change() {
        for row in open.indices.reversed() where open[row].command != nil { end(row, .info) }
        disconnect(isAbrupt: simulation.clientRandom.chance(1, in: 2))
    }

    override func disconnected(_ connection: Connection) {
        guard self.connection === connection else { return }
        self.connection = nil
        for row in open.indices.reversed() where open[row].command != nil { end(row, .info) }
    }

    override func published(_ command: UInt64, _ result: Result<PublishOutcome, RequestError>) {
        guard let row = open.firstIndex(where: { $0.command == command }) else { return }
        switch result {
        case .success(.appended(let position)): acknowledge(row, position, isDuplicate: false)
        case .success(.duplicate(let position)): acknowledge(row, position, isDuplicate: true)
        case .success(.duplicateUnknownOffset) where !simulation.mayHaveLostWrites:
            // Without a position, the history checker cannot tell a trimmed message from a lost one.
            guard let position = simulation.messages.position(of: open[row].number, in: room) else {
                return simulation.fail("message \(open[row].number) is reported as a duplicate but is in no log")
            }
            acknowledge(row, position, isDuplicate: true)
        case .success: end(row, .ok, isDecided: true)
        case .failure(.refused(let outcome)):
            switch outcome {
            case .fenced:
                simulation.sometimes.note(.producerFenced)
                end(row, .fail, isDecided: true)
            case .sequenceGap, .unknownProducer: goBack(row)
            default:
                simulation.fail("message \(open[row].number) in \(room) was rejected: \(outcome)")
            }
        case .failure(let error):
            simulation.trace.line(simulation.now) { "client \(number): message \(open[row].number) failed: \(error)" }
            if error == .noQuorum { simulation.sometimes.note(.publishRefused) }
            if error == .timeout { simulation.sometimes.note(.publishTimedOut) }
            end(row, error.isDefinite ? .fail : .info)
        }
    }

    private func acknowledge(_ row: Int, _ position: Position, isDuplicate: Bool) {
        let message = open[row]
        if kind == .stamped {
            confirmedEpoch = max(confirmedEpoch, message.epoch)
            if message.epoch < confirmedEpoch, message.sequence == 1_000_000, !simulation.mayHaveLostWrites {
                simulation.fail("an old generation of producer \(number) was not fenced")
            }
        }
        if kind != .bestEffort {
            simulation.messages.acknowledge(message.number, in: room, at: position)
        }
        if isDuplicate {
            simulation.sometimes.note(.duplicateAnswered)
            if message.attempts == 1, isOrdered {
                simulation.fail("message \(message.number) is reported as a duplicate but has no original")
            }
            if ownerChanges > message.ownerChanges {
                simulation.sometimes.note(.duplicateAcrossFailover)
            }
        }
        end(row, .ok, isDecided: true, position: position)
    }

    /// An earlier sequence number is missing, so resend everything from the oldest open message.
    private func goBack(_ row: Int) {
        let sequence = open[row].sequence
        end(row, .fail)
        if sequence == 0 { simulation.fail("sequence 0 of a producer was refused as out of order") }
        // The missing messages were acknowledged, so the producer no longer has them.
        if row == 0, simulation.mayHaveLostWrites { restartProducer() }
    }

    /// Records the attempt. A message with an unknown outcome stays open if it is safe to retry.
    private func end(_ row: Int, _ outcome: RecordOutcome, isDecided: Bool = false, position: Position? = nil) {
        let message = open[row]
        write(message, outcome, returned: simulation.now, position)
        if isDecided || kind == .plain || kind == .bestEffort {
            open.remove(at: row)
        } else {
            open[row].command = nil
            // Back off. Every retry adds an entry, so without backoff clients could overload a cluster that is
            // configured not to batch, and keep its queueing delay above their timeout forever.
            open[row].rested = simulation.now + simulation.swarm.broker.requestTimeout * UInt64(message.attempts / 10)
        }
    }

    private func write(_ message: Message, _ outcome: RecordOutcome, returned: Instant, _ position: Position?) {
        var producer: UInt64 = 0
        var sequence: UInt64 = 0
        switch kind {
        case .plain where isOrdered:
            producer = 1 << 40 | UInt64(message.connection)
            sequence = message.number
        case .keyed: producer = 1 << 41 | UInt64(number)
        case .stamped:
            producer = UInt64(number)
            sequence = message.sequence + 1
        case .plain, .bestEffort: break
        }
        record(
            HistoryRecord(
                invoked: message.invoked,
                returned: returned,
                process: number,
                connection: message.connection,
                kind: .publish,
                room: roomNumber,
                epoch: position.map { $0.epoch == 0 ? 0 : epochNumber($0.epoch) } ?? 0,
                producer: producer,
                producerGeneration: UInt32(message.epoch),
                sequence: sequence,
                message: message.number,
                offset: position?.offset ?? 0,
                outcome: outcome
            )
        )
    }

    /// Restarts the producer, which forgets its messages in flight.
    private func restartProducer() {
        for message in open where message.command != nil { write(message, .info, returned: simulation.now, nil) }
        open = []
        epoch += 1
        nextSequence = 0
        disconnect(isAbrupt: true)
    }

    override func finish() {
        for message in open where message.command != nil { write(message, .info, returned: .distantFuture, nil) }
        open = []
    }
}
