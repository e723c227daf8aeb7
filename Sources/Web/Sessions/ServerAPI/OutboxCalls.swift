import Access
import ClientProtocol
import Hubs
import PostgresOutbox
import Primitives
import Rooms

/// Carries out the rows of a PostgreSQL outbox as calls of a backend with an unrestricted key.
package final class OutboxCalls: OutboxAPI, APICaller {
    private let edge: ClientEdge
    private let identity: Identity
    private var sender: StepSender
    private(set) var session: SessionID?
    private var receive: ((UInt64, OutboxAnswer) -> Void)?

    package init(_ edge: ClientEdge, name: String) {
        var identity = Identity(isBackend: true)
        identity.address = "postgres_outbox/" + name
        self.edge = edge
        self.identity = identity
        sender = StepSender(edge)
    }

    package var now: Instant { edge.context.loop.now }

    package func open(_ receive: @escaping (_ command: UInt64, OutboxAnswer) -> Void) -> SessionID? {
        session = edge.sessions.openAPISession(for: self)
        self.receive = receive
        return session
    }

    package func close() {
        receive = nil
        if let ended = session.take() { edge.sessions.closeAPISession(ended) }
    }

    package func steps(of row: OutboxRow) -> Result<[OutboxStep], OutboxRefusal> {
        func refuse(_ reason: String) -> Result<[OutboxStep], OutboxRefusal> {
            .failure(OutboxRefusal(reason, isTemporary: false))
        }
        guard let method = ServerMethod(rawValue: row.method) else { return refuse("unknown method") }
        guard !row.isTruncated else { return refuse("payload too large: the limit is that of an HTTP request's body") }
        guard row.key.isReadable else { return refuse("the payload has a character that UTF-8 lacks") }
        let call: ServerCall
        do { call = try ServerAPI.decode(method, row.payload[...], limits: edge.protocolLimits) } catch {
            return refuse(error.message)
        }
        edge.readClocks()
        let steps = call.steps.map { (step: ServerCall) -> OutboxStep in
            // In an editable room, an erasure first sends a removal, which has no stamp to keep it in order. It may
            // also be refused for a while, and must not be overtaken then.
            let isErasure: Bool = if case .erase = step { true } else { false }
            let changed: UInt64? = if case .publish(let request) = step { request.target?.offset } else { nil }
            return OutboxStep(
                room: step.writtenRoom,
                changedMessage: changed ?? 0,
                runsAlone: isErasure,
                onlyRemoves: step.onlyRemoves,
                start: { self.start(step, $0) }
            )
        }
        return .success(steps)
    }

    private func start(_ step: ServerCall, _ token: RequestToken) -> OutboxRefusal? {
        do { try sender.start(step, by: identity, token) } catch { return OutboxRefusal(error.error) }
        return nil
    }

    func take(_ reply: ServerCalls.Answer, to number: UInt64) {
        let answer: OutboxAnswer
        switch reply {
        case .published(.success(let outcome)): answer = .success(outcome)
        case .published(.failure(let error)), .history(.failure(let error)), .channels(.failure(let error)):
            answer = .failure(OutboxRefusal(error.clientError, cause: error))
        case .presence(.failure(let error)): answer = .failure(OutboxRefusal(error.clientError))
        case .sessions(.failure(let error)), .unread(.failure(let error)): answer = .failure(OutboxRefusal(error))
        case .history(.success), .channels(.success), .presence(.success), .sessions(.success), .unread(.success):
            answer = .success(nil)
        }
        let receive = self.receive
        receive?(number, answer)
        edge.noteBrokerCall()
    }
}

extension OutboxRefusal {
    fileprivate init(_ error: ClientError, cause: RequestError? = nil) {
        self.init(error.message, isTemporary: error.isTemporary, cause: cause)
    }
}

extension ServerCall {
    /// The room to which a step sends one command or message.
    fileprivate var writtenRoom: RoomName? {
        switch self {
        case .publish(let request): return RoomName(request.channel)
        case .historyRemove(let room), .unschedule(let room, _), .erase(let room, _, _): return RoomName(room)
        case .table(let call):
            switch call.action {
            case .change, .clear: return RoomName(call.channel)
            case .read, .readKey, .count: return nil
            }
        default: return nil
        }
    }

    /// Whether the step only frees space.
    fileprivate var onlyRemoves: Bool {
        switch self {
        case .historyRemove, .unschedule, .erase: return true
        case .table(let call): return call.method == .mapRemove || call.method == .mapClear
        default: return false
        }
    }
}
