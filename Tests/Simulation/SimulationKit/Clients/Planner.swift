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
    /// The message that each request is about.
    private var requests: [UInt64: UInt64] = [:]

    override func begin() { step() }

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
        requests[command] = message
        fates[message] = .unknown
        request { $0.hub.perform(RequestToken(session: $1, command: command), operation) }
    }

    override func published(_ command: UInt64, _ result: Result<PublishOutcome, RequestError>) {
        guard let message = requests.removeValue(forKey: command) else { return }
        switch result {
        // What could not be cancelled has been published.
        case .success(.scheduled), .success(.removed(0)): fates[message] = .promised
        case .success(.removed): fates[message] = .cancelled
        default: break
        }
    }

    override func check(in cluster: SimulatedCluster) {
        guard !simulation.mayHaveLostWrites else { return }
        simulation.wait(.seconds(20), "scheduled messages are published") {
            let published = Set(simulation.messages.messages(of: Planner.room))
            return fates.allSatisfy { $0.value != .promised || published.contains($0.key) }
        }
        var seen: Set<UInt64> = []
        for message in simulation.messages.messages(of: Planner.room) {
            if !seen.insert(message).inserted { simulation.fail("scheduled message \(message) was published twice") }
            if fates[message] == .cancelled { simulation.fail("message \(message) was cancelled and published") }
        }
    }
}
