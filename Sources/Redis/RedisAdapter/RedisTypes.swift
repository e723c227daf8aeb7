import Primitives
import RedisBackplane
import SystemOpenSSL

/// The settings for the connections to Redis.
package struct RedisAdapterSettings: Sendable {
    package typealias Address = RedisAddress

    /// The server to use if there are no Sentinels.
    package var server = Address(host: "localhost", port: 6379)
    /// More nodes of a Redis Cluster, or the other independent servers. See `backplane.topology`.
    package var otherServers: [Address] = []
    /// Empty for the default user.
    package var user = ""
    /// Empty to send no AUTH.
    package var password = ""
    package var database = 0
    /// For servers and Sentinels. Nil for plain TCP.
    package var tls: TLSContext?
    /// A host name that certificates may be for, instead of the address of their server.
    package var tlsAlias: String?
    /// Servers that may replace `server` as the master, if there are no Sentinels.
    package var replicas: [Address] = []
    /// Sentinels that know the master. If empty, `server` or one of `replicas` is the master.
    package var sentinels: [Address] = []
    package var sentinelMaster = "mymaster"
    package var sentinelUser = ""
    package var sentinelPassword = ""
    /// Rooms use Redis. If false, only the commands of the pool do.
    package var isPubSubEnabled = true
    /// The minimum number of open connections, and the maximum number that are kept open when idle.
    package var poolMinimum = 0
    package var poolSize = 10
    /// The maximum number of connections of all kinds together.
    package var maxConnections = 50
    package var connectTimeout = Interval.seconds(5)
    /// The timeout for a command, and for waiting for a connection of the pool.
    package var socketTimeout = Interval.seconds(5)
    package var retryOnTimeout = true
    package var retryAttempts = 3
    /// The maximum number of requests that may wait for a connection of the pool.
    package var poolQueue = 4096
    /// The addresses of the other nodes' gateways, by node name.
    package var peers: [String: Address] = [:]
    package var backplane = BackplaneSettings()

    package init() {}

    /// The number of the backplane's own connections: publisher, subscriber, readers, and the writer that waits for
    /// replicas.
    var dedicated: Int {
        isPubSubEnabled ? 2 + backplane.readers + (backplane.waitReplicas > 0 ? 1 : 0) : 0
    }
}

/// The state of the adapter, for status and metrics.
package struct RedisAdapterStatus: Sendable {
    package var isUp = false
    package var isFallback = false
    package var breaker = CircuitBreaker.State.closed
    package var breakerOpenings: UInt64 = 0
    package var attempts: UInt64 = 0
    /// Why the link is not up.
    package var reason = ""
    /// The address of the master, as far as it is known.
    package var server = ""
    /// Open connections by kind: `pool`, `publisher`, `subscriber`, `reader`, `writer`, `sentinel`.
    package var connections: [String: Int] = [:]
    package var poolRequests: UInt64 = 0
    package var poolWaiting = 0
    package var poolRetries: UInt64 = 0
    package var probeLatency: Interval?
    package var switches: UInt64 = 0
    package var foreignPeers: [String] = []
    package var otherDeployments: [String] = []
    package var counters = BackplaneCounters()
    /// The state of each master, unless the topology is `single`.
    package var masters: [(slots: Int, status: RedisAdapterStatus)] = []

    package init() {}

    /// Adds the numbers of another server.
    mutating func add(_ other: RedisAdapterStatus) {
        breakerOpenings += other.breakerOpenings
        attempts += other.attempts
        connections.merge(other.connections, uniquingKeysWith: +)
        poolRequests += other.poolRequests
        poolWaiting += other.poolWaiting
        poolRetries += other.poolRetries
        counters.add(other.counters)
    }

    /// Reports the worst state among `masters` as that of the whole backplane.
    mutating func summarizeMasters() {
        let all = masters.map(\.status)
        isUp = all.allSatisfy(\.isUp)
        isFallback = all.contains(where: \.isFallback)
        breaker = all.map(\.breaker).first { $0 != .closed } ?? .closed
        reason = all.filter { !$0.isUp }.map { "\($0.server): \($0.reason)" }.joined(separator: "; ")
        server = all.map(\.server).joined(separator: ", ")
        probeLatency = all.compactMap(\.probeLatency).max()
        foreignPeers = Set(all.flatMap(\.foreignPeers)).sorted()
        otherDeployments = Set(all.flatMap(\.otherDeployments)).sorted()
    }
}
