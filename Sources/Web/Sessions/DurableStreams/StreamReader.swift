import Access
import ClientProtocol
import HTTP
import Hubs
import Primitives
import Rooms

/// Answers one GET or HEAD request for a stream, once the client is known to have access.
///
/// A response with several pages takes the next one only when the client has read the last. A slow client therefore
/// costs one page of memory, and loses nothing that the room retains.
final class StreamReader: HeldRequest, ListedClient {
    /// Below the 30 seconds after which clients and CDNs give up on a response.
    private static let longestSilence = Interval.seconds(20)

    let pass: RoomPass
    let identity: Identity
    private(set) var listedID: [UInt8]
    private(set) var offset: StreamOffset
    private let request: HTTPRequest
    private let query: StreamQuery
    /// Anyone would get the same response, so shared caches may store it.
    private let isPublic: Bool
    let grant: RoomGrant?
    private var accessEnd = Instant.distantFuture
    /// Its entry in `StreamMembers`.
    private var member: SessionID?
    /// A long poll was answered, and the client will probably send the next one.
    private var expectsNextPoll = false
    /// When the client must get a response or an event, even if there are no messages.
    private var due = Instant.zero
    private var isWindingUp = false
    /// Set once the head of a response with several pages is sent.
    private var framing: Framing?
    private var catchUp: CatchUpBody?
    private var blockedSince: Instant?

    init(
        _ request: HTTPRequest,
        _ query: StreamQuery,
        _ pass: RoomPass,
        by caller: HookCaller,
        grant: RoomGrant?,
        isPublic: Bool
    ) {
        self.request = request
        self.query = query
        self.pass = pass
        identity = caller.identity
        listedID = caller.client
        self.grant = grant
        self.isPublic = isPublic
        offset = query.offset
    }

    private var edge: ClientEdge { request.edge }
    var room: RoomName { pass.room }
    var origin: String? { request.origin }
    var keepsStreamAlive: Bool { query.mode != .metadata }
    var mayWait: Bool { request.isOpen && !isWindingUp && edge.now < due }

    func start() {
        limitAccess(until: [identity.end, grant?.end].compactMap { $0 }.min())
        if query.isLive {
            isWindingUp = edge.isDraining
            let details = grant?.details ?? identity.details[room] ?? RoomDetails()
            if let entered = edge.streams.members.enter(pass, as: identity, client: listedID, details: details) {
                member = entered.session
                listedID = entered.client
            }
            hold()
        }
        read(mayWait: query.mode == .longPoll && mayWait)
    }

    /// Ends the read by this time. The client's next request is authorized again.
    func limitAccess(until end: Timestamp?) {
        guard let end else { return }
        // A token is accepted for a moment after it has expired, during which its client should not spin.
        let deadline = max(edge.authenticator.deadline(ofTokenUntil: end, withGrace: false), edge.now + .seconds(1))
        accessEnd = min(accessEnd, deadline)
        edge.timers.arm(connection, at: accessEnd)
    }

    private func hold() {
        edge.streams.add(self)
        request.hold(by: self)
        postponeDue()
    }

    private func postponeDue() {
        due = edge.now + min(edge.configuration.pingInterval, StreamReader.longestSilence)
        edge.timers.arm(connection, at: min(due, accessEnd))
    }

    private func read(mayWait: Bool) {
        guard let feed = edge.streams.open(room) else { return fail(StreamFailure(.busy)) }
        feed.read(for: self, mayWait: mayWait)
    }

    // MARK: Results

    func receive(_ page: StreamPage) {
        guard request.isOpen else { return }
        if identity.key?.stillCovers(room, among: edge.apiKeys) == false { return expel() }
        offset = StreamOffset(page.range.next)
        let hasNews = page.count > 0 || page.range.isFinal || !page.range.isUpToDate
        switch query.mode {
        case .metadata: describe(page)
        case .events where framing == nil || hasNews || !mayWait: sendEvents(of: page)
        case .events: read(mayWait: true)
        case .longPoll where !hasNews && mayWait: read(mayWait: true)
        case .catchUp where catchUp != nil: sendPart(page)
        case .longPoll, .catchUp: respond(with: page)
        }
    }

    /// A response that has started cannot report an error. Its client gets it with the next request.
    func fail(_ failure: StreamFailure) {
        if framing == nil { failure.send(to: request) } else { endResponse() }
    }

    func expel() { fail(StreamFailure(.forbidden, "the server has ended this read")) }

    private func headers(of range: StreamRange) -> HTTPHeaders {
        var headers = StreamProtocol.headers(for: request)
        headers.reserveCapacity(12)
        headers.append(StreamProtocol.nextOffset(range.next))
        if range.isFinal { headers.append(StreamProtocol.closed) }
        return headers
    }

    private func describe(_ page: StreamPage) {
        var headers =
            headers(of: page.range) + [("Content-Type", page.status.options.contentType), StreamProtocol.noStore]
        switch page.status.options.lifetime {
        case .unlimited: break
        case .idle(let seconds): headers.append(("Stream-TTL", String(seconds)))
        case .until(let time): headers.append(("Stream-Expires-At", HTTPDate.rfc3339(milliseconds: time)))
        }
        request.respond(.ok, headers: headers)
    }

    private var cursor: UInt64 { StreamProtocol.cursor(after: query.cursor, at: edge.wall) }

    private func respond(with page: StreamPage) {
        // Without chunks, only JSON lets a client notice that a response was cut off.
        let mayJoinPages = !query.isLive && (isChunked || page.status.options.isJSON)
        let range = mayJoinPages ? page.catchUpRange : page.range
        expectsNextPoll = !range.isFinal
        var headers = headers(of: range)
        if range.isUpToDate { headers.append(("Stream-Up-To-Date", "true")) }
        if query.isLive, !range.isFinal { headers.append(("Stream-Cursor", String(cursor))) }
        let remainder = query.isLive ? page.remainder : nil
        if query.isLive, page.count == 0, range.isUpToDate, remainder == nil {
            return request.respond(.noContent, headers: headers + [StreamProtocol.noStore])
        }
        headers.append(("Cache-Control", cacheControl(of: page)))
        if query.offset != .now {
            let tag = range.entityTag
            headers.append(("ETag", tag))
            if request.hasCached(tag) { return request.respond(.notModified, headers: headers) }
        }
        let type = page.status.options.contentType
        guard range.next == page.range.next else {
            catchUp = CatchUpBody(through: range.next.offset, isJSON: page.status.options.isJSON)
            startParts(headers + [("Content-Type", type)])
            return sendPart(page)
        }
        let body = remainder ?? page.body
        if body.isEmpty { headers.append(("Content-Type", type)) }
        recordSending(page.count, of: page)
        request.respond(.ok, headers: headers, type: type, body: body)
    }

    private func recordSending(_ count: Int, of page: StreamPage) {
        edge.metrics.messagesSent += UInt64(count)
        guard let tracer = edge.diagnostics.deliveries else { return }
        let covered = count < page.count ? page.publications.prefix(count) : page.publications
        tracer.sent(covered, in: room, epoch: page.range.next.epoch, to: identity)
    }

    private func cacheControl(of page: StreamPage) -> String {
        guard isPublic else { return "private, no-store" }
        guard query.offset != .now else { return "no-store" }
        // A client that catches up takes its response for the current state, and retention moves the beginning. One
        // second is enough to collapse a crowd of such reads.
        let isLasting = query.isLive && query.offset != .beginning && !page.isPerishable
        return isLasting ? "public, max-age=60" : "public, max-age=0, s-maxage=1"
    }

    // MARK: Responses with several pages

    private var isChunked: Bool { request.head.minorVersion > 0 }

    private func startParts(_ headers: HTTPHeaders) {
        var all = headers + [("Connection", "close")]
        if isChunked { all.append(("Transfer-Encoding", "chunked")) }
        framing = .http(.verbatim, isChunked: isChunked)
        hold()
        request.send(request.responseHead(with: all))
    }

    private func sendPart(_ page: StreamPage) {
        var count = 0
        let part = framing?.frame(.json, expecting: page.body.count) {
            count = catchUp?.append(page, to: &$0.bytes) ?? 0
        }
        recordSending(count, of: page)
        request.send(part ?? [])
        proceed(isDone: catchUp?.isComplete == true || page.range.isUpToDate)
    }

    private func sendEvents(of page: StreamPage) {
        let framing = framing ?? startEvents(of: page)
        recordSending(page.count, of: page)
        request.send(
            framing.frame(.json, expecting: page.body.count + 256) { page.appendEvents(cursor: cursor, to: &$0.bytes) }
        )
        proceed(isDone: page.range.isFinal || isWindingUp)
    }

    private func proceed(isDone: Bool) {
        guard request.isOpen, !isDone else { return endResponse() }
        postponeDue()
        guard !connection.isWritable else { return read(mayWait: true) }
        edge.metrics.pauses += 1
        blockedSince = edge.now
        edge.timers.arm(connection, at: edge.now + edge.configuration.slowTimeout)
    }

    private func startEvents(of page: StreamPage) -> Framing {
        var headers = StreamProtocol.exposure(to: request)
        if page.needsBase64 { headers.append(("Stream-SSE-Data-Encoding", "base64")) }
        let started = Framing.http(.verbatim, isChunked: isChunked)
        framing = started
        request.send(HTTPStreamTransport.responseHead(to: request, type: "text/event-stream", headers: headers))
        return started
    }

    private func endResponse() {
        // An incomplete catch-up lacks its last chunk, so that nobody takes it for what its headers have promised.
        if let framing, catchUp?.isComplete != false { request.send(framing.trailer(for: .forceReconnect)) }
        if request.isOpen { connection.endAfterResponse() }
    }

    // MARK: The connection

    func onTimer() -> Instant {
        let slowEnd = blockedSince.map { $0 + edge.configuration.slowTimeout } ?? .distantFuture
        guard edge.now < slowEnd else {
            edge.context.recordRefusal(.slow, "closed, because it reads \(room) too slowly", client: identity.logName)
            connection.end(waitsForPeer: false)
            return .distantFuture
        }
        let end = min(accessEnd, slowEnd)
        guard edge.now < end else {
            if framing == nil { windUp() } else { endResponse() }
            return .distantFuture
        }
        guard edge.now >= due else { return min(due, end) }
        stopWaiting()
        return end
    }

    /// Reads once more. A node that has lost contact with the room's owner must not claim to be up to date.
    private func stopWaiting() {
        if edge.streams[room]?.unpark(self) == true { read(mayWait: false) }
    }

    func becameWritable() {
        if blockedSince.take() != nil { read(mayWait: mayWait) }
    }

    func windUp() {
        isWindingUp = true
        if framing == nil || catchUp != nil { stopWaiting() } else { endResponse() }
    }

    func released() {
        edge.streams.remove(self)
        if let member = member.take() { edge.streams.members.leave(member, mayReturn: expectsNextPoll) }
    }

    // MARK: The connection API

    var connection: ClientConnection { request.connection }
    var roomCount: Int { 1 }
    var lag: Int { connection.stream.queuedBytes }

    func isIn(_ room: RoomName) -> Bool { room == self.room }

    func describe(in record: inout ConnectionRecord) {
        record.dialect = "streams"
        record.transport = StreamEndpoint.transport
        record.rooms = [Array(room.bytes)]
    }
}
