import ClientProtocol
import Primitives
import WebSocket

/// Reads the frames of all WebSockets of a shard. It answers control frames itself, and passes messages to the session.
/// A connection only keeps a parser while a fragmented or large message is incomplete.
final class WebSocketTransport: SessionTransport {
    struct Unfinished {
        fileprivate var parser: FrameParser
        fileprivate var lease: LargeInputs.Lease?
    }

    static let ping: [UInt8] = {
        var frame: [UInt8] = []
        FrameWriter.append(.ping, [], to: &frame)
        return frame
    }()

    private var messages = SlicePool()

    func take(_ raw: UnsafeMutableRawBufferPointer, for session: ClientSession) -> Int {
        guard !raw.isEmpty else { return 0 }
        let connection = session.connection
        var input =
            connection.takeUnfinished()
            ?? Unfinished(parser: FrameParser(role: .server, maxMessageSize: session.messageLimit))
        input.parser.allowsDeflate = session.form.compression != nil
        defer { if input.parser.isWithinMessage || input.lease != nil, !session.hasEnded { connection.keep(input) } }
        var consumed = 0
        while consumed < raw.count, !session.isBlocked {
            var event: FrameEvent?
            do throws(WebSocketError) {
                event = try input.parser.next(raw, consumed: &consumed)
                if let inflater = session.edge.inflater {
                    event = try event?.inflated(in: raw, by: inflater, limit: input.parser.maxMessageSize)
                }
            } catch {
                session.close(Disconnect(error))
                return raw.count
            }
            guard let event else {
                connection.stream.bytesNeeded = input.parser.bytesNeeded
                return hold(raw.count - consumed, of: &input, for: session) ? consumed : raw.count
            }
            if !input.parser.isWithinMessage { input.lease = nil }
            handle(event, in: raw, for: session)
            guard !session.hasEnded else { return raw.count }
        }
        return !input.parser.isWithinMessage || hold(0, of: &input, for: session) ? consumed : raw.count
    }

    /// Charges what has arrived of a large message. Returns false after closing the session.
    ///
    /// - Parameter available: the bytes of the frame that is not complete.
    private func hold(_ available: Int, of input: inout Unfinished, for session: ClientSession) -> Bool {
        let (edge, connection) = (session.edge, session.connection)
        let (free, needed) = (edge.configuration.maxSize - input.parser.bufferedBytes, input.parser.bytesNeeded)
        guard needed > free, input.parser.maxMessageSize > edge.configuration.maxSize else { return true }
        guard edge.largeInputs.cover(available - free, of: connection, by: &input.lease) else {
            session.close(.largeInput)
            return false
        }
        if available > 0 { connection.stream.bytesNeeded = LargeInputs.nextStep(after: available, of: needed) }
        return true
    }

    func resume(_ session: ClientSession) {}

    private func handle(_ event: FrameEvent, in raw: UnsafeMutableRawBufferPointer, for session: ClientSession) {
        var answer: [UInt8] = []
        switch event.kind {
        case .text, .binary:
            let message = event.assembled?[...] ?? event.withPayload(in: raw) { messages.copy($0) }
            session.take(message, isBinary: event.kind == .binary)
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
