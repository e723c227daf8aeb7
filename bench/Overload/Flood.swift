/// Low-priority load on all nodes: every publisher writes to stored and best-effort rooms in turn, and every room has
/// the same number of subscribers.
final class Flood {
    /// What became of the messages of one phase.
    struct Tally {
        var accepted = 0
        var rejected = 0
        /// Messages that were due while their connection's window was full, because the node had stopped reading.
        var heldBack = 0
        /// Messages that had no reply yet when the phase ended.
        var unanswered = 0
    }

    static let (storedPrefix, bestEffortPrefix) = ("bulk:", "ticker:")
    private static let rooms = (0..<16).map { ($0 % 2 == 0 ? storedPrefix : bestEffortPrefix) + "\($0)" }
    private static let names = rooms.map { Array($0.utf8) }

    private let loop: LoadLoop
    private let size: Int
    private let fanOut: Int
    private var publishers: [Connection] = []
    private var unanswered: [Int]
    private var subscribed = 0
    /// The subscribers whose request was shed. Their own burst can overload a node.
    private var shed: [Connection] = []
    private var tally = Tally()
    /// The publishers that were rejected, and have not been told to resume.
    private var awaitingNotice: Set<Int> = []
    /// The deliveries of acknowledged stored messages that have not arrived.
    private(set) var undelivered = 0
    /// Closed connections, and errors other than 111.
    private(set) var failures = 0

    init(ports: [UInt16], publishers count: Int, fanOut: Int, size: Int) throws {
        loop = try LoadLoop()
        self.size = size
        self.fanOut = fanOut
        unanswered = Array(repeating: 0, count: count)
        loop.onClose = { [unowned self] _ in failures += 1 }
        loop.onReady = { [unowned self] in if $0.tag >= 0 { loop.subscribe($0, room: Flood.rooms[$0.tag]) } }
        loop.onMessage = { [unowned self] connection, bytes in
            guard connection.tag < 0 else { return receive(bytes, on: connection) }
            Scan.forEachLine(bytes) { receiveReply($0, to: ~connection.tag) }
        }
        publishers = try (0..<count).map { try loop.openWebSocket(port: ports[$0 % ports.count], tag: ~$0) }
        let subscribers = fanOut * Flood.rooms.count
        for row in 0..<subscribers { _ = try loop.openWebSocket(port: ports[row % ports.count], tag: row / fanOut) }
        let deadline = Clock.now() + 30_000_000_000
        while !loop.turn(seconds: 0.2, until: { subscribed == subscribers && loop.opening == 0 }) {
            guard Clock.now() < deadline else {
                throw BenchError("only \(subscribed) of \(subscribers) subscribers have joined")
            }
            for connection in shed.suffix(500) { loop.subscribe(connection, room: Flood.rooms[connection.tag]) }
            shed.removeLast(min(500, shed.count))
        }
    }

    private func receive(_ bytes: UnsafeRawBufferPointer, on connection: Connection) {
        // Replies begin with {"id", and pushes with {"push".
        guard bytes[2] != UInt8(ascii: "i") else {
            if !Scan.contains("\"error\"", in: bytes) { subscribed += 1 }
            if Scan.contains("\"code\":111", in: bytes) { shed.append(connection) }
            return
        }
        var position = 0
        while connection.tag % 2 == 0, Payload.next(in: bytes, &position) != nil { undelivered -= 1 }
    }

    private func receiveReply(_ line: UnsafeRawBufferPointer, to publisher: Int) {
        guard let reply = PublishReply(line) else {
            if Scan.contains("\"drain\"", in: line) { awaitingNotice.remove(publisher) }
            return
        }
        unanswered[publisher] -= 1
        switch reply.outcome {
        case .acknowledged(let offset):
            tally.accepted += 1
            if offset > 0 { undelivered += fanOut }
        case .temporary(code: 111):
            tally.rejected += 1
            awaitingNotice.insert(publisher)
        case .temporary, .refused: failures += 1
        }
    }

    /// Sends as many of `count` messages as the window allows, and returns their number.
    private func send(_ count: Int, from publisher: Int, window: Int) -> Int {
        let (connection, sent) = (publishers[publisher], max(0, min(count, window - unanswered[publisher])))
        for _ in 0..<sent {
            let room = Flood.names[(Int(connection.lastCommand) + publisher) % Flood.names.count]
            loop.publish(connection, room: room, message: connection.lastCommand, size: size)
        }
        unanswered[publisher] += sent
        return sent
    }

    /// Publishes as fast as the cluster answers, and returns the accepted messages per second.
    func saturate(seconds: Double) -> Double {
        tally = Tally()
        let start = Clock.now()
        _ = loop.turn(seconds: seconds) {
            for row in publishers.indices { _ = send(.max, from: row, window: 128) }
            return false
        }
        return Double(tally.accepted) / Clock.seconds(since: start)
    }

    /// Publishes on schedule, and ignores rejections.
    func offer(rate: Double, seconds: Double) -> Tally {
        tally = Tally()
        let start = Clock.now()
        var scheduled = 0
        while case let elapsed = Clock.seconds(since: start), elapsed < seconds {
            let due = Int(elapsed * rate)
            for row in publishers.indices {
                let count = (due + row) / publishers.count - (scheduled + row) / publishers.count
                let sent = send(count, from: row, window: 1024)
                tally.heldBack += count - sent
            }
            scheduled = due
            loop.turn(milliseconds: 1)
        }
        tally.unanswered = unanswered.reduce(0, +)
        return tally
    }

    /// Reads what has arrived, and answers pings.
    func poll() { loop.turn(milliseconds: 1) }

    /// Waits until all is answered and delivered, and all publishers may resume. Returns the seconds that this took.
    func settle(within seconds: Double, meanwhile: () -> Void) -> Double? {
        let start = Clock.now()
        let isSettled = loop.turn(seconds: seconds) {
            meanwhile()
            return unanswered.allSatisfy { $0 == 0 } && undelivered == 0 && awaitingNotice.isEmpty
        }
        return isSettled ? Clock.seconds(since: start) : nil
    }
}
