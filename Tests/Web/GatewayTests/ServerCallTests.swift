import Gateway
import Hubs
import Primitives
import Rooms
import Sessions
import TestKit
import Testing

/// The calls of the server API that take several requests to the broker, and `history`.
@Suite(.serialized, .ownThread)
struct ServerCallTests {
    private func start() async throws -> TestNode {
        try await TestNode.start { configuration in
            var closed = GatewayNamespace(prefix: Array("closed:".utf8))
            closed.anonymousSubscribe = false
            closed.anonymousPublish = false
            configuration.namespaces = [closed]
            configuration.historyPage = 2
        }
    }

    private func send(_ client: RawClient, _ method: String, _ body: String) {
        client.send("POST /api/\(method) HTTP/1.1\r\nHost: x\r\nContent-Length: \(body.utf8.count)\r\n\r\n\(body)")
    }

    private func call(_ client: RawClient, _ method: String, _ body: String) -> String {
        send(client, method, body)
        let response = client.response()
        return "\(response.status) \(response.body)"
    }

    private static let denied =
        #"{"error":{"code":103,"message":"permission denied: publishing here needs a token or an API key, unless "#
        + #"the namespace sets anonymous_publish = true"}}"#

    @Test("a broadcast returns a separate result for each room, in order")
    func broadcast() async throws {
        let node = try await start()
        let client = try RawClient(port: node.port)
        let responses = [#"{"result":{"offset":1,"epoch":"abc0"}}"#, ServerCallTests.denied, #"{"result":{}}"#]
        #expect(
            call(client, "broadcast", #"{"channels":["a","closed:a","live:a"],"data":1}"#)
                == #"200 {"result":{"responses":[\#(responses.joined(separator: ","))]}}"#
        )
        #expect(
            call(client, "broadcast", #"{"channels":["closed:a"],"data":1}"#)
                == #"200 {"result":{"responses":[\#(ServerCallTests.denied)]}}"#
        )
        await node.stop()
    }

    @Test("a request to /api names its method in the body, as older backends do, and needs a key even on loopback")
    func named() async throws {
        let open = try await start()
        let stranger = try RawClient(port: open.port)
        stranger.send("POST /api HTTP/1.1\r\nHost: x\r\nContent-Length: 2\r\n\r\n{}")
        #expect(stranger.response().status == 401)
        await open.stop()

        let node = try await TestNode.start { $0.apiKey = Array("k".utf8) }
        let client = try RawClient(port: node.port)
        func post(_ body: String) -> String {
            client.send("POST /api HTTP/1.1\r\nHost: x\r\nX-API-Key: k\r\nContent-Length: \(body.utf8.count)\r\n\r\n")
            client.send(body)
            return client.response().body
        }
        #expect(
            post(#"{"params":{"channel":"a","data":1},"method":"publish"}"#)
                == #"{"result":{"offset":1,"epoch":"abc0"}}"#
        )
        #expect(post(#"{"method":"send","params":{}}"#).contains("there are publish"))
        #expect(post(#"{"method":"publish"}"#).contains("a method and its params"))
        await node.stop()
    }

    @Test("history has the same paging and permissions as for clients")
    func history() async throws {
        let node = try await start()
        let client = try RawClient(port: node.port)
        for number in 1...4 { await node.publish("a", "\(number)") }
        #expect(
            call(client, "history", #"{"channel":"a"}"#)
                == #"200 {"result":{"publications":[],"epoch":"abc0","offset":4}}"#
        )
        let page = call(client, "history", #"{"channel":"a","limit":-1,"since":{"offset":1,"epoch":"abc0"}}"#)
        #expect((1...4).map { page.contains(#""data":\#($0),"offset":\#($0)"#) } == [false, true, true, false])
        let closed = call(client, "history", #"{"channel":"closed:a"}"#)
        #expect(closed.hasPrefix(#"403 {"error":{"code":103,"#) && closed.contains("anonymous_subscribe = true"))
        #expect(call(client, "history", #"{"channel":"live:a"}"#).hasPrefix(#"400 {"error":{"code":108"#))
        #expect(
            call(client, "history", #"{"channel":"a","since":{"epoch":"?"}}"#).hasPrefix(#"400 {"error":{"code":112"#)
        )
        await node.stop()
    }

    @Test("a batch continues after a command that fails, and does nothing if one is malformed")
    func batch() async throws {
        let node = try await start()
        let client = try RawClient(port: node.port)
        let publish = #"{"publish":{"channel":"a","data":1}}"#
        #expect(call(client, "batch", #"{"commands":[\#(publish),{"publish":{"channel":"a"}}]}"#).hasPrefix("400 "))
        let commands = [
            publish, #"{"publish":{"channel":"closed:a","data":1}}"#,
            #"{"broadcast":{"channels":["a","live:a"],"data":1}}"#,
            #"{"history":{"channel":"a"}}"#,
        ]
        let replies = [
            #"{"publish":{"offset":1,"epoch":"abc0"}}"#, ServerCallTests.denied,
            #"{"broadcast":{"responses":[{"result":{"offset":2,"epoch":"abc0"}},{"result":{}}]}}"#,
            #"{"history":{"publications":[],"epoch":"abc0","offset":2}}"#,
        ]
        #expect(
            call(client, "batch", #"{"commands":[\#(commands.joined(separator: ","))]}"#)
                == #"200 {"replies":[\#(replies.joined(separator: ","))]}"#
        )
        await node.stop()
    }

    @Test("a command of a batch waits for the one before, unless the batch is parallel", arguments: [false, true])
    func order(isParallel: Bool) async throws {
        let node = try await start()
        await node.onLoop { broker, _ in broker.isSilent = true }
        let client = try RawClient(port: node.port)
        let publish = #"{"publish":{"channel":"a","data":1}}"#
        send(client, "batch", #"{"commands":[\#(publish),\#(publish)],"parallel":\#(isParallel)}"#)
        #expect(await node.eventually { broker, _ in !broker.silenced.isEmpty })
        #expect(await node.onLoop { broker, _ in broker.silenced.count } == (isParallel ? 2 : 1))
        // Answers come in any order, and a second one to the same request has no effect.
        for row in isParallel ? [1, 1, 0] : [0, 0, 1] {
            await node.onLoop { broker, _ in
                let position = Position(epoch: 1, offset: UInt64(row + 1))
                broker.directives.append(.published(broker.silenced[row], .success(.appended(position))))
            }
            #expect(await node.eventually { broker, _ in broker.directives.isEmpty })
        }
        let replies = #"{"publish":{"offset":1,"epoch":"1"}},{"publish":{"offset":2,"epoch":"1"}}"#
        #expect(client.response().body == #"{"replies":[\#(replies)]}"#)
        await node.stop()
    }
}
