import Access
import Admin
import BackupEngine
import Broker
import ClusterConfiguration
import Erasure
import EventLoops
import Gateway
import Locks
import Logging
import NodeAccess
import NodeKit
import NodeLimits
import NodeMonitoring
import PeerProtocol
import Primitives

/// Answers operators' requests, which come through the node's admin port or from another node.
struct NodeAdmin: Sendable {
    /// Nil if the node has no admin port.
    private let service: AdminService?
    /// They evaluate the conditions, judge the outcomes of requests and finish erasures. None while the node waits.
    private let tasks: [Task<Void, Never>]

    static func start(_ setup: NodeSetup, _ backplane: NodeBackplane, _ drain: NodeDrain, _ conditions: ConditionWatch)
        async throws -> NodeAdmin
    {
        let monitor = NodeMonitor(setup, backplane, drain)
        let routes = routes(setup, backplane, drain, monitor, conditions)
        try await GatewayReadiness.open(backplane.edges) { await routes.ready(ReadinessPolicy()).isHealthy }
        let service = try await open(setup, routes, revocations: backplane.revocations)
        let watch = Task { await conditions.run(monitor, backplane.events, setup.logger) }
        let judge = Task { await monitor.watch() }
        let dispatcher = AdminDispatcher(routes)
        backplane.relay?.open(dispatcher)
        let finisher = Task<Void, Never> { await backplane.erasure?.finish(using: dispatcher) }
        return NodeAdmin(service: service, tasks: [watch, judge, finisher])
    }

    /// Opens the port of a node that waits for others and has no brokers yet.
    static func startWaiting(
        _ setup: NodeSetup,
        _ records: ClusterRecords,
        reason: @escaping @Sendable () async -> String
    ) async throws -> NodeAdmin {
        let revocations = Revocations(records.revocations, at: WallClock.now())
        let routes = AdminRoutes(node: setup.own.id, waitingBecause: reason)
        return NodeAdmin(service: try await open(setup, routes) { revocations }, tasks: [])
    }

    private static func routes(
        _ setup: NodeSetup,
        _ backplane: NodeBackplane,
        _ drain: NodeDrain,
        _ monitor: NodeMonitor,
        _ conditions: ConditionWatch
    ) -> AdminRoutes {
        let report = backplane.report
        let gossip = backplane.gossip
        let sessions = backplane.sessions
        @Sendable func currentStatus() async -> StatusReport {
            await monitor.status(conditions: conditions.active)
        }
        var routes = AdminRoutes(
            node: setup.own.id,
            metrics: { await monitor.snapshot().text },
            live: { report.live() },
            ready: { policy in
                if let copy = await backplane.region?.readiness(), !copy.isHealthy { return copy }
                let health = await monitor.readiness(policy)
                if health.isHealthy { await drain.notePassedCheck() }
                return health
            },
            cluster: {
                let status = await currentStatus()
                return (status.health?.healthy ?? true, status.json())
            },
            redis: backplane.redisHealth,
            status: { await currentStatus().json() },
            drain: { await drain.begin(budget: $0) },
            undrain: { await drain.cancel() }
        )
        routes.primary = { await backplane.region?.primaryHealth() ?? .healthy }
        routes.socket = { await monitor.socketHealth() }
        routes.diagnostics = { await backplane.diagnostics.answer($0) }
        routes.explain = { await AccessQuery.answer($0, token: $1, setup) }
        routes.history = { conditions.history }
        let rooms = OperatorRooms(setup: setup, backplane: backplane)
        routes.roomCall = { await rooms.answer($0) }
        routes.consumers = { await rooms.answerPeer($0) }
        routes.control = backplane.command
        if let request = setup.reload.map({ ReloadRequest(reload: $0, setup: setup, backplane: backplane) }) {
            routes.reload = { await request.answer(isDryRun: $0) }
        }
        if let backup = backplane.backup {
            routes.backup = { await backup.answer($0, $1) }
            routes.rooms = { await backup.rooms.answer($0) }
        }
        if let erasure = backplane.erasure { routes.erasure = { await erasure.calls.answer($0, $1) } }
        routes.takeover = backplane.takeover
        routes.quotas = { user in
            var report = monitor.quotas()
            report.quotas += setup.clusterQuotas?.users(named: user) ?? []
            return report
        }
        routes.clients = { await sessions.answerOperator(disconnects: $0, $1) }
        routes.sessions = { await sessions.answerPeer($0, $1, withRoundTrips: $2) }
        if let gossip { routes.gossipKeys = { await gossip.keys($0) } }
        if let relay = backplane.relay { routes.pass = { await relay.pass($1, to: $0) } }
        return routes
    }

    private static func open(
        _ setup: NodeSetup,
        _ routes: AdminRoutes,
        revocations: @escaping @Sendable () -> Revocations?
    ) async throws -> AdminService? {
        let host = setup.configuration.admin.host
        let port = setup.own.adminPort
        guard port != 0 else { return nil }
        let admin = setup.configuration.admin
        let access = AdminAccess(
            password: admin.password.text,
            readPassword: admin.readPassword.text,
            operators: admin.hasRoles
                ? AdminAccess.Operators(
                    setup.tokens?.keys,
                    readRoles: admin.readRoles,
                    operateRoles: admin.operateRoles,
                    ownRoles: admin.ownRoles
                ) { revocations() } : nil,
            messageReaders: admin.messageReaders,
            messagePublishers: admin.messagePublishers
        )
        var routes = routes
        routes.consoleFile = { AssetFiles.console(at: $0) }
        let service = AdminService(
            host: host,
            port: port,
            routes: routes,
            access: access,
            audit: setup.audit.commands,
            auditsReads: admin.auditsReads,
            denials: setup.audit.denials,
            security: setup.certificates.map { certificates in
                AdminService.Security(isRequired: admin.needsTLS) { certificates.tls.current }
            },
            logger: setup.logger
        )
        do {
            _ = try await service.start()
        } catch {
            throw NodeError.listen(what: "the admin port", host: host, port: port, reason: NodeError.reason(error))
        }
        return service
    }

    /// Closes the port.
    func stop() async {
        for task in tasks { task.cancel() }
        for task in tasks { await task.value }
        await service?.stop()
    }
}
