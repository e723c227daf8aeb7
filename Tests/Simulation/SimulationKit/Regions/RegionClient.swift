import Broker
import Hubs
import Keys
import Primitives
import Rooms

/// Publishes, schedules, reads histories and changes keys in one region, whatever its role.
final class RegionClient: Client {
    private unowned let ledger: RegionLedger
    private var open: [UInt64: (room: RoomName, message: UInt64)] = [:]
    private var isStopped = false
    private var (hasPublished, hasChangedKeys) = (false, false)

    init(_ simulation: Simulation, ledger: RegionLedger) {
        self.ledger = ledger
        super.init(simulation)
    }

    var hasWritten: Bool { hasPublished && hasChangedKeys }

    override func windDown() { isStopped = true }
    override func disconnected(_ connection: Connection) { if self.connection === connection { self.connection = nil } }

    override func begin() {
        guard !isStopped else { return }
        if draw() % 30 == 0 { disconnect(isAbrupt: false) }
        if (connection ?? connect()) != nil { send() }
        after(simulation.clientRandom.around(.milliseconds(25))) { [unowned self] in begin() }
    }

    private func send() {
        let (command, message, choice) = (command(), draw() >> 16, draw() % 10)
        let room = RoomName(simulation.clientRandom.pick(simulation.swarm.rooms))
        let payload = Array(#"{"n":\#(message)}"#.utf8)
        let body = MessageBody(payload: payload[...]).encoded()
        let line = simulation.clientRandom.pick([
            "INCR n", "SET k\(message % 5) \(message) PX 300", "SADD s \(message % 9)", "SPOP s",
        ])
        open[command] = (room, message)
        request { broker, session in
            let token = RequestToken(session: session, command: command)
            switch choice {
            case 0: broker.hub.history(token, room: room, since: nil, limit: 20, reverse: message % 2 == 0)
            case 1:
                let scheduled = ScheduledMessage(id: payload, due: 0, body: body)
                broker.hub.perform(token, .schedule(room, scheduled, delay: message % 1500))
            case 2, 3:
                var batch = KeyBatch(kind: .commands)
                batch.items = [.command(database: 0, arguments: line.split(separator: " ").map { Array($0.utf8) })]
                broker.execute(token, keyPartition: 0, batch: batch.encoded(), isReadOnly: false)
            default:
                // Duplicates stay in the log, and its readers have to skip them.
                let key: ArraySlice<UInt8> = choice == 4 ? [UInt8(message % 8)] : []
                broker.hub.publish(token, room: room, body: body[...], producer: nil, idempotencyKey: key)
            }
        }
    }

    override func published(_ command: UInt64, _ result: Result<PublishOutcome, RequestError>) {
        guard let (room, message) = open.removeValue(forKey: command), case .success(.appended(let position)) = result,
            position.epoch != 0
        else { return }
        hasPublished = true
        simulation.oracle.acknowledged += 1
        ledger.observe(message, in: room, at: position, simulation)
    }

    override func history(_ command: UInt64, _ result: Result<HistoryResult, RequestError>) {
        guard let (room, _) = open.removeValue(forKey: command), case .success(let page) = result else { return }
        for publication in page.publications { ledger.observe(publication, in: room, epoch: page.epoch, simulation) }
    }

    override func keys(_ command: UInt64, _ result: Result<KeyOutcome, RequestError>) {
        open[command] = nil
        if case .success(.replied) = result { hasChangedKeys = true }
    }
}
