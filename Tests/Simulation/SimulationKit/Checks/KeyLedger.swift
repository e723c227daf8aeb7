import Broker
import Keys
import Primitives
import Rooms

/// What clients have done with Redis keys, and the checks of that.
final class KeyLedger {
    /// The stored room to which scripts and transactions publish.
    static let room = RoomName("from-keys")

    private unowned let simulation: Simulation
    private var operations: [(key: String, operation: KeyHistory.Operation)] = []
    private var pushed: Set<UInt64> = []
    private var popped: Set<UInt64> = []
    private var poppedTwice: Set<UInt64> = []
    /// The messages that scripts and transactions have published at the feature level that stores them exactly once.
    private var promised: Set<UInt64> = []
    /// An owner was lost after acknowledging writes that may not have reached a majority.
    private var mayLackEarlyAnswers = false

    init(_ simulation: Simulation) { self.simulation = simulation }

    // MARK: Recording

    /// Notes a command whose outcome is unknown so far, and returns its row.
    func begin(_ action: KeyHistory.Action, on key: String, by client: Client) -> Int {
        let now = simulation.now
        operations.append(
            (key, .init(client: client.number, action: action, invoked: now, returned: .distantFuture, result: nil))
        )
        return operations.count - 1
    }

    subscript(row: Int) -> KeyHistory.Operation { operations[row].operation }

    func finish(_ row: Int, result: UInt64?, keptUntil: Instant = .zero, over connection: Connection?) {
        // A standby's reads may be stale.
        guard self[row].action != .get || connection?.isToPrimary == true else { return }
        simulation.sometimes.note(.keyAnswered)
        operations[row].operation.returned = simulation.now
        operations[row].operation.result = result
        operations[row].operation.keptUntil = keptUntil
    }

    /// The command definitely did not run. It becomes an unanswered read, which the checker ignores.
    func cancel(_ row: Int) { operations[row].operation.action = .get }

    func push(_ value: UInt64) { pushed.insert(value) }

    func pop(_ value: UInt64) {
        if !pushed.contains(value) { simulation.fail("\(value) was popped and never pushed") }
        if !popped.insert(value).inserted { poppedTwice.insert(value) }
    }

    func promise(_ message: UInt64) { promised.insert(message) }

    /// Notes whether an owner that replies before replicating has lost, or will lose, writes that it acknowledged.
    func noteKeysAhead(_ node: SimulatedNode, isDying: Bool) {
        for broker in node.brokers
        where broker.counters.keyEntriesUnconfirmed > 0 || (isDying && broker.keyEntriesAhead > 0) {
            mayLackEarlyAnswers = true
        }
    }

    // MARK: Checking

    func check() {
        for node in simulation.clusters.flatMap(\.nodes) {
            noteKeysAhead(node, isDying: node.isAbandoned)
            if node.brokers.contains(where: { $0.status().keys.uses.evicted > 0 }) {
                simulation.sometimes.note(.keyEvicted)
            }
        }
        if simulation.swarm.keyPartitions > 0, simulation.swarm.broker.keyAck == .owner {
            simulation.sometimes.note(mayLackEarlyAnswers ? .keyAnsweredEarly : .keyKeptEarly)
        }
        checkValuesWereWritten()
        guard !mayLackEarlyAnswers else { return }
        checkHistories(before: simulation.firstLoss ?? .distantFuture)
        guard !simulation.mayHaveLostWrites else { return }
        checkMessages()
        for value in poppedTwice.sorted() { simulation.fail("\(value) was popped twice") }
    }

    private func checkHistories(before end: Instant) {
        var histories: [String: [KeyHistory.Operation]] = [:]
        for (key, var operation) in operations where operation.invoked < end {
            if operation.returned >= end { (operation.returned, operation.result) = (.distantFuture, nil) }
            histories[key, default: []].append(operation)
        }
        for (key, operations) in histories.sorted(by: { $0.key < $1.key }) {
            simulation.sometimes.note(.keyHistoryJudged)
            if let violation = KeyHistory(key: key, operations: operations).violation() { simulation.fail(violation) }
        }
    }

    private func checkMessages() {
        func stored() -> [UInt64] { simulation.messages.messages(of: KeyLedger.room).filter(promised.contains) }
        let areStored = simulation.wait(.seconds(20), "the messages of scripts and transactions are stored") {
            Set(stored()).count == promised.count
        }
        guard areStored else { return }
        simulation.sometimes.note(.messageForwarded, promised.count)
        if stored().count > promised.count {
            simulation.fail("\(promised.count) messages from keys were stored \(stored().count) times")
        }
    }

    /// This holds even after a loss.
    private func checkValuesWereWritten() {
        var written: [String: Set<UInt64>] = [:]
        var increments: [String: UInt64] = [:]
        for (key, operation) in operations {
            switch operation.action {
            case .set(let value), .lock(let value): written[key, default: []].insert(value)
            case .increment: increments[key, default: 0] += 1
            case .get, .renew: break
            }
        }
        for (key, operation) in operations {
            guard let result = operation.result, result > increments[key] ?? 0 else { continue }
            if operation.action == .increment { simulation.fail("\(key) was counted to \(result)") }
            if operation.action == .get, written[key]?.contains(result) != true {
                simulation.fail("\(key) was read as \(result), which nobody wrote")
            }
        }
    }
}
