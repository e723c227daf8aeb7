import Broker
import Hubs
import Primitives
import RESP
import Rooms

/// A Redis client that subscribes to rooms which have never had a message. It has no positions to resume from, so while
/// it stays connected, it must get all that a backend publishes there later.
final class ChannelListener: RESPClient {
    private lazy var backend = Client(simulation)
    /// The messages that this connection has received, by room.
    private var received: [String: [UInt64]] = [:]

    override func begin() {
        guard !isStopped else { return }
        if !isWaiting, received.count < 8 { subscribe("fresh-\(number)-\(command())") }
        // The deletion of one room changes the epochs of all that do not exist yet.
        if random.chance(1, in: 2) { publish(1, to: "short:passing-\(number)-\(command())") }
        after(random.milliseconds(100...500)) { [unowned self] in begin() }
    }

    override func forgetSession() { received = [:] }

    private func subscribe(_ room: String) {
        send([["HELLO", "3"], ["SUBSCRIBE", room]]) { [unowned self] replies in
            guard replies.allSatisfy({ $0.errorText == nil }) else { return moveAway() }
            received[room] = []
            after(random.milliseconds(1...2000)) { [unowned self] in if received[room] != nil { publish(2, to: room) } }
        }
    }

    private func publish(_ count: Int, to room: String) {
        guard !isStopped, backend.connect(to: simulation.primary) != nil else { return }
        for _ in 0..<count {
            let body = MessageBody(payload: Array(#"{"n":\#(simulation.nextMessage)}"#.utf8)[...]).encoded()
            simulation.nextMessage += 1
            backend.request { broker, session in
                let token = RequestToken(session: session, command: 0)
                broker.hub.publish(token, room: RoomName(room), body: body[...], producer: nil, idempotencyKey: [])
            }
        }
    }

    override func take(push: [RESPValue]) {
        guard push.count == 3, let room = push[1].text, let payload = push[2].bytes, received[room] != nil else {
            return simulation.fail("client \(number) was sent \(push)")
        }
        received[room]?.append(messageNumber(json: payload))
        simulation.sometimes.note(.firstMessageHeard)
        simulation.examineLogs()
        let (got, stored) = (received[room] ?? [], simulation.messages.messages(of: RoomName(room)))
        if !stored.starts(with: got), !simulation.mayHaveLostWrites {
            simulation.fail("client \(number) got \(got) in \(room), which has \(stored)")
        }
    }

    override func leaveStandby() {
        check(in: simulation.primary)
        moveAway()
    }

    override func check(in cluster: SimulatedCluster) {
        guard !simulation.mayHaveLostWrites else { return }
        simulation.wait(.seconds(20), "client \(number) gets the messages of its channels") {
            received.allSatisfy { $0.value == simulation.messages.messages(of: RoomName($0.key)) }
        }
    }
}
