import Admin
import AdminClient
import BackupEngine
import BackupFormat
import BackupLogs
import ClusterConfiguration
import CommandKit
import EventLoops
import Primitives

/// The requests of a backup to the nodes of one cluster. `NodeBackup` answers them.
package struct BackupNodes: Sendable {
    /// A file of one node's replica cannot be used.
    struct BadReplica: Error, CustomStringConvertible {
        var node: String
        /// Nil if the node does not answer, so that none of its files can be used.
        var file: (group: GroupID, name: String)?
        var reason: String

        var description: String { "\(node): \(reason)" }
    }

    /// The longest time between two requests for a part of a file.
    private static let longestPause = Interval.milliseconds(100)

    private let cluster: ClusterAdmin
    let clusterID: String
    let site: BackupSite
    /// See `BackupHeader.completeUntil`.
    let completeUntil: Timestamp?

    init(_ configuration: ClusterConfiguration) async throws {
        let cluster = await ClusterAdmin.open(configuration)
        guard !cluster.endpoints.isEmpty else { throw await BackupNodes.silence(of: cluster) }
        let ids = Set(cluster.endpoints.compactMap(\.report.clusterID)).sorted()
        guard let id = ids.first else {
            guard configuration.mode != .redis else { throw BackupFailure("nodes in Redis mode keep no data") }
            throw BackupFailure("no node knows its cluster's id: the cluster has not formed")
        }
        guard ids.count == 1 else {
            throw BackupFailure(
                "the nodes belong to different clusters (\(ids.joined(separator: ", "))): see vencejo status"
            )
        }
        guard configuration.mode != .cluster || configuration.cluster.accepts(id: id) else {
            throw BackupFailure(
                "cluster.id is \(configuration.cluster.id), but cluster \(id) answered: check the nodes' addresses "
                    + "and data directories, or correct cluster.id"
            )
        }
        var completeUntil: Timestamp?
        if let region = RegionReport(merging: cluster.endpoints.compactMap(\.report.region)),
            region.role != .primary, region.role != .handingOver
        {
            let time = region.progress.completeUntil
            let partitions = cluster.endpoints.map(\.report.partitions.count).max() ?? 0
            // Nodes that have not heard the primary since they started only know when each partition was last written.
            let isInformed = region.silenceMilliseconds != nil || region.progress.copying > 0
            if isInformed, region.progress.partitions >= partitions { completeUntil = time }
            // It cannot know since when the other cluster has been the primary.
            if region.role == .fenced { completeUntil = 0 }
            Output.error(
                "vencejo: warning: this cluster is not the primary, so the backup may lack writes "
                    + (time > 0 ? "after \(UTCText.of(time))" : "of any age")
            )
        }
        self.cluster = cluster
        clusterID = id
        self.completeUntil = completeUntil
        site = BackupSite(configuration)
    }

    /// Says why no admin port can be used.
    package static func silence(of cluster: ClusterAdmin) async -> BackupFailure {
        let reasons = await cluster.survey().map { "\($0.node.id): \($0.reason)" }
        let advice = ClusterAdmin.advice(cluster.configuration, reasons).map { ". \($0)" } ?? ""
        return BackupFailure("no admin port can be used: \(reasons.joined(separator: "; "))\(advice)")
    }

    private func request(_ target: String, _ method: String = "POST", to node: String) async throws
        -> HTTPExchange.Response
    {
        try await cluster.send("/backup/" + target, method: method, to: node, timeout: .seconds(15))
    }

    private static func reason(_ response: HTTPExchange.Response) -> String {
        AdminRefusal(json: response.body)?.error ?? "status \(response.status)"
    }

    func cut() async throws -> ClusterCut {
        var reasons: [String] = []
        for endpoint in cluster.endpoints where endpoint.report.clusterID == clusterID {
            let response: HTTPExchange.Response
            do {
                response = try await request("cut", to: endpoint.name)
            } catch {
                reasons.append("\(endpoint.name): \(AdminClient.explain(error))")
                continue
            }
            if response.status == 200 { return try ClusterCut(decoding: response.body) }
            reasons.append("\(endpoint.name): \(BackupNodes.reason(response))")
            // Another node would say the same.
            if response.status != 503 { break }
        }
        throw BackupFailure(reasons.joined(separator: "; "))
    }

    private func isDirect(_ node: String) -> Bool { cluster.endpoints.contains { $0.name == node } }

    /// Orders the nodes by preference: directly reachable ones first, and among those the ones that lead the fewest
    /// groups.
    func preferred(for cut: ClusterCut) -> [String] {
        let leaderships: [String: Int] = cut.leaders.reduce(into: [:]) { $0[$1, default: 0] += 1 }
        func cost(_ name: String) -> (Int, Int, String) { (isDirect(name) ? 0 : 1, leaderships[name] ?? 0, name) }
        return cluster.nodes.map(\.id).sorted { cost($0) < cost($1) }
    }

    /// - Parameter isIncrement: includes the log that the node only holds for backups.
    func checkpoint(of node: String, _ id: UInt64, isIncrement: Bool) async -> Result<BackupPlan.Source, BadReplica> {
        do {
            // Give followers time to learn that the cut is committed.
            try await Task.sleep(for: .milliseconds(200))
            for _ in 0..<600 {
                let response = try await request("open?id=\(id)\(isIncrement ? "&held" : "")", to: node)
                if response.status == 200 {
                    guard try await cluster.status(of: node, timeout: .seconds(15)).clusterID == clusterID else {
                        throw BackupFailure("it belongs to another cluster")
                    }
                    let checkpoint = try Checkpoint(decoding: response.body)
                    return .success(BackupPlan.Source(node: node, isDirect: isDirect(node), checkpoint: checkpoint))
                }
                guard response.status == 503 else { throw BackupFailure(BackupNodes.reason(response)) }
                try await Task.sleep(for: .milliseconds(100))
            }
            throw BackupFailure("its checkpoint has taken more than a minute")
        } catch {
            return .failure(BadReplica(node: node, reason: AdminClient.explain(error)))
        }
    }

    /// Tells the nodes that their checkpoints are no longer needed.
    ///
    /// - Parameter stored: set if the backup is complete, so that the nodes need not hold the log before it.
    func close(_ id: UInt64, except needed: Set<String> = [], stored: LogHold.Kind? = nil) async {
        let target = "close?id=\(id)" + (stored.map { "&stored=\($0.rawValue)" } ?? "")
        _ = await cluster.each { node in
            if !needed.contains(node.id) { _ = try? await request(target, to: node.id) }
        }
    }

    /// Tells the cluster how a backup went. Returns false if the first node that answers could not record it.
    @discardableResult
    func report(_ outcome: BackupHistory.Outcome, seconds: Double = 0, bytes: Int = 0, reason: String = "") async
        -> Bool
    {
        var target = "report?outcome=\(outcome.rawValue)&milliseconds=\(Int(seconds * 1000))&bytes=\(bytes)"
        let brief = String(decoding: reason.utf8.prefix(BackupHistory.Run.reasonMax), as: UTF8.self)
        if !brief.isEmpty { target += "&reason=" + AdminClient.escaped(brief) }
        for endpoint in cluster.endpoints {
            guard let status = try? await request(target, to: endpoint.name).status else { continue }
            return status == 200
        }
        return true
    }

    /// Reads a file of a checkpoint and verifies its blocks. Throws `BadReplica` if the node or its file is at fault.
    ///
    /// - Returns: the entry at the part's cut, if the file has it.
    @discardableResult
    func read(
        _ file: LogFile,
        of part: BackupPlan.Part,
        _ id: UInt64,
        _ body: ([UInt8]) throws -> Void = { _ in }
    ) async throws -> Entry? {
        var verifier = GroupVerifier(part.content, partitions: cluster.configuration.cluster.partitions)
        do {
            try verifier.begin(file)
            for offset in stride(from: 0, to: file.bytes, by: BackupLimits.chunk) {
                let asked = MonotonicClock.now()
                let bytes = try await chunk(of: file, at: offset, part, id)
                // Backpressure: pause for as long as the read took, so that a busy node gets time for its clients.
                let pause = min(MonotonicClock.now() - asked, BackupNodes.longestPause)
                try verifier.add(bytes)
                try body(bytes)
                try await Task.sleep(for: .nanoseconds(pause.nanoseconds))
            }
            try verifier.endFile()
        } catch let damage as BackupDamage {
            throw BadReplica(node: part.node, file: (part.content.cut.group, file.name), reason: "\(damage)")
        }
        return verifier.lastEntry
    }

    private func chunk(of file: LogFile, at offset: Int, _ part: BackupPlan.Part, _ id: UInt64) async throws -> [UInt8]
    {
        let group = part.content.cut.group
        let target =
            "read?id=\(id)&group=\(group.rawValue)&incarnation=\(part.content.incarnation)&file=\(file.name)"
            + "&offset=\(offset)"
        var failure = BadReplica(node: part.node, reason: "")
        for _ in 0..<3 {
            do {
                let response = try await request(target, "GET", to: part.node)
                let isRead = response.status == 200
                if isRead, response.body.count == min(BackupLimits.chunk, file.bytes - offset) { return response.body }
                failure.file = isRead || response.status == 500 ? (group, file.name) : nil
                failure.reason = isRead ? "\(file.name) of \(group) has the wrong size" : BackupNodes.reason(response)
            } catch {
                failure = BadReplica(node: part.node, reason: AdminClient.explain(error))
            }
            try await Task.sleep(for: .milliseconds(200))
        }
        throw failure
    }
}

extension BackupSite {
    init(_ configuration: ClusterConfiguration) {
        self.init(addresses: configuration.nodes.map { "\($0.host) \($0.meshPort) \($0.gatewayPort)" })
    }
}
