import Broker
import Primitives
import RESP
import RESPServer

/// A Redis client library: it speaks RESP to some node, and sends several commands in one write.
class RESPClient: Client, StreamClient {
    /// What was sent together, and the replies so far.
    private struct Request {
        var number: UInt64
        var commands: Int
        var replies: [RESPValue] = []
        var done: ([RESPValue]) -> Void
    }

    /// Prefixes of errors that guarantee that the command did not run: no reachable owner or a drain, full disks, a
    /// transaction with a rejected command, a command that some nodes do not support yet, and a standby.
    private static let refusals = ["LOADING", "MISCONF", "EXECABORT", "TRYAGAIN", "READONLY"]

    private var stream: SimulatedStream?
    private var parser = RESPReplyParser()
    private var rest: [UInt8] = []
    private var request: Request?

    var isWaiting: Bool { request != nil }
    override var isIdle: Bool { isStopped && request == nil }
    override var state: String { request.map { "waits for \($0.commands - $0.replies.count) RESP replies" } ?? "" }

    var random: Xoshiro256 {
        get { simulation.redisRandom }
        set { simulation.redisRandom = newValue }
    }

    /// The connection has ended, and with it all that the server knew about this client.
    func forgetSession() {}
    func take(push: [RESPValue]) {}

    private func dial() -> SimulatedStream? {
        guard let connection = connect() else { return nil }
        let made = SimulatedStream(simulation, connection, self)
        stream = made
        parser = RESPReplyParser()
        rest = []
        connection.atEdge(after: random.microseconds(20...1500)) {
            let listener = RESPListenerSettings(kind: .standalone, port: 6379)
            made.accepted(by: $0.redis.accept(made, listener, address: "10.0.0.1:1", isShort: false))
        }
        return made
    }

    /// Disconnects abruptly, even with commands in flight.
    override func moveAway() {
        guard let stream else { return }
        let made = stream.connection
        ended(stream)
        made.leave()
        made.atEdge(after: random.milliseconds(1...300)) { _ in stream.peerIsGone() }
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
        forgetSession()
    }

    var readingPause: Interval {
        random.chance(1, in: 20) ? random.milliseconds(5...50) : random.microseconds(20...2000)
    }

    func send(_ commands: [[String]], hasTimeout: Bool = true, _ done: @escaping ([RESPValue]) -> Void) {
        guard let stream = stream ?? dial() else { return }
        let number = command()
        request = Request(number: number, commands: commands.count, done: done)
        var bytes: [UInt8] = []
        for line in commands {
            bytes += Array("*\(line.count)\r\n".utf8)
            for word in line { bytes += Array("$\(word.utf8.count)\r\n\(word)\r\n".utf8) }
        }
        stream.submit(bytes)
        guard hasTimeout else { return }
        after(simulation.swarm.broker.requestTimeout * 3) { [unowned self] in
            if request?.number == number { moveAway() }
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

    private func take(_ reply: RESPValue) {
        if case .push(let message) = reply, message.first?.text?.hasSuffix("subscribe") != true {
            return take(push: message)
        }
        // A node that is being drained says so before it closes a new connection.
        guard var waiting = request else {
            if reply.errorText?.hasPrefix("LOADING") != true {
                simulation.fail("client \(number) never asked for \(reply)")
            }
            return
        }
        if let error = reply.errorText, !RESPClient.refusals.contains(where: { error.hasPrefix($0) }) {
            return simulation.fail("client \(number): \(error)")
        }
        waiting.replies.append(reply)
        request = waiting
        guard waiting.replies.count == waiting.commands else { return }
        request = nil
        waiting.done(waiting.replies)
        if waiting.replies.contains(where: { $0.errorText?.hasPrefix("READONLY") == true }) { moveAway() }
    }
}
