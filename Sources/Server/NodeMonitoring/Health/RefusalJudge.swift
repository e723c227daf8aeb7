import Access
import RESPServer
import Sessions

/// Judges whether a node turns away the clients that it should serve.
///
/// Strangers can cause any number of refusals, and a node with long-lived clients sees few good handshakes. A high
/// share of bad origins, credentials or handshakes, or of refusals by the connect hook, therefore only counts with a
/// second sign: this node's settings differ from those of the others, or the whole cluster has no clients.
package struct RefusalJudge {
    enum Port: Sendable { case gateway, redis }

    package enum Reason: String, CaseIterable, Sendable {
        case origin, credentials, limit
        /// The load balancer and the node disagree on the PROXY protocol.
        case proxy
        /// Requests for a WebSocket arrive without a valid handshake.
        case upgrade
        /// The connect hook answers, and says no.
        case hook
        /// A token is refused for its validity period, audience or issuer. Its signature is good, so it does not come
        /// from a stranger.
        case claims
        case redisCredentials = "redis_credentials"
        case redisLimit = "redis_limit"

        func count(_ gateway: GatewayMetrics, _ resp: RESPMetrics?) -> UInt64? {
            switch self {
            case .origin: gateway.refused(ClientRefusal.origin)
            case .credentials: gateway.refused(ClientRefusal.credentials)
            case .limit: gateway.refused(ClientRefusal.limit)
            case .proxy: gateway.proxyMismatches
            case .upgrade: gateway.invalidHandshakes
            case .hook: gateway.hooks[.connect]?.refusals
            case .claims:
                [TokenRefusal.Reason.expired, .early, .audience, .issuer].reduce(0) { $0 + gateway.refused($1) }
            case .redisCredentials: resp?.refusals[RESPRefusal.credentials.rawValue]
            case .redisLimit: resp?.refusals[RESPRefusal.limit.rawValue]
            }
        }

        /// The settings that can cause refusals for this reason, among those that nodes compare with each other.
        fileprivate var settings: [String] {
            switch self {
            case .origin: ["auth.origins"]
            case .credentials:
                ["auth.stage", "auth.token_audience", "auth.token_cookie", "auth.token_issuer", "auth.user_header"]
            case .hook: ["auth.connect_url"]
            case .limit, .proxy, .upgrade, .claims, .redisCredentials, .redisLimit: []
            }
        }
    }

    package struct Trouble: Equatable {
        package let reason: Reason
        /// The refusals for this reason, as a percentage of the recent attempts.
        let percent: UInt64
        /// The settings for this reason in which the node differs from most others.
        let differences: [String]
    }

    private static let fewRefusals: UInt64 = 5
    private static let refusalPercent: UInt64 = 90
    /// The percentage of refusals from which a limit counts as trouble. It is lower than `refusalPercent`, because a
    /// limit may hit only one tenant among many.
    private static let limitPercent: UInt64 = 20

    /// Another node with at most this many connections counts as having no clients, because the number in gossip
    /// includes plain HTTP connections.
    private static let fewConnections = 5

    /// The counts of the last `OutcomeJudge.window`.
    let recent: Outcomes
    /// The settings in which the node differs from most others.
    var differences: [String] = []
    /// Whether this node has clients.
    package var hasClients: Bool
    /// The number of connections of each other node.
    package var connectionsElsewhere: [Int] = []

    package init(recent: Outcomes, differences: [String] = [], hasClients: Bool, connectionsElsewhere: [Int] = []) {
        self.recent = recent
        self.differences = differences
        self.hasClients = hasClients
        self.connectionsElsewhere = connectionsElsewhere
    }

    private var isClusterEmpty: Bool {
        !hasClients && connectionsElsewhere.allSatisfy { $0 <= RefusalJudge.fewConnections }
    }

    package var troubles: [Trouble] { Reason.allCases.compactMap(trouble) }

    private func trouble(_ reason: Reason) -> Trouble? {
        var refused = recent[.turnedAway(reason)]
        if reason == .credentials {
            // Leave out wrong API keys, tokens and claims, which are reported separately.
            refused -= min(refused, recent[.refused(.apiKey)] + recent[.refused(.token)] + recent[.turnedAway(.claims)])
        }
        guard refused >= RefusalJudge.fewRefusals else { return nil }
        // `admitted(.redis)` counts every connection, so it already includes the refused ones.
        let attempts =
            switch reason {
            case .redisCredentials, .redisLimit: max(refused, recent[.admitted(.redis)])
            case .claims: refused + recent[.accepted(.token)]
            case .origin, .credentials, .limit, .proxy, .upgrade, .hook: refused + recent[.admitted(.gateway)]
            }
        let threshold =
            reason == .limit || reason == .redisLimit ? RefusalJudge.limitPercent : RefusalJudge.refusalPercent
        let differing = reason.settings.filter(differences.contains)
        let needsSecondSign = reason == .upgrade || !reason.settings.isEmpty
        guard refused * 100 >= attempts * threshold, !needsSecondSign || !differing.isEmpty || isClusterEmpty
        else { return nil }
        return Trouble(reason: reason, percent: refused * 100 / attempts, differences: differing)
    }
}
