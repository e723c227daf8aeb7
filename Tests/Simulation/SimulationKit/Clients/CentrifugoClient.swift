import ClientProtocol
import HTTP
import Primitives
import Sessions
import WebSocket

/// A Centrifugo SDK: it speaks JSON over a WebSocket to some node's gateway.
class CentrifugoClient: Client, StreamClient {
    private var stream: SimulatedStream?
    private var response: HTTPResponseParser?
    private var frames = FrameParser(role: .client, maxMessageSize: 1 << 20)
    private var rest: [UInt8] = []
    private var key: [UInt8] = []

    var random: Xoshiro256 {
        get { simulation.browserRandom }
        set { simulation.browserRandom = newValue }
    }

    // MARK: Subclass hooks

    var readingPause: Interval { random.microseconds(20...2000) }
    /// A connection that does not get this far within three seconds is given up.
    var isEstablished: Bool { true }
    /// Takes a reply or a push.
    func handle(_ message: ServerMessage.Content) {}

    /// The same for a client that needs more of the message's text.
    func handle(_ message: ServerMessage.Content, text: [UInt8]) { handle(message) }
    /// The server has closed the connection with the code for revoked users.
    func wasExpelled() { simulation.fail("browser \(number) was closed, although its user was not revoked") }
    /// The connection has ended.
    func forgetSession() {}

    // MARK: Connection

    /// - Parameter options: those of the connect command, whose id is 1.
    func dial(_ options: String = "{}") {
        guard let connection = connect() else { return }
        let made = SimulatedStream(simulation, connection, self)
        stream = made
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
        say(#"{"id":1,"connect":\#(options)}"#)
        after(.seconds(3)) { [unowned self] in if stream === made, !isEstablished { moveAway() } }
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
        forgetSession()
    }

    func say(_ text: String) {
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
            let text: [UInt8] = event.payload(in: raw)
            guard let messages = try? ServerMessage.decode(text) else {
                return simulation.fail("browser \(number) got invalid JSON")
            }
            for (message, line) in zip(messages, text.split(separator: UInt8(ascii: "\n"))) where stream != nil {
                if case .ping = message { say("{}") } else { handle(message, text: Array(line)) }
            }
        case .close:
            if event.closeCode?.rawValue == Disconnect.forceDisconnect.code { wasExpelled() }
            moveAway()
        case .binary, .ping, .pong: simulation.fail("browser \(number) got a frame of kind \(event.kind)")
        }
    }
}
