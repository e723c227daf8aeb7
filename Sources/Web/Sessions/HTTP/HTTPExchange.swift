import Access
import ClientProtocol
import HTTP
import Hubs
import Primitives

/// The HTTP side of one connection. It reads one request at a time, passes it to the `HTTPRouter`, and writes the
/// response. Handlers reach it through their `HTTPRequest`.
final class HTTPExchange: APICaller {
    private enum Phase {
        /// Waits for the head of a request. `isFirst` means that nothing was received yet, `isResting` that the last
        /// request is finished.
        case head(isFirst: Bool, isResting: Bool)
        case body(HTTPBodyReader, then: ([UInt8]) -> Void)
        /// Waits for the handler. Nothing is read in the meantime.
        case answering
    }

    private unowned let connection: ClientConnection
    private let edge: ClientEdge
    private var phase = Phase.head(isFirst: true, isResting: false)
    private var parser: RequestHeadReader
    /// Covers the large head or body that is being read, or the body that is being answered.
    private var lease: LargeInputs.Lease?
    private var unleasedBody = Int.max
    /// When the current request, or the pause between two requests, must be over.
    private var deadline: Instant
    /// The session at the broker for this connection's calls.
    private(set) var session: SessionID?
    private var calls: ServerCalls
    /// What is left of the namespaces' publish rates, for handlers that publish without `call`.
    var allowance = PublishAllowance()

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
    var isAnswering: Bool { if case .answering = phase { holder == nil || hasWaitingInput } else { false } }

    /// True if there is no current request.
    var isIdle: Bool {
        if case .head(let isFirst, let isResting) = phase { isFirst || isResting } else { false }
    }

    /// The connection ends.
    func end() {
        forgetRequest()
        guard let session else { return }
        self.session = nil
        edge.sessions.closeAPISession(session)
    }

    /// Releases the request and its handler, which refer back to this exchange.
    private func forgetRequest() {
        request = nil
        lease = nil
        onOutcome = nil
        phase = .answering
        hasWaitingInput = false
        holder.take()?.released()
    }

    /// The node is draining. A request that was started is answered, and the connection is closed afterwards. An idle
    /// one that was just opened or used gets a moment, because its next request may be on the way.
    func windUp() {
        guard isIdle, case .head(let isFirst, _) = phase else { return holder?.windUp() ?? () }
        deadline = min(deadline, connection.lastHeard + .milliseconds(isFirst ? 1000 : 250))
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
        case .head: return raw.isEmpty ? nil : takeHead(raw)
        case .body(var reader, let done):
            // Drops the reference to the reader, so that its buffer grows in place.
            phase = .answering
            return takeBody(raw, &reader, then: done)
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
        if case .head(let isFirst, let isResting) = phase, isResting || isFirst && edge.isDraining {
            deadline = edge.now + edge.configuration.handshakeTimeout
            edge.timers.arm(connection, at: deadline)
        }
        phase = .head(isFirst: false, isResting: false)
        do throws(HTTPError) {
            let head = try parser.read(raw)
            guard hold((head?.byteCount ?? raw.count) - edge.configuration.httpHead) else { return raw.count }
            guard let head else { return nil }
            let request = HTTPRequest(head, on: connection, self)
            request.lease = lease.take()
            self.request = request
            isBodyUnread = head.hasBody
            phase = .answering
            edge.router.route(request)
            return head.byteCount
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

    func readBody(of head: HTTPRequestHead, limit: Int, unleased: Int, then done: @escaping ([UInt8]) -> Void) {
        unleasedBody = unleased
        if head.expectsContinue { send(Array("HTTP/1.1 100 Continue\r\n\r\n".utf8)) }
        phase = .body(HTTPBodyReader(head, limit: limit), then: done)
        // The handler may have waited for a backend, with the timer off and reading paused.
        edge.timers.arm(connection, at: deadline)
        connection.updateReading()
    }

    /// Reads the available part of the request's body. Returns the number of bytes consumed, or nil if there were none.
    private func takeBody(
        _ raw: UnsafeRawBufferPointer,
        _ reader: inout HTTPBodyReader,
        then done: @escaping ([UInt8]) -> Void
    ) -> Int? {
        var consumed = 0
        do throws(HTTPError) {
            guard let body = try reader.read(raw, consumed: &consumed) else {
                let (available, needed) = (raw.count - consumed, reader.bytesNeeded)
                guard hold(reader.bufferedBytes + available - unleasedBody) else { return raw.count }
                connection.stream.bytesNeeded =
                    needed > unleasedBody ? LargeInputs.nextStep(after: available, of: needed) : needed
                phase = .body(reader, then: done)
                return consumed > 0 ? consumed : nil
            }
            guard hold(body.count - unleasedBody) else { return raw.count }
            isBodyUnread = false
            done(body)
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
                client: request?.clientAddress ?? connection.stream.peerAddress
            )
        }
        if let request, let (type, body) = request.answerRefusal?(request, status, reason) {
            return respond(.ok, headers: [("Cache-Control", "no-store")], type: type, body: body, closes: true)
        }
        var body: [UInt8] = []
        body.reserveCapacity(reason.utf8.count + 64)
        ServerAPI.appendError(ClientError(code: UInt32(status.rawValue), message: reason), to: &body)
        respond(status, headers: headers, type: "application/json", body: body, closes: true)
    }

    func respond(_ status: HTTPStatus, headers: HTTPHeaders, type: String, body: [UInt8], closes: Bool = false) {
        let head = request?.head
        // After a body that was not read, the rest of the connection could not be parsed.
        let keepAlive =
            !closes && head?.isKeepAlive == true && !isBodyUnread && edge.admission.phase == .serving
            && !connection.stream.hasEnded && connection.admission != .refused && connection.admission != .passing
        var all = request?.commonHeaders ?? [("Date", edge.date.text(at: edge.wall / 1000))]
        if !body.isEmpty { all.append(("Content-Type", type)) }
        if keepAlive, head?.minorVersion == 0 { all.append(("Connection", "keep-alive")) }
        var out: [UInt8] = []
        HTTPResponse.append(
            status,
            headers: all + headers,
            body: body[...],
            keepAlive: keepAlive,
            omitsBody: head?.method == .head,
            to: &out
        )
        forgetRequest()
        connection.releasePermits()
        // The connection must not be closed immediately: a client that is still sending would not get the response.
        if closes, connection.stream.queuedBytes == 0 {
            // Without a flush, a refusal and the end of the stream share a packet.
            write(out)
            return connection.end(waitsForPeer: true)
        }
        send(out)
        guard keepAlive else { return connection.endAfterResponse() }
        // The pause between two requests may be longer than a request.
        phase = .head(isFirst: false, isResting: true)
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
