import DequeModule
import EventLoops
import NIOCore
import Primitives
import SystemOpenSSL
import WebSocket

/// Sends requests to one URL, such as a backend's or an identity provider's, over a pool of keep-alive connections.
///
/// Confined to its shard's loop.
package final class HTTPClient: @unchecked Sendable {
    package struct Response: Sendable {
        package let status: UInt16
        package let body: [UInt8]
        /// The target of a redirect that was not followed.
        package var location: String?
        var fields: HTTPFields?

        package func header(_ name: String) -> String? { fields?.text(name.lowercased()) }
    }

    package struct Failure: Error, CustomStringConvertible, Sendable {
        package let description: String
        package init(_ description: String) { self.description = description }
    }

    package typealias Done = (Result<Response, Failure>) -> Void

    /// Further concurrent requests wait for a connection, up to `waitingMax`.
    private static let connectionsMax = 64
    private static let waitingMax = 10_000
    static let bodyMax = 1 << 20
    private static let redirectsMax = 5

    package let shard: Shard
    private let url: HTTPURL
    let repeats: Bool
    private let followsRedirects: Bool
    /// Nil for `http://`.
    private let tls: TLSContext?
    private var waiting: Deque<InFlightRequest> = []
    private var idle: [HTTPConnection] = []
    private var connections = 0
    private var dialling = 0
    /// For redirects from `http://` to `https://`.
    private var secured: HTTPClient?

    /// Trusts the system's certificate authorities. Throws if they cannot be loaded.
    ///
    /// - Parameter repeats: retry a request if a reused connection closes without a response. Usually the server closed
    ///   it for being idle, but it may also have crashed after doing the work.
    package init(
        _ url: HTTPURL,
        on shard: Shard,
        repeats: Bool = true,
        followsRedirects: Bool = true
    ) throws(OpenSSLError) {
        self.followsRedirects = followsRedirects
        self.repeats = repeats
        self.url = url
        self.shard = shard
        tls = url.isSecure ? try TLSContext() : nil
    }

    /// Sends a request, and follows redirects on the same host. `done` is called once, on the loop.
    ///
    /// - Parameter headers: each one replaces an earlier or default header of the same name.
    package func send(
        _ method: String,
        headers: [(name: String, value: String)] = [],
        body: [UInt8] = [],
        timeout: Interval,
        _ done: @escaping Done
    ) {
        let message = HTTPMessage(method: method, target: url.target, fields: headers, body: body)
        let redirects = followsRedirects ? HTTPClient.redirectsMax : 0
        send(message, until: MonotonicClock.now() + timeout, redirects: redirects, done)
    }

    private func send(_ message: HTTPMessage, until deadline: Instant, redirects: Int, _ done: @escaping Done) {
        send(message, until: deadline) { [self] result in
            guard redirects > 0, case .success(let response) = result, let location = response.location,
                let (client, target) = follow(location, from: message)
            else { return done(result) }
            let next = message.redirected(to: target, by: response.status)
            client.send(next, until: deadline, redirects: redirects - 1, done)
        }
    }

    /// Returns nil if the redirect downgrades from TLS, or leads to another server, which must not see the request's
    /// headers.
    private func follow(_ location: String, from message: HTTPMessage) -> (client: HTTPClient, target: String)? {
        guard let next = url.at(message.target)?.following(location), next.host.lowercased() == url.host.lowercased()
        else { return nil }
        if next.isSecure == url.isSecure, next.port == url.port { return (self, next.target) }
        guard next.isSecure, !url.isSecure else { return nil }
        if secured?.url.port != next.port { secured = try? HTTPClient(next, on: shard, repeats: repeats) }
        return secured.map { ($0, next.target) }
    }

    private func send(_ message: HTTPMessage, until deadline: Instant, _ done: @escaping Done) {
        guard waiting.count < HTTPClient.waitingMax else {
            return done(.failure(Failure("\(url.authority): too many requests are waiting")))
        }
        let request = InFlightRequest(message.encoded(host: url.authority), done)
        let left = deadline - MonotonicClock.now()
        request.alarm = shard.loop.scheduleTask(in: .nanoseconds(Int64(clamping: left.nanoseconds))) {
            [weak request, url] in
            guard let request else { return }
            request.end(.failure(Failure("\(url.authority) has not answered in time")))
            // The response may never arrive, and waiting for it would tie up the connection.
            request.connection?.abandon()
        }
        waiting.append(request)
        advance()
    }

    private func advance() {
        waiting.removeAll { $0.isOver }
        while !waiting.isEmpty, let connection = idle.popLast() {
            if let request = waiting.popFirst() { connection.send(request) }
        }
        while waiting.count > dialling, connections < HTTPClient.connectionsMax { dial() }
    }

    private func dial() {
        connections += 1
        dialling += 1
        Dialer.connect(from: shard, host: url.host, port: url.port) { [self] stream in
            dialling -= 1
            let session = tls.flatMap { try? TLSSession(connecting: $0, to: url.host) }
            guard tls == nil || session != nil else {
                failed("there is no memory for a TLS session")
                return nil
            }
            let connection = HTTPConnection(self, stream, session)
            // The stream belongs to the connection only after this call.
            shard.loop.execute { [self] in
                guard stream.isOpen else { return }
                connection.begin()
                rest(connection)
            }
            return connection
        } failed: { [self] reason in
            dialling -= 1
            failed(reason)
        }
    }

    /// If no connection is open, all waiting requests would fail for the same reason, each after the same delay.
    private func failed(_ reason: String) {
        connections -= 1
        guard connections == 0 else { return }
        let failed = waiting
        waiting = []
        for request in failed { request.end(.failure(Failure("\(url.authority): \(reason)"))) }
    }

    // MARK: Connections

    func rest(_ connection: HTTPConnection) {
        idle.append(connection)
        advance()
    }

    /// If the server has just closed a reused connection, its request is retried on another one.
    func ended(_ connection: HTTPConnection, unanswered request: InFlightRequest?) {
        idle.removeAll { $0 === connection }
        connections -= 1
        if let request { waiting.prepend(request) }
        advance()
    }

    var name: String { url.authority }
}

/// A request that is waiting for its response.
final class InFlightRequest: @unchecked Sendable {
    let bytes: [UInt8]
    var alarm: Scheduled<Void>?
    /// The connection on which it was sent.
    weak var connection: HTTPConnection?
    private var done: HTTPClient.Done?

    init(_ bytes: [UInt8], _ done: @escaping HTTPClient.Done) {
        self.bytes = bytes
        self.done = done
    }

    var isOver: Bool { done == nil }

    func end(_ result: Result<HTTPClient.Response, HTTPClient.Failure>) {
        alarm?.cancel()
        let done = done
        self.done = nil
        done?(result)
    }
}
