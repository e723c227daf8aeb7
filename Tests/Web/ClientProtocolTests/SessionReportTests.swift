import Primitives
import Testing

@testable import ClientProtocol

/// How the answers of shards and nodes to a call about connections add up.
@Suite struct SessionReportTests {
    /// Each part travels between nodes before it is added.
    private func sum(_ parts: [SessionReport], _ method: ServerMethod, _ body: String) throws -> SessionReport {
        let call = try #require(try SessionCall(method, slice(body)))
        var sum = SessionReport()
        for part in parts {
            let received = try part.encoded(withRoundTrips: true).withUnsafeBytes { bytes in
                var reader = ByteReader(bytes)
                return try SessionReport(from: &reader)
            }
            #expect(received == part)
            sum.add(received, of: call)
        }
        return sum
    }

    private func json(_ method: ServerMethod, _ report: SessionReport) -> String {
        encoded { ServerAPI.append(.sessions(method, report), to: &$0) }
    }

    private func report(_ ids: [String], matched: Int) -> SessionReport {
        var report = SessionReport()
        report.matched = matched
        report.list(
            ids.map { id in
                var record = ConnectionRecord()
                record.client = ascii(id)
                record.dialect = "json"
                record.transport = "sse"
                record.lag = Int(record.client[0])
                record.roundTrip = 0
                return record
            }
        )
        return report
    }

    @Test("every figure is summed, and reported under its own name")
    func figures() throws {
        var (part, node) = (SessionReport(), NodeRecord())
        part.deliveries.delivered = 1
        part.deliveries.acknowledged = 2
        part.deliveries.repeated = 3
        part.deliveries.givenUp = 4
        part.matched = 5
        part.count(6, in: ascii("a"))
        node.clients = 1
        node.users = 2
        node.rooms = 3
        node.subscriptions = 4
        node.secondsUp = 5
        part.nodes = [node]
        let total = try sum([part, part], .report, #"{"channel":"a"}"#)
        let answers: [ServerMethod: String] = [
            .report: #"{"delivered":2,"acknowledged":4,"repeated":6,"given_up":8,"num_clients":10}"#,
            .channels: #"{"a":{"num_clients":12}}"#,
            .info: #""num_clients":1,"num_users":2,"num_channels":3,"num_subs":4,"uptime":5},{"#,
        ]
        for (method, part) in answers { #expect(json(method, total).contains(part)) }
    }

    @Test("lists are merged in order, and a page by id ends where the first truncated list does")
    func lists() throws {
        let (truncated, whole) = (report(["a", "c"], matched: 3), report(["b", "d"], matched: 2))
        let cases: [(parts: [SessionReport], body: String, ids: String, cursor: String?)] = [
            ([truncated, whole], #"{"sort":"lag","limit":3}"#, "dcb", nil),
            ([truncated, whole], #"{"cursor":""}"#, "abc", "c"), ([whole, truncated], #"{"cursor":""}"#, "abc", "c"),
            ([truncated, whole], #"{"cursor":"","limit":2}"#, "ab", "b"), ([whole], #"{"cursor":"a"}"#, "bd", nil),
        ]
        for (parts, body, ids, cursor) in cases {
            let total = try sum(parts, .connections, body)
            let end = cursor.map { #","cursor":"\#($0)""# } ?? ""
            #expect(string(total.connections.flatMap(\.client)) == ids, "\(body)")
            #expect(json(.connections, total).hasSuffix(#""total":\#(total.matched)\#(end)}}"#), "\(body)")
        }
    }

    @Test("the lists of connections and rooms stop growing at their size limit")
    func sizeLimit() {
        var (report, record) = (SessionReport(), ConnectionRecord())
        record.info = Array(repeating: 1, count: SessionReport.bytesMax / 4)
        report.list(Array(repeating: record, count: 5))
        for first: UInt8 in [1, 2, 3, 4, 5, 1] { report.count(1, in: [first] + record.info) }
        #expect(report.connections.count == 3 && report.hasTooManyRooms)
        #expect(report.rooms.values.sorted() == [1, 1, 1, 2])
    }

    @Test("each field of a connection is reported under its own name")
    func connection() throws {
        var (part, record) = (SessionReport(), ConnectionRecord())
        record.node = "n"
        record.shard = 1
        record.since = 2
        record.lastHeard = 3
        record.lag = 4
        (record.roundTrip, record.roles, record.info) = (5, ["a", "b"], ascii("6"))
        part.list([record])
        let text = json(.connections, try sum([part], .connections, "{}"))
        #expect(text.contains(#""shard":1,"address":"","connected_at_ms":2,"last_heard_at_ms":3,"#))
        #expect(text.contains(#""n/1","last_ping":3,"lag_bytes":4,"ping_ms":5,"roles":["a","b"],"conn_info":6,"#))
    }

    @Test("every part of a connection counts towards the size limit, which may be reached", arguments: [0, 1])
    func exactSize(excess: Int) {
        var (report, record) = (SessionReport(), ConnectionRecord())
        record.user = [1]
        record.rooms = [[1]]
        record.roles = ["a"]
        let size: Int = (4 << 20) + excess
        record.info = [UInt8](repeating: 1, count: size - 212)
        report.list([record])
        report.count(1, in: [UInt8](repeating: 1, count: size - 24))
        #expect(report.connections.count == 1 - excess)
        let isOver = report.hasTooManyRooms
        #expect(isOver == (excess == 1))
    }
}
