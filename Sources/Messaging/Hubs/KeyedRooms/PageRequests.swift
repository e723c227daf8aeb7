import DequeModule
import Primitives
import Rooms

/// A hub's requests for pages of tables. Only a few per partition are under way at a time, and those who wait for the
/// same page share one request. A crowd that opens a table therefore costs its owner and the links a few pages.
///
/// Nobody joins a request that was sent already: its answer could lack a change that the newcomer knows of.
struct PageRequests {
    private struct Lane {
        var underWay = 0
        var queue: Deque<TableQuery> = []
    }

    struct Request {
        let partition: PartitionID
        let askers: [RequestToken]
    }

    private static let window = 16
    private static let waitingMax = 1 << 18

    private var lanes: [PartitionID: Lane] = [:]
    private var waiting: [TableQuery: [RequestToken]] = [:]
    private var waitingCount = 0
    private var sent: [UInt64: Request] = [:]

    /// Returns false if too many clients wait already.
    mutating func add(_ asker: RequestToken, _ query: TableQuery, _ partition: PartitionID) -> Bool {
        guard waitingCount < PageRequests.waitingMax else { return false }
        if waiting[query] == nil { lanes[partition, default: Lane()].queue.append(query) }
        waiting[query, default: []].append(asker)
        waitingCount += 1
        return true
    }

    /// Returns a query to send as request `number`, if one waits and the window has space.
    mutating func next(to partition: PartitionID, number: UInt64) -> TableQuery? {
        guard lanes[partition]?.underWay ?? 0 < PageRequests.window, let query = lanes[partition]?.queue.popFirst()
        else { return nil }
        lanes[partition]?.underWay += 1
        sent[number] = Request(partition: partition, askers: takeAskers(of: query))
        return query
    }

    subscript(number: UInt64) -> Request? { sent[number] }

    /// All askers have their answers.
    mutating func finish(_ number: UInt64) {
        guard let request = sent.removeValue(forKey: number) else { return assertionFailure("finished twice") }
        lanes[request.partition]?.underWay -= 1
    }

    /// Removes and returns everybody whose request to the partition has not been sent.
    mutating func takeWaiting(for partition: PartitionID) -> [RequestToken] {
        var askers: [RequestToken] = []
        while let query = lanes[partition]?.queue.popFirst() { askers += takeAskers(of: query) }
        return askers
    }

    private mutating func takeAskers(of query: TableQuery) -> [RequestToken] {
        let askers = waiting.removeValue(forKey: query) ?? []
        waitingCount -= askers.count
        return askers
    }
}

extension WorkBudget {
    /// The cost of putting messages into a reply.
    package static func units(replying publications: [Publication]) -> Int {
        publications.count / 4 + units(bytes: publications.reduce(0) { $0 + $1.body.count })
    }
}
