import Broker
import Hubs
import Primitives
import Rooms

/// A backend that schedules messages, and cancels some of them around their due time. It never retries and uses no
/// idempotency keys, so a message that is published twice is the cluster's fault.
final class Planner: Client {
    private enum Fate {
        /// The request or its cancellation has no answer, so the message may be published or not.
        case unknown
        case promised
        case cancelled
    }

    static let room = RoomName("later")
    /// Above the numbers of all other messages.
    private static let firstNumber: UInt64 = 1 << 40

    private var fates: [UInt64: Fate] = [:]
    private var published: Set<UInt64> = []
    /// The message that each request is about.
    private var requests: [UInt64: UInt64] = [:]
    private var isStopped = false

    override func begin() { step() }
    override func windDown() { isStopped = true }
    override func disconnected(_ connection: Connection) { if self.connection === connection { self.connection = nil } }

    private func step() {
        guard !isStopped else { return }
        if connection != nil || connect() != nil { schedule() }
        after(simulation.clientRandom.around(.milliseconds(20)) + .milliseconds(1)) { [unowned self] in step() }
    }

    private func schedule() {
        let message = Planner.firstNumber + UInt64(fates.count)
        let (id, delay) = (Array("\(message)".utf8), simulation.clientRandom.below(1500))
        let body = MessageBody(payload: Array(#"{"n":\#(message)}"#.utf8)[...]).encoded()
        send(.schedule(Planner.room, ScheduledMessage(id: id, due: 0, body: body), delay: delay), about: message)
        guard simulation.clientRandom.chance(1, in: 4) else { return }
        after(.milliseconds(delay - min(delay, simulation.clientRandom.below(30)))) { [unowned self] in
            guard case .promised = fates[message], connection != nil else { return }
            send(.cancel(Planner.room, id: id), about: message)
        }
    }

    private func send(_ operation: RoomOperation, about message: UInt64) {
        let command = command()
        (requests[command], fates[message]) = (message, .unknown)
        request { $0.hub.perform(RequestToken(session: $1, command: command), operation) }
    }

    override func published(_ command: UInt64, _ result: Result<PublishOutcome, RequestError>) {
        guard let message = requests.removeValue(forKey: command) else { return }
        switch result {
        // What could not be cancelled has been published, perhaps in this very turn, which the oracle has not seen yet.
        case .success(.scheduled), .success(.removed(0)): fates[message] = .promised
        case .success(.removed):
            fates[message] = .cancelled
            if published.contains(message) { simulation.fail("message \(message) was published and cancelled") }
        default: break
        }
    }

    /// The log has committed the publication of a scheduled message.
    func released(_ message: UInt64) {
        if !published.insert(message).inserted { simulation.fail("scheduled message \(message) was published twice") }
        if case .cancelled = fates[message] { simulation.fail("message \(message) was cancelled and published") }
    }

    /// Every message that was promised has been published.
    var isServed: Bool {
        fates.allSatisfy { if case .promised = $0.value { published.contains($0.key) } else { true } }
    }
}

extension Simulation {
    var planner: Planner? { clients.lazy.compactMap { $0 as? Planner }.first }
}
