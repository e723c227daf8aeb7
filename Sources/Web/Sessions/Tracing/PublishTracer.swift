import Access
import ClientProtocol
import Hubs
import Primitives
import Rooms
import Tracing

/// Traces what passes between a shard's hub and its clients, whatever their protocol: publishes, their outcomes,
/// subscriptions and gaps. It exists only while a trace is active.
package final class PublishTracer: PublishObserver {
    private struct Pending {
        let message: TracedMessage
        let client: TracedClient?
        let since: Timestamp
    }

    private static let pendingMax = 16_384

    private let recorder: TraceRecorder
    private let broker: any SessionBroker
    private let findClient: (SessionID) -> TracedClient?
    private var pending: [RequestToken: [Pending]] = [:]
    private var pendingCount = 0
    private var caller: (token: RequestToken, client: TracedClient)?

    init(_ recorder: TraceRecorder, broker: any SessionBroker, findClient: @escaping (SessionID) -> TracedClient?) {
        self.recorder = recorder
        self.broker = broker
        self.findClient = findClient
    }

    /// Names the sender of the next request, for HTTP callers, whose sessions have no identity.
    func expect(_ token: RequestToken, from identity: Identity, via: String) {
        caller = (token, TracedClient(user: identity.user, address: identity.address, via: via))
    }

    package func willPublish(_ body: ArraySlice<UInt8>, to room: RoomName, _ token: RequestToken, isAnswered: Bool) {
        guard recorder.covers(room) else { return }
        let message = TracedMessage(body: body, in: room)
        let client = caller?.token == token ? caller?.client : findClient(token.session)
        record(.received, .message(message), client, "\(message.payloadBytes) bytes")
        guard isAnswered, client != nil, pendingCount < PublishTracer.pendingMax else { return }
        pending[token, default: []].append(Pending(message: message, client: client, since: recorder.time))
        pendingCount += 1
    }

    package func didOrder(_ publication: Publication, in room: RoomName, epoch: UInt64, nodes: Int, subscribers: Int) {
        guard recorder.covers(room) else { return }
        let message = TracedMessage(publication, in: room, epoch: epoch)
        let audience = nodes == 0 ? "nobody is subscribed" : "subscribers: \(subscribers), nodes: \(nodes)"
        guard epoch != 0 else { return recorder.record(.ordered, .message(message), "not stored; \(audience)") }
        let age = message.age(at: recorder.time)
        let isSlow = age >= TraceRecorder.slowMilliseconds
        let delay = "\(age) ms" + (isSlow ? " (slow disks or replicas)" : "")
        recorder.record(
            .committed,
            .message(message),
            isProblem: isSlow,
            "in a quorum's log after \(delay); \(audience)"
        )
    }

    func observe(_ directive: EdgeDirective) {
        if let verdict = PublishVerdict(directive, at: recorder.time) { return finish(verdict) }
        switch directive {
        case .subscribed(let token, let room, let result):
            guard let client = findClient(token.session) else { return }
            switch result {
            case .success(let start):
                let isLossy = start.wasRecovering && !start.recovered
                let position = start.isStored ? "after offset \(start.offset)" : "live only"
                let detail = position + (isLossy ? "; missed messages could not be recovered" : "")
                record(.subscribed, .room(room), client, isProblem: isLossy, detail)
            case .failure(let error): record(.refused, .room(room), client, "subscribe: \(error.clientError.message)")
            }
        case .gap(let session, let room, let gap):
            let reason =
                switch gap.reason {
                case .trimmed: "retention has removed them"
                case .epoch: "the room has a new epoch"
                case .unrecoverable: "the room's class has changed"
                }
            let subject = TraceSubject.room(broker.roomName(of: room))
            record(.dropped, subject, findClient(session), "offsets \(gap.from) to \(gap.to): \(reason)")
        case .resubscribe(let session, let room):
            record(.unsubscribed, .room(room), findClient(session), isProblem: true, "the room's history has restarted")
        default: break
        }
    }

    private func finish(_ verdict: PublishVerdict) {
        for publish in pending.removeValue(forKey: verdict.token) ?? [] {
            pendingCount -= 1
            var message = publish.message
            if let position = verdict.position { message.locate(at: position) }
            let waited = max(recorder.time, publish.since) - publish.since
            let isSlow = waited >= TraceRecorder.slowMilliseconds
            let delay = isSlow ? "waited \(waited) ms for the room's owner" : "\(waited) ms"
            record(verdict.step, .message(message), publish.client, isProblem: isSlow, "\(verdict.detail); \(delay)")
        }
    }

    private func record(
        _ step: TraceStep,
        _ subject: TraceSubject,
        _ client: TracedClient?,
        isProblem: Bool = false,
        _ detail: String
    ) {
        recorder.record(step, subject, user: client?.user ?? [], client: client, isProblem: isProblem, detail)
    }
}

/// The answer to a publish, in the words of traces.
struct PublishVerdict {
    let token: RequestToken
    private(set) var step = TraceStep.confirmed
    private(set) var detail = "accepted"
    private(set) var position: Position?

    /// Nil for other directives.
    init?(_ directive: EdgeDirective, at time: @autoclosure () -> Timestamp) {
        switch directive {
        case .published(let token, .success(let outcome)):
            self.token = token
            take(outcome, at: time())
        case .published(let token, .failure(let error)), .received(let token, .failure(let error)):
            self.token = token
            step = .refused
            detail = error.clientError.message
        case .received(let token, .success(let count)):
            self.token = token
            detail = "receivers: \(count)"
        default: return nil
        }
    }

    private mutating func take(_ outcome: PublishOutcome, at time: Timestamp) {
        let duplicate = "duplicate of an earlier publish, not delivered again"
        switch outcome {
        case .appended(let place): position = place
        case .duplicate(let place):
            step = .dropped
            detail = duplicate
            position = place
        case .duplicateUnknownOffset:
            step = .dropped
            detail = duplicate
        case .scheduled(let due): detail = "scheduled, due in \(due - min(due, time)) ms"
        case .removed, .erasureFinished, .marked: break
        case .unmet:
            step = .refused
            detail = "a condition on the row key does not hold"
        case .stream(let receipt) where receipt.verdict == .applied: break
        case .stream(let receipt) where receipt.verdict == .unchanged:
            step = .dropped
            detail = duplicate
        case .stream(let receipt): (step, detail) = (.refused, "the stream rejects the write: \(receipt.verdict)")
        default:
            step = .refused
            detail = outcome.clientError.message
        }
    }
}
