import Access
import ClientProtocol
import HTTP
import Hubs
import Primitives

/// The HTTP side of one connection. It reads one request at a time, passes it to the `HTTPRouter`, and writes the
/// response. Handlers reach it through their `HTTPRequest`.
final class HTTPExchange: APICaller {
    private enum Phase {
        /// Nothing was received yet.
        case new
        /// The last request is finished.
        case resting
        /// Waits for the rest of a head.
        case head
        /// Waits for the rest of `pendingBody`.
        case body
        /// Waits for the handler. Nothing is read in the meantime.
        case answering
    }

    /// A body that has not arrived together with its head.
    private final class PendingBody {
        var reader: HTTPBodyReader
        /// See `HTTPRequest.readBody`.
        let unleased: Int
        let done: HTTPRequest.BodyHandler

        init(_ reader: HTTPBodyReader, unleased: Int, done: @escaping HTTPRequest.BodyHandler) {
            self.reader = reader
            self.unleased = unleased
            self.done = done
        }
    }

    private unowned let connection: ClientConnection
    private let edge: ClientEdge
    private var phase = Phase.new
    private var parser: RequestHeadReader
    /// Covers the large head or body that is being read, or the body that is being answered.
    private var lease: LargeInputs.Lease?
    private var pendingBody: PendingBody?
    /// When the current request, or the pause between two requests, must be over.
    private var deadline: Instant
    /// The session at the broker for this connection's calls.
    private(set) var session: SessionID?
    private var calls: ServerCalls
    /// What is left of the namespaces' publish rates, for handlers that publish without `call`.
    var allowance = PublishAllowance()

    // About the other end of the connection, which may be a proxy. Kept, because each takes a system call.
    private(set) lazy var peer: IPAddress? = connection.stream.peerIP
    private(set) lazy var peerAddress: String = connection.stream.peerAddress
    private(set) lazy var isFromLoopback: Bool = connection.stream.isFromLoopback

    /// The request that waits for its answer.
    private(set) var request: HTTPRequest?
    private var isBodyUnread = false
    /// The handler that keeps the request open for a long time, if any.
    private(set) var holder: (any HeldRequest)?
    /// Further input has arrived before the answer.
    private var hasWaitingInput = false
    private var onOutcome: ((ServerCalls.Outcome) -> Void)?

    init(_ connection: ClientConnection) {
        self.connection = connection
        edge = connection.edge
        calls = ServerCalls(edge)
        parser = RequestHeadReader(edge)
        deadline = edge.now + edge.configuration.handshakeTimeout
        edge.timers.arm(connection, at: deadline)
    }

    /// The connection reads nothing, and outlives the end of its input. That of a held request goes on reading for as
    /// long as nothing arrives, to notice when its client leaves.
    var isAnswering: Bool { phase == .answering && (holder == nil || hasWaitingInput) }

    /// True if there is no current request.
    var isIdle: Bool { phase == .new || phase == .resting }

    /// The connection ends.
    func end() {
        forgetRequest()
        guard let session else { return }
        self.session = nil
        edge.sessions.closeAPISession(session)
    }

    /// Releases the request and its handler, which refer back to this exchange.
    private func forgetRequest() {
        if let request = request.take() { edge.spareHeads.keep(arrayOf: request.head) }
        // Releasing nil is not free.
        if lease != nil { lease = nil }
        if pendingBody != nil { pendingBody = nil }
        onOutcome = nil
        phase = .answering
        hasWaitingInput = false
        holder.take()?.released()
    }

    /// The node is draining. A request that was started is answered, and the connection is closed afterwards. An idle
    /// one that was just opened or used gets a moment, because its next request may be on the way.
    func windUp() {
        guard isIdle else { return holder?.windUp() ?? () }
        deadline = min(deadline, connection.lastHeard + .milliseconds(phase == .new ? 1000 : 250))
        if deadline > edge.now { edge.timers.arm(connection, at: deadline) } else { closeIdle() }
    }

    private func closeIdle() {
        if connection.stream.queuedBytes > 0 {
            connection.endAfterResponse()
        } else {
            connection.end(waitsForPeer: false)
        }
    }

    func hold(by handler: any HeldRequest) {
        holder = handler
        connection.updateReading()
    }

    /// Does the work that is due, and returns when to call it again.
    func onTimer() -> Instant {
        if let holder { return holder.onTimer() }
        if isAnswering { return .distantFuture }
        if deadline > edge.now { return deadline }
        // A client that has sent nothing (a browser's spare connection, or a load balancer's probe) gets no response.
        // It would take that for the answer to its first request.
        if isIdle { closeIdle() } else { refuse(.requestTimeout, "the request took too long") }
        return .distantFuture
    }

    // MARK: Requests

    /// Handles the next part of a request at the start of `raw`, and returns its size. Returns nil if more data is
    /// needed, or if an answer has to be sent first.
    func take(_ raw: UnsafeRawBufferPointer) -> Int? {
        switch phase {
        case .new, .resting, .head: return raw.isEmpty ? nil : takeHead(raw)
        case .body:
            guard let pending = pendingBody.take() else { preconditionFailure("a body is awaited") }
            phase = .answering
            return take(raw, for: pending)
        case .answering:
            hasWaitingInput = !raw.isEmpty
            return nil
        }
    }

    private func takeHead(_ raw: UnsafeRawBufferPointer) -> Int? {
        // Old clients send an extra line break after a body (RFC 9112, 2.2).
        if raw[0] == UInt8(ascii: "\r") {
            guard raw.count > 1 else { return nil }
            if raw[1] == UInt8(ascii: "\n") { return 2 }
        }
        let connection = connection
        if phase == .resting || phase == .new && edge.isDraining {
            deadline = edge.now + edge.configuration.handshakeTimeout
            edge.timers.arm(connection, at: deadline)
        }
        phase = .head
        do throws(HTTPError) {
            guard let head = try parser.read(raw, reusing: &edge.spareHeads) else {
                return hold(raw.count - edge.configuration.httpHead) ? nil : raw.count
            }
            guard hold(head.byteCount - edge.configuration.httpHead) else { return raw.count }
            let consumed = head.byteCount + head.shortBodyCount
            isBodyUnread = head.hasBody
            let request = HTTPRequest(head, on: connection, self)
            if lease != nil { request.lease = lease.take() }
            self.request = request
            phase = .answering
            edge.router.route(request)
            return consumed
        } catch {
            // The second version's signature begins with line breaks, which are skipped above.
            let isProxyHeader = raw.starts(with: "PROXY ".utf8) || raw.starts(with: "\0\r\nQUIT\n".utf8)
            if isProxyHeader { edge.metrics.proxyMismatches += 1 }
            refuse(error.status, error.reason, because: isProxyHeader ? "an unexpected PROXY protocol header" : nil)
            return raw.count
        }
    }

    /// Charges the input beyond the usual limits. Returns false after refusing the request.
    private func hold(_ excess: Int) -> Bool {
        guard excess > 0, !edge.largeInputs.cover(excess, of: connection, by: &lease) else { return true }
        refuseLargeInput()
        return false
    }

    func refuseLargeInput() {
        // The response of a held request may have begun.
        guard holder == nil else { return connection.end(waitsForPeer: false) }
        refuse(.serviceUnavailable, LargeInputs.refusal, headers: [("Retry-After", "1")], as: .limit)
    }

    /// Accepts a body that is complete. Returns false after refusing the request.
    func acceptBody(count: Int, unleased: Int) -> Bool {
        guard hold(count - unleased) else { return false }
        isBodyUnread = false
        return true
    }

    func awaitBody(of head: HTTPRequestHead, limit: Int, unleased: Int, then done: @escaping HTTPRequest.BodyHandler) {
        pendingBody = PendingBody(HTTPBodyReader(head, limit: limit), unleased: unleased, done: done)
        phase = .body
        // The handler may have waited for a backend, with the timer off and reading paused.
        edge.timers.arm(connection, at: deadline)
        connection.updateReading()
    }

    /// Reads the available part of the request's body. Returns the number of bytes consumed, or nil if there were none.
    private func take(_ raw: UnsafeRawBufferPointer, for pending: PendingBody) -> Int? {
        var consumed = 0
        do throws(HTTPError) {
            guard let body = try pending.reader.read(raw, consumed: &consumed) else {
                let (available, needed) = (raw.count - consumed, pending.reader.bytesNeeded)
                guard hold(pending.reader.bufferedBytes + available - pending.unleased) else { return raw.count }
                connection.stream.bytesNeeded =
                    needed > pending.unleased ? LargeInputs.nextStep(after: available, of: needed) : needed
                (pendingBody, phase) = (pending, .body)
                return consumed > 0 ? consumed : nil
            }
            guard acceptBody(count: body.count, unleased: pending.unleased) else { return raw.count }
            pending.done(body[...])
            return consumed
        } catch {
            refuse(error.status, error.reason)
            return raw.count
        }
    }

    // MARK: The broker

    func call(_ call: ServerCall, by identity: Identity, then done: @escaping (ServerCalls.Outcome) -> Void) {
        precondition(onOutcome == nil, "one call at a time")
        if session == nil { session = edge.sessions.openAPISession(for: self) }
        guard let session else { return done(.failure(.init(status: .serviceUnavailable, error: .tooManyRequests))) }
        if let outcome = calls.begin(call, by: identity, in: session) { done(outcome) } else { onOutcome = done }
    }

    /// The broker has answered.
    func take(_ reply: ServerCalls.Answer, to number: UInt64) {
        if let outcome = calls.take(reply, to: number) { onOutcome.take()?(outcome) }
    }

    func handOver(_ responseHead: [UInt8]) -> SessionID? {
        guard let opened = session ?? edge.broker.openSession() else { return nil }
        if let session = session.take() { edge.sessions.detachAPICaller(from: session) }
        forgetRequest()
        write(responseHead)
        return opened
    }

    // MARK: Responses

    func refuse(
        _ status: HTTPStatus,
        _ reason: String,
        headers: HTTPHeaders = [],
        as refusal: ClientRefusal? = .request,
        because cause: String? = nil
    ) {
        edge.metrics.refusedByStatus[status.rawValue, default: 0] += 1
        if let refusal {
            edge.context.recordRefusal(
                refusal,
                "refused with status \(status.rawValue), \(cause ?? reason)",
                client: request?.clientAddress ?? peerAddress
            )
        }
        if let request, let (type, body) = request.answerRefusal?(request, status, reason) {
            let headers: HTTPHeaders = [("Cache-Control", "no-store")]
            return body.withUnsafeBytes { respond(.ok, headers: headers, type: type, body: $0, closes: true) }
        }
        var body: [UInt8] = []
        body.reserveCapacity(reason.utf8.count + 64)
        ServerAPI.appendError(ClientError(code: UInt32(status.rawValue), message: reason), to: &body)
        body.withUnsafeBytes { respond(status, headers: headers, body: $0, closes: true) }
    }

    /// Writes the status line, and the fields of every response: the date, and the page that may read it (CORS).
    func writeStartOfResponse(_ status: HTTPStatus, to request: HTTPRequest?, _ out: inout ByteWriter) {
        out.writeStatusLine(status)
        edge.date.writeField(at: edge.wall / 1000, to: &out)
        // Otherwise a cache could give a page the response to a request without an origin.
        guard let request, request.origin != nil || request.head.method == .get else { return }
        out.writeLiteral("Vary: Origin\r\n")
        guard let origin = request.origin else { return }
        out.writeField("Access-Control-Allow-Origin", origin)
        // Only pages that the operator has listed may send their visitors' cookies.
        if !edge.configuration.origins.isEmpty { out.writeLiteral("Access-Control-Allow-Credentials: true\r\n") }
    }

    func respond(
        _ status: HTTPStatus,
        headers: HTTPHeaders,
        type: String? = nil,
        body: UnsafeRawBufferPointer,
        closes: Bool = false
    ) {
        let connection = connection
        // After a body that was not read, the rest of the connection could not be parsed.
        let keepAlive =
            !closes && request?.head.isKeepAlive == true && !isBodyUnread && edge.admission.phase == .serving
            && !connection.stream.hasEnded && connection.admission != .refused && connection.admission != .passing
        var out = ByteWriter()
        writeStartOfResponse(status, to: request, &out)
        if !body.isEmpty {
            if let type {
                out.writeField("Content-Type", type)
            } else {
                out.writeLiteral("Content-Type: application/json\r\n")
            }
        }
        if keepAlive, request?.head.minorVersion == 0 { out.writeLiteral("Connection: keep-alive\r\n") }
        if !headers.isEmpty { out.writeFields(headers) }
        out.writeEndOfResponse(status, body: body, keepAlive: keepAlive, omitsBody: request?.head.method == .head)
        forgetRequest()
        connection.releasePermits()
        // The connection must not be closed immediately: a client that is still sending would not get the response.
        if closes, connection.stream.queuedBytes == 0 {
            // Without a flush, a refusal and the end of the stream share a packet.
            write(out.take())
            return connection.end(waitsForPeer: true)
        }
        edge.metrics.bytesOut &+= UInt64(out.count)
        out.withUnsafeBytes { connection.stream.send(copying: $0) }
        guard keepAlive else { return connection.endAfterResponse() }
        // The pause between two requests may be longer than a request.
        phase = .resting
        parser = RequestHeadReader(edge)
        connection.rest()
        deadline = connection.idleDeadline
        edge.timers.arm(connection, at: deadline)
        connection.updateReading()
    }

    func send(_ bytes: [UInt8]) {
        write(bytes)
        connection.stream.flush()
    }

    private func write(_ bytes: [UInt8]) {
        edge.metrics.bytesOut &+= UInt64(bytes.count)
        connection.stream.write(bytes)
    }
}
