import AdminClient
import ClusterConfiguration
import CommandKit
import Glibc
import Locks
import Logging
import Node
import NodeSettings

/// The node of `vencejo dev`, which runs in the command's process.
struct DevNode: Sendable {
    private static let patience = Duration.seconds(30)

    let admin: AdminClient
    private let service: Task<Void, any Error>
    /// Yields when the node listens, and ends when it has stopped.
    private let events: AsyncStream<Void>

    /// - Parameter reload: composes the configuration again, for `vencejo reload`.
    /// - Parameter didReload: receives the result once the node has accepted it, and before the reload is answered.
    init(
        _ configuration: ClusterConfiguration,
        _ supervision: Supervision,
        reload: @escaping @Sendable () throws -> DevPlan.Result,
        didReload: @escaping @Sendable (DevPlan.Result) -> Void
    ) {
        let own = configuration.nodes[0]
        let (events, continuation) = AsyncStream.makeStream(of: Void.self)
        var supervision = supervision
        supervision.handlesSignals = true
        supervision.reportsWarnings = true
        supervision.onUp = { continuation.yield() }
        let (live, logger) = (LiveSettings(configuration), Logger(label: own.id))
        // Reloads run one at a time, so the one that is being prepared has loaded last.
        let loaded = Lock<DevPlan.Result?>(nil)
        let reloading = ConfigurationReload(of: own.id, live, logger) {
            let composed = try reload()
            loaded.withLock { $0 = composed }
            return composed.configuration
        }
        live.follow { _, _ in
            let composed = loaded.withLock { $0 }
            return { if let composed { didReload(composed) } }
        }
        self.events = events
        admin = AdminClient(host: own.host, port: own.adminPort, password: configuration.admin.password)
        service = Task { [supervision] in
            defer { continuation.finish() }
            try await NodeService.run(
                configuration: configuration,
                node: own.id,
                live: live,
                reload: reloading,
                supervision: supervision,
                logger: logger
            )
        }
    }

    /// Returns true once every partition takes writes, and false if the node has stopped instead.
    func becomesReady() async throws -> Bool {
        var events = events.makeAsyncIterator()
        guard await events.next() != nil else { return false }
        let deadline = ContinuousClock.now + DevNode.patience
        while let reason = await admin.unreadiness() {
            if service.isCancelled { return false }
            guard ContinuousClock.now < deadline else { throw DevFailure("the node does not get ready: \(reason)") }
            try await Task.sleep(for: .milliseconds(5))
        }
        return !service.isCancelled
    }

    func stop() { service.cancel() }

    /// Returns when the node has stopped, or throws why it could not start.
    func stopped() async throws {
        do { try await service.value } catch is CancellationError {}
    }
}
