import Access
import Primitives
import WebSocket

/// A client connection from accept to close. It begins with HTTP requests, and one of them may turn it into a session.
package final class ClientConnection: ByteStreamHandler {
    /// The decision that was made when the connection was accepted.
    enum Admission {
        case open
        /// The node is above `redirectAbove`. The client is redirected if another node has capacity.
        case redirected
        /// The node is draining. It still answers a request, but opens no session, and the drain does not wait for it.
        case passing
        /// Every request is answered with 307 or 503.
        case refused
    }

    private enum State {
        case http(HTTPExchange)
        case session(ClientSession)
        /// The last bytes are written, and the peer has some time to read them. The close code is for the metrics, and
        /// nil if the connection never had a session.
        case closing(code: UInt16?)
        case closed
    }

    /// What the client holds of the quotas while it has a session or a long poll.
    private struct Permits {
        var address: (any ConnectionPermit)?
        var identity: (any ConnectionPermit)?
        /// Of cluster-wide quotas, by namespace index. The key nil holds the permit for the user and roles.
        var cluster: [Int32?: any ConnectionPermit] = [:]

        var isEmpty: Bool { address == nil && identity == nil && cluster.isEmpty }
    }

    /// What an idle WebSocket without quotas does not need.
    private struct Extras: SparseValue {
        var permits = Permits()
        var transport: (any SessionTransport)?
        @Sparse var unfinished: WebSocketTransport.Unfinished?

        static var blank: Extras { Extras() }
        var isBlank: Bool { transport == nil && permits.isEmpty && unfinished == nil }
    }

    let edge: ClientEdge
    let stream: any ByteStreamOutput
    let acceptedAt: Instant
    private var state = State.closed
    private(set) var lastHeard: Instant
    /// When the timer wheel checks this connection next.
    var armed = Instant.distantFuture
    @Sparse private var extras: Extras
    /// The index in the `ConnectionRegistry`.
    let entry: TimerWheel.Entry
    let admission: Admission
    private(set) var isReadingPaused = false
    /// See `Hub.defersInputAfter`.
    private var isDeferred = false
    /// As last reported by the stream.
    private(set) var isWritable = true

    init(edge: ClientEdge, stream: any ByteStreamOutput, entry: TimerWheel.Entry, admission: Admission) {
        self.edge = edge
        self.stream = stream
        self.entry = entry
        self.admission = admission
        acceptedAt = edge.now
        lastHeard = edge.now
    }

    func start() { state = .http(HTTPExchange(self)) }

    /// The HTTP request that waits for its answer.
    var request: HTTPRequest? { if case .http(let exchange) = state { exchange.request } else { nil } }

    /// The transport of the session.
    var transport: any SessionTransport { $extras?.transport ?? edge.webSockets }

    func takeUnfinished() -> WebSocketTransport.Unfinished? {
        $extras?.unfinished == nil ? nil : extras.unfinished.take()
    }

    func keep(_ unfinished: WebSocketTransport.Unfinished) { extras.unfinished = unfinished }

    private var permits: Permits {
        get { $extras?.permits ?? Permits() }
        set { extras.permits = newValue }
    }

    /// A session takes over the connection.
    func upgrade(to session: ClientSession, over transport: any SessionTransport) {
        if transport !== edge.webSockets { extras.transport = transport }
        state = .session(session)
        edge.add(session)
    }

    /// Acquires a permit for the client's address. Returns false if the limit is reached.
    func acquirePermit(for request: HTTPRequest) -> Bool {
        guard let quota = edge.configuration.quota else { return true }
        permits.address = quota.permit(at: request.clientIP)
        return permits.address != nil
    }

    /// Acquires a permit for the user and roles. If a limit is reached, returns false and keeps the previous permit.
    func acquirePermit(of identity: Identity) -> Bool {
        guard edge.admission.hasCapacity(for: identity) else { return false }
        let (quota, clusterQuota) = (edge.configuration.quota, edge.configuration.clusterQuota)
        guard quota != nil || clusterQuota != nil else { return true }
        let permit = quota?.permit(of: identity, insteadOf: permits.identity)
        guard quota == nil || permit != nil else { return false }
        if let clusterQuota {
            guard let shared = clusterQuota.permit(of: identity, insteadOf: permits.cluster[nil]) else { return false }
            permits.cluster[nil] = shared
        }
        permits.identity = permit
        return true
    }

    /// Acquires a permit for a namespace, unless the connection has one. Returns false if the limit is reached.
    func acquirePermit(inNamespace row: Int32) -> Bool {
        guard let quota = edge.configuration.clusterQuota, permits.cluster[row] == nil else { return true }
        permits.cluster[row] = quota.permit(inNamespace: edge.namespaces.prefix(row))
        return permits.cluster[row] != nil
    }

    /// Releases the permit for a namespace, unless one of the client's remaining rooms needs it.
    func releasePermit(inNamespace row: Int32, keeping rooms: ShortList<ClientSession.Membership>) {
        guard permits.cluster[row] != nil, !rooms.contains(where: { $0.namespace == row && !$0.followsMembers }) else {
            return
        }
        permits.cluster[row] = nil
    }

    /// Counts the connection in the namespaces that its rooms belong to after a reload, and in no others.
    func renewPermits(for rooms: ShortList<ClientSession.Membership>) {
        let quota = edge.configuration.clusterQuota
        guard quota != nil || !permits.cluster.isEmpty else { return }
        var renewed = permits.cluster.filter { $0.key == nil }
        for room in rooms where !room.followsMembers && renewed[room.namespace] == nil {
            renewed[room.namespace] = quota?.permit(ofMemberIn: edge.namespaces.prefix(room.namespace))
        }
        permits.cluster = renewed
    }

    func releasePermits() { if $extras != nil { permits = Permits() } }

    // MARK: Input

    package func received(_ bytes: UnsafeMutableRawBufferPointer) -> Int {
        edge.readClocks()
        lastHeard = edge.now
        if edge.defersInput() {
            isDeferred = true
            updateReading()
            if isReadingPaused { return 0 }
        }
        var consumed = 0
        taking: while true {
            let rest = UnsafeMutableRawBufferPointer(rebasing: bytes[consumed...])
            switch state {
            case .http(let exchange):
                guard let used = exchange.take(UnsafeRawBufferPointer(rest)) else { break taking }
                consumed += used
            case .session(let session):
                consumed += transport.take(rest, for: session)
                if case .session = state { break taking }
            case .closing, .closed:
                consumed = bytes.count
                break taking
            }
        }
        edge.metrics.bytesIn &+= UInt64(consumed)
        updateReading()
        edge.finishInput()
        return consumed
    }

    func endDeferral() {
        guard isDeferred else { return }
        (isDeferred, lastHeard) = (false, edge.now)
        updateReading()
    }

    /// A request was answered, or a message has arrived on another connection. The idle time starts again.
    func rest() { lastHeard = edge.now }

    /// Continues with the input that has waited for the session.
    func resumeInput() {
        if case .session(let session) = state { transport.resume(session) }
        updateReading()
    }

    /// Pauses reading while requests wait for their answers. The input then stays in the kernel.
    func updateReading() {
        let mustPause: Bool
        switch state {
        // A client that does not read its responses gets no more of them.
        case .http(let exchange): mustPause = exchange.isAnswering || !isWritable || isDeferred
        case .session(let session):
            mustPause = session.mustPauseReading || isDeferred
            if mustPause, !isReadingPaused, session.asksTooMuch { edge.metrics.readPauses += 1 }
        case .closing, .closed: mustPause = false
        }
        guard mustPause != isReadingPaused else { return }
        isReadingPaused = mustPause
        if mustPause { stream.pauseReading() } else { stream.resumeReading() }
    }

    package func writabilityChanged(_ isWritable: Bool) {
        self.isWritable = isWritable
        if isWritable, case .http(let exchange) = state, let holder = exchange.holder {
            edge.readClocks()
            holder.becameWritable()
        }
        guard case .session(let session) = state else { return updateReading() }
        edge.readClocks()
        session.writabilityChanged(isWritable)
        edge.finishInput()
    }

    /// A client that has closed its sending side still gets the answer to its request.
    package var owesAnswer: Bool {
        if case .http(let exchange) = state { exchange.isAnswering || isDeferred } else { false }
    }

    // MARK: Time

    /// When the client will have been silent for too long.
    var idleDeadline: Instant {
        let limit = edge.configuration.idleTimeout
        return limit > .zero ? lastHeard + limit : .distantFuture
    }

    /// Does the work that is due, and returns when to call it again.
    func onTimer() -> Instant {
        switch state {
        case .http(let exchange): exchange.onTimer()
        case .session(let session): session.onTimer()
        case .closing, .closed: .distantFuture
        }
    }

    // MARK: End

    /// Closes the connection. All written data is sent, and the peer has time to read it, unless `waitsForPeer` is
    /// false. `code` is the close code for the metrics.
    func end(code: UInt16? = nil, waitsForPeer: Bool) {
        leave(code: code)
        if waitsForPeer { stream.finish(linger: edge.configuration.closeTimeout) } else { stream.close() }
    }

    /// Closes the connection after a complete response, of which a client on a slow link may have much left to read.
    func endAfterResponse() {
        leave()
        let (short, long) = (edge.configuration.closeTimeout, edge.configuration.slowTimeout)
        stream.finish(linger: stream.queuedBytes > 0 ? max(short, long) : short)
    }

    /// Closes the connection, because others need the memory that its input takes. See `LargeInputs`.
    func evict() {
        switch state {
        case .http(let exchange): exchange.refuseLargeInput()
        case .session(let session): edge.deferred.close(session, with: .largeInput)
        case .closing, .closed: break
        }
    }

    private var closeCode: UInt16? {
        switch state {
        // The code if the connection breaks without a close.
        case .session: CloseCode.abnormal.rawValue
        case .closing(let code): code
        case .http, .closed: nil
        }
    }

    /// Removes the client from the edge and the broker.
    private func leave(code: UInt16? = nil) {
        let last = state
        state = .closing(code: code ?? closeCode)
        _extras = Sparse()
        if isReadingPaused {
            isReadingPaused = false
            stream.resumeReading()
        }
        switch last {
        case .http(let exchange): exchange.end()
        case .session(let session): session.end()
        case .closing, .closed: break
        }
    }

    package func closed(_ reason: StreamCloseReason) {
        if case .closed = state { return }
        edge.readClocks()
        let code = closeCode
        if code != nil {
            if stream.hasFailedWrite { edge.metrics.sendErrors += 1 }
            if case .failed = reason { edge.metrics.resets += 1 }
        }
        leave()
        state = .closed
        edge.remove(self, code: code)
    }

    // MARK: Drain

    /// Starts draining the connection. Returns the session that the drain has to wait for, if there is one.
    func beginLeaving() -> ClientSession? {
        switch state {
        case .http(let exchange):
            exchange.windUp()
            return nil
        case .session(let session):
            session.beginLeaving()
            updateReading()
            return session
        case .closing, .closed: return nil
        }
    }

    /// Returns true while an HTTP connection is open, or its last response is not sent.
    func finishRequest() -> Bool {
        if case .http(let exchange) = state { exchange.windUp() }
        return if case .http = state { true } else { stream.queuedBytes > 0 }
    }

    /// Closes the connection immediately. Returns true if this interrupts a session or a request.
    func cutOff() -> Bool {
        switch state {
        case .http(let exchange):
            let isAnswering = exchange.isAnswering
            end(waitsForPeer: false)
            return isAnswering
        case .session(let session):
            session.close(session.farewell, waitsForPeer: false)
            return true
        case .closing where stream.queuedBytes > 0:
            stream.close()
            return true
        case .closing, .closed: return false
        }
    }

    func stop() {
        switch state {
        case .http: end(waitsForPeer: false)
        case .session(let session): session.close(session.farewell)
        case .closing, .closed: break
        }
    }
}
