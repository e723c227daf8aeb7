import Access
import ClientProtocol
import EventLoops
import Foundation
import Gateway
import Glibc
import HTTP
import HTTPClient
import Primitives
import Sessions
import TestKit
import Testing

/// Identifying clients without a token, through a backend or a trusted proxy.
@Suite(.serialized, .ownThread)
struct AuthorizerTests {
    /// Identifies a client by its cookie, one turn of the loop later.
    private final class Backend: ClientAuthorizer, @unchecked Sendable {
        let loop: Shard
        init(_ loop: Shard) { self.loop = loop }

        func identify(
            _ client: UnknownClient,
            _ done: @escaping (Result<TokenClaims, ConnectRefusal>) -> Void
        ) {
            var claims = TokenClaims()
            claims.user = Array((client.head.fields.text("cookie") ?? "").utf8)
            let isKnown = claims.user != Array("nobody".utf8)
            let refusal = Disconnect(code: 4501, reason: "log in first")
            let call = Call(
                done,
                isKnown ? .success(claims) : .failure(ConnectRefusal(.disconnect(refusal), because: ""))
            )
            loop.loop.execute { call.done(call.answer) }
        }

        /// Made and used on the loop only.
        private struct Call: @unchecked Sendable {
            let done: (Result<TokenClaims, ConnectRefusal>) -> Void
            let answer: Result<TokenClaims, ConnectRefusal>
            init(
                _ done: @escaping (Result<TokenClaims, ConnectRefusal>) -> Void,
                _ answer: Result<TokenClaims, ConnectRefusal>
            ) {
                self.done = done
                self.answer = answer
            }
        }
    }

    @Test(
        "a backend identifies a client before the upgrade, and unknown clients are refused"
    )
    func backend() async throws {
        let node = try await TestNode.start {
            var tokens = NamedTokens()
            tokens.add("carl", user: "carl")
            $0.tokens = tokens
            $0.hasAuthorizer = true
        }
        let loop = node.shards[0]
        await node.onLoop { _, edge in edge.use(Backend(loop)) }
        func upgrade(_ path: String, _ cookie: String) throws -> (client: RawClient, status: Int) {
            let client = try RawClient(port: node.port)
            return (client, client.upgrade(path, headers: "Cookie: \(cookie)\r\n"))
        }
        let ann = try upgrade("/connection/websocket?user=bob", "ann")
        #expect(ann.status == 101)
        ann.client.say(#"{"id":1,"connect":{}}"#)
        #expect(ann.client.text()?.contains("#ann") == true, "she is in her personal room, and not in bob's")
        let stranger = try upgrade("/connection/websocket", "nobody")
        stranger.client.say(#"{"id":1,"connect":{}}"#)
        #expect(stranger.status == 101 && stranger.client.frame() == .close(4501))
        let hasToken = try upgrade("/connection/websocket", "nobody")
        hasToken.client.say(#"{"id":1,"connect":{"token":"carl"}}"#)
        #expect(hasToken.client.text()?.contains("#carl") == true, "the backend is not asked")
        #expect(try upgrade("/ws", "nobody").status == 403)
        #expect(try upgrade("/ws?room=news", "ann").status == 101)
        await node.stop()
    }

    @Test("a user who is revoked while the backend's response is in flight is refused")
    func revokedMeanwhile() async throws {
        let node = try await TestNode.start { $0.hasAuthorizer = true }
        let loop = node.shards[0]
        await node.onLoop { _, edge in
            edge.use(Backend(loop))
            edge.use(Revocations([Array("ann".utf8): 2000]))
        }
        for (user, isIn) in [("ann", false), ("bob", true)] {
            let client = try RawClient(port: node.port)
            #expect(client.upgrade("/connection/websocket", headers: "Cookie: \(user)\r\n") == 101)
            client.say(#"{"id":1,"connect":{}}"#)
            let reply = client.text() ?? ""
            #expect(reply.contains("#\(user)") == isIn, "\(reply)")
        }
        await node.stop()
    }

    @Test("a trusted proxy names the user in a header, which is ignored from anyone else")
    func proxies() async throws {
        for (proxy, isKnown) in [("127.0.0.0/8", true), ("10.0.0.0/8", false)] {
            let node = try await TestNode.start {
                $0.userHeader = "x-forwarded-user"
                $0.trustedProxies = [IPNetwork(proxy)].compactMap { $0 }
            }
            for (headers, count) in [
                ("X-Forwarded-User: ann\r\n", 1), ("X-Forwarded-User: ann\r\nX-Forwarded-User: bob\r\n", 2),
            ] {
                let client = try RawClient(port: node.port)
                #expect(client.upgrade("/connection/websocket", headers: headers) == 101)
                client.say(#"{"id":1,"connect":{}}"#)
                #expect(client.text()?.contains("#ann") == (isKnown && count == 1))
            }
            await node.stop()
        }
    }

    @Test("a trusted proxy names the client by the PROXY protocol, and must do so")
    func proxyHeaders() async throws {
        let node = try await TestNode.start {
            $0.takesProxyHeaders = true
            $0.trustedProxies = [IPNetwork("127.0.0.0/8")].compactMap { $0 }
        }
        // Without a key, only programs on the node's machine may publish to a user's own room.
        let body = ##"{"channel":"#ann","data":1}"##
        let request =
            "POST /api/publish HTTP/1.1\r\nHost: n1\r\nConnection: close\r\n"
            + "Content-Type: application/json\r\nContent-Length: \(body.utf8.count)\r\n\r\n\(body)"
        let second = String(decoding: [13, 10, 13, 10, 0, 13, 10, 81, 85, 73, 84, 10, 0x20, 0, 0, 0], as: UTF8.self)
        for (header, status) in [
            ("PROXY TCP4 10.0.0.9 10.0.0.1 5000 8000\r\n", "401"), ("PROXY TCP4 127.0.0.1 127.0.0.1 5 8\r\n", "200"),
            (second, "200"), ("", "400"), ("PROXY nonsense\r\n", "400"),
            ("PROXY TCP4 nowhere 10.0.0.1 5000 8000\r\n", "400"),
        ] {
            let client = try RawClient(port: node.port)
            #expect(client.send(header + request))
            #expect(String(decoding: client.read(), as: UTF8.self).hasPrefix("HTTP/1.1 \(status)"), "\(header)")
        }
        await node.stop()
    }

    @Test("revoked tokens end their sessions and are refused, and newer ones are not")
    func revocation() async throws {
        var tokens = NamedTokens()
        for (name, issued) in [("old", 1000), ("new", 3000), ("undated", nil)] as [(String, Timestamp?)] {
            tokens.add(name, user: "ann", issued: issued)
        }
        tokens.add("bob", user: "bob")
        let node = try await TestNode.start { $0.tokens = tokens }
        func connect(_ token: String) throws -> RawClient {
            let client = try RawClient(port: node.port)
            #expect(client.upgrade("/connection/websocket") == 101)
            client.say(#"{"id":1,"connect":{"token":"\#(token)"}}"#)
            return client
        }
        var clients = try ["old", "undated", "bob"].map(connect)
        for client in clients { #expect(client.text()?.contains("client") == true) }
        await node.onLoop { _, edge in _ = edge.use(Revocations([Array("ann".utf8): 2000])) }
        #expect(clients[0].frame() == .close(3503) && clients[1].frame() == .close(3503))
        clients.insert(try connect("new"), at: 2)
        #expect(clients[2].text()?.contains("client") == true)
        // News of another revocation from before her new login arrives late.
        let more = Revocations([Array("ann".utf8): 2001, Array("carl".utf8): 4000])
        await node.onLoop { _, edge in _ = edge.use(more) }
        for client in clients[2...] {
            client.say(#"{"id":2,"ping":{}}"#)
            #expect(client.text() != nil)
        }
        // An SDK gets a new token after this error, so that the backend decides.
        let late = try connect("old")
        #expect(late.text()?.contains(#""error":{"code":109,"#) == true)
        late.say(#"{"id":2,"connect":{"token":"new"}}"#)
        #expect(late.text()?.contains("client") == true)
        clients[2].say(#"{"id":3,"refresh":{"token":"old"}}"#)
        #expect(clients[2].frame() == .close(3005), "after which it reconnects")
        await node.stop()
    }

    @Test("a publication names its sender if all nodes support that and the client is authenticated")
    func senders() async throws {
        var tokens = NamedTokens()
        tokens.add("ann", user: "ann", info: #"{"name":"Ann"}"#)
        let node = try await TestNode.start { $0.tokens = tokens }
        func connect(_ token: String) throws -> RawClient {
            let client = try RawClient(port: node.port)
            #expect(client.upgrade("/connection/websocket") == 101)
            client.say(#"{"id":1,"connect":{"token":"\#(token)"}}"#)
            #expect(client.text()?.contains("client") == true)
            return client
        }
        let reader = try connect("")
        reader.say(#"{"id":2,"subscribe":{"channel":"lobby"}}"#)
        #expect(reader.text()?.contains("subscribe") == true)
        let (ann, nobody) = (try connect("ann"), try connect(""))
        func heard(from client: RawClient) -> String {
            client.say(#"{"id":3,"publish":{"channel":"lobby","data":"hi"}}"#)
            return reader.text() ?? ""
        }
        #expect(!heard(from: ann).contains("info"), "an old node could not read it")
        await node.onLoop { _, edge in edge.namesSenders = true }
        let push = heard(from: ann)
        #expect(push.contains(#""info":{"user":"ann","client":""#) && push.contains(#""conn_info":{"name":"Ann"}"#))
        #expect(!heard(from: nobody).contains("info"))
        await node.stop()
    }

    @Test("the HTTP client sends concurrent and sequential requests, and reports why one failed")
    func client() async throws {
        let node = try await TestNode.start { _ in }
        func send(_ text: String, times: Int) async throws -> [String] {
            let url = try #require(HTTPURL(text))
            let loop = node.shards[0]
            return try await withThrowingTaskGroup(of: String.self) { group in
                let client = try HTTPClient(url, on: loop)
                for _ in 0..<times {
                    group.addTask {
                        await withCheckedContinuation { continuation in
                            loop.loop.execute {
                                client.send("POST", body: Array("{}".utf8), timeout: .seconds(5)) { result in
                                    switch result {
                                    case .success(let response): continuation.resume(returning: "\(response.status)")
                                    case .failure(let failure): continuation.resume(returning: failure.description)
                                    }
                                }
                            }
                        }
                    }
                }
                return try await group.reduce(into: []) { $0.append($1) }
            }
        }
        let answers = try await send("http://127.0.0.1:\(node.port)/api/publish", times: 300)
        #expect(answers == Array(repeating: "400", count: 300))
        #expect(try await send("http://127.0.0.1:1/", times: 3).allSatisfy { $0.contains("refused") })
        await node.stop()
    }

    @Test("unanswered requests do not tie up connections that later ones need")
    func silence() async throws {
        let node = try await TestNode.start { _ in }
        let loop = node.shards[0]
        // It answers nothing until 64 connections have come and gone, which is the client's limit.
        let server = try SilentServer(silentFor: 64)
        let client = try HTTPClient(try #require(HTTPURL("http://127.0.0.1:\(server.port)/")), on: loop)
        func send(_ timeout: Interval) async -> String {
            await withCheckedContinuation { continuation in
                loop.loop.execute {
                    client.send("GET", timeout: timeout) { result in
                        switch result {
                        case .success(let response): continuation.resume(returning: "\(response.status)")
                        case .failure(let failure): continuation.resume(returning: failure.description)
                        }
                    }
                }
            }
        }
        let first = await withTaskGroup(of: String.self) { group in
            for _ in 0..<64 { group.addTask { await send(.milliseconds(300)) } }
            return await group.reduce(into: []) { $0.append($1) }
        }
        #expect(first.allSatisfy { $0.contains("not answered in time") })
        #expect(await send(.seconds(10)) == "200")
        await node.stop()
    }
}

/// An HTTP server that ignores its first connections.
private final class SilentServer: Sendable {
    let port: Int
    private let listener: RawSocket

    init(silentFor count: Int) throws {
        let listener = try RawSocket(listeningOn: 0)
        self.listener = listener
        port = listener.localPort
        Thread.detachNewThread {
            var silent: [RawSocket] = []
            while let client = listener.accept() {
                if silent.count < count {
                    silent.append(client)
                } else if client.receive()?.isEmpty == false {
                    client.send("HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n")
                }
            }
        }
    }

    deinit { listener.shutDown() }
}
