import DequeModule
import Primitives
import Rooms

/// A hub's requests for pages of tables. Only a few per partition are in flight at a time, and clients that wait for
/// the same page share one request. However many clients open a table together, its owner only sends a few pages.
///
/// A client never joins a request that was already sent: the reply could lack a change that this client knows of.
final class PageRequests {
    private struct Lane {
        var inFlight = 0
        var queue: Deque<TableQuery> = []
    }

    private struct Request {
        let partition: PartitionID
        let clients: [RequestToken]
    }

    private static let window = 16
    private static let waitingMax = 1 << 18

    private let context: HubContext
    private let router: RequestRouter
    private let budget: WorkBudget
    private var lanes: [PartitionID: Lane] = [:]
    private var waiting: [TableQuery: [RequestToken]] = [:]
    private var waitingCount = 0
    private var sent: [UInt64: Request] = [:]

    init(context: HubContext, router: RequestRouter, budget: WorkBudget) {
        self.context = context
        self.router = router
        self.budget = budget
    }

    func start(_ query: TableQuery, for token: RequestToken) {
        guard waitingCount < PageRequests.waitingMax else { return context.emit(.channels(token, .failure(.busy))) }
        let partition = context.partition(of: query.room)
        if waiting[query] == nil { lanes[partition, default: Lane()].queue.append(query) }
        waiting[query, default: []].append(token)
        waitingCount += 1
        sendNext(to: partition)
    }

    /// Returns false if the reply is not for one of these requests.
    func receive(_ result: Result<ChannelReply, RequestError>, number: UInt64) -> Bool {
        guard let request = sent[number] else { return false }
        var (clients, units) = (request.clients, 1)
        if case .success(.table(let page)) = result {
            units = WorkBudget.units(replying: page.publications)
        } else {
            // Fail the queued requests too. Otherwise they would time out one after another.
            while let query = lanes[request.partition]?.queue.popFirst() { clients += takeClients(of: query) }
        }
        for client in clients {
            budget.perform(.replies) { [unowned self, units] _ in
                context.emit(.channels(client, result))
                return units
            }
        }
        budget.perform(.replies) { [unowned self] _ in
            finish(number)
            sendNext(to: request.partition)
            return 0
        }
        return true
    }

    /// Sends the first queued query, if there is one and the window has space.
    private func sendNext(to partition: PartitionID) {
        let number = context.nextNumber()
        guard lanes[partition]?.inFlight ?? 0 < PageRequests.window, let query = lanes[partition]?.queue.popFirst()
        else { return }
        lanes[partition]?.inFlight += 1
        sent[number] = Request(partition: partition, clients: takeClients(of: query))
        router.send(.channelQuery(hub: context.settings.shard, token: number, partition, .table(query)), to: partition)
    }

    /// Frees the request's slot in the window, once all its clients have their replies.
    private func finish(_ number: UInt64) {
        guard let request = sent.removeValue(forKey: number) else { return assertionFailure("finished twice") }
        lanes[request.partition]?.inFlight -= 1
        assert(lanes[request.partition]?.inFlight ?? 0 >= 0, "a request frees its place in the window once")
    }

    private func takeClients(of query: TableQuery) -> [RequestToken] {
        guard let clients = waiting.removeValue(forKey: query) else { preconditionFailure("a query has no clients") }
        waitingCount -= clients.count
        precondition(waitingCount >= waiting.count, "every waiting client is counted")
        return clients
    }
}

extension WorkBudget {
    /// The cost of putting messages into a reply.
    package static func units(replying publications: [Publication]) -> Int {
        publications.count / 4 + units(bytes: publications.reduce(0) { $0 + $1.body.count })
    }
}
