import Foundation
import HTTP
import Logging
import Primitives
import TestKit
import Testing
import Tracing

@testable import Admin

/// How requests are routed, permitted and audited, without a socket.
@Suite struct AdminRequestTests {
    private var dispatcher: AdminDispatcher {
        var routes = AdminRoutes(
            node: "n1",
            metrics: { "" },
            live: { .healthy },
            ready: { .unhealthy("quorum \($0.needsQuorum), redis \($0.needsRedis)") },
            cluster: { (true, "secret") },
            redis: { "" },
            status: { "" },
            drain: { _ in .done("") },
            undrain: { .done("") }
        )
        routes.backup = { operation, _ in .success(Array(operation.utf8)) }
        routes.erasure = { operation, _ in operation == "purge" ? .unavailable("busy") : .done(operation) }
        routes.clients = { .done("\($0) \($1)") }
        routes.sessions = { method, _, withRoundTrips in Array("\(method) \(withRoundTrips)".utf8) }
        routes.diagnostics = { query in
            switch query {
            case .trace(let id, let filter, let logs, let stops):
                .done("\(id) \(filter == TraceFilter(user: "Ann", onlyProblems: true)) \(logs) \(stops)")
            case .rooms(let order, let limit, let pattern): .done("\(order) \(limit) \(pattern == RoomPattern("A*"))")
            case .events(let filter): .done(filter.target)
            case .settings: .done("settings")
            case .namespace(let room): .done("namespace \(room)")
            }
        }
        return AdminDispatcher(routes)
    }

    @Test func `parameters are validated, and reach their route with their defaults`() async {
        let cases: [(String, UInt16, String)] = [
            ("GET /health/primary", 503, "quorum true, redis false"), ("GET /health/ready?redis=yes", 400, ""),
            ("GET /health/ready?redis=required&quorum=optional", 503, "quorum false, redis true"),
            ("GET /health/socket", 503, "starting"), ("POST /takeover", 409, "Redis mode"),
            ("GET /backup/read", 200, "read"), ("POST /backup/read", 405, "GET"), ("GET /backup/cut", 405, "POST"),
            ("POST /erasure/erase", 200, "erase"), ("GET /erasure/erase", 405, "POST"), ("GET /erasure/purge", 405, ""),
            ("POST /erasure/purge", 503, "busy"), ("GET /erasure/status", 200, ""), ("POST /erasure/status", 405, ""),
            ("GET /clients?ROOM=a%20b+c", 200, #"false ["room": "a b+c"]"#), ("GET /disconnect", 405, ""),
            ("POST /disconnect?code=4000.0", 200, #"true ["code": "4000"]"#), ("GET /clients?user=1.0", 200, "1.0"),
            ("POST /sessions/info?round_trips", 200, "info true"), ("GET /sessions/info", 404, ""),
            ("GET /rooms", 200, "size 20 false"), ("GET /rooms?limit=0", 400, ""), ("GET /rooms?limit=10001", 400, ""),
            ("GET /rooms?sort=RATE&limit=10000&match=A*", 200, "rate 10000 true"), ("GET /rooms?sort=age", 400, ""),
            ("GET /events", 200, "kind=&since=0&limit=200"), ("GET /settings?all", 400, "takes none"),
            ("GET /events?kind=a,b&since=5&limit=1", 200, "kind=a,b&since=5&limit=1"), ("GET /trace?id=", 400, ""),
            ("GET /trace?id=t&user=Ann&room=&problems&log=1&stop=0", 200, "t true true false"),
            ("GET /trace?id=t&stop=true", 200, "t false false true"),
        ]
        for (line, status, text) in cases {
            let target = String(line.split(separator: " ")[1])
            let reply = await dispatcher.answer(AdminRequest(isPost: line.hasPrefix("POST"), target: target))
            let body = String(decoding: reply.body, as: UTF8.self)
            #expect(reply.status == status && (text.isEmpty || body.contains(text)), "\(line): \(body)")
        }
    }

    @Test func `a node that waits for others is alive, and refuses everything else`() async {
        let waiting = AdminDispatcher(AdminRoutes(node: "n1") { "n1 is waiting" })
        for target in ["/health/live", "/health/ready", "/metrics", "/status", "/nodes/n2/status"] {
            let status = await waiting.answer(AdminRequest(isPost: false, target: target)).status
            #expect(status == (target == "/health/live" ? 200 : 503), "\(target)")
        }
    }

    @Test func `each route needs the permission that matches its harm`() {
        let cases: [AdminAccess.Permission: [String]] = [
            .monitor: ["GET /metrics", "GET /health/socket"],
            .read: ["GET /clients", "GET /events", "GET /gossip/keys", "POST /explain", "GET /quotas", "GET /health"],
            .operate: ["GET /trace", "GET /settings", "POST /revoke", "POST /metrics"],
            .own: ["POST /sessions/subscribe", "POST /bootstrap", "POST /gossip/keys", "POST /backup/rooms"],
        ]
        #expect(AdminAccess.requiredPermission(isPost: true, path: "/erasure/erase") == .own)
        #expect(AdminAccess.requiredPermission(isPost: false, path: "/erasure/status") == .read)
        for (permission, lines) in cases {
            for words in lines.map({ $0.components(separatedBy: " ") }) {
                #expect(AdminAccess.requiredPermission(isPost: words[0] == "POST", path: words[1]) == permission)
            }
        }
    }

    @Test func `strangers get no names or long bodies, and their typos and queries are not audited`() async throws {
        let directory = try TemporaryDirectory()
        let logs = try ["audit", "denials"].map {
            try AuditLog(path: "\(directory.path)/\($0)", node: "n1", sizeMax: 1 << 20, filesMax: 1) { _ in }
        }
        let (access, logger) = (AdminAccess(password: "all"), Logger(label: "") { _ in SwiftLogNoOpLogHandler() })
        var handler = AdminHandler(dispatcher: dispatcher, access: access, audit: logs[0], logger: logger)
        handler.auditsReads = true
        handler.denials = logs[1]
        var answers: [String] = []
        for (line, login) in [
            ("GET /health/cluster", ""), ("GET /nodes/n1/health/cluster", ""), ("GET /health/cluster", "ann:all"),
            ("POST /backup/rooms", "all:ann"), ("POST /backup/rooms", "ann:all"), ("GET /clients?token=x", ""),
        ] {
            let text = "\(line) HTTP/1.0\r\nAuthorization: Basic \(Data(login.utf8).base64EncodedString())\r\n\r\n"
            var parser = HTTPRequestParser(requiresHost: false)
            let parsed = try Array(text.utf8).withUnsafeBytes { try parser.parse($0) }
            let head = try #require(parsed)
            let reply = await handler.answer(head, [], from: AdminPeer(address: "c"), request: "")
            answers.append("\(reply.body == Array("secret".utf8)) \(handler.bodyLimit(head, nil) >> 10)")
        }
        #expect(answers == ["false 4", "false 4", "true 4", "false 4", "false 17408", "false 4"])
        for log in logs { log.flush() }
        let texts = try ["audit", "denials"].map {
            try String(contentsOfFile: "\(directory.path)/\($0)", encoding: .utf8)
        }
        let words = ["/health", #""user":"all""#, #""user":"ann""#, #""event":"query""#, "c: /clients\""]
        #expect(texts.map { text in words.filter { text.contains($0) } } == [[words[2], words[3]], [words[4]]])
    }
}
