import Admin
import Broker
import Cluster
import ClusterConfiguration
import EventLoops
import Logging
import NodeKit
import NodeMonitoring
import Primitives
import SystemOpenSSL

/// Reports a node's part in replication between regions, and acts on changes of its cluster's role.
struct NodeRegion: Sendable {
    /// A primary may have been replaced while it was down. It gets this long to find out before it attracts clients.
    private static let startGrace = Interval.seconds(5)

    private let node: NodeRuntime
    private let started = MonotonicClock.now()

    init(_ node: NodeRuntime) { self.node = node }

    private func ask<Value: Sendable>(shard: Int, _ read: @escaping @Sendable (Broker) -> Value) async -> Value {
        await withCheckedContinuation { continuation in
            node.inboxes.post(.call { continuation.resume(returning: read($0.broker)) }, to: shard)
        }
    }

    // MARK: Reports

    /// Nil if the cluster has nothing to do with another region.
    func inspect() async -> RegionMetrics? {
        let (first, isFounded) = await ask(shard: 0) { ($0.regionStatus(), $0.placement != nil) }
        let state = first.state ?? RegionState()
        guard isFounded, node.regionCarrier != nil || state.peer != nil || state.role != .primary else { return nil }
        var report = RegionReport(role: RegionReport.Role(state.role))
        report.generation = state.generation
        report.revision = state.revision
        report.peerID = state.peer?.description
        report.peerAddress = state.peerAddress
        report.silenceMilliseconds = first.silence?.milliseconds
        report.hasSameNamespaces = first.hasSameNamespaces
        for shard in node.inboxes.indices {
            let status = shard == 0 ? first : await ask(shard: shard) { $0.regionStatus() }
            for partition in status.partitions { report.progress.add(RegionReport.Progress(partition)) }
        }
        report.progress.completeUntil = min(report.progress.completeUntil, first.recordsCompleteUntil ?? .max)
        let links = await node.regionCarrier?.inspect()
        report.problems = problems(first, links?.expiry) + (links?.statistics.problems ?? [])
        if node.tails.exists { report.diverged = ["\(node.name):\(node.tails.path)"] }
        return RegionMetrics(
            report: report,
            links: links?.statistics ?? RegionLinkStatistics(),
            expiry: links?.expiry,
            objective: node.configuration.region.lagObjective
        )
    }

    private func problems(_ status: RegionStatus, _ expiry: CertificateExpiry?) -> [String] {
        var problems = NodeWarnings.expiry(clients: nil, mesh: nil, region: expiry)
        problems += [status.problem, status.levelHold].compactMap { $0 }
        if !status.hasSameNamespaces {
            problems.append(
                "the clusters differ in [[namespace]], limits.rooms_per_partition, limits.producers_per_room or "
                    + "limits.idempotency_window: align them, and the [[pusher_app]] tables, which imply namespaces"
            )
        }
        if node.regionCarrier == nil { problems.append("region.peers is not set on \(node.name)") }
        return problems
    }

    /// A standby cannot serve reads before it has its first copy. A node judges by the partitions that it owns.
    func readiness() async -> HealthReport {
        for shard in node.inboxes.indices {
            let status = await ask(shard: shard) { $0.regionStatus() }
            guard let state = status.state, state.role == .standby else { break }
            if state.peer == nil || status.partitions.contains(where: { $0.isCopying && $0.completeUntil == 0 }) {
                return .unhealthy("this standby has no copy of the primary yet: see vencejo region status")
            }
        }
        return .healthy
    }

    /// Whether a global balancer should send clients to this cluster.
    func primaryHealth() async -> HealthReport {
        let (status, acceptsWrites) = await ask(shard: 0) { ($0.regionStatus(), $0.acceptsWrites) }
        guard acceptsWrites else { return .unhealthy("this cluster is not the primary") }
        let isUnconfirmed = node.regionCarrier != nil && status.silence == nil
        guard isUnconfirmed, MonotonicClock.now() < started + NodeRegion.startGrace else { return .healthy }
        return .unhealthy("the node has just started, and has not heard from the other region yet")
    }

    // MARK: Changes of role

    /// Runs until the task is cancelled.
    func run(_ drain: NodeDrain) async throws {
        guard let carrier = node.regionCarrier else { return }
        let certificates = Task { try await carrier.followCertificates() }
        defer { certificates.cancel() }
        var eviction = ClientEviction(delay: node.configuration.region.moveClientsAfter)
        var last = RegionStatus()
        while true {
            try await Task.sleep(for: .milliseconds(250))
            carrier.setDialling(node.mayDialRegion)
            let status = await ask(shard: 0) { $0.regionStatus() }
            noteChanges(from: last, to: status)
            last = status
            if let role = status.state?.role, eviction.isDue(role, at: MonotonicClock.now()) {
                await drain.moveClients()
            }
        }
    }

    private func noteChanges(from old: RegionStatus, to new: RegionStatus) {
        func note(_ level: Logger.Level, _ text: String) {
            node.events.append(kind: "region", text)
            node.logger.log(level: level, "\(text)")
        }
        if let problem = new.problem, problem != old.problem { note(.warning, "the clusters do not pair: \(problem)") }
        if let hold = new.levelHold, hold != old.levelHold { note(.notice, hold) }
        guard let state = new.state else { return }
        if state.peer != old.state?.peer {
            note(.notice, state.peer.map { "paired with cluster \($0)" } ?? "the standby is detached")
        }
        if state.revision != old.state?.revision {
            let role = RegionReport.Role(state.role).rawValue
            note(state.role == .fenced ? .warning : .notice, "the role is \(role), in generation \(state.generation)")
        }
    }
}

extension RegionReport.Role {
    fileprivate init(_ role: RegionState.Role) {
        self =
            switch role {
            case .primary: .primary
            case .handingOver: .handingOver
            case .standby: .standby
            case .promoting: .promoting
            case .fenced: .fenced
            }
    }
}

extension RegionReport.Progress {
    fileprivate init(_ partition: RegionStatus.Partition) {
        self.init()
        partitions = 1
        writable = partition.acceptsWrites ? 1 : 0
        copying = partition.isCopying ? 1 : 0
        lagMilliseconds = partition.lag.milliseconds
        lagBytes = partition.lagBytes
        completeUntil = partition.completeUntil
    }
}
