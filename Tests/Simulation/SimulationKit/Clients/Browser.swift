import ClientProtocol
import HTTP
import HistoryChecker
import Hubs
import Primitives
import Rooms
import Sessions
import WebSocket

/// A browser with an SDK: it speaks the Centrifugo protocol to some node's gateway, stays in one room, and resumes from
/// its position wherever it connects next. It reads slowly now and then.
final class Browser: Client, StreamClient {
    private enum Phase: Equatable {
        case away
        case connecting
        case subscribing
        case subscribed
    }

    let room: RoomName
    /// The browser is a consumer that never acknowledges, and eventually disconnects for good.
    let isStuck: Bool
    private let roomNumber: UInt32
    private var phase = Phase.away
    private var stream: SimulatedStream?
    private var response: HTTPResponseParser?
    private var frames = FrameParser(role: .client, maxMessageSize: 1 << 20)
    private var rest: [UInt8] = []
    private var key: [UInt8] = []
    private var epoch: UInt64 = 0
    /// The last offset received; nil before its first subscription.
    private(set) var last: UInt64?
    /// The gap announced since the subscribe request.
    private var gap: (from: UInt64, to: UInt64)?
    private var slowUntil = Instant.zero

    init(_ simulation: Simulation, room: String, isStuck: Bool = false) {
        self.room = RoomName(room)
        self.isStuck = isStuck
        roomNumber = simulation.history.rooms.number(of: room)
        super.init(simulation)
    }

    override func begin() { step() }
    var isSubscribed: Bool { phase == .subscribed }
    override var state: String {
        "browser in \(room), \(phase) at \(last ?? 0) of \(simulation.primary.lastOffset(of: room))"
    }

    override func check(in cluster: SimulatedCluster) {
        guard !isStuck else { return }
        simulation.wait(.seconds(60), "browser \(number) reaches the head") {
            isSubscribed && last ?? 0 >= cluster.lastOffset(of: room)
        }
    }

    private var random: Xoshiro256 {
        get { simulation.browserRandom }
        set { simulation.browserRandom = newValue }
    }

    private func step() {
        guard !isStuck || !isStopped else { return moveAway() }
        if phase == .away {
            dial()
        } else if !isStopped, simulation.swarm.habits.contains(.resubscribe), random.chance(1, in: 20) {
            moveAway()
        } else if !isStopped, simulation.swarm.habits.contains(.readSlowly), random.chance(1, in: 10) {
            slowUntil = simulation.now + random.milliseconds(20...400)
        } else if !isStopped, let connection, random.chance(1, in: 40) {
            drain(connection)
        }
        after(random.around(.milliseconds(30)) + .milliseconds(1)) { [unowned self] in step() }
    }

    /// Briefly drains the node's clients.
    private func drain(_ connection: Connection) {
        connection.atEdge(after: .zero) {
            $0.browsers.retire()
            _ = $0.browsers.move(.max)
        }
        connection.atEdge(after: random.milliseconds(5...100)) { $0.browsers.serve() }
    }

    var readingPause: Interval {
        let pause = random.microseconds(20...2000)
        return !isStopped && slowUntil > simulation.now ? slowUntil - simulation.now + pause : pause
    }

    // MARK: Connection

    private func dial() {
        guard let connection = connect() else { return }
        let made = SimulatedStream(simulation, connection, self)
        stream = made
        phase = .connecting
        response = HTTPResponseParser()
        frames = FrameParser(role: .client, maxMessageSize: 1 << 20)
        rest = []
        connection.atEdge(after: random.microseconds(20...1500)) {
            made.accepted(by: $0.browsers.accept(made, isShort: false, isLast: false))
        }
        var request: [UInt8] = []
        key = ClientHandshake.appendRequest(
            host: "simulated",
            target: "/connection/websocket",
            nonce: (0..<16).map { _ in UInt8(truncatingIfNeeded: random.next()) },
            to: &request
        )
        made.submit(request)
        say(#"{"id":1,"connect":{}}"#)
        after(.seconds(3)) { [unowned self] in if stream === made, phase != .subscribed { moveAway() } }
    }

    /// Disconnects, with or without a close frame.
    override func moveAway() {
        guard let stream else { return }
        let made = stream.connection
        if random.chance(1, in: 2) {
            var frame: [UInt8] = []
            FrameWriter.appendClose(.normal, mask: MaskingKey(rawValue: 7), to: &frame)
            stream.submit(frame)
        }
        ended(stream)
        made.leave()
        made.atEdge(after: random.milliseconds(1...300)) { _ in stream.peerIsGone() }
    }

    override func disconnected(_ connection: Connection) {
        if let stream, stream.connection === connection { ended(stream) }
    }

    func ended(_ stream: SimulatedStream) {
        guard self.stream === stream else { return }
        self.stream = nil
        connection = nil
        phase = .away
    }

    private func say(_ text: String) {
        var frame: [UInt8] = []
        FrameWriter.append(.text, Array(text.utf8), mask: MaskingKey(rawValue: 0x01020304), to: &frame)
        stream?.submit(frame)
    }

    // MARK: Receiving

    func receive(_ bytes: [UInt8], from stream: SimulatedStream) {
        guard self.stream === stream else { return }
        rest += bytes
        var taken = rest
        rest = []
        var consumed = 0
        if response != nil {
            guard let head = taken.withUnsafeBytes({ try? response!.parse($0) }) else {
                rest = taken
                return
            }
            // The node is draining or shutting down.
            guard head.status == .switchingProtocols else { return moveAway() }
            do throws(ClientHandshakeError) {
                _ = try ClientHandshake.check(head, key: key, sha1: SimulatedLoop.digest)
            } catch {
                return simulation.fail("browser \(number) got a wrong handshake: \(error)")
            }
            response = nil
            consumed = head.byteCount
        }
        taken.withUnsafeMutableBytes { raw in
            while self.stream === stream {
                do throws(WebSocketError) {
                    guard let event = try frames.next(raw, consumed: &consumed) else { return }
                    handle(event, raw)
                } catch {
                    return simulation.fail("browser \(number) got an invalid frame: \(error)")
                }
            }
        }
        if self.stream === stream { rest = Array(taken[consumed...]) }
    }

    private func handle(_ event: FrameEvent, _ raw: UnsafeMutableRawBufferPointer) {
        switch event.kind {
        case .text:
            guard let messages = try? ServerMessage.decode(event.payload(in: raw)) else {
                return simulation.fail("browser \(number) got invalid JSON")
            }
            for message in messages where stream != nil { handle(message) }
        case .close: moveAway()
        case .binary, .ping, .pong: simulation.fail("browser \(number) got a frame of kind \(event.kind)")
        }
    }

    private func handle(_ message: ServerMessage.Content) {
        switch message {
        case .ping: say("{}")
        case .reply(id: 1, .success):
            phase = .subscribing
            subscribe()
        case .reply(_, .success(let reply)): if phase == .subscribing { subscribed(reply) }
        case .reply(_, .failure): moveAway()
        case .push(_, .unsubscribe) where isStuck: moveAway()
        case .push where isStuck: break
        case .push(_, .publication(let publication)): take(publication)
        case .push(_, .gap(let from, let to, _)):
            simulation.sometimes.note(.gapSent)
            if phase == .subscribing { gap = (from, to) } else { pass(from, to) }
        case .push(_, .unsubscribe):
            if !mayEnd { simulation.fail("browser \(number) was unsubscribed from \(room)") }
            phase = .subscribing
            subscribe()
        case .push(_, .dropped): simulation.fail("browser \(number) lost messages of a stored room")
        case .push(_, .other): break
        }
    }

    /// The epoch of a room without messages can change under the subscribers of a standby.
    private var mayEnd: Bool { simulation.mayBeginEpoch(room) || simulation.regions != nil && last ?? 0 == 0 }

    private func subscribe() {
        gap = nil
        guard !isStuck else { return say(#"{"id":2,"subscribe":{"channel":"\#(room)","ack":{"cursor":"stuck"}}}"#) }
        let position = last.map { #","recover":true,"offset":\#($0),"epoch":"\#(String(epoch, radix: 16))""# } ?? ""
        say(#"{"id":2,"subscribe":{"channel":"\#(room)"\#(position)}}"#)
    }

    private func subscribed(_ reply: ServerMessage.Reply) {
        phase = .subscribed
        guard !isStuck else { return }
        let start = reply.publications.first.map { $0.offset - 1 } ?? reply.offset
        let told = reply.epoch ?? 0
        if let last, gap == nil, !mayEnd {
            guard reply.recovered, told == epoch, start == last else {
                return simulation.fail(
                    "browser \(number) at \(last) of \(room) goes on at \(start), and was not told why"
                )
            }
            simulation.sometimes.note(.sessionResumed)
        } else {
            if let last, let gap, gap.from != last + 1, !mayEnd {
                simulation.fail("browser \(number) at \(last) of \(room) was told of a gap from \(gap.from)")
            }
            set(start, told)
        }
        for publication in reply.publications { take(publication) }
    }

    private func pass(_ from: UInt64, _ to: UInt64) {
        if let last, from != last + 1 {
            simulation.fail("browser \(number) at \(last) of \(room) was told of a gap from \(from)")
        }
        set(to, epoch)
    }

    private func set(_ offset: UInt64, _ epoch: UInt64) {
        self.epoch = epoch
        last = offset
        note(.subscribe, offset, message: 0)
    }

    private func take(_ publication: ServerMessage.Publication) {
        guard phase == .subscribed, let last else {
            return simulation.fail("browser \(number) got a message of \(room) before it was in it")
        }
        guard publication.offset == last + 1 else {
            return simulation.fail("browser \(number) at \(last) of \(room) got message \(publication.offset)")
        }
        self.last = publication.offset
        let message = messageNumber(json: publication.data)
        note(.receive, publication.offset, message: message)
        simulation.messages.observe(message, in: room, at: Position(epoch: epoch, offset: publication.offset))
    }

    private func note(_ kind: RecordKind, _ offset: UInt64, message: UInt64) {
        record(
            HistoryRecord(
                invoked: simulation.now,
                returned: simulation.now,
                process: number,
                connection: connection?.number ?? 0,
                kind: kind,
                room: roomNumber,
                epoch: epochNumber(epoch),
                message: message,
                offset: offset
            )
        )
    }
}
