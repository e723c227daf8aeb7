import Channels
import Logging
import NIOCore
import NIOPosix
import SystemOpenSSL

/// The node's admin port: metrics, health and status over HTTP. `AdminAccess` decides who may use it.
///
/// | Route | Answer |
/// |---|---|
/// | `GET /metrics` | Prometheus text |
/// | `GET /health/live` | 200, or 503 with the reason |
/// | `GET /health/ready`, `/health/socket` | 200, or 503 with the reason |
/// | `GET /health/cluster` | as `/status`, with status 503 if the cluster is unhealthy |
/// | `GET /health/redis`, `/status` | JSON |
/// | `GET /gossip/keys`, `POST /gossip/keys` | JSON: the keyring after the request; see `GossipKeysRequest` |
/// | `POST /drain?budget=30s`, `/undrain` | JSON: the state of the drain; 400, 409 with the reason |
/// | `POST /reload?dry_run=true` | JSON: see `ReloadReport` |
/// | `POST /move?partition=3&node=n2`, `/rebalance` | JSON: what was agreed; 400, 409 with the reason |
/// | `POST /rebalance?dry-run` | JSON: what would be moved |
/// | `POST /leave?node=n2`, `/stay?node=n2`, `/forget?node=n2` | like `/move` |
/// | `POST /weight?node=n2&weight=2` | like `/move` |
/// | `POST /revoke?user=anna` | JSON: what was agreed; 400 with the reason |
/// | `POST /activate` | like `/move` |
/// | `POST /room/…?room=news` | JSON: see `RoomCall` |
/// | `/backup/…` | for `vencejo backup`: see `NodeBackup` |
/// | `/erasure/…` | for `vencejo erase`: see `ErasureCalls` |
///
/// A request to `/nodes/n2/…` is for n2. Any node accepts it and forwards it; status 502 or 504 means that this failed.
/// The header `Vencejo-Node` names the node that answered.
///
/// `HEAD` gets the answer to `GET` without the body. Other methods get 405, and other paths 404. Errors are JSON
/// objects with the key `error`. A `POST` with an `Origin` gets 403, because it comes from a web page: foreign pages in
/// an operator's browser can reach this port.
///
/// The port accepts at most 64 connections at a time, and closes them after 30 idle seconds. Request heads have at most
/// 16 KiB.
package actor AdminService {
    /// The response header with the name of the node that answered.
    package static let nodeHeader = "Vencejo-Node"
    private static let connectionsMax = 64
    private static let idleTime = TimeAmount.seconds(30)
    /// When the service stops, a client that is still reading a response is disconnected after this time.
    private static let shutdownTimeout = TimeAmount.seconds(2)

    /// TLS for the port. Local clients may always use plaintext.
    package struct Security: Sendable {
        /// For new connections.
        private let context: @Sendable () -> TLSContext
        private let isRequired: Bool

        package init(isRequired: Bool, _ context: @escaping @Sendable () -> TLSContext) {
            self.context = context
            self.isRequired = isRequired
        }

        fileprivate func handler() -> TLSHandler {
            let reason = #"{"error":"admin.tls is set: use https"}"#
            let refusal = "HTTP/1.1 403 Forbidden\r\nContent-Type: application/json\r\nConnection: close\r\n\r\n"
            return TLSHandler(accepting: context(), refusal: isRequired ? refusal + reason + "\n" : nil)
        }
    }

    /// Why the service did not start.
    package enum StartError: Error, Equatable {
        case alreadyStarted
    }

    private let host: String
    private let port: Int
    private let routes: AdminRoutes
    private let access: AdminAccess
    private let audit: AuditLog?
    private let auditsReads: Bool
    private let denials: AuditLog?
    private let security: Security?
    private let logger: Logger
    private var running: (listener: any Channel, clients: AdminClients)?

    /// If `port` is 0, the system chooses a free port.
    package init(
        host: String,
        port: Int,
        routes: AdminRoutes,
        access: AdminAccess = AdminAccess(),
        audit: AuditLog? = nil,
        auditsReads: Bool = false,
        denials: AuditLog? = nil,
        security: Security? = nil,
        logger: Logger
    ) {
        self.host = host
        self.port = port
        self.routes = routes
        self.access = access
        self.audit = audit
        self.auditsReads = auditsReads
        self.denials = denials
        self.security = security
        self.logger = logger
    }

    /// Starts to listen, and returns the port. Throws the system's error if the address cannot be bound.
    package func start() async throws -> Int {
        guard running == nil else { throw StartError.alreadyStarted }
        let handler = AdminHandler(
            dispatcher: AdminDispatcher(routes),
            access: access,
            audit: audit,
            auditsReads: auditsReads,
            denials: denials,
            logger: logger
        )
        let clients = AdminClients(limit: AdminService.connectionsMax)
        let listener = try await ServerBootstrap(group: MultiThreadedEventLoopGroup.singleton)
            .serverChannelOption(.backlog, value: 64)
            .serverChannelOption(.socketOption(.so_reuseaddr), value: 1)
            // Accepts one connection at a time, so that the limit is exact.
            .serverChannelOption(.maxMessagesPerRead, value: 1)
            .serverChannelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    try channel.pipeline.syncOperations.addHandler(AcceptLimit(clients))
                }
            }
            // Some clients, such as `nc -N`, close their sending side before they read the response.
            .childChannelOption(.allowRemoteHalfClosure, value: true)
            .childChannelInitializer { [security] channel in
                channel.eventLoop.makeCompletedFuture {
                    let pipeline = channel.pipeline.syncOperations
                    if let security { try pipeline.addHandler(security.handler()) }
                    try pipeline.addHandler(IdleStateHandler(allTimeout: AdminService.idleTime))
                    try pipeline.addHandler(AdminConnection(handler))
                }
            }
            .bind(host: host, port: port)
            .get()
        running = (listener, clients)
        logger.info("admin port is open", metadata: ["address": "\(host):\(listener.localAddress?.port ?? port)"])
        return listener.localAddress?.port ?? port
    }

    /// Stops listening and closes all connections. Returns when they are closed, after 2 seconds at the latest.
    package func stop() async {
        guard let (listener, clients) = running else { return }
        running = nil
        try? await listener.close()
        let open = clients.all
        for client in open {
            client.pipeline.fireUserInboundEventTriggered(AdminConnection.Shutdown())
            client.eventLoop.scheduleTask(in: AdminService.shutdownTimeout) { client.close(promise: nil) }
        }
        for client in open { try? await client.closeFuture.get() }
    }
}
