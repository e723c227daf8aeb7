import Broker
import Hubs
import Primitives
import Rooms

/// A page with a map subscription: it reads a keyed room in pages, follows it from the first page's position, and
/// changes keys itself.
final class TableUser: Client {
    static let room = RoomName("table")

    /// The offset of each key's publication. Nil until it is subscribed.
    private var picture: [[UInt8]: UInt64]?
    private var rows: [[UInt8]: UInt64] = [:]
    /// The position of the first page.
    private var position: Position?

    override func begin() { step() }
    override func resubscribe() { disconnect(isAbrupt: false) }
    override func gap(_ gap: Gap) {
        if !simulation.mayHaveLostWrites { simulation.fail("table user \(number) has a gap") }
        disconnect(isAbrupt: false)
    }

    override func check(in cluster: SimulatedCluster) {
        guard cluster.isUpgraded else { return }
        simulation.wait(.seconds(90), "the table of client \(number) is what the log says") {
            connection != nil && picture != nil
                && picture == simulation.messages.tables.agreed(TableUser.room, in: cluster)
        }
        simulation.sometimes.note(.tablesExact)
    }

    private func step() {
        if connection == nil, connect() != nil {
            picture = nil
            rows = [:]
            position = nil
            read(after: [])
        } else if !isStopped, simulation.clientRandom.chance(1, in: 30) {
            disconnect(isAbrupt: true)
        } else if !isStopped {
            change()
        }
        after(simulation.clientRandom.around(.milliseconds(20)) + .milliseconds(1)) { [unowned self] in step() }
    }

    private func change() {
        guard !simulation.clientRandom.chance(1, in: 100) else {
            return request { broker, _ in broker.hub.perform(.nobody, .clearTable(TableUser.room)) }
        }
        var message = MessageBody(payload: Array("1".utf8)[...])
        (message.key, message.isRemoval) = (Array("k\(draw() % 20)".utf8), draw() % 4 == 0)
        let command = PublishCommand(
            TableUser.room,
            message,
            TableTerms(timeToLive: draw() % 3 == 0 ? draw() % 500 : 0)
        )
        request { broker, _ in broker.hub.change(.nobody, command) }
    }

    private func read(after key: [UInt8]) {
        let query = TableQuery(room: TableUser.room, after: key, limit: 4)
        request { $0.hub.table(RequestToken(session: $1, command: 0), query: query) }
    }

    func take(_ answer: Result<ChannelReply, RequestError>) {
        guard case .success(.table(let page)) = answer, page.position.epoch == (position ?? page.position).epoch else {
            return disconnect(isAbrupt: false)
        }
        position = position ?? page.position
        for row in page.publications { TableModel.apply(row, to: &rows) }
        if let next = page.next { return read(after: next) }
        let options = SubscribeOptions(recover: position, timeout: .endless)
        request { $0.hub.subscribe(RequestToken(session: $1, command: 0), room: TableUser.room, options: options) }
    }

    override func subscribed(_ command: UInt64, _ result: Result<SubscribeResult, RequestError>) -> UInt64? {
        guard case .success(let success) = result, success.recovered else {
            disconnect(isAbrupt: false)
            return nil
        }
        picture = rows
        return receive(TableUser.room, success.publications)
    }

    override func receive(_ room: RoomName, _ publications: [Publication]) -> UInt64? {
        guard picture != nil else { return nil }
        for publication in publications { TableModel.apply(publication, to: &rows) }
        picture = rows
        return nil
    }
}
