import Broker
import Hubs
import Primitives
import Rooms

/// A backend that stores one message with an idempotency key, and repeats it at the nodes that join afterwards.
final class Retrier: Client {
    private static let room = RoomName("retried")

    private let body: [UInt8]
    /// Nil until the message is stored.
    private var newNodes: [SimulatedNode]?

    override init(_ simulation: Simulation) {
        body = MessageBody(payload: Array(#"{"n":\#(simulation.nextMessage)}"#.utf8)[...]).encoded()
        simulation.nextMessage += 1
        super.init(simulation)
    }

    override func begin() {
        guard !isStopped, !simulation.mayHaveLostWrites else { return }
        let nodes = simulation.primary.nodes.filter { node in
            guard node.isRunning, node.brokers[0].settings.agreedFeatureLevel == FeatureLevel.initial || newNodes == nil
            else { return false }
            return newNodes?.contains { $0 === node } ?? true
        }
        if !nodes.isEmpty { publish(at: simulation.clientRandom.pick(nodes)) }
        after(simulation.clientRandom.milliseconds(20...100)) { [unowned self] in begin() }
    }

    private func publish(at node: SimulatedNode) {
        if connection?.node !== node {
            disconnect(isAbrupt: false)
            _ = connect(to: node)
        }
        request { [body] broker, session in
            let (token, key) = (RequestToken(session: session, command: 0), Array("order".utf8))
            broker.hub.publish(
                token,
                room: Retrier.room,
                body: body[...],
                idempotencyKey: key[...],
                author: Author(.backend)
            )
        }
    }

    override func published(_ command: UInt64, _ result: Result<PublishOutcome, RequestError>) {
        guard case .success(let outcome) = result, !simulation.mayHaveLostWrites else { return }
        if case .appended(let position) = outcome, position.offset > 1 {
            simulation.fail("an idempotency key has stored a second message, at \(position)")
        }
        if connection?.node.isSpare == true { simulation.sometimes.note(.retriedAtNewNode) }
        newNodes = newNodes ?? simulation.primary.nodes.filter { $0.isSpare && $0.life == 0 }
    }
}
