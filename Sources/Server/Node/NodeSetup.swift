import Admin
import Broker
import CPosixShims
import ClusterConfiguration
import EventLoops
import Gateway
import Locks
import Logging
import NIOCore
import NodeAccess
import NodeKit
import NodeLimits
import NodeMonitoring
import NodeSettings
import Primitives
import Synchronization
import SystemOpenSSL

/// The parameters of a node's start, which all its parts share. It is a class because each copy of the configuration
/// takes kilobytes of code, which the compiler would generate again for every type that holds one.
final class NodeSetup: NodeStart {
    let configuration: ClusterConfiguration
    let own: ClusterConfiguration.Node
    let addresses: OwnAddresses
    let join: [String]
    let live: LiveSettings
    let reload: ConfigurationReload?
    /// Nil if token authentication is off.
    let tokens: ClientTokens?
    /// Nil if clients cannot use TLS.
    let certificates: ClientCertificates?
    /// Nil if links between nodes do not use TLS.
    let meshCertificates: MeshCertificates?
    /// Nil if clients may have any number of connections.
    let quota: ConnectionCounts?
    /// Nil if users have no publish rate limit.
    let publishQuota: UserRates?
    /// Nil if addresses have no rate limits.
    let addressQuota: AddressRates?
    private let currentQuotas: RankedLock<ClusterQuotas>
    let refusalLog: RefusalLog
    let audit: AuditTrail
    let logger: Logger
    let isBackupViewer: Bool
    let isolation = Isolation()
    /// Nil unless `vencejo cluster` has started the node.
    let demo: ChatDemo?
    let supervision: Supervision
    private let isFoundingGranted = Atomic(false)
    let usage = NodeUsage()
    let run = RunID(UInt64.random(in: 0...UInt64.max))
    let started = MonotonicClock.now()
    let descriptorLimit = DescriptorLimit.raise().soft

    init(
        _ configuration: ClusterConfiguration,
        own: ClusterConfiguration.Node,
        addresses: OwnAddresses,
        join: [String] = [],
        live: LiveSettings,
        reload: ConfigurationReload? = nil,
        isBackupViewer: Bool = false,
        demo: ChatDemo? = nil,
        supervision: Supervision = Supervision(),
        logger: Logger
    ) throws {
        self.configuration = configuration
        self.own = own
        self.addresses = addresses
        self.join = join
        self.live = live
        self.reload = reload
        self.isBackupViewer = isBackupViewer
        self.demo = demo
        self.supervision = supervision
        self.logger = logger
        tokens = try ClientTokens(configuration, live)
        certificates = try ClientCertificates(configuration, live)
        meshCertificates = try MeshCertificates(configuration)
        quota = ConnectionCounts(configuration)
        publishQuota = UserRates(configuration)
        addressQuota = AddressRates(configuration)
        currentQuotas = RankedLock(.registry, ClusterQuotas(configuration))
        refusalLog = RefusalLog(logger)
        audit = try AuditTrail(configuration, node: own.id, logger)
    }

    /// The counts are kept even without any quota, because a reload may add one.
    var quotas: ClusterQuotas {
        get { currentQuotas.withLock { $0 } }
        set { currentQuotas.withLock { $0 = newValue } }
    }

    /// Nil if there are no cluster-wide quotas.
    var clusterQuotas: ClusterQuotas? { if case let quotas = quotas, quotas.isUsed { quotas } else { nil } }

    func quotas(under running: ClusterConfiguration) -> ClusterQuotas { ClusterQuotas(running, after: quotas) }

    var mayFoundCluster: Bool { isFoundingGranted.load(ordering: .acquiring) }

    func grantFounding() { isFoundingGranted.store(true, ordering: .releasing) }

    /// The address on which the node listens, except for its admin port.
    var host: String { addresses.listening }

    /// The certificates in use that are about to expire.
    var expiryWarnings: [String] {
        NodeWarnings.expiry(clients: certificates?.tls.current.expiry, mesh: meshCertificates?.current.expiry)
    }

    /// The time until the first of the certificates for clients and for the mesh expires. Nil without any.
    var certificateSecondsLeft: Int64? {
        let expiries: [CertificateExpiry?] = [certificates?.tls.current.expiry, meshCertificates?.current.expiry]
        return expiries.compactMap { $0?.secondsLeft }.min()
    }

    /// Writes `expiryWarnings` to the log once a day.
    func warnOfExpiry() async throws {
        while true {
            for warning in expiryWarnings { logger.warning("\(warning)") }
            try await Task.sleep(for: .seconds(86_400))
        }
    }

    /// Starts the node's event loops.
    func makeLoops() -> Shards {
        let usable = min(System.coreCount, CPULimit.processors() ?? .max)
        var threads = configuration.threads(for: own, cores: System.coreCount)
        if configuration.cluster.threads == .automatic { threads = min(threads, usable) }
        if case let most = ClusterConfiguration.ThreadCount.max, threads > most {
            logger.notice("the node runs \(most) shards, which is the maximum, on \(threads) processors")
            threads = most
        }
        vencejo_bound_heap(Int32(threads + 2))
        return Shards(
            count: threads,
            uring: configuration.cluster.ioUring ? .whereFaster : .never,
            // If the process has a CPU limit, polling would use it up, and all threads would have to wait. With one
            // processor, they would wait for the polling thread.
            pollsIfBusy: configuration.cluster.busyPolling && usable > 1 && !CPULimit.isSet()
        )
    }
}
