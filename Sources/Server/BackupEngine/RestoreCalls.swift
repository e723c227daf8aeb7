import Admin
import Broker
import EventLoops
import Hubs
import Primitives
import Rooms

/// Handles `POST /backup/rooms`, through which `vencejo restore` reads and writes rooms. Status 503 means that the call
/// can be retried, 409 that the room rejects it permanently.
package struct RestoreCalls: Sendable {
    private typealias Outcome = Result<[UInt8], BackupRefusal>

    let node: any BackupHost

    package func answer(_ body: [UInt8]) async -> Result<[UInt8], BackupRefusal> {
        let call: RestoreCall
        do { call = try RestoreCall(decoding: body) } catch {
            return RestoreCalls.refuse(400, "invalid restore request: \(error)")
        }
        return await withCheckedContinuation { continuation in
            node.run(onShard: 0) { RestoreCalls.ask(call, $0, $1) { continuation.resume(returning: $0) } }
        }
    }

    private static func refuse(_ status: UInt16, _ reason: String) -> Outcome {
        .failure(BackupRefusal(status: status, reason: reason))
    }

    private static func ask(
        _ call: RestoreCall,
        _ broker: Broker,
        _ requests: OperatorRequests,
        _ done: @escaping (Outcome) -> Void
    ) {
        let hub = broker.hub
        guard hub.acceptsOperations else { return done(refusal(.operationsUnsupported)) }
        func send(_ count: Int, _ request: (RequestToken) -> Void) {
            requests.ask(hub, count: count, request) { answers in
                done(answers.map { outcome(of: $0, hub) } ?? refusal(.busy))
            }
        }
        switch call {
        case .history(let room, let after, let limit):
            send(1) {
                hub.history($0, room: room, since: Position(epoch: 0, offset: after), limit: limit, reverse: false)
            }
        case .folded(let room, let after):
            guard hub.policy(for: room).edits != nil else {
                return done(.success(RestoreAnswer().encoded()))
            }
            let since = Position(epoch: 0, offset: after)
            send(1) { hub.foldedHistory($0, room: room, since: since, limit: .max, reverse: false) }
        case .scheduled(let room, let place):
            send(1) { hub.scheduled($0, room: room, after: place, limit: SchedulePage.limitMax) }
        case .publish(let commands):
            send(commands.count) { hub.change($0, commands[Int($0.command)]) }
        case .operation(let operations):
            send(operations.count) { hub.perform($0, operations[Int($0.command)]) }
        }
    }

    private static func outcome(of directives: [EdgeDirective], _ hub: Hub) -> Outcome {
        var answer = RestoreAnswer()
        for directive in directives {
            switch directive {
            case .published(_, .success(let outcome)), .published(_, .failure(.refused(let outcome))):
                answer.outcomes.append(outcome)
            case .history(_, let room, .success(let page)):
                let policy = hub.policy(for: room)
                answer.top = page.offset
                answer.publications = page.publications
                answer.retentionCount = policy.retentionCount
                answer.retentionBytes = policy.retentionBytes
            case .channels(_, .success(.scheduled(let page))):
                answer.scheduledIDs = page.messages.map(\.id)
                answer.next = page.next
            case .published(_, .failure(let error)), .history(_, _, .failure(let error)),
                .channels(_, .failure(let error)):
                return refusal(error)
            default: assertionFailure("an answer to another request")
            }
        }
        return .success(answer.encoded())
    }

    private static func refusal(_ error: RequestError) -> Outcome {
        switch error {
        case .notStored: refuse(409, "its namespace stores no messages: give it another class")
        case .messageTooLarge(let limit): refuse(409, "a message exceeds the node's limit of \(limit) bytes")
        case .operationsUnsupported: refuse(503, "the cluster's rooms are still in Redis")
        case .noQuorum: refuse(503, "a partition has no majority: see vencejo status")
        case .diskFull: refuse(503, "the disks are full")
        case .noMemory(let growth): refuse(503, "a node is out of memory for \(growth.name)")
        case .standby(let primary): refuse(409, RequestError.standbyText(primary: primary))
        default: refuse(503, "the cluster is too busy (\(error))")
        }
    }
}
