import Admin
import ClusterConfiguration
import EventLoops
import Gateway
import NIOCore
import NodeMonitoring
import NodeSettings
import PeerProtocol
import Primitives
import Sessions

/// Answers an operator's `POST /reload`.
struct ReloadRequest: Sendable {
    /// How long the answer waits for the cluster to agree on changed `SharedSettings`, such as namespaces, which take
    /// effect only with a majority. `vencejo reload` asks all nodes at once, so they usually agree within a moment.
    private static let agreementTimeout = Interval.seconds(3)

    let reload: ConfigurationReload
    let setup: NodeSetup
    let backplane: NodeBackplane

    func answer(isDryRun: Bool) async -> ReloadReport {
        guard !isDryRun else { return await preview() }
        var report = reload.run()
        guard report.error == nil else { return report }
        // Waits until every shard has the new settings. The reload has queued them on each shard's event loop, so they
        // are applied before this empty task runs.
        for edge in backplane.edges { _ = try? await edge.shard.loop.submit {}.get() }
        guard let agreement = backplane.agreement else { return report }
        let deadline = MonotonicClock.now() + ReloadRequest.agreementTimeout
        while agreement.awaitsMajority, MonotonicClock.now() < deadline, !Task.isCancelled {
            try? await Task.sleep(for: .milliseconds(20))
        }
        report.waitingForMajority = agreement.awaitingMajority(of: agreement.own)
        return report
    }

    /// The dry run: reports what a reload would do, including how many clients would lose access and which data would
    /// be lost.
    private func preview() async -> ReloadReport {
        var (report, running) = reload.dryRun()
        guard let running else { return report }
        let gateway = GatewayConfiguration(running, setup, setup.quotas(under: running))
        var losses = 0
        for edge in backplane.edges {
            losses +=
                (try? await edge.shard.loop.submit { edge.gateway.edge.countClientsLosingAccess(under: gateway) }.get())
                ?? 0
        }
        let shared = SharedSettings(running)
        report.clientsLosingRooms = losses
        if running.cluster.mode != .standalone {
            report.waitingForMajority = backplane.agreement?.awaitingMajority(of: shared) ?? []
        }
        report.losses = ReloadLosses(from: setup.live.running, agreed: backplane.agreement?.agreed, to: running).lines
        return report
    }
}
