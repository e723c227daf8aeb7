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
        /// The client leaves the key alone until it must be gone.
        var isPatient: Bool
    }

    private var role: Role
    private var pending: (command: UInt64, row: Int?, ticket: UInt64?)?
    private var asked = 0
    private let most: Int
    private var lease: Lease?
    private var lookedAt = Instant.zero

    init(_ simulation: Simulation, isLeaser: Bool = false) {
        let random = simulation.clientRandom.below(6)
        role =
            switch random {
            case 0, 1: .register("r\(simulation.clientRandom.below(2))")
            case 2, 3: .counter("c\(simulation.clientRandom.below(2))")
            case 4: .pusher
            default: .popper
            }
        if simulation.swarm.broker.keyMemory.bytes > 0, simulation.clientRandom.chance(1, in: 3) { role = .filler }
        if isLeaser { role = .leaser }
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
    override var state: String { pending.map { "\(role), waits for \($0)" } ?? "" }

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
        let isWaiting = lease.map { $0.isPatient && simulation.now <= end(of: $0) ?? .zero } ?? false
        if pending == nil, asked < most, !isWaiting { ask() }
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
                row = simulation.keys.begin(.set(value), on: key, by: self)
            } else {
                line = ["GET", key]
                isReadOnly = simulation.clientRandom.chance(3, in: 4)
                row = simulation.keys.begin(.get, on: key, by: self)
            }
        case .counter(let key):
            if simulation.clientRandom.chance(3, in: 4) {
                line = ["INCR", key]
                row = simulation.keys.begin(.increment, on: key, by: self)
            } else {
                line = ["GET", key]
                isReadOnly = true
                row = simulation.keys.begin(.get, on: key, by: self)
            }
        case .pusher:
            let value = simulation.nextMessage
            simulation.nextMessage += 1
            simulation.keys.push(value)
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
                let life = simulation.clientRandom.pick(20...500) + (isAlone ? 0 : 2 * Int(tolerance.milliseconds))
                let key = "lease\(number)-\(command)"
                let isPatient = simulation.clientRandom.chance(isAlone ? 7 : 4, in: 8)
                lease = Lease(key: key, life: .milliseconds(UInt64(life)), asked: simulation.now, isPatient: isPatient)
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
            } else if isReadOnly, let outcome = broker.read(keyPartition: 0, batch: batch.encoded()) {
                return keys(command, .success(outcome))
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
            if let row = asked.row { simulation.keys.cancel(row) }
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
            if text.hasPrefix("*2"), lines.count > 4, let value = UInt64(lines[4]) { simulation.keys.pop(value) }
            return
        }
        if case .leaser = role { checkLease(text) }
        guard let row else { return }
        var value: UInt64?
        if text.hasPrefix(":") { value = UInt64(lines[0].dropFirst()) }
        if text.hasPrefix("$-1") { value = 0 }
        if text.hasPrefix("$"), lines.count > 1, !text.hasPrefix("$-1") { value = UInt64(lines[1]) }
        simulation.keys.finish(row, result: value, over: connection)
    }

    private var isAlone: Bool { simulation.clusters.flatMap(\.nodes).count == 1 }

    /// Clocks may be off by half of the longest network delay, and a log whose time is ahead converges only slowly.
    private var tolerance: Interval { .milliseconds(isAlone ? 5 : 700) }

    private func end(of lease: Lease) -> Instant? { lease.begun.map { $0 + lease.life + lease.life / 3 + tolerance } }

    private func checkLease(_ reply: String) {
        guard let lease else { return }
        guard let begun = lease.begun else {
            self.lease?.begun = simulation.now
            if isAlone, let node = connection?.node, let end = self.lease.flatMap(end) {
                node.cluster.maybePause(node, until: end)
            }
            return
        }
        guard connection?.isToPrimary == true, !simulation.mayHaveLostWrites else { return self.lease = nil }
        if reply.hasPrefix("$-1") {
            let keepsKeys = simulation.swarm.broker.keyAck == .quorum && simulation.swarm.broker.keyMemory.bytes == 0
            if keepsKeys, simulation.now + tolerance < lease.asked + lease.life {
                simulation.fail(
                    "\(lease.key) of \(lease.life.milliseconds) ms was gone after \(simulation.now - lease.asked)"
                )
            }
            simulation.sometimes.note(.leaseEnded)
            self.lease = nil
        } else if let end = end(of: lease), lookedAt > end {
            simulation.fail("\(lease.key) of \(lease.life.milliseconds) ms was there after \(lookedAt - begun)")
        }
    }
}
