import ClientProtocol
import HTTP
import NIOCore
import NIOPosix
import Primitives
import SystemOpenSSL
import WebSocket

/// One WebSocket connection of a client, with its handshake and its frames. Confined to its event loop.
final class ClientLink: ChannelInboundHandler, @unchecked Sendable {
    typealias InboundIn = ByteBuffer
    typealias OutboundOut = ByteBuffer

    /// What a server that has refused the connection wants the client to do.
    struct Advice {
        var redirect: NodeURL?
        var retryAfter: Interval?
        var needsToken = false
    }

    /// Gets the events of the link. Nil after the link has ended.
    weak var owner: ClientCore?
    private let url: NodeURL
    private let token: String?
    private let maxMessageSize: Int
    private var context: ChannelHandlerContext?
    private var key: [UInt8] = []
    private var responseParser: HTTPResponseParser? = HTTPResponseParser()
    private var parser: FrameParser
    private var tail: [UInt8] = []
    private var closeCode: UInt16 = CloseCode.abnormal.rawValue
    private var closeReason = ""
    private var failure: ClientFailure?
    private(set) var advice = Advice()

    init(url: NodeURL, token: String?, maxMessageSize: Int, owner: ClientCore) {
        self.url = url
        self.token = token
        self.maxMessageSize = maxMessageSize
        self.owner = owner
        parser = FrameParser(role: .client, maxMessageSize: maxMessageSize)
    }

    func channelActive(context: ChannelHandlerContext) {
        self.context = context
        owner?.linkConnected(self)
        var random = SystemRandomNumberGenerator()
        let nonce = (0..<16).map { _ in UInt8.random(in: .min ... .max, using: &random) }
        var request: [UInt8] = []
        key = ClientHandshake.appendRequest(
            host: url.authority,
            target: url.target,
            nonce: nonce,
            // Nodes with `auth.stage = "upgrade"` want the token here, others only in the connect command.
            headers: token.map { [("Authorization", "Bearer \($0)")] } ?? [],
            to: &request
        )
        context.writeAndFlush(wrapOutboundOut(context.channel.allocator.buffer(bytes: request)), promise: nil)
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        tail.append(contentsOf: unwrapInboundIn(data).readableBytesView)
        var bytes: [UInt8] = []
        swap(&bytes, &tail)
        let consumed = bytes.withUnsafeMutableBytes { consume($0) }
        if consumed < bytes.count { tail = [UInt8](bytes[consumed...]) + tail }
    }

    private func consume(_ raw: UnsafeMutableRawBufferPointer) -> Int {
        var consumed = 0
        if responseParser != nil {
            do {
                guard let head = try responseParser!.parse(UnsafeRawBufferPointer(raw)) else { return 0 }
                if head.status != .switchingProtocols {
                    takeAdvice(from: head)
                    let body = raw[head.byteCount...]
                    // The body contains the reason why the node refuses this client.
                    if let length = head.contentLength, length <= 4096, body.count < length {
                        responseParser = HTTPResponseParser()
                        return 0
                    }
                    let reason = ServerAPI.errorMessage(in: [UInt8](body)[...]).map { ": \($0)" } ?? ""
                    failure = .unreachable("\(url.host):\(url.port) answers \(head.status.rawValue)\(reason)")
                    context?.close(promise: nil)
                    return raw.count
                }
                _ = try ClientHandshake.check(head, key: key, sha1: { (try? Digest.sha1($0)) ?? [] })
                responseParser = nil
                consumed = head.byteCount
                owner?.linkOpened(self)
            } catch {
                failure = .protocolViolation("upgrade refused: \(error)")
                context?.close(promise: nil)
                return raw.count
            }
        }
        do throws(WebSocketError) {
            while let event = try parser.next(raw, consumed: &consumed) {
                switch event.kind {
                case .text: owner?.received(event.payload(in: raw), from: self)
                case .binary, .pong: break
                case .ping: send(.pong, event.payload(in: raw))
                case .close:
                    closeCode = event.closeCode?.rawValue ?? CloseCode.noStatus.rawValue
                    closeReason = String(decoding: event.payload(in: raw), as: UTF8.self)
                    send(.close, [])
                    context?.close(promise: nil)
                }
            }
        } catch {
            failure = .protocolViolation(error.reason)
            closeCode = error.closeCode.rawValue
            close(error.closeCode)
        }
        return consumed
    }

    private func takeAdvice(from head: HTTPResponseHead) {
        if [301, 302, 303, 307, 308].contains(head.status.rawValue) {
            advice.redirect = head.fields.text("location").flatMap(url.following)
        }
        advice.retryAfter = head.fields.text("retry-after").flatMap {
            RetryAfter.parse($0, date: head.fields.text("date"), at: ClientCore.wallTime)
        }
        advice.needsToken = head.status == .unauthorized
    }

    func channelInactive(context: ChannelHandlerContext) {
        self.context = nil
        let ended = owner
        owner = nil
        ended?.linkClosed(self, code: closeCode, reason: closeReason, failure)
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        failure = .protocolViolation(String(describing: error))
        context.close(promise: nil)
    }

    // MARK: Output

    func send(text: [UInt8]) { send(.text, text) }

    private func send(_ opcode: Opcode, _ payload: [UInt8]) {
        guard let context else { return }
        var frame: [UInt8] = []
        FrameWriter.append(opcode, payload, mask: MaskingKey(rawValue: .random(in: .min ... .max)), to: &frame)
        context.writeAndFlush(wrapOutboundOut(context.channel.allocator.buffer(bytes: frame)), promise: nil)
    }

    /// Closes an unusable connection, and reports the reason to the owner.
    func giveUp(_ failure: ClientFailure, needsToken: Bool = false) {
        advice.needsToken = needsToken
        self.failure = failure
        close(.normal)
    }

    /// Closes the connection with a close frame.
    func close(_ code: CloseCode) {
        guard let context else { return }
        var frame: [UInt8] = []
        FrameWriter.appendClose(code, mask: MaskingKey(rawValue: .random(in: .min ... .max)), to: &frame)
        context.writeAndFlush(wrapOutboundOut(context.channel.allocator.buffer(bytes: frame)), promise: nil)
        context.close(promise: nil)
    }
}
