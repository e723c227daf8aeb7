import Admin
import CPosixShims
import ClusterConfiguration
import EventLoops
import Gateway
import Logging
import NodeAccess
import NodeData
import NodeKit
import NodeLimits
import NodeMonitoring
import NodeSettings
import Primitives

/// Runs a node from start to stop.
package enum NodeService {
    /// Runs the node `name` of `configuration` until it is stopped by SIGTERM, by SIGINT, by the cancellation of the
    /// task or by its removal from the cluster. It then drains the node (`NodeDrain`) and stops its parts in order
    /// (`RunningParts`). A second signal exits immediately.
    ///
    /// - Parameter join: Gossip addresses ("host:port") of a cluster to join. If empty, the node forms a new cluster
    ///   with the other nodes of `configuration`, unless it already belongs to one.
    /// - Parameter live: Applies changes of the configuration while the node runs.
    /// - Parameter reload: Lets operators reload the node through its admin port.
    /// - Parameter isBackupViewer: See `NodeSetup.isBackupViewer`.
    package static func run(
        configuration: ClusterConfiguration,
        node name: String,
        join: [String] = [],
        live: LiveSettings,
        reload: ConfigurationReload? = nil,
        isBackupViewer: Bool = false,
        demo: ChatDemo? = nil,
        supervision: Supervision = Supervision(),
        logger: Logger
    ) async throws {
        guard let own = configuration.node(id: name) else {
            throw NodeError.unknownNode(name, known: configuration.nodes.map(\.id))
        }
        try configuration.prepareHTTPClients(logger)
        let setup = try NodeSetup(
            configuration,
            own: own,
            addresses: try await OwnAddresses(resolving: own, configuration, join: join, logger),
            join: join,
            live: live,
            reload: reload,
            isBackupViewer: isBackupViewer,
            demo: demo,
            supervision: supervision,
            logger: logger
        )
        defer { for log in setup.audit.all { log.flush() } }
        live.add([]) { [log = setup.audit.commands] _ in
            { log?.write(AuditLog.Entry(.command, what: "reload \(configuration.path)", client: "")) }
        }
        while try await live.scoped({ try await runParts(setup) }) == .found { setup.grantFounding() }
        logger.notice("node has stopped", metadata: ["node": "\(name)"])
    }

    /// What a node does after its parts have stopped.
    private enum Sequel { case exit, found }

    private static func runParts(_ setup: NodeSetup) async throws -> Sequel {
        var parts = RunningParts()
        do {
            let sequel = try await serve(setup, &parts)
            await parts.stop()
            return sequel
        } catch {
            await parts.stop()
            throw error
        }
    }

    /// Starts the parts of a node, and returns when it has been asked to stop and its clients have gone.
    private static func serve(_ setup: NodeSetup, _ parts: inout RunningParts) async throws -> Sequel {
        let backplane =
            setup.configuration.mode == .redis
            ? try await startRedisMode(setup, &parts) : try await startCluster(setup, &parts)
        try await setup.tokens?.fetchFirst(setup.live, backplane.edges.first?.shard, setup.logger)
        await backplane.awaitCluster?()
        let listeners = try await ClientListeners.open(setup, backplane)
        parts.add(.listeners) { await listeners.stop() }
        let conditions = ConditionWatch()
        let admin = try await NodeAdmin.start(setup, backplane, listeners.drain, conditions)
        parts.add(.admin) { await admin.stop() }

        setup.logger.notice("node is up", metadata: metadata(setup, backplane, listeners))
        Systemd.reportUp()
        setup.supervision.onUp()
        let diagnostics = Task { await backplane.diagnostics.run() }
        let memory = Task { try await SpareMemory.release(backplane.log) { conditions.memorySlack } }
        let keys = Task { try await setup.tokens?.follow(setup.live, backplane.edges.first?.shard, setup.logger) }
        let certificates = Task { try await setup.certificates?.follow(setup.live, setup.logger) }
        let meshCertificates = Task { try await setup.meshCertificates?.follow(setup.live, setup.logger) }
        let expiries = Task { try await setup.warnOfExpiry() }
        let region = Task { try await backplane.region?.run(listeners.drain) }
        defer {
            diagnostics.cancel()
            memory.cancel()
            keys.cancel()
            certificates.cancel()
            meshCertificates.cancel()
            expiries.cancel()
            region.cancel()
        }
        await backplane.stopRequest.requested()
        setup.logger.notice("node is stopping", metadata: ["node": "\(setup.own.id)"])
        let sequel: Sequel = backplane.founding?.isGranted == true ? .found : .exit
        // systemd never takes this back: it kills a process that is still there after its stop timeout.
        if sequel == .exit { Systemd.reportStopping() }
        await listeners.drain.finish { await listeners.stopAccepting() }
        await backplane.diagnostics.finish()
        return sequel
    }

    private static func metadata(
        _ setup: NodeSetup,
        _ backplane: NodeBackplane,
        _ listeners: ClientListeners
    ) -> Logger.Metadata {
        var metadata: Logger.Metadata = [
            "node": "\(setup.own.id)", "mode": "\(setup.configuration.mode.rawValue)",
            "gateway": "\(hostAndPort(setup.own.host, listeners.port))", "shards": "\(backplane.edges.count)",
            "ms": "\((MonotonicClock.now() - setup.started).milliseconds)",
        ]
        if let identity = backplane.identity { metadata["id"] = "\(identity.text)" }
        return metadata
    }
}
