import Broker
import Primitives
import RESP
import RESPServer
import Rooms

/// An application that uses the features of a Redis connection: pipelines, transactions, WATCH, and blocking commands.
final class RedisClient: RESPClient {
    enum Role: CaseIterable {
        /// Sends several increments in one write.
        case pipeline
        /// Increments two keys in one transaction. They must never be seen to differ.
        case transaction
        /// Increments a number with optimistic locking (WATCH).
        case watcher
        /// Waits for what `KeyClient`s push.
        case popper
        /// Reads keys, and is told when they change.
        case cacher
    }

    private let role: Role
    /// Its scripts and transactions publish to a stored room.
    private let usesScripts: Bool
    private var asked = 0
    /// The messages of the request in flight.
    private var messages: [UInt64] = []
    private let most: Int
    /// Client-side caching is enabled on the connection.
    private var isTracking = false

    init(_ simulation: Simulation, _ role: Role, usesScripts: Bool = false) {
        self.role = role
        self.usesScripts = usesScripts
        most = simulation.redisRandom.pick(10...30) * (usesScripts ? 4 : 1)
        super.init(simulation)
    }

    override func begin() { step() }
    override func forgetSession() { isTracking = false }

    override func windDown() {
        isStopped = true
        // The pushers have stopped, so a blocked popper would wait forever.
        if role == .popper { moveAway() }
    }

    private func step() {
        guard !isStopped else { return }
        if random.chance(1, in: 30) {
            moveAway()
        } else if let connection, random.chance(1, in: 40) {
            drain(connection)
        }
        if !isWaiting, asked < most { ask() }
        after(random.around(usesScripts ? .milliseconds(40) : simulation.swarm.publishSpacing) + .microseconds(300)) {
            [unowned self] in step()
        }
    }

    /// Briefly drains the node's clients.
    private func drain(_ connection: Connection) {
        connection.atEdge(after: .zero) {
            $0.redis.retire()
            _ = $0.redis.move(.max, within: .seconds(2))
        }
        connection.atEdge(after: random.milliseconds(5...100)) { $0.redis.serve() }
    }

    // MARK: Requests

    private func ask() {
        asked = asked + 1
        messages = []
        switch role {
        case .pipeline: count()
        case .transaction: if random.chance(1, in: 3) { readPair() } else { raisePair() }
        case .watcher: readWatched()
        case .popper: waitForOne()
        case .cacher: if isTracking { readToKeep() } else { track() }
        }
    }

    private func note(_ key: String) -> Int { simulation.keys.begin(.increment, on: key, by: self) }

    /// Records the result of an increment. Nil means that it definitely did not run.
    private func settle(_ row: Int, _ value: Int64?) {
        guard let value else { return simulation.keys.cancel(row) }
        simulation.keys.finish(row, result: UInt64(value), over: connection)
    }

    /// Half of the counters are incremented by a script. It also writes the time and a random number, which would make
    /// replicas diverge if scripts were not deterministic, and publishes a message.
    private func increment(_ key: String) -> [String] {
        guard usesScripts, random.chance(1, in: 2) else { return ["INCR", key] }
        let script = """
            redis.call('SET', KEYS[2], math.random(1000000) .. ' ' .. redis.call('TIME')[2])
            redis.call('PUBLISH', ARGV[1], ARGV[2])
            return redis.call('INCR', KEYS[1])
            """
        return ["EVAL", script, "2", key, "drawn", KeyLedger.room.description, nextMessage()]
    }

    private func nextMessage() -> String {
        defer { simulation.nextMessage += 1 }
        messages.append(simulation.nextMessage)
        return #"{"n":\#(simulation.nextMessage)}"#
    }

    /// The next message of the request was published if its command has run.
    private func settleMessage(hasRun: Bool) {
        let message = messages.removeFirst()
        if hasRun, message != 0 { simulation.keys.promise(message) }
    }

    private func count() {
        let rows = (0..<3).map { _ in note("piped") }
        let commands = rows.map { _ in increment("piped") }
        send(commands) { [unowned self] replies in
            let numbers = replies.map(\.number)
            for (row, number) in zip(rows, numbers) { settle(row, number) }
            let done = numbers.compactMap { $0 }
            if done != done.sorted(), !simulation.mayHaveLostWrites {
                simulation.fail("client \(number): a pipeline of INCR was answered \(done)")
            }
            simulation.sometimes.note(.pipelineAnswered)
            for (command, number) in zip(commands, numbers) where command[0] == "EVAL" {
                settleMessage(hasRun: number != nil)
                if number != nil { simulation.sometimes.note(.scriptRun) }
            }
        }
    }

    private func raisePair() {
        let row = note("left")
        let last = usesScripts ? ["PUBLISH", KeyLedger.room.description, nextMessage()] : ["PING"]
        send([["MULTI"], increment("left"), increment("right"), last, ["EXEC"]]) { [unowned self] replies in
            let pair = replies[4].elements?.prefix(2).map(\.number)
            settle(row, pair?.first ?? nil)
            guard let pair else { return }
            while !messages.isEmpty { settleMessage(hasRun: true) }
            comparePair(pair)
            simulation.sometimes.note(.transactionDone)
        }
    }

    private func readPair() {
        send([["MULTI"], ["GET", "left"], ["GET", "right"], ["EXEC"]]) { [unowned self] replies in
            if let pair = replies[3].elements { comparePair(pair.map(\.number)) }
        }
    }

    private func comparePair(_ pair: [Int64?]) {
        if pair.count != 2 || pair[0] != pair[1] {
            simulation.fail("client \(number) saw half of a transaction: \(pair)")
        }
    }

    private func readWatched() {
        send([["WATCH", "watched"], ["GET", "watched"]]) { [unowned self] replies in
            guard replies.allSatisfy({ $0.errorText == nil }) else { return }
            writeWatched((replies[1].number ?? 0) + 1)
        }
    }

    private func writeWatched(_ next: Int64) {
        let row = note("watched")
        send([["MULTI"], ["SET", "watched", String(next)], ["EXEC"]]) { [unowned self] replies in
            let isDone = replies[2].elements != nil
            settle(row, isDone ? next : nil)
            simulation.sometimes.note(isDone ? .transactionDone : .transactionRefused)
        }
    }

    private func track() {
        send([["HELLO", "3"], ["CLIENT", "TRACKING", "ON"]]) { [unowned self] replies in
            isTracking = replies.allSatisfy { $0.errorText == nil }
        }
    }

    private func readToKeep() {
        let key = random.pick(["piped", "left", "right", "watched"])
        // After a write, a read goes through the log.
        let writes = random.chance(1, in: 2) ? [["INCR", "unread"]] : []
        send(writes + [["GET", key]]) { _ in }
    }

    override func take(push message: [RESPValue]) {
        guard message.count == 2, message[0].text == "invalidate" else {
            return simulation.fail("client \(number) was sent \(message)")
        }
        simulation.sometimes.note(.copyDropped)
    }

    private func waitForOne() {
        send([["BLPOP", "list", random.chance(1, in: 2) ? "0" : "0.3"]], hasTimeout: false) { [unowned self] replies in
            guard let pair = replies[0].elements, pair.count == 2, let value = pair[1].number else { return }
            simulation.keys.pop(UInt64(value))
            simulation.sometimes.note(.blockedClientServed)
        }
    }
}
