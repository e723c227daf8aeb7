import Access
import Primitives

/// The part of a `[[namespace]]` that the client edge enforces. The broker handles its class, priority and retention.
package struct GatewayNamespace: Sendable, Equatable {
    /// The namespace applies to rooms whose names begin with this, unless there is a longer matching prefix. Empty
    /// matches all other rooms.
    package var prefix: [UInt8]
    /// Clients without a token may subscribe and read history.
    package var anonymousSubscribe = true
    /// Clients without a token may publish.
    package var anonymousPublish = true
    /// Roles that may subscribe and read history. Empty allows every client.
    package var subscribeRoles: [String] = []
    /// Roles that may publish. Empty allows every client.
    package var publishRoles: [String] = []
    /// Roles that may use shared cursors. Empty allows every reader.
    package var sharedCursorRoles: [String] = []
    /// The settings above do not open the rooms with these prefixes.
    package var privatePrefixes: [[UInt8]] = []
    /// Publications per second and connection. 0 means unlimited.
    package var publishRate = 0
    /// The burst size of the rate limit, at least 1.
    package var publishBurst = 200
    /// `GatewayConfiguration.clusterQuota` limits the connections in these rooms.
    package var hasConnectionQuota = false
    /// The largest payload of a publication in bytes. 0 means that only the general limit applies.
    package var maxMessageSize = 0
    /// `GatewayConfiguration.audit` records who uses the rooms.
    package var isAudited = false
    /// The rooms have the highest priority.
    package var isCritical = false
    /// Compress publications for connections that support it (permessage-deflate).
    package var compression = false
    /// Send deltas to the subscriptions that offer to decode them.
    package var hasDeltas = false
    /// The heartbeat of connections that subscribe to these rooms, if it is tighter than their own.
    package var heartbeat: Heartbeat?
    package var presence = PresenceRules()
    /// Nil: a consumer gets a message again only when it subscribes again.
    package var redelivery: RedeliveryRules?
    /// Nil unless the rooms are tables.
    package var table: TableRules?
    /// Joins and leaves are reported to the lifecycle room.
    package var reportsMembers = false
    /// Delivery statistics are kept for each room.
    package var countsDeliveries = false
    /// Messages can be changed.
    package var isEditable = false
    package var keepsReadMarkers = false
    /// Clients may follow and list the rooms under a prefix.
    package var allowsPrefixes = false
    package var hooks = RoomHooks()
    package var recovery = RecoveryMode.stream

    package init(prefix: [UInt8] = []) { self.prefix = prefix }

    /// - Parameter deniesByDefault: empty lists of roles allow nobody instead.
    package func accessRules(knowsUsers: Bool, deniesByDefault: Bool) -> AccessRules {
        AccessRules(
            anonymousSubscribe: anonymousSubscribe,
            anonymousPublish: anonymousPublish,
            subscribeRoles: subscribeRoles,
            publishRoles: publishRoles,
            sharedCursorRoles: sharedCursorRoles,
            knowsUsers: knowsUsers,
            deniesByDefault: deniesByDefault,
            privatePrefixes: privatePrefixes,
            hasSubscribeHook: hooks.subscribe != nil,
            hasPublishHook: hooks.publish != nil
        )
    }
}

/// What a subscriber receives of the messages that were published before it subscribed.
package enum RecoveryMode: Sendable {
    /// All that it has missed, if it asks for recovery.
    case stream
    /// The latest one, if it asks for recovery.
    case cache
    /// The latest one, even if it does not ask.
    case automaticCache
}

/// The rules of keyed rooms.
package struct TableRules: Sendable, Equatable {
    /// Who chooses the key when a client publishes.
    package enum ClientKey: Sendable {
        case any
        /// The id of the connection. The key is removed when the connection leaves the room.
        case client
        case user
    }

    /// Milliseconds after which a key is removed unless its publisher says otherwise. 0 means never.
    package var timeToLive: UInt64
    /// 0 means unlimited.
    package var keysMax: Int
    package var clientKey: ClientKey
    /// A subscriber that is behind skips changes that later ones have replaced.
    package var coalesces: Bool

    package init(timeToLive: UInt64 = 0, keysMax: Int = 0, clientKey: ClientKey = .any, coalesces: Bool = false) {
        self.timeToLive = timeToLive
        self.keysMax = keysMax
        self.clientKey = clientKey
        self.coalesces = coalesces
    }
}

/// The presence settings of a namespace.
package struct PresenceRules: Sendable, Equatable {
    /// Presence queries are enabled.
    package var answers: Bool
    /// Join and leave events are sent to subscribers that request them.
    package var announces: Bool
    /// They are also sent to subscribers that do not.
    package var announcesToAll: Bool
    /// The size limit of a member's presence data.
    package var dataBytes: Int32

    package init(answers: Bool = false, announces: Bool = false, announcesToAll: Bool = false, dataBytes: Int = 0) {
        self.answers = answers
        self.announces = announces
        self.announcesToAll = announcesToAll
        self.dataBytes = Int32(clamping: dataBytes)
    }

    var hasMembers: Bool { answers || announces }
}

/// How often a connection is pinged, and how long its pong may take.
package struct Heartbeat: Sendable, Hashable {
    package var pingInterval: Interval
    /// The time from a ping to its pong.
    package var pingTimeout: Interval

    package init(pingInterval: Interval, pingTimeout: Interval) {
        self.pingInterval = pingInterval
        self.pingTimeout = pingTimeout
    }

    /// Returns true if this heartbeat detects a dead connection sooner.
    func isTighter(than other: Heartbeat) -> Bool {
        pingInterval.nanoseconds &+ pingTimeout.nanoseconds
            < other.pingInterval.nanoseconds &+ other.pingTimeout.nanoseconds
    }
}
