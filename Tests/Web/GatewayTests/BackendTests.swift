import Access
import EventLoops
import Foundation
import Gateway
import HTTP
import HTTPClient
import Locks
import Primitives
import Sessions
import TestKit
import Testing

/// Backends that were written for Centrifugo's connect proxy, over real connections.
@Suite(.serialized, .ownThread)
struct BackendTests {
    /// Collects the log lines.
    final class Lines: Sendable {
        private let lines = RankedLock(.registry, [String]())
        var all: [String] { lines.withLock { $0 } }
        var log: RefusalLog {
            RefusalLog { [self] refusal, text, _ in add("\(refusal.map { "\($0)" } ?? "accepted"): \(text)") }
        }
        func add(_ line: String) { lines.withLock { $0.append(line) } }
    }

    private let lines = Lines()

    /// Starts a node that authenticates every client through the backend.
    private func start(_ backend: HookServer) async throws -> TestNode {
        let lines = lines
        let node = try await TestNode.start {
            $0.hasAuthorizer = true
            $0.broadcastRoom = ""
            $0.refusalLog = lines.log
        }
        let url = try #require(HTTPURL("http://127.0.0.1:\(backend.port)/connect"))
        let loop = node.shards[0]
        await node.onLoop { _, edge in
            let fields = ForwardedHeaders(
                passed: ["Cookie", "User-Agent", "Host"],
                emulated: ["Authorization"]
            )
            guard let authority = try? BackendAuthorizer(url, fields, on: loop) else { return }
            edge.use(authority)
            edge.namesSenders = true
        }
        return node
    }

    private func open(_ node: TestNode, _ headers: String = "") throws -> RawClient {
        let client = try RawClient(port: node.port)
        #expect(client.upgrade("/connection/websocket", headers: headers) == 101)
        return client
    }

    private func members(_ text: String) throws -> [String: Any] {
        try #require(try JSONSerialization.jsonObject(with: Data(text.utf8)) as? [String: Any])
    }

    @Test("a browser's headers reach a strict backend, each once")
    func fields() async throws {
        let backend = try HookServer { request in
            let lines = request.lowercased().split(separator: "\r\n", omittingEmptySubsequences: false).prefix {
                !$0.isEmpty
            }
            let names = lines.dropFirst().compactMap { $0.split(separator: ":").first }
            return Set(names).count == names.count
                ? HookServer.response(#"{"result":{"user":"ann"}}"#)
                : HookServer.response("Duplicate header", status: "400 Bad Request")
        }
        let node = try await start(backend)
        let client = try open(node, "User-Agent: Firefox\r\nCookie: session=1\r\n")
        client.say(##"{"id":1,"connect":{"headers":{"Authorization":"Bearer x","Cookie":"session=2","X":"y"}}}"##)
        #expect(client.text()?.contains("#ann") == true)
        let request = try #require(backend.received.first).lowercased()
        #expect(request.contains("user-agent: firefox\r\n") && request.contains("cookie: session=1\r\n"))
        #expect(request.contains("authorization: bearer x\r\n") && !request.contains("session=2"))
        #expect(request.contains("host: 127.0.0.1:\(backend.port)\r\n") && !request.contains("vencejo"))
        let thief = try open(node)
        thief.say(#"{"id":1,"connect":{"headers":{"Authorization":"a\r\nCookie: session=1"}}}"#)
        _ = thief.text()
        #expect(backend.received.last?.contains("session=1") == false, "nobody adds lines to the request")
        await node.stop()
    }

    @Test("data passes between client and backend in both directions, under the same client id")
    func data() async throws {
        let backend = try HookServer { _ in
            HookServer.response(
                #"{"result":{"user":"ann","info":"Ann","data":{"hello":1},"#
                    + #""subs":{"news":{"data":[2],"info":{"r":3}}}}}"#
            )
        }
        let node = try await start(backend)
        let client = try open(node)
        client.say(
            #"{"id":1,"connect":{"data":{"tenant":7},"name":"js","version":"5.3","subs":{"news":{"recover":true}}}}"#
        )
        let reply = try members(try #require(client.text()))
        let connect = try #require(reply["connect"] as? [String: Any])
        #expect((connect["data"] as? [String: Int]) == ["hello": 1])
        let news = (connect["subs"] as? [String: [String: Any]])?["news"]
        #expect((news?["data"] as? [Int]) == [2])

        let request = try #require(backend.received.first)
        let asked = try members(String(request[try #require(request.range(of: "\r\n\r\n")).upperBound...]))
        #expect((asked["data"] as? [String: Int]) == ["tenant": 7] && (asked["channels"] as? [String]) == ["news"])
        for (name, value) in [
            ("transport", "websocket"), ("protocol", "json"), ("encoding", "json"), ("name", "js"), ("version", "5.3"),
        ] {
            #expect(asked[name] as? String == value)
        }
        let id = try #require(asked["client"] as? String)
        #expect(connect["client"] as? String == id)
        client.say(#"{"id":2,"publish":{"channel":"news","data":"hi"}}"#)
        var push = client.text() ?? ""
        if push.hasPrefix(#"{"id":2"#) { push = client.text() ?? "" }
        #expect(push.contains(#""client":"\#(id)","conn_info":"Ann","chan_info":{"r":3}"#), "\(push)")
        await node.stop()
    }

    @Test("the backend's error reaches the page, which may try again on the same connection")
    func errors() async throws {
        let backend = try HookServer { request in
            if request.contains("session=ann") { return HookServer.response(#"{"result":{"user":"ann"}}"#) }
            let isFinal = request.contains("final")
            return HookServer.response(
                #"{"error":{"code":1000,"message":"busy"\#(isFinal ? "" : #","temporary":true"#)}}"#
            )
        }
        let node = try await start(backend)
        let client = try open(node)
        // SDKs send their subscribes in the same frame.
        client.say(#"{"id":1,"connect":{}}"# + "\n" + #"{"id":2,"subscribe":{"channel":"a"}}"#)
        #expect(client.text() == #"{"id":1,"error":{"code":1000,"message":"busy","temporary":true}}"#)
        client.say(#"{"id":3,"connect":{"data":"final"}}"#)
        #expect(client.text() == #"{"id":3,"error":{"code":1000,"message":"busy"}}"#, "no client bypasses the backend")
        #expect(lines.all.count == 1 && lines.all.first?.contains("error 1000, busy") == true, "\(lines.all)")
        #expect(await node.metrics.refused(ClientRefusal.backend) == 2)
        // Each of them costs the backend a request.
        client.say(#"{"id":4,"connect":{}}"# + "\n" + #"{"id":5,"connect":{}}"#)
        #expect(client.text()?.hasPrefix(#"{"id":4,"error""#) == true)
        #expect(client.frame() == .close(3013) && backend.received.count == 3)
        await node.stop()
    }

    @Test("a backend that refuses the request itself is a temporary error, and the log has its status and body")
    func statuses() async throws {
        for status in ["400 Bad Request", "401 Unauthorized", "403 Forbidden", "500 Oops"] {
            let backend = try HookServer { _ in HookServer.response("it is\nbroken", status: status) }
            let node = try await start(backend)
            let client = try open(node)
            client.say(#"{"id":1,"connect":{}}"#)
            let reply = client.text() ?? ""
            #expect(
                reply.contains(#""code":100,"#) && reply.contains(#""temporary":true"#) && !reply.contains("broken")
            )
            let line = lines.all.last ?? ""
            #expect(
                line.contains("answered \(status.prefix(3)): it is broken") && line.contains("127.0.0.1"),
                "\(line)"
            )
            await node.stop()
        }
    }

    @Test("redirects on the backend's host are followed, and no others")
    func redirects() async throws {
        let backend = try HookServer { request in
            let target = String(request.split(separator: " ")[1])
            let isWhole = request.hasPrefix("POST") && request.contains(#""transport""#)
            switch target {
            case "/connect":
                let to = request.contains("away") ? "http://example.invalid/" : "/connect/"
                return HookServer.response("", status: "308 Moved", headers: "Location: \(to)\r\n")
            case "/connect/" where isWhole: return HookServer.response(#"{"result":{"user":"ann"}}"#)
            default: return HookServer.response("", status: "404 Not Found")
            }
        }
        let node = try await start(backend)
        let client = try open(node)
        client.say(#"{"id":1,"connect":{}}"#)
        #expect(client.text()?.contains("#ann") == true)
        let other = try open(node)
        other.say(#"{"id":1,"connect":{"data":"away"}}"#)
        #expect(other.text()?.contains("answered 308") == true)
        #expect(lines.all.last?.contains("example.invalid") == true)
        await node.stop()
    }

    @Test("a redirect to another port or name is not followed, and a loop is given up after five")
    func redirectLimits() async throws {
        let other = try HookServer { _ in HookServer.response(#"{"result":{"user":"ann"}}"#) }
        let elsewhere = "http://127.0.0.1:\(other.port)/connect"
        let backend = try HookServer { request in
            let host = String(request.split(separator: "\r\n").first { $0.hasPrefix("Host: ") } ?? "")
            let renamed = host.replacing("Host: 127.0.0.1", with: "http://localhost") + "/connect"
            let to = request.contains("away") ? elsewhere : request.contains("renamed") ? renamed : "/connect"
            return HookServer.response("", status: "307 Moved", headers: "Location: \(to)\r\n")
        }
        let node = try await start(backend)
        for (data, requests) in [("away", 1), ("loop", 7), ("renamed", 8)] {
            let reply = try open(node).ask(#"{"id":1,"connect":{"data":"\#(data)"}}"#, id: 1)
            #expect(reply.contains("answered 307"))
            #expect(backend.received.count == requests)
        }
        #expect(other.received.isEmpty)
        await node.stop()
    }

    @Test("a webhook that is redirected to a page has not been delivered")
    func redirectedWebhook() async throws {
        let receiver = try HookServer { request in
            let status = request.hasPrefix("POST") ? "302 Found" : "200 OK"
            return HookServer.response("", status: status, headers: "Location: /login\r\n")
        }
        let (node, lines) = (try await TestNode.start(), lines)
        let url = try #require(HTTPURL("http://127.0.0.1:\(receiver.port)/events"))
        await node.onLoop { _, shard in
            let settings = Webhook.Settings(name: "shop", keys: [[1]], timeout: .seconds(30))
            guard let webhook = try? Webhook(url, settings, on: shard.loop) else { return lines.add("no webhook") }
            webhook.send([]) { lines.add($0 == nil ? "delivered" : "failed") }
        }
        _ = await node.eventually { _, _ in !lines.all.isEmpty }
        #expect(lines.all == ["failed"])
        #expect(receiver.received.count == 1)
        await node.stop()
    }

    @Test(
        "when a reused connection closes without an answer, only a hook without effects is asked again",
        arguments: zip([Hook.rpc, .publish, .subscribe], [1, 1, 2])
    )
    func repeats(_ kind: Hook, times: Int) async throws {
        let backend = try HookServer { $0.contains("dies") ? "" : "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n{}" }
        let node = try await TestNode.start()
        let url = try #require(HTTPURL("http://127.0.0.1:\(backend.port)/"))
        await node.onLoop { _, shard in
            guard let hook = try? HTTPHook(kind, url, apiKey: "", timeout: .seconds(30), on: shard.loop) else { return }
            // The command `rpc` can drive a hook of any kind.
            shard.edge.backends.use(hook, forRoutingKey: "")
        }
        let client = try RawClient(port: node.port)
        _ = client.connect()
        for method in ["stays", "dies"] { _ = client.ask(#"{"id":2,"rpc":{"method":"\#(method)"}}"#, id: 2) }
        let arrivals = backend.received.count { $0.contains("dies") }
        #expect(arrivals == times)
        await node.stop()
    }

    // MARK: Logging

    @Test("refused clients are always counted, and logged with the reason once a minute")
    func turnedAway() async throws {
        let lines = lines
        let node = try await TestNode.start {
            $0.origins = OriginPatterns(["https://good.example"])
            $0.refusalLog = lines.log
            $0.writeLimit = 4096
            $0.socketSendBuffer = 4096
            $0.slowTimeout = .milliseconds(200)
        }
        for _ in 0..<3 {
            let page = try RawClient(port: node.port)
            #expect(page.upgrade("/connection/websocket", headers: "Origin: https://bad.example\r\n") == 403)
        }
        #expect(lines.all.count == 1 && lines.all.first?.hasPrefix("origin: 127.0.0.1: ") == true, "\(lines.all)")
        #expect(lines.all.first?.contains("https://bad.example") == true)
        #expect(await node.metrics.refused(ClientRefusal.origin) == 3)

        let slow = try RawClient(port: node.port, receiveBuffer: 4096)
        #expect(slow.upgrade("/connection/websocket?user=ann") == 101)
        slow.say(#"{"id":1,"connect":{}}"#)
        #expect(slow.ask(#"{"id":2,"subscribe":{"channel":"a"}}"#, id: 2).contains("subscribe"))
        let text = "\"" + String(repeating: "x", count: 4000) + "\""
        for _ in 0..<300 { await node.publish("a", text) }
        #expect(await node.eventually { _, edge in edge.metrics.refused(ClientRefusal.slow) == 1 })
        #expect(
            lines.all.contains { $0.hasPrefix("slow: 127.0.0.1, user ann: ") && $0.contains("3008") },
            "\(lines.all)"
        )
        await node.stop()
    }

    @Test("a log line says how many were suppressed since the last one")
    func logPause() {
        let lines = lines
        let log = RefusalLog { refusal, _, unwritten in lines.add("\(refusal!) \(unwritten)") }
        for second in [0, 1, 59, 60, 61, 200] as [UInt64] {
            for refusal in [ClientRefusal.slow, .origin] {
                log.note(refusal, at: Instant.zero + Interval.seconds(second)) { "" }
            }
        }
        #expect(lines.all == ["slow 0", "origin 0", "slow 2", "origin 2", "slow 1", "origin 1"])
    }

    @Test("a client cannot forge log lines")
    func forgedLines() {
        let lines = lines
        lines.log.note(.credentials, at: .zero) { "no key \"a\n2026 error\u{1B}[1m\u{2028}\u{85}é\"" }
        #expect(lines.all == ["credentials: no key \"a\u{FFFD}2026 error\u{FFFD}[1m\u{FFFD}\u{FFFD}é\""])
    }

    @Test("ignored permissions are logged, and the client is accepted")
    func ignoredPermissions() async throws {
        let data = String(repeating: "x", count: 70_000)
        let backend = try HookServer { _ in
            HookServer.response(#"{"result":{"user":"ann","caps":[{"match":"regex"}],"data":"\#(data)"}}"#)
        }
        let node = try await start(backend)
        let client = try open(node)
        client.say(#"{"id":1,"connect":{}}"#)
        #expect(client.text()?.contains("#ann") == true)
        let line = lines.all.last ?? ""
        #expect(line.hasPrefix("accepted: ") && line.contains("regex") && line.contains("64 KiB"), "\(line)")
        await node.stop()
    }
}
