import ClientProtocol
import Primitives
import WebSocket

/// Reads the frames of a WebSocket. It answers control frames itself, and passes messages to the session.
final class WebSocketTransport: SessionTransport {
    static let ping: [UInt8] = {
        var frame: [UInt8] = []
        FrameWriter.append(.ping, [], to: &frame)
        return frame
    }()

    private var parser: FrameParser
    private let windowBits: UInt8?
    var framing: Framing { .webSocket(windowBits: windowBits.map { Int($0) }) }

    /// - Parameter windowBits: nil unless compression was negotiated.
    init(maxMessageSize: Int, windowBits: Int?) {
        self.windowBits = windowBits.map { UInt8($0) }
        parser = FrameParser(role: .server, maxMessageSize: maxMessageSize)
        parser.allowsDeflate = windowBits != nil
    }

    func take(_ raw: UnsafeMutableRawBufferPointer, for session: ClientSession) -> Int {
        var consumed = 0
        while !session.isBlocked {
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
        case .pong: session.noteAlive()
        case .close:
            FrameWriter.appendClose(event.closeCode, to: &answer)
            session.closedByClient(code: (event.closeCode ?? .noStatus).rawValue, answer: answer)
        }
    }
}
