import Broker
import Hubs
import Primitives
import RESP
import Rooms

/// Takes a position in one plain channel after another, and stays away while a Redis client publishes there. It then
/// creates the room. If the room has the epoch of its position, it must have all of those messages.
final class ChannelVisitor: Client {
    private final class Visit {
        let room: String
        /// What a Redis client has published before the subscription, if that was acknowledged.
        var earlier: UInt64?
        var epoch: UInt64?
        /// The acknowledged messages that were sent after the epoch was known.
        var missed: [UInt64] = []
        /// The room was created in that epoch.
        var isRecoverable = false

        init(_ room: String) { self.room = room }
    }

    private enum Step { case prepare, subscribe, leave, publish, create }

    static let policy: NamespacePolicy = {
        var policy = NamespacePolicy(prefix: Array("plain:".utf8))
        policy.storesRedisPublishes = false
        return policy
    }()

    private static let steps: [Step] = [.prepare, .subscribe, .leave, .publish, .publish, .publish, .create]

    private lazy var backend = RESPClient(simulation)
    private var visits: [Visit] = []
    private var stepsTaken = 0

    override func begin() {
        guard !isStopped else { return }
        take(ChannelVisitor.steps[stepsTaken % ChannelVisitor.steps.count])
        stepsTaken += 1
        after(simulation.clientRandom.milliseconds(10...200)) { [unowned self] in begin() }
    }

    private func take(_ step: Step) {
        if step == .prepare { visits.append(Visit("plain:\(number)-\(visits.count)")) }
        let (visit, token) = (visits[visits.count - 1], UInt64(visits.count - 1))
        let room = RoomName(visit.room)
        switch step {
        case .prepare:
            backend.moveAway()
            let listens = simulation.clientRandom.chance(1, in: 2)
            publish(to: visit, after: listens ? [["HELLO", "3"], ["SUBSCRIBE", visit.room]] : []) { visit.earlier = $0 }
        case .subscribe:
            reconnect()
            request { $0.hub.subscribe(RequestToken(session: $1, command: token), room: room, options: .init()) }
        case .leave: disconnect(isAbrupt: false)
        case .publish: if visit.epoch != nil { publish(to: visit) { visit.missed.append($0) } }
        case .create:
            reconnect()
            let body = MessageBody(payload: Array(nextMessage().text.utf8)[...]).encoded()
            request { $0.hub.publish(RequestToken(session: $1, command: token), room: room, body: body[...]) }
        }
    }

    private func reconnect() {
        disconnect(isAbrupt: false)
        _ = connect()
    }

    private func nextMessage() -> (number: UInt64, text: String) {
        defer { simulation.nextMessage += 1 }
        return (simulation.nextMessage, #"{"n":\#(simulation.nextMessage)}"#)
    }

    private func publish(to visit: Visit, after commands: [[String]] = [], acknowledged: @escaping (UInt64) -> Void) {
        guard !backend.isWaiting else { return }
        let message = nextMessage()
        backend.send(commands + [["PUBLISH", visit.room, message.text]]) { replies in
            if replies.last?.errorText == nil { acknowledged(message.number) }
        }
    }

    override func subscribed(_ command: UInt64, _ result: Result<SubscribeResult, RequestError>) -> UInt64? {
        if case .success(let answer) = result, answer.isStored { visits[Int(command)].epoch = answer.epoch }
        return nil
    }

    override func published(_ command: UInt64, _ result: Result<PublishOutcome, RequestError>) {
        guard case .success(.appended(let position)) = result else { return }
        visits[Int(command)].isRecoverable = position.epoch == visits[Int(command)].epoch
    }

    override func check(in cluster: SimulatedCluster) {
        guard !simulation.mayHaveLostWrites else { return }
        simulation.examineLogs()
        for visit in visits where visit.isRecoverable {
            let stored = simulation.messages.messages(of: RoomName(visit.room))
            guard visit.missed.allSatisfy(stored.contains) else {
                return simulation.fail("client \(number) would recover \(stored) in \(visit.room), not \(visit.missed)")
            }
            if let earlier = visit.earlier, !stored.contains(earlier), !visit.missed.isEmpty {
                simulation.sometimes.note(.channelBecameRoom)
            }
        }
    }
}
