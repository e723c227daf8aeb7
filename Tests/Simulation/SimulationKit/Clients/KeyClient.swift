import Broker
import Hubs
import Keys
import Primitives

/// Runs Redis commands on any node, one at a time, as the RESP server would. After an error, the last command's outcome
/// is unknown.
final class KeyClient: Client {
    private enum Role {
        case register(String)
        case counter(String)
        /// Pushes unique numbers.
        case pusher
        /// Pops them, blocking while the list is empty.
        case popper
        /// Fills memory with evictable keys.
        case filler
        /// Sets keys with a TTL, and checks when they expire.
        case leaser

        var isLeaser: Bool { if case .leaser = self { true } else { false } }
    }

    private struct Lease {
        var key: String
        var life: Interval
        var asked: Instant
        /// When the write was confirmed.
        var begun: Instant?

        /// Clocks may be off by half of the longest network delay, and a log whose time is ahead converges only slowly.
        static let tolerance = Interval.milliseconds(700)
    }

    private var role: Role
    private var pending: (command: UInt64, row: Int?, ticket: UInt64?)?
    private var isStopped = false
    private var asked = 0
    private let most: Int
    private var lease: Lease?
    private var lookedAt = Instant.zero

    override init(_ simulation: Simulation) {
        let random = simulation.clientRandom.below(6)
        role =
            switch random {
            case 0, 1: .register("r\(simulation.clientRandom.below(2))")
            case 2, 3: .counter("c\(simulation.clientRandom.below(2))")
            case 4: .pusher
            default: .popper
            }
        if simulation.swarm.broker.keyMemory.bytes > 0, simulation.clientRandom.chance(1, in: 3) { role = .filler }
        let keepsKeys = simulation.swarm.broker.keyAck == .quorum && simulation.swarm.broker.keyMemory.bytes == 0
        if simulation.swarm.agreesOnTime, keepsKeys, simulation.clientRandom.chance(1, in: 4) { role = .leaser }
        most = simulation.clientRandom.pick(10...40) * (role.isLeaser ? 5 : 1)
        super.init(simulation)
    }

    override func begin() { step() }

    override func windDown() {
        isStopped = true
        // The pushers have stopped, so a blocked popper would wait forever.
        if case .popper = role, pending != nil { leave() }
    }

    override var isIdle: Bool { isStopped && pending == nil }
    override var state: String { "\(role), waits for \(pending.map { "\($0)" } ?? "nothing")" }

    private func leave() {
        if let ticket = pending?.ticket {
            request { broker, _ in broker.cancel(ticket: ticket, keyPartition: 0) }
        }
        pending = nil
        disconnect(isAbrupt: false)
    }

    private func step() {
        guard !isStopped else { return }
        if simulation.clientRandom.chance(1, in: 15), pending == nil { disconnect(isAbrupt: true) }
        if pending?.ticket != nil, simulation.clientRandom.chance(1, in: 40) { leave() }
        if pending == nil, asked < most { ask() }
        after(simulation.clientRandom.around(simulation.swarm.publishSpacing) + .microseconds(300)) { [unowned self] in
            step()
        }
    }

    private func ask() {
        guard connection ?? connect() != nil else { return }
        asked += 1
        let command = command()
        var line: [String]
        var row: Int?
        var isReadOnly = false
        var waits = false
        switch role {
        case .register(let key):
            if simulation.clientRandom.chance(1, in: 2) {
                let value = simulation.nextMessage
                simulation.nextMessage += 1
                line = ["SET", key, String(value)]
                row = simulation.note(key, .set(value), of: self)
            } else {
                line = ["GET", key]
                isReadOnly = simulation.clientRandom.chance(3, in: 4)
                row = simulation.note(key, .get, of: self)
            }
        case .counter(let key):
            if simulation.clientRandom.chance(3, in: 4) {
                line = ["INCR", key]
                row = simulation.note(key, .increment, of: self)
            } else {
                line = ["GET", key]
                isReadOnly = true
                row = simulation.note(key, .get, of: self)
            }
        case .pusher:
            let value = simulation.nextMessage
            simulation.nextMessage += 1
            simulation.pushed.insert(value)
            line = ["RPUSH", "list", String(value)]
        case .popper:
            line = ["BLPOP", "list", simulation.clientRandom.chance(1, in: 2) ? "0" : "0.3"]
            waits = true
        case .filler:
            let key = "filler\(simulation.clientRandom.below(60))"
            isReadOnly = simulation.clientRandom.chance(1, in: 4)
            let value = String(repeating: "x", count: 1000)
            let life = String(simulation.clientRandom.pick(500...60_000))
            line = isReadOnly ? ["GET", key] : ["SET", key, value, "PX", life]
        case .leaser:
            if let lease, lease.begun != nil {
                line = ["GET", lease.key]
                isReadOnly = simulation.clientRandom.chance(3, in: 4)
            } else {
                let life = simulation.clientRandom.pick(800...2500)
                let key = "lease\(number)-\(command)"
                lease = Lease(key: key, life: .milliseconds(UInt64(life)), asked: simulation.now)
                line = ["SET", key, "1", "PX", String(life)]
            }
        }
        lookedAt = simulation.now
        var batch = KeyBatch(kind: .commands)
        batch.items = [.command(database: 0, arguments: line.map { Array($0.utf8) })]
        pending = (command, row, nil)
        request { [unowned self] broker, session in
            var batch = batch
            if waits {
                batch.ticket = broker.nextTicket()
                if pending?.command == command { pending?.ticket = batch.ticket }
            } else if !isReadOnly, let outcome = broker.write(keyPartition: 0, batch: batch.encoded()) {
                return keys(command, .success(outcome))
            }
            broker.execute(
                RequestToken(session: session, command: command),
                keyPartition: 0,
                batch: batch.encoded(),
                isReadOnly: isReadOnly
            )
        }
        guard !waits else { return }
        // The client-side timeout.
        after(simulation.swarm.broker.requestTimeout * 3) { [unowned self] in
            guard pending?.command == command else { return }
            pending = nil
            forgetLease()
            disconnect(isAbrupt: true)
        }
    }

    override func disconnected(_ connection: Connection) {
        guard self.connection === connection else { return }
        self.connection = nil
        pending = nil
        forgetLease()
    }

    /// An unconfirmed lease may or may not exist, so it cannot be checked.
    private func forgetLease() { if lease?.begun == nil { lease = nil } }

    override func keys(_ command: UInt64, _ result: Result<KeyOutcome, RequestError>) {
        guard let asked = pending, asked.command == command else { return }
        switch result {
        case .success(.replied(let bytes)):
            pending = nil
            answered(asked.row, bytes)
        case .success(.waits): simulation.sometimes.note(.keyWaited)
        case .success(.unknown), .failure(.timeout):
            pending = nil
            forgetLease()
            disconnect(isAbrupt: false)
        case .failure:
            // The command definitely did not run, so forget it.
            pending = nil
            forgetLease()
            if let row = asked.row { simulation.keyOperations[row].operation.action = .get }
        }
    }

    func served(_ ticket: UInt64, _ reply: [UInt8]?) {
        guard pending?.ticket == ticket else { return }
        pending = nil
        simulation.sometimes.note(.keyServed)
        if let reply { answered(nil, reply) } else { disconnect(isAbrupt: false) }
    }

    func waits(by ticket: UInt64) -> Bool { pending?.ticket == ticket }

    private func answered(_ row: Int?, _ bytes: [UInt8]) {
        let text = String(decoding: bytes, as: UTF8.self)
        let lines = text.split(separator: "\r\n", omittingEmptySubsequences: false)
        if text.hasPrefix("-") {
            simulation.fail("client \(number): \(text)")
            return
        }
        if case .popper = role {
            if text.hasPrefix("*2"), lines.count > 4, let value = UInt64(lines[4]) { simulation.pop(value) }
            return
        }
        if case .leaser = role { checkLease(text) }
        guard let row else { return }
        simulation.keyOperations[row].operation.returned = simulation.now
        var value: UInt64?
        if text.hasPrefix(":") { value = UInt64(lines[0].dropFirst()) }
        if text.hasPrefix("$-1") { value = 0 }
        if text.hasPrefix("$"), lines.count > 1, !text.hasPrefix("$-1") { value = UInt64(lines[1]) }
        simulation.keyOperations[row].operation.result = value
    }

    private func checkLease(_ reply: String) {
        guard let lease else { return }
        guard let begun = lease.begun else {
            self.lease?.begun = simulation.now
            return
        }
        if reply.hasPrefix("$-1") {
            if simulation.now + Lease.tolerance < lease.asked + lease.life {
                simulation.fail(
                    "\(lease.key) of \(lease.life.milliseconds) ms was gone after \(simulation.now - lease.asked)"
                )
            }
            simulation.sometimes.note(.leaseEnded)
            self.lease = nil
        } else if lookedAt > begun + lease.life + Interval(nanoseconds: lease.life.nanoseconds / 3) + Lease.tolerance {
            simulation.fail("\(lease.key) of \(lease.life.milliseconds) ms was there after \(lookedAt - begun)")
        }
    }
}

extension Simulation {
    /// Records a number that a client popped from the list.
    func pop(_ value: UInt64) {
        if !pushed.contains(value) { fail("\(value) was popped and never pushed") }
        if !popped.insert(value).inserted { poppedTwice.insert(value) }
    }

    /// Notes a command on a key for the history, and returns its row.
    func note(_ key: String, _ action: KeyHistory.Action, of client: Client) -> Int {
        keyOperations.append(
            (
                key,
                KeyHistory.Operation(
                    client: client.number,
                    action: action,
                    invoked: now,
                    returned: .distantFuture,
                    result: nil
                )
            )
        )
        return keyOperations.count - 1
    }

    /// Notes whether an owner that replies before replicating has lost, or will lose, writes that it acknowledged.
    func noteKeysAhead(_ node: SimulatedNode, isDying: Bool) {
        for broker in node.brokers
        where broker.counters.keyEntriesUnconfirmed > 0 || (isDying && broker.keyEntriesAhead > 0) {
            mayLackKeys = true
        }
    }

    /// Checks that every key's history is linearizable. If an owner was lost with writes that it had acknowledged
    /// early, checks only that every value read was written at some point.
    func checkKeys() {
        for node in nodes {
            noteKeysAhead(node, isDying: node.isAbandoned)
            for broker in node.brokers where broker.status().keys.uses.evicted > 0 { sometimes.note(.keyEvicted) }
        }
        if swarm.keyPartitions > 0, swarm.broker.keyAck == .owner {
            sometimes.note(mayLackKeys ? .keyAnsweredEarly : .keyKeptEarly)
        }
        guard !mayLackKeys else { return checkLossyKeys() }
        for value in poppedTwice.sorted() { fail("\(value) was popped twice") }
        var histories: [KeyHistory] = []
        for (key, operation) in keyOperations {
            if let row = histories.firstIndex(where: { $0.key == key }) {
                histories[row].operations.append(operation)
            } else {
                histories.append(KeyHistory(key: key, operations: [operation]))
            }
        }
        for history in histories {
            sometimes.note(.keyHistoryJudged)
            if let violation = history.violation() { fail(violation) }
        }
    }
}

extension Simulation {
    private func checkLossyKeys() {
        var written: [String: Set<UInt64>] = [:]
        var increments: [String: UInt64] = [:]
        for (key, operation) in keyOperations {
            switch operation.action {
            case .set(let value): written[key, default: []].insert(value)
            case .increment: increments[key, default: 0] += 1
            case .get, .lock, .renew: break
            }
        }
        for (key, operation) in keyOperations {
            guard let result = operation.result, result != 0 else { continue }
            switch operation.action {
            case .set, .lock, .renew: break
            case .increment where result > increments[key] ?? 0: fail("\(key) was counted to \(result)")
            case .get where result > increments[key] ?? 0 && written[key]?.contains(result) != true:
                fail("\(key) was read as \(result), which nobody wrote")
            case .increment, .get: break
            }
        }
    }
}
