import Access
import ClientProtocol
import Primitives
import Rooms

/// Authenticates the clients of all protocols, by token or through an authorizer, and enforces revocations.
final class ClientAuthenticator {
    /// How long an SDK has to refresh its token. It only requests a new one once the old one has expired.
    private static let grace = Interval.seconds(25)
    /// An SDK sends the tokens of all its rooms in one frame when it reconnects.
    private static let subscriptionTokenMax = 16 << 10

    private let context: EdgeContext
    private let sessions: SessionRegistry
    private(set) var revocations = Revocations()

    init(context: EdgeContext, sessions: SessionRegistry) {
        self.context = context
        self.sessions = sessions
    }

    /// Verifies a token, counts the outcome, and returns the claims.
    ///
    /// - Parameters:
    ///   - room: the room that a subscription token must name. Nil expects a connection token.
    ///   - user: the required subject. Nil accepts any.
    ///   - connection: the id of the client's connection, if it has one.
    func claims(
        of token: ArraySlice<UInt8>,
        for room: RoomName? = nil,
        of user: [UInt8]? = nil,
        on connection: [UInt8] = []
    ) throws(TokenRefusal) -> TokenClaims {
        let start = context.loop.now
        defer { context.metrics.identification.add(context.loop.now - start) }
        do throws(TokenRefusal) {
            let claims = try check(token, for: room, of: user, on: connection)
            context.metrics.tokensAccepted += 1
            noteIgnored(claims, "the token")
            return claims
        } catch {
            context.metrics.refuse(error.reason)
            context.diagnostics.traceRefusal(ofToken: token, of: user, in: room, error)
            throw error
        }
    }

    /// Tells the operator which claims have no effect.
    private func noteIgnored(_ claims: TokenClaims, _ source: String) {
        guard !claims.ignored.isEmpty else { return }
        context.configuration.refusalLog?.noteAccepted(at: context.now) {
            "\(source) of \(String(decoding: claims.user, as: UTF8.self)) was accepted without "
                + claims.ignored.joined(separator: ", and without ")
        }
    }

    /// Verifies a token without counting the outcome, for checks that do not decide admission on their own.
    func check(
        _ token: ArraySlice<UInt8>,
        for room: RoomName? = nil,
        of user: [UInt8]? = nil,
        on connection: [UInt8] = []
    ) throws(TokenRefusal) -> TokenClaims {
        guard let tokens = context.configuration.tokens else { throw TokenRefusal.withoutKeys }
        if case let limit = ClientAuthenticator.subscriptionTokenMax, room != nil, token.count > limit {
            throw TokenRefusal(.malformed, "a subscription token has at most \(limit) bytes")
        }
        let claims = try tokens.verify(token, at: context.wall)
        if let excess = excessRooms(in: claims) { throw TokenRefusal(.mismatch, "the token \(excess)") }
        guard claims.subscription == room else {
            let other = room == nil ? "for a subscription, not for a connection" : "not for this subscription"
            throw TokenRefusal(.mismatch, "the token is \(other): channel")
        }
        guard user == nil || claims.user == user else {
            throw TokenRefusal(.mismatch, "the token is for another user: sub")
        }
        guard claims.connection.isEmpty || claims.connection == connection || room == nil else {
            // SDKs reuse their tokens after a reconnect, so they must be told to fetch one for the new connection.
            throw TokenRefusal(.mismatch, "the token is for another connection: client", remedy: .newToken)
        }
        guard !revocations.cover(claims.user, since: claims.issued) else { throw TokenRefusal.revoked }
        guard revocations.isComplete else { throw TokenRefusal.unchecked }
        return claims
    }

    private func excessRooms(in claims: TokenClaims) -> String? {
        claims.excessRooms(over: context.configuration.roomsPerConnection)
    }

    func isRevoked(_ identity: Identity) -> Bool {
        !revocations.isEmpty && identity.hasProvenName && revocations.cover(identity.user, since: identity.issued)
    }

    /// Has an external authorizer identify a client. `done` is called once, asynchronously.
    func identify(
        _ client: UnknownClient,
        using authorizer: any ClientAuthorizer,
        _ done: @escaping (Result<TokenClaims, ConnectRefusal>) -> Void
    ) {
        let start = context.loop.now
        authorizer.identify(client) { [self] answer in
            context.readClocks()
            context.metrics.identification.add(context.now - start)
            context.metrics.count(answer, of: .connect, after: context.now - start)
            guard case .success(let claims) = answer else { return done(answer) }
            // The user may have been revoked while the request was in flight. A temporary error makes the client retry,
            // so that the backend checks again.
            if revocations.cover(claims.user, since: claims.issued) {
                return done(.failure(ConnectRefusal(.error(.internalError), because: "the user was just revoked")))
            }
            if let end = claims.end, end <= context.wall {
                return done(.failure(ConnectRefusal(.error(.expired), because: "the backend's expire_at has passed")))
            }
            guard !claims.isGuest || context.configuration.allowsAnonymous else {
                let cause = "the backend names no user, and no namespace admits anonymous clients"
                return done(.failure(ConnectRefusal(.disconnect(.permissionDenied), because: cause)))
            }
            if let excess = excessRooms(in: claims) {
                // The client returns by itself once the limit is raised, or the backend names fewer rooms.
                let error = ClientError(code: 106, message: "the backend \(excess)", isTemporary: true)
                return done(.failure(ConnectRefusal(.error(error), because: error.message)))
            }
            noteIgnored(claims, "the auth.connect_url result")
            done(answer)
        }
    }

    /// Ends all sessions and requests of newly revoked users, whatever the issue times of their tokens, and refuses
    /// revoked tokens from now on.
    ///
    /// - Returns: by user, the latest issue time of these clients' tokens that is still in the future. Their issuer's
    ///   clock is ahead, so the revocation has to be extended to cover them.
    ///   A standby cannot extend revocations, so such a token stays valid if it is used only there.
    func use(_ revocations: Revocations, requests: [HTTPRequest]) -> [[UInt8]: Timestamp] {
        let former = self.revocations
        self.revocations = revocations
        guard revocations.table.digest != former.table.digest else { return [:] }
        var postdated: [[UInt8]: Timestamp] = [:]
        func isHit(_ user: [UInt8], issued: Timestamp, arrived: Instant) -> Bool {
            guard revocations.hasRevoked(user, since: former) else { return false }
            // A node that was cut off learns of a revocation late, when the user may have logged in again.
            let connected = context.wall - min(context.wall, (context.now - arrived).milliseconds + 1000)
            guard issued > context.wall || revocations.cover(user, since: min(connected, issued)) else { return false }
            if issued > postdated[user] ?? context.wall { postdated[user] = issued }
            return true
        }
        func isHit(_ identity: Identity, arrived: Instant) -> Bool {
            identity.hasProvenName && isHit(identity.user, issued: identity.issued ?? 0, arrived: arrived)
        }
        let revoked = sessions.all { session in
            let arrived = session.connection.acceptedAt
            return isHit(session.identity, arrived: arrived)
                || session.aliases.contains { isHit($0, issued: context.wall, arrived: arrived) }
        }
        for session in revoked { session.close(.forceDisconnect) }
        for request in requests {
            if let client = request.client, isHit(client.identity, arrived: request.receivedAt) { request.revoke() }
        }
        return postdated
    }

    /// Returns when the connection or subscription is closed unless its token is refreshed.
    func deadline(ofTokenUntil end: Timestamp, withGrace: Bool) -> Instant {
        let tenYears: Timestamp = 10 * 365 * 86_400_000
        return context.now + .milliseconds(min(end > context.wall ? end - context.wall : 0, tenYears))
            + (withGrace ? ClientAuthenticator.grace : .zero)
    }

    /// Returns the seconds until the client must refresh its token. 0 means never.
    func timeToLive(until end: Timestamp?) -> UInt32 {
        guard let end else { return 0 }
        return UInt32(clamping: max(1, end > context.wall ? (end - context.wall) / 1000 : 0))
    }
}

extension TokenRefusal {
    /// Token authentication is not configured.
    fileprivate static let withoutKeys = TokenRefusal(.key, "this server has no keys for tokens")
    static let revoked = TokenRefusal(.revoked, "the user's tokens are revoked")
    fileprivate static let unchecked = TokenRefusal(
        .revoked,
        "this node has not read the revocations from Redis yet",
        remedy: .retryLater
    )

    /// The token may be one that the application uses for something else.
    var isForeign: Bool {
        switch reason {
        case .malformed, .key, .signature, .audience, .issuer: true
        case .expired, .early, .mismatch, .revoked: false
        }
    }

    /// The error that makes an SDK retry later or fetch a new token. Nil if neither would help.
    private var remedyError: ClientError? {
        switch remedy {
        case .nothing: nil
        case .newToken: .tokenExpired
        case .retryLater: ClientError(code: 100, message: "try again: \(text)", isTemporary: true)
        }
    }

    /// The reply to a connect command. If the error is permanent, the connection is then closed.
    var connectError: ClientError { remedyError ?? ClientError(code: 101, message: "unauthorized: \(text)") }

    var subscriptionError: ClientError {
        if self == .withoutKeys { return ClientError(code: 101, message: "unauthorized: \(text)") }
        return remedyError ?? ClientError(code: 103, message: "permission denied: \(text)")
    }

    /// The reason for closing a connection. SDKs reconnect unless the refusal is permanent.
    var disconnect: Disconnect {
        switch remedy {
        case .nothing: Disconnect(code: Disconnect.invalidToken.code, reason: "invalid token: \(text)")
        case .newToken: .expired
        case .retryLater: Disconnect(code: Disconnect.serverError.code, reason: text)
        }
    }
}
