import FoundationEssentials
import JSON

/// What a node reports about Redis: the objects that the Python class `RedisWebSocketManager` gives to existing
/// monitors, with the same keys, and the state of the connections.
package struct RedisReport: Codable, Sendable {
    /// The result of `RedisWebSocketManager.get_status`.
    package struct Status: Codable, Sendable, Equatable {
        package struct Configuration: Codable, Sendable, Equatable {
            package var enabled: Bool
            package var pubSubEnabled: Bool
            /// `configured` or `not configured`. The URL itself may contain a password.
            package var url: String

            enum CodingKeys: String, CodingKey {
                case enabled = "REDIS_ENABLED"
                case pubSubEnabled = "REDIS_PUBSUB_ENABLED"
                case url = "REDIS_URL"
            }
        }

        package var isEnabled: Bool
        package var localConnections: Int
        package var isFallback: Bool
        package var configuration: Configuration

        enum CodingKeys: String, CodingKey {
            case isEnabled = "redis_enabled"
            case localConnections = "local_connections"
            case isFallback = "fallback_mode"
            case configuration
        }

        package init(isEnabled: Bool, isPubSubEnabled: Bool, localConnections: Int, isFallback: Bool) {
            self.isEnabled = isEnabled
            self.localConnections = localConnections
            self.isFallback = isFallback
            configuration = Configuration(
                enabled: isEnabled,
                pubSubEnabled: isPubSubEnabled,
                url: isEnabled ? "configured" : "not configured"
            )
        }
    }

    /// The result of `RedisWebSocketManager.get_redis_stats`: five fields of INFO, or only a status.
    package struct Stats: Codable, Sendable, Equatable {
        package var status: String?
        package var connectedClients: Int?
        package var usedMemory: String?
        package var pubSubChannels: Int?
        package var pubSubPatterns: Int?
        package var totalCommandsProcessed: Int?

        enum CodingKeys: String, CodingKey {
            case status
            case connectedClients = "connected_clients"
            case usedMemory = "used_memory"
            case pubSubChannels = "pubsub_channels"
            case pubSubPatterns = "pubsub_patterns"
            case totalCommandsProcessed = "total_commands_processed"
        }

        package static let disabled = Stats(status: "disabled")
        /// Redis does not answer. `Link.reason` says why.
        package static let unavailable = Stats(status: "unavailable")

        private init(status: String) { self.status = status }

        /// Reads the fields of INFO.
        package init(info: [String: String]) {
            connectedClients = info["connected_clients"].flatMap { Int($0) } ?? 0
            usedMemory = info["used_memory_human"] ?? ""
            pubSubChannels = info["pubsub_channels"].flatMap { Int($0) } ?? 0
            pubSubPatterns = info["pubsub_patterns"].flatMap { Int($0) } ?? 0
            totalCommandsProcessed = info["total_commands_processed"].flatMap { Int($0) } ?? 0
        }
    }

    /// The state of the connections to Redis.
    package struct Link: Codable, Sendable {
        package var isUp: Bool
        /// `closed`, `open` or `half-open`.
        package var breaker: String
        package var breakerOpenings: UInt64
        package var attempts: UInt64
        /// Why Redis is not reachable. Empty if it is.
        package var reason: String
        /// The number of open connections of each kind.
        package var connections: [String: Int]
        /// The round-trip time of a PING on a connection of the pool.
        package var pingMicroseconds: UInt64?
        /// The time from publishing a probe to receiving it.
        package var publishToReceiveMicroseconds: UInt64?
        package var failovers: UInt64

        package init(
            isUp: Bool,
            breaker: String,
            breakerOpenings: UInt64,
            attempts: UInt64,
            reason: String,
            connections: [String: Int],
            pingMicroseconds: UInt64?,
            publishToReceiveMicroseconds: UInt64?,
            failovers: UInt64
        ) {
            self.isUp = isUp
            self.breaker = breaker
            self.breakerOpenings = breakerOpenings
            self.attempts = attempts
            self.reason = reason
            self.connections = connections
            self.pingMicroseconds = pingMicroseconds
            self.publishToReceiveMicroseconds = publishToReceiveMicroseconds
            self.failovers = failovers
        }
    }

    /// A master of a Redis Cluster, or one of several independent servers.
    package struct Master: Codable, Sendable {
        package var address: String
        /// How many of the 16,384 hash slots it serves.
        package var slots: Int
        package var isUp: Bool
        /// Why it is not reachable. Empty if it is.
        package var reason: String

        package init(address: String, slots: Int, isUp: Bool, reason: String) {
            self.address = address
            self.slots = slots
            self.isUp = isUp
            self.reason = reason
        }
    }

    package var status: Status
    package var stats: Stats
    /// Nil if Redis is not used.
    package var link: Link?
    /// Nil with a single master, and until a cluster's slot map is known.
    package var masters: [Master]?

    package init(status: Status, stats: Stats, link: Link? = nil, masters: [Master]? = nil) {
        self.masters = masters
        self.status = status
        self.stats = stats
        self.link = link
    }
}

extension AdminRoutes {
    /// The answer to `/health/redis` if Redis answers.
    package static let redisHealthy = #"{"status":"healthy"}"#

    /// The answer to `/health/redis` if Redis does not answer.
    package static func redisUnhealthy(_ error: String) -> String {
        #"{"status":"unhealthy","error":\#(json: error),"fallback_mode":true}"#
    }
}
