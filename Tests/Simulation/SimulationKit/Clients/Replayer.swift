import Broker
import Hubs
import Primitives
import Rooms

/// Reads a room from its beginning again and again, one message at a time, so that it always has a read in flight. It
/// stays for a second, on one node.
final class Replayer: Client {
    private let room = RoomName("room-0")
    private unowned let node: SimulatedNode
    private var epoch: UInt64 = 0
    /// Where the replay ends. Nil while the subscription is not confirmed.
    private var end: UInt64?

    init(_ simulation: Simulation, on node: SimulatedNode) {
        self.node = node
        super.init(simulation)
    }

    override func begin() {
        end = 0
        resubscribe()
        after(.seconds(1)) { [unowned self] in
            isStopped = true
            disconnect(isAbrupt: false)
        }
    }

    override func resubscribe() {
        guard end.take() != nil else { return }
        disconnect(isAbrupt: false)
        guard !isStopped, node.isRunning else { return }
        _ = connect(to: node)
        request { [room] broker, session in
            let options = SubscribeOptions(fromBeginning: true, ackWindow: 1)
            broker.hub.subscribe(RequestToken(session: session, command: 1), room: room, options: options)
        }
    }

    override func subscribed(_ command: UInt64, _ result: Result<SubscribeResult, RequestError>) -> UInt64? {
        guard case .success(let answer) = result else { return nil }
        (epoch, end) = (answer.epoch, node.cluster.lastOffset(of: room))
        return receive(room, answer.publications)
    }

    override func receive(_ name: RoomName, _ publications: [Publication]) -> UInt64? {
        guard let end, let last = publications.last else { return nil }
        let position = Position(epoch: epoch, offset: last.offset)
        simulation.messages.observe(messageNumber(last.body), in: room, at: position)
        after(simulation.clientRandom.milliseconds(1...5)) { [unowned self] in
            guard position.offset < end else { return resubscribe() }
            request { [room] broker, session in
                _ = try? broker.hub.acknowledge(session, room: room, position: position)
            }
        }
        return nil
    }
}
