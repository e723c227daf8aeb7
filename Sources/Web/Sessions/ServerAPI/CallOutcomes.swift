import ClientProtocol
import Hubs
import Primitives
import Rooms

extension ServerCall {
    /// Combines the outcomes of the call's steps, which `next` returns in order.
    func outcome(from next: () -> ServerCalls.Outcome) -> ServerCalls.Outcome {
        switch self {
        case .broadcast(let requests):
            return .success(.broadcast(requests.indices.map { _ in next().mapError { $0.error } }))
        case .batch(let calls, _): return .success(.batch(ServerCall.replies(to: calls, from: next)))
        case .pipeline(let calls): return .success(.pipeline(ServerCall.replies(to: calls, from: next)))
        case .changes:
            let history = next()
            guard case .success(.history(let publications, let epoch, let offset)) = history else { return history }
            return .success(.changes(publications, epoch: epoch, offset: offset))
        case .report:
            let (sessions, history) = (next(), next())
            guard case .success(.sessions(_, let report)) = sessions else { return sessions }
            // A room that keeps no history, or that has no owner at the moment, does not know its last offset.
            guard case .success(.history(_, _, let offset)) = history else {
                return .success(.report(report, published: nil))
            }
            return .success(.report(report, published: offset))
        default: return next()
        }
    }

    private static func replies(to calls: [ServerCall], from next: () -> ServerCalls.Outcome)
        -> [Result<ServerResult, ClientError>]
    {
        let areSteps = areSteps(calls)
        return calls.indices.map { (areSteps ? next() : calls[$0].outcome(from: next)).mapError { $0.error } }
    }
}

extension ServerCalls.Answer {
    private typealias Failure = ServerCalls.Failure

    /// - Parameter step: what this answers. It may be nil for a new message that is not scheduled.
    func outcome(of step: ServerCall?) -> ServerCalls.Outcome {
        if case .table(let call) = step, let result = TableResult(self, to: call) {
            if case .rows(_, let epoch, _, _) = result, call.revision != .none, call.revision != .epoch(epoch) {
                return .failure(Failure(.unrecoverablePosition))
            }
            return .success(.table(call.method, result))
        }
        if case .webhookRetry = step, case .published(.success) = self { return .success(.webhookRetry) }
        switch self {
        case .published(.success(.scheduled(let due))):
            guard case .publish(let request) = step else { return .failure(Failure(.internalError)) }
            return .success(.schedule(id: Array(request.schedule?.id ?? []), due: due))
        case .unread(let result): return result.mapError { Failure($0) }
        case .published(.success(.marked(let marker))):
            return .success(.marked(epoch: marker.epoch, offset: marker.offset))
        case .published(.success(.erasureFinished)): return .success(.erased(isComplete: true))
        case .published(.success(.removed(let count))):
            if case .unschedule = step { return .success(.unschedule(wasWaiting: count > 0)) }
            if case .erase = step { return .success(.erased(isComplete: false)) }
            return .success(.historyRemove(removed: count))
        case .channels(.success(let reply)):
            guard case .scheduled(let page) = reply else { return .failure(Failure(.internalError)) }
            let cursor = page.next.map { ScheduleCursor(due: $0.due, serial: $0.serial) }
            return .success(.scheduled(page.messages.map { ListedMessage($0) }, total: page.total, cursor: cursor))
        case .sessions(let result):
            guard case .sessions(let call) = step else { return .failure(Failure(.internalError)) }
            return result.map { .sessions(call.method, $0) }.mapError { Failure($0) }
        case .published(.success(let outcome)):
            guard let (position, isDuplicate) = outcome.accepted else { return .failure(Failure(outcome.clientError)) }
            let (epoch, offset) = (position?.epoch, position?.offset ?? 0)
            if case .publish(let request) = step, let kind = request.target?.kind {
                return .success(.changed(kind, epoch: epoch, offset: offset, isDuplicate: isDuplicate))
            }
            return .success(.publish(epoch: epoch, offset: offset, isDuplicate: isDuplicate))
        case .history(.success(let page)):
            guard case .history(let request) = step else { return .failure(Failure(.internalError)) }
            let selected = request.select(from: page)
            let publications = selected.map { OutgoingPublication($0, epoch: page.epoch) }
            if let next = request.next(after: selected[...], of: page) {
                return .success(.partialHistory(publications, epoch: page.epoch, offset: page.offset, next: next))
            }
            return .success(.history(publications, epoch: page.epoch, offset: page.offset))
        case .presence(.success(let page)):
            if case .presenceStats = step { return .success(.presenceStats(clients: page.clients, users: page.users)) }
            return .success(.presence(page.members.map { ClientInfo($0) }, cursor: page.next))
        case .published(.failure(let error)), .history(.failure(let error)), .channels(.failure(let error)):
            return .failure(Failure(error.clientError))
        case .presence(.failure(let error)): return .failure(Failure(error.clientError))
        }
    }
}

extension TableResult {
    /// Nil if the call has failed.
    fileprivate init?(_ answer: ServerCalls.Answer, to call: TableCall) {
        switch (answer, call.action) {
        case (.published(.success(let outcome)), .change(let request, let mode)):
            guard let result = TableResult(outcome, unmet: UnmetCondition(of: request, mode)) else { return nil }
            self = result
        case (.published(.success(.removed(let count))), _): self = .count(count)
        case (.channels(.success(.table(let page))), .count): self = .count(page.count)
        case (.channels(.success(.table(let page))), _):
            let rows = page.publications.map { OutgoingPublication($0, isStored: true) }
            self = .rows(rows, epoch: page.position.epoch, offset: page.position.offset, next: page.next)
        default: return nil
        }
    }
}

extension ListedMessage {
    fileprivate init(_ message: ScheduledMessage) {
        let publication = Publication(offset: 0, timestamp: 0, body: message.body[...])
        self.init(id: message.id, due: message.due, OutgoingPublication(publication, isStored: false))
    }
}
