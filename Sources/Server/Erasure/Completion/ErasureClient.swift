import Admin
import Broker
import EventLoops
import Primitives
import Rooms

/// Reaches the members of one cluster. `vencejo erase` uses their admin ports, and a node uses the mesh.
package protocol ErasureTransport: Sendable {
    typealias Response = (status: Int, body: [UInt8])

    /// The members' names.
    var names: [String] { get }
    /// True with `cluster.mode = "standalone"`. Only one node runs in that mode, although `names` may list more.
    var isStandalone: Bool { get }

    /// Finds out again who the members are.
    func withCurrentMembers() async -> Self
    func send(_ path: String, isPost: Bool, to node: String, timeout: Interval) async throws(ErasureFailure) -> Response
}

/// Sends erasure requests to the nodes of one cluster. `ErasureCalls` answers them.
package struct ErasureClient: Sendable {
    /// A node's status, or why there is none.
    package struct Report: Sendable {
        package let node: String
        package var status: ErasureStatus?
        package var reason = ""
    }

    /// How long to retry a request that finds no owner.
    private static let retryTimeout = Interval.seconds(60)

    private var transport: any ErasureTransport
    /// One for each member, as of the last `survey`.
    package private(set) var reports: [Report] = []
    /// The name of each partition's owner, as of the last `survey`.
    private var owners: [Int: String] = [:]

    package init(_ transport: any ErasureTransport) async {
        self.transport = transport
        await askStatuses()
    }

    /// The number of room partitions. Nil if no node has answered.
    package var partitions: Int? { reports.compactMap(\.status).first?.partitions }

    /// The latest of the times that the nodes reported in the last `survey`.
    package var time: Timestamp { reports.compactMap { $0.status?.time }.max() ?? WallClock.now() }

    /// Whether the cluster is a standby. Only a standby's replicas report `completeUntil`.
    package var isStandby: Bool {
        reports.compactMap(\.status).flatMap(\.replicas).contains { $0.completeUntil != nil }
    }

    /// The nodes that have reported no status, each with its reason, for an error message.
    package var failures: String {
        reports.filter { $0.status == nil }.map { "\($0.node): \($0.reason)" }.joined(separator: "; ")
    }

    /// Throws if a node that has answered belongs to another cluster.
    package func expect(cluster id: String) throws {
        let ids: [String] = reports.compactMap { $0.status?.cluster }
        guard ids.allSatisfy({ $0 == id }) else {
            throw ErasureFailure("--standby leads to another cluster than \(id), which this one is paired with")
        }
    }

    /// Asks all nodes again.
    package mutating func survey() async {
        transport = await transport.withCurrentMembers()
        await askStatuses()
    }

    /// Runs `body` for all members at once.
    private func askEach(_ body: @escaping @Sendable (any ErasureTransport, String) async -> Report) async -> [Report] {
        await withTaskGroup(of: (Int, Report).self) { [transport] group in
            for (index, name) in transport.names.enumerated() { group.addTask { (index, await body(transport, name)) } }
            var answers: [(index: Int, report: Report)] = []
            for await answer in group { answers.append(answer) }
            return answers.sorted { $0.index < $1.index }.map(\.report)
        }
    }

    private mutating func askStatuses() async {
        reports = await askEach { transport, node in
            var report = Report(node: node)
            do {
                let response = try await transport.send(
                    "/erasure/status",
                    isPost: false,
                    to: node,
                    timeout: .seconds(10)
                )
                if response.status == 200 {
                    report.status = try ErasureStatus(json: response.body)
                } else {
                    report.reason = ErasureClient.reason(in: response)
                }
            } catch {
                report.reason = "\(error)"
            }
            return report
        }
        if transport.isStandalone, partitions != nil { reports.removeAll { $0.status == nil } }
        owners = [:]
        for report in reports {
            for row in report.status?.replicas ?? [] where row.isOwner { owners[row.partition] = report.node }
        }
    }

    private static func reason(in response: ErasureTransport.Response) -> String {
        AdminRefusal(json: response.body)?.error ?? "status \(response.status)"
    }

    /// Sends a request to a partition's owner, and repeats it while there is none.
    ///
    /// - Parameter query: empty, or parameters that each begin with `&`.
    package mutating func ask(_ operation: String, _ query: String = "", of partition: Int) async throws
        -> ErasureAnswer
    {
        let path = "/erasure/\(operation)?partition=\(partition)\(query)"
        let isPost = operation == "erase" || operation == "finish"
        let deadline = MonotonicClock.now() + Self.retryTimeout
        while true {
            var reason = "partition \(partition) has no owner that answers: see vencejo status"
            var response: ErasureTransport.Response?
            if let owner = owners[partition] {
                do {
                    response = try await transport.send(path, isPost: isPost, to: owner, timeout: .seconds(12))
                } catch {
                    reason = "\(owner): \(error)"
                }
            }
            if let response {
                if response.status == 200 { return try ErasureAnswer(json: response.body) }
                reason = ErasureClient.reason(in: response)
                guard response.status == 503 else { throw ErasureFailure(reason) }
            }
            guard MonotonicClock.now() < deadline else { throw ErasureFailure(reason) }
            try await Task.sleep(for: .milliseconds(250))
            await survey()
        }
    }

    /// Sends each request to its node, and returns an obstacle for each node that has failed to accept one.
    ///
    /// A request asks a replica to *purge* its log: to save a snapshot, and delete the older files. `KeyPurgeWatch`
    /// asks the replicas of two kinds of log, whose files may still hold content that must be erased:
    /// - A key partition's log, which may have the Redis command that published an erased message.
    /// - The log from before a partition's last reset (`CopyState.resetAt`). For example, a former primary is reset
    ///   when it loads the new primary's snapshot. Its old log may have writes that were lost in a forced promotion,
    ///   and that are therefore in no room's history.
    func send(_ requests: [KeyPurgeWatch.Request]) async -> [ErasureObstacle] {
        let failures: [Report] = await askEach { transport, node in
            var report = Report(node: node)
            for request in requests where request.node == node && report.reason.isEmpty {
                let query = "partition=\(request.partition)&messages=\(request.messages)&erasures=\(request.erasures)"
                do {
                    let response = try await transport.send(
                        "/erasure/purge?" + query,
                        isPost: true,
                        to: node,
                        timeout: .seconds(3)
                    )
                    if response.status != 200 { report.reason = ErasureClient.reason(in: response) }
                } catch {
                    report.reason = "\(error)"
                }
            }
            return report
        }
        return failures.filter { !$0.reason.isEmpty }.map { (report: Report) -> ErasureObstacle in
            ErasureObstacle(node: report.node, reason: "cannot be asked to purge: \(report.reason)")
        }
    }

    /// The erasures of each partition, as of a new survey.
    mutating func ledgers(partitions: Int) async throws -> [ErasureLedger?] {
        await survey()
        var ledgers: [ErasureLedger?] = []
        for number in 0..<partitions { ledgers.append(try await ledger(of: PartitionID(UInt32(number)))) }
        return ledgers
    }

    /// Returns a partition's erasures, or nil if it is known to have none.
    package func ledger(of partition: PartitionID) async throws -> ErasureLedger? {
        guard partitions != nil else { throw ErasureFailure("no node says what was erased: \(failures)") }
        let number = Int(partition.rawValue)
        // If the owner has applied no erasures, there is no need to fetch their list.
        for status in reports.compactMap(\.status) {
            for row in status.replicas where row.partition == number && row.isOwner && row.applied == 0 { return nil }
        }
        var client = self
        let answer = try await client.ask("ledger", of: number)
        let bytes: [UInt8] = Base64.standard.decode(answer.ledger.utf8) ?? []
        let ledger = try bytes.decoded { (reader) throws(DecodeError) in try ErasureLedger(from: &reader) }
        return ledger
    }
}
