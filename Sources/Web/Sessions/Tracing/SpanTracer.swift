import ClientProtocol
import HTTP
import Hubs
import Primitives
import Rooms
import Tracing

/// Makes the spans of the sampled messages that pass a shard. It exists only if the node exports spans.
package final class SpanTracer: PublishObserver {
    private static let pendingMax = 4096
    /// Milliseconds after which no answer to a publish is expected any more.
    private static let patience: UInt64 = 30_000

    private unowned let context: EdgeContext
    private let sink: any SpanSink
    private let ratio: Double?
    private let hasOwners: Bool
    private let isPrimary: () -> Bool
    private var pending: [RequestToken: [Span]] = [:]
    private var pendingCount = 0

    /// - Parameters:
    ///   - ratio: see `TraceParent.isSampled`.
    ///   - hasOwners: false in Redis mode, where the answer to a publish is the only sign of its commit.
    package init(
        _ edge: ClientEdge,
        to sink: any SpanSink,
        ratio: Double?,
        hasOwners: Bool,
        isPrimary: @escaping () -> Bool = { true }
    ) {
        self.isPrimary = isPrimary
        context = edge.context
        self.sink = sink
        self.ratio = ratio
        self.hasOwners = hasOwners
    }

    package func willPublish(_ body: ArraySlice<UInt8>, to room: RoomName, _ token: RequestToken, isAnswered: Bool) {
        guard var span = Span(.accepted, of: body, in: room, ratio: ratio) else { return }
        span.start = context.loop.wall
        guard isAnswered, pendingCount < SpanTracer.pendingMax else { return finish(span) }
        pending[token, default: []].append(span)
        pendingCount += 1
    }

    func observe(_ directive: EdgeDirective) {
        guard pendingCount > 0, let verdict = PublishVerdict(directive, at: context.wall) else { return }
        for var span in take(verdict.token) {
            if let position = verdict.position { span.locate(at: position) }
            if !hasOwners, verdict.step == .confirmed, verdict.position?.epoch ?? 0 != 0 {
                var committed = span
                committed.step = .committed
                finish(committed)
            }
            span.texts["vencejo.outcome"] = verdict.detail
            if verdict.step == .refused { span.failure = verdict.detail }
            finish(span)
        }
    }

    /// Ends the spans of publishes whose answers do not come to this edge. Call it every few seconds.
    package func expire(at time: Timestamp) {
        for (token, spans) in pending where spans[0].start + SpanTracer.patience <= time {
            for span in take(token) { finish(span, at: span.start) }
        }
    }

    package func didOrder(_ publication: Publication, in room: RoomName, epoch: UInt64, nodes: Int, subscribers: Int) {
        guard epoch != 0, let span = Span(.committed, of: publication.body, in: room, ratio: ratio) else { return }
        finish(span, of: publication, epoch: epoch, subscribers: subscribers)
    }

    /// - Parameter record: may be that of a former room, if all subscribers are Redis clients.
    func arrived(_ publication: Publication, in id: HubRoomID, _ record: RoomRecord, subscribers: Int) {
        var room: RoomName { context.broker.roomName(of: id) }
        guard let span = Span(.fanout, of: publication.body, in: room, ratio: ratio) else { return }
        finish(span, of: publication, epoch: RoomName(record.name) == room ? record.epoch : 0, subscribers: subscribers)
    }

    private func take(_ token: RequestToken) -> [Span] {
        let spans = pending.removeValue(forKey: token) ?? []
        pendingCount -= spans.count
        return spans
    }

    private func finish(_ span: Span, of publication: Publication, epoch: UInt64, subscribers: Int) {
        var span = span
        span.start = publication.timestamp
        span.numbers["vencejo.subscribers"] = subscribers
        span.locate(at: Position(epoch: publication.originalEpoch(in: epoch), offset: publication.offset))
        finish(span)
    }

    private func finish(_ span: Span, at time: Timestamp? = nil) {
        var span = span
        span.id = context.loop.randomNumber() | 1
        span.end = time ?? context.loop.wall
        span.numbers["vencejo.shard"] = context.configuration.shard
        // The nodes of both regions may have the same names.
        if !isPrimary() { span.texts["vencejo.region"] = "standby" }
        sink.add(span)
    }
}

extension HTTPRequest {
    /// What the request's headers add to its messages. Nil if that is nothing.
    var traceTags: TraceTags? {
        guard edge.configuration.passesTraces else { return nil }
        let fields = head.fields
        let tags = TraceTags(
            parent: fields.only("traceparent"),
            state: ArraySlice(fields.list("tracestate").joined(separator: [UInt8(ascii: ",")])),
            id: fields.only("x-request-id")
        )
        return tags == TraceTags() ? nil : tags
    }
}

extension TraceTags {
    /// Returns the message's tags with these added, unless that makes it larger than a message without them may be.
    func added(to message: PublishRequest, _ configuration: GatewayConfiguration) -> ArraySlice<UInt8> {
        // Such a request is only recognized as a retry if its message is exactly the same.
        guard message.schedule == nil || message.idempotencyKey.isEmpty else { return message.tags }
        return added(to: message.tags, limit: configuration.maxSize - message.data.count)
    }
}
