import Access
import Admin
import Channels
import Foundation
import FoundationNetworking
import Glibc
import Logging
import NIOCore
import NIOPosix
import Primitives
import Rooms
import SystemOpenSSL
import TestKit
import Testing

private struct Answer {
    let status: Int
    let body: String
    let contentType: String?
    let allow: String?
    var node: String?
}

private func ask(
    _ port: Int,
    _ path: String,
    method: String = "GET",
    body: String? = nil,
    type: String? = nil,
    origin: String? = nil
) async throws -> Answer {
    var request = URLRequest(url: try #require(URL(string: "http://127.0.0.1:\(port)\(path)")))
    request.httpMethod = method
    request.httpBody = body.map { Data($0.utf8) }
    if let type { request.setValue(type, forHTTPHeaderField: "Content-Type") }
    if let origin { request.setValue(origin, forHTTPHeaderField: "Origin") }
    let (data, response) = try await URLSession.shared.data(for: request)
    let http = try #require(response as? HTTPURLResponse)
    return Answer(
        status: http.statusCode,
        body: String(decoding: data, as: UTF8.self),
        contentType: http.value(forHTTPHeaderField: "Content-Type"),
        allow: http.value(forHTTPHeaderField: "Allow"),
        node: http.value(forHTTPHeaderField: "Vencejo-Node")
    )
}

/// Sends `text`, shuts down the sending side if `halfCloses`, and reads until the port closes the connection. Blocks.
private func exchange(_ port: Int, _ text: String, halfCloses: Bool = false) throws -> String {
    let client = try RawSocket(port: port, readTimeout: 10)
    try #require(client.send(text))
    if halfCloses { client.finish() }
    return String(decoding: client.receiveAll(), as: UTF8.self)
}

private func service(
    port: Int = 0,
    ready: HealthReport = .healthy,
    isHealthy: Bool = true,
    standalone: Bool = false,
    access: AdminAccess = AdminAccess(),
    security: AdminService.Security? = nil,
    pass: (@Sendable (String, AdminRequest) async -> AdminReply)? = nil
) -> AdminService {
    let routes = AdminRoutes(
        node: "n1",
        metrics: { "up 1\n" },
        live: { .healthy },
        ready: { _ in ready },
        cluster: { (isHealthy, #"{"members":3}"#) },
        redis: { AdminRoutes.redisDisabled(standalone: standalone) },
        status: { #"{"mode":"cluster"}"# },
        drain: { $0 == "never" ? .invalid("no such budget") : .done(#"{"budget":"\#($0 ?? "default")"}"#) },
        undrain: { .refused("the node is stopping") },
        pass: pass
    )
    var logger = Logger(label: "admin")
    logger.logLevel = .critical
    return AdminService(
        host: "127.0.0.1",
        port: port,
        routes: routes,
        access: access,
        security: security,
        logger: logger
    )
}

@Suite struct AdminServiceTests {
    @Test("every route answers with its content and type")
    func routes() async throws {
        let admin = service()
        let port = try await admin.start()
        let metrics = try await ask(port, "/metrics")
        #expect(metrics.status == 200 && metrics.body == "up 1\n")
        let chosen = try await ask(port, "/metrics?prefix=x,u")
        let others = try await ask(port, "/metrics?prefix=p")
        #expect(chosen.body == "up 1\n" && others.body.isEmpty)
        #expect(metrics.contentType == "text/plain; version=0.0.4; charset=utf-8")
        for (path, body) in [
            ("/health/live", #"{"status":"ok"}"#), ("/health/ready", #"{"status":"ok"}"#),
            ("/health/cluster", #"{"members":3}"#), ("/status?verbose=1", #"{"mode":"cluster"}"#),
        ] {
            let answer = try await ask(port, path)
            #expect(answer.status == 200 && answer.body == body && answer.contentType == "application/json", "\(path)")
        }
        await admin.stop()
    }

    private struct Verifier: TokenVerifier {
        func verify(_ token: ArraySlice<UInt8>, at time: Timestamp) throws(TokenRefusal) -> TokenClaims {
            let parts = String(decoding: token, as: UTF8.self).split(separator: "@")
            guard parts[0] != "forged", time > 1_700_000_000_000 else { throw TokenRefusal(.signature, "no") }
            var claims = TokenClaims()
            claims.roles = [String(parts[0])]
            claims.user = Array((parts.last ?? "").utf8)
            if parts.last == "room" { claims.subscription = RoomName("room") }
            return claims
        }
    }

    @Test("the roles of an operator's token decide what it permits")
    func roles() async throws {
        let operators = AdminAccess.Operators(
            Verifier(),
            readRoles: ["viewer"],
            operateRoles: ["sre"],
            ownRoles: ["owner"]
        ) { Revocations([Array("carla".utf8): 1]) }
        let admin = service(access: AdminAccess(operators: operators))
        let port = try await admin.start()
        // The node has no control group, so it forgets nobody.
        for (role, read, command, final) in [
            ("owner", 200, 200, 409), ("sre", 200, 200, 403), ("viewer", 200, 403, 403), ("guest", 401, 401, 401),
            ("forged", 401, 401, 401), ("sre@carla", 401, 401, 401),
        ] {
            for (request, status) in [
                ("GET /status", read), ("POST /drain", command), ("POST /forget?node=n2", final), ("GET /metrics", 200),
            ] {
                let answer = try exchange(
                    port,
                    "\(request) HTTP/1.1\r\nConnection: close\r\nAuthorization: Bearer \(role)\r\n\r\n"
                )
                #expect(answer.hasPrefix("HTTP/1.1 \(status)"), "\(request) as \(role)")
            }
        }
        await admin.stop()
    }

    @Test("an operator can only read at a node that does not know the revocations yet")
    func unknownRevocations() async throws {
        let operators = AdminAccess.Operators(Verifier(), readRoles: [], operateRoles: ["sre"]) { nil }
        let admin = service(access: AdminAccess(operators: operators))
        let port = try await admin.start()
        for (line, status) in [("GET /status", 200), ("POST /drain", 403)] {
            let request = "\(line) HTTP/1.1\r\nConnection: close\r\nAuthorization: Bearer sre@ann\r\n\r\n"
            #expect(try exchange(port, request).hasPrefix("HTTP/1.1 \(status)"), "\(line)")
        }
        await admin.stop()
    }

    @Test("a token for a subscription grants nothing here, whatever roles it has")
    func subscriptionToken() async throws {
        let operators = AdminAccess.Operators(Verifier(), readRoles: [], operateRoles: ["sre"])
        let admin = service(access: AdminAccess(operators: operators))
        let port = try await admin.start()
        for (token, status) in [("sre@ann", 200), ("sre@room", 401)] {
            let request = "GET /status HTTP/1.1\r\nConnection: close\r\nAuthorization: Bearer \(token)\r\n\r\n"
            #expect(try exchange(port, request).hasPrefix("HTTP/1.1 \(status)"), "\(token)")
        }
        await admin.stop()
    }

    @Test("the port speaks TLS and plain HTTP", .enabled(if: Certificates.canBeMade))
    func encryption() async throws {
        let files = try Certificates()
        let server = try TLSContext(serving: [(files.path("server.crt"), files.path("server.key"))])
        let admin = service(security: AdminService.Security(isRequired: true) { server })
        let port = try await admin.start()
        #expect(try await ask(port, "/metrics").status == 200, "this machine may do without")
        for (authority, isTrusted) in [("ca.crt", true), ("client.crt", false)] {
            let context = try TLSContext(authorities: files.path(authority))
            let answer = try? await askEncrypted(port, "GET /metrics", context)
            #expect(answer?.hasSuffix("up 1\n") ?? false == isTrusted)
        }
        await admin.stop()
    }

    private func askEncrypted(_ port: Int, _ request: String, _ context: TLSContext) async throws -> String {
        let client = try await ClientBootstrap(group: MultiThreadedEventLoopGroup.singleton)
            .connect(host: "127.0.0.1", port: port) { channel in
                channel.eventLoop.makeCompletedFuture {
                    try channel.pipeline.syncOperations.addHandler(TLSHandler(connecting: context, to: "127.0.0.1"))
                    return try NIOAsyncChannel<ByteBuffer, ByteBuffer>(wrappingChannelSynchronously: channel)
                }
            }
        return try await client.executeThenClose { inbound, outbound in
            let head = "\(request) HTTP/1.1\r\nHost: n1\r\nConnection: close\r\n\r\n"
            try await outbound.write(ByteBuffer(string: head))
            return try await inbound.reduce(into: "") { $0 += String(buffer: $1) }
        }
    }

    @Test("the organizations in an operator's certificate decide what it permits", .enabled(if: Certificates.canBeMade))
    func certificates() async throws {
        let files = try Certificates()
        let server = try TLSContext(
            serving: [(files.path("server.crt"), files.path("server.key"))],
            clientAuthorities: files.path("ca.crt"),
            needsClientCertificate: false
        )
        let operators = AdminAccess.Operators(
            Verifier(),
            readRoles: ["viewer"],
            operateRoles: ["sre"],
            ownRoles: ["owner"]
        ) { Revocations([Array("rosa".utf8): .max]) }
        let admin = service(
            access: AdminAccess(readPassword: "to look", operators: operators),
            security: AdminService.Security(isRequired: true) { server }
        )
        let port = try await admin.start()
        // The node has no control group, so it forgets nobody.
        for (name, organizations, read, command, final) in [
            ("olga", ["staff", "owner"], 200, 200, 409), ("carla", ["sre"], 200, 200, 403),
            ("vera", ["viewer"], 200, 403, 403), ("sre", ["guest"], 401, 401, 401), ("rosa", ["owner"], 401, 401, 401),
        ] {
            try files.issue(name, "subjectAltName=DNS:\(name)", organizations: organizations)
            let context = try TLSContext(
                authorities: files.path("ca.crt"),
                certificate: files.path("\(name).crt"),
                key: files.path("\(name).key")
            )
            for (request, status) in [
                ("GET /status", read), ("POST /drain", command), ("POST /forget?node=n2", final), ("GET /metrics", 200),
            ] {
                let answer = try await askEncrypted(port, request, context)
                #expect(answer.hasPrefix("HTTP/1.1 \(status)"), "\(request) as \(name)")
            }
        }
        // A password or a token that permits less takes nothing away.
        let carla = try TLSContext(
            authorities: files.path("ca.crt"),
            certificate: files.path("carla.crt"),
            key: files.path("carla.key")
        )
        for (request, secret, status) in [
            ("/drain", "to look", 200), ("/drain", "viewer", 200), ("/forget?node=n2", "owner", 409),
        ] {
            let head = "POST \(request) HTTP/1.1\r\nAuthorization: Bearer \(secret)\r\nX: "
            #expect(try await askEncrypted(port, head, carla).hasPrefix("HTTP/1.1 \(status)"), "\(secret)")
        }
        // Without a certificate, and without TLS.
        let nobody = try TLSContext(authorities: files.path("ca.crt"))
        #expect(try await askEncrypted(port, "GET /status", nobody).hasPrefix("HTTP/1.1 401"))
        let plain = try exchange(port, "GET /status HTTP/1.1\r\nConnection: close\r\n\r\n")
        #expect(plain.hasPrefix("HTTP/1.1 401"))
        await admin.stop()
    }

    @Test("a node that is not ready returns 503 with a reason")
    func notReady() async throws {
        let admin = service(ready: .unhealthy("no \"quorum\""))
        let port = try await admin.start()
        let answer = try await ask(port, "/health/ready")
        #expect(answer.status == 503)
        #expect(answer.body == #"{"status":"unavailable","reason":"no \"quorum\""}"#)
        #expect(try await ask(port, "/health/live").status == 200)
        let head = try await ask(port, "/health/ready", method: "HEAD")
        #expect(head.status == 503 && head.body.isEmpty)
        await admin.stop()
    }

    @Test("a cluster-wide problem makes /health/cluster fail, and leaves the node ready")
    func unhealthyCluster() async throws {
        let admin = service(isHealthy: false)
        let port = try await admin.start()
        let answer = try await ask(port, "/health/cluster")
        #expect(answer.status == 503 && answer.body == #"{"members":3}"#)
        #expect(try await ask(port, "/health/ready").status == 200)
        await admin.stop()
    }

    @Test("without Redis its health is disabled, in the documented words in standalone mode")
    func redis() async throws {
        let alone = service(standalone: true)
        let body = try await ask(try await alone.start(), "/health/redis").body
        #expect(
            body == #"{"status":"disabled","fallback_mode":true,"#
                + #""message":"Redis is disabled, using single-instance mode"}"#
        )
        await alone.stop()
        let cluster = service()
        let other = try await ask(try await cluster.start(), "/health/redis").body
        #expect(
            other == #"{"status":"disabled","fallback_mode":false,"message":"Redis is not used in cluster mode"}"#
        )
        await cluster.stop()
    }

    @Test("unknown paths and methods are refused in JSON")
    func refusals() async throws {
        let admin = service()
        let port = try await admin.start()
        let unknown = try await ask(port, "/nothing")
        #expect(unknown.status == 404 && unknown.body == #"{"error":"no such path"}"#)
        let post = try await ask(port, "/status", method: "POST")
        #expect(post.status == 405 && post.allow == "GET, HEAD" && post.contentType == "application/json")
        await admin.stop()
    }

    @Test("with passwords, monitors need none, status needs one of them, and commands need the right one")
    func passwords() async throws {
        let admin = service(access: AdminAccess(password: "operators' own", readPassword: "to look"))
        let port = try await admin.start()
        let basic = "Basic " + Data("ann:operators' own".utf8).base64EncodedString()
        for (authorization, read, command) in [
            (nil, 401, 401), ("Bearer wrong", 401, 401), ("Bearer ", 401, 401), ("Basic ???", 401, 401),
            ("Bearer to look", 200, 403), ("Bearer operators' own", 200, 200), (basic, 200, 200),
        ] {
            func status(_ method: String, _ path: String) throws -> Int? {
                var request = "\(method) \(path) HTTP/1.1\r\nConnection: close\r\n"
                if let authorization { request += "Authorization: \(authorization)\r\n" }
                return Int(try exchange(port, request + "\r\n").split(separator: " ")[1])
            }
            for path in ["/metrics", "/health/live", "/nodes/n1/health/ready"] {
                #expect(try status("GET", path) == 200, "\(path)")
            }
            for path in ["/status", "/nodes/n1/status"] { #expect(try status("GET", path) == read, "\(path)") }
            for path in ["/drain", "/nodes/n1/drain"] { #expect(try status("POST", path) == command, "\(path)") }
        }
        await admin.stop()
    }

    @Test("with a password for reading only, nobody may send commands")
    func readPassword() async throws {
        let admin = service(access: AdminAccess(readPassword: "to look"))
        let port = try await admin.start()
        for (password, status) in [("to look", "403"), ("", "401")] {
            let request = "POST /drain HTTP/1.1\r\nConnection: close\r\nAuthorization: Bearer \(password)\r\n\r\n"
            #expect(try exchange(port, request).hasPrefix("HTTP/1.1 \(status) "))
        }
        await admin.stop()
    }

    @Test("a backup has everybody's data, so it needs the highest permission, even for reads")
    func backups() async throws {
        let admin = service(access: AdminAccess(password: "all", readPassword: "to look"))
        let port = try await admin.start()
        for (password, status) in [("", "401"), ("to look", "403"), ("all", "409")] {
            for command in ["GET /backup/read?id=1", "POST /backup/cut", "GET /nodes/n1/backup/read?id=1"] {
                let request = "\(command) HTTP/1.1\r\nConnection: close\r\nAuthorization: Bearer \(password)\r\n\r\n"
                #expect(try exchange(port, request).hasPrefix("HTTP/1.1 \(status) "), "\(command) \(password)")
            }
        }
        await admin.stop()
    }

    @Test("the gossip keyring is read and changed through JSON; anything else is refused with a reason")
    func gossipKeys() async throws {
        let plain = service()
        let without = try await ask(try await plain.start(), "/gossip/keys")
        #expect(without.status == 404)
        await plain.stop()

        var logger = Logger(label: "admin")
        logger.logLevel = .critical
        let routes = AdminRoutes(
            node: "n1",
            metrics: { "" },
            live: { .healthy },
            ready: { _ in .healthy },
            cluster: { (true, "{}") },
            redis: { "{}" },
            status: { "{}" },
            drain: { _ in .refused("not here") },
            undrain: { .refused("not here") },
            gossipKeys: { request in
                switch request {
                case .list, .show: .keys(GossipKeysReport(node: "n1", keys: ["0a0b0c0d", "01020304"]))
                case .install(let key): .keys(GossipKeysReport(node: "n1", keys: [key]))
                case .use(let fingerprint): .refused("no \"\(fingerprint)\" here")
                case .remove(let fingerprint): .keys(GossipKeysReport(node: fingerprint, keys: []))
                }
            }
        )
        let admin = AdminService(host: "127.0.0.1", port: 0, routes: routes, logger: logger)
        let port = try await admin.start()
        let list = try await ask(port, "/gossip/keys")
        #expect(list.status == 200 && list.body == #"{"keys":["0a0b0c0d","01020304"],"node":"n1"}"#)
        #expect(try GossipKeysReport(json: Array(list.body.utf8)).keys == ["0a0b0c0d", "01020304"])
        func post(_ body: String, type: String? = "application/json", method: String = "POST") async throws -> Answer {
            try await ask(port, "/gossip/keys", method: method, body: body, type: type)
        }
        for request in [GossipKeysRequest.install(key: "ab"), .use(fingerprint: "cd"), .remove(fingerprint: "ef")] {
            #expect(GossipKeysRequest(json: request.json()) == request)
        }
        let installed = try await post(#"{"operation":"install","key":"ab"}"#)
        #expect(installed.status == 200 && installed.body == #"{"keys":["ab"],"node":"n1"}"#)
        let refused = try await post(#"{"operation":"use","fingerprint":"cd"}"#)
        #expect(refused.status == 409 && refused.body == #"{"error":"no \"cd\" here"}"#)
        #expect(AdminRefusal(json: Array(refused.body.utf8))?.error == #"no "cd" here"#)
        #expect(try await post(#"{"operation":"remove","fingerprint":"ef"}"#).status == 200)
        for bad in ["", "{}", "[]", #"{"operation":"use","key":"ab"}"#, #"{"operation":"burn","key":"ab"}"#] {
            #expect(try await post(bad).status == 400, "\(bad)")
        }
        // What a web page can send without a CORS preflight.
        #expect(try await post(#"{"operation":"install","key":"ab"}"#, type: "text/plain").status == 415)
        #expect(try await post(String(repeating: " ", count: 5000)).status == 413)
        let put = try await post("{}", method: "PUT")
        #expect(put.status == 405 && put.allow == "GET, HEAD, POST")
        await admin.stop()
    }

    @Test("commands need POST, explain their failures, and are never accepted from a web page")
    func commands() async throws {
        let admin = service()
        let port = try await admin.start()
        let plain = try await ask(port, "/drain", method: "POST")
        #expect(plain.status == 200 && plain.body == #"{"budget":"default"}"#)
        #expect(try await ask(port, "/drain?budget=30s", method: "POST").body == #"{"budget":"30s"}"#)
        let invalid = try await ask(port, "/drain?budget=never", method: "POST")
        #expect(invalid.status == 400 && invalid.body == #"{"error":"no such budget"}"#)
        let refused = try await ask(port, "/undrain", method: "POST")
        #expect(refused.status == 409 && refused.body == #"{"error":"the node is stopping"}"#)
        let read = try await ask(port, "/drain")
        #expect(read.status == 405 && read.allow == "POST")
        let page = try await ask(port, "/drain", method: "POST", origin: "https://example.org")
        #expect(page.status == 403)
        await admin.stop()
    }

    @Test("only the port's own page may send commands, and under a host name only with credentials", .ownThread)
    func origins() async throws {
        let password = "Authorization: Bearer secret\r\n"
        let cases: [(host: String, origin: String, more: String, open: Int, protected: Int)] = [
            ("localhost:9", "http://localhost:9", "", 200, 401),
            ("[::1]:9", "http://[::1]:9", password, 200, 200),
            ("10.0.0.5:9", "http://10.0.0.5:8", password, 403, 403),
            ("localhost", "null", password, 403, 403),
            ("localhost", "http://localhost", "Sec-Fetch-Site: cross-site\r\n", 403, 403),
            ("127.0.0.1.example:9", "http://127.0.0.1.example:9", "", 403, 401),
            ("127.0.0.1:9", "https://proxy.example", password + "Sec-Fetch-Site: same-origin\r\n", 403, 200),
        ]
        for secret in ["", "secret"] {
            let admin = service(access: AdminAccess(password: secret))
            let port = try await admin.start()
            for (host, origin, more, open, protected) in cases {
                let request = "POST /drain HTTP/1.0\r\nHost: \(host)\r\nOrigin: \(origin)\r\n\(more)\r\n"
                let answer = try exchange(port, request)
                #expect(answer.hasPrefix("HTTP/1.1 \(secret.isEmpty ? open : protected)"), "\(request)")
            }
            await admin.stop()
        }
    }

    @Test("a request for a named node is answered by that node only, and every answer names its node")
    func namedNode() async throws {
        let admin = service { name, request in
            guard name == "n2" else { return AdminReply(refusing: 502, "n1 has no link to \(name)", by: "n1") }
            let text = "\(request.isPost) \(request.target) \(request.contentType) \(request.body.count)"
            return AdminReply(node: name, status: 200, contentType: "text/plain", body: Array(text.utf8))
        }
        let port = try await admin.start()
        let own = try await ask(port, "/nodes/n1/drain?budget=3s", method: "POST")
        #expect(own.status == 200 && own.body == #"{"budget":"3s"}"# && own.node == "n1")
        #expect(try await ask(port, "/drain", method: "POST").node == "n1", "without a name it is for whoever is asked")
        let other = try await ask(
            port,
            "/nodes/n2/drain?budget=3s",
            method: "POST",
            body: "{}",
            type: "application/json"
        )
        #expect(other.status == 200 && other.body == "true /drain?budget=3s application/json 2" && other.node == "n2")
        let away = try await ask(port, "/nodes/n3/status")
        #expect(away.status == 502 && away.body == #"{"error":"n1 has no link to n3"}"# && away.node == "n1")
        for path in ["/nodes/n1", "/nodes/", "/nodes/n1/nodes/n2/status", "/nodes/n1/nothing"] {
            #expect(try await ask(port, path).status == 404, "\(path)")
        }
        let page = try await ask(port, "/nodes/n2/drain", method: "POST", origin: "https://example.org")
        #expect(page.status == 403 && page.node == "n1")
        await admin.stop()

        let alone = service()
        let unknown = try await ask(try await alone.start(), "/nodes/n2/status")
        #expect(unknown.status == 502 && unknown.body.contains("cannot reach other nodes"))
        await alone.stop()
    }

    @Test("a client that half-closes after its request is answered, and then the connection ends", .ownThread)
    func halfClosed() async throws {
        let admin = service()
        let port = try await admin.start()
        for version in ["HTTP/1.0", "HTTP/1.1"] {
            let answer = try exchange(port, "GET /health/live \(version)\r\nHost: a\r\n\r\n", halfCloses: true)
            #expect(answer.hasPrefix("HTTP/1.1 200 ") && answer.hasSuffix("\r\n\r\n{\"status\":\"ok\"}"), "\(answer)")
        }
        await admin.stop()
    }

    @Test("pipelined requests are answered in order, and none runs after the closing one", .ownThread)
    func pipeline() async throws {
        let admin = service()
        let port = try await admin.start()
        let answer = try exchange(
            port,
            "GET http://127.0.0.1:\(port)/metrics HTTP/1.1\r\nHost: a\r\n\r\n"
                + "GET /status HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n"
                + "POST /drain HTTP/1.1\r\nHost: a\r\nContent-Length: 0\r\n\r\n"
        )
        #expect(answer.contains("\r\n\r\nup 1\nHTTP/1.1 200 OK\r\n"), "\(answer)")
        #expect(answer.contains("\r\n\r\n{\"mode\":\"cluster\"}") && !answer.contains("budget"), "\(answer)")
        await admin.stop()
    }

    @Test("a body in chunks is read, an HTTP/1.0 connection may stay open, and a Host is not needed", .ownThread)
    func forms() async throws {
        let admin = service()
        let port = try await admin.start()
        let answer = try exchange(
            port,
            "GET /metrics HTTP/1.0\r\nConnection: keep-alive\r\n\r\n"
                + "POST /drain HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n2\r\n{}\r\n0\r\n\r\n"
                + "\r\n\r\nGET /status HTTP/1.1\r\nConnection: close\r\n\r\n"
        )
        #expect(answer.components(separatedBy: "HTTP/1.1 200 OK\r\n").count == 4, "\(answer)")
        #expect(answer.components(separatedBy: "Connection: keep-alive\r\n").count == 2, "\(answer)")
        #expect(answer.hasSuffix("\r\n\r\n{\"mode\":\"cluster\"}"), "\(answer)")
        await admin.stop()
    }

    @Test("a request that cannot be read is refused, and even a client that is still sending learns why", .ownThread)
    func unreadable() async throws {
        let admin = service()
        let port = try await admin.start()
        let large = "POST /drain HTTP/1.1\r\nContent-Length: 300000\r\n\r\n" + String(repeating: "x", count: 300_000)
        let long = "GET /status HTTP/1.1\r\nX: " + String(repeating: "x", count: 20_000)
        for (request, status) in [("GET /\u{1}", 400), (large, 413), (long, 431), ("GET / HTTP/2.0\r\n\r\n", 505)] {
            let answer = try exchange(port, request)
            #expect(answer.hasPrefix("HTTP/1.1 \(status) "), "\(answer)")
            #expect(answer.contains("{\"error\":\""), "\(answer)")
        }
        await admin.stop()
    }

    @Test("an answer restricts browsers and has its request's id, and a body may be as long as the limit", .ownThread)
    func headers() async throws {
        let admin = service(access: AdminAccess(password: "secret"))
        let port = try await admin.start()
        let (id, body) = (String(repeating: "r", count: 128), String(repeating: "x", count: 4096))
        let cases: [(String, [String])] = [
            ("X-Request-ID: \(id)r\r\n\r\n", ["X-Request-ID: \(id)\r\n", "WWW-Authenticate: Basic"]),
            ("Vencejo-Console: 1\r\n\r\n", ["WWW-Authenticate: Bearer", "no-store", "nosniff", "ancestors 'none'"]),
            ("Expect: 100-continue\r\nContent-Length: 4096\r\n\r\n\(body)", ["HTTP/1.1 100 ", "HTTP/1.1 401 "]),
            ("Content-Length: 4097\r\n\r\n", ["HTTP/1.1 413 "]),
        ]
        for (rest, parts) in cases {
            let answer = try exchange(port, "POST /drain HTTP/1.1\r\nConnection: close\r\n" + rest)
            for part in parts { #expect(answer.contains(part), "\(answer)") }
        }
        await admin.stop()
    }

    @Test("a taken port is an error, a stopped service frees its port")
    func lifecycle() async throws {
        let first = service()
        let port = try await first.start()
        let second = service(port: port)
        await #expect(throws: (any Error).self) { try await second.start() }
        await #expect(throws: AdminService.StartError.alreadyStarted) { try await first.start() }
        _ = try await ask(port, "/status")
        await first.stop()
        await #expect(throws: (any Error).self) { try await ask(port, "/status") }
        #expect(try await second.start() == port)
        await second.stop()
    }
}
