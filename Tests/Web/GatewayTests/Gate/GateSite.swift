import Access
import ClientProtocol
import EventLoops
import Gateway
import Locks
import Primitives
import Rooms
import TestKit
import Testing

@testable import Sessions

/// A node with tokens, an audit log and a Pusher app that shares the rooms `shop:`. Its hooks answer when the test says
/// so.
final class GateSite: Sendable {
    /// Used on the node's loop only.
    private final class Backend: BackendHook, ClientAuthorizer, @unchecked Sendable {
        var calls: [(HookBackends.Answer) -> Void] = []
        var logins: [(Result<TokenClaims, ConnectRefusal>) -> Void] = []

        func call(_ request: HookRequest, _ done: @escaping (HookBackends.Answer) -> Void) { calls.append(done) }

        func identify(_ client: UnknownClient, _ done: @escaping (Result<TokenClaims, ConnectRefusal>) -> Void) {
            logins.append(done)
        }
    }

    private final class Trail: RoomAudit {
        let lines = RankedLock(.registry, [String]())

        func note(_ identity: Identity, _ room: RoomName, operation: String, conflict: String) {
            lines.withLock { $0.append("publish \(room) \(conflict)") }
        }

        func note(_ identity: Identity, _ action: Action, _ room: RoomName, operation: String, refusal: PolicyRefusal?)
        {
            lines.withLock { $0.append("\(action) \(room) \(refusal.map { "\($0)" } ?? "allowed")") }
        }
    }

    static let postdated: Timestamp = 4_000_000_000_000
    static let secrets = PusherSecrets("secret")
    static let apiKey = "X-API-Key: key\r\n"

    let node: TestNode
    private let backend: Backend
    private let trail: Trail

    /// - Parameter rules: those of all rooms.
    init(
        rules: (inout GatewayNamespace) -> Void = { _ in },
        _ change: (inout GatewayConfiguration) -> Void = { _ in }
    ) async throws {
        let backend = Backend()
        let trail = Trail()
        self.backend = backend
        self.trail = trail
        node = try await TestNode.start { configuration in
            var tokens = NamedTokens()
            for name in ["ann", "bob"] { tokens.add(name, user: name) }
            tokens.add("postdated", user: "ann", issued: GateSite.postdated)
            tokens.add("old", user: "ann", end: 1)
            var rooms = GatewayNamespace()
            rooms.isAudited = true
            rules(&rooms)
            var app = PusherApp.Settings(id: "1", key: "k", roomPrefix: "shop:")
            app.sharesRooms = true
            configuration.tokens = tokens
            configuration.namespaces = [rooms]
            configuration.audit = trail
            configuration.apiKey = Array("key".utf8)
            configuration.broadcastRoom = ""
            configuration.pusherApps = [PusherApp(app, signer: GateSite.secrets)]
            change(&configuration)
        }
        await node.onLoop { _, shard in
            for endpoint in shard.configuration.hookEndpoints { shard.edge.backends.use(backend, for: endpoint) }
            if shard.configuration.hasAuthorizer { shard.edge.authorizer = backend }
            shard.edge.namesSenders = true
        }
    }

    var audited: [String] { trail.lines.withLock { $0 } }

    static func bearer(_ token: String) -> String { "Authorization: Bearer \(token)\r\n" }

    /// Returns the issue times to which the revocation has to be extended.
    @discardableResult
    func revoke(_ user: String) async -> [Timestamp] {
        await node.onLoop { _, shard in Array(shard.edge.use(Revocations([Array(user.utf8): WallClock.now()])).values) }
    }

    func stored(in room: String) async -> Int {
        await node.onLoop { broker, _ in broker.rooms[broker.index(of: RoomName(room))].log.count }
    }

    // MARK: Hooks

    func isHookAsked() async -> Bool { await node.onLoop { [backend] _, _ in !backend.calls.isEmpty } }

    func waitForHook() async throws {
        let isAsked = await node.eventually { [backend] _, _ in !backend.calls.isEmpty }
        try #require(isAsked)
    }

    func answerHook(_ answer: HookBackends.Answer = .success(HookResult())) async throws {
        try await waitForHook()
        await node.onLoop { [backend] _, _ in backend.calls.removeFirst()(answer) }
    }

    func answerLogin(_ answer: @escaping @Sendable () -> Result<TokenClaims, ConnectRefusal>) async throws {
        let isAsked = await node.eventually { [backend] _, _ in !backend.logins.isEmpty }
        try #require(isAsked)
        await node.onLoop { [backend] _, _ in backend.logins.removeFirst()(answer()) }
    }

    func answerLogin(as user: String, lasting milliseconds: Timestamp? = nil) async throws {
        try await answerLogin {
            var claims = TokenClaims()
            claims.user = Array(user.utf8)
            claims.issued = WallClock.now()
            claims.end = milliseconds.map { WallClock.now() + $0 }
            return .success(claims)
        }
    }

    // MARK: Clients

    /// Sends a request without waiting for the response.
    @discardableResult
    func request(_ line: String, _ headers: String = "", body: String = "", over used: RawClient? = nil) throws
        -> RawClient
    {
        let client = try used ?? RawClient(port: node.port)
        let type = headers.contains("Content-Type") ? "" : "Content-Type: application/json\r\n"
        client.send("\(line) HTTP/1.1\r\nHost: x\r\n\(type)Content-Length: \(body.utf8.count)\r\n\(headers)\r\n\(body)")
        return client
    }

    func status(_ line: String, _ headers: String = "", body: String = "", over used: RawClient? = nil) throws -> Int {
        try request(line, headers, body: body, over: used).response().status
    }

    func sdk(_ token: String) throws -> RawClient {
        let client = try RawClient(port: node.port)
        try #require(client.connect(token.isEmpty ? "" : "?token=\(token)").contains("client"))
        return client
    }
}

/// A raw client of the Pusher app of a `GateSite`.
struct PusherTab {
    let raw: RawClient
    private let socketID: String

    init(_ site: GateSite, headers: String = "") throws {
        let raw = try RawClient(port: site.node.port)
        try #require(raw.upgrade("/app/k", headers: headers) == 101)
        self.raw = raw
        socketID = String((raw.text() ?? "").drop { !$0.isNumber }.prefix { $0.isNumber || $0 == "." })
    }

    /// Signs for all but public channels, and does not wait for the answer.
    func subscribe(to channel: String, as user: Int? = nil) throws {
        let member = user.map { #"{"user_id":\#($0)}"# }
        let signed = [socketID, channel, member].compactMap { $0 }.joined(separator: ":")
        let signature = try GateSite.secrets.signature(of: Array(signed.utf8))
        let auth = channel.contains("-") ? "k:\(signature)" : ""
        let data = member.map { #","channel_data":\#($0.debugDescription)"# } ?? ""
        raw.say(#"{"event":"pusher:subscribe","data":{"channel":"\#(channel)","auth":"\#(auth)"\#(data)}}"#)
    }

    /// Returns the answer. The signature is the one that a backend makes for `signed`.
    func signIn(as user: Int, signedFor signed: Int) throws -> String {
        let signature = try GateSite.secrets.signature(of: Array(#"\#(socketID)::user::{"id":\#(signed)}"#.utf8))
        raw.say(#"{"event":"pusher:signin","data":{"auth":"k:\#(signature)","user_data":"{\"id\":\#(user)}"}}"#)
        return next()
    }

    func next() -> String { raw.text() ?? "" }

    func join(_ channel: String, as user: Int? = nil) throws {
        try subscribe(to: channel, as: user)
        let answer = next()
        try #require(answer.contains("subscription_succeeded"), "\(answer)")
    }
}
