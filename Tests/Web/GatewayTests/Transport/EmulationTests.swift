import Gateway
import Sessions
import TestKit
import Testing

@Suite(.serialized, .ownThread)
struct EmulationTests {
    private func connect(_ node: TestNode, to path: String = "http_stream") throws -> (StreamClient, key: String) {
        let client = try StreamClient(node, "/connection/" + path, body: #"{"id":1,"connect":{}}"#)
        _ = client.read(upTo: #""session":""#)
        defer { _ = client.read(upTo: path == "sse" ? "\n\n" : "\n") }
        return (client, client.read(upTo: "\""))
    }

    private func post(_ commands: String, _ key: String, _ node: TestNode) throws -> Int {
        let body = #"{"node":"vencejo","session":"\#(key)","data":\#(commands.debugDescription)}"#
        return try StreamClient(node, "/emulation", body: body).status
    }

    @Test("posted commands are answered on the stream, even by a full node", arguments: ["http_stream", "sse"])
    func commands(path: String) async throws {
        let node = try await TestNode.start { $0.maxConnections = 1 }
        let (client, key) = try connect(node, to: path)
        func next() -> String { path == "sse" ? client.event() : client.read(upTo: "\n") }
        #expect(try post(#"{"id":2,"subscribe":{"channel":"a"}}"#, key, node) == 204)
        #expect(next().hasPrefix(#"{"id":2,"subscribe""#))
        await node.publish("a", #""é🐦""#)
        #expect(next().contains(path == "sse" ? "é🐦" : #"\u00e9\ud83d\udc26"#))
        await node.onLoop { _, edge in edge.stop() }
        #expect(next().hasPrefix(#"{"push":{"disconnect":{"code":3001"#))
        await node.stop()
    }

    @Test("only the exact key reaches a session")
    func keys() async throws {
        let node = try await TestNode.start { $0.maxSize = 200 }
        let (client, key) = try connect(node)
        for wrong in [String(key.dropLast()), String(key.dropLast()) + "x", key + "0", "7.0.ffff.1", "nonsense"] {
            #expect(try post("{}", wrong, node) == 404, "\(wrong)")
        }
        #expect(try post("", key, node) == 400)
        #expect(try post(String(repeating: " ", count: 201), key, node) == 204)
        #expect(client.read(upTo: "\n").contains(#""code":1009"#))
        #expect(try post("{}", key, node) == 404)
        await node.stop()
    }

    @Test("a foreign page can neither open a stream nor publish through a URL")
    func foreignPages() async throws {
        let node = try await TestNode.start { $0.origins = OriginPatterns(["https://good.test"]) }
        let target = "/connection/sse?cf_connect=%7B%22id%22:1,%22connect%22:%7B%7D%7D"
        let statuses = [
            "Origin: https://good.test": 200, "Origin: https://evil.test": 403, "Sec-Fetch-Site: same-origin": 200,
            "Sec-Fetch-Site: cross-site": 403,
        ]
        for (header, status) in statuses {
            #expect(try StreamClient(node, target, headers: header + "\r\n").status == status, "\(header)")
        }
        let publish = "%0A%7B%22id%22:2,%22publish%22:%7B%22channel%22:%22a%22,%22data%22:1%7D%7D"
        #expect(try StreamClient(node, target + publish).status == 400)
        await node.stop()
    }

    @Test("commands beyond max_queue wait, and too many of them close the session")
    func backpressure() async throws {
        let node = try await TestNode.start { $0.maxQueue = 1 }
        let (client, key) = try connect(node)
        await node.onLoop { broker, _ in broker.isSilent = true }
        let publish = #"{"id":2,"publish":{"channel":"a","data":"\#(String(repeating: "x", count: 60_000))"}}"#
        for _ in 0..<20 { _ = try post(publish, key, node) }
        #expect(await node.onLoop { broker, _ in broker.silenced.count } == 1)
        #expect(client.read(upTo: "\n").contains(#""code":3013"#))
        await node.stop()
    }
}
