import Primitives
import RedisBackplane
import SystemOpenSSL

/// The settings for the connections to Redis.
package struct RedisAdapterSettings: Sendable {
    /// The address of a server or a peer.
    package struct Address: Hashable, Sendable {
        package var host: String
        package var port: Int

        package init(host: String, port: Int) {
            self.host = host
            self.port = port
        }
    }

    /// The server to use if there are no Sentinels.
    package var server = Address(host: "localhost", port: 6379)
    /// Empty for the default user.
    package var user = ""
    /// Empty to send no AUTH.
    package var password = ""
    package var database = 0
    /// For servers and Sentinels. Nil for plain TCP.
    package var tls: TLSContext?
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

/// Why Redis has not executed a command.
package enum RedisError: Error, Equatable, Sendable, CustomStringConvertible {
    case connect(String)
    /// There was no answer in time. The command may have been executed.
    case timeout
    case closed(String)
    /// The server's error message during the handshake.
    case refused(String)
    /// No connection became free in time, or too many requests were waiting.
    case exhausted
    /// The command could block a connection that is shared with others.
    case blocking(String)
    /// The command was not sent, because the circuit breaker is open.
    case unavailable(String)

    package var description: String {
        switch self {
        case .connect(let reason): "cannot connect to Redis: \(reason)"
        case .timeout: "Redis did not answer in time"
        case .closed(let reason): "the connection to Redis ended: \(reason)"
        case .refused(let reason): "Redis refused: \(reason)"
        case .exhausted: "no connection to Redis became free in time"
        case .blocking(let name): "\(name) would block a shared pool connection"
        case .unavailable(let reason): "Redis is not available: \(reason)"
        }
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
    package var isCallChannelDenied = false
    package var counters = BackplaneCounters()

    package init() {}
}
