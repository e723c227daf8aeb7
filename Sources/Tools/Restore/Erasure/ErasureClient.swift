import Admin
import AdminClient
import Backup
import BackupEngine
import Broker
import ClusterConfiguration
import EventLoops
import Primitives
import Rooms

/// Sends the requests of `ErasureCalls` to the nodes of one cluster.
struct ErasureClient: Sendable {
    /// A node's status, or why there is none.
    struct Report: Sendable {
        let node: String
        var status: ErasureStatus?
        var reason = ""
        /// Its version has no erasure.
        var isTooOld = false
    }

    /// How long to retry a request that finds no owner.
    private static let retryTimeout = Interval.seconds(60)

    private var cluster: ClusterAdmin
    /// One for each member, as of the last `survey`.
    private(set) var reports: [Report] = []
    private var owners: [Int: String] = [:]

    init(_ configuration: ClusterConfiguration) async {
        cluster = await ClusterAdmin.open(configuration)
        await askStatuses()
    }

    /// Nil if no node has answered.
    var partitions: Int? { reports.compactMap(\.status).first?.partitions }

    var isStandby: Bool { reports.compactMap(\.status).flatMap(\.replicas).contains { $0.completeUntil != nil } }

    var failures: String {
        reports.filter { $0.status == nil }.map { "\($0.node): \($0.reason)" }.joined(separator: "; ")
    }

    /// Throws if a node that has answered belongs to another cluster.
    func expect(cluster id: String) throws {
        let ids: [String] = reports.compactMap { $0.status?.cluster }
        guard ids.allSatisfy({ $0 == id }) else {
            throw BackupFailure("--standby leads to another cluster than \(id), which this one is paired with")
        }
    }

    /// Asks all nodes again.
    mutating func survey() async {
        let configuration = cluster.configuration
        cluster = await ClusterAdmin.open(configuration)
        await askStatuses()
    }

    private mutating func askStatuses() async {
        let admin = cluster
        reports = await admin.each { (node: ClusterConfiguration.Node) async -> Report in
            var report = Report(node: node.id)
            do {
                let response = try await admin.send("/erasure/status", to: node.id, timeout: .seconds(10))
                report.isTooOld = response.status == 404
                if response.status == 200 {
                    report.status = try ErasureStatus(json: response.body)
                } else {
                    report.reason = ErasureClient.reason(in: response)
                }
            } catch {
                report.reason = AdminClient.explain(error)
            }
            return report
        }
        // A standalone node has no members, whichever nodes its file lists.
        if admin.configuration.mode == .standalone, partitions != nil { reports.removeAll { $0.status == nil } }
        owners = [:]
        for report in reports {
            for row in report.status?.replicas ?? [] where row.isOwner { owners[row.partition] = report.node }
        }
    }

    private static func reason(in response: HTTPExchange.Response) -> String {
        guard response.status != 404 else { return "its version has no erasure, which needs feature level 5" }
        return AdminRefusal(json: response.body)?.error ?? "status \(response.status)"
    }

    /// Sends a request to a partition's owner, and repeats it while there is none.
    ///
    /// - Parameter query: empty, or parameters that each begin with `&`.
    mutating func ask(_ operation: String, _ query: String = "", of partition: Int) async throws -> ErasureAnswer {
        let path = "/erasure/\(operation)?partition=\(partition)\(query)"
        let (method, deadline) = (operation == "erase" ? "POST" : "GET", MonotonicClock.now() + Self.retryTimeout)
        while true {
            var reason = "partition \(partition) has no owner that answers: see vencejo status"
            var response: HTTPExchange.Response?
            if let owner = owners[partition] {
                do {
                    response = try await cluster.send(path, method: method, to: owner, timeout: .seconds(12))
                } catch {
                    reason = "\(owner): \(AdminClient.explain(error))"
                }
            }
            if let response {
                if response.status == 200 { return try ErasureAnswer(json: response.body) }
                reason = ErasureClient.reason(in: response)
                guard response.status == 503 else { throw BackupFailure(reason) }
            }
            guard MonotonicClock.now() < deadline else { throw BackupFailure(reason) }
            try await Task.sleep(for: .milliseconds(250))
            await survey()
        }
    }

    /// Returns the nodes that have not accepted theirs.
    func send(_ requests: [KeyPurgeWatch.Request]) async -> [ErasureWatch.Obstacle] {
        let admin = cluster
        let failures: [Report] = await admin.each { (node: ClusterConfiguration.Node) async -> Report in
            var report = Report(node: node.id)
            for request in requests where request.node == node.id && report.reason.isEmpty {
                let query = "partition=\(request.partition)&messages=\(request.messages)&erasures=\(request.erasures)"
                do {
                    let response = try await admin.send("/erasure/purge?" + query, method: "POST", to: node.id)
                    if response.status != 200 { report.reason = ErasureClient.reason(in: response) }
                } catch {
                    report.reason = AdminClient.explain(error)
                }
            }
            return report
        }
        return failures.filter { !$0.reason.isEmpty }.map { (report: Report) -> ErasureWatch.Obstacle in
            ErasureWatch.Obstacle(node: report.node, reason: "cannot be asked to purge: \(report.reason)")
        }
    }

    /// Returns a partition's erasures, or nil if it is known to have none.
    func ledger(of partition: PartitionID) async throws -> ErasureLedger? {
        guard !reports.contains(where: { $0.isTooOld }) else { return nil }
        guard partitions != nil else { throw BackupFailure("no node says what was erased: \(failures)") }
        let number = Int(partition.rawValue)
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
