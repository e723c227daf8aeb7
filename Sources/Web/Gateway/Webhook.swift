import EventLoops
import HTTP
import HTTPClient
import JSON
import Primitives
import Sessions
import SystemOpenSSL
import Tracing

/// Posts a room's messages to a URL, signed according to Standard Webhooks. Confined to the shard's loop.
/// Source: https://github.com/standard-webhooks/standard-webhooks/blob/main/spec/standard-webhooks.md
package final class Webhook: EventReceiver {
    package struct Settings {
        fileprivate let name: String
        /// A request has one signature for each.
        fileprivate let keys: [[UInt8]]
        fileprivate let timeout: Interval
        package var headers: [(name: String, value: String)] = []
        /// The statuses after which an event is not retried.
        package var permanentStatuses: [Int] = []
        /// Replaces the standard body and signatures.
        package var pusher: PusherWebhookFormat?

        package init(name: String, keys: [[UInt8]], timeout: Interval) {
            self.name = name
            self.keys = keys
            self.timeout = timeout
        }
    }

    private static let pusherEventsMax = 100

    private let settings: Settings
    private let client: HTTPClient
    private var cancellations = 0

    package init(
        _ url: HTTPURL,
        _ settings: Settings,
        options: HTTPClient.Options = HTTPClient.Options(),
        on shard: Shard
    ) throws(HTTPClient.Failure) {
        self.settings = settings
        client = try HTTPClient(url, options, for: .deliveries, on: shard)
    }

    package func send(_ events: [ForwardedEvent], _ done: @escaping (ForwardFailure?) -> Void) {
        let trace = events.count == 1 ? events[0].trace.headers : []
        guard let pusher = settings.pusher else {
            return post(done) {
                let (headers, body) = try request(for: events)
                return (trace + headers, body)
            }
        }
        let translated = pusher.translate(events)
        guard translated.isEmpty else {
            return send(translated[...], as: pusher, trace: trace, done)
        }
        // Later, so that many erased batches do not recurse. The task stays on this thread.
        nonisolated(unsafe) let finish = done
        client.shard.loop.execute { finish(nil) }
    }

    package func cancel() { cancellations += 1 }

    /// A new `room_prefix` can turn one message into more events than a receiver takes in one request.
    private func send(
        _ events: ArraySlice<[UInt8]>,
        as pusher: PusherWebhookFormat,
        trace: HTTPHeaders,
        _ done: @escaping (ForwardFailure?) -> Void
    ) {
        let (part, rest) = (Array(events.prefix(Self.pusherEventsMax)), events.dropFirst(Self.pusherEventsMax))
        let next: (ForwardFailure?) -> Void = { [self, before = cancellations] failure in
            guard cancellations == before else { return done(ForwardFailure("the webhook was interrupted")) }
            if failure == nil, !rest.isEmpty { send(rest, as: pusher, trace: trace, done) } else { done(failure) }
        }
        post(next) {
            let (headers, body) = try pusher.request(for: part, at: WallClock.now())
            return (trace + headers, body)
        }
    }

    private func post(_ done: @escaping (ForwardFailure?) -> Void, request: () throws -> (HTTPHeaders, body: [UInt8])) {
        guard let (signed, body) = try? request() else {
            return done(ForwardFailure("the request cannot be signed"))
        }
        // The client's timer has its own clock, and may fire slightly earlier.
        let late = MonotonicClock.now() + Interval(nanoseconds: settings.timeout.nanoseconds / 10 * 9)
        let permanent = settings.permanentStatuses
        let headers: HTTPHeaders = settings.headers + [("Content-Type", "application/json")] + signed
        client.send("POST", headers: headers, body: body, timeout: settings.timeout) { [client] result in
            // A reload may have replaced this webhook meanwhile.
            defer { withExtendedLifetime(client) {} }
            switch result {
            case .success(let response):
                let (status, now) = (Int(response.status), WallClock.now())
                done(WebhookResponse.failure(status: status, permanent: permanent, at: now, header: response.header))
            case .failure(let failure):
                done(ForwardFailure(failure.description, kind: MonotonicClock.now() < late ? .other : .timeout))
            }
        }
    }

    private func request(for events: [ForwardedEvent]) throws -> (HTTPHeaders, body: [UInt8]) {
        var body = Array(#"{"webhook":\#(json: settings.name),"events":["#.utf8)
        body += events.map(\.json).joined(separator: [UInt8(ascii: ",")])
        body += "]}".utf8
        let (id, time) = (try id(of: events), String(WallClock.now() / 1000))
        let message = Array("\(id).\(time).".utf8) + body
        let signatures = try settings.keys.map { key in
            let code = try Digest.hmacSHA256(key: key, message: message)
            return "v1," + String(decoding: Base64.standard.encode(code), as: UTF8.self)
        }
        let headers: HTTPHeaders = [
            ("webhook-id", id), ("webhook-timestamp", time),
            ("webhook-signature", signatures.joined(separator: " ")),
        ]
        return (headers, body)
    }

    /// The same events have the same id, whichever node sends them.
    private func id(of events: [ForwardedEvent]) throws -> String {
        let id = "\(String(decoding: events.first?.id ?? [], as: UTF8.self))_\(events.count)"
        guard events.contains(where: { !$0.isInSameRoom(as: events[0]) }) else { return id }
        // Rooms can interleave differently on another node, so the first event does not determine the others.
        let digest = try Digest.hmacSHA256(key: Array(id.utf8), message: events.flatMap { $0.id + [0] })
        return id + "_" + String(decoding: Base64.url.encode(Array(digest.prefix(12))), as: UTF8.self)
    }
}
