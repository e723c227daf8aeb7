import EventLoops
import HTTP
import NIOCore
import Primitives

/// Sends requests to one URL, such as a backend's or an identity provider's. It queues them, looks up the name and
/// follows redirects, and leaves HTTP itself to libcurl.
///
/// Confined to its shard's loop.
package final class HTTPClient: @unchecked Sendable {
    package struct Options: Sendable {
        package var connectTimeout = Interval.seconds(5)
        /// Zero: connections are not reused.
        package var idleTimeout = Interval.seconds(30)
        /// Further concurrent requests wait.
        package var connections = 64
        package var bodyMax = 1 << 20
        package var proxies = ProxyRules()
        /// CAs to trust besides the system's. May be empty.
        package var caFile = ""
        /// Asked before each request. If it returns a reason, the request fails without being sent.
        package var refusal: @Sendable () -> String? = { nil }
        /// Public addresses are not dialled.
        fileprivate var isPrivateOnly = false

        package init() {}
    }

    package enum Purpose: Sendable {
        /// A request is repeated if a reused connection closes without a response.
        case queries
        /// A request is never repeated, because the server may have crashed after doing the work.
        case calls
        /// Like `queries`, but only the status counts, so a large body is truncated rather than refused. Redirects are
        /// not followed: the success of a GET after a 302 or 303 would be mistaken for a delivery.
        case deliveries
    }

    package struct Response: Sendable {
        package let status: UInt16
        package let body: [UInt8]
        let headers: [String: String]

        /// The last header with this name, in any letter case.
        package func header(_ name: String) -> String? { headers[name.lowercased()] }

        /// The target of a redirect that was not followed.
        package var location: String? { [301, 302, 303, 307, 308].contains(status) ? header("location") : nil }
    }

    package struct Failure: Error, CustomStringConvertible, Sendable {
        package let description: String
        /// For `calls`: the server may have received the request.
        let wasSent: Bool

        package init(_ description: String, wasSent: Bool = false) {
            self.description = description
            self.wasSent = wasSent
        }
    }

    package typealias Done = (Result<Response, Failure>) -> Void

    /// Confined to the client's loop.
    private final class Request: Equatable, @unchecked Sendable {
        var message: HTTPMessage
        var redirects = 0
        var isWaiting = false
        /// The route may lead nowhere, and there must be time left for another.
        var isTentative = false
        /// Set while it waits. Afterwards, libcurl enforces the deadline.
        var alarm: Scheduled<Void>?
        let caller: [UInt8]
        let deadline: Instant
        var done: Done

        init(_ message: HTTPMessage, of caller: [UInt8], until deadline: Instant, _ done: @escaping Done) {
            self.message = message
            self.caller = caller
            self.deadline = deadline
            self.done = done
        }

        static func == (one: Request, other: Request) -> Bool { one === other }
    }

    private static let waitingMax = 10_000
    private static let redirectsMax = 5
    private static let tentativeConnectTimeout = Interval.seconds(1)

    package let shard: Shard
    private let url: HTTPURL
    private let options: Options
    private let purpose: Purpose
    private let pool: ConnectionPool
    private var queue: FairQueue<Request>
    /// Nil if the host is an IP address. libcurl's own lookups would count against the connect timeout, block the loop
    /// when their request times out, and be lost with it. A name server that is slower than a hook's timeout would then
    /// fail every call.
    private var cache: AddressCache?
    /// For redirects from `http://` to `https://`.
    private var secured: HTTPClient?
    /// Nil unless the environment names a proxy, and the server may have a private address.
    private var fallback: ProxyFallback?
    private var unproxied: HTTPClient?

    /// May be called on any thread. Throws if libcurl or the CAs cannot be loaded.
    package init(
        _ url: HTTPURL,
        _ options: Options = Options(),
        for purpose: Purpose = .queries,
        on shard: Shard
    ) throws(Failure) {
        pool = try ConnectionPool(url, options, for: purpose, on: shard)
        queue = FairQueue(connections: options.connections, places: HTTPClient.waitingMax)
        self.url = url
        self.options = options
        self.purpose = purpose
        self.shard = shard
        if let proxy = pool.proxy, options.proxies.isImplicit, IPAddress(url.host)?.isPrivate != false {
            fallback = ProxyFallback(server: url, proxy: proxy)
        }
        guard IPAddress(pool.peer.host) == nil else { return }
        cache = AddressCache()
        // With a slow name server, the first request could not wait for this.
        shard.loop.execute { [self] in lookUpIfDue() }
    }

    /// Sends a request, and follows redirects on the same host. `done` is called once, on the loop, after this returns.
    ///
    /// - Parameters:
    ///   - target: a path and query to use instead of the URL's.
    ///   - headers: each one replaces an earlier or default header of the same name.
    ///   - caller: whose share of the connections the request counts against. Empty: nobody's.
    package func send(
        _ method: String,
        target: String? = nil,
        headers: [(name: String, value: String)] = [],
        body: [UInt8] = [],
        timeout: Interval,
        caller: [UInt8] = [],
        _ done: @escaping Done
    ) {
        let login = url.basicAuthorization.map { [(name: "Authorization", value: $0)] } ?? []
        let message = HTTPMessage(method: method, target: target ?? url.target, fields: login + headers, body: body)
        let request = Request(message, of: caller, until: MonotonicClock.now() + timeout, done)
        if let reason = options.refusal() { return fail(request, Failure(reason)) }
        guard let fallback else { return enqueue(request) }
        let (isDirect, isSettled) = fallback.route
        if isSettled { client(isDirect: isDirect).enqueue(request) } else { explore(request, isDirect, fallback) }
    }

    // MARK: Routes

    /// Tries one route, and then the other unless that could repeat a call.
    private func explore(_ request: Request, _ isDirect: Bool, _ fallback: ProxyFallback) {
        func attempt(isDirect: Bool, _ done: @escaping Done) {
            let copy = Request(request.message, of: request.caller, until: request.deadline, done)
            copy.isTentative = isDirect
            client(isDirect: isDirect).enqueue(copy)
        }
        attempt(isDirect: isDirect) { [self] first in
            let mayHaveArrived =
                switch first {
                case .success(let response): response.status != 407
                case .failure(let failure): failure.wasSent
                }
            let isFinal = purpose == .calls && mayHaveArrived || MonotonicClock.now() >= request.deadline
            if fallback.note(first, isDirect: isDirect) || isFinal { return request.done(first) }
            attempt(isDirect: !isDirect) { second in
                if fallback.note(second, isDirect: !isDirect) { return request.done(second) }
                // A direct answer is certainly the server's.
                let (direct, proxied) = isDirect ? (first, second) : (second, first)
                request.done((try? direct.get()) == nil ? proxied : direct)
            }
        }
    }

    private func client(isDirect: Bool) -> HTTPClient {
        guard isDirect else { return self }
        var options = options
        options.proxies = ProxyRules()
        options.isPrivateOnly = true
        unproxied = unproxied ?? (try? HTTPClient(url, options, for: purpose, on: shard))
        return unproxied ?? self
    }

    // MARK: Requests

    private func enqueue(_ request: Request) {
        guard queue.add(request, of: request.caller) else {
            return fail(request, Failure("\(pool.name): too many requests are waiting"))
        }
        request.isWaiting = true
        startWaiting()
        guard request.isWaiting else { return }
        request.alarm = shard.loop.scheduleTask(deadline: .uptimeNanoseconds(request.deadline.nanoseconds)) { [self] in
            guard queue.withdraw(request, of: request.caller) else { return }
            let cause = addresses == nil ? "the DNS lookup is still running" : "the request found no free connection"
            request.done(.failure(Failure("\(pool.name) has not answered in time: \(cause)")))
        }
    }

    private func startWaiting() {
        guard queue.hasWaiting else { return }
        lookUpIfDue()
        guard let addresses else { return }
        while let request = queue.next() {
            request.isWaiting = false
            request.alarm?.cancel()
            request.alarm = nil
            do throws(Failure) {
                if cache != nil, addresses.isEmpty { throw Failure("\(pool.name): \(pool.peer.host): unknown host") }
                try pool.start(
                    request.message,
                    addresses: addresses,
                    connectTimeout: request.isTentative ? HTTPClient.tentativeConnectTimeout : options.connectTimeout,
                    until: request.deadline
                ) { [self] result in
                    queue.finish(of: request.caller)
                    startWaiting()
                    if case .success(let response) = result, redirect(request, by: response) { return }
                    request.done(result)
                }
            } catch {
                queue.finish(of: request.caller)
                fail(request, error)
            }
        }
    }

    private func fail(_ request: Request, _ failure: Failure) {
        shard.loop.execute { request.done(.failure(failure)) }
    }

    /// Returns false if there is no redirect to follow. It must not downgrade from TLS, or lead to another server,
    /// which would see the request's headers.
    private func redirect(_ request: Request, by response: Response) -> Bool {
        guard purpose != .deliveries, request.redirects < HTTPClient.redirectsMax, let location = response.location,
            let next = url.at(request.message.target)?.following(location), let client = client(for: next)
        else { return false }
        request.redirects += 1
        request.done = { [done = request.done] in done($0.mapError { Failure($0.description, wasSent: true) }) }
        request.message = request.message.redirected(to: next.target, by: response.status)
        client.enqueue(request)
        return true
    }

    private func client(for next: HTTPURL) -> HTTPClient? {
        guard next.host.lowercased() == url.host.lowercased() else { return nil }
        if next.isSecure == url.isSecure, next.port == url.port { return self }
        guard next.isSecure, !url.isSecure else { return nil }
        if secured?.url.port != next.port { secured = try? HTTPClient(next, options, for: purpose, on: shard) }
        return secured
    }

    // MARK: Lookups

    /// Nil while requests have to wait for a lookup.
    private var addresses: [String]? {
        guard let cache else { return [] }
        return cache.addresses(at: MonotonicClock.now())
    }

    private func lookUpIfDue() {
        guard cache?.startLookup(at: MonotonicClock.now()) == true else { return }
        let graceEnd = MonotonicClock.now() + AddressCache.grace
        shard.loop.scheduleTask(deadline: .uptimeNanoseconds(graceEnd.nanoseconds)) { [self] in startWaiting() }
        HostLookup.start(pool.peer.host) { [self] found in
            shard.loop.execute { [self] in
                let usable = found.addresses.filter { !options.isPrivateOnly || IPAddress($0)?.isPrivate == true }
                cache?.finishLookup(usable, at: MonotonicClock.now())
                startWaiting()
            }
        }
    }
}
