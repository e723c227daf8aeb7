import Access
import ClientProtocol
import Primitives
import Rooms
import WebSocket

/// Checks the tokens of all client protocols, and counts the outcomes.
final class ClientAuthenticator {
    /// How long an SDK has for its new token. It asks the backend for one when the old one expires, and not before.
    private static let grace = Interval.seconds(25)

    private let context: EdgeContext
    private let sessions: SessionRegistry
    private var revocations = Revocations()

    init(context: EdgeContext, sessions: SessionRegistry) {
        self.context = context
        self.sessions = sessions
    }

    /// Returns what the token says of its client, and counts the outcome.
    ///
    /// - Parameters:
    ///   - room: the room that a token for a subscription must be for. Nil: the token must be for a connection.
    ///   - user: whose token it must be. Nil: anybody's.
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

    /// Checks a token that does not decide by itself whether the client may come in.
    func check(
        _ token: ArraySlice<UInt8>,
        for room: RoomName? = nil,
        of user: [UInt8]? = nil,
        on connection: [UInt8] = []
    ) throws(TokenRefusal) -> TokenClaims {
        guard let tokens = context.configuration.tokens else { throw TokenRefusal.withoutKeys }
        let claims = try tokens.verify(token, at: context.wall)
        guard claims.subscription == room else {
            let other = room == nil ? "for a subscription, not for a connection" : "not for this subscription"
            throw TokenRefusal(.mismatch, "the token is \(other): channel")
        }
        guard user == nil || claims.user == user else {
            throw TokenRefusal(.mismatch, "the token is another user's: sub")
        }
        guard claims.connection.isEmpty || claims.connection == connection || room == nil else {
            // SDKs keep their tokens when they connect again, and then need one for the new connection.
            throw TokenRefusal(.mismatch, "the token is for another connection: client", remedy: .newToken)
        }
        guard !revocations.cover(claims.user, since: claims.issued) else {
            throw TokenRefusal(.revoked, "the user's tokens are revoked")
        }
        return claims
    }

    /// Asks somebody outside who a client is. `done` is called once, later.
    func identify(
        _ client: UnknownClient,
        using authorizer: any ClientAuthorizer,
        _ done: @escaping (Result<TokenClaims, ConnectRefusal>) -> Void
    ) {
        let start = context.loop.now
        authorizer.identify(client) { [self] answer in
            context.readClocks()
            context.metrics.identification.add(context.now - start)
            guard case .success(let claims) = answer else { return done(answer) }
            // The login may have ended while the backend answered, and it can look again.
            if revocations.cover(claims.user, since: claims.issued) {
                return done(.failure(ConnectRefusal(.error(.internalError), because: "the user was just revoked")))
            }
            guard !claims.isGuest || context.configuration.allowsAnonymous else {
                let cause = "the backend names no user, and no namespace admits anonymous clients"
                return done(.failure(ConnectRefusal(.disconnect(.permissionDenied), because: cause)))
            }
            noteIgnored(claims, "what auth.connect_url says")
            done(answer)
        }
    }

    /// Ends all sessions of newly revoked users, whatever dates their tokens have, and refuses revoked tokens from here
    /// on.
    ///
    /// - Returns: by user, the latest date of these sessions' tokens that is still in the future. Their issuer's clock
    ///   is ahead, so the revocation has to be extended to cover them.
    func use(_ revocations: Revocations) -> [[UInt8]: Timestamp] {
        let former = self.revocations
        self.revocations = revocations
        var postdated: [[UInt8]: Timestamp] = [:]
        for session in sessions.all(where: { $0.identity.isAuthenticated }) {
            let user = session.identity.user
            guard revocations.hasRevoked(user, since: former) else { continue }
            // A node that was cut off learns of a revocation late, when the user may have logged in again.
            let connected =
                context.wall - min(context.wall, (context.now - session.connection.acceptedAt).milliseconds + 1000)
            let issued = session.identity.issued ?? 0
            guard issued > context.wall || revocations.cover(user, since: min(connected, issued)) else { continue }
            if issued > postdated[user] ?? context.wall { postdated[user] = issued }
            session.close(.forceDisconnect)
        }
        return postdated
    }

    /// Returns the time at which whatever depends on the token is over, unless there is a new one.
    func deadline(of claims: TokenClaims) -> Instant { deadline(ofTokenUntil: claims.end) }

    func deadline(ofTokenUntil end: Timestamp?) -> Instant {
        guard let end else { return .distantFuture }
        let tenYears: Timestamp = 10 * 365 * 86_400_000
        return context.now + .milliseconds(min(end > context.wall ? end - context.wall : 0, tenYears))
            + ClientAuthenticator.grace
    }

    /// Returns the seconds until the client has to bring a new token. 0: never.
    func timeToLive(until end: Timestamp?) -> UInt32 {
        guard let end else { return 0 }
        return UInt32(clamping: max(1, end > context.wall ? (end - context.wall) / 1000 : 0))
    }
}

extension TokenRefusal {
    /// Clients have no tokens here.
    fileprivate static let withoutKeys = TokenRefusal(.key, "this server has no keys for tokens")

    /// The error that lets an SDK do what helps: try again later, or get a new token. Nil: nothing does.
    private var remedyError: ClientError? {
        switch remedy {
        case .nothing: nil
        case .newToken: .tokenExpired
        case .timeout: ClientError(code: 100, message: "try again: \(text)", isTemporary: true)
        }
    }

    /// The reply to a connect command. After the one for good, the connection ends.
    var connectError: ClientError { remedyError ?? ClientError(code: 101, message: "unauthorized: \(text)") }

    var subscriptionError: ClientError {
        if self == .withoutKeys { return ClientError(code: 101, message: "unauthorized: \(text)") }
        return remedyError ?? ClientError(code: 103, message: "permission denied: \(text)")
    }

    /// The reason for closing a connection. SDKs connect again, unless nothing helps.
    var disconnect: Disconnect {
        switch remedy {
        case .nothing: Disconnect(code: Disconnect.invalidToken.code, reason: "invalid token: \(text)")
        case .newToken: .expired
        case .timeout: Disconnect(code: Disconnect.serverError.code, reason: text)
        }
    }
}
