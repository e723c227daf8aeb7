import ClientProtocol
import Primitives
import WebSocket

/// Reads the frames of all WebSockets of a shard. It answers control frames itself, and passes messages to the session.
/// A connection only keeps a parser while a fragmented message is incomplete.
final class WebSocketTransport: SessionTransport {
    static let ping: [UInt8] = {
        var frame: [UInt8] = []
        FrameWriter.append(.ping, [], to: &frame)
        return frame
    }()

    private let maxMessageSize: Int

    init(maxMessageSize: Int) { self.maxMessageSize = maxMessageSize }

    func take(_ raw: UnsafeMutableRawBufferPointer, for session: ClientSession) -> Int {
        guard !raw.isEmpty else { return 0 }
        var parser = session.connection.takeFragments() ?? FrameParser(role: .server, maxMessageSize: maxMessageSize)
        parser.allowsDeflate = session.form.compression != nil
        defer { if parser.isWithinMessage, !session.hasEnded { session.connection.keepFragments(parser) } }
        var consumed = 0
        while consumed < raw.count, !session.isBlocked {
            var event: FrameEvent?
            do throws(WebSocketError) {
                event = try parser.next(raw, consumed: &consumed)
                if let inflater = session.edge.inflater {
                    event = try event?.inflated(in: raw, by: inflater, limit: parser.maxMessageSize)
                }
            } catch {
                session.close(Disconnect(code: error.closeCode.rawValue, reason: error.reason))
                return raw.count
            }
            guard let event else {
                session.connection.stream.bytesNeeded = parser.bytesNeeded
                return consumed
            }
            handle(event, in: raw, for: session)
            guard !session.hasEnded else { return raw.count }
        }
        return consumed
    }

    func resume(_ session: ClientSession) {}

    private func handle(_ event: FrameEvent, in raw: UnsafeMutableRawBufferPointer, for session: ClientSession) {
        var answer: [UInt8] = []
        switch event.kind {
        case .text, .binary: session.take(event.payload(in: raw), isBinary: event.kind == .binary)
        case .ping:
            event.withPayload(in: raw) { FrameWriter.append(.pong, $0, to: &answer) }
            session.send(reply: answer)
        case .pong: session.heartbeat.noteAlive()
        case .close:
            FrameWriter.appendClose(event.closeCode, to: &answer)
            session.closedByClient(code: (event.closeCode ?? .noStatus).rawValue, answer: answer)
        }
    }
}
