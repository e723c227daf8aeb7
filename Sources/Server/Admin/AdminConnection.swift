import Channels
import FoundationEssentials
import HTTP
import NIOCore
import Primitives

/// One client connection of the admin port. It passes one request at a time to `AdminHandler`, and reads nothing in
/// the meantime.
final class AdminConnection: ChannelDuplexHandler {
    typealias InboundIn = ByteBuffer
    typealias InboundOut = Never
    typealias OutboundIn = Never
    typealias OutboundOut = ByteBuffer

    /// Sent when the service stops. The connection closes after the response in progress, or immediately if there is
    /// none.
    struct Shutdown: Sendable {}

    private enum Phase {
        case head(HTTPRequestParser)
        case body(HTTPRequestHead, HTTPBodyReader)
        case answering
        /// The client has not read the whole response yet.
        case sending
        /// The last response is sent. What the client sends from here on is dropped.
        case ending
    }

    /// A client that keeps its side open after the last response is disconnected after this time.
    private static let lingerTime = TimeAmount.seconds(2)

    /// The response header with the id of the request.
    private static let requestHeader = "X-Request-ID"
    private static let requestIDMax = 128

    private let handler: AdminHandler
    /// The id of the current request: the client's, or a random one.
    private var requestID = ""
    private var phase = Phase.head(AdminConnection.parser())
    /// What has arrived and belongs to the current request, or to later ones.
    private var received: [UInt8] = []
    /// The current request, or the one that arrives next, is the last of this connection.
    private var isLast = false
    private var isInputClosed = false
    private var isReadHeld = false
    private var date = HTTPDate()

    init(_ handler: AdminHandler) { self.handler = handler }

    private static func parser() -> HTTPRequestParser {
        // Some health checks send HTTP/1.1 without a `Host`.
        HTTPRequestParser(byteLimit: 16 << 10, requiresHost: false)
    }

    // MARK: Requests

    func read(context: ChannelHandlerContext) {
        switch phase {
        case .answering, .sending: isReadHeld = true
        case .head, .body, .ending: context.read()
        }
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        if case .ending = phase { return }
        received += unwrapInboundIn(data).readableBytesView
        advance(context)
    }

    /// Handles what has been received, up to the end of one request.
    private func advance(_ context: ChannelHandlerContext) {
        do throws(HTTPError) {
            if case .head = phase { try takeHead(context) }
            if case .body = phase { try takeBody(context) }
        } catch {
            refuse(handler.dispatcher.refusal(error.status.rawValue, error.reason), context)
        }
    }

    private func takeHead(_ context: ChannelHandlerContext) throws(HTTPError) {
        guard case .head(var parser) = phase else { return }
        // Old clients send an extra line break after a body (RFC 9112, 2.2).
        received.removeFirst(received.prefix { $0 == UInt8(ascii: "\r") || $0 == UInt8(ascii: "\n") }.count)
        guard !received.isEmpty else { return }
        requestID = ""
        let parsed = try received.withUnsafeBufferPointer { bytes throws(HTTPError) in
            try parser.parse(UnsafeRawBufferPointer(bytes))
        }
        guard let head = parsed else {
            phase = .head(parser)
            return
        }
        received.removeFirst(head.byteCount)
        if !head.isKeepAlive { isLast = true }
        let limit = handler.bodyLimit(head, try? context.pipeline.syncOperations.handler(type: TLSHandler.self).peer)
        guard head.contentLength ?? 0 <= limit else { throw .bodyTooLarge(limit: limit) }
        if head.expectsContinue {
            context.writeAndFlush(wrapOutboundOut(ByteBuffer(string: "HTTP/1.1 100 Continue\r\n\r\n")), promise: nil)
        }
        phase = .body(head, HTTPBodyReader(head, limit: limit))
    }

    private func takeBody(_ context: ChannelHandlerContext) throws(HTTPError) {
        guard case .body(let head, var reader) = phase else { return }
        var consumed = 0
        let body = try received.withUnsafeBufferPointer { bytes throws(HTTPError) in
            try reader.read(UnsafeRawBufferPointer(bytes), consumed: &consumed)
        }
        received.removeFirst(consumed)
        guard let body else {
            phase = .body(head, reader)
            return
        }
        phase = .answering
        let handler = handler
        let client = AdminPeer(
            address: context.remoteAddress?.ipAddress ?? "",
            certificate: try? context.pipeline.syncOperations.handler(type: TLSHandler.self).peer
        )
        let given = HTTPFieldName.lend(AdminConnection.requestHeader, to: head.fields.text)?.prefix(
            AdminConnection.requestIDMax
        )
        requestID = String(given ?? "")
        if requestID.isEmpty { requestID = String(UInt64.random(in: 0...UInt64.max), radix: 16) }
        let id = requestID
        let bound = NIOLoopBound((self, context), eventLoop: context.eventLoop)
        context.eventLoop.makeFutureWithTask { await handler.answer(head, body, from: client, request: id) }
            .whenSuccess { reply in
                let (connection, context) = bound.value
                connection.send(reply, to: head, context)
            }
    }

    // MARK: Responses

    /// Answers a request that cannot be parsed, and closes the connection, since the start of the next one is unknown.
    private func refuse(_ reply: AdminReply, _ context: ChannelHandlerContext) {
        isLast = true
        send(reply, to: nil, context)
    }

    private func send(_ reply: AdminReply, to head: HTTPRequestHead?, _ context: ChannelHandlerContext) {
        var headers = [
            (name: "Content-Type", value: reply.contentType), ("Cache-Control", "no-store"),
            ("Date", date.text(at: UInt64(Date().timeIntervalSince1970))), (AdminService.nodeHeader, reply.node),
        ]
        headers += BrowserPolicy.headers
        if !requestID.isEmpty { headers.append((AdminConnection.requestHeader, requestID)) }
        if !reply.allow.isEmpty { headers.append(("Allow", reply.allow)) }
        if reply.status == 401 { headers.append(("WWW-Authenticate", BrowserPolicy.challenge(for: head))) }
        if !isLast, head?.minorVersion == 0 { headers.append(("Connection", "keep-alive")) }
        var body = reply.body
        if body.count > 1024, let head, BrowserPolicy.wantsGzip(head), let compressed = Gzip.compress(body) {
            body = compressed
            headers.append(("Content-Encoding", "gzip"))
        }
        var response: [UInt8] = []
        HTTPResponse.append(
            HTTPStatus(reply.status),
            headers: headers,
            body: body[...],
            keepAlive: !isLast,
            omitsBody: head?.method == .head,
            to: &response
        )
        phase = .sending
        let bound = NIOLoopBound((self, context), eventLoop: context.eventLoop)
        context.writeAndFlush(wrapOutboundOut(ByteBuffer(bytes: response))).whenSuccess {
            let (connection, context) = bound.value
            connection.sent(context)
        }
    }

    private func sent(_ context: ChannelHandlerContext) {
        if isLast {
            end(context)
        } else {
            phase = .head(AdminConnection.parser())
            advance(context)
        }
        guard isReadHeld else { return }
        isReadHeld = false
        read(context: context)
    }

    /// Closes this side, and the connection when the client does the same. If it were closed while the client is still
    /// sending, the system would discard what the client has not read of the response.
    private func end(_ context: ChannelHandlerContext) {
        phase = .ending
        guard !isInputClosed else { return context.close(promise: nil) }
        context.close(mode: .output, promise: nil)
        let bound = NIOLoopBound(context, eventLoop: context.eventLoop)
        context.eventLoop.scheduleTask(in: AdminConnection.lingerTime) { bound.value.close(promise: nil) }
    }

    // MARK: Events

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        switch event {
        case ChannelEvent.inputClosed as ChannelEvent:
            isInputClosed = true
            closeAfterResponse(context)
        case is Shutdown: closeAfterResponse(context)
        case is IdleStateHandler.IdleStateEvent:
            // The client is neither reading the response nor sending another request.
            if case .answering = phase { break }
            context.close(promise: nil)
        default: context.fireUserInboundEventTriggered(event)
        }
    }

    private func closeAfterResponse(_ context: ChannelHandlerContext) {
        switch phase {
        case .answering, .sending: isLast = true
        case .head, .body, .ending: context.close(promise: nil)
        }
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) { context.close(promise: nil) }
}
