import Broker
import Hubs
import Keys
import Primitives

/// Uses locks that live for some milliseconds, or keeps their partition busy with slow commands.
///
/// Commands run one after the other, so a time to live begins no earlier than the last slow write before it has ended.
/// Each slow write therefore stores the earliest moment of its own end, and a lock reads that in the same transaction.
final class LockClient: Client {
    enum Role {
        /// Takes the lock, and renews it at about its deadline.
        case holder
        /// Reads it as often as it can.
        case watcher
        case slow
    }

    /// A command with this many arguments is slow, and takes `slowTime`.
    static let slowArguments = 10
    static let slowTime = Interval.milliseconds(150)
    private static let life = Interval.milliseconds(40)
    /// The lock's TTL minus the maximum clock skew between two owners.
    private static let shortestLife = Interval.milliseconds(20)

    private let role: Role
    private var pending: (command: UInt64, row: Int?)?
    private var holdsLock = false

    init(_ simulation: Simulation, _ role: Role) {
        self.role = role
        super.init(simulation)
    }

    override func begin() { ask() }
    override var isIdle: Bool { isStopped && pending == nil }
    override var state: String { pending.map { "\(role) of locks, waits for \($0)" } ?? "" }

    private func askLater() {
        pending = nil
        let pause =
            switch role {
            case .holder: simulation.clientRandom.milliseconds(holdsLock ? 15...40 : 5...60)
            case .watcher: simulation.clientRandom.milliseconds(1...4)
            case .slow: simulation.clientRandom.milliseconds(50...400)
            }
        after(pause) { [unowned self] in ask() }
    }

    private func ask() {
        guard !isStopped, simulation.isFaultPhase else { return }
        guard connection ?? connect() != nil else { return askLater() }
        // A new lock twice a second keeps the histories short.
        let key = "lock\(simulation.now.nanoseconds / 500_000_000)"
        let life = String(LockClient.life.milliseconds)
        let padding = Array(repeating: "padding", count: LockClient.slowArguments)
        switch role {
        case .holder where holdsLock: send([["PEXPIRE", key, life], ["GET", "slow"]], key, .renew)
        case .holder:
            let value = simulation.nextMessage
            simulation.nextMessage += 1
            send([["SET", key, String(value), "NX", "PX", life], ["GET", "slow"]], key, .lock(value))
        case .watcher: send([["GET", key]], key, .get)
        case .slow where simulation.clientRandom.chance(1, in: 4): send([["MGET", key] + padding], key, .get)
        case .slow:
            send([["MSET", "slow", String((simulation.now + LockClient.slowTime).nanoseconds)] + padding], key, nil)
        }
    }

    private func send(_ lines: [[String]], _ key: String, _ action: KeyHistory.Action?) {
        let command = command()
        pending = (command, action.map { simulation.keys.begin($0, on: key, by: self) })
        let calls = lines.map { line in (database: 0, arguments: line.map { Array($0.utf8) }) }
        var batch = KeyBatch(kind: .commands)
        batch.items = [.transaction(watches: [], commands: calls)]
        let bytes = batch.encoded()
        request { [unowned self] broker, session in
            if action == .get, let outcome = broker.read(keyPartition: 0, batch: bytes) {
                return keys(command, .success(outcome))
            }
            let token = RequestToken(session: session, command: command)
            broker.execute(token, keyPartition: 0, batch: bytes, isReadOnly: action == .get)
        }
        after(simulation.swarm.broker.requestTimeout * 3) { [unowned self] in
            guard pending?.command == command else { return }
            disconnect(isAbrupt: true)
            askLater()
        }
    }

    override func disconnected(_ connection: Connection) {
        guard self.connection === connection else { return }
        self.connection = nil
        if pending != nil { askLater() }
    }

    override func keys(_ command: UInt64, _ result: Result<KeyOutcome, RequestError>) {
        guard let asked = pending, asked.command == command else { return }
        defer { askLater() }
        guard let row = asked.row else { return }
        switch result {
        case .success(.replied(let bytes)): answered(row, String(decoding: bytes, as: UTF8.self))
        case .failure(let error) where error.isDefinite: simulation.keys.cancel(row)
        case .success, .failure: break
        }
    }

    private func answered(_ row: Int, _ reply: String) {
        let values = reply.split(separator: "\r\n").compactMap { line -> UInt64? in
            line == "+OK" ? 1 : line == "$-1" ? 0 : UInt64(line.drop { $0 == ":" })
        }
        let operation = simulation.keys[row]
        guard values.count >= (operation.action == .get ? 1 : 2) else {
            return simulation.fail("client \(number): \(reply)")
        }
        holdsLock = values[0] == 1
        var keptUntil = Instant.zero
        if operation.action != .get {
            if holdsLock { simulation.sometimes.note(.lockTaken) }
            if simulation.clusters.allSatisfy(\.swarm.keepsExactTime) {
                keptUntil = max(operation.invoked, Instant(nanoseconds: values[1])) + LockClient.shortestLife
            }
        }
        simulation.keys.finish(row, result: values[0], keptUntil: keptUntil, over: connection)
    }
}
