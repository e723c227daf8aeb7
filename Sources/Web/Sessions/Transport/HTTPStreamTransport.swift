import ClientProtocol
import DequeModule
import HTTP
import Primitives

/// An endless HTTP response that carries the server's messages. Those of the client, if its protocol has any, arrive in
/// separate requests.
final class HTTPStreamTransport: SessionTransport {
    static let eventStreamType = "text/event-stream; charset=utf-8"
    /// What a waiting message costs in addition to its bytes.
    private static let messageOverhead = 64

    /// Messages that wait until the session takes input again. A WebSocket would leave them in the kernel.
    private var inbox: Deque<(message: [UInt8], lease: LargeInputs.Lease?)> = []
    /// The size of those without a lease.
    private var inboxBytes = 0

    /// Starts the response. Its head is only sent together with the session's first output. Returns nil after refusing
    /// the request if the shard has no capacity.
    static func accept(_ request: HTTPRequest, as layout: Framing.Layout, type: String, headers: HTTPHeaders = [])
        -> SessionLink?
    {
        guard let id = request.handOver(responseHead(to: request, type: type, headers: headers)) else { return nil }
        let framing = Framing.http(layout, isChunked: request.head.minorVersion > 0)
        return SessionLink(request: request, id: id, transport: HTTPStreamTransport(), framing: framing)
    }

    static func responseHead(to request: HTTPRequest, type: String, headers: HTTPHeaders) -> [UInt8] {
        var all = headers
        all += [("Content-Type", type), ("X-Content-Type-Options", "nosniff"), ("Connection", "close")]
        // Proxies must neither buffer nor compress the response, because both hold messages back.
        all += [("Cache-Control", "no-cache, no-store, no-transform"), ("X-Accel-Buffering", "no")]
        if request.head.minorVersion > 0 { all.append(("Transfer-Encoding", "chunked")) }
        return request.responseHead(with: all)
    }

    /// The response never ends, so a further request on this connection could not be answered.
    func take(_ raw: UnsafeMutableRawBufferPointer, for session: ClientSession) -> Int { raw.count }

    /// Takes a message that has arrived in another request. SDKs ignore the status of those requests, so a message that
    /// cannot be taken closes the session.
    func post(_ message: [UInt8], to session: ClientSession) {
        let limit = session.edge.configuration.maxSize
        var lease: LargeInputs.Lease?
        if message.count > limit {
            guard session.edge.largeInputs.cover(message.count, of: session.connection, by: &lease) else {
                return session.close(.largeInput)
            }
        } else {
            guard inboxBytes <= max(limit, 1 << 20) else { return session.close(.tooManyRequests) }
            inboxBytes += message.count + HTTPStreamTransport.messageOverhead
        }
        inbox.append((message, lease))
        session.connection.rest()
        session.connection.resumeInput()
    }

    func resume(_ session: ClientSession) {
        while !session.hasEnded, !session.mustPauseReading, let (message, lease) = inbox.popFirst() {
            if lease == nil { inboxBytes -= message.count + HTTPStreamTransport.messageOverhead }
            session.take(message[...], isBinary: session.format == .protobuf)
        }
        if inbox.isEmpty { inbox = [] }
    }
}
