import Access
import ClientProtocol
import HTTP
import Primitives

/// A client that may connect.
struct AdmittedClient {
    var identity: Identity
    /// Nil unless a token, a trusted proxy or the backend has identified the client.
    var claims: TokenClaims?
    /// Why the token in the request is no longer valid. The client may still send a new one.
    var outdated: TokenRefusal?
    /// The connection id that the connect hook was given. Empty if it was not called.
    var id: [UInt8] = []
}

/// Decides who has sent a request and whether they may connect, for every protocol and transport.
///
/// It either refuses the request or calls `done`. If a backend has to be asked, that happens later, and not at all if
/// the client has left by then.
struct ClientAdmission {
    /// Why a client could not be identified.
    struct Refusal: Error {
        let status: HTTPStatus
        let reason: String
        var kind = ClientRefusal.credentials
        /// The explanation for the log, if it differs from `reason`.
        var cause: String?
    }

    typealias Answer = Result<AdmittedClient, Refusal>

    private let request: HTTPRequest
    private let transport: String
    private let offeredToken: ArraySlice<UInt8>?
    private let tokenMayFollow: Bool

    /// - Parameters:
    ///   - transport: its name, for the backend.
    ///   - offeredToken: a token that the transport has found in its handshake.
    ///   - tokenMayFollow: the protocol lets the client identify itself in its first message.
    init(
        _ request: HTTPRequest,
        transport: String = "websocket",
        offeredToken: ArraySlice<UInt8>? = nil,
        tokenMayFollow: Bool = false
    ) {
        self.request = request
        self.transport = transport
        self.offeredToken = offeredToken
        self.tokenMayFollow = tokenMayFollow
    }

    private var edge: ClientEdge { request.edge }
    private var head: HTTPRequestHead { request.head }

    /// Returns whether the bytes from a request can be the name of a user or a room.
    static func isName(_ bytes: some Collection<UInt8>, limit: Int) -> Bool {
        bytes.count <= limit && !bytes.contains { $0 < 0x20 || $0 == 0x7F }
    }

    // MARK: May they connect?

    /// Identifies the client, and counts its connection against the quotas.
    func admit(_ done: @escaping (AdmittedClient) -> Void) {
        guard !hidesItsPage else {
            return request.refuse(.forbidden, "a page of another origin must use CORS", as: .origin)
        }
        identify { if acquirePermits(for: $0) { done($0) } }
    }

    /// A foreign page could bypass `auth.origins` by loading a stream as an image, for which browsers send no origin.
    private var hidesItsPage: Bool {
        request.origin == nil && !edge.configuration.origins.isEmpty
            && ["cross-site", "same-site"].contains(head.fields.text("sec-fetch-site") ?? "")
    }

    /// The same for a protocol that checks credentials of its own.
    func admit(as identity: Identity, _ done: (AdmittedClient) -> Void) {
        let client = client(identity)
        if acquirePermits(for: client) { done(client) }
    }

    private func acquirePermits(for client: AdmittedClient) -> Bool {
        // A drain that has started since the request was routed would miss this client.
        guard !edge.isDraining else {
            request.refuseAdmission()
            return false
        }
        guard request.connection.acquirePermit(for: request) else {
            request.refuseSurplus("this address has too many connections")
            return false
        }
        let mayChange = tokenMayFollow && client.claims == nil && client.identity.user.isEmpty
        guard mayChange || request.connection.acquirePermit(of: client.identity) else {
            request.refuseSurplus("this user or its role has too many connections", user: client.identity.user)
            return false
        }
        return true
    }

    // MARK: Who is it?

    /// Only identifies the client, for a request that opens no session. From then on, revocations reach the request.
    func identify(_ done: @escaping (AdmittedClient) -> Void) {
        logIn { answer in
            guard request.isOpen else { return }
            switch answer {
            case .success(let client):
                request.client = client
                done(client)
            case .failure(let refusal) where refusal.status == .unauthorized: request.refuseToken(refusal.reason)
            case .failure(let refusal):
                request.refuse(refusal.status, refusal.reason, as: refusal.kind, because: refusal.cause)
            }
        }
    }

    /// Identifies the client without answering its request. `done` is called once.
    ///
    /// - Parameters:
    ///   - id: the connection's id, if it has one already.
    ///   - leavesGuestsToRooms: a guest is not refused only because no namespace admits any, and an invalid token
    ///     counts as none. This is for clients that do not know that their handshake has one.
    func logIn(as id: [UInt8]? = nil, leavesGuestsToRooms: Bool = false, _ done: @escaping (Answer) -> Void) {
        func refuse(_ status: HTTPStatus, _ reason: String, as kind: ClientRefusal = .credentials) {
            done(.failure(Refusal(status: status, reason: reason, kind: kind)))
        }
        guard edge.configuration.allowsAnonymous || edge.knowsUsers else {
            let reason =
                "anonymous clients are not allowed, and this server has no keys for tokens: set auth.token_secret, or "
                + "anonymous_subscribe and anonymous_publish in a namespace"
            return refuse(.unauthorized, reason)
        }
        let token: ArraySlice<UInt8>?
        let user: [UInt8]
        do throws(HTTPError) {
            token = edge.verifiesTokens ? try findToken() : nil
            // With authentication configured, the name that a client claims is ignored.
            user = edge.knowsUsers ? [] : try head.queryValue("user") ?? []
        } catch {
            return refuse(error.status, error.reason, as: .request)
        }
        guard ClientAdmission.isName(user, limit: edge.configuration.roomNameBytes - 1) else {
            return refuse(.badRequest, "user must be a name without control characters", as: .request)
        }
        switch token.map(verify) {
        case .failure(let refusal)? where leavesGuestsToRooms && refusal.status == .unauthorized: break
        case let answer?: return done(answer)
        case nil: break
        }
        if let claims = proxiedClaims { return done(.success(client(claims))) }
        // SDKs send more details, and possibly a token, in their connect command.
        if !tokenMayFollow || edge.configuration.needsTokenAtUpgrade, let authorizer = edge.authorizer {
            return ask(authorizer, as: id ?? edge.clientIDs.nextConnectionID(), done)
        }
        guard !(leavesGuestsToRooms ? edge.configuration.needsTokenAtUpgrade : needsToken) else {
            return refuse(.unauthorized, "a token is needed: clients without one are not allowed")
        }
        var guest = Identity(user: user)
        if let prefix = edge.configuration.trustedUserPrefix, user.starts(with: prefix) {
            guest.vouch(for: user, since: edge.wall)
        }
        done(.success(client(guest)))
    }

    private var needsToken: Bool {
        // An authorizer can still identify an SDK client later.
        tokenMayFollow
            ? edge.configuration.needsTokenAtUpgrade && edge.authorizer == nil
            : edge.configuration.needsTokenAtUpgrade || !edge.configuration.allowsAnonymous
    }

    private func client(_ claims: TokenClaims) -> AdmittedClient { client(Identity(claims), claims: claims) }

    private func client(_ identity: Identity, claims: TokenClaims? = nil, outdated: TokenRefusal? = nil)
        -> AdmittedClient
    {
        var identity = identity
        identity.address = request.clientAddress
        return AdmittedClient(identity: identity, claims: claims, outdated: outdated)
    }

    private func verify(_ token: ArraySlice<UInt8>) -> Answer {
        do throws(TokenRefusal) {
            return .success(client(try edge.authenticator.claims(of: token)))
        } catch {
            switch error.remedy {
            // An old cookie must not keep an SDK from sending a new token.
            case .newToken where tokenMayFollow && !needsToken: return .success(client(Identity(), outdated: error))
            case .retryLater: return .failure(Refusal(status: .serviceUnavailable, reason: error.text))
            case .newToken, .nothing: return .failure(Refusal(status: .unauthorized, reason: error.text))
            }
        }
    }

    private func ask(_ authorizer: any ClientAuthorizer, as id: [UInt8], _ done: @escaping (Answer) -> Void) {
        edge.authenticator.identify(UnknownClient(id: id, head: head, transport: transport), using: authorizer) {
            answer in
            switch answer {
            case .success(let claims):
                var known = client(claims)
                known.id = id
                done(.success(known))
            case .failure(let refusal):
                let answer: (mayReturn: Bool, reason: String) =
                    switch refusal.answer {
                    case .error(let error): (error.isTemporary, "\(error.message) (\(error.code))")
                    case .disconnect(let disconnect): (disconnect.reconnects, disconnect.reason)
                    }
                let status: HTTPStatus = answer.mayReturn ? .serviceUnavailable : .forbidden
                done(.failure(Refusal(status: status, reason: answer.reason, kind: .backend, cause: refusal.cause)))
            }
            request.connection.updateReading()
            edge.backends.afterAnswer()
        }
    }

    /// The user whom a trusted proxy names.
    private var proxiedClaims: TokenClaims? {
        let header = edge.configuration.userHeader
        guard !header.isEmpty, let user = HTTPFieldName.lend(header, to: head.fields.only), !user.isEmpty,
            ClientAdmission.isName(user, limit: edge.configuration.roomNameBytes - 1), request.isFromTrustedProxy
        else { return nil }
        var claims = TokenClaims()
        claims.user = Array(user)
        claims.issued = edge.authenticator.revocations.issueTime(for: claims.user, at: edge.wall)
        return claims
    }

    /// Programs send their token in `Authorization`. Browsers cannot do this for a WebSocket or an `EventSource`, so
    /// pages offer it as a subprotocol, or have it in a cookie. A token in the URL ends up in proxy logs.
    private func findToken() throws(HTTPError) -> ArraySlice<UInt8>? {
        if let token = head.credentials("bearer") {
            // The application may have a login of its own in this header.
            guard isReadByOthers("authorization"), refusal(of: token)?.isForeign == true else { return token }
        }
        if let offeredToken { return offeredToken }
        let cookie = edge.configuration.tokenCookie + [UInt8(ascii: "=")]
        if cookie.count > 1 {
            for pair in head.fields.first("cookie")?.split(separator: UInt8(ascii: ";")) ?? [] {
                let pair = pair.drop { $0 == UInt8(ascii: " ") }
                guard pair.starts(with: cookie) else { continue }
                let token = pair.dropFirst(cookie.count)
                guard edge.authorizer != nil || proxiedClaims != nil, let refusal = refusal(of: token) else {
                    return token
                }
                // A stale cookie must not keep the authorizer or a trusted proxy from identifying the client.
                return refusal.remedy != .nothing || refusal.isForeign && isReadByOthers("cookie") ? nil : token
            }
        }
        return try head.queryValue("token").map { $0[...] }
    }

    /// Whether the connect hook is given this header, or a trusted proxy has identified the client.
    private func isReadByOthers(_ header: String) -> Bool {
        edge.authorizer != nil && edge.configuration.forwardedHeaders.passes(header) || proxiedClaims != nil
    }

    private func refusal(of token: ArraySlice<UInt8>) -> TokenRefusal? {
        do throws(TokenRefusal) {
            _ = try edge.authenticator.check(token)
            return nil
        } catch {
            return error
        }
    }
}
