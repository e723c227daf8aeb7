import Broker
import Primitives
import RESP
import RESPServer

/// An application with a Redis client library. It speaks RESP to some node, and uses per-connection features:
/// pipelines, transactions, WATCH, and commands that block.
final class RedisClient: Client, StreamClient {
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

    /// What was sent together, and the replies so far.
    private struct Request {
        var number: UInt64
        var commands: Int
        var replies: [RESPValue] = []
        var done: ([RESPValue]) -> Void
    }

    /// The stored room to which scripts and transactions publish.
    static let room = "from-keys"

    private let role: Role
    private var stream: SimulatedStream?
    private var parser = RESPReplyParser()
    private var rest: [UInt8] = []
    private var request: Request?
    private var isStopped = false
    private var asked = 0
    private var published = 0
    private let most: Int
    /// Client-side caching is enabled on the connection.
    private var isTracking = false

    init(_ simulation: Simulation, _ role: Role) {
        self.role = role
        most = simulation.redisRandom.pick(10...30)
        super.init(simulation)
    }

    override func begin() { step() }

    override func windDown() {
        isStopped = true
        // The pushers have stopped, so a blocked popper would wait forever.
        if role == .popper { leave() }
    }

    override var isIdle: Bool { isStopped && request == nil }
    override var state: String {
        "\(role), waits for \(request.map { "\($0.commands - $0.replies.count)" } ?? "no") replies"
    }

    private var random: Xoshiro256 {
        get { simulation.redisRandom }
        set { simulation.redisRandom = newValue }
    }

    private func step() {
        guard !isStopped else { return }
        if random.chance(1, in: 30) {
            leave()
        } else if let connection, random.chance(1, in: 40) {
            drain(connection)
        }
        if request == nil, asked < most { ask() }
        after(random.around(simulation.swarm.publishSpacing) + .microseconds(300)) { [unowned self] in step() }
    }

    /// Briefly drains the node's clients.
    private func drain(_ connection: Connection) {
        simulation.atEdge(of: connection, after: .zero) {
            $0.redis.retire()
            _ = $0.redis.move(.max)
        }
        simulation.atEdge(of: connection, after: random.milliseconds(5...100)) { $0.redis.serve() }
    }

    // MARK: Connection

    private func dial() -> SimulatedStream? {
        guard let connection = connect() else { return nil }
        let made = SimulatedStream(simulation, connection, self)
        stream = made
        parser = RESPReplyParser()
        rest = []
        simulation.atEdge(of: connection, after: random.microseconds(20...1500)) {
            let listener = RESPListenerSettings(kind: .standalone, port: 6379)
            made.accepted(by: $0.redis.accept(made, listener, address: "10.0.0.1:1", isShort: false))
        }
        return made
    }

    /// Disconnects abruptly, even with commands in flight.
    private func leave() {
        guard let stream else { return }
        let made = stream.connection
        ended(stream)
        made.leave()
        simulation.atEdge(of: made, after: random.milliseconds(1...300)) { _ in stream.peerIsGone() }
    }

    override func disconnected(_ connection: Connection) {
        if let stream, stream.connection === connection { ended(stream) }
    }

    /// The outcome of unanswered commands is unknown.
    func ended(_ stream: SimulatedStream) {
        guard self.stream === stream else { return }
        self.stream = nil
        connection = nil
        request = nil
        isTracking = false
    }

    var readingPause: Interval {
        random.chance(1, in: 20) ? random.milliseconds(5...50) : random.microseconds(20...2000)
    }

    private func send(_ commands: [[String]], _ done: @escaping ([RESPValue]) -> Void) {
        guard let stream = stream ?? dial() else { return }
        let number = command()
        request = Request(number: number, commands: commands.count, done: done)
        var bytes: [UInt8] = []
        for line in commands {
            bytes += Array("*\(line.count)\r\n".utf8)
            for word in line { bytes += Array("$\(word.utf8.count)\r\n\(word)\r\n".utf8) }
        }
        stream.submit(bytes)
        guard role != .popper else { return }
        // The client-side timeout.
        after(simulation.swarm.broker.requestTimeout * 3) { [unowned self] in
            if request?.number == number { leave() }
        }
    }

    func receive(_ bytes: [UInt8], from stream: SimulatedStream) {
        guard self.stream === stream else { return }
        rest += bytes
        let taken = rest
        var position = 0
        taken.withUnsafeBytes { raw in
            while self.stream === stream {
                do throws(RESPReplyError) {
                    guard let reply = try parser.next(raw, from: &position) else { return }
                    take(reply)
                } catch {
                    return simulation.fail("client \(number) got invalid RESP: \(error)")
                }
            }
        }
        if self.stream === stream { rest = Array(taken[position...]) }
    }

    /// Prefixes of errors that guarantee that the command did not run: no reachable owner or a drain, full disks, a
    /// blocked command interrupted by a drain, a transaction with a rejected command, and a command that some nodes do
    /// not support yet.
    private static let refusals = ["LOADING", "MISCONF", "UNBLOCKED", "EXECABORT", "TRYAGAIN"]

    private func take(_ reply: RESPValue) {
        if case .push(let message) = reply { return drop(message) }
        // A node that is being drained says so before it closes a new connection.
        guard var waiting = request else {
            if reply.errorText?.hasPrefix("LOADING") != true {
                simulation.fail("client \(number) never asked for \(reply)")
            }
            return
        }
        if let error = reply.errorText, !RedisClient.refusals.contains(where: { error.hasPrefix($0) }) {
            return simulation.fail("client \(number), a \(role): \(error)")
        }
        waiting.replies.append(reply)
        request = waiting
        guard waiting.replies.count == waiting.commands else { return }
        request = nil
        waiting.done(waiting.replies)
    }

    // MARK: Requests

    private func ask() {
        asked += 1
        switch role {
        case .pipeline: count()
        case .transaction: if random.chance(1, in: 3) { readPair() } else { raisePair() }
        case .watcher: readWatched()
        case .popper: waitForOne()
        case .cacher: if isTracking { readToKeep() } else { track() }
        }
    }

    private func note(_ key: String) -> Int { simulation.note(key, .increment, of: self) }

    /// Records the result of an increment. Nil means that it definitely did not run.
    private func settle(_ row: Int, _ value: Int64?) {
        guard let value else {
            simulation.keyOperations[row].operation.action = .get
            return
        }
        simulation.keyOperations[row].operation.returned = simulation.now
        simulation.keyOperations[row].operation.result = UInt64(value)
    }

    /// Half of the counters are incremented by a script. It also writes the time and a random number, which would make
    /// replicas diverge if scripts were not deterministic, and publishes a message.
    private func increment(_ key: String) -> [String] {
        guard random.chance(1, in: 2) else { return ["INCR", key] }
        let script = """
            redis.call('SET', KEYS[2], math.random(1000000) .. ' ' .. redis.call('TIME')[2])
            redis.call('PUBLISH', ARGV[1], ARGV[2])
            return redis.call('INCR', KEYS[1])
            """
        return ["EVAL", script, "2", key, "drawn", RedisClient.room, nextMessage()]
    }

    private func nextMessage() -> String {
        published += 1
        return #"{"n":\#(Int(number) * 1000 + published)}"#
    }

    private func count() {
        let rows = (0..<3).map { _ in note("piped") }
        let commands = rows.map { _ in increment("piped") }
        send(commands) { [unowned self] replies in
            let numbers = replies.map(\.number)
            for (row, number) in zip(rows, numbers) { settle(row, number) }
            let done = numbers.compactMap { $0 }
            if done != done.sorted() { simulation.fail("client \(number): a pipeline of INCR was answered \(done)") }
            simulation.sometimes.note(.pipelineAnswered)
            for (command, number) in zip(commands, numbers) where command[0] == "EVAL" && number != nil {
                simulation.sometimes.note(.scriptRun)
            }
        }
    }

    private func raisePair() {
        let row = note("left")
        let publish = ["PUBLISH", RedisClient.room, nextMessage()]
        send([["MULTI"], increment("left"), increment("right"), publish, ["EXEC"]]) { [unowned self] replies in
            let pair = replies[4].elements?.prefix(2).map(\.number)
            settle(row, pair?.first ?? nil)
            guard let pair else { return }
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

    private func drop(_ message: [RESPValue]) {
        guard message.count == 2, message[0].text == "invalidate" else {
            return simulation.fail("client \(number) was sent \(message)")
        }
        simulation.sometimes.note(.copyDropped)
    }

    private func waitForOne() {
        send([["BLPOP", "list", random.chance(1, in: 2) ? "0" : "0.3"]]) { [unowned self] replies in
            guard let pair = replies[0].elements, pair.count == 2, let value = pair[1].number else { return }
            simulation.pop(UInt64(value))
            simulation.sometimes.note(.blockedClientServed)
        }
    }
}
