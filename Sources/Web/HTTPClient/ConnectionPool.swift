import CCurl
import EventLoops
import HTTP
import NIOCore
import Primitives

/// Runs requests to one server with libcurl. An idle pool soon closes all its descriptors.
///
/// Confined to its shard's loop.
final class ConnectionPool: @unchecked Sendable {
    private final class Transfer {
        var buffer: ResponseBuffer
        let done: HTTPClient.Done

        init(bodyMax: Int, _ done: @escaping HTTPClient.Done) {
            buffer = ResponseBuffer(bodyMax: bodyMax)
            self.done = done
        }
    }

    /// Even busy connections are replaced after this time, so that they follow a name to its new address.
    private static let lifetimeSeconds = 60
    /// How long each request gets a new connection after one was lost on a reused connection.
    private static let reusePause = Interval.seconds(600)

    private let shard: Shard
    private let server: HTTPURL
    let proxy: HTTPURL?
    private let options: HTTPClient.Options
    private let purpose: HTTPClient.Purpose
    private let trust: CurlLibrary.Trust?
    private var open: (pool: OpaquePointer, watch: DescriptorWatch)?
    private var transfers: [OpaquePointer: Transfer] = [:]
    private var lastUse = Instant.zero
    private var isIdleCheckScheduled = false
    private var reusesFrom = Instant.zero
    private var hasShutDown = false

    init(
        _ server: HTTPURL,
        _ options: HTTPClient.Options,
        for purpose: HTTPClient.Purpose,
        on shard: Shard
    ) throws(HTTPClient.Failure) {
        try CurlLibrary.load()
        let proxy: HTTPURL? = if case .proxy(let url, _) = options.proxies.route(to: server) { url } else { nil }
        trust = server.isSecure || proxy?.isSecure == true ? try CurlLibrary.trust(adding: options.caFile) : nil
        self.shard = shard
        self.server = server
        self.proxy = proxy
        self.options = options
        self.purpose = purpose
        // Some proxies close the connection after each response without saying so, which would lose the next request.
        if (proxy != nil && !server.isSecure) || options.idleTimeout == .zero { reusesFrom = .distantFuture }
    }

    /// Where connections lead: to the proxy, if there is one.
    var peer: HTTPURL { proxy ?? server }

    /// Names the server in messages, without any secrets.
    var name: String { server.authority + (proxy.map { " (through the proxy \($0.authority))" } ?? "") }

    /// Unless this throws, `done` is called in a later turn.
    ///
    /// - Parameter addresses: those of `peer`. Empty if its host is an address itself.
    func start(
        _ message: HTTPMessage,
        addresses: [String],
        connectTimeout: Interval,
        until deadline: Instant,
        _ done: @escaping HTTPClient.Done
    ) throws(HTTPClient.Failure) {
        guard !hasShutDown else { throw HTTPClient.Failure("\(name): the node is stopping") }
        let now = MonotonicClock.now()
        // libcurl would take a timeout of zero for none.
        guard now + .milliseconds(1) < deadline else { throw HTTPClient.Failure("\(name) has not answered in time") }
        let limits = vencejo_curl_limits(
            timeout_ms: Int((deadline - now).milliseconds),
            connect_timeout_ms: Int(connectTimeout.milliseconds),
            idle_seconds: Int(options.idleTimeout.seconds),
            lifetime_seconds: ConnectionPool.lifetimeSeconds,
            may_repeat: purpose != .calls,
            may_reuse: now >= reusesFrom
        )
        let transfer = Transfer(bodyMax: options.bodyMax, done)
        let list = addresses.map { $0.contains(":") ? "[\($0)]" : $0 }.joined(separator: ",")
        let resolved = list.isEmpty ? "" : "\(peer.host):\(peer.port):\(list)"
        guard let pool = open?.pool ?? openPool(),
            let handle = vencejo_curl_transfer_start(
                pool,
                message.method,
                server.origin + message.target,
                message.headerLines(closing: !limits.may_reuse),
                message.body,
                message.body.count,
                resolved,
                proxy?.origin ?? "",
                proxy?.userInfo ?? "",
                limits,
                Unmanaged.passUnretained(transfer).toOpaque()
            )
        else { throw HTTPClient.Failure("\(name): the node is out of memory or file descriptors") }
        transfers[handle] = transfer
    }

    private func openPool() -> OpaquePointer? {
        let pool = vencejo_curl_pool_create(options.connections, trust?.store) { context, isHead, start, count in
            guard let context else { return false }
            let transfer = Unmanaged<Transfer>.fromOpaque(context).takeUnretainedValue()
            let bytes = UnsafeRawBufferPointer(start: start, count: count)
            return isHead ? transfer.buffer.add(line: bytes) : transfer.buffer.add(part: bytes)
        }
        guard let pool else { return nil }
        let descriptor = vencejo_curl_pool_descriptor(pool)
        guard let watch = DescriptorWatch(descriptor, on: shard, readable: run, shutdown: shutDown) else {
            vencejo_curl_pool_destroy(pool)
            return nil
        }
        open = (pool, watch)
        return pool
    }

    private func run() {
        guard let pool = open?.pool else { return }
        vencejo_curl_pool_run(pool)
        var result = vencejo_curl_result()
        var finished: [(Transfer, Result<HTTPClient.Response, HTTPClient.Failure>)] = []
        var hasTimedOut = false
        while vencejo_curl_pool_next(pool, &result), let transfer = transfers.removeValue(forKey: result.transfer) {
            lastUse = MonotonicClock.now()
            if result.was_lost { reusesFrom = max(reusesFrom, lastUse + ConnectionPool.reusePause) }
            if result.timed_out { hasTimedOut = true }
            finished.append((transfer, outcome(result, transfer.buffer)))
            vencejo_curl_transfer_destroy(result.transfer)
        }
        // If a firewall has dropped one connection, it has probably dropped the idle ones too.
        if hasTimedOut, transfers.isEmpty { close() }
        for (transfer, outcome) in finished { transfer.done(outcome) }
        closeWhenIdle()
    }

    private func outcome(
        _ result: vencejo_curl_result,
        _ buffer: ResponseBuffer
    ) -> Result<HTTPClient.Response, HTTPClient.Failure> {
        guard let error = result.error, !(buffer.isTruncated && purpose == .deliveries) else {
            let status = UInt16(clamping: result.status)
            return .success(HTTPClient.Response(status: status, body: buffer.body, headers: buffer.headers))
        }
        let reason =
            if buffer.isTruncated {
                "\(name): the response exceeds \(options.bodyMax) bytes; raise http_client.max_response_size"
            } else if result.was_lost {
                "\(name) has closed the connection without an answer"
            } else if result.timed_out {
                "\(name) has not answered in time: \(ConnectionPool.withoutDuration(String(cString: error)))"
            } else {
                "\(name): \(ConnectionPool.withoutDuration(String(cString: error)))"
            }
        return .failure(HTTPClient.Failure(reason, wasSent: result.was_sent))
    }

    /// Drops the "after 4001 ms" of libcurl's messages, so that equal failures have equal reasons and can be counted.
    static func withoutDuration(_ message: String) -> String {
        guard let start = message.firstRange(of: " after ") else { return message }
        let rest = message[start.upperBound...].drop(while: \.isNumber)
        guard let unit = [" milliseconds", " ms"].first(where: rest.hasPrefix) else { return message }
        return String(message[..<start.lowerBound] + rest.dropFirst(unit.count))
    }

    // MARK: Closing

    /// libcurl closes idle connections only when it handles another request.
    private func closeWhenIdle() {
        guard open != nil, transfers.isEmpty, !isIdleCheckScheduled else { return }
        let due = lastUse + options.idleTimeout
        guard MonotonicClock.now() < due else { return close() }
        isIdleCheckScheduled = true
        shard.loop.scheduleTask(deadline: .uptimeNanoseconds(due.nanoseconds)) { [self] in
            isIdleCheckScheduled = false
            closeWhenIdle()
        }
    }

    private func close() {
        guard let (pool, watch) = open else { return }
        open = nil
        watch.stop()
        vencejo_curl_pool_destroy(pool)
    }

    private func shutDown() {
        hasShutDown = true
        let aborted = transfers
        transfers = [:]
        for handle in aborted.keys { vencejo_curl_transfer_destroy(handle) }
        close()
        for transfer in aborted.values { transfer.done(.failure(HTTPClient.Failure("\(name): the node is stopping"))) }
    }
}
