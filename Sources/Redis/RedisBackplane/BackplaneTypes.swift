import Hubs
import Primitives
import RESP
import Rooms

/// The settings of the backplane.
package struct BackplaneSettings: Sendable {
    /// The name of this node, and the names of the other nodes of the deployment.
    package var node = "n1"
    package var peers: [String] = []
    /// The database number, which Pub/Sub ignores. It tells this deployment from others with the same prefix.
    /// With independent servers, `/` and their fingerprint follow.
    package var deployment = "0"
    package var topology = RedisTopology.single
    /// The prefix of channels and keys.
    package var prefix = "chat_system"
    /// The room for broadcasts. Its channel is `prefix` itself.
    package var broadcastRoom = "ws_broadcast"
    package var namespaces = NamespaceTable([])
    /// Subscribe to all rooms with one pattern. If false, subscribe to the channel of each room with subscribers here.
    package var usesPattern = true
    package var retryOnTimeout = true
    /// The number of retries before the fallback to local delivery.
    package var retryAttempts = 3
    package var socketTimeout = Interval.seconds(5)
    package var retryBase = Interval.milliseconds(100)
    package var retryCeiling = Interval.seconds(30)
    /// The time between two publish-to-receive probes.
    package var probeInterval = Interval.seconds(5)
    /// The number of dedicated connections that read streams.
    package var readers = 1
    package var readCount = 256
    package var readBlock = Interval.seconds(5)
    /// The number of replicas that must have an entry before it is acknowledged (WAIT). 0 only requires the master.
    package var waitReplicas = 0
    package var waitTimeout = Interval.seconds(1)
    package var idempotencyWindow = Interval.seconds(300)
    /// The maximum number of unanswered publishes to streams.
    package var pendingPublishes = 65_536
    package var queueCount = 65_536
    package var queueBytes = 32 << 20
    package var window = 4096
    package var historyLimit = 300
    package var rooms = 100_000
    package var seed: UInt64 = 1

    package init() {}

    func stores(_ room: RoomName) -> Bool { namespaces.deliveryClass(of: room).isLogged }
}

/// A connection that only the backplane uses.
package enum BackplaneConnection: Hashable, Sendable {
    /// For all publishes, pipelined.
    case publisher
    case subscriber
    /// For appends that wait for replicas, because WAIT blocks its connection.
    case writer
    /// For blocking reads of streams.
    case reader(Int)
}

/// Work for the caller, in order.
package enum BackplaneDirective: Sendable {
    /// Establish the dedicated connections, then call `onConnected` or `onLinkLost`.
    case connect
    /// Close them, then call `onLinkLost`.
    case disconnect(String)
    /// Send a command on a dedicated connection. The replies arrive in order through `onReply`. `extraTimeout` is added
    /// to the usual timeout.
    case send(BackplaneConnection, RESPCommand, extraTimeout: Interval)
    /// Send commands on any connection of the pool. `onPoolReply` gets one value per command.
    case pool(UInt64, [RESPCommand])
    /// Like `pool`, but `onTransaction` returns further commands for the same connection, and `onPoolReply` gets their
    /// answers.
    case transact(UInt64, [RESPCommand])
    /// Pass a message to a shard's hub.
    case hub(Int, HubMessage)
    /// Check whether the peer's gateway answers, then call `onPeerProbed`.
    case probePeer(String)
    /// Answer another node's request about client connections. Unless `isScoped`, it has arrived on the probe
    /// channel, which deployments share, and counts only if it is a client's command for its HTTP stream.
    case call([UInt8], isScoped: Bool)
    case event(BackplaneEvent)
}

/// Events for the log and the event list.
package enum BackplaneEvent: Equatable, Sendable {
    case up(attempts: UInt64)
    case lost(String)
    case fallback(String)
    case recovered
    case breaker(CircuitBreaker.State)
    /// A message was published on the channel of a stored room. It is ignored, because it is not in the stream.
    case unplaced(String)
    /// Redis has unexpectedly refused a command.
    case refused(String)
    /// With this eviction policy, Redis deletes rooms when its memory is full.
    case evicts(String)
    /// A room's stream has a new epoch, so earlier positions are no longer valid.
    case roomReset(String)
    /// This peer is up, but not registered in the same Redis.
    case foreignPeer(String)
    /// This other deployment uses the same server and prefix.
    case sharedChannels(String)
}

/// Counters since the start.
package struct BackplaneCounters: Equatable, Sendable {
    package var published: UInt64 = 0
    package var received: UInt64 = 0
    /// Messages that were passed to hubs. Each counts once, however many hubs received it.
    package var broadcasts: UInt64 = 0
    package var appended: UInt64 = 0
    package var read: UInt64 = 0
    package var localBroadcasts: UInt64 = 0
    package var retried: UInt64 = 0
    package var unplaced: UInt64 = 0
    package var resets: UInt64 = 0

    package init() {}

    package mutating func add(_ other: BackplaneCounters) {
        published += other.published
        received += other.received
        broadcasts += other.broadcasts
        appended += other.appended
        read += other.read
        localBroadcasts += other.localBroadcasts
        retried += other.retried
        unplaced += other.unplaced
        resets += other.resets
    }
}
