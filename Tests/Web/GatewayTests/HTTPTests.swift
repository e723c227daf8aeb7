import Glibc
import Hubs
import Primitives
import Rooms
import Sessions
import TestKit
import Testing

/// HTTP compatibility with third-party clients, browsers and load balancers.
@Suite(.serialized, .ownThread)
struct HTTPTests {
    private static let message = #"{"channel":"a","data":1}"#

    private func post(_ headers: String = "", _ body: String = HTTPTests.message, version: String = "1.1") -> String {
        "POST /api/publish HTTP/\(version)\r\nHost: x\r\n\(headers)Content-Length: \(body.utf8.count)\r\n\r\n\(body)"
    }

    private func ask(_ node: TestNode, _ request: String) throws -> (status: Int, body: String, head: String) {
        let client = try RawClient(port: node.port)
        client.send(request)
        return client.response()
    }

    @Test("a chunked publish may arrive in any pieces, with further requests pipelined after it")
    func chunkedBodies() async throws {
        let node = try await TestNode.start { $0.httpBody = 200 }
        let head = "POST /api/publish HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n"
        let chunks = "5;x=y\r\n{\"cha\r\n13\r\nnnel\":\"a\",\"data\":1}\r\n0\r\nTrailer: t\r\n\r\n"
        let client = try RawClient(port: node.port)
        client.send(head + "\r\n" + chunks + head + "\r\n" + chunks + post())
        for offset in 1...3 { #expect(client.response().body.contains("\"offset\":\(offset)")) }
        for byte in Array((head + "\r\n" + chunks).utf8) { client.send([byte]) }
        #expect(client.response().body.contains("\"offset\":4"))

        client.send(head + "Expect: 100-continue\r\n\r\n")
        #expect(client.response().status == 100)
        client.send(chunks)
        #expect(client.response().status == 200)

        #expect(try ask(node, head + "\r\nC9\r\n").status == 413)
        #expect(try ask(node, head + "\r\nzz\r\n").status == 400)
        #expect(try ask(node, head + "Content-Length: 3\r\n\r\n0\r\n\r\n").status == 400)
        #expect(await node.onLoop { broker, _ in broker.rooms.first { $0.name == RoomName("a") }?.log.count } == 5)
        await node.stop()
    }

    @Test("HEAD gets no body, an absolute URL works as a path, and a line break between requests is ignored")
    func requestForms() async throws {
        let node = try await TestNode.start()
        for path in ["/ws", "/nowhere", "/api/publish"] {
            let client = try RawClient(port: node.port)
            client.send("HEAD \(path) HTTP/1.1\r\nHost: x\r\n\r\n")
            let answer = String(decoding: client.readToEnd(), as: UTF8.self)
            #expect(answer.hasSuffix("\r\n\r\n") && answer.contains("Content-Length: "), "\(answer)")
        }
        let client = try RawClient(port: node.port)
        client.send(post().replacing("/api", with: "http://x:8000/api") + "\r\n" + post() + "\r\n\r\n")
        #expect(client.response().body.contains("\"offset\":1"))
        let second = client.response()
        #expect(second.body.contains("\"offset\":2"))
        #expect(second.head.contains("\r\nDate: ") && second.head.contains(" GMT\r\n"))
        await node.stop()
    }

    @Test("426 says what to upgrade to, and HTTP/1.0 clients keep their connection when they ask for it")
    func connections() async throws {
        let node = try await TestNode.start()
        for version in ["", "Upgrade: websocket\r\nConnection: Upgrade\r\nSec-WebSocket-Version: 8\r\n"] {
            let answer = try ask(node, "GET /ws HTTP/1.1\r\nHost: x\r\n\(version)\r\n")
            #expect(answer.status == 426 && answer.head.contains("\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n"))
            #expect(answer.head.contains("Sec-WebSocket-Version: 13"))
        }
        let old = try RawClient(port: node.port)
        old.send(post("Connection: Keep-Alive\r\n", version: "1.0"))
        #expect(old.response().head.contains("\r\nConnection: keep-alive"))
        old.send(post(version: "1.0"))
        #expect(old.response().head.contains("\r\nConnection: close"))
        #expect(old.readToEnd().isEmpty)
        await node.stop()
    }

    @Test("a client that closes its side after a request gets the answer")
    func halfClosed() async throws {
        let node = try await TestNode.start()
        let client = try RawClient(port: node.port)
        client.send(post())
        client.finish()
        #expect(client.response().status == 200)
        #expect(client.readToEnd().isEmpty, "and then the connection is closed")
        await node.stop()
    }

    @Test("a silent connection is closed without a response, which its client would match to its first request")
    func silence() async throws {
        let node = try await TestNode.start { $0.handshakeTimeout = .milliseconds(100) }
        let client = try RawClient(port: node.port)
        #expect(client.readToEnd().isEmpty)
        #expect(await node.metrics.refusedByStatus[408] == 0)
        await node.stop()
    }

    // MARK: Origins and CORS

    @Test("auth.origins are patterns, and apply to publishing as well as connecting")
    func origins() async throws {
        let node = try await TestNode.start {
            $0.origins = OriginPatterns(["https://*.Example.com", "http://localhost:300?", "null", "http://[::1]:80"])
        }
        for (origin, isAllowed) in [
            ("https://two.example.com", true), ("HTTPS://a.b.EXAMPLE.com", true), ("https://example.com", false),
            ("http://two.example.com", false), ("https://two.example.com.evil.org", false), ("null", true),
            ("http://localhost:3000", true), ("http://localhost:30000", false), ("http://[::1]:80", true),
            ("https://two.example.com\r\nOrigin: https://evil.org", false),
        ] {
            let header = "Origin: \(origin)\r\n"
            let published = try ask(node, post("Content-Type: text/plain\r\n" + header))
            #expect(published.status == (isAllowed ? 200 : 403), "\(origin)")
            #expect(published.head.contains("Access-Control-Allow-Origin: \(origin)\r\n") == isAllowed, "\(origin)")
            for path in ["/ws", "/connection/websocket"] {
                let client = try RawClient(port: node.port)
                #expect(client.upgrade(path, headers: header) == (isAllowed ? 101 : 403), "\(origin)")
            }
        }
        #expect(try ask(node, post()).status == 200, "no page, no origin")
        await node.stop()
    }

    @Test("a CORS preflight succeeds unless the origin is not allowed")
    func preflight() async throws {
        let node = try await TestNode.start { $0.origins = OriginPatterns(["https://a.org"]) }
        let question =
            "OPTIONS /api/publish HTTP/1.1\r\nHost: x\r\nAccess-Control-Request-Method: POST\r\n"
            + "Access-Control-Request-Headers: content-type,x-api-key\r\nOrigin: "
        let client = try RawClient(port: node.port)
        client.send(question + "https://a.org\r\n\r\n")
        let answer = client.response()
        #expect(answer.status == 204 && !answer.head.contains("Content-"))
        for line in [
            "Access-Control-Allow-Origin: https://a.org", "Access-Control-Allow-Methods: POST, OPTIONS", "Vary: Origin",
            "Access-Control-Allow-Headers: content-type,x-api-key",
        ] { #expect(answer.head.contains(line), "\(line)") }
        client.send(post("Origin: https://a.org\r\n"))
        #expect(client.response().status == 200, "on the same connection")
        #expect(try ask(node, question + "https://b.org\r\n\r\n").status == 403)
        #expect(try ask(node, "OPTIONS / HTTP/1.0\r\n\r\n").status == 204, "a load balancer's health check")
        #expect(try ask(node, "OPTIONS * HTTP/1.1\r\nHost: x\r\n\r\n").head.contains("Allow: "))
        #expect(try ask(node, "OPTIONS /x HTTP/1.1\r\nHost: x\r\n\r\n").status == 404)
        await node.stop()
    }

    // MARK: Backends written for Centrifugo

    @Test("errors use HTTP statuses, or Centrifugo's format for callers that expect it")
    func errorModes() async throws {
        let wrong = #"{"chanel":"a","data":1}"#
        let transport = "X-Centrifugo-Error-Mode: transport\r\n"
        for isInBody in [false, true] {
            let node = try await TestNode.start {
                $0.apiKey = Array("k1".utf8)
                $0.apiErrorsInBody = isInBody
            }
            for (headers, status) in [
                ("X-API-Key: k1\r\n", isInBody ? 200 : 400), ("Authorization: apikey k1\r\n", 200),
                ("Authorization: ApiKey k1\r\n" + transport, 400), ("X-API-Key: k1\r\n" + transport, 400),
            ] {
                let answer = try ask(node, post(headers, wrong))
                #expect(answer.status == status, "\(headers)")
                #expect(answer.body.hasPrefix(#"{"error":{"code":107,"message":"unknown field"#), "\(answer.body)")
                #expect(try ask(node, post(headers)).body.hasPrefix(#"{"result":{"offset":"#))
                #expect(try ask(node, post(headers, "{")).status == 400, "invalid JSON always gets an HTTP status")
            }
            for headers in ["Authorization: apikey k2\r\n", "Authorization: Bearer k1\r\n", "X-API-Key: k2\r\n", ""] {
                let answer = try ask(node, post(headers))
                #expect(answer.status == 401 && answer.head.contains("WWW-Authenticate: apikey"), "\(headers)")
            }
            #expect(await node.metrics.refusedByStatus[400] == 8, "counted by their real status")
            await node.stop()
        }
    }

    @Test("below level 7, skip_history is refused with its reason, unless the room keeps no messages")
    func skippedHistory() async throws {
        let node = try await TestNode.start()
        func publish(_ room: String) throws -> (status: Int, body: String, head: String) {
            try ask(node, post("", "{\"channel\":\"\(room)\",\"data\":1,\"skip_history\":true}"))
        }
        let kept = try publish("a")
        #expect(kept.status == 400 && kept.body.contains("108") && kept.body.contains("until all nodes run"))
        #expect(try publish("live:a").status == 200)
        await node.stop()
    }

    @Test("a compressed body is refused as unsupported, not as bad JSON")
    func encodedBodies() async throws {
        let node = try await TestNode.start()
        let answer = try ask(node, post("Content-Encoding: gzip\r\n"))
        #expect(answer.status == 415 && answer.head.contains("Accept-Encoding: identity"))
        await node.stop()
    }

    // MARK: Metrics

    @Test("close codes and statuses that are known are counted from 0, so that the first one shows as an increase")
    func zeros() async throws {
        let node = try await TestNode.start()
        let metrics = await node.metrics
        for code: UInt16 in [1000, 1001, 1006, 1009, 1012, 3001, 3008, 3012, 3501] {
            #expect(metrics.closedByCode[code] == 0, "\(code)")
        }
        for status: UInt16 in [307, 400, 401, 403, 413, 429, 503] { #expect(metrics.refusedByStatus[status] == 0) }
        await node.stop()
    }
}
