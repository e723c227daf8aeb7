import Broker
import Hubs
import Keys
import Primitives

/// Increments and reads a counter, and checks the promises of `keys.replica_read_lag`: a read shows everything that its
/// node has answered before, and everything that any node has answered longer ago than the lag.
final class ReplicaReader: Client {
    /// What all such clients have seen.
    final class Counter {
        fileprivate var answers: [(value: Int, at: Instant)] = []
        /// By the node's broker, which a restart replaces.
        fileprivate var highest: [ObjectIdentifier: (broker: Broker, value: Int)] = [:]
    }

    static let lag = Interval.milliseconds(100)

    private let counter: Counter
    private let writes: Bool
    /// `least` is set when the request arrives at the node.
    private var pending: (command: UInt64, node: Broker?, least: Int)?

    init(_ simulation: Simulation, _ counter: Counter, writes: Bool) {
        self.counter = counter
        self.writes = writes
        super.init(simulation)
    }

    override func begin() { ask() }
    override var isIdle: Bool { isStopped && pending == nil }

    /// These runs may lose acknowledged writes, or read from a standby.
    private var isChecked: Bool {
        simulation.swarm.broker.keyAck == .quorum && !simulation.scenario.has(.standby)
            && !simulation.scenario.has(.restoredMajority)
    }

    private func askLater() {
        pending = nil
        after(simulation.clientRandom.milliseconds(writes ? 5...300 : 1...30)) { [unowned self] in ask() }
    }

    private func ask() {
        guard !isStopped, simulation.isFaultPhase else { return }
        guard let connection = connection ?? connect() else { return askLater() }
        let command = command()
        pending = (command, nil, 0)
        let isWrite = writes && simulation.clientRandom.chance(1, in: 2)
        let isAtOwner = isWrite || simulation.clientRandom.chance(1, in: 20)
        var batch = KeyBatch(kind: .commands)
        batch.items = [.command(database: 0, arguments: [isWrite ? "INCR" : "GET", "visits"].map { Array($0.utf8) })]
        let bytes = batch.encoded()
        request { [unowned self] broker, session in
            guard pending?.command == command else { return }
            let node = connection.node.brokers[0]
            let old = counter.answers.last { simulation.now - $0.at >= ReplicaReader.lag }?.value ?? 0
            pending = (command, node, max(old, counter.highest[ObjectIdentifier(node)]?.value ?? 0))
            let token = RequestToken(session: session, command: command)
            if isAtOwner { return broker.execute(token, keyPartition: 0, batch: bytes, isReadOnly: !isWrite) }
            guard let outcome = broker.read(keyPartition: 0, batch: bytes, isNearby: true) else {
                return broker.readNearby(token, keyPartition: 0, batch: bytes[...])
            }
            if broker.keyOwnerships().first?.owner != connection.node.id { simulation.sometimes.note(.replicaAnswered) }
            keys(command, .success(outcome))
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
        guard let asked = pending, asked.command == command, let node = asked.node else { return }
        defer { askLater() }
        guard case .success(.replied(let bytes)) = result, bytes.first != UInt8(ascii: "-") else { return }
        let line = String(decoding: bytes, as: UTF8.self).split(separator: "\r\n").last ?? ""
        let value = Int(line.drop { $0 == ":" }) ?? 0
        if isChecked, value < asked.least { simulation.fail("a read shows \(value) visits after \(asked.least)") }
        if value > counter.answers.last?.value ?? 0 { counter.answers.append((value, simulation.now)) }
        if value > counter.highest[ObjectIdentifier(node)]?.value ?? 0 {
            counter.highest[ObjectIdentifier(node)] = (node, value)
        }
    }
}
