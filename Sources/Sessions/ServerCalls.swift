import Access
import ClientProtocol
import Hubs
import Primitives
import Rooms
import WebSocket

/// Carries out the calls of the server API that one HTTP connection makes, one request at a time.
struct ServerCalls {
    /// Why a call has failed.
    struct Failure: Error {
        var status: HTTPStatus
        var error: ClientError
    }

    typealias Outcome = Result<ServerResult, Failure>

    /// What the broker answers.
    enum Answer {
        case published(Result<PublishOutcome, RequestError>)
        case presence(Result<PresencePage, PresenceError>)
    }

    private let edge: ClientEdge
    /// The remaining allowance of the namespaces' publish rates.
    private var allowance = PublishAllowance()
    /// The number of the last request to the broker. A late answer to a former one is recognized by it.
    private var lastNumber: UInt64 = 0
    private var wantsCounts = false

    init(_ edge: ClientEdge) { self.edge = edge }

    /// Returns the outcome, or nil if it takes an answer of the broker.
    mutating func begin(_ call: ServerCall, by identity: Identity, in session: SessionID) -> Outcome? {
        lastNumber &+= 1
        let token = RequestToken(session: session, command: lastNumber)
        let failure: Failure?
        switch call {
        case .publish(let request): failure = publish(request, by: identity, token)
        case .presence(let channel, let page):
            failure = ask(PresenceQuery(RoomName(channel), page), by: identity, token)
        case .presenceStats(let channel): failure = ask(PresenceQuery(room: RoomName(channel)), by: identity, token)
        }
        if let failure { return .failure(failure) }
        edge.calledBroker()
        return nil
    }

    /// Returns the outcome, or nil if this is not the answer that it takes.
    func take(_ answer: Answer, to number: UInt64) -> Outcome? {
        guard number == lastNumber else { return nil }
        switch answer {
        case .published(.success(let outcome)):
            guard let (position, isDuplicate) = outcome.accepted else {
                return .failure(Failure(status: .badRequest, error: outcome.clientError))
            }
            return .success(.publish(epoch: position?.epoch, offset: position?.offset ?? 0, isDuplicate: isDuplicate))
        case .presence(.success(let page)):
            guard !wantsCounts else { return .success(.presenceStats(clients: page.clients, users: page.users)) }
            return .success(.presence(page.members.map { ClientInfo($0) }, cursor: page.next))
        case .published(.failure(let error)): return .failure(Failure(error.clientError))
        case .presence(.failure(let error)): return .failure(Failure(error.clientError))
        }
    }

    // MARK: Requests to the broker

    private mutating func publish(_ request: PublishRequest, by identity: Identity, _ token: RequestToken) -> Failure? {
        let room = RoomName(request.channel)
        if let error = refusal(ofUnsupported: request.unsupported.map(\.description), room) { return Failure(error) }
        if let refusal = edge.publishRefusal(of: room, bytes: request.data.count, by: identity, &allowance) {
            return Failure(status: refusal.status, error: refusal.error)
        }
        edge.broker.publish(
            token,
            room: room,
            body: request.encodedBody(),
            producer: request.producerStamp,
            idempotencyKey: request.idempotencyKey
        )
        return nil
    }

    /// Returns an error if the request has fields of Centrifugo's API that are not supported and would change its
    /// meaning.
    private func refusal(ofUnsupported names: [String], _ room: RoomName) -> ClientError? {
        var reasons: [String] = []
        for name in names {
            switch name {
            case "skip_history":
                // Rooms of this class keep no history, so there is nothing to skip.
                guard edge.broker.policy(for: room).deliveryClass.isLogged else { continue }
                reasons.append("skip_history (this room keeps every message; rooms of class best_effort keep none)")
            case "version", "version_epoch":
                reasons.append("\(name) (every message is delivered, in the order of its publishing)")
            default: reasons.append(name)
            }
        }
        return reasons.isEmpty ? nil : PublishRequest.refusal(of: reasons)
    }

    private mutating func ask(_ query: PresenceQuery, by identity: Identity, _ token: RequestToken) -> Failure? {
        if let error = edge.presenceRefusal(of: query.room, by: identity) { return Failure(error) }
        wantsCounts = query.limit == 0
        edge.broker.presence(token, query: query)
        return nil
    }
}

extension ServerCalls.Failure {
    /// Takes the status that goes with the error's code.
    init(_ error: ClientError) {
        self.error = error
        status =
            switch error.code {
            case ClientError.internalError.code: .serviceUnavailable
            case ClientError.tooManyRequests.code: .tooManyRequests
            case ClientError.permissionDenied.code: .forbidden
            default: .badRequest
            }
    }
}
