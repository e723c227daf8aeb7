import Broker
import Hubs
import Primitives
import Rooms

/// A client that repeatedly joins and leaves a room with presence. It fetches the member list once and then follows
/// joins and leaves, like a page that shows who is online.
final class Visitor: Client {
    let room: RoomName
    /// The id of its present connection.
    private var name: [UInt8] = []
    /// Its view of the member list. Nil until it has fetched the list.
    private var picture: Set<[UInt8]>?
    /// The members that it has seen join but not leave.
    private var greeted: Set<[UInt8]> = []
    private var hasEntered = false
    private var isAsking = false

    init(_ simulation: Simulation, room: String) {
        self.room = RoomName(room)
        super.init(simulation)
    }

    override func begin() { step() }

    private func step() {
        if connection == nil {
            arrive()
        } else if !isStopped, simulation.clientRandom.chance(1, in: 10 + 10 * UInt64(number % 8)) {
            disconnect(isAbrupt: simulation.clientRandom.chance(1, in: 2))
        } else if hasEntered, picture == nil, !isAsking {
            isAsking = true
            let query = PresenceQuery(room: room, limit: PresenceQuery.limitMax)
            request { $0.hub.presence(RequestToken(session: $1, command: 0), query: query) }
        }
        after(simulation.clientRandom.around(.milliseconds(25)) + .milliseconds(1)) { [unowned self] in step() }
    }

    private func arrive() {
        guard let connection = connect() else { return }
        name = Array("\(number).\(connection.number)".utf8)
        picture = nil
        greeted = []
        hasEntered = false
        isAsking = false
        request { [room] broker, session in
            let options = SubscribeOptions(timeout: .endless)
            broker.hub.subscribe(RequestToken(session: session, command: 0), room: room, options: options)
        }
    }

    /// Like the edges, it enters once the subscription exists.
    override func subscribed(_ command: UInt64, _ result: Result<SubscribeResult, RequestError>) -> UInt64? {
        guard let connection, case .success = result else {
            disconnect(isAbrupt: false)
            return nil
        }
        let member = PresenceMember(client: name[...], user: [], since: connection.node.wall)
        request { [room] in $0.hub.enter($1, room: room, as: member, watches: true) }
        hasEntered = true
        return nil
    }

    override func resubscribe() { disconnect(isAbrupt: false) }

    func take(_ answer: Result<PresencePage, PresenceError>) {
        isAsking = false
        if case .success(let page) = answer { picture = Set(page.members.map { Array($0.client) }) }
    }

    func take(_ events: [PresenceEvent]) {
        for event in events {
            switch event {
            case .joined(let member):
                let other = Array(member.client)
                if !greeted.insert(other).inserted { simulation.fail("visitor \(number) sees somebody join twice") }
                picture?.insert(other)
            case .left(let member):
                greeted.remove(Array(member.client))
                picture?.remove(Array(member.client))
            case .updated: simulation.fail("visitor \(number) is told of data that nobody has set")
            }
        }
    }

    /// The visitor knows exactly who is in its room, and has seen the leave of everybody else whose join it has seen.
    override func check(in cluster: SimulatedCluster) {
        guard cluster.isUpgraded else { return }
        let visitors = simulation.clients.compactMap { $0 as? Visitor }.filter { $0.room == room }
        simulation.wait(.seconds(10), "presence is exact for visitor \(number)") {
            let present = Set(visitors.map(\.name))
            return connection != nil && picture == present && greeted.isSubset(of: present)
        }
        simulation.sometimes.note(.presenceExact)
    }
}
