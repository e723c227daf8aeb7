import Access
import ClientProtocol
import Hubs
import Primitives
import Rooms

/// The settings of the client edge of one shard. `Node` fills them from `[gateway]`, `[limits]`, `[auth]` and
/// `[heartbeat]`.
package struct GatewayConfiguration: Sendable {
    /// Shown to clients in the connect reply.
    package var nodeName = "vencejo"
    /// Makes the ids of unstored messages, clients and sessions unique in the cluster.
    package var node = NodeID(0)
    /// Part of the id of each connection.
    package var run = RunID(0)
    package var shard = 0
    package var version = "vencejo 0.1"

    // Admission.
    /// The maximum number of client connections of the node, including HTTP. Further ones get 503.
    package var maxConnections = 50_000
    /// The last so many of them only admit sessions with one of these roles.
    package var reservedConnections = 0
    package var reservedRoles: [String] = []
    /// With at least this many connections, new clients are sent to another node if one has capacity. 0 disables this.
    package var redirectAbove = 0
    /// The minimum time in seconds that a refused client is told to wait. The actual value is random, up to twice as
    /// much, so that clients do not all return at once.
    package var retryAfter = 5
    /// The node-wide counters for these limits and for `upgradeRate`. Nil if the shard counts on its own.
    package var nodeConnections: (any BoundedCount)?
    package var nodeRefusedConnections: (any BoundedCount)?
    package var nodeUpgrades: (any NodeBucket)?

    // Inbound.
    /// The largest inbound command in bytes. A larger one closes the connection with 1009.
    package var maxSize = 64 << 10
    /// The maximum number of unanswered requests of one connection. At this limit, reading pauses.
    package var maxQueue = 64
    package var roomNameBytes = 255
    /// Applies to the rooms that a client chooses, and separately to those that its token or a backend gives it.
    package var roomsPerConnection = 1024
    package var userLimits = UserLimits()
    package var httpHead = 16 << 10
    package var httpBody = 1 << 20
    /// The default and the largest acknowledgement window of a client.
    package var ackWindow: UInt32 = 256
    /// The maximum number of publications in one history reply.
    package var historyPage = 300

    // Outbound.
    /// The maximum number of bytes buffered per connection outside the kernel, including those that the socket has not
    /// accepted.
    package var writeLimit = 256 << 10
    /// The maximum number of messages queued per connection.
    package var writeMessages = 4096
    /// zlib's parameters for compressed publications. A client may ask for a smaller window.
    package var compressionWindowBits = 15
    package var compressionMemoryLevel = 8
    /// SO_SNDBUF of client sockets. 0 leaves it to the kernel.
    package var socketSendBuffer = 128 << 10
    /// SO_RCVBUF of client sockets. 0 leaves it to the kernel.
    package var socketReceiveBuffer = 0
    /// A connection that was not writable for this long is closed with 3008.
    package var slowTimeout = Interval.seconds(60)
    /// How long a closing connection waits for the client's close, before the socket is cut off.
    package var closeTimeout = Interval.seconds(1)

    // Time.
    /// The time from accept to the end of the HTTP head, and from the upgrade to the connect command.
    package var handshakeTimeout = Interval.seconds(10)
    /// The heartbeat of a connection without a room that requires a tighter one.
    package var pingInterval = Interval.seconds(15)
    /// The time from a ping to its pong. Together with the interval, it must be at most 30 s.
    package var pingTimeout = Interval.seconds(10)
    /// The longest time without any data from the client, including pongs. For HTTP, the longest time between two
    /// requests. Zero disables the limit.
    package var idleTimeout = Interval.seconds(300)

    // Rooms and access.
    /// The namespaces' policies. Rooms without a namespace allow everything.
    package var namespaces: [GatewayNamespace] = []
    /// Limits the WebSockets of each user and each address. Nil means unlimited.
    package var quota: (any ConnectionQuota)?
    /// Limits the publications of each user. Nil means unlimited.
    package var publishQuota: (any PublishQuota)?
    /// The rate limits per IP address. Nil means unlimited.
    package var addressQuota: (any AddressQuota)?
    /// Nil: there are no cluster-wide quotas.
    package var clusterQuota: (any ClusterQuota)?
    /// Logs why clients are refused, if set.
    package var refusalLog: (any ClientRefusalLog)?
    /// Nil: no room is audited.
    package var audit: (any RoomAudit)? { didSet { isAudited = audit != nil || denials != nil } }
    /// Records denials in all rooms, if set.
    package var denials: (any DenialAudit)? { didSet { isAudited = audit != nil || denials != nil } }
    /// One of the two is set. Testing them would copy them.
    private(set) var isAudited = false
    /// The node's rate limit for new WebSockets, which spreads out a reconnect storm. Nil means unlimited.
    package var upgradeRate: RateLimit?
    /// The room that every client with read access to it is subscribed to. Empty if there is none.
    package var broadcastRoom = "ws_broadcast"
    /// The room that receives connection lifecycle events, if any.
    package var lifecycleRoom: RoomName?
    /// The keyed rooms that only nodes write to: the lifecycle room, and mirrors of Redis keys.
    package var ownRooms: Set<RoomName> = []
    /// The keyed rooms with the dead letters of webhooks. Backends may remove rows there.
    package var deadLetterRooms: Set<RoomName> = []
    /// Whether clients without a token may connect.
    package var allowsAnonymous = true
    /// Clients may only do what a namespace, a hook or their token grants.
    package var deniesByDefault = false
    /// Verifies client tokens. Nil if token authentication is not configured.
    package var tokens: (any TokenVerifier)?
    /// The lower-case name of the header in which a trusted proxy passes the user. Empty disables it.
    package var userHeader = ""
    package var trustedProxies: [IPNetwork] = []
    /// Trusted proxies begin each connection with a `ProxyHeader`.
    package var takesProxyHeaders = false
    /// The edge has a `ClientAuthorizer`.
    package var hasAuthorizer = false
    /// The backend that decides whether an expiring connection may stay.
    package var refreshHook: HookEndpoint?
    package var forwardedHeaders = ForwardedHeaders()
    package var forwardsHeadersToRPC = false
    /// `TraceTags` pass from HTTP requests to their messages, and from messages to hooks and webhooks.
    package var passesTraces = false
    /// The edge's `HookBackends` needs a backend for each of these.
    package var hookEndpoints: Set<HookEndpoint> {
        Set(namespaces.flatMap(\.hooks.all) + [refreshHook].compactMap { $0 })
    }
    /// True if clients are authenticated in some way. Otherwise the names that they claim are taken on trust.
    package var knowsUsers: Bool { tokens != nil || !userHeader.isEmpty || hasAuthorizer }
    /// Without `knowsUsers`, a claimed name that starts with this counts as proven, so that it can own messages. Only
    /// the chat of `vencejo cluster` sets it.
    package var trustedUserPrefix: [UInt8]?
    /// WebSockets are only accepted if their request has a valid token.
    package var needsTokenAtUpgrade = false
    /// The name of the cookie that may carry the token. Empty disables it.
    package var tokenCookie: [UInt8] = []
    /// The key that backends send in `X-API-Key`, or in `Authorization` as `apikey …`. If it is empty, the server API
    /// only answers on loopback.
    package var apiKey: [UInt8] = []
    /// On loopback, the server API also answers calls without a key, as it does if it has none. For `vencejo dev`.
    package var admitsKeylessCalls = false
    /// Errors of the server API are sent with status 200, as Centrifugo does, unless a request asks for real statuses.
    package var apiErrorsInBody = false
    package var pusherApps: [PusherApp] = []
    package var base64JSON = Base64JSON.auto
    /// The web pages that may connect.
    package var origins = OriginPatterns([])
    /// A GET without an origin must name a host whose pages `origins` allows. Browsers send no origin to a page's own
    /// host, and a foreign site can point its name at this machine (DNS rebinding). For `vencejo dev`.
    package var checksHost = false
    /// At `/streams`, a room that was never used is not found, instead of being an empty stream.
    package var hasStrictStreams = false
    /// At `/streams`, clients may append, but not change a stream in a way that makes others' appends fail.
    package var protectsStreams = false
    /// The files that the gateway serves.
    package var files: [StaticFile] = []

    package init() {}

    /// The socket's share of `writeLimit`: above this, the connection counts as not writable.
    package var highWatermark: Int { max(1024, min(64 << 10, writeLimit / 2)) }
    /// The share of `writeLimit` for the connection's own queue.
    var queueBytes: Int { max(1024, writeLimit - highWatermark) }
}
